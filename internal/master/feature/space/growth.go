package space

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
)

// The leader observes the free space of the pools every growthEvery. It stores their history every
// growthStored, so that the next leader can continue it.
const (
	growthEvery  = 5 * time.Second
	growthStored = 10 * time.Minute
)

// observeGrowth adds the current free space to the history of each pool.
func (f *Tracker) observeGrowth(ctx context.Context) error {
	history := f.growth.Load()
	if history == nil { // the disks have not reported to this leader yet, so the first step only loads
		return f.l.Read(f.loadGrowth)
	}
	v, err := f.l.Placement()
	if err != nil {
		return err
	}
	facts := f.l.Facts(v)
	capacities, next := v.Capacities(facts), map[uint32]placement.Growth{}
	var list []placement.Growth
	for _, p := range v.Pools {
		g := (*history)[p.ID]
		g.Pool = p.ID
		next[p.ID] = g.Observe(facts.Now, capacities[p.ID])
		list = append(list, next[p.ID])
	}
	f.growth.Store(&next)

	now := f.term.Clock.Now()
	if len(list) == 0 || now.Sub(f.growthStored) < growthStored {
		return nil
	}
	err = f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		placement.StoreGrowth(tx, list)
		return "", nil
	})
	if err == nil {
		f.growthStored = now
	}
	return err
}

// loadGrowth starts a new history if the record is corrupt. A failed read aborts it, so an intact record is kept.
func (f *Tracker) loadGrowth(tx meta.Tx) error {
	history, err := placement.LoadGrowth(tx)
	f.term.LogFailure("cannot read the growth history of the pools; the forecast starts again", err)
	f.growth.Store(&history)
	return nil
}
