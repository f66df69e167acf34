package chunkstore

import (
	"bytes"
	"errors"
	"io"
	"math/bits"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// metaPage is a page of region records.
type metaPage struct {
	regions pageRecords
	// damaged says that records were unusable when the page was read. stale says that the
	// file still has records that look valid, and are Lost here. chunk.wmu guards stale.
	damaged, stale bool
	// undecided says that the page overlaps an undecided range. chunk.wmu guards it.
	undecided bool
}

func (c *chunk) regions() int { return int(c.hdr.size / ashlar.RegionSize) }

func (c *chunk) pageCount() int {
	p, _ := metaPageOf(c.regions() - 1)
	return p + 1
}

// hasLost reports whether a cached page has unresolved blocks. c.wmu must be held.
func (c *chunk) hasLost(page int) bool { return c.pages[page].regions.lost != 0 }

// decodePage reads the records in a page of the file, and checks them against the bounds
// that the catalog had before the page was read.
func (c *chunk) decodePage(d *Disk, page int, b []byte, known knowledge) (p *metaPage) {
	confirmPage(c.f, page, b, func() bool { p = c.checkPage(d, page, b, known); return !p.damaged })
	return p
}

// confirmPage reads a page of a chunk file into b again, until valid accepts b or two reads agree. One wrong
// read would otherwise lose intact blocks, because their records are later stored as Lost (I-16).
func confirmPage(f io.ReaderAt, page int, b []byte, valid func() bool) {
	for reads := 0; !valid() && reads < badSectorReads; reads++ {
		again, err := readPages(io.NewSectionReader(f, int64(page)*pageSize, pageSize), make([]byte, pageSize))
		if err != nil {
			continue
		}
		if bytes.Equal(again, b[:pageSize]) {
			return
		}
		copy(b, again)
	}
}

// checkPage is decodePage without further reads.
func (c *chunk) checkPage(d *Disk, page int, b []byte, known knowledge) *metaPage {
	p, bound := &metaPage{}, boundOf(known.bounds, page)
	sound := p.decode(b, page, c.regions(), c.salt)
	blank := bound.written &^ p.tally().written
	if unlisted := p.tally().written &^ bound.written; known.exact && c.isFromEarlierFile(d, p, page, unlisted) {
		p.loseAll(bound)
	}
	p.damaged = !p.enforce(bound, sound) || !sound
	// Data under a blank record shows that records were lost, and that the file is not an older one.
	first, _, _ := pageRegions(page)
	for ; blank != 0; blank &= blank - 1 {
		if hasDataAt(c.f, c.at((first+bits.TrailingZeros32(blank))*perRegion)) {
			for i, r := range p.regions.written() {
				p.regions.set(i, lostRegion(r.version, badRecord))
			}
			break
		}
	}
	c.loseUnsurveyed(p, page)
	return p
}

// isFromEarlierFile reports whether one of a page's unlisted records describes data that the file lacks. Its sector
// is then from a file that a truncation has removed. A repair would restore that file's data by the fingerprints (I-15).
func (c *chunk) isFromEarlierFile(d *Disk, p *metaPage, page int, unlisted uint32) bool {
	first, _, _ := pageRegions(page)
	for ; unlisted != 0; unlisted &= unlisted - 1 {
		slot := bits.TrailingZeros32(unlisted)
		if r := p.regions.at(slot); r.states&dataBits == 0 || r.hasLost() || r.cold != 0 {
			continue
		}
		at := c.at((first + slot) * perRegion)
		if found, err := findDataAt(c.f, at); err == nil && !found && !endsIn(c.f, at, ashlar.RegionSize) {
			return !awaitsResurvey(d, c.key.Group)
		}
	}
	return false
}

// noteDamage counts a damaged page as one damaged block, however many blocks it describes.
func (d *Disk) noteDamage(c *chunk, p *metaPage) {
	if p.damaged {
		d.spoilt(c, Region{headerBlock * block, block})
		d.rot.emptied(c.key)
	}
}

// encode fills b with the first records of a page that begins at region first.
func (p *metaPage) encode(b []byte, salt uint32, first int) {
	clear(b)
	for i := range len(b) / recordSize {
		if r := p.regions.at(i); r.version != 0 {
			r.encode(b[i*recordSize:], salt, first+i)
		}
	}
}

// decode reads the records in a page of the file of a chunk with so many regions, and tells whether
// all are sound.
func (p *metaPage) decode(b []byte, page, regions int, salt uint32) (sound bool) {
	first, n, at := pageRegions(page)
	return p.regions.decode(b[at:][:max(0, min(n, regions-first))*recordSize], salt, first)
}

// page returns a page of records, reading it if it is not cached.
func (d *Disk) page(c *chunk, page int) (*metaPage, error) {
	c.mu.RLock()
	p := c.pages[page]
	c.mu.RUnlock()
	if p != nil {
		return p, nil
	}
	known := d.catalog.about(c.key)
	s := scratches.Get().(*scratch)
	defer s.put()
	b := s.bytes(pageSize)
	clear(b)
	if _, err := c.f.ReadAt(b, int64(page)*pageSize); err != nil && !errors.Is(err, io.EOF) {
		first, n, _ := pageRegions(page)
		d.spoilt(c, Region{uint32(first) * ashlar.RegionSize, block}) // it is one block of the disk
		return nil, ashlar.E("read records of", ashlar.Corrupt, c.key.String(),
			&Damage{Key: c.key, Regions: []Region{{uint32(first) * ashlar.RegionSize, uint32(n) * ashlar.RegionSize}}, Unreadable: true, Err: err})
	}
	p = c.decodePage(d, page, b, known)
	c.mu.Lock()
	defer c.mu.Unlock()
	// A writer may have read the page and changed it meanwhile: then what was
	// read here is old, or torn.
	if c.pages[page] == nil {
		c.loseUndecided(p, page, d.marks.undecided(c.key))
		c.pages[page] = p
		d.handles.pages.Add(1)
		d.noteDamage(c, p)
	}
	return c.pages[page], nil
}

// LostRecords returns the regions with damaged records that no repair has seen. It looks at the pages of
// records that describe [off, off+n). It fails only if a damaged header hides them. The caller's next step
// meets any other error again.
func LostRecords(d *Disk, k Key, off, n uint32) (lost []Region, err error) {
	c, err := d.get(k)
	if err != nil {
		if !HeaderDamaged(err) {
			err = nil
		}
		return nil, err
	}
	defer d.handles.release(c)
	lo, _ := metaPageOf(int(off / ashlar.RegionSize))
	hi, _ := metaPageOf(int((off + max(n, 1) - 1) / ashlar.RegionSize))
	for page := lo; c.state.Load() == opened && page <= hi && page < c.pageCount(); page++ {
		p, err := d.page(c, page)
		if err != nil || !p.damaged {
			continue
		}
		first, _, _ := pageRegions(page)
		c.mu.RLock()
		for i, r := range p.regions.written() {
			if r.epoch == unknownEpoch {
				lost = addRegion(lost, uint32(first+i)*ashlar.RegionSize, ashlar.RegionSize)
			}
		}
		c.mu.RUnlock()
	}
	return lost, nil
}

// hasRecords tells whether the records of regions [first, last] are cached.
func (c *chunk) hasRecords(first, last int) bool {
	lo, _ := metaPageOf(first)
	hi, _ := metaPageOf(last)
	c.mu.RLock()
	defer c.mu.RUnlock()
	for p := lo; p <= hi; p++ {
		if c.pages[p] == nil {
			return false
		}
	}
	return true
}

// records copies the records of regions [first, last] to out.
func (d *Disk) records(c *chunk, first, last int, out []region) ([]region, error) {
	for r := first; r <= last; {
		page, slot := metaPageOf(r)
		p, err := d.page(c, page)
		if err != nil {
			return nil, err
		}
		n := perPage
		if page == 0 {
			n = firstPage
		}
		n = min(n-slot, last-r+1)
		c.mu.RLock()
		out = p.regions.appendTo(out, slot, n)
		lost := p.regions.lost != 0
		c.mu.RUnlock()
		for i := 0; lost && i < n; i++ {
			d.unresolved.distrustOutdated(c.key, r+i, &out[len(out)-n+i])
		}
		r += n
	}
	return out, nil
}

// everyRecord returns the records of all regions. It reads the pages at one go
// and keeps none: most pages of a small file's chunk are a hole.
func (d *Disk) everyRecord(c *chunk) ([]region, error) {
	known := d.catalog.about(c.key)
	s := scratches.Get().(*scratch)
	defer s.put()
	b, err := readPages(c.f, s.bytes(c.pageCount()*pageSize))
	if err != nil {
		return d.records(c, 0, c.regions()-1, nil) // says which page it is
	}
	out := make([]region, c.regions())
	c.mu.RLock()
	defer c.mu.RUnlock()
	undecided := d.marks.undecided(c.key)
	for page, p := range c.pages { // what was read may be torn by a writer, who keeps the page
		if p == nil {
			raw := b[page*pageSize : (page+1)*pageSize]
			if boundOf(known.bounds, page).written != 0 || c.unsurveyed != nil || len(undecided) > 0 || !bytes.Equal(raw, emptyPage[:]) {
				p = c.decodePage(d, page, raw, known)
				c.loseUndecided(p, page, undecided)
				d.noteDamage(c, p)
			}
		}
		if first, n, _ := pageRegions(page); p != nil {
			for i := range min(n, len(out)-first) {
				out[first+i] = *p.regions.at(i)
			}
		}
	}
	return out, nil
}

var emptyPage [pageSize]byte

// pageRegions returns the first region of a page, how many fit, and where in
// the page their records begin.
func pageRegions(page int) (first, n, at int) {
	if page == 0 {
		return 0, firstPage, recordsOff
	}
	return firstPage + (page-1)*perPage, perPage, 0
}

// recheck closes a chunk whose file differs from the header and records in memory, so that the
// next use finds the damage. Otherwise a scrub would miss damage to a chunk that stays open.
func (d *Disk) recheck(k Key) error {
	c := d.handles.acquireNow(k)
	if c == nil {
		return nil
	}
	defer d.handles.release(c)
	c.wmu.Lock()
	defer c.wmu.Unlock()
	if c.state.Load() != opened || c.headless || d.matchesFile(c) {
		return nil
	}
	if d.markMissing(k) {
		d.audit.noticed.Add(1)
	}
	if c.isUnlinked(d) { // the descriptor may be the last copy (I-16)
		_, _ = c.restoreIfUnlinked(d) // RestoreUnlinked repeats and reports a failed copy
		return d.Failed()
	}
	if c.dirty { // as before every closing: handles.leave
		if err := c.f.Flush(); err != nil {
			return d.lose(err)
		}
	}
	d.handles.evictIfSole(c)
	return nil
}

// matchesFile reports whether the file with a chunk's name has its header and its cached records.
// c.wmu must be held.
func (d *Disk) matchesFile(c *chunk) bool {
	f, err := d.fs.Open(d.chunkPath(c.key))
	if err != nil {
		return false
	}
	defer f.Close()
	c.mu.RLock()
	pages := slices.Clone(c.pages)
	c.mu.RUnlock()
	b := make([]byte, pageSize)
	for page, cached := range pages {
		if cached == nil {
			continue
		}
		clear(b)
		if _, err := f.ReadAt(b, int64(page)*pageSize); err != nil && !errors.Is(err, io.EOF) {
			return false
		}
		if page == 0 {
			if h, err := decodeChunkHeader(b, d.id.cluster, ""); err != nil || h.key != c.hdr.key {
				return false
			}
		}
		var stored metaPage
		stored.decode(b, page, c.regions(), c.salt)
		for i := range perPage {
			if r := cached.regions.at(i); r.states != allLost && *r != *stored.regions.at(i) {
				return false
			}
		}
	}
	return true
}

// replaceUnreadablePages gives up the pages of a range's records that the disk cannot read. The next
// commit rewrites them, which makes a drive remap a bad sector. c.wmu must be held.
func (c *chunk) replaceUnreadablePages(d *Disk, off, n uint32) {
	lo, _ := metaPageOf(int(off / ashlar.RegionSize))
	hi, _ := metaPageOf(int((off + n - 1) / ashlar.RegionSize))
	for page := lo; page <= hi; page++ {
		if _, err := d.page(c, page); err == nil || !errors.Is(readPage(c.f, page, make([]byte, pageSize)), errBadSector) {
			continue
		}
		p := &metaPage{damaged: true, stale: true}
		first, n, _ := pageRegions(page)
		for i := range min(n, c.regions()-first) {
			p.regions.set(i, lostRegion(1, badRecord))
		}
		p.enforce(boundOf(d.catalog.about(c.key).bounds, page), false)
		c.mu.Lock()
		if c.pages[page] == nil {
			c.loseUndecided(p, page, d.marks.undecided(c.key))
			c.pages[page] = p
			d.handles.pages.Add(1)
			d.noteDamage(c, p)
		}
		c.mu.Unlock()
	}
}

// KeepOpen keeps a chunk's cached records until release is called, even if the cache is full.
func KeepOpen(d *Disk, k Key) (release func()) {
	c := d.handles.acquire(k)
	return func() { d.handles.release(c) }
}

// ReplaceBadSector makes an unreadable page count as a page of damaged records, unless the error may pass.
// The caller must use KeepOpen, and then repair the page's blocks, which rewrites it.
func ReplaceBadSector(d *Disk, page *Damage) error {
	c, err := d.lockForWrite(page.Key)
	if err != nil {
		return err
	}
	defer d.unlock(c)
	if off := page.Regions[0].Off; c.state.Load() == opened && off < c.hdr.size {
		c.replaceUnreadablePages(d, off, block)
	}
	return nil
}

// readPage reads a page of a chunk file. It distinguishes a bad sector from errors that may pass.
func readPage(f vfs.File, page int, p []byte) error {
	read := func(off int64) error {
		_, err := readPages(io.NewSectionReader(f, off, pageSize), p)
		return err
	}
	at := int64(page) * pageSize
	control := func() bool { // bad sectors are often adjacent
		if read(at+dataAlign) == nil || read(at+2*dataAlign) == nil {
			return true
		}
		size, err := f.Size()
		return err == nil && size > at+2*dataAlign+pageSize && read(size-pageSize) == nil
	}
	return reread(func() error { return read(at) }, control)
}

// readableRecords is allRecords in which an unreadable page has damaged records.
func readableRecords(d *Disk, k Key) ([]region, error) {
	regs, err := d.allRecords(k)
	if ashlar.KindOf(err) != ashlar.Corrupt {
		return regs, err
	}
	c, err := d.get(k)
	if err != nil {
		return nil, err
	}
	defer d.handles.release(c)
	for page := 0; c.state.Load() == opened && page < c.pageCount(); page++ {
		first, n, _ := pageRegions(page)
		n = min(n, c.regions()-first)
		some, err := d.records(c, first, first+n-1, nil)
		if err != nil {
			some = slices.Repeat([]region{lostRegion(1, badRecord)}, n)
		}
		regs = append(regs, some...)
	}
	return regs, nil
}
