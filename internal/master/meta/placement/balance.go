package placement

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// Rebalancing lowers one objective, which has three terms in order of precedence:
//
//  1. Use: the sum of cost over all disks, which is 0 if every disk is within unevenUse/2 of the mean.
//  2. Slots: the sum of slots²/weight over all disks.
//  3. Partners: the sum of the squared numbers of groups that each two disks share (partners.go).
//
// A move for one term lowers that term and raises no earlier one. There are finitely many placements,
// so rebalancing ends as long as the data does not change. The terms are the same for all pools, so
// pools that share disks cannot undo each other's moves.
//
// A disk takes part in at most one move as the destination, one as the origin, and one as the primary
// that is read.

const (
	// sizeMargin is by which factor a group may be larger than measured without making its move useless.
	sizeMargin = 1.25
	// smallUse says which groups are moved just to even out the slots: a disk with only such groups
	// would use less than this part of its space. Larger ones are not worth the copy.
	smallUse = 2 * unevenUse
	// triedDomains is how many failure domains are tried as the destination of a disk's replicas. One
	// group excludes fewer than that.
	triedDomains = 2 * ashlar.ReplicasMax
)

// used returns the bytes that a disk reports as used.
func (t *ticker) used(d *diskLoad) float64 { return t.size(d) - float64(d.usage.Free) }

// low and high bound the part of a disk that will be in use when its moves are done. The report
// includes an unknown part of an incoming replica. Moves are judged by low for the origin and by high
// for the destination.
func (t *ticker) low(d *diskLoad) float64 { return (t.used(d) - d.leaving - d.undeleted) / t.size(d) }

func (t *ticker) high(d *diskLoad) float64 { return (t.used(d) + d.incoming) / t.size(d) }

// cost is a disk's part in the first term of the objective.
func (t *ticker) cost(d *diskLoad, use float64) float64 {
	excess := max(0, use-d.centre-unevenUse/2, d.centre-use-unevenUse/2)
	return t.size(d) * excess * excess
}

// gain returns by how much moving bytes between two disks lowers the first term of the objective.
func (t *ticker) gain(from, to *diskLoad, bytes float64) float64 {
	a, b := t.low(from), t.high(to)
	return t.cost(from, a) - t.cost(from, a-bytes/t.size(from)) + t.cost(to, b) - t.cost(to, b+bytes/t.size(to))
}

// meanUse returns the use that the disks would have if they were level. Moves among them do not change it.
// Incoming replicas are taken to be half copied.
func (t *ticker) meanUse(disks []poolDisk) float64 {
	var used, size float64
	for _, d := range disks {
		used, size = used+t.used(d.diskLoad)+d.incoming/2-d.leaving-d.undeleted, size+t.size(d.diskLoad)
	}
	return used / size
}

// setCentres sets the centre of each usable disk. Pools with a common disk have the same centre.
func (t *ticker) setCentres() {
	var sets [][]poolDisk
	setOf := map[*diskLoad]int{}
	for _, p := range t.v.Pools {
		var set []poolDisk
		for _, d := range t.pools[p.ID].disks {
			if i, ok := setOf[d.diskLoad]; ok {
				set, sets[i] = append(set, sets[i]...), nil
			} else {
				set = append(set, d)
			}
		}
		for _, d := range set {
			setOf[d.diskLoad] = len(sets)
		}
		sets = append(sets, set)
	}
	for _, set := range sets {
		centre := t.meanUse(set)
		for _, d := range set {
			d.centre = centre
		}
	}
}

// balancer starts the moves of one pool.
type balancer struct {
	*ticker
	p *poolLoad
}

// balance starts moves in a pool. Moves from disks above the mean use to disks below it are certain
// to be needed, and start whenever their disks are free. The other moves might turn out to be
// needless, so they wait until the pool has no more important ones.
func (t *ticker) balance(p *poolLoad) {
	if len(p.disks) < 2 || t.f.Usage != nil && slices.ContainsFunc(p.disks, func(d poolDisk) bool { return !d.reported }) {
		return // after an election, the sizes of the disks are unknown for a moment
	}
	b := &balancer{t, p}
	b.levelUse(true)
	if !p.moving {
		b.levelUse(false)
	}
	if !p.moving && !slices.ContainsFunc(p.disks, func(d poolDisk) bool { return d.stale }) {
		b.levelSlots(true)
		if !p.moving {
			b.levelSlots(false)
		}
		if !p.moving {
			b.spreadPartners()
		}
	}
	b.levelPrimaries()
}

// levelling describes one kind of move to level.
type levelling struct {
	// origin and destination measure how full a disk is in each role.
	origin, destination func(*diskLoad) float64
	mean                float64
	// uneven reports whether two disks differ enough. Then so would a fuller origin or an emptier destination.
	uneven func(from, to *diskLoad) bool
	// rate rates the move of a group of a size. A lower rating is better; ok is false if it must not be made.
	rate func(from, to *diskLoad, bytes float64) (rating float64, ok bool)
}

