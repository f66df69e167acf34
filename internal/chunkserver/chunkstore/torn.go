package chunkstore

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// staysSuspect reports whether a chunk is served although the recovery has left it suspect.
func staysSuspect(d *Disk, k Key) bool { return d.IsSuspect(k) && !d.Unverified(k.Group) }

// recordTorn precedes the first change to extents of such a chunk, which takes them out of MayBeTorn. It
// durably records their damaged blocks as unresolved and torn, so that these need no salvage (I-8).
// c.wmu must be held.
func (e *edit) recordTorn(d *Disk, x extents) error {
	c := e.c
	s, _ := d.marks.suspicion(c.key)
	if x &= s.torn; x == 0 || !staysSuspect(d, c.key) || c.state.Load() != opened {
		return nil
	}
	for _, r := range Clip(x.ranges(), 0, c.hdr.size) {
		for off := r.Off; off < r.Off+r.Len; off += ashlar.RegionSize {
			if err := e.recordTornRegion(d, off); err != nil {
				return err
			}
		}
	}
	if err := c.f.Sync(); err != nil {
		return d.lose(err)
	}
	return nil
}

// recordTornRegion is recordTorn for one region. It also updates e's copy of the record.
func (e *edit) recordTornRegion(d *Disk, off uint32) error {
	c, found := e.c, &wire.Blocks{Off: off, List: make([]wire.Block, perRegion)}
	c.inspect(d, found)
	torn := func(i int) bool { return found.List[i].Is(wire.BlockKnown) && !found.List[i].Is(wire.BlockRecorded) }
	if blocksWhere(0, perRegion, torn) == nil {
		return nil
	}
	if err := d.unresolved.Add(c.key, nil); err != nil {
		return err
	}
	if err := d.markDirty(c); err != nil {
		return err
	}
	record, err := d.editRecords(c, off, ashlar.RegionSize, e.epoch)
	if err != nil {
		return err
	}
	defer record.s.put()
	record.repair = true
	at := record.r0 - e.r0
	shared := at >= 0 && at < len(e.regs)
	for i, x := range found.List {
		if !torn(i) {
			continue
		}
		b := record.b0 + i
		// The epoch of the power loss is unknown here. An earlier one would make outdated replicas current (I-15).
		x.Flags, x.Since = x.Flags|wire.BlockTorn, e.epoch
		record.setUnresolved(b, x)
		switch {
		case !shared:
		case b < e.b0 || b >= e.b1:
			e.setUnresolved(b, x)
		case e.how == cut && e.state(b) == Lost: // the truncation keeps a part of the block
			x.Keep = e.regs[at].damaged(i).Keep
			if x.Keep != 0 {
				e.setUnresolved(b, x)
			}
		}
	}
	if err = d.commit(record); shared {
		e.regs[at].version = record.regs[0].version
	}
	return err
}
