package chunkserver

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// batchedSyncsMax is the most groups that a node syncs for batches at a time. Each needs goroutines,
// but the limits of package rpc count a batch as one request.
const batchedSyncsMax = 4096

// syncBatcher serves the requests that sync a layer in several groups.
type syncBatcher struct {
	s      *Server
	groups atomic.Int64 // in the wire.SyncBatch requests in progress
}

// handleSyncBatch is handleSync for several groups. They share one request to each other node.
func (b *syncBatcher) handleSyncBatch(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.SyncBatch)
	l, err := b.s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	n := len(m.Groups)
	defer b.groups.Add(-int64(n))
	if b.groups.Add(int64(n)) > batchedSyncsMax {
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
		for _, d := range t.followers() {
			addr := t.memberOn(d).Addr
			byAddr[addr] = append(byAddr[addr], wire.ReplicaSync{Disk: d, Address: a})
		}
	}
	needed, cancel := context.WithCancel(l.ctx)
	defer cancel()
	sent := rpc.StartSyncBatches(b.s.clk, byAddr, func(addr string, syncs []wire.ReplicaSync, reply wire.Message) error {
		return b.s.cfg.RPC.Call(needed, addr, &wire.ReplicaSyncBatch{Syncs: syncs}, reply)
	})
	return syncEach(n, func(i int) bool {
		return admitted[i] != nil && layerSync{admitted[i], &addresses[i], sent}.run(ctx) == nil
	}), nil
}

// handleReplicaSyncBatch is handleReplicaSync for several replicas.
func (b *syncBatcher) handleReplicaSyncBatch(_ context.Context, r *rpc.Request) (wire.Message, error) {
	syncs := r.Msg.(*wire.ReplicaSyncBatch).Syncs
	return syncEach(len(syncs), func(i int) bool { return syncMember(b.s, &syncs[i]) == nil }), nil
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
