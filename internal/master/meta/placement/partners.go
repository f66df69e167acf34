package placement

import (
	"slices"

	"github.com/ashlarfs/ashlar"
)

// A disk's partners are the disks with which it shares groups. Only they can be read to rebuild it.
// Releases before 0.9.0 gave most disks a single partner. Such disks swap replicas with other disks,
// which changes neither their numbers of slots nor, by much, their use.

const (
	// partnersWanted is over how many partners a disk's data should be spread at least.
	partnersWanted = 12
	// partnersMin is the fewest possible partners for which swaps are worth their cost.
	partnersMin = 6
	// disksPerSwap limits swaps, which are not urgent: a pool runs one at a time for every so many disks.
	disksPerSwap = 32
	// swapOrigins is how many disks a tick examines, and swapTries how many disks it tries for a swap.
	swapOrigins = 256
	swapTries   = 64
)

// spreadPartners starts swaps for disks that share too much with one partner. It waits for repairs.
func (b *balancer) spreadPartners() {
	disks, inDomain := b.p.disks, map[domainKey]int{}
	for _, d := range disks {
		inDomain[d.domain]++
	}
	swaps, tries := max(1, len(disks)/disksPerSwap), swapTries
	first := int(mix(uint64(b.round)) % uint64(len(disks)))
	for i := range min(len(disks), swapOrigins) {
		from := disks[(first+i)%len(disks)]
		possible := len(disks) - inDomain[from.domain]
		if possible < partnersMin || !b.maySwap(from.diskLoad) {
			continue
		}
		slots := b.crowdedSlots(from.diskLoad, possible)
		for n := 0; len(slots) > 0 && n < swapTries/4 && tries > 0; n++ {
			tries--
			to := disks[mix(mix(uint64(b.round))^uint64(from.ID)<<8^uint64(n))%uint64(len(disks))]
			if to.diskLoad != from.diskLoad && b.maySwap(to.diskLoad) && b.swap(slots, from, to) {
				swaps--
				break
			}
		}
		if swaps == 0 || tries == 0 {
			return
		}
	}
}

func (b *balancer) maySwap(d *diskLoad) bool {
	return d.mayGive() && b.mayReceive(d) && !d.degraded && d.undeleted == 0
}

// crowdLimit returns how many groups a disk may share with one partner: a sixth of its large groups,
// or three times a partner's fair share of all its groups.
func crowdLimit(p *Pool, all, large, possible int) int {
	return max(2, large/6, 3*all*int(p.Replicas-1)/possible+1)
}

// crowdedSlots returns the movable slots of a disk that would make its rebuild slow. These are the
// slots with a partner above crowdLimit, or with any repeated partner if the disk has too few. Groups
// of less than half the average size do not count.
func (b *balancer) crowdedSlots(d *diskLoad, possible int) []movable {
	sum, groups := 0.0, slices.DeleteFunc(slices.Clone(d.groups), func(g *Group) bool { return g.Pool != b.p.ID })
	for _, g := range groups {
		sum += b.f.size(g.ID)
	}
	least := sum / float64(max(1, len(groups))) / 2
	if sum < b.size(d)*unevenUse { // the sizes of a nearly empty disk say nothing about its future
		least = 0
	}
	all := len(groups)
	groups = slices.DeleteFunc(groups, func(g *Group) bool { return b.f.size(g.ID) < least })
	shared, pairs := map[ashlar.DiskID]int{}, len(groups)*int(b.p.Replicas-1)
	for _, g := range groups {
		for _, m := range g.Members {
			if m.Disk != d.ID {
				shared[m.Disk]++
			}
		}
	}
	limit := crowdLimit(b.p.Pool, all, len(groups), possible)
	if len(shared) < min(partnersWanted, pairs*3/4, possible/3) {
		limit = 1
	}
	crowded := func(g *Group) bool {
		return b.f.size(g.ID) >= least && slices.ContainsFunc(g.Members, func(m ashlar.Member) bool { return shared[m.Disk] > limit })
	}
	if !slices.ContainsFunc(groups, crowded) {
		return nil
	}
	return slices.DeleteFunc(b.movables(d), func(s movable) bool { return !crowded(s.g) })
}

// swap exchanges one of the slots of a disk for a slot of another disk, if that lowers the third term
// of the objective without raising the first. It reports whether it did.
func (b *balancer) swap(slots []movable, from, to poolDisk) bool {
	others := b.movables(to.diskLoad)
	gains, otherGains := b.partnerGains(slots, from, to), b.partnerGains(others, to, from)
	var best [2]*movable
	most := 0
	for i := range slots {
		for j := range others {
			s, o := &slots[i], &others[j]
			// Groups with a common disk would change each other's gain.
			apart := !slices.ContainsFunc(s.g.Members, func(m ashlar.Member) bool { return o.g.Index(m.Disk) >= 0 })
			if gain := gains[i] + otherGains[j]; gain > most && apart && b.fits(s, to) && b.fits(o, from) &&
				b.harmless(from.diskLoad, to.diskLoad, s.bytes-o.bytes) {
				best, most = [2]*movable{s, o}, gain
			}
		}
	}
	if most == 0 {
		return false
	}
	b.move(best[0], to.diskLoad)
	b.move(best[1], from.diskLoad)
	return true
}

// partnerGains returns by how much the move of each slot would lower the third term of the objective,
// halved: each remaining replica shares one group less with the origin, and one more with the destination.
func (b *balancer) partnerGains(slots []movable, from, to poolDisk) []int {
	defer b.compareShared(from.diskLoad, to.diskLoad)()
	gains := make([]int, len(slots))
	for i := range slots {
		gains[i] = b.sharedWithOthers(&slots[i]) - (len(slots[i].g.Members) - 1)
	}
	return gains
}

// compareShared sets the field shared of each disk to how many more groups it shares with a than with
// b, until reset is called.
func (t *ticker) compareShared(a, b *diskLoad) (reset func()) {
	t.countShared(a, 1)
	t.countShared(b, -1)
	return func() {
		t.countShared(a, -1)
		t.countShared(b, 1)
	}
}
