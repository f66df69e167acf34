package placement

import (
	"math"
	"slices"
	"sort"

	"github.com/ashlarfs/ashlar"
)

// A large object has many segments, each on placement groups of its own. The part of a segment that
// one group stores is a lane. Each lane goes to the group whose disks have the most space left, counting
// the object's earlier lanes as full. The choice therefore does not depend on how fast, or in which
// order, the object is written.
const (
	// segmentBytesMax is the length of a segment in a pool of large disks.
	segmentBytesMax = 512 << 30
	// lanesPerDisk is how many lanes fill a small disk.
	lanesPerDisk = 64
	// segmentsPerPool is the most segments that an object needs to fill a pool of small disks.
	segmentsPerPool = 512
	// thinSegments is the most segments for the part of a sparse object that exceeds its pool.
	thinSegments = 128
	// SegmentsMax is the most segments of a layout. The last of them has no end.
	SegmentsMax = 1024
	// objectGroupsMax is the number of groups after which an object reuses its own groups. A
	// snapshot, a truncation and a deletion each send a request to all of them.
	objectGroupsMax = 256
	// laneCandidates is how many random groups are compared for a lane. If all groups were compared,
	// objects that grow at the same time would choose the same ones.
	laneCandidates = 48
	// reusePenalty is the weight of an object's own data in a group, relative to used disk space.
	reusePenalty = 0.25
)

// spread is the part of a Table that places the segments of large objects in one pool.
type spread struct {
	view     *View
	writable []ashlar.PGID // the healthiest groups with free space, in order
	disks    map[ashlar.DiskID]diskSpace
	groups   int    // in the pool
	diskSize uint64 // the mean, or 0 if no disk has reported yet
	capacity uint64 // after replication
}

type diskSpace struct{ size, free float64 }

// prepareSpread completes the table of a pool whose groups have been filled in.
func (t *poolTable) prepareSpread(v *View, f *Facts, p *Pool) {
	s := spread{view: v, writable: t.ids, disks: map[ashlar.DiskID]diskSpace{}}
	var total uint64
	var stored float64
	for _, g := range v.Groups {
		if g.Pool != p.ID {
			continue
		}
		s.groups++
		stored += f.size(g.ID)
		for _, m := range g.Members {
			if _, seen := s.disks[m.Disk]; seen {
				continue
			}
			if u, ok := f.usage(m.Disk); ok && u.size() > 0 {
				s.disks[m.Disk] = diskSpace{float64(u.size()), float64(u.headroom())}
				total += u.size()
			}
		}
	}
	s.diskSize, s.capacity = total/uint64(max(1, len(s.disks))), total/uint64(max(1, p.Replicas))
	t.spread = s
	// In an almost empty pool, a group that is small for its disk can be far above the mean.
	t.avoidAbove(f, max(2*stored/float64(max(1, s.groups)), float64(s.diskSize/lanesPerDisk)))
}

// avoidAbove keeps new data away from groups that are larger than limit, if enough others have space.
func (t *poolTable) avoidAbove(f *Facts, limit float64) {
	var ids []ashlar.PGID
	var sums []uint64
	var before, sum uint64
	for i, id := range t.ids {
		if f.size(id) <= limit {
			sum += t.sums[i] - before
			ids, sums = append(ids, id), append(sums, sum)
		}
		before = t.sums[i]
	}
	if len(ids) >= ashlar.StripeWidthMax {
		t.ids, t.sums = ids, sums
	}
}

// SegmentEnd returns the chunk before which the last segment of a layout should end, in an object of
// the given size. It returns 0 if no further segment can follow.
func (t *Table) SegmentEnd(pool uint32, l *ashlar.Layout, size uint64) uint32 {
	pt := t.pools[pool]
	if pt == nil || len(l.Segments) == 0 || len(l.Segments) >= SegmentsMax {
		return 0
	}
	s, last := &pt.spread, l.Segments[len(l.Segments)-1]
	chunk, width := uint64(l.ChunkSize), uint64(len(last.Groups))
	length := uint64(segmentBytesMax)
	if s.diskSize > 0 {
		length = min(length, max(s.diskSize/lanesPerDisk*width, s.capacity/segmentsPerPool))
		if start := uint64(last.First) * chunk; start > s.capacity {
			length = max(length, min((start-s.capacity)/2, size/uint64(min(thinSegments, s.groups))))
		}
	}
	return last.First + uint32(max(1, length/(chunk*width))*width) // whole stripe sets
}

