// Package tiering decides where the shards of cold tiers live. It creates, repairs, rebalances and deletes
// shard sets, and describes them to the chunkservers and to administrators.
//
// The package is as pure as package meta. A [Cluster] joins the committed records with the chunkservers'
// reports. [Planner.Plan] returns the changes that are due, and [Cluster.Map] the chunkservers' view.
//
// The members of a set always form a safe layout, unless disks have changed their failure domain. A disk
// is told to delete a position only after its member has proved complete in the set's current epoch.
// See docs/internals/protocol/shard-sets.md.
package tiering

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Cluster is a snapshot of all that is known about the cold tiers. Its methods do not change it.
type Cluster struct {
	// LossRecorded says that an accepted loss has a record, which keeps the shards of its groups.
	LossRecorded bool
	// RebuildSizes is the result of the method NextRebuildSizes in the last round.
	RebuildSizes map[uint32]uint64

	v       *placement.View
	f       *placement.Facts
	reports Reports
	pools   map[uint32]*pool
	// offers are the holdings with files whose disks are no holders of that position.
	offers map[wire.ShardSetID][]wire.Holding
}

// pool is a pool that has a tier.
type pool struct {
	*placement.Pool                 // with the labels of the disks for shards
	replicas        *placement.Pool // as it is stored
	tier            *placement.Tier // nil without settings
	sets            []*placement.ShardSet
	unreferenced    bool // the tier does not encode, and no group uses its stripes
}

// NewCluster returns a snapshot. The caller must not modify the arguments afterwards.
func NewCluster(v *placement.View, f *placement.Facts, reports Reports) *Cluster {
	c := &Cluster{v: v, f: f, reports: reports, pools: map[uint32]*pool{}, offers: map[wire.ShardSetID][]wire.Holding{}}
	for _, p := range v.Pools {
		if v.HasTier(p.ID) {
			c.pools[p.ID] = &pool{Pool: v.ShardPool(p), replicas: p, tier: v.Tiers[p.ID], sets: v.SetsOf(p.ID)}
		}
	}
	for _, p := range c.pools {
		p.unreferenced = !p.tier.Encodes() && c.isUnreferenced(p)
	}
	for _, r := range reports.nodes {
		for _, h := range r.holdings {
			if isOffer(v, h) && c.report(h.Disk) == r {
				c.offers[h.Set] = append(c.offers[h.Set], h)
			}
		}
	}
	for _, list := range c.offers {
		slices.SortFunc(list, func(a, b wire.Holding) int { // the fullest holding of a position first
			return cmp.Or(cmp.Compare(a.Position, b.Position), cmp.Compare(b.Shards, a.Shards), cmp.Compare(a.Disk, b.Disk))
		})
	}
	return c
}

// sortedPools returns the pools that have a tier, by ID.
func (c *Cluster) sortedPools() []*pool {
	return slices.SortedFunc(maps.Values(c.pools), func(a, b *pool) int { return cmp.Compare(a.ID, b.ID) })
}

// exists reports whether a disk has not been removed.
func (c *Cluster) exists(id ashlar.DiskID) bool { return c.v.Disks[id] != nil }

// session returns the session in which a disk is in service, or 0.
func (c *Cluster) session(id ashlar.DiskID) ashlar.SessionID {
	if !c.v.Serves(id) {
		return 0
	}
	return c.v.Nodes[c.v.Disks[id].Node].Session
}

// report returns the last report about a disk in service. It returns nil if the node has sent none in its session.
func (c *Cluster) report(id ashlar.DiskID) *Report {
	if !c.v.Serves(id) {
		return nil
	}
	r := c.reports.nodes[c.v.Disks[id].Node]
	if r == nil || r.session != c.session(id) || !r.disks[id] {
		return nil
	}
	return r
}

// holding returns the last report about a holder in service.
func (c *Cluster) holding(s *placement.ShardSet, h placement.Holder) (wire.Holding, bool) {
	r := c.report(h.Disk)
	if r == nil {
		return wire.Holding{}, false
	}
	found, ok := r.holdings[slot{h.Disk, s.ID, h.Position}]
	return found, ok
}

// group returns the report of a group's current primary.
func (c *Cluster) group(g *placement.Group) (wire.GroupTier, bool) {
	if i := g.Primary(); i >= 0 {
		if r := c.report(g.Members[i].Disk); r != nil {
			found, ok := r.groups[g.ID]
			return found, ok
		}
	}
	return wire.GroupTier{}, false
}

// awaited reports whether a disk in service has not been reported yet.
func (c *Cluster) awaited() bool {
	for id := range c.v.Disks {
		if c.v.Serves(id) && c.report(id) == nil {
			return true
		}
	}
	return false
}

// knowsAllHolders reports whether the records name every disk that has shards.
func (c *Cluster) knowsAllHolders() bool {
	for id := range c.v.Disks {
		if !c.v.Serves(id) && !c.reports.recorded[id] {
			return false
		}
	}
	return len(c.offers) == 0 && !c.awaited()
}

// space returns the size and the free bytes of a disk. ok is false if they are unknown.
func (c *Cluster) space(id ashlar.DiskID) (size, free uint64, ok bool) {
	if c.f.Usage == nil {
		return 0, 0, false
	}
	u, ok := c.f.Usage(id)
	size, free = u.Space()
	return size, free, ok && size > 0
}

// takesShards reports whether a disk can take new stripes of a pool. A full disk can if it has the pool's
// replicas, because encoding then frees more than it takes from the reserve.
func (c *Cluster) takesShards(p *pool, id ashlar.DiskID) bool {
	_, free, ok := c.space(id)
	return ok && c.v.Stores(p.Pool, id) && (free > 0 || c.v.Stores(p.replicas, id) && c.v.Slots(id) > 0)
}
