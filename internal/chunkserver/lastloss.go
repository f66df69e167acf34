package chunkserver

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/repair"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// When the last in-sync replica loses power or its disk fails, writes that were not synced may be gone.
// A client that outlives this must not be told by a later sync that they are safe. So the group
// records the epoch in which it resumed, like the write verifier of NFS.

// lossLayer stores that epoch as its generation. No object has this layer. Generations are durable,
// never decrease, and reach every member with its resync, also a member of an older release.
const lossLayer = repair.LossLayer

// handleLastLoss returns the recorded epoch.
func (s *Server) handleLastLoss(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.LastLoss)
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	t, err := l.admit(ctx, r, &wire.Address{Session: m.Session, Group: m.Group, Epoch: m.Epoch})
	if err != nil {
		return nil, err
	}
	return &wire.LastLossReply{Epoch: ashlar.Epoch(t.d.store.Generation(t.group, lossLayer))}, t.checkPrimary(m.Epoch)
}

// handleDescribeReplica tells the masters what a disk has of a group that lost its in-sync replicas.
func (s *Server) handleDescribeReplica(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.DescribeReplica)
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	l.mu.RLock()
	d, replaced := l.disks[m.Disk], l.deleting[replicaKey{m.Disk, m.Group}] != nil
	l.mu.RUnlock()
	if d == nil {
		return nil, ashlar.E("describe replica", ashlar.NotReady, fmt.Sprintf("disk %d", m.Disk), errors.New("the disk is not in service on this node"))
	}
	rec, _ := d.store.Group(m.Group)
	if replaced && rec.Adopted == 0 { // it is kept only for repairs, and would join the group as a new replica
		return &wire.ReplicaInfo{}, nil
	}
	keys, err := d.store.Keys(m.Group, wire.ChunkKey{}, 1)
	return &wire.ReplicaInfo{LastInSync: rec.LastInSync, HasChunks: len(keys) > 0}, err
}
