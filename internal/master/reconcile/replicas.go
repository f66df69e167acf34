package reconcile

import (
	"maps"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ReplicaLayers are the records of layers that one replica of a group has.
type ReplicaLayers struct {
	gens   map[ashlar.LayerID]ashlar.Generation // without tombstones, which expire on each replica alone
	merged map[ashlar.LayerID]bool
	stacks map[ashlar.LayerID]wire.Stacked
	frozen map[ashlar.LayerID]bool // the parents in stacks
}

// NewReplicaLayers returns empty records.
func NewReplicaLayers() *ReplicaLayers {
	return &ReplicaLayers{map[ashlar.LayerID]ashlar.Generation{}, map[ashlar.LayerID]bool{}, map[ashlar.LayerID]wire.Stacked{}, map[ashlar.LayerID]bool{}}
}

// Add takes in a page of records.
func (r *ReplicaLayers) Add(page *wire.LayerPage) {
	for _, o := range page.Generations {
		if o.Gen == wire.GenerationMerged {
			r.merged[o.Layer] = true
		} else if o.Gen > 1 {
			r.gens[o.Layer] = o.Gen
		}
	}
	for _, s := range page.Stacks {
		r.stacks[s.Layer], r.frozen[s.Parent] = s, true
	}
}

// MayHaveRemoved reports whether a truncation, merge or deletion can explain that only another replica has
// a chunk of a layer.
func (r *ReplicaLayers) MayHaveRemoved(id ashlar.LayerID, other *ReplicaLayers) bool {
	own, theirs := max(r.gens[id], 1), max(other.gens[id], 1)
	if r.frozen[id] && !other.frozen[id] {
		theirs++ // a freeze removes nothing
	}
	_, stacked := r.stacks[id]
	_, wasStacked := other.stacks[id]
	return r.merged[id] || own != theirs || wasStacked && !stacked
}

// isAheadOf reports whether r has made a truncation, freeze or merge that another replica has not.
// It is also true if only the other replica has deleted a layer.
func (r *ReplicaLayers) isAheadOf(other *ReplicaLayers) bool {
	for id, gen := range r.gens {
		if gen > other.gens[id] && !other.merged[id] {
			return true
		}
	}
	for id := range r.merged {
		if other.gens[id] != 0 {
			return true
		}
	}
	return false
}

// InSync returns the indexes of the replicas that stay in sync after an inexact restore. The masters may
// have failed in the middle of an operation that they will now never repeat. The replica that has come
// furthest then counts, because a resynchronization makes up for a missed operation but cannot undo one.
func InSync(replicas []*ReplicaLayers) (indexes []int) {
	best := replicas[0]
	for _, r := range replicas[1:] {
		if r.isAheadOf(best) {
			best = r
		}
	}
	for i, r := range replicas {
		if maps.Equal(r.gens, best.gens) && maps.Equal(r.stacks, best.stacks) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}
