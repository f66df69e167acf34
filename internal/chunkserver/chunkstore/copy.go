package chunkstore

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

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

// Touch labels all regions of a chunk as changed in an epoch, so that a resynchronization copies them.
// origin replaces the description of the file, unless it is nil.
func (d *Disk) Touch(k Key, epoch ashlar.Epoch, origin *wire.Origin) error {
	return d.relabel(k, nil, epoch, origin)
}

// TouchSuspect is Touch of the regions that may have lost writes, which other replicas may have kept.
func (d *Disk) TouchSuspect(k Key, epoch ashlar.Epoch) error {
	if within := d.SuspectRanges(k); len(within) > 0 {
		return d.relabel(k, within, epoch, nil)
	}
	return nil
}

// relabel labels the regions within some ranges, or all regions if within is nil.
func (d *Disk) relabel(k Key, within []Region, epoch ashlar.Epoch, origin *wire.Origin) error {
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
		off := uint32(i) * ashlar.RegionSize
		if (regs[i].states != 0 || regs[i].epoch != 0) && (within == nil || Clip(within, off, off+ashlar.RegionSize) != nil) {
			used = addRegion(used, off, ashlar.RegionSize)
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
		for i := 0; i < len(e.regs) && within == nil; i++ {
			e.regs[i].since = 0                       // a merge may give the chunk a name under which other replicas have other data
			e.regs[i].fresh &^= e.regs[i].fromBelow() // and it may remove the lower chunk
		}
		err = d.commit(e)
		e.s.put()
		if err != nil {
			return err
		}
	}
	return nil
}
