package chunkstore

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A survey completes a chunk's row in the catalog from its file.

// surveyOrDefer surveys a chunk that is being opened. After a failure, the readable pages stay usable (I-17),
// and each is searched for zeroed records when it is read (I-11). c.wmu must be held.
func (c *chunk) surveyOrDefer(d *Disk, partial, unread bool) {
	clean := !d.unsynced.has(c.key) && !d.IsSuspect(c.key)
	c.unsurveyed = nil
	if err := d.survey(c, partial, unread); err == nil || !partial {
		return
	}
	if !clean && !d.IsSuspect(c.key) {
		d.unexplained.Store(c.key, true)
	}
	if !clean && !unread { // a crash can leave data under a blank record
		return
	}
	_ = d.catalog.deferSurvey(c.entry) // an error has failed the disk
	size, err := c.f.Size()
	c.unsurveyed = make([]bool, c.regions())
	ref := c.reference(d)
	for i := range c.unsurveyed {
		c.unsurveyed[i] = (err != nil || c.at(i*perRegion) < size || ref.wasReleased(i)) && (clean || !d.wasInterrupted(c.key, i))
	}
}

// loseUnsurveyed makes the unsurveyed blank records of a page Lost, unless their regions read as zeros.
func (c *chunk) loseUnsurveyed(p *metaPage, page int) {
	first, n, _ := pageRegions(page)
	for i := range min(n, len(c.unsurveyed)-first) {
		if !c.unsurveyed[first+i] || p.regions.at(i).version != 0 {
			continue
		}
		at := c.at((first + i) * perRegion)
		ref := cmp.Or(c.ref.Load(), noReference) // surveyOrDefer has loaded it
		if found, err := findDataAt(c.f, at); found || err != nil || ref.wasReleased(first+i) || endsIn(c.f, at, ashlar.RegionSize) {
			p.regions.set(i, lostRegion(1, badRecord))
			p.damaged, p.stale = true, true
		}
	}
}

// survey takes the bounds of a chunk from its file. It is for chunks that were written by an
// older release, or just before a crash. partial says that the catalog's bounds may be too low, and
// unread that they may even lack synced records. c.wmu must be held.
func (d *Disk) survey(c *chunk, partial, unread bool) error {
	size, err := c.f.Size()
	if err != nil {
		return err
	}
	s := scratches.Get().(*scratch)
	defer s.put()
	raw, err := readPages(c.f, s.bytes(c.pageCount()*pageSize))
	if err != nil {
		return err
	}
	ref, err := loadReference(d, c.key, c.f, c.hdr.size)
	if err != nil {
		return err
	}
	c.ref.Store(ref)
	cold := 0
	clean := !d.unsynced.has(c.key) && !d.IsSuspect(c.key)
	pages, digests := make([]tally, c.pageCount()), make([]uint64, c.pageCount())
	var mayBeHoles uint64 // a bit for each page
	for page := range pages {
		var p metaPage
		b := raw[page*pageSize:]
		if confirmPage(c.f, page, b, func() bool { p = metaPage{}; return p.decode(b, page, c.regions(), c.salt) }); p.regions.mayBeHoles() {
			mayBeHoles |= 1 << page
		}
		cold += coldBlocks(p.regions.stored)
		if partial && unread && clean {
			if err := c.loseUnrecordedData(d, &p, page, size); err != nil {
				return err
			}
		}
		if pages[page] = p.tally(); pages[page].written != 0 && partial && !d.IsSuspect(c.key) {
			digests[page] = p.regions.digest(d.catalog.fastDigests.Load())
		}
		first, n, _ := pageRegions(page)
		for i := range min(n, c.regions()-first) {
			at := c.at((first + i) * perRegion)
			if !partial || at >= size && !ref.wasReleased(first+i) || p.regions.at(i).version != 0 {
				continue
			}
			switch found, err := c.findData(d, first+i); {
			case err != nil && (clean || unread):
				return err
			case err == nil && !found && !(unread && endsIn(c.f, at, ashlar.RegionSize)):
			case clean: // without a crash, data is never left under a blank record: the record was zeroed
				pages[page].written |= 1 << i
			case unread && !d.wasInterrupted(c.key, first+i): // the row cannot show that the data was never synced
				if pages[page].written |= 1 << i; c.loseRecord(d, first+i) == nil { // otherwise the whole page counts as damaged
					pages[page].versions++
				}
				fallthrough
			default:
				if !d.IsSuspect(c.key) {
					d.unexplained.Store(c.key, true)
				}
			}
		}
	}
	var modified time.Time
	if info, err := d.fs.Stat(d.chunkPath(c.key)); err == nil {
		modified = info.ModTime()
	}
	if !clean {
		if err := errors.Join(c.persistRecords(d, raw, pages), c.persistName(d)); err != nil {
			return err
		}
	}
	dropped := d.catalog.dropBlankDigests(c.entry, mayBeHoles)
	d.catalog.surveyedStripe(c.entry, ref, cold)
	d.catalog.surveyed(c, pages, clean, modified)
	d.catalog.restoreDigests(c, pages, digests)
	if clean && !dropped {
		return nil
	}
	return d.catalog.flush() // a write to the records that were found does not count as a first write
}

