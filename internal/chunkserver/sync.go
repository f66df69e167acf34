package chunkserver

import (
	"context"
	"fmt"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// batchedSyncsMax is the most groups that a node syncs for batches at a time. Each needs goroutines,
// but the limits of package rpc count a batch as one request.
const batchedSyncsMax = 4096

// handleSync makes every acknowledged write of an object durable on all
// members.
func (s *Server) handleSync(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Sync)
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	t, err := admitSync(ctx, l, r, &m.Address)
	if err != nil {
		return nil, err
	}
	return nil, t.sync(ctx, &m.Address, nil)
}

func admitSync(ctx context.Context, l *incarnation, r *rpc.Request, a *wire.Address) (*replica, error) {
	t, err := l.admit(ctx, r, a)
	if err != nil {
		return nil, err
	}
	return t, t.gateRead(a)
}

// handleSyncBatch is handleSync for several groups. They share one request to each other node.
func (s *Server) handleSyncBatch(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.SyncBatch)
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	n := len(m.Groups)
	defer s.batchedSyncs.Add(-int64(n))
	if s.batchedSyncs.Add(int64(n)) > batchedSyncsMax {
		return nil, ashlar.Overloaded
	}
	noWait, expire := context.WithCancel(ctx)
	expire() // a group that is not ready must not delay the others
	admitted, addresses := make([]*replica, n), make([]wire.Address, n)
	byAddr := map[string][]wire.ReplicaSync{}
	for i, g := range m.Groups {
		a := m.Address
		a.Group, a.Epoch = g.Group, g.Epoch
		t, err := admitSync(noWait, l, r, &a)
		if err != nil {
			continue
		}
		admitted[i], addresses[i] = t, a
		t.mu.Lock()
		members := t.sm.Members()
		t.mu.Unlock()
		for _, d := range members {
			addr := t.addr(d)
			byAddr[addr] = append(byAddr[addr], wire.ReplicaSync{Disk: d, Address: a})
		}
	}
	needed, cancel := context.WithCancel(l.ctx)
	defer cancel()
	sent := rpc.StartSyncBatches(s.clk, byAddr, func(addr string, syncs []wire.ReplicaSync, reply wire.Message) error {
		return s.cfg.RPC.Call(needed, addr, &wire.ReplicaSyncBatch{Syncs: syncs}, reply)
	})
	return syncEach(n, func(i int) bool { return admitted[i] != nil && admitted[i].sync(ctx, &addresses[i], sent) == nil }), nil
}

// syncEach runs the n syncs of a batch concurrently.
func syncEach(n int, succeeds func(i int) bool) *wire.SyncBatchReply {
	reply := &wire.SyncBatchReply{Synced: make([]bool, n)}
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { reply.Synced[i] = succeeds(i) })
	}
	wg.Wait()
	return reply
}

// sync syncs on every member that gets writes. If one fails it is reported,
// and the rest is synced again in the next epoch: a write acknowledged before
// is on all members of that one too (I-5). It returns nil if the sync may be acknowledged.
// sent has the requests that were already sent to members for this sync.
func (t *replica) sync(ctx context.Context, a *wire.Address, sent rpc.SyncBatches[wire.ReplicaSync]) error {
	for {
		var e ashlar.Epoch
		var members []ashlar.DiskID
		err := t.until(ctx, func(g *replication.Group) (bool, error) {
			if g.Phase() == replication.Following {
				return false, ashlar.WrongEpoch
			}
			e, members = g.Epoch(), g.Members()
			return g.Phase() == replication.Serving, nil
		})
		if err != nil {
			return err
		}
		// A member that misses only a sync stays up to date. It syncs before it takes over.
		if err = t.syncOnce(e, members, a, sent); err == nil {
			return t.answerable()
		}
		if t.d.failed() != nil {
			return ashlar.E("sync", ashlar.NotReady, fmt.Sprintf("pg %d", t.group), err)
		}
		t.l.s.sleep(ctx, retryMin)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

func (t *replica) syncOnce(e ashlar.Epoch, members []ashlar.DiskID, a *wire.Address, sent rpc.SyncBatches[wire.ReplicaSync]) error {
	errs := make([]error, len(members)+1)
	var wg sync.WaitGroup
	for i, d := range members {
		wg.Go(func() {
			m := &wire.ReplicaSync{Disk: d, Address: *a}
			m.Epoch = e
			err := t.patiently(t.job(d, e), d, e, func(ctx context.Context) error {
				return sent.Do(ctx, *m, func(ctx context.Context) error { return t.l.s.cfg.RPC.Call(ctx, t.addr(d), m, nil) })
			})
			if err != nil && !t.attached(d, e) {
				err = nil // a syncing member that begins anew is synced at its end
			}
			if ashlar.KindOf(err) == ashlar.IO {
				t.failed(d, e, err)
			}
			errs[i] = err
		})
	}
	errs[len(members)] = t.d.store.SyncLayer(t.group, a.Layer)
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// attached tells whether a member is in-sync in an epoch or, if syncing, gets
// every write.
func (t *replica) attached(d ashlar.DiskID, e ashlar.Epoch) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sm.Epoch() != e {
		return true // whatever failed has to be done again
	}
	return t.sm.Attached(d, e)
}

// handleReplicaSync makes an object's data durable.
func (s *Server) handleReplicaSync(_ context.Context, r *rpc.Request) (wire.Message, error) {
	return nil, syncMember(s, r.Msg.(*wire.ReplicaSync))
}

// handleReplicaSyncBatch is handleReplicaSync for several replicas.
func (s *Server) handleReplicaSyncBatch(_ context.Context, r *rpc.Request) (wire.Message, error) {
	syncs := r.Msg.(*wire.ReplicaSyncBatch).Syncs
	return syncEach(len(syncs), func(i int) bool { return syncMember(s, &syncs[i]) == nil }), nil
}

func syncMember(s *Server, m *wire.ReplicaSync) error {
	l, t, err := s.asMemberIn(m.Disk, m.Group, m.Epoch)
	if err != nil {
		return err
	}
	defer l.leave()
	return t.d.store.SyncLayer(m.Group, m.Layer)
}
