package chunkserver

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file is the chunkserver's part in making the data of a volume snapshot durable.
// See docs/internals/protocol/seal.md.

// handleSealGroups reports the groups that serve. Such a group has made its interrupted writes
// identical on all replicas, and has recorded any loss of unsynced writes.
func (s *Server) handleSealGroups(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.SealGroups)
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	if !s.observeTerm(m.Term) {
		return nil, staleTermError(m.Term)
	}
	ctx, cancel := context.WithTimeout(ctx, admitWait)
	defer cancel()
	reply := new(wire.SealGroupsReply)
	for _, g := range m.Groups {
		if t, err := l.await(ctx, g.Group, g.Epoch, nil); err == nil && t.permits.revoke(ctx, g.Epoch) == nil {
			loss := ashlar.Epoch(t.d.store.Generation(g.Group, lossLayer))
			reply.LastLoss = append(reply.LastLoss, wire.GroupEpoch{Group: g.Group, Epoch: loss})
		}
	}
	return reply, nil
}

// handleSyncReplicas syncs replicas, on all disks in parallel.
func (s *Server) handleSyncReplicas(_ context.Context, r *rpc.Request) (wire.Message, error) {
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	groups := map[ashlar.DiskID][]ashlar.PGID{}
	for _, x := range r.Msg.(*wire.SyncReplicas).Replicas {
		groups[x.Disk] = append(groups[x.Disk], x.Group)
	}
	var syncs errgroup.Group
	for id, list := range groups {
		syncs.Go(func() error {
			l.mu.RLock()
			d := l.disks[id]
			l.mu.RUnlock()
			if d == nil {
				return ashlar.E("sync", ashlar.NotReady, fmt.Sprintf("disk %d", id), errors.New("the disk is not in service on this node"))
			}
			return d.store.SyncMany(list...)
		})
	}
	return nil, syncs.Wait()
}