// levelUse moves data between disks whose use differs by more than unevenUse.
func (b *balancer) levelUse(acrossMean bool) {
	if slices.ContainsFunc(b.p.disks, func(d poolDisk) bool { return d.usage.Total == 0 }) {
		return
	}
	mean := b.meanUse(b.p.disks)
	b.level(acrossMean, &levelling{
		origin: b.low, destination: b.high, mean: mean,
		uneven: func(from, to *diskLoad) bool { return b.low(from)-b.high(to) > unevenUse },
		rate: func(from, to *diskLoad, bytes float64) (float64, bool) {
			// All smaller groups of the disk together are within the tolerance.
			matters := bytes*float64(from.slots) >= b.size(from)*unevenUse/2
			// Bytes that take a disk past the mean, or past the other disk, are copied in vain.
			needed := (b.low(from) - b.high(to)) / 2 * b.size(to)
			if acrossMean {
				needed = min((b.low(from)-mean)*b.size(from), (mean-b.high(to))*b.size(to))
			}
			return bytes - 2*min(bytes, needed), matters && b.gain(from, to, bytes*sizeMargin) > 0
		},
	})
}

// levelSlots moves the smallest groups between disks whose numbers of slots are far from the mean.
func (b *balancer) levelSlots(acrossMean bool) {
	slots, weight := 0, 0.0
	for _, d := range b.p.disks {
		slots, weight = slots+d.slots, weight+d.weight
	}
	mean, fill := float64(slots)/weight, func(d *diskLoad) float64 { return d.fill(0) }
	b.level(acrossMean, &levelling{
		origin: fill, destination: fill, mean: mean,
		uneven: func(from, to *diskLoad) bool {
			return fill(from) > mean*(100+unevenPercent)/100 || fill(to) < mean*(100-unevenPercent)/100
		},
		rate: func(from, to *diskLoad, bytes float64) (float64, bool) {
			small := from.usage.Total == 0 || bytes*float64(from.slots) < b.size(from)*smallUse
			return bytes, small && to.fill(1) <= from.fill(-1) && b.harmless(from, to, bytes)
		},
	})
}

// harmless reports whether moving bytes does not raise the first term of the objective.
func (t *ticker) harmless(from, to *diskLoad, bytes float64) bool {
	return from.usage.Total == 0 || to.usage.Total == 0 || t.gain(from, to, bytes*sizeMargin) >= 0
}

// level gives each free disk, the fullest first, the emptiest destination that can take one of its replicas.
func (b *balancer) level(acrossMean bool, l *levelling) {
	var origins, destinations []poolDisk
	for _, d := range b.p.disks {
		if d.mayGive() && (!acrossMean || l.origin(d.diskLoad) > l.mean) {
			origins = append(origins, d)
		}
		if b.mayReceive(d.diskLoad) && (!acrossMean || l.destination(d.diskLoad) < l.mean) {
			destinations = append(destinations, d)
		}
	}
	slices.SortStableFunc(origins, func(x, y poolDisk) int { return cmp.Compare(l.origin(y.diskLoad), l.origin(x.diskLoad)) })
	slices.SortStableFunc(destinations, func(x, y poolDisk) int {
		return cmp.Compare(l.destination(x.diskLoad), l.destination(y.diskLoad))
	})
	for _, from := range origins {
		var slots []movable
		var tried []domainKey
		for _, to := range destinations {
			if to.receives || slices.Contains(tried, to.domain) && to.domain != from.domain {
				continue
			}
			if !l.uneven(from.diskLoad, to.diskLoad) || len(tried) >= triedDomains {
				break
			}
			if tried == nil {
				slots = b.movables(from.diskLoad)
			}
			if s := b.bestMove(l, slots, to); s != nil {
				b.move(s, to.diskLoad)
				break
			}
			tried = append(tried, to.domain)
		}
	}
}

func (d *diskLoad) mayGive() bool { return !d.gives && !d.stale }

func (t *ticker) mayReceive(d *diskLoad) bool {
	return !d.receives && !d.stale && !d.full() && !t.f.shortOfInodes(d.ID)
}

// movable is a slot that could start to move now.
type movable struct {
	exclusion
	i       int // in exclusion.g
	from    *diskLoad
	primary *diskLoad
	bytes   float64
}

// movables returns the slots of the pool on a disk whose groups are settled and whose primaries are free.
func (b *balancer) movables(d *diskLoad) (out []movable) {
	for _, g := range d.groups {
		if g.Pool != b.p.ID || b.busy[g.ID] {
			continue
		}
		if i, primary := g.Index(d.ID), b.disks[g.Members[g.Primary()].Disk]; !primary.sends {
			out = append(out, movable{b.exclusion(b.p.Pool, g, i), i, d, primary, b.bytes(g, d)})
		}
	}
	return out
}

