package chunkstore

import "encoding/binary"

// A bound is a sum of versions, and is raised after the records are written. A kill between these steps
// leaves the page ahead of its bound, which would hide the loss of an earlier write to that page (I-15).
// The page's cell therefore first names the records that will change.

// intent describes a write of records to one page. From the lowest bit on, it has the first record (5 bits),
// their number (6 bits), and the sum of the versions of the page's other records (21 bits). 0 means no write.
type intent uint32

const (
	intentCountShift = 5
	intentSumShift   = 11
	intentSumMask    = 1<<(32-intentSumShift) - 1
)

// beginRecords stores the intents of an edit. wrote or abortRecords must follow. c.wmu must be held.
func (v *catalog) beginRecords(change *edit) error {
	for !v.storeIntents(change) {
		if err := v.flush(); err != nil { // it frees cells
			return err
		}
	}
	return nil
}

// storeIntents returns false if no cell is free.
func (v *catalog) storeIntents(change *edit) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	e := change.c.entry
	lo, hi := change.pages()
	for page := lo; e.isLive() && page <= hi; page++ {
		bound := boundOf(e.bounds(), page)
		if bound.written == 0 { // there is no earlier write
			continue
		}
		start, n, _ := pageRegions(page)
		first, end := max(change.r0-start, 0), min(change.r0+len(change.regs)-start, n)
		for slot := first; slot < end; slot++ {
			bound.versions -= change.c.pages[page].regions.at(slot).version
		}
		in := intent(first|(end-first)<<intentCountShift) | intent(bound.versions<<intentSumShift)
		if e.writing = v.shareBound(e, page, in); !e.writing {
			return false
		}
	}
	return true
}

// abortRecords lets the next append to the log free the cells of a failed write. c.wmu must be held.
func (v *catalog) abortRecords(c *chunk) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if e := c.entry; e.isLive() {
		e.writing = false
		v.enqueue(e)
	}
}

// stored returns how many records of an interrupted write are in the file, and not in the page's bound.
// It returns 0 if they are damaged, because the first use of the page finds that.
func (in intent) stored(d *Disk, k Key, page int, bound tally) uint32 {
	f, err := d.fs.Open(d.chunkPath(k))
	if err != nil {
		return 0
	}
	defer f.Close()
	start, _, _ := pageRegions(page)
	first, n := int(in%(1<<intentCountShift)), uint32(in%(1<<intentSumShift)>>intentCountShift)
	b := make([]byte, n*recordSize)
	_, _ = f.ReadAt(b, recordOff(start+first)) // a record that is not read counts as blank
	sum := uint32(in >> intentSumShift)
	for ; len(b) > 0; b = b[recordSize:] {
		sum += binary.LittleEndian.Uint32(b[88:]) // the version
	}
	if ahead := (sum - bound.versions) & intentSumMask; ahead <= n {
		return ahead
	}
	return 0
}
