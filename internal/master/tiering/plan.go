package tiering

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// planBatch is how many sets one call of Plan.Apply writes.
	planBatch = 64
	// closeTime is how long a set of an old code stays closed before it is deleted, so that an encoding in
	// progress has ended.
	closeTime = 10 * time.Second
)

// Planner decides the changes of the shard sets during one term.
type Planner struct {
	// Epoch is the last epoch that the planner has used. It must begin at FirstEpoch of the term. Each plan takes
	// the next, so a set that is deleted and recreated repeats no epoch.
	Epoch ashlar.Epoch
	// NewID returns a random number.
	NewID func() uint64

	balanced int64 // when the planner last looked for moves
	// unrepaired has the last number of shards that each member could not rebuild, unless that is 0.
	unrepaired map[slot]uint64
}

// Plan is a list of changes. Each is skipped if its set or its tier has changed since the plan was made.
type Plan struct {
	view  *placement.View
	sets  []setChange
	tiers []*placement.Tier // whose flush or removal is finished
}

// setChange creates, changes or deletes a set. One of the fields may be nil.
type setChange struct{ old, next *placement.ShardSet }

// round is the working state of one plan.
type round struct {
	*Cluster
	planner *Planner
	plan    *Plan
	created int
	diskIDs []ashlar.DiskID         // see round.disks
	loads   map[ashlar.DiskID]*load // see round.load
}

// Plan returns the changes that are due.
func (pl *Planner) Plan(c *Cluster) *Plan {
	r := &round{Cluster: c, planner: pl, plan: &Plan{view: c.v}}
	if r.recreate(); pl.unrepaired == nil {
		pl.unrepaired = map[slot]uint64{}
	}
	balance := r.since(pl.balanced, balanceEvery)
	if balance {
		pl.balanced = c.f.Now
	}
	settled := len(c.pools) > 0 && c.knowsAllHolders()
	for _, p := range c.sortedPools() {
		done, before := p.tier != nil && c.progress(p).unfinished == 0, len(r.plan.sets)
		if done && (p.tier.Flush || p.tier.Removing && len(p.sets) == 0) {
			r.plan.tiers = append(r.plan.tiers, p.tier)
		}
		// The sets with the fewest shards get the first choice of disks.
		for _, s := range slices.SortedStableFunc(slices.Values(p.sets), func(a, b *placement.ShardSet) int {
			return cmp.Compare(c.available(a)-int(a.Code.Data), c.available(b)-int(b.Code.Data))
		}) {
			r.update(p, s, settled, done && p.tier.Removing)
		}
		if r.create(p); balance && len(r.plan.sets) == before {
			r.balance(p)
		}
	}
	if len(r.plan.sets) > 0 {
		pl.Epoch++
	}
	return r.plan
}

func (c *Cluster) since(t int64, d time.Duration) bool { return c.f.Now-t >= int64(d) }

func clone(s *placement.ShardSet) *placement.ShardSet {
	out := *s
	out.Holders = slices.Clone(s.Holders)
	return &out
}

// save adds a change to the plan, and begins the set's next epoch. old is nil for a new set.
func (r *round) save(old, next *placement.ShardSet) {
	next.Epoch, next.Changed = max(next.Epoch, r.planner.Epoch)+1, r.f.Now
	for i := range next.Holders {
		h := &next.Holders[i]
		if h.Session = 0; h.Role == wire.HolderSource {
			h.Session = r.session(h.Disk)
		}
	}
	slices.SortStableFunc(next.Holders, func(a, b placement.Holder) int {
		return cmp.Or(cmp.Compare(a.Position, b.Position), cmp.Compare(a.Role, b.Role))
	})
	r.plan.sets = append(r.plan.sets, setChange{old, next})
}

// recreate makes records for the sets that only the disks know.
func (r *round) recreate() {
	for _, id := range slices.Sorted(maps.Keys(r.offers)) {
		if r.v.Set(id) != nil || len(r.v.Sets)+r.created >= wire.ShardSetsMax {
			continue
		}
		first := r.offers[id][0]
		s := &placement.ShardSet{ID: id, Pool: first.Pool, Code: first.Code, Unsettled: true}
		r.acceptOffers(s)
		r.save(nil, s)
		r.created++
	}
}

