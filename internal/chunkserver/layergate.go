package chunkserver

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// layerGate refuses requests that a truncation, a freeze or a deletion of their layer has outdated (I-10).
//
// A primary remembers the layers that were deleted in its epoch. A late write would otherwise
// make a chunk that is never deleted, and a late step of a merge would move data into a layer
// that is gone. Such a request carries the epoch (I-4), so the next epoch starts with no entries.
type layerGate struct {
	t          *replica
	unfinished sync.Map // partialRemoval by layer
	truncating sync.Map // by layer, the *wire.Cut for which some replica needs further steps; only on a primary

	// t.mu guards the following fields.

	raised      map[ashlar.LayerID]ashlar.Generation // generations that all members have, as of raisedEpoch
	raisedEpoch ashlar.Epoch

	deleted      map[ashlar.LayerID]struct{} // in deletedEpoch
	deletedOrder []deletedLayer              // oldest first
	deletedEpoch ashlar.Epoch
}

type deletedLayer struct {
	layer ashlar.LayerID
	at    clock.Time
}

// partialRemoval is a truncation or deletion that has begun. Some of the chunks from an index
// on may be gone, so requests for all of these need the generation that follows it.
type partialRemoval struct {
	gen  ashlar.Generation
	from uint32
}

// partialDeletion makes every generation too low.
var partialDeletion = partialRemoval{gen: math.MaxUint64}

// setDeleting records whether the deletion of some layers has begun and needs further steps.
func (g *layerGate) setDeleting(layers []ashlar.LayerID, deleting bool) {
	for _, l := range layers {
		if deleting {
			g.unfinished.Store(l, partialDeletion)
		} else {
			g.unfinished.Delete(l)
		}
	}
}

var errTruncating = ashlar.E("compare chunks", ashlar.NotReady, "", errors.New("the chunk is being truncated"))

// isRemoving reports whether a deletion or truncation of several steps removes a chunk. It fails if one
// shortens the chunk. In both cases, the replicas differ until the last step.
func (g *layerGate) isRemoving(k chunkstore.Key, e ashlar.Epoch) (bool, error) {
	if v, _ := g.unfinished.Load(k.Layer); v == partialDeletion {
		return true, nil
	}
	v, _ := g.truncating.Load(k.Layer)
	cut, ok := v.(*wire.Cut)
	if !ok || cut.Epoch != e {
		return false, nil
	}
	if slices.ContainsFunc(cut.Cuts, func(c wire.ChunkCut) bool { return c.Chunk == k.Index }) {
		return false, errTruncating
	}
	return k.Index >= cut.From, nil
}

// minGeneration returns the lowest generation that a request for a chunk may have (I-10).
func (g *layerGate) minGeneration(l ashlar.LayerID, chunk uint32) ashlar.Generation {
	gen := g.t.d.store.Generation(g.t.group, l)
	if v, ok := g.unfinished.Load(l); ok && chunk >= v.(partialRemoval).from {
		return max(gen, v.(partialRemoval).gen)
	}
	return gen
}

// checkWrite fails if a write is outdated. t.mu must be held.
func (g *layerGate) checkWrite(w *wire.Write) error {
	if w.Gen < g.minGeneration(w.Layer, w.Chunk) {
		return ashlar.WrongGeneration // I-10
	}
	if g.isDeleted(w.Layer) {
		return ashlar.Stale
	}
	g.noteRaised(w.Layer, w.Gen)
	return nil
}

// checkRead fails if a read or a sync has an outdated generation.
func (g *layerGate) checkRead(a *wire.Address) error {
	if a.Gen < g.minGeneration(a.Layer, a.Chunk) {
		return ashlar.WrongGeneration // I-10
	}
	if a.Gen > 1 {
		g.t.mu.Lock()
		g.noteRaised(a.Layer, a.Gen)
		g.t.mu.Unlock()
	}
	return nil
}

// checkNotDeleted fails if a layer was deleted in this epoch. A read that finds a hole must call it,
// because the file's data may now be in another layer.
func (g *layerGate) checkNotDeleted(l ashlar.LayerID) error {
	g.t.mu.Lock()
	defer g.t.mu.Unlock()
	if g.isDeleted(l) {
		return ashlar.WrongGeneration
	}
	return nil
}

// isRaised reports whether all members are known to have raised a layer to a generation. A repeated
// request, for example from a partitioned leader, must not truncate newer data (I-10). t.mu must be held.
func (g *layerGate) isRaised(layer ashlar.LayerID, gen ashlar.Generation) bool {
	return g.raisedEpoch == g.t.sm.Epoch() && g.raised[layer] >= gen
}

// noteRaised records that all members have a generation. Either its truncation has just finished, or
// a client has used it. The entry stays until the layer is deleted, or a late request could truncate newer
// data. There is at most one entry for each generation that the disk records. t.mu must be held.
func (g *layerGate) noteRaised(layer ashlar.LayerID, gen ashlar.Generation) {
	if gen <= 1 || g.isRaised(layer, gen) || g.t.d.store.Generation(g.t.group, layer) <= 1 {
		return
	}
	if e := g.t.sm.Epoch(); g.raisedEpoch != e || g.raised == nil {
		g.raisedEpoch, g.raised = e, map[ashlar.LayerID]ashlar.Generation{}
	}
	g.raised[layer] = gen
}

// isDeleted reports whether a layer is known to be deleted. t.mu must be held.
func (g *layerGate) isDeleted(l ashlar.LayerID) bool {
	_, ok := g.deleted[l]
	return ok && g.deletedEpoch == g.t.sm.Epoch()
}

// noteDeleted remembers layers as deleted.
func (g *layerGate) noteDeleted(layers []ashlar.LayerID) {
	now := g.t.l.s.clk.Now()
	g.t.mu.Lock()
	defer g.t.mu.Unlock()
	if e := g.t.sm.Epoch(); g.deletedEpoch != e || g.deleted == nil {
		g.deletedEpoch, g.deleted, g.deletedOrder = e, map[ashlar.LayerID]struct{}{}, nil
	}
	for _, l := range layers {
		if _, ok := g.deleted[l]; !ok {
			g.deleted[l] = struct{}{}
			g.deletedOrder = append(g.deletedOrder, deletedLayer{l, now})
		}
		delete(g.raised, l)
	}
}

// reserveDeleted forgets the oldest entries of a full table if no request can name them any
// more. It refuses while the table stays full. The masters repeat a refused deletion.
func (g *layerGate) reserveDeleted(layers []ashlar.LayerID) error {
	limits, now := &g.t.l.s.cfg.Limits, g.t.l.s.clk.Now()
	g.t.mu.Lock()
	defer g.t.mu.Unlock()
	if !slices.ContainsFunc(layers, func(l ashlar.LayerID) bool { return !g.isDeleted(l) }) {
		return nil // a further step needs no entry
	}
	for g.deletedEpoch == g.t.sm.Epoch() && len(g.deletedOrder) >= limits.DeletedMax {
		oldest := g.deletedOrder[0]
		if now.Sub(oldest.at) < limits.DeletedAge {
			return ashlar.E("delete layers", ashlar.Overloaded, fmt.Sprintf("pg %d", g.t.group),
				errors.New("the placement group is tracking too many recent deletions; the request will be retried later"))
		}
		delete(g.deleted, oldest.layer)
		g.deletedOrder = g.deletedOrder[1:]
	}
	return nil
}
