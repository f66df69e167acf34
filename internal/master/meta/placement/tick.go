package placement

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// Plan is a tick. It decides what time has made due: groups to create, slots to try again, to replace
// and to drop, and disks to even out. It changes neither v nor the state, so it can run beside other
// operations.
func (p *Planner) Plan(v *View, f *Facts) *Plan {
	t := &ticker{
		f: f, v: v.clone(), plan: &Plan{view: v}, round: f.Now, groups: len(v.Groups),
		urgent: urgent{}, busy: map[ashlar.PGID]bool{},
	}
	if len(v.Groups) > 0 {
		t.plan.newest = v.Groups[len(v.Groups)-1].ID
	}
	t.planDrains()
	t.measure()
	t.reserves = !slices.ContainsFunc(t.all, func(d *diskLoad) bool { return v.Serves(d.ID) && d.usage.Reserve == 0 })
	p.recordDeletions(t)
	t.repair()
	for _, pool := range v.Pools {
		if pool := t.pools[pool.ID]; !t.create(pool) && !pool.Paused {
			t.balance(pool)
		}
	}
	p.recordLeaving(t)
	return t.plan
}

// ticker is the working state of a tick. An Explainer uses only f and v.
type ticker struct {
	f    *Facts
	v    *View // its tallies follow the decisions, but its groups do not
	plan *Plan

	round  int64 // seeds the choices that should vary between ticks
	groups int   // of all pools, with the new ones
	// reserves is set if every disk has reported its reserve. Otherwise the reserves of all disks
	// count as used, so that an upgraded chunkserver does not look emptier than an older one.
	reserves bool

	all   []*diskLoad // by number
	disks map[ashlar.DiskID]*diskLoad
	nodes map[ashlar.NodeID]*nodeLoad
	pools map[uint32]*poolLoad

	urgent     urgent
	unsettled  []*Group             // the groups that are not simply in their place, as changed by the tick
	busy       map[ashlar.PGID]bool // groups that rebalancing must leave alone
	candidates []*diskLoad          // scratch space of choose
}

// repair mends the groups of all pools that need it, those in the fewest failure domains first.
func (t *ticker) repair() {
	var groups []*Group
	copies := map[*Group]int{}
	for _, g := range t.v.Groups {
		p := t.pools[g.Pool]
		switch {
		case p == nil:
		case len(g.Members) == int(p.Replicas) && t.v.wholeWithout(p.Pool, g, -1):
			t.relieve(p.Pool, g, g.Epoch)
		default:
			groups, copies[g], t.busy[g.ID] = append(groups, g), t.v.inSyncDomains(g), true
			if t.recordCopies(p, g); !p.Paused {
				t.urgent.record(t.v, g, t.f.Now)
			}
		}
	}
	t.setCentres()
	slices.SortStableFunc(groups, func(a, b *Group) int { return cmp.Compare(copies[a], copies[b]) })
	for _, g := range groups {
		t.repairGroup(t.pools[g.Pool], g)
	}
}

// stays tells whether a slot counts as one of those the group should have.
func (t *ticker) stays(p *Pool, g *Group, i int) bool {
	return t.eligible(p, g, i) && !t.duplicate(p, g, i)
}

// eligible reports whether a slot could stay, regardless of the other slots.
func (t *ticker) eligible(p *Pool, g *Group, i int) bool {
	d := t.v.Disks[g.Members[i].Disk]
	return d != nil && !g.Slots[i].Leave && (d.Failed == "" || d.Stalled()) && !t.v.Draining(d.ID) && t.v.fits(p, d) &&
		(d.Away == 0 || !t.f.since(d.Away, t.f.RepairTime(p))) && !t.cutOff(p, g, i)
}

// cutOff tells whether a replica was not reached by its primary for as long as a disk may
// be away, though the masters hear both: perhaps their nodes never reach each other. It
// goes on being tried until another has its data.
func (t *ticker) cutOff(p *Pool, g *Group, i int) bool {
	return g.Members[i].State == ashlar.Syncing && t.f.silent(g, i) >= t.f.RepairTime(p)
}