// loseUnrecordedData durably makes the blocks of a page unresolved that have or may have bytes although their record says
// otherwise. Without a row, only another replica can tell an outdated record from a leftover (I-15, I-16).
func (c *chunk) loseUnrecordedData(d *Disk, p *metaPage, page int, size int64) error {
	first, _, _ := pageRegions(page)
	buf, content := make([]byte, block), d.ContentEpoch(c.key)
	for slot, stored := range p.regions.written() {
		r, outdated := *stored, c.reference(d).outdates(first+slot, stored)
		for i := range perRegion {
			b := (first+slot)*perRegion + i
			if s := r.state(i); (s == Absent || s == Zero) && (outdated || c.at(b) < size && !c.unallocated(b) && c.readBlocks(b, buf) && !isZero(buf)) {
				r.set(i, Lost, badRecord)
			}
		}
		if r.states == stored.states {
			continue
		}
		r.epoch = max(r.epoch, content)
		r.since, r.version = r.epoch, r.version+1
		if err := d.unresolved.Add(c.key, nil); err != nil {
			return err
		}
		if err := c.storeRecord(d, first+slot, r); err != nil {
			return err
		}
		p.regions.set(slot, r)
	}
	return nil
}

// persistRecords makes the records durable that a survey has found, and lists them in the row. Otherwise a
// lost file would read as holes after a restart (I-15). raw has the pages of records. c.wmu must be held.
//
// After a failed write-back, the page cache can hold records that no sync writes (I-8). The valid records
// of a suspect chunk are therefore written again if their page is ahead of its bound.
func (c *chunk) persistRecords(d *Disk, raw []byte, pages []tally) error {
	known := d.catalog.about(c.key)
	var ahead []Region // one block stands for one record
	if !d.rebooted && d.IsSuspect(c.key) {
		ahead = blocksWhere(0, c.regions(), func(i int) bool {
			page, _ := metaPageOf(i)
			found, bound := pages[page], boundOf(known.bounds, page)
			var r region
			return (found.written&^bound.written != 0 || bound.shortfall(found) > 0) && r.decode(raw[recordOff(i):], c.salt, i) && r.version != 0
		})
	}
	if len(ahead) == 0 && known.listsAll(pages) {
		return nil
	}
	var writeErr error
	for _, run := range ahead {
		off := recordOff(int(run.Off / block))
		if _, err := c.f.WriteAt(raw[off:][:run.Len/block*recordSize], off); err != nil {
			writeErr = d.ioErr("write records of", c.key, err)
			break
		}
	}
	if err := c.f.Sync(); err != nil {
		return d.lose(err)
	}
	// The records are listed even on a full disk. Only the row then keeps a zeroed record from reading as a hole.
	listed := make([]tally, len(pages))
	for page, t := range pages {
		listed[page].written = t.written
	}
	return errors.Join(writeErr, d.catalog.restorePendingBounds(c.key, listed, true))
}

// persistName records that a file which has survived a power loss is durable. The power loss may have taken the
// record of its sync, and the next one would otherwise discard its row (I-15).
func (c *chunk) persistName(d *Disk) error {
	if !d.IsSuspect(c.key) || d.Failed() != nil {
		return nil
	}
	if err := d.syncDir(c.key.Group, slotOf(c.key.Layer)); err != nil {
		return err
	}
	return d.catalog.syncedNames([]*entry{c.entry})
}

// Unexplained returns the chunks of a group that a killed process has left with data under a blank record.
// Its last write may have been interrupted. But the record may also have been zeroed, because older
// releases do not record first writes.
func (d *Disk) Unexplained(g ashlar.PGID) (out []wire.ChunkKey, err error) {
	for _, k := range d.unsynced.in(g) {
		if !d.catalog.about(k).exact {
			if _, _, err := d.Info(k); err != nil { // surveys it
				return nil, err
			}
		}
	}
	d.unexplained.Range(func(key, _ any) bool {
		if k := key.(Key); k.Group == g {
			out = append(out, k.inGroup())
		}
		return true
	})
	slices.SortFunc(out, wire.ChunkKey.Compare)
	return out, nil
}

// loseRecord durably replaces a blank record by a damaged one, so that the data under it is kept.
// The other records of its page stay valid. c.wmu must be held.
func (c *chunk) loseRecord(d *Disk, index int) error {
	return c.storeRecord(d, index, lostRegion(1, badRecord))
}

// storeRecord durably writes one record, and leaves the cache and the catalog to the caller.
func (c *chunk) storeRecord(d *Disk, index int, r region) error {
	b := make([]byte, recordSize)
	r.encode(b, c.salt, index)
	if _, err := c.f.WriteAt(b, recordOff(index)); err != nil {
		return err
	}
	if err := c.f.Sync(); err != nil { // a later sync would not report it again (I-8)
		return d.lose(err)
	}
	return nil
}

var emptyRegion [ashlar.RegionSize]byte

// hasDataAt reports whether the file shows a write to the region at an offset. An unreadable region is no evidence.
func hasDataAt(f vfs.File, at int64) bool {
	found, _ := findDataAt(f, at)
	return found || endsIn(f, at, ashlar.RegionSize)
}

// endsIn reports whether the file's last byte lies in [at, at+n) and is allocated. Only a write extends a chunk file,
// so that range was written even if it reads as zeros (I-11). Allocation alone proves nothing, because file
// systems also allocate the gaps between writes.
func endsIn(f vfs.File, at, n int64) bool {
	size, err := f.Size()
	if err != nil || size <= at || size > at+n {
		return false
	}
	end, err := f.DataEnd(size - 1)
	return err == nil && end >= size
}

// findDataAt reports whether the region at an offset of the file holds anything but zeros.
// It fails if a read error leaves that unknown.
func findDataAt(f io.ReaderAt, at int64) (bool, error) {
	s := scratches.Get().(*scratch)
	defer s.put()
	b := s.bytes(ashlar.RegionSize)
	n, err := f.ReadAt(b, at)
	if found := !bytes.Equal(b[:n], emptyRegion[:n]); found || errors.Is(err, io.EOF) {
		return found, nil
	}
	return false, err
}

// readPages fills b from the start of a chunk's file, with zeros past its end.
func readPages(f io.ReaderAt, b []byte) ([]byte, error) {
	n, err := f.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	clear(b[n:])
	return b, nil
}
