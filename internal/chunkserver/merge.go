package chunkserver

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// takeMax is the most chunks in one step of a merge. The clients of all layers in which they
	// show wait meanwhile, so steps that take longer than takeTime get fewer chunks.
	takeMax  = 8
	takeTime = 250 * time.Millisecond
	// mergeTime is how long the primary works on one request of the leader.
	mergeTime = time.Second
)

// merger has the state and the operations that a replica's upward and downward merges share.
// See docs/internals/protocol/layers.md.
type merger struct {
	t        *replica
	step     sync.Mutex // see repair.Repairer.MergeStep
	stepSize takeSize
	taken    sync.Map      // the chunk indexes of the last step of an upward merge, by its upper layer
	warnedIn atomic.Uint64 // the last epoch in which awaitUncompared has logged a wait
}

func (s *Server) handleMeasureLayer(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.MeasureLayer)
	return s.runCommand(ctx, command{m, 0, m.Group, m.Epoch, m.Term}, nil, func(_ context.Context, t *replica) (wire.Message, error) {
		return chunkstore.MeasureLayer(t.d.store, m.Group, m.Layer, m.Limit)
	})
}

// admit fails if a merge must wait. removed is the layer that gets a tombstone, or 0.
func (g *merger) admit(e ashlar.Epoch, removed ashlar.LayerID) error {
	t := g.t
	if len(t.others(e, ashlar.Syncing)) > 0 { // a resynchronization would miss data that moves behind its cursor
		return ashlar.E("merge", ashlar.NotReady, t.subject(), errors.New("cannot merge snapshot data while a replica of the placement group is being resynchronized"))
	}
	if removed == 0 {
		return nil
	}
	if g.expireTombstones() >= t.l.s.cfg.Limits.TombstonesMax && t.d.store.Generation(t.group, removed) != wire.GenerationMerged {
		return ashlar.E("merge", ashlar.Overloaded, t.subject(), errors.New("the placement group is tracking too many recent merges of snapshot data; the"+
			" request will be retried later"))
	}
	return awaitUncompared(t, e)
}

// repeat calls step, which advances at, for about mergeTime. It obeys the repair bandwidth.
func (g *merger) repeat(ctx context.Context, at *wire.MergeReply, step func() (copied uint64, err error)) (wire.Message, error) {
	t, clk := g.t, g.t.l.s.clk
	for began := clk.Now(); !at.Done && clk.Now().Sub(began) < mergeTime; {
		copied, err := step()
		if err == nil && !at.Done {
			err = t.d.spend(ctx, t.pool(), int(copied))
		}
		if err != nil {
			return nil, err
		}
	}
	return at, nil
}

// exclusively calls f while all requests wait that use the two layers of a merge.
func (g *merger) exclusively(ctx context.Context, e ashlar.Epoch, lower, upper ashlar.LayerID, f func() error) error {
	t := g.t
	if err := t.announce(ctx, e); err != nil {
		return err
	}
	var spans []*replication.Span
	for {
		over := t.d.store.NearestOver(t.group, upper, spansMax)
		spans = layerSpans(append(over, lower)...)
		if err := t.lockAll(ctx, e, spans); err != nil {
			return err
		}
		if slices.Equal(over, t.d.store.NearestOver(t.group, upper, spansMax)) {
			break
		}
		t.unlockAll(spans) // a freeze has added layers
	}
	defer t.unlockAll(spans)
	if err := g.checkExists(upper); err != nil {
		return err
	}
	began := t.l.s.clk.Now()
	defer func() { g.stepSize.adapt(t.l.s.clk.Now().Sub(began)) }()
	return f()
}

// despiteDamage makes a step on this replica. Each attempt that fails records the unresolved blocks of
// one chunk, which the next attempt moves with the others (I-17).
func (g *merger) despiteDamage(e ashlar.Epoch, step func() error) (err error) {
	t := g.t
	ctx, unresolved := t.localJob(e), t.d.store.Unresolved()
	for range 2*takeMax + 1 {
		var delay *chunkstore.MoveDelayed
		if err = t.withRepair(ctx, e, func() error { return g.overBadSectors(e, step) }); errors.As(err, &delay) && len(delay.Awaited) > 0 {
			removed, _ := t.l.removedDisks(ctx, delay.Awaited) // the leader repeats the merge
			return cmp.Or(unresolved.Asked(delay.Key, removed), err)
		}
		if delay != nil || ashlar.KindOf(err) != ashlar.Corrupt {
			break
		}
	}
	return err
}

