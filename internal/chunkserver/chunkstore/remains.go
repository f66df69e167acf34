package chunkstore

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Unidentified reports whether a block is unresolved, and its record says nothing about the bytes in its
// place. They may come from another replica or from the lower layer.
func Unidentified(b wire.Block) bool {
	return b.Is(wire.BlockRecorded) && !b.Is(wire.BlockKnown|wire.BlockBadRecord|wire.BlockTorn|wire.BlockFromBelow)
}

// AsUnproven returns an unresolved block with other bytes, which only a salvage accepts (I-15).
func AsUnproven(b wire.Block, valid []byte) wire.Block {
	return wire.Block{State: Lost, Flags: wire.BlockRecorded | wire.BlockUnproven, Since: b.Since, Keep: b.Keep, Data: valid}
}

// unprovenHash returns the hash of the bytes that were stored with wire.BlockUnproven, or 0.
func (r *region) unprovenHash(i int) uint16 {
	if r.state(i) != Lost || r.sums[i] != noData {
		return 0
	}
	return r.hashes[i]
}

func (r *region) isUnproven(i int, p []byte) bool {
	return r.unprovenHash(i) != 0 && len(p) > 0 && r.hashes[i] == hashOf(p)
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

// KeepRemainsOf precedes the removal of a lower chunk whose upward merge this replica has missed. It durably gives
// the lower bytes to the empty Unidentified blocks above, as that merge would (I-16). Clients may write meanwhile.
func KeepRemainsOf(d *Disk, lower Key) error {
	over := d.NearestOver(lower.Group, lower.Layer, 2)
	if len(over) != 2 || d.Generation(lower.Group, lower.Layer) == merged {
		return nil
	}
	upper := Key{lower.Group, over[1], lower.Index}
	if _, shows := d.under(upper); !shows || !d.unresolved.Has(upper) {
		return nil
	}
	regs, err := readableRecords(d, upper)
	if err != nil {
		return err
	}
	for i := range regs {
		if !regs[i].hasLost() {
			continue
		}
		below, err := d.Inspect(lower, uint32(i)*ashlar.RegionSize, ashlar.RegionSize)
		for j := 0; err == nil && j < len(below.List); j++ {
			if p := below.List[j].Data; !isZero(p) {
				err = StoreRemains(d, upper, below.Off+uint32(j)*block, p)
			}
		}
		if err != nil {
			return err
		}
	}
	return d.SyncChunk(upper)
}
