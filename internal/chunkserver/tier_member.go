package chunkserver

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/tier"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// tierMember serves the requests in wire/chunkserver_tier.go and wire/chunkserver_tier.go, and wire.MeasureFootprints.
type tierMember struct{ s *Server }

func (h tierMember) register(handle func(wire.Kind, rpc.Handler)) {
	handle((*wire.ReleaseBlocks)(nil).Kind(), h.release)
	handle((*wire.RecallChunk)(nil).Kind(), h.recall)
	handle((*wire.StoreColdBlocks)(nil).Kind(), h.storeCold)
	handle((*wire.ListChunkStripes)(nil).Kind(), h.list)
	handle((*wire.FindUnusedStripes)(nil).Kind(), h.findUnused)
	handle((*wire.ListColdLayers)(nil).Kind(), h.listColdLayers)
	handle((*wire.MeasureFootprints)(nil).Kind(), h.measureFootprints)
}

func (h tierMember) release(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ReleaseBlocks)
	return h.s.asSyncing(&m.Attempt, func(t *replica) (wire.Message, error) { return nil, releaseBlocks(t, m) })
}

// releaseBlocks performs a ReleaseBlocks on this replica.
func releaseBlocks(t *replica, m *wire.ReleaseBlocks) error {
	err := t.execute(m.Epoch, func() error { return chunkstore.Release(t.d.store, t.key(m.Chunk), &m.ColdBlocks) })
	if err == nil && !m.Ref.ID.IsZero() {
		throttleOf(t).NoteRelease()
	}
	return err
}

// recall lets a new epoch begin between its steps.
func (h tierMember) recall(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.RecallChunk)
	return h.s.asSyncing(&m.Attempt, func(t *replica) (wire.Message, error) {
		return nil, chunkstore.Recall(t.d.store, t.key(m.Chunk), func(step func() error) error { return t.guarded(m.Epoch, step) })
	})
}

func (h tierMember) storeCold(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.StoreColdBlocks)
	head := &wire.Copy{Epoch: m.Epoch, Pass: m.Pass, Layer: m.Chunk.Layer, Chunk: m.Chunk.Index, Done: m.Done, ChunkSize: m.Blocks.ChunkSize, Origin: m.Blocks.Origin}
	return h.s.asSyncing(&m.Attempt, func(t *replica) (wire.Message, error) {
		store := func() error { return chunkstore.StoreCold(t.d.store, t.key(m.Chunk), &m.Blocks, m.Ref, m.Epoch) }
		return nil, t.target.inPass(m.Epoch, m.Pass, func() error { return t.target.receive(head, store) })
	})
}

func (h tierMember) list(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ListChunkStripes)
	return h.s.asSyncing(&m.Attempt, func(t *replica) (wire.Message, error) {
		chunks, err := chunkstore.ListUsage(t.d.store, m.Group, m.From, wire.ChunkStripesMax)
		page := new(wire.ChunkStripes)
		for _, c := range chunks {
			page.Chunks = append(page.Chunks, c.ChunkStripe)
		}
		return page, err
	})
}

func (h tierMember) findUnused(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.FindUnusedStripes)
	return h.s.asSyncing(&m.Attempt, func(t *replica) (wire.Message, error) { return findUnusedStripes(t, m) })
}

// findUnusedStripes performs a FindUnusedStripes on this replica.
func findUnusedStripes(t *replica, m *wire.FindUnusedStripes) (wire.Message, error) {
	unused, err := chunkstore.UnusedStripes(t.d.store, m.Group, m.Stripes)
	if err != nil {
		return nil, err
	}
	// In a later epoch, this replica may have passed a reference on before it ended its own (I-18).
	return &wire.UnusedStripes{Stripes: unused}, t.checkEpoch(m.Epoch)
}

func (h tierMember) listColdLayers(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ListColdLayers)
	return h.query(ctx, m.Group, m.Epoch, m, func(t *replica) (wire.Message, error) { return tier.ListColdLayers(t.d.store, m) })
}

func (h tierMember) measureFootprints(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m, end := r.Msg.(*wire.MeasureFootprints), h.s.clk.Now().Add(measureTime)
	return h.query(ctx, m.Group, m.Epoch, m, func(t *replica) (wire.Message, error) {
		return tier.MeasureFootprints(ctx, t.d.store, m, func() bool { return !h.s.clk.Now().Before(end) })
	})
}

// query calls f with the primary that a request of the leader addresses.
func (h tierMember) query(ctx context.Context, g ashlar.PGID, e ashlar.Epoch, m wire.Message, f func(*replica) (wire.Message, error)) (wire.Message, error) {
	l, err := h.s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	t, err := l.await(ctx, g, e, m)
	if err != nil {
		return nil, err
	}
	return f(t)
}
