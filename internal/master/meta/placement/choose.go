package placement

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// slotsPerSlack says which disks are nearly equal: they may differ by one slot for every so many.
	slotsPerSlack = 32
	// hashedAbove is the number of disks above which a hash breaks ties. The groups of a smaller pool
	// use every pair of disks anyway, and are easier to follow in the order of the disks.
	hashedAbove = 6
	// trafficStep is the part of its size that a disk copies before a repair prefers other disks.
	trafficStep = 1.0 / 128
	// groupsMin is how many groups a pool can always get.
	groupsMin = 4
	// nodeReplicasMax is the most replicas on one node. One message lists them, and one log entry
	// changes their groups when the node restarts.
	nodeReplicasMax = 4608
	// nodeReplicasNew is the part of nodeReplicasMax that new groups may use. The rest is for repair.
	nodeReplicasNew = 3072
)

// create makes the groups that a pool's disks ask for, and reports whether it made any.
func (t *ticker) create(p *poolLoad) (created bool) {
	newest := int64(0)
	for _, d := range p.disks {
		newest = max(newest, d.Added)
	}
	slots := min(int(p.Replicas), len(p.domains))
	short := slots < int(p.Replicas)
	switch {
	case slots == 0 || slots < int(p.WriteMin) || short && p.groups > 0:
		return false
	case !t.f.since(newest, QuietTime), short && !t.f.since(newest, ShortTime):
		return false
	}
	want := t.groupsWanted(p, slots)
	for p.groups < want && t.createOne(p, slots) {
		p.groups++
		t.groups++
		created = true
	}
	return created
}

// groupsWanted returns how many groups with a number of slots a pool should have.
func (t *ticker) groupsWanted(p *poolLoad, slots int) int {
	onNode, sum := map[*nodeLoad]int{}, 0
	for _, d := range p.disks {
		onNode[d.node] += d.slotsWanted()
		sum += d.slotsWanted()
	}
	if p.groups*slots >= sum {
		return p.groups
	}
	own := map[*nodeLoad]int{}
	for _, d := range p.disks {
		for _, g := range d.groups {
			if g.Pool == p.ID {
				own[d.node]++
			}
		}
	}
	sum = 0
	for n, wanted := range onNode {
		sum += min(wanted, share(nodeReplicasNew, n.replicas-own[n]))
	}
	reserved := groupsMin * (wire.PoolsMax - 1)
	want := max(groupsMin, min((sum+slots-1)/slots, share(GroupsMax-reserved, t.groups-p.groups)))
	return min(want, p.groups+GroupsMax-t.groups)
}

// share returns how much of a limit one pool may use. Groups are never deleted to make space, so each
// pool leaves a third of what the others have left.
func share(limit, usedByOthers int) int { return max(0, limit-usedByOthers) * 2 / 3 }

func (t *ticker) createOne(p *poolLoad, slots int) bool {
	c := edit(&Group{Group: ashlar.Group{Pool: p.ID}}, t.f.Now)
	g := c.g
	for range slots {
		d := t.choose(p, g, uint64(t.groups), false)
		if d == nil {
			break
		}
		c.add(d.Disk, ashlar.InSync)
	}
	if len(g.Members) == 0 || len(g.Members) < slots && p.groups >= GroupsPerDisk {
		return false // the pool has enough groups to work with until there is space
	}
	slices.SortStableFunc(g.Members, func(a, b ashlar.Member) int {
		return cmp.Compare(t.v.primaries[a.Disk], t.v.primaries[b.Disk])
	})
	for _, m := range g.Members {
		t.disks[m.Disk].groups = append(t.disks[m.Disk].groups, g)
	}
	t.count(g, 1)
	t.plan.changes = append(t.plan.changes, c)
	return true
}

// exclusion says where a new slot of a group must not be.
type exclusion struct {
	g       *Group
	domains []domainKey     // of the slots that stay
	nodes   []ashlar.NodeID // that the primary does not reach
}

// exclusion returns the rules for a new slot of a group. The slot at except is about to be left.
func (t *ticker) exclusion(p *Pool, g *Group, except int) exclusion {
	x := exclusion{g: g}
	for i, m := range g.Members {
		if i != except && t.stays(p, g, i) {
			x.domains = append(x.domains, t.v.domain(p, m.Disk))
		}
		if t.cutOff(p, g, i) {
			x.nodes = append(x.nodes, m.Node)
		}
	}
	return x
}

// allows reports whether the slot may be on a disk in a domain, whose node has a number of replicas.
func (x *exclusion) allows(d *Disk, domain domainKey, onNode int) bool {
	return !slices.Contains(x.domains, domain) && !slices.Contains(x.nodes, d.Node) && x.g.Index(d.ID) < 0 &&
		(onNode < nodeReplicasMax || x.g.On(d.Node))
}