// Extend adds segments to a layout that has a limit, until it covers size bytes. If all groups are
// full, it adds them nevertheless and returns NoSpace. Other errors are those of Choose.
func (t *Table) Extend(pool uint32, l *ashlar.Layout, policy ashlar.Policy, size, seed uint64) error {
	_, err := t.Choose(pool, 1, seed)
	if err != nil && ashlar.KindOf(err) != ashlar.NoSpace {
		return err
	}
	p := newLanePlan(t.pools[pool], l, seed)
	l.Segments = slices.Clone(l.Segments)
	for l.Limit != 0 && uint64(l.Limit)*uint64(l.ChunkSize) < size {
		groups := make([]ashlar.PGID, min(int(policy.StripeWidth), len(p.ids)))
		first := l.Limit
		l.Segments = append(l.Segments, ashlar.Segment{First: first, StripeUnit: min(policy.StripeUnit, l.ChunkSize), Groups: groups})
		l.Limit = t.SegmentEnd(pool, l, size)
		lane := float64(max(l.Limit, first+1)-first) * float64(l.ChunkSize) / float64(len(groups))
		for i := range groups {
			groups[i] = p.choose(groups[:i], lane)
			p.assign(groups[i], lane, false)
		}
	}
	return err
}

// lanePlan is the space that the lanes of one object take when they are full.
type lanePlan struct {
	*poolTable
	seed    uint64
	own     []ashlar.PGID // the object's groups that are writable
	inGroup map[ashlar.PGID]float64
	onDisk  map[ashlar.DiskID]float64
	// unreported is the part of onDisk that the disks' reports of free space cannot include yet.
	unreported map[ashlar.DiskID]float64
}

func newLanePlan(t *poolTable, l *ashlar.Layout, seed uint64) *lanePlan {
	p := &lanePlan{
		poolTable: t, seed: mix(seed) + uint64(len(l.Segments)),
		inGroup: map[ashlar.PGID]float64{}, onDisk: map[ashlar.DiskID]float64{}, unreported: map[ashlar.DiskID]float64{},
	}
	for i, s := range l.Segments {
		end, last := l.Limit, i == len(l.Segments)-1
		if !last {
			end = l.Segments[i+1].First
		}
		for _, g := range s.Groups {
			p.assign(g, float64(end-s.First)*float64(l.ChunkSize)/float64(len(s.Groups)), !last)
		}
	}
	return p
}

// assign counts a lane. reported says that the lane may have been written before the disks' last reports.
func (p *lanePlan) assign(id ashlar.PGID, lane float64, reported bool) {
	g := p.spread.view.Group(id)
	if g == nil {
		return // its data was given up
	}
	if _, writable := slices.BinarySearch(p.spread.writable, id); writable && p.inGroup[id] == 0 {
		p.own = append(p.own, id)
	}
	p.inGroup[id] += lane
	for _, m := range g.Members {
		if p.onDisk[m.Disk] += lane; !reported {
			p.unreported[m.Disk] += lane
		}
	}
}

// choose returns a group for a lane. It is none of the groups that the segment already has.
func (p *lanePlan) choose(taken []ashlar.PGID, lane float64) (best ashlar.PGID) {
	bestScore := math.Inf(-1)
	for range laneCandidates {
		if id := p.draw(); !slices.Contains(taken, id) {
			if score := p.score(id, lane); score > bestScore {
				best, bestScore = id, score
			}
		}
	}
	if best == 0 { // the weights are very unequal
		return p.ids[slices.IndexFunc(p.ids, func(id ashlar.PGID) bool { return !slices.Contains(taken, id) })]
	}
	return best
}

// draw returns a random candidate. An object exceeds objectGroupsMax only if half of its groups are
// full or degraded.
func (p *lanePlan) draw() ashlar.PGID {
	p.seed = mix(p.seed)
	if len(p.inGroup) >= objectGroupsMax && len(p.own) >= objectGroupsMax/2 {
		return p.own[p.seed%uint64(len(p.own))]
	}
	at := p.seed % p.sums[len(p.sums)-1]
	return p.ids[sort.Search(len(p.sums), func(i int) bool { return p.sums[i] > at })]
}

// score returns the fraction of a group's fullest disk that stays free with another lane. It is lower
// for a group that the object already uses.
func (p *lanePlan) score(id ashlar.PGID, lane float64) float64 {
	least := math.Inf(1)
	for _, m := range p.spread.view.Group(id).Members {
		d, ok := p.spread.disks[m.Disk]
		if !ok {
			d.size = float64(max(p.spread.diskSize, 1))
			d.free = d.size
		}
		left := min(d.free-p.unreported[m.Disk], d.size-p.onDisk[m.Disk])
		least = min(least, (left-lane-reusePenalty*p.inGroup[id])/d.size)
	}
	return least
}
