package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A primary remembers the layers that were deleted in its epoch. A late write would otherwise
// make a chunk that is never deleted, and a late step of a merge would move data into a layer
// that is gone. Such a request carries the epoch (I-4), so the next epoch starts with no entries.

// deletedLayer is an entry of replica.deletedOrder.
type deletedLayer struct {
	layer ashlar.LayerID
	at    clock.Time
}

// handleDeleteLayers makes a step of the deletion of layers. It holds only a few layers at a time, so
// that the group's other clients do not wait.
func (s *Server) handleDeleteLayers(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.DeleteLayers)
	remove := func(t *replica) error { return t.deleteLayers(m.Layers) }
	return s.followRequest(ctx, m, order{m.Disk, m.Group, m.Epoch, m.Term}, remove, func(ctx context.Context, t *replica) (wire.Message, error) {
		if err := t.roomForDeleted(m.Layers); err != nil {
			return nil, err
		}
		for layers := range slices.Chunk(m.Layers, spansMax) {
			local := func() error {
				t.noteDeleted(layers)
				return t.deleteLayers(layers)
			}
			remote := func(d ashlar.DiskID) wire.Message {
				c := *m
				c.Disk, c.Layers = d, layers
				return &c
			}
			if err := t.onAll(ctx, m.Epoch, layerSpans(layers...), nil, local, remote); err != nil {
				return nil, err
			}
		}
		return nil, nil
	})
}

// deleteLayers makes a step of a deletion on this disk.
func (t *replica) deleteLayers(layers []ashlar.LayerID) error {
	err := t.d.store.DeleteLayers(t.group, layers, removalTime)
	if err == nil {
		t.target.forgetLayers(layers)
	}
	for _, l := range layers {
		t.merger.taken.Delete(l)
		if err != nil {
			t.unfinished.Store(l, partialRemoval{gen: math.MaxUint64})
		} else {
			t.unfinished.Delete(l)
		}
	}
	return err
}

// noteDeleted remembers layers as deleted.
func (t *replica) noteDeleted(layers []ashlar.LayerID) {
	now := t.l.s.clk.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.sm.Epoch(); t.deletedEpoch != e || t.deleted == nil {
		t.deletedEpoch, t.deleted, t.deletedOrder = e, map[ashlar.LayerID]struct{}{}, nil
	}
	for _, l := range layers {
		if _, ok := t.deleted[l]; !ok {
			t.deleted[l] = struct{}{}
			t.deletedOrder = append(t.deletedOrder, deletedLayer{l, now})
		}
		delete(t.cuts, l)
	}
}

// roomForDeleted forgets the oldest entries of a full table if no request can name them any
// more. It refuses while the table stays full. The masters repeat a refused deletion.
func (t *replica) roomForDeleted(layers []ashlar.LayerID) error {
	limits, now := &t.l.s.cfg.Limits, t.l.s.clk.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if !slices.ContainsFunc(layers, func(l ashlar.LayerID) bool { return !t.isDeleted(l) }) {
		return nil // a further step needs no entry
	}
	for t.deletedEpoch == t.sm.Epoch() && len(t.deletedOrder) >= limits.DeletedMax {
		oldest := t.deletedOrder[0]
		if now.Sub(oldest.at) < limits.DeletedAge {
			return ashlar.E("delete layers", ashlar.Overloaded, fmt.Sprintf("pg %d", t.group),
				errors.New("the placement group is tracking too many recent deletions; the request will be retried later"))
		}
		delete(t.deleted, oldest.layer)
		t.deletedOrder = t.deletedOrder[1:]
	}
	return nil
}

// isDeleted tells whether a layer is known to be deleted. t.mu must be held.
func (t *replica) isDeleted(l ashlar.LayerID) bool {
	_, ok := t.deleted[l]
	return ok && t.deletedEpoch == t.sm.Epoch()
}
