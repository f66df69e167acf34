package chunkstore

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	block = ashlar.BlockSize
	// gatherMax is the most bytes that an unaligned write is copied for, to
	// be written by one call.
	gatherMax = 64 << 10
	// writebackRun is how much is written of a part of a chunk before the kernel is
	// asked to begin writing it back, in bytes.
	writebackRun = 8 << 20
)

// Write is a write of a range of a chunk.
type Write struct {
	Off, Len uint32
	// Zero makes the range zeros; there is no Data.
	Zero bool
	Data []byte
	// Sums are CRC-32C, one for each piece of Data that lies in one block.
	Sums []uint32
	// Verified says that the caller has compared Data with Sums. Those of whole blocks are
	// stored as they are, so that whoever reads finds what was damaged since.
	Verified bool
	// ChunkSize and Origin go into the header of a chunk made by this write;
	// ChunkSize must be that of an existing one.
	ChunkSize uint32
	wire.Origin
	Epoch ashlar.Epoch
	Claim Claim
}

// Damage says which blocks of a chunk are damaged. It is the detail of an
// error of kind Corrupt.
type Damage struct {
	// Key is the chunk: perhaps one below that which was asked for.
	Key     Key
	Regions []Region
	// Header says that the chunk's header is damaged, and so all of it, until
	// RestoreHeader or an Import.
	Header bool
	// Records says that region records are lost, so that more blocks than these may be damaged.
	Records bool
	// Unreadable says that the disk could not read the page of records that describes Regions.
	Unreadable bool
	Err        error // the cause, or nil
}

func (e *Damage) Error() string {
	s := "damaged"
	switch {
	case e.Header:
		s = "the chunk header is damaged"
	case len(e.Regions) > 0:
		s = fmt.Sprintf("%d damaged ranges, of which the first has %d bytes at offset %d", len(e.Regions), e.Regions[0].Len, e.Regions[0].Off)
	}
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	return s
}

// headerDamage counts a chunk whose header can not be believed, and returns the
// error of it.
func (d *Disk) headerDamage(c *chunk, err error) error {
	if n := d.spoilt(c, Region{headerBlock * block, block}); errors.Is(err, errPlaceholder) {
		d.inherited.Add(n)
	}
	return headerError(c.key, err)
}

func headerError(k Key, err error) error {
	return ashlar.E("open chunk", ashlar.Corrupt, k.String(),
		&Damage{Key: k, Regions: []Region{{0, ashlar.ChunkSizeMax}}, Header: true, Err: err})
}

// old fills p with a block of which an edit changes a part.
func (d *Disk) old(e *edit, b int, p []byte) error {
	err := e.verified(d, b, p)
	if !e.forced || ashlar.KindOf(err) != ashlar.Corrupt {
		return err
	}
	e.lost = append(e.lost, b)
	clear(p)
	return d.unresolved.Add(e.c.key, nil)
}

// verified fills p with the present content of a block.
func (e *edit) verified(d *Disk, b int, p []byte) error {
	switch e.state(b) {
	case Absent:
		if !e.stacked {
			clear(p)
			return nil
		}
		_, zero, err := d.Read(e.below, uint32(b)*block, block, p)
		if zero {
			clear(p)
		}
		return err
	case Zero:
		clear(p)
		return nil
	case Data:
		if e.isCold(b) {
			if missing, err := e.c.readCold(d, b, p); err != nil || missing == nil && e.regs[b/perRegion-e.r0].verifies(b%perRegion, p, true) {
				return err
			}
			break
		}
		n, err := e.c.f.ReadAt(p, e.c.at(b))
		if err == nil || errors.Is(err, io.EOF) {
			clear(p[n:])
			if e.regs[b/perRegion-e.r0].verifies(b%perRegion, p, false) {
				return nil
			}
		}
	}
	bad := Region{uint32(b) * block, block}
	if n := d.spoilt(e.c, bad); e.regs[b/perRegion-e.r0].isInherited(b % perRegion) {
		d.inherited.Add(n)
	}
	return ashlar.E("write chunk", ashlar.Corrupt, e.c.key.String(), &Damage{Key: e.c.key, Regions: []Region{bad}})
}

