package chunkserver

import (
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// A primary remembers the layers that were deleted in its epoch. A late write would otherwise
// make a chunk that is never deleted, and a late step of a merge would move data into a layer
// that is gone. Such a request carries the epoch (I-4), so the next epoch starts with no entries.

// deletedLayer is an entry of seat.deletedOrder.
type deletedLayer struct {
	layer ashlar.LayerID
	at    clock.Time
}

// noteDeleted remembers layers as deleted.
func (t *seat) noteDeleted(layers []ashlar.LayerID) {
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
func (t *seat) roomForDeleted() error {
	limits, now := &t.l.s.cfg.Limits, t.l.s.clk.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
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
func (t *seat) isDeleted(l ashlar.LayerID) bool {
	_, ok := t.deleted[l]
	return ok && t.deletedEpoch == t.sm.Epoch()
}
