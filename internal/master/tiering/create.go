package tiering

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// setsPerDisk is the least number of sets of each pool that a disk should be a member of.
	setsPerDisk = placement.GroupsPerDisk
	// sizeRatioMax bounds how many times as many sets a larger disk gets.
	sizeRatioMax = 4
	// setsMax is the most sets after a creation. The remaining numbers are for sets that are recreated.
	setsMax = wire.ShardSetsMax * 3 / 4
	// createMax is the most sets that one plan creates.
	createMax = 256
	// createAttempts is how often the planner tries to find disks that form no set yet.
	createAttempts = 8
)

// creation is the working state for the new sets of one pool.
type creation struct {
	*round
	pool   *pool
	disks  []ashlar.DiskID       // that can take new stripes
	wanted map[ashlar.DiskID]int // memberships
	least  int                   // the memberships of the smallest disk
	joined map[ashlar.DiskID]int // memberships in the sets that count
}

// create adds the sets that a pool's disks ask for. A set does not count if it has a full member, or has lost data.
func (r *round) create(p *pool) {
	if !p.tier.Encodes() {
		return
	}
	c := &creation{round: r, pool: p, wanted: map[ashlar.DiskID]int{}, joined: map[ashlar.DiskID]int{}}
	target := c.measure()
	counted, all := 0, 0
	for _, s := range p.sets {
		if !p.isCurrent(s) {
			continue
		}
		if all++; c.counts(s) {
			counted++
			c.join(s)
		}
	}
	// An added disk needs more sets than it adds to the target, because it can be in each set only once.
	neglected := func(id ashlar.DiskID) bool { return c.joined[id] < c.wanted[id]/2 }
	limit := min(2*target, (setsMax-len(r.v.Sets)+all)*2/3)
	for ; all < limit && r.created < createMax && len(r.v.Sets)+r.created < setsMax; all, counted = all+1, counted+1 {
		if counted >= target && !slices.ContainsFunc(c.disks, neglected) || !c.createOne(uint64(all)) {
			return
		}
	}
}

// measure finds the disks for new sets, and returns how many sets they ask for. It returns 0 while disks are
// still being added, or have not reported their size.
func (c *creation) measure() int {
	var smallest uint64
	for _, id := range c.round.disks() {
		size, _, known := c.space(id)
		switch {
		case !c.v.Stores(c.pool.Pool, id):
		case !known || !c.since(c.v.Disks[id].Added, placement.QuietTime):
			return 0
		case c.takesShards(c.pool, id):
			if c.disks = append(c.disks, id); smallest == 0 || size < smallest {
				smallest = size
			}
		}
	}
	c.least = placement.GroupsFor(smallest)
	sum, shards := 0, c.pool.tier.Code.Shards()
	for _, id := range c.disks {
		size, _, _ := c.space(id)
		c.wanted[id] = int(float64(c.least) * min(sizeRatioMax, float64(size)/float64(smallest)))
		sum += c.wanted[id]
	}
	return (sum + shards - 1) / shards
}

func (c *creation) counts(s *placement.ShardSet) bool {
	full := func(h placement.Holder) bool {
		return h.IsMember() && c.v.Stores(c.pool.Pool, h.Disk) && !c.takesShards(c.pool, h.Disk)
	}
	return !slices.ContainsFunc(s.Holders, full) && s.WholePositions(c.exists) >= int(s.Code.Data)
}

func (c *creation) join(s *placement.ShardSet) {
	for _, h := range s.Holders {
		if h.IsMember() {
			c.joined[h.Disk]++
		}
	}
}

// createOne adds a set on disks that form no set yet, and reports whether it found any.
func (c *creation) createOne(seed uint64) bool {
	for attempt := range uint64(createAttempts) {
		s := c.draft(seed*createAttempts+attempt, attempt == 0)
		if s == nil {
			return false
		}
		if c.isDuplicate(s) {
			continue
		}
		for s.ID == 0 || c.v.Set(s.ID) != nil {
			s.ID = wire.ShardSetID(c.planner.NewID())
		}
		for _, h := range s.Holders {
			c.load(h.Disk).add(s, false, 0)
		}
		c.join(s)
		c.save(nil, s)
		c.created++
		return true
	}
	return false
}

// draft returns a safe set in as many failure domains as possible, or nil. If even is set, it prefers the disks
// with the fewest sets for their size, and then those that share the fewest sets with the other members.
func (c *creation) draft(seed uint64, even bool) *placement.ShardSet {
	s := &placement.ShardSet{Pool: c.pool.ID, Code: c.pool.tier.Code}
	l, shards := c.newLayout(c.pool, s.Code), s.Code.Shards()
	first := hash(seed, 0) // the data shards serve most reads, so the order of the choice must not decide them
	for i := range shards {
		shared := c.partners(s)
		id := best(c.disks, func(id ashlar.DiskID) (rank, bool) {
			if !even {
				return rank{l.inDomain(id), hash(seed, id)}, l.allows(id)
			}
			return rank{l.inDomain(id), c.joined[id] * c.least / c.wanted[id], shared[id], hash(seed, id)}, l.allows(id)
		})
		if id == 0 {
			return nil
		}
		h := newHolder(id, uint8((first+i)%shards), wire.HolderComplete)
		h.Whole = true
		s.Holders = append(s.Holders, h)
		l.add(id, h.Position)
	}
	return s
}

// isDuplicate reports whether a set on the same disks exists. Large sets do not count.
func (c *creation) isDuplicate(s *placement.ShardSet) bool {
	return slices.ContainsFunc(c.load(s.Holders[0].Disk).sets, func(other *placement.ShardSet) bool {
		differs := slices.ContainsFunc(s.Holders, func(h placement.Holder) bool { return !other.Holds(h.Disk) })
		return other.Pool == s.Pool && other.Code == s.Code && !differs && c.counts(other) && !c.isLarge(other)
	})
}
