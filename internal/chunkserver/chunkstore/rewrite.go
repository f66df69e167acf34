package chunkstore

import (
	"errors"

	"github.com/ashlarfs/ashlar"
)

// writeAt writes to the file of an opened chunk. c.wmu must be held.
//
// Linux reads a page before it changes a part of it. XFS also reads a partial last page before it extends
// the file. One bad sector in the header or records can therefore fail a write. That is damage, and must
// not fail the disk (I-17). Any other error may report a lost write, and is returned (I-8).
func (c *chunk) writeAt(d *Disk, b []byte, off int64) error {
	_, err := c.f.WriteAt(b, off)
	if err == nil || isNoSpace(err) {
		return err
	}
	partial := []int64{off, off + int64(len(b))}
	if size, err := c.f.Size(); err == nil && size < off {
		partial = []int64{size}
	}
	rewritten := false
	for _, at := range partial {
		page := int(at / pageSize)
		if at%pageSize == 0 || page >= c.pageCount() {
			continue
		}
		done, err := c.rewriteIfUnreadable(d, page)
		if err != nil {
			return err
		}
		rewritten = rewritten || done
	}
	if rewritten {
		_, err = c.f.WriteAt(b, off)
	}
	return err
}

// rewriteIfUnreadable writes a whole page from memory if it has a bad sector, so that the drive
// remaps the sector. If the page is not cached, its records become Lost. c.wmu must be held.
func (c *chunk) rewriteIfUnreadable(d *Disk, page int) (done bool, err error) {
	b := make([]byte, pageSize)
	if !errors.Is(readPage(c.f, page, b), errBadSector) {
		return false, nil
	}
	first, _, at := pageRegions(page)
	c.replaceUnreadablePages(d, uint32(first)*ashlar.RegionSize, block)
	p, err := d.page(c, page)
	if err != nil {
		return false, err
	}
	if page == 0 {
		c.hdr.encode(b)
	}
	p.encode(b[at:], c.salt, first)
	if _, err := c.f.WriteAt(b, int64(page)*pageSize); err != nil {
		return false, err
	}
	if p.damaged { // it is counted already
		d.rot.rewritten.Store(true)
	} else {
		d.damaged.Add(1)
		d.healed.Add(1)
	}
	return true, nil
}

// TakeRewritten reports whether a write has changed a page with lost records since the last call. That
// outdates their proofs without failing a request (I-16). The caller must have the Incomplete chunks repaired.
func TakeRewritten(d *Disk) bool { return d.rot.rewritten.Swap(false) }
