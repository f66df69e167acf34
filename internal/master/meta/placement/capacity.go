package placement

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// NoLimit is the number of free inodes of disks whose file systems do not limit them.
const NoLimit = math.MaxUint64

// Capacity is how much user data a pool can store, after replication and reserves. Pools that share
// disks share their free space: each pool has the figures that hold if no other pool grows.
type Capacity struct {
	Total, Free uint64 // bytes
	FreeInodes  uint64 // chunk files that can still be created, or NoLimit
	Disks       uint32 // the disks that were counted
	// ReplicaFree is the free space for replicas. It differs from Free only if the pool has a cold tier.
	ReplicaFree uint64
	// Frozen is the part of Total that stands for the data in a tier that takes no new stripes.
	Frozen uint64
	// Partial says that a disk of the pool has not reported its figures yet.
	Partial bool
	// Relocating says that replicas are being copied to the pool's disks, or must still move there. A
	// change of Free is then no sign of growth.
	Relocating bool
}

// size returns the capacity of a disk without its reserve.
func (u Usage) size() uint64 { return max(u.Total-min(u.Reserve, u.Total), u.Free) }

// freeFor returns the free bytes that files of a given size can use before the inodes run out.
func (u Usage) freeFor(fileSize uint64) uint64 {
	if u.Inodes == 0 || u.FreeInodes > u.Free/fileSize {
		return u.Free
	}
	return u.FreeInodes * fileSize
}

// writable returns the free bytes that can be used, if all new chunks have the largest size.
func (u Usage) writable() uint64 { return u.freeFor(ashlar.ChunkSizeMax) }

// spare returns the free bytes that can be used whatever the size of the files.
func (u Usage) spare() uint64 { return u.freeFor(wire.SmallFileSpace) }

// headroom returns the free bytes, scaled down if a smaller part of the inodes is free. Placement
// by this figure avoids a disk that is short of either.
func (u Usage) headroom() uint64 {
	if u.Inodes == 0 {
		return u.Free
	}
	return min(u.Free, uint64(float64(u.size())*float64(u.FreeInodes)/float64(u.Inodes)))
}

// shortOfInodes reports whether a disk has less than a quarter of its inodes left. Rebalancing goes by
// bytes, and would use up the rest.
func (f *Facts) shortOfInodes(id ashlar.DiskID) bool {
	u, _ := f.usage(id)
	return u.FreeInodes < u.Inodes/4 && u.spare() < u.Free
}

// Capacities returns the capacity of each pool, by its ID.
func (v *View) Capacities(f *Facts) map[uint32]Capacity {
	ids, incoming := v.DiskIDs(), map[ashlar.DiskID]float64{}
	for _, p := range v.Pools {
		v.addIncoming(f, p, ids, incoming)
	}
	out, copying := make(map[uint32]Capacity, len(v.Pools)), v.copying(f)
	for _, p := range v.Pools {
		out[p.ID] = v.capacity(f, p, ids, incoming, copying)
	}
	return out
}

func (v *View) capacity(f *Facts, p *Pool, ids []ashlar.DiskID, incoming map[ashlar.DiskID]float64, copying map[ashlar.DiskID]bool) (c Capacity) {
	const plenty = 1 << 48 // inodes of a disk without a limit
	total, free, inodes := map[domainKey]uint64{}, map[domainKey]uint64{}, map[domainKey]uint64{}
	stuck, replicas := v.stuckReplicas(p)
	ids = slices.DeleteFunc(slices.Clone(ids), func(id ashlar.DiskID) bool {
		return stuck == nil && !v.usable(p, id) || stuck != nil && !stuck[id]
	})
	sharers := map[FileSystemID]uint64{}
	for _, id := range ids {
		sharers[v.FileSystem(id)]++
	}
	for _, id := range ids {
		u, ok := f.usage(id)
		if !ok {
			c.Partial = true
			continue
		}
		u = u.part(sharers[v.FileSystem(id)])
		c.Disks++
		c.Relocating = c.Relocating || incoming[id] > 0 || copying[id]
		d := v.domain(p, id)
		if stuck != nil {
			d = domainKey{disk: id}
		}
		u.Free -= min(u.Free, uint64(incoming[id]))
		total[d] += u.size()
		free[d] += u.writable()
		if u.Inodes == 0 {
			u.FreeInodes = plenty
		}
		inodes[d] += u.FreeInodes
	}
	replicas = min(replicas, len(total))
	c.Total, c.Free = replicated(total, replicas), replicated(free, replicas)
	if stuck == nil {
		wasted := c.Free - min(c.Free, v.fitsInGroups(f, p, largeDomains(total, replicas), free, replicas))
		c.Total, c.Free = c.Total-min(c.Total, wasted), c.Free-wasted
	}
	if c.FreeInodes = replicated(inodes, replicas); c.FreeInodes >= plenty/ashlar.ReplicasMax {
		c.FreeInodes = NoLimit
	}
	if c.ReplicaFree = c.Free; v.HasTier(p.ID) {
		v.addTier(f, p, &c)
	}
	return c
}

// stuckReplicas returns how many replicas of new data a pool writes. If that is more than the pool has
// usable failure domains, the replicas cannot move, and it also returns the disks that they are on.
func (v *View) stuckReplicas(p *Pool) (disks map[ashlar.DiskID]bool, replicas int) {
	domains := v.domains(p, nil)
	if domains >= int(p.Replicas) {
		return nil, int(p.Replicas)
	}
	disks = map[ashlar.DiskID]bool{}
	for _, g := range v.Groups {
		n := 0
		for _, m := range g.Members {
			if g.Pool == p.ID && m.State == ashlar.InSync && v.Serves(m.Disk) {
				disks[m.Disk] = true
				n++
			}
		}
		replicas = max(replicas, min(n, int(p.Replicas)))
	}
	if replicas <= domains {
		return nil, domains
	}
	return disks, replicas
}