// update plans the changes of one set. recalled says that no group of the pool uses the tier any longer.
func (r *round) update(p *pool, old *placement.ShardSet, settled, recalled bool) {
	if old.Closed && !p.isCurrent(old) && r.isEmpty(old, recalled) {
		r.plan.sets = append(r.plan.sets, setChange{old: old})
		return
	}
	s := clone(old)
	s.Closed = p.tier != nil && !p.isCurrent(s)
	s.Unsettled = s.Unsettled && !settled
	r.dropRemoved(s)
	r.acceptOffers(s)
	// A completion counts only for the holders that the member has compared itself with.
	stale := r.sourceReturned(s)
	if !stale && slices.Equal(s.Holders, old.Holders) {
		r.complete(s)
	}
	r.followReleases(s)
	r.repair(p, s)
	if r.recordUnrepaired(old) || stale || s.Closed != old.Closed || s.Unsettled != old.Unsettled || !slices.Equal(s.Holders, old.Holders) {
		r.save(old, s)
	}
}

// recordUnrepaired reports whether a member has given up the rebuild of further shards. A new epoch then makes the
// primaries audit their stripes, which replaces the broken ones or reports the loss.
func (r *round) recordUnrepaired(s *placement.ShardSet) (more bool) {
	for _, h := range s.Holders {
		held, ok := r.holding(s, h)
		if !ok || held.MissingBytes > 0 {
			continue
		}
		at, n := slot{h.Disk, s.ID, h.Position}, held.Damaged-min(held.Damaged, held.Repaired)
		if more = more || n > r.planner.unrepaired[at]; n == 0 {
			delete(r.planner.unrepaired, at)
		} else {
			r.planner.unrepaired[at] = n
		}
	}
	return more
}

// isEmpty reports whether every holder of a closed set has found no files, after it learned of the current epoch.
func (r *round) isEmpty(s *placement.ShardSet, recalled bool) bool {
	if len(r.offers[s.ID]) > 0 || s.Unsettled && !recalled {
		return false
	}
	return !slices.ContainsFunc(s.Holders, func(h placement.Holder) bool {
		held, ok := r.holding(s, h)
		if !ok || held.Stored {
			return true
		}
		report := r.report(h.Disk)
		return epochIn(report.seen, s.ID) != s.Epoch || !recalled && report.at-s.Changed < int64(closeTime)
	})
}

// epochIn returns the epoch of a set in a map, or 0. The map may be nil.
func epochIn(m *wire.TierMap, id wire.ShardSetID) ashlar.Epoch {
	if m == nil {
		return 0
	}
	i, ok := slices.BinarySearchFunc(m.Sets, id, func(s wire.ShardSet, id wire.ShardSetID) int { return cmp.Compare(s.ID, id) })
	if !ok {
		return 0
	}
	return m.Sets[i].Epoch
}

// Done reports whether all changes have been applied or skipped.
func (p *Plan) Done() bool { return len(p.sets)+len(p.tiers) == 0 }

// Apply writes the next batch of changes, and returns their events. After an error, the caller discards the
// writes and the plan.
func (p *Plan) Apply(tx key.Tx) (events []wire.Event, _ error) {
	batch := p.sets[:min(len(p.sets), planBatch)]
	p.sets = p.sets[len(batch):]
	for _, c := range batch {
		s := cmp.Or(c.next, c.old)
		var stored placement.ShardSet
		exists, err := key.Load(tx, key.ShardSet(s.ID), &stored)
		if err != nil {
			return nil, err
		}
		switch same, err := p.sameTier(tx, s.Pool); {
		case err != nil:
			return nil, err
		case !same, exists != (c.old != nil), exists && stored.Epoch != c.old.Epoch:
		case c.next == nil:
			tx.Delete(key.ShardSet(s.ID))
		default:
			key.Store(tx, key.ShardSet(s.ID), s)
		}
	}
	for _, t := range p.tiers {
		event := wire.Event{Kind: wire.EventPool, Subject: p.view.Pool(t.Pool).Name}
		switch same, err := p.sameTier(tx, t.Pool); {
		case err != nil:
			return nil, err
		case !same:
			continue
		case t.Removing:
			tx.Delete(key.Tier(t.Pool))
			event.What = "changed: tier removed"
		default:
			flushed := *t
			flushed.Flush = false
			key.Store(tx, key.Tier(t.Pool), &flushed)
			event.What = "changed: tier flushed"
		}
		events = append(events, event)
	}
	p.tiers = nil
	return events, nil
}

// sameTier reports whether a pool still exists, with the tier that the plan saw.
func (p *Plan) sameTier(tx key.Tx, pool uint32) (bool, error) {
	var stored placement.Tier
	exists, err := key.Load(tx, key.Tier(pool), &stored)
	_, hasPool := tx.Get(key.Pool(pool))
	planned := p.view.Tiers[pool]
	return hasPool && exists == (planned != nil) && (!exists || stored.Revision == planned.Revision), err
}
