package chunkstore

import (
	"errors"
	"io"

	"github.com/ashlarfs/ashlar/internal/sys/checksum"
)

// The first data of a block over another layer may reach the disk in part, or not
// at all, when its record does. Then neither the old content would be there nor the
// new. So the record says that the block is fresh: one that is torn by a power loss
// is made Absent again, and what was there before shows from below (I-8).
//
// That is right until the data is durable. No record is written anew because of
// that. Instead chunk.fresh has the blocks that were fresh since the last sync; one
// that is so by its record alone is hardened before it is changed next: then it may
// be torn again, and what was synced of it must not be taken for nothing.

// within returns which blocks of a region, the i-th of the edit, it changes.
func (e *edit) within(i int) uint16 {
	start := (e.r0 + i) * perRegion
	lo, hi := max(e.b0-start, 0), min(e.b1-start, perRegion)
	return uint16(uint32(1)<<hi - uint32(1)<<lo)
}

// stale tells whether a block that the edit changes is fresh by its record and may
// have been synced since.
func (e *edit) stale() bool {
	for i := range e.regs {
		if f := e.regs[i].fresh; f != 0 && f&^e.c.fresh[e.r0+i]&e.within(i) != 0 {
			return true
		}
	}
	return false
}

// noteFresh notes that a block of a region is fresh until the next sync. c.wmu must
// be held.
func (c *chunk) noteFresh(region int, bit uint16) {
	if c.fresh == nil {
		c.fresh = map[int]uint16{}
	}
	c.fresh[region] |= bit
}

// hardened is a region whose record is to say no more that blocks are fresh.
type hardened struct {
	index int
	region
}

// harden makes the data of the chunk durable, and then those of its records say so
// that are in memory, with the edit's. c.wmu must be held.
func (d *Disk) harden(e *edit) error {
	c := e.c
	list := d.hardenable(c)
	if len(list) == 0 {
		return nil
	}
	clean := !c.dirty && !d.unsynced.has(c.key)
	if err := d.markDirty(c); err != nil {
		return err
	}
	if !clean {
		if err := c.f.Sync(); err != nil {
			return d.lose(err)
		}
	}
	for i := 0; i < len(list); {
		first, end := i, i+1
		for end < len(list) && list[end].index == list[end-1].index+1 {
			end++
		}
		b := make([]byte, (end-first)*recordSize)
		for ; i < end; i++ {
			list[i].encode(b[(i-first)*recordSize:], c.salt, list[i].index)
		}
		if err := c.writeAt(d, b, recordOff(list[first].index)); err != nil {
			return d.ioErr("write records of", c.key, err)
		}
	}
	if err := c.f.Sync(); err != nil {
		return d.lose(err)
	}
	c.fresh = nil
	c.mu.Lock()
	for i := range list {
		c.cache(list[i].index, []region{list[i].region})
	}
	c.mu.Unlock()
	var err error
	e.regs, err = d.records(c, e.r0, e.r0+len(e.regs)-1, e.regs[:0])
	return err
}

// hardenable returns the regions with fresh blocks, as they are to be once their data
// is durable. In a chunk that lost power only those count which are whole: the others
// may be torn. c.wmu must be held.
func (d *Disk) hardenable(c *chunk) (out []hardened) {
	c.mu.RLock()
	for page, p := range c.pages {
		if p == nil {
			continue
		}
		first, _, _ := pageRegions(page)
		for i, r := range p.regions.written() {
			if r.fresh != 0 {
				out = append(out, hardened{first + i, *r})
			}
		}
	}
	c.mu.RUnlock()
	if !d.IsSuspect(c.key) {
		for i := range out {
			out[i].fresh &= out[i].torn | out[i].fromBelow()
		}
		return out
	}
	p := make([]byte, block)
	whole := out[:0]
	for _, h := range out {
		was := h.fresh
		for b := range perRegion {
			if h.fresh>>b&1 != 0 && c.holds(h.index*perRegion+b, h.sums[b], p) && hashMatches(h.hashes[b], p) {
				h.fresh &^= 1 << b
			}
		}
		if h.fresh != was {
			whole = append(whole, h)
		}
	}
	return whole
}

// holds tells whether a block of a chunk's file has a checksum. It is read into p.
func (c *chunk) holds(b int, sum uint32, p []byte) bool {
	n, err := c.f.ReadAt(p, c.at(b))
	if err != nil && !errors.Is(err, io.EOF) {
		return false
	}
	clear(p[n:])
	return checksum.Of(p) == sum
}