// overBadSectors runs Repairer.OverBadSectors. No client waits for a merge, so a read error gets time to pass.
func (g *merger) overBadSectors(e ashlar.Epoch, op func() error) error {
	delay := func(page *chunkstore.Damage) error { return chunkstore.DelayMergeOver(g.t.d.store, page) }
	return g.t.repairer(e).OverBadSectors(g.t.localJob(e), delay, op)
}

// repairLost precedes the merge of an upper range. The repair of a header records blocks as unresolved
// without a search, and the merge can destroy their last copy or its proof (I-16).
func (g *merger) repairLost(e ashlar.Epoch, upper wire.ChunkKey, part chunkstore.Region) error {
	t, r := g.t, g.t.repairer(e)
	r.Patient = false
	return unlessDamage(r.LostBlocksIn(t.localJob(e), t.key(upper), part))
}

// collectRemains runs Repairer.CollectRemains for [from, to) of the upper layer.
func (g *merger) collectRemains(e ashlar.Epoch, upper ashlar.LayerID, from, to wire.LayerOffset) error {
	t := g.t
	unresolved := t.d.store.Unresolved()
	if unresolved.Count(t.group) == 0 {
		return nil
	}
	layer := chunkstore.Merger{Disk: t.d.store, Group: t.group, Upper: upper}
	return layer.EachChunk(from, to, func(index uint32, part chunkstore.Region) error {
		k := t.key(wire.ChunkKey{Layer: upper, Index: index})
		if !unresolved.Has(k) {
			return nil
		}
		r := t.repairer(e)
		r.Patient = false
		return r.CollectRemains(t.localJob(e), k, part)
	})
}

// mayDiffer reports whether an interrupted merge explains differences between the replicas of a layer.
func (g *merger) mayDiffer(l ashlar.LayerID) bool {
	store := g.t.d.store
	return len(store.NearestOver(g.t.group, l, 2)) == 2 || store.Generation(g.t.group, l) == wire.GenerationMerged
}

// checkExists fails if a layer was deleted in this epoch. A late request must not recreate it.
func (g *merger) checkExists(l ashlar.LayerID) error {
	if g.t.layers.checkNotDeleted(l) != nil {
		return ashlar.E("merge", ashlar.Stale, g.t.subject(), errors.New("cannot merge snapshot data, because one of the layers was deleted or is part of a later merge"))
	}
	return nil
}

// expireTombstones forgets the merged layers that no client can name any more, and returns how
// many are left.
func (g *merger) expireTombstones() int {
	l := &g.t.l.s.cfg.Limits
	return g.t.d.store.ExpireTombstones(g.t.group, l.TombstonesKept, l.TombstoneAge)
}

// commitWrites tells all replicas that the earlier writes are complete. The next primary would otherwise
// repeat a write that is noted as in flight, although its chunk has moved.
func (g *merger) commitWrites(ctx context.Context, e ashlar.Epoch) error {
	t, all := g.t, &replication.Span{Scope: replication.ScopeGroup, Shared: true}
	if err := t.lock(ctx, e, all); err != nil {
		return err
	}
	t.mu.Lock()
	n, members := t.sm.Committed(), t.sm.Members()
	t.mu.Unlock()
	t.unlock(all)
	for _, d := range members {
		m := &wire.ReplicaCommit{Disk: d, Group: t.group, Epoch: e, Committed: n}
		if err := t.peer(d, e).request(m, nil); err != nil {
			return ashlar.E("merge", ashlar.NotReady, t.subject(), err)
		}
	}
	return nil
}

// syncLayer syncs a layer on all replicas.
func (g *merger) syncLayer(e ashlar.Epoch, l ashlar.LayerID) error {
	t := g.t
	s := layerSync{t: t, address: &wire.Address{Group: t.group, Epoch: e, Layer: l}}
	if err := s.attempt(e, t.followers()); err != nil {
		return ashlar.E("merge", ashlar.NotReady, t.subject(), err)
	}
	return nil
}

// takeSize is the number of chunks in the next step of a merge. The zero value is takeMax.
type takeSize struct{ halvings atomic.Int32 }

func (s *takeSize) chunks() int { return takeMax >> s.halvings.Load() }

// adapt halves the size after a slow step, and doubles it after a fast one.
func (s *takeSize) adapt(took time.Duration) {
	switch n := s.halvings.Load(); {
	case took > takeTime && takeMax>>n > 1:
		s.halvings.Store(n + 1)
	case took < takeTime/2 && n > 0:
		s.halvings.Store(n - 1)
	}
}
