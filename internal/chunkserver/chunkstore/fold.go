package chunkstore

import (
	"cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file has the parts of a merge that change the lower of two chunks. They change only blocks
// that the upper chunk covers, so a crash at any point changes nothing that a reader sees.
//
// The covering blocks must be durable on every in-sync replica, and the caller ensures that.
// Otherwise a resynchronization could make them absent here, and would uncover the changes.

// foldMax is the most data that Fold copies, in bytes. Requests to the layer wait meanwhile.
const foldMax = 8 << 20

// Overlap describes how a chunk lies over the chunk of the next lower layer.
type Overlap struct {
	// Lower has the ranges in which the lower chunk has blocks. Shown has those with data
	// that the upper chunk does not cover.
	Lower, Shown []Region
	// Changed is the data in the upper chunk, in bytes.
	Changed uint32

	shown  uint32 // bytes in Shown
	growth uint32 // part of Changed for which the lower chunk has no space allocated
}

// Folds reports whether Fold copies less than Fill would, and little enough for one step.
func (o *Overlap) Folds() bool { return o.Changed < o.shown && o.Changed <= foldMax }

// Overlap compares the records of a chunk with those of the chunk below it. It reads no data.
func (d *Disk) Overlap(k Key) (*Overlap, error) {
	o := &Overlap{}
	err := d.eachPair(k, func(off uint32, lower, upper blockRecord) {
		if lower.state != Absent {
			o.Lower = addRegion(o.Lower, off, block)
		}
		switch {
		case upper.state == Absent && (lower.state == Data || lower.state == Lost):
			o.Shown = addRegion(o.Shown, off, block)
			o.shown += block
		case upper.state == Data && (lower.state != Data || lower.cold):
			o.growth += block
			fallthrough
		case upper.state == Data:
			o.Changed += block
		}
	})
	return o, err
}

// blockRecord is the part of a region record that describes one block.
type blockRecord struct {
	state State
	sum   uint32
	used  uint32 // bytes of the block before the end of the region
	cold  bool
}

func (r *region) block(i int) blockRecord {
	return blockRecord{r.state(i), r.sums[i], min(r.end-min(r.end, uint32(i)*block), block), r.isCold(i)}
}

// eachPair calls f for each block of a chunk and the block below it, if both chunks exist.
func (d *Disk) eachPair(k Key, f func(off uint32, lower, upper blockRecord)) error {
	from, ok := d.under(k)
	if !ok {
		return nil
	}
	lower, err := d.allRecords(from)
	if err != nil {
		return err
	}
	upper, err := d.allRecords(k)
	if err != nil || len(upper) != len(lower) {
		return err
	}
	for i := range lower {
		for b := 0; b < perRegion && lower[i].states|upper[i].states != 0; b++ {
			f(uint32(i*perRegion+b)*block, lower[i].block(b), upper[i].block(b))
		}
	}
	return nil
}

// Fold merges a chunk with the chunk below it, if that is cheaper than Fill. It copies the
// changed blocks down, and then renames the lower file over the upper one. Overwritten blocks
// need no space. A chunk that Fold leaves alone is merged by Take. Nobody may use the layer meanwhile.
func (d *Disk) Fold(k Key, epoch ashlar.Epoch, origin *wire.Origin) error {
	from, ok := d.under(k)
	if !ok || d.IsSuspect(k) || d.IsSuspect(from) {
		return nil
	}
	err := d.fold(from, k, epoch, origin)
	if ashlar.KindOf(err) == ashlar.Corrupt {
		return nil // Fill reads other blocks, and reports the damage if it needs these
	}
	return err
}

func (d *Disk) fold(from, into Key, epoch ashlar.Epoch, origin *wire.Origin) error {
	o, err := d.Overlap(into)
	if err != nil || !o.Folds() {
		return err
	}
	if err := cmp.Or(CheckMovable(d, from), d.requireFiles([]Key{from})); err != nil {
		return err
	}
	if err := d.space.take(amount{bytes: uint64(o.growth)}, Repair); err != nil {
		return err
	}
	if err := d.syncOne(into.Group, into.Layer); err != nil {
		return err
	}
	upper, err := d.allRecords(into)
	if err != nil {
		return err
	}
	buf := make([]byte, ashlar.RegionSize)
	for i := range upper {
		if upper[i].states == 0 {
			continue
		}
		off := uint32(i) * ashlar.RegionSize
		_, _, data, err := d.Export(into, off, ashlar.RegionSize, buf)
		if err != nil {
			return err
		}
		if err := d.foldRegion(from, off, &upper[i], data, epoch); err != nil {
			return err
		}
	}
	if origin == nil {
		info, _, err := d.Info(into)
		if err != nil {
			return err
		}
		origin = &info.Origin
	}
	// A replica that misses this must be sent the whole chunk.
	if err := d.Touch(from, epoch, origin); err != nil {
		return err
	}
	return d.moveUp(into.Group, from.Layer, into.Layer, []uint32{into.Index})
}

// foldRegion writes the blocks of a region of the upper chunk into the lower chunk. data has the
// contents of the upper blocks in the state Data.
func (d *Disk) foldRegion(from Key, off uint32, upper *region, data []byte, epoch ashlar.Epoch) error {
	c, err := d.lockForWrite(from)
	if err != nil {
		return err
	}
	defer d.unlock(c)
	e, err := d.edit(c, off, ashlar.RegionSize, epoch)
	if err != nil {
		return err
	}
	defer e.s.put()
	if err := d.prepare(e, c.hdr.size, nil); err != nil {
		return err
	}
	e.stacked = true // it becomes the upper chunk
	end, written := foldedEnd(&e.regs[0], upper), e.regs[0].version != 0

	// Blocks are absent while their data is replaced. Otherwise a killed process would leave
	// checksum mismatches, and no write in flight to explain them. A block that Fill copied
	// keeps its record, because other replicas may not have made that copy.
	for i := range perRegion {
		if b := e.b0 + i; upper.state(i) == Data && e.state(b) == Data && (e.sum(b) != upper.sums[i] || e.regs[0].hashes[i] != upper.hashes[i]) {
			e.set(b, Absent, 0)
		}
	}
	if err := d.commit(e); err != nil {
		return err
	}
	var runs, holes []Region
	for i := range perRegion {
		switch at := off + uint32(i)*block; upper.state(i) {
		case Absent:
			continue
		case Data:
			runs = addRegion(runs, at, block)
		case Zero:
			holes = addRegion(holes, at, block)
		}
		e.set(e.b0+i, upper.state(i), upper.sums[i])
		e.regs[0].hashes[i] = upper.hashes[i]
	}
	for _, r := range runs {
		if err := c.writeAt(d, data[:r.Len], c.at(int(r.Off/block))); err != nil {
			return d.ioErr("write", from, err)
		}
		data = data[r.Len:]
	}
	e.regs[0].end = end
	if err := d.commit(e); err != nil || !written {
		return err
	}
	return d.punch(c, holes)
}

// foldedEnd returns the position of the last written byte of a region after a fold.
func foldedEnd(lower, upper *region) uint32 {
	if upper.state(perRegion-1) == Zero { // truncated
		return upper.end
	}
	return max(lower.end, upper.end)
}

// DiscardCovered frees the space of the blocks below a chunk that no longer show. These are the
// blocks that clients have overwritten, and those before the offset filled. Every in-sync replica
// must have completed Fill up to that offset. Nobody may use the layer meanwhile.
func (d *Disk) DiscardCovered(k Key, filled uint32, epoch ashlar.Epoch) error {
	from, ok := d.under(k)
	if !ok {
		return nil
	}
	m := Merger{Disk: d, Group: k.Group, Lower: from.Layer, Upper: k.Layer, Epoch: epoch}
	return m.pruneChunk(k.Index, filled)
}
