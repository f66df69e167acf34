package chunkserver

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
)

// This file has the primary's range locks. They wait in the same queue as writes (I-5).

// span returns the lock for a part of a chunk, widened to whole blocks.
func span(layer ashlar.LayerID, chunk, off, n uint32, shared bool) *replication.Span {
	const b = ashlar.BlockSize
	end := uint64(off) + uint64(n)
	return &replication.Span{
		Layer: layer, Chunk: chunk, Off: off / b * b, End: uint32((end + b - 1) / b * b), Shared: shared,
	}
}

// spansMax is the most layers that are locked individually. For more, the whole group is locked.
const spansMax = 64

// layerSpans returns exclusive locks for layers.
func layerSpans(layers ...ashlar.LayerID) (out []*replication.Span) {
	if len(layers) > spansMax {
		return []*replication.Span{{Scope: replication.ScopeGroup}}
	}
	for _, l := range layers {
		out = append(out, &replication.Span{Scope: replication.ScopeLayer, Layer: l})
	}
	return out
}

// lock queues a span and waits until it is granted. It fails when epoch e or ctx ends.
func (t *replica) lock(ctx context.Context, e ashlar.Epoch, s *replication.Span) error {
	granted := make(chan struct{})
	s.Owner = granted
	var ok bool
	err := error(nil)
	t.step(nil, func(g *replication.Group) {
		if err = g.Ready(e); err == nil {
			ok = g.Line(s)
		}
	})
	if err != nil || ok {
		return err
	}
	if err = t.awaitGrant(ctx, e, granted); err != nil {
		t.unlock(s)
	}
	return err
}

// awaitGrant waits for a queued span.
func (t *replica) awaitGrant(ctx context.Context, e ashlar.Epoch, granted <-chan struct{}) error {
	for {
		t.mu.Lock()
		news, now, closed := t.news, t.sm.Epoch(), t.sm.Phase() == replication.Closed
		t.mu.Unlock()
		if now != e || closed {
			return ashlar.WrongEpoch
		}
		select {
		case <-granted:
			return nil
		case <-news:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// lockAll locks several spans. It queues them together, so two callers cannot
// deadlock.
func (t *replica) lockAll(ctx context.Context, e ashlar.Epoch, spans []*replication.Span) error {
	if len(spans) == 1 {
		return t.lock(ctx, e, spans[0])
	}
	var err error
	var waits []chan struct{}
	t.step(nil, func(g *replication.Group) {
		if err = g.Ready(e); err != nil {
			return
		}
		for _, s := range spans {
			granted := make(chan struct{})
			if s.Owner = granted; !g.Line(s) {
				waits = append(waits, granted)
			}
		}
	})
	for _, granted := range waits {
		if err == nil {
			err = t.awaitGrant(ctx, e, granted)
		}
	}
	if err != nil {
		t.unlockAll(spans)
	}
	return err
}

func (t *replica) unlockAll(spans []*replication.Span) {
	for _, s := range spans {
		t.unlock(s)
	}
}

func (t *replica) unlock(s *replication.Span) {
	t.step(nil, func(g *replication.Group) { g.Unline(s) })
}

// quiesce waits until the group's writes and other changes have ended on all replicas. It then calls f,
// unless f is nil, while new changes wait.
func (t *replica) quiesce(ctx context.Context, e ashlar.Epoch, f func() error) error {
	all := &replication.Span{Scope: replication.ScopeGroup, Shared: true}
	if err := t.lock(ctx, e, all); err != nil {
		return err
	}
	defer t.unlock(all)
	if f == nil {
		return nil
	}
	return f()
}
