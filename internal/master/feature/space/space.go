// Package space tracks the free space of the pools, and chooses the placement groups for new data.
package space

import (
	"context"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// capacityExact is up to how many groups the capacity is computed for each request.
const capacityExact = 512

// Tracker implements meta.Space, meta.Placer and namespace.Spreader for one term.
type Tracker struct {
	l            leader.Leader
	term         *leader.Term
	reclaimable  func(pool uint32) uint64
	reservations reservations

	// Published values never change.
	table      atomic.Pointer[placement.Table]
	capacities atomic.Pointer[map[uint32]placement.Capacity] // only in a large cluster
	growth     atomic.Pointer[map[uint32]placement.Growth]

	growthStored clock.Time // only observeGrowth uses it
}

// New returns the Tracker of a term. reclaimable returns the bytes of a pool that are freed on demand.
func New(l leader.Leader, reclaimable func(pool uint32) uint64) *Tracker {
	return &Tracker{l: l, term: l.Term(), reclaimable: reclaimable, growthStored: l.Term().Began}
}

// Feature declares the tasks.
func (f *Tracker) Feature() leader.Feature {
	return leader.Feature{
		Tasks: []leader.Task{
			leader.AfterPlanning(f.term, "update the free space of the pools", f.refresh),
			{Name: "record the growth of the pools", Every: growthEvery, Step: leader.Pass(f.observeGrowth)},
		},
		Status: func(_ meta.Tx, facts *status.Facts) error {
			if history := f.growth.Load(); history != nil {
				facts.Growth = *history
			}
			return nil
		},
	}
}

// refresh computes everything that is too slow to compute for each request.
func (f *Tracker) refresh(context.Context) error {
	v, err := f.l.Placement()
	if err != nil {
		return err
	}
	facts := f.l.Facts(v)
	f.table.Store(placement.NewTable(v, facts))
	var all map[uint32]placement.Capacity
	if len(v.Groups) > capacityExact {
		all = v.Capacities(facts)
	}
	f.capacities.Store(&all)
	return nil
}

// Capacity returns the usable capacity of a pool.
func (f *Tracker) Capacity(pool uint32) placement.Capacity {
	if all := f.capacities.Load(); all != nil && *all != nil {
		return (*all)[pool]
	}
	v, err := f.l.Placement()
	if err != nil {
		return placement.Capacity{}
	}
	return v.Capacities(f.l.Facts(v))[pool]
}

// Space implements meta.Space. The files in the trash count as free space, because they give way.
func (f *Tracker) Space(pool uint32) (total, free uint64) {
	c := f.Capacity(pool)
	return c.Total, max(c.Free, min(c.Total, c.Free+f.reclaimable(pool)))
}

func (f *Tracker) FreeInodes(pool uint32) uint64 { return f.Capacity(pool).FreeInodes }

func (f *Tracker) Choose(pool uint32, n int, seed uint64) ([]ashlar.PGID, error) {
	t := f.table.Load()
	if t == nil {
		return nil, ashlar.E("choose placement groups", ashlar.NotReady, "", nil)
	}
	return t.Choose(pool, n, seed)
}

func (f *Tracker) SegmentEnd(pool uint32, l *ashlar.Layout, size uint64) uint32 {
	t := f.table.Load()
	if t == nil {
		return 0
	}
	return t.SegmentEnd(pool, l, size)
}

func (f *Tracker) Extend(pool uint32, l *ashlar.Layout, policy ashlar.Policy, size, seed uint64) error {
	t := f.table.Load()
	if t == nil {
		return ashlar.E("choose placement groups", ashlar.NotReady, "", nil)
	}
	return t.Extend(pool, l, policy, size, seed)
}
