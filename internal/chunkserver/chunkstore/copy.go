package chunkstore

import (
	"errors"
	"fmt"
	"io"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Import stores blocks exported by another member: Off, States, Sums, Data,
// End, ChunkSize, Origin and Replace of in are used. The checksums are verified
// first. Repairs may use most of the reserve of a full disk. A damaged header
// is written anew, and what then is not known of the chunk is Lost. Replace
// first makes the whole chunk absent: until the rest was imported too, the
// chunk must not be served. What is Lost there is Lost here, and no damage of this
// disk's.
func (d *Disk) Import(k Key, in *wire.Copy, epoch ashlar.Epoch) error {
	return d.importCopy(k, in, epoch, false)
}

// Repair is Import of blocks that are damaged here. It does not raise the ContentEpoch.
func (d *Disk) Repair(k Key, in *wire.Copy, epoch ashlar.Epoch) error {
	return d.importCopy(k, in, epoch, true)
}

func (d *Disk) importCopy(k Key, in *wire.Copy, epoch ashlar.Epoch, repair bool) error {
	if err := checkCopy(k, in); err != nil {
		return err
	}
	if in.Replace {
		if err := d.replace(k, in.ChunkSize, epoch); err != nil {
			return err
		}
	}
	if len(in.States) == 0 {
		return nil
	}
	c, err := d.lockForWrite(k)
	if HeaderDamaged(err) {
		if err = d.RestoreHeader(k, in.ChunkSize, in.Origin, epoch); err == nil {
			c, err = d.lockForWrite(k)
		}
	}
	if err != nil {
		return err
	}
	if c.state.Load() == opened && c.hdr.size != in.ChunkSize {
		d.unlock(c)
		return ashlar.E("import chunk", ashlar.Invalid, k.String(), fmt.Errorf("the request has chunk size %d, but the stored chunk has size %d (a bug or version"+
			" mismatch in the sender)", in.ChunkSize, c.hdr.size))
	}
	err = d.importBlocks(c, in, epoch, repair)
	lo, n := int64(0), int64(0)
	if err == nil && len(in.Data) > 0 { // or a whole group is left for the sync at its end
		lo, n = c.written(in.Off, uint32(len(in.Data)))
	}
	c.wmu.Unlock()
	if n > 0 {
		_ = c.f.Writeback(lo, n) // only a hint; Sync tells of errors
	}
	d.handles.release(c)
	return err
}

func checkCopy(k Key, in *wire.Copy) error {
	bad := func(format string, args ...any) error {
		return ashlar.E("import chunk", ashlar.Invalid, k.String(), fmt.Errorf(format, args...))
	}
	n := uint64(len(in.States)) * block
	if !validChunkSize(in.ChunkSize) || in.Off%block != 0 || uint64(in.Off)+n > uint64(in.ChunkSize) {
		return bad("invalid range of %d blocks at offset %d for chunk size %d (a bug or version mismatch in the sender)", len(in.States), in.Off, in.ChunkSize)
	}
	data := 0
	for _, s := range in.States {
		if s == Data {
			data++
		} else if s != Absent && s != Zero && s != Lost {
			return bad("the received chunk data has the unknown block state %d (a bug or version mismatch in the sender)", s)
		}
	}
	if len(in.Sums) != data || len(in.Data) != data*block {
		return bad("the request lists %d data blocks, but has %d checksums and %d bytes of data (a bug or version mismatch in the sender)", data, len(in.Sums), len(in.Data))
	}
	if i := checksum.Verify(in.Sums, 0, in.Data); i >= 0 {
		return ashlar.E("import chunk", ashlar.Corrupt, k.String(), fmt.Errorf("checksum mismatch in block %d of the received data", i))
	}
	return nil
}

// importBlocks stores what checkCopy passed. c.wmu must be held.
func (d *Disk) importBlocks(c *chunk, in *wire.Copy, epoch ashlar.Epoch, repair bool) error {
	e, err := d.edit(c, in.Off, uint32(len(in.States))*block, epoch)
	if err != nil {
		return err
	}
	defer e.s.put()
	e.how, e.end, e.repair = imported, uint64(in.End), repair
	if err := d.space.take(e.needs(), Repair); err != nil {
		return err
	}
	if err := d.prepare(e, in.ChunkSize, &in.Origin); err != nil {
		return err
	}
	var holes, lost []Region
	data, at := in.Data, 0
	for i := 0; i < len(in.States); {
		s, end := in.States[i], i+1
		for end < len(in.States) && in.States[end] == s {
			end++
		}
		if s == Data {
			n := (end - i) * block
			if _, err := c.f.WriteAt(data[:n], c.at(e.b0+i)); err != nil {
				return d.writeFailed(e, err)
			}
			data = data[n:]
		}
		for b := e.b0 + i; b < e.b0+end; b++ {
			was, sum := e.state(b), uint32(0)
			if s == Lost {
				sum, lost = noData, addRegion(lost, uint32(b)*block, block)
			}
			if s == Data {
				sum = in.Sums[at]
				at++
			} else if was == Data || was == Lost {
				holes = addRegion(holes, uint32(b)*block, block)
			}
			e.set(b, s, sum)
		}
		i = end
	}
	if err := d.commit(e); err != nil {
		return err
	}
	d.inherited.Add(d.spoilt(c, lost...))
	return d.punch(c, holes)
}

// replace makes every block of a chunk absent, before all of it is imported.
func (d *Disk) replace(k Key, size uint32, epoch ashlar.Epoch) error {
	c, err := d.lockForWrite(k)
	if ashlar.KindOf(err) == ashlar.Corrupt {
		return d.discard(k)
	}
	if err != nil {
		return err
	}
	same := c.state.Load() == absent || c.hdr.size == size
	if same && c.state.Load() == opened {
		err = d.cutChunk(c, 0, epoch)
	}
	d.unlock(c)
	if err == nil && !same {
		return d.discard(k)
	}
	return err
}

// discard removes a chunk without a durable trace: its place is taken at
// once.
func (d *Disk) discard(k Key) error {
	c := d.handles.acquire(k)
	defer d.handles.release(c)
	c.wmu.Lock()
	defer c.wmu.Unlock()
	if err := d.markData(c, allExtents); err != nil {
		return err
	}
	if err := d.removeFile(k); err != nil {
		return d.ioErr("remove", k, err)
	}
	d.handles.forget(c)
	d.healed.Add(d.rot.gone(k))
	return nil
}

// Accept makes the blocks of [off, off+n) whose checksum does not match what
// they are on the disk: for a chunk that was dirty when the machine or the
// process died, once no member has a good copy (I-8). It returns how many
// blocks that were. What can not be read stays damaged, and what is not there. A block that is fresh is
// absent again: nothing of it was ever synced, and the old content is that below. The
// chunk is to be synced before it is written to, or what was given up could come back.
func (d *Disk) Accept(k Key, off, n uint32, epoch ashlar.Epoch) (blocks int, err error) {
	if off%block != 0 || n%block != 0 || n == 0 {
		return 0, ashlar.E("accept chunk", ashlar.Invalid, k.String(), fmt.Errorf("the range of %d bytes at offset %d is not valid for this chunk (a bug or version"+
			" mismatch in the sender)", n, off))
	}
	c, err := d.lockForWrite(k)
	if err != nil {
		return 0, err
	}
	defer d.unlock(c)
	if c.state.Load() == absent || off >= c.hdr.size {
		return 0, nil
	}
	e, err := d.editRecords(c, off, min(n, c.hdr.size-off), epoch)
	if err != nil {
		return 0, err
	}
	defer e.s.put()
	var holes []Region
	p := make([]byte, block)
	for b := e.b0; b < e.b1; b++ {
		if s := e.state(b); s != Data && s != Lost || e.isEmpty(b) {
			continue
		}
		got, err := c.f.ReadAt(p, c.at(b))
		if err != nil && !errors.Is(err, io.EOF) {
			continue
		}
		clear(p[got:])
		if sum := checksum.Of(p); e.state(b) == Lost || e.sum(b) != sum {
			// Of what a damaged record said zeros are more likely never written.
			if e.isFresh(b) || e.state(b) == Lost && e.stacked && isZero(p) {
				e.set(b, Absent, 0)
				holes = addRegion(holes, uint32(b)*block, block)
			} else {
				e.set(b, Data, sum)
			}
			d.sound(k, b, b+1)
			blocks++
		}
	}
	if blocks == 0 {
		return 0, nil
	}
	if err := d.prepare(e, c.hdr.size, nil); err != nil {
		return 0, err
	}
	d.accepted.Add(uint64(blocks))
	if err := d.commit(e); err != nil {
		return 0, err
	}
	return blocks, d.punch(c, holes)
}

// Touch makes all that a chunk holds changed in epoch: after a power loss it
// may lack writes that other members kept, and they are to be given what is
// here. Origin is what it is to note of its file from now on, nil for what it does.
func (d *Disk) Touch(k Key, epoch ashlar.Epoch, origin *wire.Origin) error {
	c, err := d.lockForWrite(k)
	if err != nil {
		return err
	}
	defer d.unlock(c)
	if c.state.Load() == absent {
		return nil
	}
	regs, err := d.everyRecord(c)
	if err != nil {
		return err
	}
	var used []Region
	for i := range regs {
		if regs[i].states != 0 || regs[i].epoch != 0 {
			used = addRegion(used, uint32(i)*ashlar.RegionSize, ashlar.RegionSize)
		}
	}
	if len(used) == 0 {
		return nil
	}
	if err := d.markDirty(c); err != nil {
		return err
	}
	if origin != nil {
		c.restate(origin)
	}
	for _, r := range used {
		e, err := d.editRecords(c, r.Off, r.Len, epoch)
		if err != nil {
			return err
		}
		err = d.commit(e)
		e.s.put()
		if err != nil {
			return err
		}
	}
	return nil
}