// hasCandidate reports whether any disk can take a new slot of a group.
func (t *ticker) hasCandidate(p *Pool, g *Group) bool {
	x, optional := t.exclusion(p, g, -1), t.v.followsSettings(g)
	for id, d := range t.v.Disks {
		if t.v.usable(p, id) && x.allows(d, t.v.domain(p, id), t.v.replicas[d.Node]) && !t.full(id) && (!optional || t.f.keepsMargin(id, t.f.size(g.ID))) {
			return true
		}
	}
	return false
}

func (t *ticker) full(id ashlar.DiskID) bool {
	u, ok := t.f.usage(id)
	return ok && u.writable() == 0
}

// choose returns the best disk for a new slot of a group, or nil. In this order, it prefers a disk that:
//   - has space for the group
//   - has little else to copy and is not fuller than the others, if the copy is urgent
//   - does not share too many groups with the other replicas, if the group is new
//   - has about the fewest slots for its size
//   - shares the fewest groups with the other replicas, and whose node does
//   - has the lowest hash with seed
func (t *ticker) choose(p *poolLoad, g *Group, seed uint64, urgent bool) *diskLoad {
	x, free := t.exclusion(p.Pool, g, -1), len(p.domains)
	for _, domain := range x.domains {
		if p.domains[domain] {
			free--
		}
	}
	if free == 0 {
		return nil
	}
	t.countPartners(g, 1)
	defer t.countPartners(g, -1)
	bytes, sharedMax := 0.0, GroupsMax
	if g.ID != 0 {
		bytes = t.f.size(g.ID)
	} else if len(g.Members) > 0 && len(p.disks) > partnersMin {
		// Otherwise two new disks would get all new groups, and each other as their only partner.
		first := t.disks[g.Members[0].Disk]
		n := max(first.slotsWanted(), first.slots)
		sharedMax = len(g.Members) * crowdLimit(p.Pool, n, n, len(p.disks)-1)
	}
	optional := g.ID != 0 && t.v.followsSettings(g)
	var rank int
	var fill float64
	best := t.candidates[:0]
	for i := range p.disks {
		d := &p.disks[i]
		if optional && !t.f.keepsMargin(d.ID, d.incoming+bytes) {
			continue
		}
		r := t.rank(d.diskLoad, bytes, urgent)
		if d.shared >= sharedMax {
			r++
		}
		// The sixteenth of a slot makes equal disks tie only if they have equally many slots.
		if len(best) > 0 && (r > rank || r == rank && d.fill(1.0/16) > fill) || d.full() || !x.allows(d.Disk, d.domain, d.node.replicas) {
			continue
		}
		if limit := d.fill(float64(1 + d.slots/slotsPerSlack)); len(best) == 0 || r < rank {
			best, rank, fill = best[:0], r, limit
		} else {
			fill = min(fill, limit)
		}
		best = append(best, d.diskLoad)
	}
	t.candidates = slices.DeleteFunc(best, func(d *diskLoad) bool { return d.fill(1.0/16) > fill })
	if len(t.candidates) == 0 {
		return nil
	}
	return slices.MinFunc(t.candidates, func(a, b *diskLoad) int {
		if c := cmp.Or(a.shared-b.shared, a.node.shared-b.node.shared); c != 0 || len(p.disks) <= hashedAbove {
			return c
		}
		return cmp.Compare(mix(seed<<32^uint64(a.ID)), mix(seed<<32^uint64(b.ID)))
	})
}

// rank orders disks by how soon they could finish a copy. The lowest rank is the best. Data above the
// mean use counts like a copy, because rebalancing would have to move it.
func (t *ticker) rank(d *diskLoad, bytes float64, urgent bool) int {
	switch {
	case !d.hasSpace(bytes):
		return 1 << 30
	case urgent && d.usage.Total > 0:
		return int((d.traffic/t.size(d) + max(0, t.low(d)-d.centre)) / trafficStep)
	}
	return 0
}

// countPartners calls countShared for the replicas of a group that serve.
func (t *ticker) countPartners(g *Group, by int) {
	for _, m := range g.Members {
		if t.v.Serves(m.Disk) {
			t.countShared(t.disks[m.Disk], by)
		}
	}
}

// countShared adds by to the field shared of each other disk and its node, once for every group that
// the disk shares with d. The caller resets the fields by a second call with the opposite number.
func (t *ticker) countShared(d *diskLoad, by int) {
	for _, g := range d.groups {
		if i := g.Index(d.ID); i < 0 || g.Slots[i].Leave {
			continue
		}
		for i, m := range g.Members {
			if other := t.disks[m.Disk]; other != nil && other != d && !g.Slots[i].Leave {
				other.shared += by
				other.node.shared += by
			}
		}
	}
}
