package dataloss

import (
	"bytes"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// StackPage is one step in telling the older replicas of the snapshots that they have missed.
type StackPage struct {
	Replicas     []*ReplicaStacks
	cursor, next []byte
}

// ReplicaStacks is the part of a StackPage for one older replica.
type ReplicaStacks struct {
	report.LostGroup
	Layers []wire.Ancestry
	// Unmerged is the replica's answer to wire.RestoreStacks. The caller sets it.
	Unmerged []wire.Stacked
}

// Stacks returns the next page for Prepare. It fails if the plan no longer fits.
func (r *Record) Stacks(tx key.Tx) (*StackPage, error) {
	if _, err := r.check(tx); err != nil {
		return nil, err
	}
	page, older := &StackPage{cursor: r.Cursor}, map[ashlar.PGID]bool{}
	for _, g := range r.Groups {
		if g.Older != 0 {
			older[g.ID] = true
		}
	}
	if len(older) == 0 {
		return page, nil
	}
	layers, next, err := namespace.Ancestries(tx, older, r.Cursor)
	for _, g := range r.Groups {
		if len(layers[g.ID]) > 0 {
			page.Replicas = append(page.Replicas, &ReplicaStacks{LostGroup: g, Layers: layers[g.ID]})
		}
	}
	page.next = slices.Clone(next)
	return page, err
}

// Prepare restarts the merges that the replicas of a page have missed, unless that page is done
// already. After the last page it drops the replicas that are not chosen, which ends the stage Preparing.
func Prepare(tx key.Tx, now int64, id uint32, page *StackPage) (*Record, error) {
	r, err := Get(tx, id)
	if err != nil || r.Stage != Preparing || !bytes.Equal(r.Cursor, page.cursor) {
		return r, err
	}
	v, err := r.check(tx)
	if err != nil {
		return nil, err
	}
	for _, replica := range page.Replicas {
		for _, s := range replica.Unmerged {
			if err := namespace.RepeatMerge(tx, replica.ID, s.Parent, s.Layer); err != nil {
				return nil, err
			}
		}
	}
	if r.Cursor = page.next; len(r.Cursor) == 0 {
		v.DropOldestReplicas(tx, now, &r.Loss)
		r.Stage = Accepting
	}
	r.store(tx)
	return r, nil
}
