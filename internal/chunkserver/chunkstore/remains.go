package chunkstore

import "github.com/ashlarfs/ashlar/internal/wire"

// Unidentified reports whether a block is unresolved, and its record says nothing about the bytes in its
// place. They may come from another replica or from the lower layer.
func Unidentified(b wire.Block) bool {
	return b.Is(wire.BlockRecorded) && !b.Is(wire.BlockKnown|wire.BlockBadRecord|wire.BlockTorn|wire.BlockFromBelow)
}

// StoreRemains puts bytes for a salvage in the place of an Unidentified block, if that place reads as zeros.
// The record does not change, so the block stays unresolved.
func StoreRemains(d *Disk, k Key, off uint32, remains []byte) error {
	c, err := d.lockForWrite(k)
	if err != nil {
		return err
	}
	defer d.unlock(c)
	if c.state.Load() != opened || off >= c.hdr.size {
		return nil
	}
	b, stored := int(off/block), make([]byte, block)
	regs, err := d.records(c, b/perRegion, b/perRegion, nil)
	if err != nil || !Unidentified(regs[0].damaged(b%perRegion)) || !c.readBlocks(b, stored) || !isZero(stored) {
		return err
	}
	if err := d.space.take(amount{bytes: block}, Repair); err != nil {
		return err
	}
	if err := d.markDirty(c); err != nil {
		return err
	}
	if err := d.unresolved.addOutdated(k, outdatedIn(b/perRegion, regs)); err != nil {
		return err
	}
	if err := c.writeAt(d, remains, c.at(b)); err != nil {
		return d.ioErr("write", k, err)
	}
	return nil
}
