package chunkstore

// tally summarizes one page of region records. written and versions only grow while the chunk exists,
// so the tally of any earlier moment is a lower bound for the page.
type tally struct {
	written  uint32 // a bit for each record that is not blank
	versions uint32 // sum of the records' versions, modulo 2^32
	blocks   uint16 // number of blocks that have data; it is no bound
}

func blocksOf(pages []tally) (n uint64) {
	for _, t := range pages {
		n += uint64(t.blocks)
	}
	return n
}

// pageRange returns those of n pages from first on that bounds has.
func pageRange(bounds []tally, first, n int) []tally {
	return bounds[min(first, len(bounds)):min(first+n, len(bounds))]
}

// shortfall returns how many writes of records t lacks to reach a bound.
func (t tally) shortfall(bound tally) uint32 {
	if n := bound.versions - t.versions; bound.written != 0 && int32(n) > 0 {
		return n
	}
	return 0
}

// raised raises the bounds of the pages from first on, and returns all bounds.
func raised(bounds []tally, first int, pages []tally) []tally {
	for i, t := range pages {
		if t.written == 0 {
			continue
		}
		if n := first + i + 1 - len(bounds); n > 0 {
			bounds = append(bounds, make([]tally, n)...)
		}
		b := &bounds[first+i]
		*b = tally{written: b.written | t.written, versions: t.versions + t.shortfall(*b), blocks: t.blocks}
	}
	return bounds
}

// boundOf returns the bound of a page.
func boundOf(bounds []tally, page int) tally {
	if page < len(bounds) {
		return bounds[page]
	}
	return tally{}
}

// dataBits selects the bit of each block's state that Data and Lost have.
const dataBits = 0x55555555

func (p *metaPage) tally() tally { return p.regions.tally }

// enforce compares a page that was just read with its bound, and reports whether it meets it.
// sound says that every record matched its checksum.
//
// A record with a wrong checksum explains a shortfall, and is Lost already. Otherwise a sector
// was zeroed or is stale. The bound does not tell which records are old, so all become Lost.
func (p *metaPage) enforce(bound tally, sound bool) bool {
	found := p.tally()
	if bound.written&^found.written != 0 || sound && found.shortfall(bound) > 0 {
		p.loseAll(bound)
	}
	// The page must meet its bound once the lost records are written again.
	for i, r := range p.regions.written() {
		if r.states == allLost {
			raised := *r
			raised.version += p.tally().shortfall(bound)
			p.regions.set(i, raised)
			break
		}
	}
	return !p.stale
}

// loseAll makes the records Lost that the page has, or that its bound lists.
func (p *metaPage) loseAll(bound tally) {
	p.stale = true
	written := bound.written | p.tally().written
	for i := range perPage {
		if written>>i&1 != 0 {
			p.regions.set(i, lostRegion(max(1, p.regions.at(i).version), noData))
		}
	}
}

// storeLost writes the stale pages among those of regions [first, end), with their records as
// Lost. Later writes raise the page above its bound, and its old records must not become
// valid then. c.wmu must be held.
func (d *Disk) storeLost(c *chunk, first, end int) error {
	lo, _ := metaPageOf(first)
	hi, _ := metaPageOf(end - 1)
	for page := lo; page <= hi; page++ {
		p := c.pages[page]
		if !p.stale {
			continue
		}
		start, n, _ := pageRegions(page)
		b := make([]byte, n*recordSize) // all of the page, which may be unreadable
		p.encode(b, c.salt, start)
		if err := c.writeAt(d, b, recordOff(start)); err != nil {
			return d.ioErr("write records of", c.key, err)
		}
		if p.stale = false; p.undecided {
			if err := c.clearUndecided(d, page); err != nil {
				return err
			}
		}
	}
	return nil
}

// A page's versions start versionsPerGeneration higher in each generation of its layer. The start repeats after
// generationCycle generations, so that it stays far below half the range of a sum.
const (
	versionsPerGeneration = 1 << 20
	generationCycle       = 1 << 10
)

// versionsAfterLoss are skipped when a damaged record is replaced. A rebuilt catalog does not know how far that
// record had counted, and its older sector must not meet the new bound (I-15).
const versionsAfterLoss = versionsPerGeneration / (2 * perPage)

// startVersions raises the version of an edit's first record in each blank page. A truncation may have removed
// an earlier file of the chunk, and a restored copy of that file must not meet the bounds (I-15).
func (e *edit) startVersions(d *Disk) {
	lo, hi := e.pages()
	for page := lo; page <= hi; page++ {
		if e.c.pages[page].tally().written != 0 {
			continue
		}
		first, _, _ := pageRegions(page)
		gen := d.Generation(e.c.key.Group, e.c.key.Layer)
		e.regs[max(first-e.r0, 0)].version += uint32((gen-1)%generationCycle) * versionsPerGeneration
	}
}

// noteWritten raises the bounds of the pages that an edit has written. c.wmu must be held.
func (d *Disk) noteWritten(e *edit) error {
	lo, hi := e.pages()
	var buf [2]tally
	pages := buf[:0]
	for page := lo; page <= hi; page++ {
		pages = append(pages, e.c.pages[page].tally())
	}
	if !d.modified.Load() {
		d.modified.Store(true)
	}
	epoch := e.epoch
	if e.repair {
		epoch = 0
	}
	flush := d.catalog.wrote(e, lo, pages, epoch, !e.marked, e.sameLost || (e.repair || e.how != imported) && !e.hasLost())
	if e.cold = coldBlocks(e.regs); flush { // a fold commits its edit twice
		return d.catalog.flush()
	}
	return nil
}
