package chunkstore

import (
	"cmp"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// A recovery cannot fill holes, or record them as unresolved, while their header or records are unusable.
// The suspect mark then lists the ranges for which another replica may have data. Holes in these undecided
// ranges count as unresolved whenever their page is read (I-15). The first change to the page stores that,
// and takes the page out of the ranges.

// undecidedMax bounds the ranges that one call adds. The last range then includes the gaps between the rest.
const undecidedMax = 64

type undecidedRange struct {
	Region
	since ashlar.Epoch // of the power loss
}

// undecidedRanges are disjoint and immutable.
type undecidedRanges []undecidedRange

// find returns the index of the range that contains a block, or -1.
func (u undecidedRanges) find(b int) int {
	off := uint32(b) * block
	return slices.IndexFunc(u, func(r undecidedRange) bool { return off >= r.Off && off < r.Off+r.Len })
}

// clip returns the parts that lie in [lo, hi).
func (u undecidedRanges) clip(lo, hi uint32) (out undecidedRanges) {
	for _, r := range u {
		for _, part := range Clip([]Region{r.Region}, lo, hi) {
			out = append(out, undecidedRange{part, r.since})
		}
	}
	return out
}

func (m *marks) undecided(k Key) undecidedRanges {
	s, _ := m.suspicion(k)
	return s.undecided
}

// SuspectHoles returns the holes in the suspect extents of a chunk, and the parts of those extents in which
// damage may hide further holes.
func SuspectHoles(d *Disk, k Key) (holes, hidden []Region, err error) {
	suspect := d.SuspectRanges(k)
	c, err := d.get(k)
	if HeaderDamaged(err) {
		return nil, suspect, nil
	} else if err != nil {
		return nil, nil, err
	}
	defer d.handles.release(c)
	if c.state.Load() != opened {
		return suspect, nil, nil
	}
	known := d.catalog.about(k)
	for page := range c.pageCount() {
		lo, hi := c.pageSpan(page)
		for _, r := range Clip(suspect, lo, min(hi, c.hdr.size)) {
			first, end := int(r.Off/block), int((r.Off+r.Len)/block)
			regs, err := d.records(c, first/perRegion, (end-1)/perRegion, nil)
			for b := first; b < end; b++ {
				// A repair takes a damaged record for blank if the catalog does not list it.
				if i := (b - first) / perRegion; err != nil || regs[i].epoch == unknownEpoch && !known.mayHave(b/perRegion) {
					hidden = addRegion(hidden, uint32(b)*block, block)
				} else if regs[i].state(b%perRegion) == Absent {
					holes = addRegion(holes, uint32(b)*block, block)
				}
			}
		}
	}
	return holes, hidden, nil
}

// MarkUndecided durably adds undecided ranges to a chunk. They must be in order. since is the epoch of the power loss.
func MarkUndecided(d *Disk, k Key, listed []Region, since ashlar.Epoch, awaited []ashlar.DiskID) error {
	var ranges []Region
	for _, r := range listed {
		ranges = addRegion(ranges, r.Off, r.Len)
	}
	if len(ranges) == 0 {
		return nil
	}
	if len(ranges) > undecidedMax {
		from, last := ranges[undecidedMax-1].Off, ranges[len(ranges)-1]
		ranges = append(ranges[:undecidedMax-1], Region{from, last.Off + last.Len - from})
	}
	c := d.handles.acquire(k)
	defer d.handles.release(c)
	c.wmu.Lock()
	defer c.wmu.Unlock()
	var added undecidedRanges
	have := d.marks.undecided(k)
	for _, r := range ranges {
		for _, part := range blocksWhere(int(r.Off/block), int((r.Off+r.Len)/block), func(b int) bool { return have.find(b) < 0 }) {
			added = append(added, undecidedRange{part, since})
		}
	}
	if ok, err := d.marks.haveSpace(d, 2*len(added)); !ok { // a change of the mark repeats its records
		return cmp.Or(err, error(ashlar.E("record lost blocks of", ashlar.NoSpace, k.String(), errors.New("the disk is full; free some space on it"))))
	}
	if err := d.unresolved.Add(k, awaited); err != nil || added == nil {
		return err
	}
	ticket := d.marks.suspect(k, suspicion{undecided: added})
	c.earlierHoles = nil
	c.mu.Lock()
	for page, p := range c.pages {
		if p != nil && c.state.Load() == opened {
			c.loseUndecided(p, page, added)
		}
	}
	c.mu.Unlock()
	return d.marks.j.wait(ticket)
}

// pageSpan returns the data that a page of records describes. The last page extends to the largest chunk size.
func (c *chunk) pageSpan(page int) (lo, hi uint32) {
	first, n, _ := pageRegions(page)
	if first+n >= c.regions() {
		n = regionsMost - first
	}
	return uint32(first) * ashlar.RegionSize, uint32(first+n) * ashlar.RegionSize
}

// loseUndecided makes the undecided holes of a page unresolved in memory. They count as torn, so that the
// replicas of the power loss stay current (I-16).
func (c *chunk) loseUndecided(p *metaPage, page int, all undecidedRanges) {
	for _, u := range all.clip(c.pageSpan(page)) {
		p.undecided, p.stale = true, true
		for b := int(u.Off / block); b < int(min(u.Off+u.Len, c.hdr.size)/block); b++ {
			_, slot := metaPageOf(b / perRegion)
			r, i := *p.regions.at(slot), b%perRegion
			if r.state(i) != Absent {
				r.distrustHole(c, b)
				p.regions.set(slot, r)
				continue
			}
			if r.hasLost() {
				r.since = cmp.Or(r.since, r.epoch)
			}
			r.set(i, Lost, noData)
			r.torn |= 1 << i
			r.version, r.epoch, r.since = max(r.version, 1), max(r.epoch, u.since), max(r.since, u.since)
			p.regions.set(slot, r)
		}
	}
}

// distrustHole changes the damaged record of an undecided block that is a hole in the file. An outdated
// replica would otherwise confirm that hole (I-15).
func (r *region) distrustHole(c *chunk, b int) {
	if i := b % perRegion; r.state(i) == Lost && r.sums[i] == badRecord && c.unallocated(b) {
		r.sums[i] = noData
	}
}

// clearUndecided durably takes a page that storeLost has written out of the undecided ranges. Later holes
// in that page are real. c.wmu must be held.
func (c *chunk) clearUndecided(d *Disk, page int) error {
	if err := c.f.Sync(); err != nil {
		return d.lose(err)
	}
	first, n, _ := pageRegions(page)
	regs := c.pages[page].regions.appendTo(nil, 0, min(n, c.regions()-first))
	if err := d.unresolved.addOutdated(c.key, outdatedIn(first, regs)); err != nil {
		return err
	}
	c.pages[page].undecided = false
	lo, hi := c.pageSpan(page)
	return d.marks.removeUndecided(c.key, lo, hi)
}

// removeUndecided durably takes [lo, hi) out of a chunk's undecided ranges.
func (m *marks) removeUndecided(k Key, lo, hi uint32) error {
	m.mu.Lock()
	if s := m.suspects[k.Group][k]; len(s.undecided) > 0 {
		s.undecided = slices.Concat(s.undecided.clip(0, lo), s.undecided.clip(hi, ashlar.ChunkSizeMax))
		m.replaceSuspicion(k, s)
	}
	m.mu.Unlock()
	return m.j.waitAll()
}