// replicated returns how much data fits if each replica must be in another failure domain. A domain
// that is larger than that amount holds one replica of everything, and the rest of it stays empty.
func replicated(space map[domainKey]uint64, replicas int) uint64 {
	sizes, sum := slices.Sorted(maps.Values(space)), uint64(0)
	for _, n := range sizes {
		sum += n
	}
	for _, largest := range slices.Backward(sizes) {
		if largest <= sum/uint64(replicas) {
			break
		}
		sum, replicas = sum-largest, replicas-1
	}
	return sum / uint64(max(1, replicas))
}

// largeDomains returns the failure domains that have space for one replica of everything and more.
func largeDomains(space map[domainKey]uint64, replicas int) (large []domainKey) {
	fits := replicated(space, replicas)
	for d, n := range space {
		if n > fits {
			large = append(large, d)
		}
	}
	return large
}

// fitsInGroups returns how much new data fits into the small failure domains with the current groups.
// A group without a replica in a large domain puts one more replica into the small ones, until
// rebalancing has moved it.
func (v *View) fitsInGroups(f *Facts, p *Pool, large []domainKey, free map[domainKey]uint64, replicas int) uint64 {
	if len(large) == 0 {
		return NoLimit
	}
	var weights, extra, smallFree float64
	for _, g := range v.Groups {
		if g.Pool != p.ID {
			continue
		}
		w := float64(v.weight(f, g))
		inLarge := v.domainsOf(p, g, func(i int) bool { return slices.Contains(large, v.domain(p, g.Members[i].Disk)) })
		weights, extra = weights+w, extra+w*float64(len(large)-inLarge)
	}
	if extra == 0 {
		return NoLimit
	}
	for d, n := range free {
		if !slices.Contains(large, d) {
			smallFree += float64(n)
		}
	}
	return uint64(smallFree / (float64(replicas-len(large)) + extra/weights))
}

// copyLag is how long a finished copy can still change the reported free space. It is longer than the
// interval at which the leader observes growth, so that no copy falls between two observations.
const copyLag = 10 * time.Second

// copying returns the disks that receive a replica from a repair or a move, or have just received one.
func (v *View) copying(f *Facts) map[ashlar.DiskID]bool {
	out := map[ashlar.DiskID]bool{}
	for _, g := range v.Groups {
		p := v.Pool(g.Pool)
		_, up := v.Primary(g)
		for i, m := range g.Members {
			if m.State == ashlar.Syncing && up && p != nil && !p.Paused || m.State == ashlar.InSync && g.Epoch > 1 && !f.since(g.Slots[i].Since, copyLag) {
				out[m.Disk] = true
			}
		}
	}
	return out
}

// addIncoming adds the bytes that each disk will receive because replicas of a pool are replaced or
// added. A replica without a destination is spread over its possible disks by their free space.
func (v *View) addIncoming(f *Facts, p *Pool, ids []ashlar.DiskID, incoming map[ashlar.DiskID]float64) {
	free, all := map[domainKey]float64{}, 0.0
	for _, id := range ids {
		if u, _ := f.usage(id); v.usable(p, id) {
			free[v.domain(p, id)] += float64(u.Free)
			all += float64(u.Free)
		}
	}
	// Each disk receives share of its free space, less the part that its domain is excluded from.
	share, excluded := 0.0, map[domainKey]float64{}
	var kept []domainKey
	for _, g := range v.Groups {
		if g.Pool != p.ID {
			continue
		}
		kept = kept[:0]
		for _, m := range g.Members {
			if !v.replaced(f, p, m.Disk) {
				kept = append(kept, v.domain(p, m.Disk))
			}
		}
		bytes, open := f.size(g.ID), all
		for _, m := range g.Members {
			if len(kept) < len(g.Members) && m.State == ashlar.Syncing {
				incoming[m.Disk] += bytes
			}
		}
		for _, d := range kept {
			open -= free[d]
		}
		if missing := min(int(p.Replicas), len(free)) - len(kept); missing > 0 && open >= 1 {
			part := bytes * float64(missing) / open
			share += part
			for _, d := range kept {
				excluded[d] += part
			}
		}
	}
	for _, id := range ids {
		if u, _ := f.usage(id); share > 0 && v.usable(p, id) {
			incoming[id] += float64(u.Free) * max(0, share-excluded[v.domain(p, id)])
		}
	}
}

// replaced reports whether a pool's replicas on a disk are to be recreated elsewhere.
func (v *View) replaced(f *Facts, p *Pool, id ashlar.DiskID) bool {
	d := v.Disks[id]
	return v.Draining(id) || !v.fits(p, d) || d.Failed != "" && !d.Stalled() || d.Away != 0 && f.since(d.Away, f.RepairTime(p))
}

// size returns the bytes in one replica of a group, or 0 if they were not measured.
func (f *Facts) size(g ashlar.PGID) float64 {
	if f.Size == nil {
		return 0
	}
	n, _ := f.Size(g)
	return float64(n)
}

// Stores reports whether new data of a pool can go to a disk.
func (v *View) Stores(p *Pool, id ashlar.DiskID) bool { return v.usable(p, id) }
