package placement

import (
	"fmt"
	"sort"

	"github.com/ashlarfs/ashlar"
)

// Table answers which groups new data should go to, without touching the
// state: healthy groups first, by the free space of their replicas. It is
// built from a View and never changes; build another when groups or their
// space change.
type Table struct {
	pools map[uint32]*poolTable
}

type poolTable struct {
	ids  []ashlar.PGID
	sums []uint64 // running sums of weights
	full bool     // none of them has space
	kept uint64

	spread spread
}

// NewTable builds the table of a state.
func NewTable(v *View, f *Facts) *Table {
	t := &Table{pools: map[uint32]*poolTable{}}
	for _, p := range v.Pools {
		pt := &poolTable{}
		t.pools[p.ID] = pt
		pt.fill(v, p.ID, func(g *Group) uint64 { return v.weight(f, g) })
		if len(pt.ids) == 0 {
			pt.full = !f.cold(p.ID).Running // otherwise the primaries decide whether a write can wait for the encoding
			pt.fill(v, p.ID, func(*Group) uint64 { return 1 })
		} else {
			pt.kept = v.kept(f, pt.ids)
		}
		pt.prepareSpread(v, f, p)
	}
	return t
}

// fill takes in the healthiest groups of those that have a weight.
func (t *poolTable) fill(v *View, pool uint32, weight func(*Group) uint64) {
	best := 0
	for _, g := range v.Groups {
		if g.Pool == pool && weight(g) > 0 {
			best = max(best, v.health(g))
		}
	}
	var sum uint64
	for _, g := range v.Groups {
		if g.Pool != pool {
			continue
		}
		if w := weight(g); w > 0 && v.health(g) == best {
			sum += w
			t.ids, t.sums = append(t.ids, g.ID), append(t.sums, sum)
		}
	}
}

// freePart is the part of a disk's free space that nobody else fills in the seconds until the
// masters hear of it.
const freePart = 256

// kept is the least that a disk of some groups has for what clients have closed and not
// written: what it keeps, which is all there, as it has space besides, and a part of that.
func (v *View) kept(f *Facts, ids []ashlar.PGID) uint64 {
	least := ^uint64(0)
	for _, id := range ids {
		for _, m := range v.Group(id).Members {
			if m.State != ashlar.Offline {
				u, _ := f.usage(m.Disk)
				if u.Kept == 0 { // it does not know of that
					return 0
				}
				least = min(least, u.Kept+u.spare()/freePart)
			}
		}
	}
	return least
}

// Kept returns how much clients may have closed and not written in a pool: every disk that
// their data may go to has as much for it.
func (t *Table) Kept(pool uint32) uint64 {
	if pt := t.pools[pool]; pt != nil {
		return pt.kept
	}
	return 0
}

// health ranks a group for new files. It is 0 without a live primary, and otherwise grows with the
// number of failure domains that serve it. The extra replica of a group that is being moved does not count.
func (v *View) health(g *Group) int {
	if _, ok := v.Primary(g); !ok {
		return 0
	}
	p := v.Pool(g.Pool)
	n := v.domainsOf(p, g, func(i int) bool { return v.current(&g.Members[i]) && !v.Draining(g.Members[i].Disk) })
	return min(n, int(p.Replicas)) + 1
}

// weight returns a group's share of new data: MiB free on its fullest replica, over the
// slots of that disk; 0 if a replica is full. An unknown disk counts as 1.
func (v *View) weight(f *Facts, g *Group) uint64 {
	least := ^uint64(0)
	for i := range g.Members {
		id := g.Members[i].Disk
		u, ok := f.usage(id)
		switch {
		case g.Members[i].State == ashlar.Offline:
			continue
		case !ok:
			least = min(least, 1)
		case u.writable() == 0:
			return 0
		default:
			least = min(least, 1+(u.headroom()>>20)/uint64(max(1, v.slots[id])))
		}
	}
	return least
}

// Choose returns n distinct groups of a pool (fewer if it has fewer), spread
// by seed. Errors: NotExist for an unknown pool, NotReady while it has no
// group yet, and NoSpace, with groups, when all are full.
func (t *Table) Choose(pool uint32, n int, seed uint64) ([]ashlar.PGID, error) {
	pt := t.pools[pool]
	switch {
	case pt == nil:
		return nil, fail("choose placement groups", ashlar.NotExist, fmt.Sprintf("pool %d", pool), "")
	case len(pt.ids) == 0:
		return nil, fail("choose placement groups", ashlar.NotReady, fmt.Sprintf("pool %d", pool), "the pool has no placement groups yet; `ashlar status` shows whether it has enough disks")
	}
	n = min(n, len(pt.ids))
	out := make([]ashlar.PGID, 0, n)
	picked := make([]int, 0, n)
	total := pt.sums[len(pt.sums)-1]
	for tries := 0; len(out) < n; tries++ {
		seed = mix(seed)
		at := seed % total
		i := sort.Search(len(pt.sums), func(i int) bool { return pt.sums[i] > at })
		if tries >= 8*n { // weights too unequal: go on from here in order
			i = (i + tries) % len(pt.ids)
		}
		for contains(picked, i) {
			if tries < 8*n {
				i = -1
				break
			}
			i = (i + 1) % len(pt.ids)
		}
		if i >= 0 {
			picked = append(picked, i)
			out = append(out, pt.ids[i])
		}
	}
	if pt.full {
		return out, fail("choose placement groups", ashlar.NoSpace, fmt.Sprintf("pool %d", pool), "")
	}
	return out, nil
}

func contains(s []int, x int) bool {
	for _, y := range s {
		if y == x {
			return true
		}
	}
	return false
}

// mix is splitmix64: every seed leads to a different, well-spread sequence.
func mix(x uint64) uint64 {
	x += 0x9E3779B97F4A7C15
	x = (x ^ x>>30) * 0xBF58476D1CE4E5B9
	x = (x ^ x>>27) * 0x94D049BB133111EB
	return x ^ x>>31
}
