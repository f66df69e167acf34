package chunkstore

import (
	"bytes"
	"errors"
	"io"

	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A power loss can leave bytes under a block that has no data according to its record. Such a leftover
// belongs to an unsynced write, to deleted data, or to synced data whose record was zeroed. It may be the
// last copy of a block, so it stays until the chunk was compared with the other replicas (I-16).
//
// A leftover must be gone before its block is written. Otherwise a torn write would show it again (I-8).

// examineSuspect notes whether ClearSuspect may have to change a chunk that is being opened. c.wmu must be held.
func (d *Disk) examineSuspect(c *chunk) error {
	regs, err := d.everyRecord(c)
	if c.unclean = err != nil; c.unclean { // the next use of an unreadable record reports it
		d.catalog.clearReadableDigests(c)
	} else if left, err := c.leftovers(regs, 0, len(regs)*perRegion); err != nil {
		return d.ioErr("get size of", c.key, err)
	} else {
		c.unclean = len(left) > 0 || c.reference(d).withoutLeftovers(regs) != nil
	}
	if c.unclean || len(d.catalog.suspectDigests(c)) > 0 {
		d.unclean.Store(c.key, true)
	}
	return nil
}

// leftovers returns the blocks in [b0, b1) that have a leftover. regs begins with the record of b0.
func (c *chunk) leftovers(regs []region, b0, b1 int) ([]Region, error) {
	size, err := c.f.Size()
	p := make([]byte, block)
	return blocksWhere(b0, b1, func(b int) bool {
		r := &regs[b/perRegion-b0/perRegion]
		if s := r.state(b % perRegion); c.at(b) >= size || s != Absent && s != Zero {
			return false
		}
		// A rebuild would take even zeros at the end of the file for a zeroed record.
		return !c.holds(b, checksum.Zero, p) || r.version == 0 && c.at(b+1) >= size && endsIn(c.f, c.at(b), block)
	}), err
}

// hasLeftover reports whether a block without data still contains the bytes of x. c.wmu must be held.
func (c *chunk) hasLeftover(b int, x *wire.Block) bool {
	if !c.unclean {
		return false
	}
	p := make([]byte, block)
	return c.holds(b, x.Sum, p) && bytes.Equal(p, x.Data)
}

// removeLeftovers durably zeroes the leftovers in the blocks [b0, b1). c.wmu must be held.
func (d *Disk) removeLeftovers(c *chunk, b0, b1 int) error {
	if !c.unclean {
		return nil
	}
	regs, err := d.records(c, b0/perRegion, (b1-1)/perRegion, nil)
	if err != nil {
		return err
	}
	left, err := c.leftovers(regs, b0, b1)
	if err != nil {
		return d.ioErr("get size of", c.key, err)
	}
	if len(left) == 0 {
		return nil
	}
	if err := d.punch(c, left); err != nil {
		return err
	}
	if err := c.f.Sync(); err != nil {
		return d.lose(err)
	}
	return nil
}

// clean removes the leftovers and the outdated digests of a chunk that was compared with the other replicas.
func (d *Disk) clean(k Key) error {
	if _, ok := d.unclean.Load(k); !ok {
		return nil
	}
	c, err := d.lockForWrite(k)
	if err != nil {
		return err
	}
	defer d.unlock(c)
	if c.state.Load() != opened {
		return nil
	}
	regs, err := d.everyRecord(c)
	if err == nil {
		err = d.catalog.outdateDiffering(c, regs)
	}
	if err == nil {
		err = d.removeLeftovers(c, 0, len(regs)*perRegion)
	}
	if err == nil {
		err = c.cleanReference(d, regs)
	}
	c.unclean = c.unclean && err != nil
	return err
}

// addLeftovers adds the bytes under the blocks that are absent or have no header. They are flagged like the
// remains of unresolved blocks, so only a fingerprint can select them.
func addLeftovers(f io.ReaderAt, chunkSize uint32, out *wire.Blocks) {
	p := make([]byte, block)
	for i := range out.List {
		b, headless := &out.List[i], out.ChunkSize == 0
		if b.State != Absent && !headless {
			continue
		}
		switch n, err := f.ReadAt(p, dataOff(chunkSize)+int64(out.Off)+int64(i)*block); {
		case err != nil && !errors.Is(err, io.EOF):
			b.Flags |= wire.BlockReadError
		case n < block:
		case headless:
			b.Flags, b.Data = wire.BlockRecorded, bytes.Clone(p)
		case !isZero(p):
			b.Flags, b.Data = b.Flags|wire.BlockRecorded, bytes.Clone(p)
		}
	}
}

// InspectAsSource is Inspect for another replica. It also returns the bytes behind a damaged header, and
// the leftovers of a crash.
func InspectAsSource(d *Disk, q *wire.ReadBlocks) (*wire.Blocks, error) {
	k := Key{q.Group, q.Chunk.Layer, q.Chunk.Index}
	gen := d.Generation(k.Group, k.Layer) // a truncation raises it last, so the blocks are at least as new
	unverified := d.Unverified(k.Group)   // likewise, a resynchronization clears it last
	out, err := d.Inspect(k, q.Off, q.Len)
	if err != nil {
		return nil, err
	}
	out.Gen = gen
	if unverified {
		eachBlock(out, Region{q.Off, q.Len}, func(b *wire.Block) { b.Flags |= wire.BlockUnverified })
	}
	trustFrozen(d, k, out)
	d.unresolved.flagOutdated(k, out)
	size := out.ChunkSize
	if size == 0 && LostIn(out) != nil {
		size = q.ChunkSize
	}
	if size == 0 {
		return out, nil
	}
	f, err := d.fs.Open(d.chunkPath(k))
	if err != nil {
		return out, nil // the whole file is lost
	}
	defer f.Close()
	addLeftovers(f, size, out)
	return out, nil
}
