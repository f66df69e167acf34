package chunkstore

import (
	"cmp"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// scratch is the memory of one operation.
type scratch struct {
	regs   []region
	buf    []byte
	edit   edit
	view   view
	strict bool      // for view
	use    stripeUse // likewise
}

var scratches = sync.Pool{New: func() any { return new(scratch) }}

func (s *scratch) bytes(n int) []byte {
	if cap(s.buf) < n {
		s.buf = make([]byte, n)
	}
	return s.buf[:n]
}

func (s *scratch) put() {
	s.regs = s.regs[:0]
	s.edit, s.view, s.strict, s.use = edit{}, view{}, false, readStripe
	scratches.Put(s)
}

// edit is a range of blocks of a chunk being changed and the records of the
// regions they are in.
type edit struct {
	c      *chunk
	b0, b1 int // blocks
	r0     int // first region
	regs   []region
	epoch  ashlar.Epoch
	how    change
	end    uint64 // of what is written, or where it is cut, in the chunk
	s      *scratch
	// repair says that the edit restores damaged blocks, and does not change the content.
	repair bool
	// sameLost says that the unresolved blocks of the range were so before, and stand for the same content.
	sameLost bool
	// marked says that prepare was called. Otherwise the edit only relabels records.
	marked bool
	// relocation says that only the cold blocks change, so the records keep their epochs.
	relocation bool
	// cold counts the cold blocks in the stored records. replacesCold says that the edit writes the bytes of one.
	cold         int
	replacesCold bool
	// modified is the time of the write that a merge moves, or 0 for the present.
	modified uint64

	// forced says that the edit continues past damaged blocks. lost lists them.
	forced bool
	lost   []int
	// below is the chunk that shows where this one is absent, if stacked.
	below   Key
	stacked bool
}

// edit begins a change of [off, off+n). c.wmu must be held.
func (d *Disk) edit(c *chunk, off, n uint32, epoch ashlar.Epoch) (*edit, error) {
	e, err := d.editRecords(c, off, n, epoch)
	if err != nil || !e.stale() {
		return e, err
	}
	if err := d.harden(e); err != nil {
		e.s.put()
		return nil, err
	}
	return e, nil
}

// editRecords is edit for who leaves the data as it is.
func (d *Disk) editRecords(c *chunk, off, n uint32, epoch ashlar.Epoch) (*edit, error) {
	s := scratches.Get().(*scratch)
	e := &s.edit
	*e = edit{c: c, b0: int(off / block), b1: int((uint64(off) + uint64(n) + block - 1) / block), epoch: epoch, s: s}
	e.below, e.stacked = d.under(c.key)
	e.r0 = e.b0 / perRegion
	last := (e.b1 - 1) / perRegion
	if c.state.Load() != opened {
		for range last - e.r0 + 1 {
			e.s.regs = append(e.s.regs, region{})
		}
		e.regs = e.s.regs
		return e, nil
	}
	regs, err := d.records(c, e.r0, last, e.s.regs)
	if err != nil {
		e.s.put()
		return nil, err
	}
	e.s.regs, e.regs, e.cold = regs, regs, coldBlocks(regs)
	return e, nil
}

func (e *edit) state(b int) State { return e.regs[b/perRegion-e.r0].state(b % perRegion) }
func (e *edit) sum(b int) uint32  { return e.regs[b/perRegion-e.r0].sums[b%perRegion] }

// pages returns the first and the last page of the edit's records.
func (e *edit) pages() (first, last int) {
	first, _ = metaPageOf(e.r0)
	last, _ = metaPageOf(e.r0 + len(e.regs) - 1)
	return first, last
}

// meetsLostRecords reports whether the edit's pages have damaged records that no repair has seen. They must be cached.
func (e *edit) meetsLostRecords() bool {
	first, last := e.pages()
	for _, p := range e.c.pages[first : last+1] {
		if !p.damaged {
			continue
		}
		for _, r := range p.regions.written() {
			if r.epoch == unknownEpoch {
				return true
			}
		}
	}
	return false
}

// setData records that a block has the content p, whose CRC-32C is sum.
func (e *edit) setData(b int, sum uint32, p []byte) {
	e.set(b, Data, sum)
	e.regs[b/perRegion-e.r0].hashes[b%perRegion] = hashOf(p)
}

// set changes the record of a block.
func (e *edit) set(b int, s State, sum uint32) {
	r, bit := &e.regs[b/perRegion-e.r0], uint16(1)<<(b%perRegion)
	if s != Data {
		if s != Lost {
			sum = 0
		}
		r.fresh &^= bit
	} else if e.stacked && e.state(b) == Absent {
		r.fresh |= bit
	}
	e.replacesCold = e.replacesCold || s == Data && r.cold&bit != 0
	if r.fresh&bit != 0 {
		e.c.noteFresh(b/perRegion, bit)
	}
	r.set(b%perRegion, s, sum)
}

// hasLost reports whether a block of the range is unresolved.
func (e *edit) hasLost() bool {
	for b := e.b0; b < e.b1; b++ {
		if e.state(b) == Lost {
			return true
		}
	}
	return len(e.lost) > 0
}

// missing counts the blocks of the range that hold no data yet.
func (e *edit) missing() (n uint64) {
	for b := e.b0; b < e.b1; b++ {
		if e.state(b) != Data || e.isCold(b) {
			n++
		}
	}
	return n
}

func (c *chunk) at(b int) int64 { return dataOff(c.hdr.size) + int64(b)*block }

// prepare durably marks the blocks of an edit (I-8), and gives the chunk a file. c.wmu
// must be held.
// What a writer says of the file replaces what the header said.
func (d *Disk) prepare(e *edit, size uint32, origin *wire.Origin) error {
	c := e.c
	e.marked = true
	x := extentsOf(uint32(e.b0)*block, uint32(e.b1-e.b0)*block)
	if !c.marked.contains(x) && e.mayRepeat(d.catalog, size) {
		d.unsynced.noteRecent(c.key, x)
	}
	if err := e.recordTorn(d, x); err != nil {
		return err
	}
	err := d.marks.cover(c, x, c.f == nil)
	if err == nil {
		first, last := e.pages()
		err = d.catalog.clearBeforeChange(c, first, last)
	}
	if err != nil || c.state.Load() != absent {
		if err == nil && origin != nil {
			c.restate(origin)
		}
		return err
	}
	if c.f == nil {
		c.f, c.entry, err = d.createFile(c.key)
	} else { // left without a header by a crash: begin again
		err = c.f.Truncate(0)
	}
	if err != nil {
		return d.ioErr("create", c.key, err)
	}
	hdr := newHeader(d, c.key, size, e.epoch)
	c.mu.Lock()
	c.hdr = hdr
	if origin != nil {
		c.hdr.origin = *origin
		c.hdr.origin.Hint = origin.Hint[max(0, len(origin.Hint)-HintMax):]
	}
	c.pages = make([]*metaPage, c.pageCount())
	c.pages[0] = &metaPage{}
	c.mu.Unlock()
	c.ref.Store(nil)
	c.headless = true
	d.unborn.Delete(c.key)
	d.handles.pages.Add(1)
	c.state.Store(opened)
	return nil
}

// commit writes the records of an edit, and the header if this is the
// chunk's first change or its first in this epoch, or its file has another
// name. The header is never newer
// than needed: it goes first, or in the same write. c.wmu must be held.
func (d *Disk) commit(e *edit) error {
	c := e.c
	if e.replacesCold { // a torn write would leave a hole in the place of the old bytes (I-8)
		if err := syncFile(d, c.f); err != nil {
			return err
		}
		e.replacesCold = false
	}
	for _, b := range e.lost {
		e.setUnresolved(b, wire.Block{})
	}
	for i := range e.regs {
		if e.relocation {
			e.regs[i].version++
			continue
		}
		if e.regs[i].epoch == unknownEpoch {
			if err := d.catalog.clearSuperseded(c.key); err != nil {
				return err
			}
			e.regs[i].version += versionsAfterLoss
		}
		e.regs[i].epoch = e.epoch
		// Later writes to the region must not make its lost blocks look newer (I-16).
		e.regs[i].since = cmp.Or(e.regs[i].since, e.epoch)
		e.regs[i].setAge(e.regs[i].age()) // as it is stored
		e.regs[i].end = e.regionEnd(i)
		e.regs[i].version = max(1, e.regs[i].version+1)
	}
	if err := d.unresolved.addOutdated(c.key, outdatedIn(e.r0, e.regs)); err != nil {
		return err
	}
	end := e.r0 + len(e.regs)
	from := e.r0
	d.fillPages(c, e.r0, end)
	e.startVersions(d)
	if !e.repair && e.meetsLostRecords() {
		defer d.rot.rewritten.Store(true)
	}
	if err := d.storeLost(c, e.r0, end); err != nil {
		return err
	}
	if c.hdr.changed < e.epoch {
		if err := d.catalog.changing(c.key, e.epoch, false); err != nil {
			return err
		}
	}
	hdr := c.hdr
	fresh := c.headless || c.restated || hdr.changed < e.epoch
	hdr.changed = max(hdr.changed, e.epoch)
	var b []byte
	switch {
	case fresh && e.r0 < firstPage:
		b = e.s.bytes(int(recordOff(end)))
		hdr.encode(b)
		c.pages[0].encode(b[recordsOff:recordOff(e.r0)], c.salt, 0)
		from = 0
	case fresh:
		b = e.s.bytes(recordsOff)
		hdr.encode(b)
		if err := c.writeAt(d, b, 0); err != nil {
			return d.ioErr("write header of", c.key, err)
		}
		fallthrough
	default:
		b = e.s.bytes(len(e.regs) * recordSize)
	}
	at := recordOff(from)
	recs := b
	if from != e.r0 || fresh && e.r0 < firstPage {
		recs, at = b[recordOff(e.r0):], 0
	}
	for i := range e.regs {
		e.regs[i].encode(recs[i*recordSize:], c.salt, e.r0+i)
	}
	if err := d.catalog.beginRecords(e); err != nil {
		return err
	}
	if err := c.writeAt(d, b, at); err != nil {
		d.catalog.abortRecords(c)
		return d.ioErr("write records of", c.key, err)
	}
	c.headless, c.restated = false, false
	c.commits++
	c.mu.Lock()
	c.hdr.changed = hdr.changed
	c.cache(e.r0, e.regs)
	c.mu.Unlock()
	if e.how != kept && d.rot.known.Load() != 0 {
		for _, r := range blocksWhere(e.b0, e.b1, func(b int) bool { return e.state(b) != Lost }) {
			d.sound(c.key, int(r.Off/block), int((r.Off+r.Len)/block))
		}
	}
	return d.noteWritten(e)
}

// fillPages makes the pages of records [first, end) cached, before they are
// written: a reader that reads them meanwhile keeps ours. One that is not
// cached yet is of a chunk made just now, and empty.
func (d *Disk) fillPages(c *chunk, first, end int) {
	lo, _ := metaPageOf(first)
	hi, _ := metaPageOf(end - 1)
	c.mu.Lock()
	defer c.mu.Unlock()
	for p := lo; p <= hi; p++ {
		if c.pages[p] == nil {
			c.pages[p] = &metaPage{}
			d.handles.pages.Add(1)
		}
	}
}

// cache puts records where readers find them. c.mu must be held; pages that
// are not cached need nothing.
func (c *chunk) cache(first int, regs []region) {
	for i := range regs {
		page, slot := metaPageOf(first + i)
		if p := c.pages[page]; p != nil {
			p.regions.set(slot, regs[i])
		}
	}
}