// Write stores a range, or zeros. The checksums are verified before anything
// is stored, unless they were; a block written in part is merged with what is there, which is
// verified first. It fails with Corrupt (a checksum of the data differs, or,
// with a *Damage, the old block is damaged), NoSpace, Invalid, or IO once the
// disk is lost. Writes to ranges that overlap are ordered by the caller.
func (d *Disk) Write(k Key, w *Write) error {
	if err := w.check(k); err != nil || w.Len == 0 {
		return err
	}
	c, err := d.lockForWrite(k)
	if err != nil {
		return err
	}
	if c.state.Load() == opened && c.hdr.size != w.ChunkSize {
		d.unlock(c)
		return ashlar.E("write chunk", ashlar.Invalid, k.String(), fmt.Errorf("the request has chunk size %d, but the stored chunk has size %d", w.ChunkSize, c.hdr.size))
	}
	if w.Zero {
		err = d.writeZero(c, w)
	} else {
		err = d.writeData(c, w)
	}
	lo, n := int64(0), int64(0)
	if err == nil && !w.Zero {
		lo, n = c.written(w.Off, w.Len)
	}
	c.wmu.Unlock()
	if n > 0 {
		_ = c.f.Writeback(lo, n) // only a hint; Sync tells of errors
	}
	d.handles.release(c)
	return err
}

func (w *Write) check(k Key) error {
	if !validChunkSize(w.ChunkSize) || uint64(w.Off)+uint64(w.Len) > uint64(w.ChunkSize) || !w.Zero && len(w.Data) != int(w.Len) {
		return ashlar.E("write chunk", ashlar.Invalid, k.String(),
			fmt.Errorf("invalid write: %d bytes of data for a range of %d bytes at offset %d, with chunk size %d (a bug or version mismatch in the sender)", len(w.Data), w.Len, w.Off, w.ChunkSize))
	}
	if !w.Zero && !(w.Verified && w.Off%block == 0 && w.Len%block == 0) {
		if i := checksum.Verify(w.Sums, uint64(w.Off), w.Data); i >= 0 {
			return ashlar.E("write chunk", ashlar.Corrupt, k.String(), fmt.Errorf("checksum mismatch in fragment %d of the received data", i))
		}
	}
	return nil
}

// written notes a write and returns a range to write back, if as much was
// written to a part of the chunk as it has room: in whatever order, for a
// client sends the pieces of a stream side by side. c.wmu must be held.
func (c *chunk) written(off, n uint32) (lo, length int64) {
	if c.unbacked == nil {
		c.unbacked = make([]uint32, (c.hdr.size+writebackRun-1)/writebackRun)
	}
	part := off / writebackRun // a write across two counts for the first
	if c.unbacked[part] += n; c.unbacked[part] < min(writebackRun, c.hdr.size) {
		return 0, 0
	}
	c.unbacked[part] = 0
	return dataOff(c.hdr.size) + int64(part)*writebackRun, writebackRun
}

func (d *Disk) writeData(c *chunk, w *Write) error {
	e, err := d.edit(c, w.Off, w.Len, w.Epoch)
	if err != nil {
		return err
	}
	defer e.s.put()
	e.how, e.end, e.forced = wrote, uint64(w.Off)+uint64(w.Len), w.Claim == Forced
	if err := d.space.take(e.needs(), w.Claim); err != nil {
		return err
	}
	pieces, err := d.gather(e, w)
	if err != nil {
		return err
	}
	if err := d.prepare(e, w.ChunkSize, &w.Origin); err != nil {
		return err
	}
	if err := d.removeLeftovers(c, e.b0, e.b1); err != nil {
		return err
	}
	at := c.at(e.b0)
	for _, p := range pieces {
		if len(p) == 0 {
			continue
		}
		if err := c.writeAt(d, p, at); err != nil {
			return d.writeFailed(e, []Region{{Off: uint32(e.b0 * block), Len: uint32((e.b1 - e.b0) * block)}}, err)
		}
		at += int64(len(p))
	}
	return d.commit(e)
}

