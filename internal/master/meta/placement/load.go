package placement

import "github.com/ashlarfs/ashlar"

// diskLoad is what a tick knows about one disk. It is computed once, and follows the tick's decisions.
type diskLoad struct {
	*Disk
	usage    Usage
	reported bool    // usage is known
	weight   float64 // the size in GiB, or 1 for all disks if the size of one is unknown
	slots    int     // as View.seats
	node     *nodeLoad
	groups   []*Group // that have a replica on the disk

	// Bytes of the replicas that are copied to the disk, that will leave it, and that it reads or
	// writes for any copy.
	incoming, leaving, traffic float64
	// undeleted is the bytes of replicas that have left the disk, but still count in its usage.
	undeleted float64
	// The disk receives a replica, gives one up in a move, or is read for a copy.
	receives, gives, sends bool
	degraded               bool // one of its groups lacks a replica
	yields                 bool // it gets or gives up a primary role
	stale                  bool // its usage was reported before its newest replica was complete

	// centre is the mean use of the disks with which it can exchange data, through any pools.
	centre float64
	shared int // see countShared
}

// nodeLoad is what a tick knows about one node.
type nodeLoad struct {
	replicas int // as View.members
	shared   int // see countShared
}

// fill is how many slots the disk would have with plus more, for its size.
func (d *diskLoad) fill(plus float64) float64 { return (float64(d.slots) + plus) / d.weight }

// slotsWanted is how many slots each pool should have on the disk.
func (d *diskLoad) slotsWanted() int { return GroupsFor(d.usage.Total) }

// GroupsFor returns how many groups of each pool a disk of some size should be a replica of.
func GroupsFor(size uint64) int {
	if size > largeDisk {
		return GroupsPerLargeDisk
	}
	return GroupsPerDisk
}

func (d *diskLoad) full() bool { return d.reported && d.usage.writable() == 0 }

// hasSpace reports whether a replica of a size fits, in addition to those that are being copied.
func (d *diskLoad) hasSpace(bytes float64) bool {
	return !d.reported || d.incoming+bytes < float64(d.usage.Free)
}

// poolDisk is a disk that can take replicas of a pool.
type poolDisk struct {
	*diskLoad
	domain domainKey
}

// poolLoad is what a tick knows about one pool.
type poolLoad struct {
	*Pool
	disks   []poolDisk // by number
	domains map[domainKey]bool
	groups  int
	moving  bool // a move is making progress
}

// measure asks for the usage of each disk once, and indexes the groups by disk.
func (t *ticker) measure() {
	t.disks, t.pools, t.nodes = map[ashlar.DiskID]*diskLoad{}, map[uint32]*poolLoad{}, map[ashlar.NodeID]*nodeLoad{}
	sized := true
	for _, id := range t.v.DiskIDs() {
		d := &diskLoad{Disk: t.v.Disks[id], slots: t.v.slots[id], weight: 1}
		d.groups = make([]*Group, 0, d.slots)
		d.usage, d.reported = t.f.usage(id)
		if t.nodes[d.Node] == nil {
			t.nodes[d.Node] = &nodeLoad{replicas: t.v.replicas[d.Node]}
		}
		d.node = t.nodes[d.Node]
		sized = sized && (!t.v.Serves(id) || d.reported && d.usage.Total > 0)
		t.disks[id], t.all = d, append(t.all, d)
	}
	for _, d := range t.all {
		if sized && d.usage.Total > 0 {
			d.weight = float64(d.usage.Total) / (1 << 30)
		}
	}
	for _, p := range t.v.Pools {
		pool := &poolLoad{Pool: p, domains: map[domainKey]bool{}}
		for _, d := range t.all {
			if t.v.usable(p, d.ID) {
				domain := t.v.domain(p, d.ID)
				pool.disks, pool.domains[domain] = append(pool.disks, poolDisk{d, domain}), true
			}
		}
		t.pools[p.ID] = pool
	}
	for _, g := range t.v.Groups {
		if p := t.pools[g.Pool]; p != nil {
			p.groups++
		}
		for i, m := range g.Members {
			if d := t.disks[m.Disk]; d != nil {
				d.groups = append(d.groups, g)
				d.stale = d.stale || d.reported && m.State == ashlar.InSync && d.usage.At-g.Slots[i].Since < int64(LevelTime)
			}
		}
	}
}

// count is View.count, and also updates the tallies of the tick.
func (t *ticker) count(g *Group, by int) {
	t.v.count(g, by)
	for _, m := range g.Members {
		if d := t.disks[m.Disk]; d != nil {
			d.slots, d.node.replicas = t.v.slots[d.ID], t.v.replicas[d.Node]
		}
	}
}

// recordCopies records the copies of a group that are under way or due.
func (t *ticker) recordCopies(p *poolLoad, g *Group) {
	degraded := t.v.Redundancy(p.Pool, g) < int(p.Replicas)
	_, alive := t.v.Primary(g)
	bytes, copies := t.f.size(g.ID), false
	for i, m := range g.Members {
		d := t.disks[m.Disk]
		if d == nil {
			continue
		}
		d.degraded = d.degraded || degraded
		if !alive || p.Paused {
			continue
		}
		if m.State == ashlar.Syncing {
			copies, d.receives, d.traffic = true, true, d.traffic+bytes
			if len(g.Members) > int(p.Replicas) { // otherwise a returning replica has most of the data
				d.incoming += bytes
			}
		}
		if g.Slots[i].Leave {
			d.gives, d.leaving = true, d.leaving+bytes
			p.moving = p.moving || g.Count(ashlar.Offline) == 0
		}
	}
	if primary := t.disks[g.Members[g.Primary()].Disk]; primary != nil && (copies || degraded) {
		primary.sends, primary.traffic = primary.sends || copies, primary.traffic+bytes
	}
}

// measured returns the size of a group's replicas, if that is known.
func (f *Facts) measured(g ashlar.PGID) (float64, bool) {
	if f.Size == nil {
		return 0, false
	}
	n, ok := f.Size(g)
	return float64(n), ok
}

// bytes returns the size of a group's replica on a disk. The groups that have not been measured share
// the disk's remaining used bytes, but none is taken to be larger than the average.
func (t *ticker) bytes(g *Group, d *diskLoad) float64 {
	if n, ok := t.f.measured(g.ID); ok {
		return n
	}
	rest, unmeasured := t.used(d)-d.undeleted, 0
	for _, other := range d.groups {
		if n, ok := t.f.measured(other.ID); ok {
			rest -= n
		} else {
			unmeasured++
		}
	}
	return min(max(0, rest)/float64(max(1, unmeasured)), t.used(d)/float64(max(1, len(d.groups))))
}

// size returns how many bytes a disk can hold.
func (t *ticker) size(d *diskLoad) float64 {
	if t.reserves {
		return float64(max(1, d.usage.size()))
	}
	return float64(max(1, d.usage.Total, d.usage.Free))
}