// fits reports whether a slot may move to a disk now.
func (b *balancer) fits(s *movable, to poolDisk) bool {
	return s.allows(to.Disk, to.domain, to.node.replicas) && to.hasSpace(s.bytes) && !b.urgent.holds(b.v, s.g, to.Disk)
}

// bestMove returns the slot to move to a disk, or nil. Among the moves with about the best rating, it
// avoids moving a primary, which clients notice. Then it prefers a move that spreads the partners of both disks.
func (b *balancer) bestMove(l *levelling, slots []movable, to poolDisk) *movable {
	type option struct {
		*movable
		rating float64
	}
	var options []option
	for i := range slots {
		s := &slots[i]
		if rating, ok := l.rate(s.from, to.diskLoad, s.bytes); ok && b.fits(s, to) {
			options = append(options, option{s, rating})
		}
	}
	if len(options) == 0 {
		return nil
	}
	best := slices.MinFunc(options, func(x, y option) int { return cmp.Compare(x.rating, y.rating) }).rating
	options = slices.DeleteFunc(options, func(o option) bool { return o.rating > max(best*2, best/2) })
	defer b.compareShared(to.diskLoad, slots[0].from)()
	penalty := func(o option) int {
		if o.primary == o.from {
			return GroupsMax + b.sharedWithOthers(o.movable)
		}
		return b.sharedWithOthers(o.movable)
	}
	return slices.MinFunc(options, func(x, y option) int {
		return cmp.Or(penalty(x)-penalty(y), cmp.Compare(x.rating, y.rating))
	}).movable
}

// sharedWithOthers sums the field shared of the replicas that stay when a slot moves.
func (t *ticker) sharedWithOthers(s *movable) (n int) {
	for i, m := range s.g.Members {
		if i != s.i {
			n += t.disks[m.Disk].shared
		}
	}
	return n
}

// move begins to give a slot to another disk.
func (b *balancer) move(s *movable, to *diskLoad) {
	c := edit(s.g.clone(), b.f.Now)
	c.g.Slots[s.i].Leave = true
	for _, m := range s.g.Members {
		groups := b.disks[m.Disk].groups
		groups[slices.Index(groups, s.g)] = c.g
	}
	c.add(to.Disk, ashlar.Syncing)
	b.count(s.g, -1)
	b.count(c.g, 1)
	to.groups = append(to.groups, c.g)
	s.from.gives, s.primary.sends, to.receives, b.p.moving, b.busy[c.g.ID] = true, true, true, true, true
	s.from.leaving += s.bytes
	to.incoming += s.bytes
	b.unsettled, b.plan.changes = append(b.unsettled, c.g), append(b.plan.changes, c)
}

// cancelMove ends a move whose destination has become full, if the group has all its replicas
// without that disk. The copy could not finish, and it would block the group's merges.
func (t *ticker) cancelMove(p *Pool, c *change) {
	from := slices.IndexFunc(c.g.Slots, func(s Slot) bool { return s.Leave })
	if from < 0 {
		return
	}
	c.g.Slots[from].Leave = false
	for i, m := range c.g.Members {
		if m.State != ashlar.InSync && t.full(m.Disk) && t.v.wholeWithout(p, c.g, i) {
			c.drop(i)
			return
		}
	}
	c.g.Slots[from].Leave = true
}

// levelPrimaries asks primaries to hand over their role, if that evens out how many groups each disk
// is primary of. Slow disks take no part, and neither do disks whose roles a repair or a move may change.
func (b *balancer) levelPrimaries() {
	disks, sum := 0, 0
	for _, d := range b.p.disks {
		if !b.f.slow(d.ID) {
			disks, sum = disks+1, sum+b.v.primaries[d.ID]
		}
	}
	free := func(d *diskLoad) bool { return !d.yields && !d.degraded && !d.gives && !b.f.slow(d.ID) }
	for _, from := range b.p.disks {
		heads := b.v.primaries[from.ID]
		if heads*disks*100 <= sum*(100+unevenPercent) || !free(from.diskLoad) {
			continue
		}
		var best Yield
		for _, g := range from.groups {
			if g.Pool != b.p.ID || b.busy[g.ID] || g.Members[g.Primary()].Disk != from.ID {
				continue
			}
			for _, m := range g.Members {
				if n := b.v.primaries[m.Disk]; heads-n >= 2 && free(b.disks[m.Disk]) && (best.To == 0 || n < b.v.primaries[best.To]) {
					best = Yield{g.ID, g.Epoch, from.Node, m.Disk}
				}
			}
		}
		if best.To != 0 {
			from.yields, b.disks[best.To].yields, b.busy[best.Group] = true, true, true
			b.plan.Yields = append(b.plan.Yields, best)
		}
	}
}