// writeFailed returns the error of an edit that has written some of the given ranges. It punches their
// blocks that stay without data, because bytes in such a block count as damage (Disk.survey).
// Other blocks keep their leftovers (I-16).
func (d *Disk) writeFailed(e *edit, written []Region, cause error) error {
	err := d.ioErr("write", e.c.key, cause)
	stored, _ := d.records(e.c, e.r0, e.r0+len(e.regs)-1, nil) // the edit has cached them, unless they are blank
	blank := func(b int) bool {
		i := b/perRegion - e.r0
		return e.regs[i].version == 0 || i < len(stored) && (stored[i].state(b%perRegion) == Absent || stored[i].state(b%perRegion) == Zero)
	}
	for _, r := range written {
		if d.Failed() == nil {
			_ = d.punch(e.c, blocksWhere(int(r.Off/block), int((r.Off+r.Len)/block), blank)) // the first error is reported
		}
	}
	return err
}

// gather returns whole blocks to be written, up to three pieces that follow
// each other, and puts their checksums into the records. Blocks written in
// part are merged with the old ones.
func (d *Disk) gather(e *edit, w *Write) (pieces [3][]byte, err error) {
	head, tail := int(w.Off%block), int((w.Off+w.Len)%block)
	if head == 0 && tail == 0 {
		for b := e.b0; b < e.b1; b++ {
			e.setData(b, w.Sums[b-e.b0], w.Data[(b-e.b0)*block:][:block])
		}
		pieces[0] = w.Data
		return pieces, nil
	}
	blocks := e.b1 - e.b0
	whole := blocks*block <= gatherMax
	n := 2
	if whole {
		n = blocks
	}
	buf := e.s.bytes(n * block)
	firstPart := head != 0 || blocks == 1
	lastPart := tail != 0 && blocks > 1
	data, mid := w.Data, w.Data
	if firstPart {
		if err := d.old(e, e.b0, buf[:block]); err != nil {
			return pieces, err
		}
		k := copy(buf[head:block], data)
		mid = mid[k:]
	}
	if lastPart {
		p := buf[len(buf)-block:]
		if err := d.old(e, e.b1-1, p); err != nil {
			return pieces, err
		}
		copy(p, data[len(data)-tail:])
		mid = mid[:len(mid)-tail]
	}
	for b := e.b0; b < e.b1; b++ {
		switch {
		case b == e.b0 && firstPart:
			e.setData(b, checksum.Of(buf[:block]), buf[:block])
		case b == e.b1-1 && lastPart:
			e.setData(b, checksum.Of(buf[len(buf)-block:]), buf[len(buf)-block:])
		default:
			e.setData(b, w.Sums[b-e.b0], w.Data[(b-e.b0)*block-head:][:block])
		}
	}
	first, last := 0, len(buf)
	if firstPart {
		first = block
	}
	if lastPart {
		last -= block
	}
	if whole {
		copy(buf[first:last], mid)
		pieces[0] = buf
		return pieces, nil
	}
	pieces[0], pieces[1], pieces[2] = buf[:first], mid, buf[len(buf)-(len(buf)-last):]
	return pieces, nil
}

func (d *Disk) writeZero(c *chunk, w *Write) error {
	e, err := d.edit(c, w.Off, w.Len, w.Epoch)
	if err != nil {
		return err
	}
	defer e.s.put()
	e.how, e.end, e.forced = wrote, uint64(w.Off)+uint64(w.Len), w.Claim == Forced
	return d.zeroRange(e, w.Off, w.Off+w.Len, Zero, w.ChunkSize, &w.Origin)
}

