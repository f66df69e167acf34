package tiering

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// load has the memberships of a disk. It follows the decisions of a round.
type load struct {
	sets     []*placement.ShardSet
	filling  int    // positions that the disk is copying
	incoming uint64 // their remaining bytes
}

func (l *load) add(s *placement.ShardSet, filling bool, bytes uint64) {
	if l.sets = append(l.sets, s); filling {
		l.filling++
		l.incoming += bytes
	}
}

// load returns the memberships of a disk. Most rounds need none, so they are indexed at the first call.
func (r *round) load(id ashlar.DiskID) *load {
	if r.loads == nil {
		r.loads = map[ashlar.DiskID]*load{}
		for _, s := range r.v.Sets {
			bytes := r.positionBytes(s)
			for _, h := range s.Holders {
				if held, _ := r.holding(s, h); h.IsMember() {
					r.load(h.Disk).add(s, !h.Whole, bytes-held.Bytes)
				}
			}
		}
	}
	if r.loads[id] == nil {
		r.loads[id] = new(load)
	}
	return r.loads[id]
}

// partners counts for each disk the sets that it shares with the members of a set.
func (r *round) partners(s *placement.ShardSet) map[ashlar.DiskID]int {
	shared := map[ashlar.DiskID]int{}
	for _, member := range s.Holders {
		for _, other := range r.load(member.Disk).sets {
			for _, h := range other.Holders {
				shared[h.Disk]++
			}
		}
	}
	return shared
}

// hash breaks ties between disks, differently for each seed. It is the finalizer of splitmix64.
func hash(seed uint64, id ashlar.DiskID) int {
	x := seed + uint64(id)*0x9E3779B97F4A7C15
	x = (x ^ x>>30) * 0xBF58476D1CE4E5B9
	x = (x ^ x>>27) * 0x94D049BB133111EB
	return int((x ^ x>>31) >> 33)
}

// rank orders candidates. The lowest is the best.
type rank [6]int

// best returns the disk with the lowest rank, or 0.
func best(disks []ashlar.DiskID, rate func(ashlar.DiskID) (rank, bool)) (found ashlar.DiskID) {
	var lowest rank
	for _, id := range disks {
		if r, ok := rate(id); ok && (found == 0 || slices.Compare(r[:], lowest[:]) < 0) {
			found, lowest = id, r
		}
	}
	return found
}

// accepts reports whether a disk can become a new member of a set. It must have reported its holdings,
// because it may have files of another position.
func (c *Cluster) accepts(p *pool, s *placement.ShardSet, others *layout, id ashlar.DiskID, bytes uint64) bool {
	_, free, ok := c.space(id)
	return ok && free > c.neededOn(p, s, id, bytes) && len(s.Holders) < wire.HoldersMax && c.v.Stores(p.Pool, id) && c.report(id) != nil && !s.Holds(id) && others.allows(id)
}

// choose returns the disk that should take over a position of some size, or 0. It prefers a failure domain
// with few shards of the set, then a node and a disk with little else to copy, and then an empty disk.
func (r *round) choose(p *pool, s *placement.ShardSet, position uint8, bytes uint64) ashlar.DiskID {
	const steps = 20 // disks count as equally full within one of so many steps
	others := r.others(p, s, position)
	var shared map[ashlar.DiskID]int
	incoming := map[ashlar.NodeID]int{} // in blocks. The disks of a node share its repair bandwidth.
	for id, d := range r.v.Disks {
		incoming[d.Node] += int(r.load(id).incoming / ashlar.BlockSize)
	}
	return best(r.disks(), func(id ashlar.DiskID) (rank, bool) {
		l := r.load(id)
		if !r.accepts(p, s, others, id, l.incoming+bytes) {
			return rank{}, false
		}
		if shared == nil {
			shared = r.partners(s)
		}
		return rank{others.inDomain(id), incoming[r.v.Disks[id].Node], l.filling, int(r.use(id) * steps), len(l.sets) + shared[id], hash(uint64(s.ID), id)}, true
	})
}

// use returns the used part of a disk.
func (c *Cluster) use(id ashlar.DiskID) float64 {
	size, free, _ := c.space(id)
	return 1 - float64(free)/float64(max(1, size))
}

// disks returns all disks in order.
func (r *round) disks() []ashlar.DiskID {
	if r.diskIDs == nil {
		r.diskIDs = r.v.DiskIDs()
	}
	return r.diskIDs
}