// repairGroup makes the changes of one group that are due.
func (t *ticker) repairGroup(p *poolLoad, old *Group) {
	c := edit(old.clone(), t.f.Now)
	g, epoch := c.g, old.Epoch
	t.count(old, -1)
	if slices.ContainsFunc(g.Members, t.v.nodeDown) {
		t.v.dropDead(c) // NodesDown may have left the group to the tick
	}
	node, alive := t.v.Primary(g)
	if alive { // otherwise nothing can be caught up
		t.retry(p.Pool, c)
	}
	if alive && !p.Paused {
		t.cancelMove(p.Pool, c)
		t.keep(p.Pool, c)
		t.replace(p, c)
		t.v.trim(c, p.Pool)
		t.urgent.record(t.v, g, t.f.Now)
	}
	t.count(g, 1)
	t.unsettled = append(t.unsettled, g)
	if c.hit {
		t.plan.changes = append(t.plan.changes, c)
		epoch++
	}
	switch i := g.Primary(); {
	case !alive:
	case !p.Paused && !t.stays(p.Pool, g, i) && t.v.wholeWithout(p.Pool, g, i):
		t.plan.Yields = append(t.plan.Yields, Yield{g.ID, epoch, node.ID, 0})
	default:
		t.relieve(p.Pool, g, epoch)
	}
}

// replace adds the slots that a group lacks.
func (t *ticker) replace(p *poolLoad, c *change) {
	g := c.g
	for stay := t.staying(p.Pool, g); stay < int(p.Replicas) && len(g.Members) < slotsMax; stay++ {
		d := t.choose(p, g, uint64(g.ID), t.v.inSyncDomains(g) < int(p.Replicas))
		if d == nil || t.urgent.holds(t.v, g, d.Disk) {
			return
		}
		c.add(d.Disk, ashlar.Syncing)
		bytes := t.f.size(g.ID)
		d.receives, d.incoming, d.traffic = true, d.incoming+bytes, d.traffic+bytes
		t.disks[g.Members[g.Primary()].Disk].sends = true
		d.groups = append(d.groups, g)
	}
}

// keep takes back slots that were to be left for a move, if the group needs them
// because the move has lost its other end.
func (t *ticker) keep(p *Pool, c *change) {
	for i := range c.g.Members {
		s := &c.g.Slots[i]
		if !s.Leave || c.g.Members[i].State != ashlar.InSync {
			continue
		}
		before := t.staying(p, c.g)
		s.Leave = false
		if before < int(p.Replicas) && t.staying(p, c.g) > before {
			c.hit = true
		} else {
			s.Leave = true
		}
	}
}

// retry begins to catch up offline slots whose disks serve. That includes a duplicate, which
// protects against the failure of a disk until it is replaced.
func (t *ticker) retry(p *Pool, c *change) {
	for i := range c.g.Members {
		m, s := &c.g.Members[i], &c.g.Slots[i]
		if m.State != ashlar.Offline || !t.v.Serves(m.Disk) || !t.eligible(p, c.g, i) {
			continue
		}
		wait := RetryTime << min(s.Failures, 10)
		if s.Failures > 0 && !t.f.since(s.Since, min(wait, RetryMax)) {
			continue
		}
		c.set(i, ashlar.Syncing)
	}
}

// good tells whether a slot holds everything and may be relied on from now on.
func (v *View) good(p *Pool, g *Group, i int) bool {
	m := &g.Members[i]
	return m.State == ashlar.InSync && !g.Slots[i].Leave && v.Serves(m.Disk) && !v.Draining(m.Disk) && v.fits(p, v.Disks[m.Disk])
}

// wholeWithout tells whether a group has all its replicas even without slot i.
func (v *View) wholeWithout(p *Pool, g *Group, i int) bool {
	return v.domainsOf(p, g, func(j int) bool { return j != i && v.good(p, g, j) }) >= int(p.Replicas)
}

// trim drops the slots that a group has beyond what its pool asks for, once
// enough good ones are in-sync in different failure domains. The primary's own
// slot is never dropped here: that needs its consent.
func (v *View) trim(c *change, p *Pool) {
	var keep []ashlar.DiskID
	for i, m := range c.g.Members {
		shares := func(d ashlar.DiskID) bool { return v.domain(p, d) == v.domain(p, m.Disk) }
		if v.good(p, c.g, i) && len(keep) < int(p.Replicas) && !slices.ContainsFunc(keep, shares) {
			keep = append(keep, m.Disk)
		}
	}
	if len(keep) < int(p.Replicas) {
		return
	}
	for i := len(c.g.Members) - 1; i >= 0; i-- {
		if i != c.g.Group.Primary() && !slices.Contains(keep, c.g.Members[i].Disk) {
			c.drop(i)
		}
	}
}