// zeroRange makes [off, end), which the edit covers, zeros: whole blocks get
// the state, those cut by an edge keep their other bytes, of the layer below
// too.
func (d *Disk) zeroRange(e *edit, off, end uint32, state State, size uint32, origin *wire.Origin) error {
	var edges [2]struct {
		b    int
		p    []byte // it ends with the block
		late bool   // it is written after its record
	}
	n := 0
	var holes []Region
	var zeroedTail *wire.Truncation
	for b := e.b0; b < e.b1; b++ {
		lo, hi := max(off, uint32(b)*block)-uint32(b)*block, min(uint64(end), uint64(b+1)*block)-uint64(b)*block
		was := e.state(b)
		if was == Lost && e.how != cut && IsTruncatedBefore(e.regs[b/perRegion-e.r0].damaged(b%perRegion), lo) {
			continue
		}
		if (lo > 0 || hi < block) && (was == Data || was == Lost || was == Absent && e.stacked) {
			p := make([]byte, block) // commit uses the scratch buffer
			if err := d.old(e, b, p); err != nil {
				if e.how == cut {
					err = e.truncateDamaged(d, b, uint16(lo), err)
				}
				if err != nil {
					return err
				}
				if record, ok := e.shouldZeroTail(d, b, lo, p); ok {
					zeroedTail = record
					clear(p)
					edges[n].b, edges[n].p, edges[n].late = b, p[lo:], true
					n++
				}
				continue
			}
			clear(p[lo:hi])
			// No write in flight explains a truncation that was killed. Its repetition can restore the
			// block only from the old bytes and the new fingerprint.
			edges[n].b, edges[n].p, edges[n].late = b, p, e.how == cut && was == Data && !e.isCold(b)
			n++
			e.setData(b, checksum.Of(p), p)
			continue
		}
		if was == Data || was == Lost {
			holes = addRegion(holes, uint32(b)*block, block)
		}
		if lo > 0 || hi < block {
			continue // zeros already
		}
		e.set(b, state, 0)
	}
	truncation := cmp.Or(zeroedTail, d.catalog.describeTruncation(e))
	if err := d.prepare(e, size, origin); err != nil {
		return err
	}
	if err := d.catalog.recordTruncation(e.c, truncation); err != nil {
		return err
	}
	writeEdges := func(late bool) error {
		for _, x := range edges[:n] {
			if x.late != late {
				continue
			}
			if err := d.removeLeftovers(e.c, x.b, x.b+1); err != nil {
				return err
			}
			if err := e.c.writeAt(d, x.p, e.c.at(x.b+1)-int64(len(x.p))); err != nil {
				return d.ioErr("write", e.c.key, err)
			}
		}
		return nil
	}
	if err := writeEdges(false); err != nil {
		return err
	}
	// The record goes first: until it says so, the data is still asked for.
	if err := d.commit(e); err != nil {
		return err
	}
	return cmp.Or(writeEdges(true), d.punch(e.c, holes))
}

// IsTruncatedBefore reports whether a truncation has made an unresolved block zeros from an offset on.
// Zeroing that part needs no copy of the block (I-17).
func IsTruncatedBefore(b wire.Block, off uint32) bool { return b.Keep != 0 && uint32(b.Keep) <= off }

// shouldZeroTail reports whether a truncation should zero a damaged block from keep on. p is a buffer.
// If the record were lost again, a salvage would return the untruncated bytes. But a content digest needs
// them (I-16), unless the catalog can store the returned record of the truncation.
func (e *edit) shouldZeroTail(d *Disk, b int, keep uint32, p []byte) (*wire.Truncation, bool) {
	if e.sum(b) != badRecord || e.c.state.Load() != opened || !e.c.readBlocks(b, p) || isZero(p[keep:]) {
		return nil, false
	}
	page, _ := metaPageOf(b / perRegion)
	record, digests := d.catalog.describeZeroedTail(e, p), StoredDigests(d, e.c.key)
	return record, record != nil || page >= len(digests) || digests[page] == 0
}

// punch gives the room of blocks that hold no data any more back.
func (d *Disk) punch(c *chunk, holes []Region) error {
	for _, h := range holes {
		if err := c.f.PunchHole(dataOff(c.hdr.size)+int64(h.Off), int64(h.Len)); err != nil {
			return d.ioErr("punch hole in", c.key, err)
		}
	}
	return nil
}
