package chunkstore

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file decides when damaged blocks may move to another layer (I-16). They move with their bytes and
// fingerprints, after a repair has recorded them as unresolved.

const (
	// ReadErrorPatience is how long a merge or a torn block waits because a read error may pass.
	ReadErrorPatience = time.Minute
	// moveDelaysMax is how often new read errors can delay the merge of one chunk (I-17).
	moveDelaysMax = 10
)

// MoveDelayed says that a merge must leave a chunk in its layer for now. It is the detail of an error of
// kind Corrupt.
type MoveDelayed struct {
	Key Key
	// Awaited are the absent disks that can repair the chunk only under this name. It is empty after a read error.
	Awaited []ashlar.DiskID
}

func (e *MoveDelayed) Error() string {
	if len(e.Awaited) == 0 {
		return "the disk cannot read a block, and no other replica has it; the merge can continue in a minute"
	}
	return fmt.Sprintf("the chunk is damaged, and waits for the disks %v", e.Awaited)
}

// CheckMovable fails if the records of a chunk need a repair before a merge.
func CheckMovable(d *Disk, k Key) error {
	regs, err := d.allRecords(k)
	if err != nil || !slices.ContainsFunc(regs, func(r region) bool { return r.hasLost() }) {
		return err
	}
	lost := func(match func(wire.Block) bool) []Region {
		return blocksWhere(0, len(regs)*perRegion, func(b int) bool {
			r := &regs[b/perRegion]
			return r.state(b%perRegion) == Lost && match(r.damaged(b%perRegion))
		})
	}
	if found := lost(func(b wire.Block) bool { return !b.Is(wire.BlockRecorded) }); found != nil {
		return ashlar.E("merge", ashlar.Corrupt, k.String(), &Damage{Key: k, Regions: found, Records: true})
	}
	// Without a reliable fingerprint, even the state of the block is unknown.
	if awaited := d.unresolved.Awaited(k); awaited != nil && lost(func(b wire.Block) bool { return !b.Is(wire.BlockKnown) || b.Is(wire.BlockTorn) }) != nil {
		return ashlar.E("merge", ashlar.Corrupt, k.String(), &MoveDelayed{k, awaited})
	}
	return nil
}

// checkMovableBlocks is CheckMovable for the result of Inspect.
func checkMovableBlocks(d *Disk, k Key, in *wire.Blocks) error {
	if LostIn(in) == nil {
		return nil
	}
	if slices.ContainsFunc(in.List, func(b wire.Block) bool { return b.State == Lost && !b.Is(wire.BlockRecorded) }) {
		_, bad, err := d.Verify(k) // one repair then covers the whole chunk
		if len(bad) == 0 {
			bad = LostIn(in)
		}
		return cmp.Or(err, error(ashlar.E("merge", ashlar.Corrupt, k.String(), &Damage{Key: k, Regions: bad})))
	}
	if err := checkReadable(d, k, in); err != nil {
		return err
	}
	if len(in.Awaited) > 0 && slices.ContainsFunc(in.List, func(b wire.Block) bool { return b.State == Lost && b.Hash == 0 }) {
		return ashlar.E("merge", ashlar.Corrupt, k.String(), &MoveDelayed{k, in.Awaited})
	}
	return CheckMovable(d, k)
}

// checkReadable fails while the read error of a block may pass.
func checkReadable(d *Disk, k Key, in *wire.Blocks) error {
	for i := range in.List {
		if in.List[i].ReadFailed() {
			if err := delayMove(d, k, blockAt(k, in, i)); err != nil {
				return err
			}
		}
	}
	return nil
}

// DelayMergeOver fails while the read error of a header or a page of records may pass, or an absent disk
// may have the records. A page that was never written causes no delay.
func DelayMergeOver(d *Disk, page *Damage) error {
	k, r, known := page.Key, page.Regions[0], d.catalog.about(page.Key)
	first, end := int(r.Off/block), int(min(r.Off+r.Len, ashlar.ChunkSizeMax)/block)
	if !awaitsResurvey(d, k.Group) && blocksWhere(first, end, func(b int) bool { return known.mayHave(b / perRegion) }) == nil {
		return nil
	}
	if awaited := d.unresolved.Awaited(k); awaited != nil && !page.Header {
		return ashlar.E("merge", ashlar.Corrupt, k.String(), &MoveDelayed{k, awaited})
	}
	if last, ok := d.unreadable.Load(k); ok && d.clk.Now().Sub(last.(moveDelay).until) > 10*ReadErrorPatience {
		d.unreadable.Delete(k) // the chunk has outlived the merge that waited
	}
	return delayMove(d, k, blockAddress{k, headerBlock + first}) // no data block has this index
}

// blockAddress names a block of a chunk.
type blockAddress struct {
	key   Key
	index int
}

func blockAt(k Key, in *wire.Blocks, i int) blockAddress {
	return blockAddress{k, int(in.Off/block) + i}
}

// moveDelay is the latest delay of a chunk's merge. It does not change once it is stored.
type moveDelay struct {
	count      int
	until      clock.Time
	unreadable map[blockAddress]bool // the blocks for which the merge has waited by then
}

// delayMove fails until a block has been unreadable for ReadErrorPatience. k is the chunk that the merge removes.
func delayMove(d *Disk, k Key, failed blockAddress) error {
	stored, _ := d.unreadable.Load(k)
	switch last, delayed := stored.(moveDelay); {
	case delayed && d.clk.Now().Before(last.until):
	case last.unreadable[failed] || last.count == moveDelaysMax:
		return nil
	default:
		// All bad sectors of the chunk share this delay.
		unreadable, err := unreadableBlocks(d, failed.key)
		if err != nil {
			return err
		}
		unreadable[failed] = true
		for at := range last.unreadable {
			if at.key != failed.key { // it is in the other layer
				unreadable[at] = true
			}
		}
		d.unreadable.Store(k, moveDelay{last.count + 1, d.clk.Now().Add(ReadErrorPatience), unreadable})
	}
	return ashlar.E("merge", ashlar.Corrupt, k.String(), &MoveDelayed{Key: k})
}

// unreadableBlocks reads a whole chunk, and returns the blocks with read errors.
func unreadableBlocks(d *Disk, k Key) (map[blockAddress]bool, error) {
	found := map[blockAddress]bool{}
	for off := uint32(0); ; off += ashlar.IOMax {
		in, err := d.Inspect(k, off, ashlar.IOMax)
		if err != nil {
			return nil, err
		}
		for i := range in.List {
			if in.List[i].ReadFailed() {
				found[blockAt(k, in, i)] = true
			}
		}
		if off+ashlar.IOMax >= in.ChunkSize {
			return found, nil
		}
	}
}

// keepLowerBytes precedes the removal of a lower chunk. An unresolved upper block that has neither a
// fingerprint nor bytes may have been absent, so that the lower block is current. It gets those bytes for a
// salvage, as in a downward merge, and stays unresolved. So does a block for which sameCRC is true.
func keepLowerBytes(d *Disk, lower, upper Key, epoch ashlar.Epoch) error {
	regs, err := d.allRecords(upper)
	for i := 0; i < len(regs) && err == nil; i++ {
		if regs[i].hasLost() {
			err = keepLowerRegion(d, lower, upper, uint32(i)*ashlar.RegionSize, &regs[i], epoch)
		}
	}
	return err
}

// sameCRC reports whether a damaged block has only a CRC-32C, which the lower bytes match and its own do not.
func sameCRC(b *wire.Block, lower []byte) bool {
	return b.Is(wire.BlockKnown) && b.Hash == 0 && !b.Is(wire.BlockTorn) && Matches(b.Fingerprint, lower) &&
		(isZero(b.Data) || b.Sum != SelfChecked && b.Keep == 0 && !Matches(b.Fingerprint, b.Data))
}

// isTornCopy reports whether an interrupted write of p over zeros explains the stored bytes.
func isTornCopy(stored, p []byte) bool {
	const sector = 512
	for at := 0; at < len(stored); at += sector {
		if s := stored[at:][:sector]; !isZero(s) && !bytes.Equal(s, p[at:][:sector]) {
			return false
		}
	}
	return !bytes.Equal(stored, p)
}

// eraseBytes durably zeroes a range of unresolved blocks, and keeps their records.
func eraseBytes(d *Disk, k Key, r Region) error {
	c, err := d.lockForWrite(k)
	if err != nil {
		return err
	}
	if err = d.markDirty(c); err == nil {
		err = d.punch(c, []Region{r})
	}
	d.unlock(c)
	return cmp.Or(err, d.SyncChunk(k))
}

func keepLowerRegion(d *Disk, lower, upper Key, off uint32, record *region, epoch ashlar.Epoch) error {
	below, err := d.Inspect(lower, off, ashlar.RegionSize)
	if err != nil {
		return err
	}
	own, err := d.Inspect(upper, off, ashlar.RegionSize)
	if err != nil {
		return err
	}
	// A replica before 0.14.0 ignores wire.BlockUnproven, and would accept the bytes by their CRC-32C (I-15).
	upgraded := d.catalog.fastDigests.Load()
	var delay error
	empty := blocksWhere(0, min(len(own.List), len(below.List)), func(i int) bool {
		b, p := &own.List[i], below.List[i].Data
		unproven := upgraded && sameCRC(b, p) || record.isUnproven(i, p) && isTornCopy(b.Data, p)
		if b.State != Lost || (b.Is(wire.BlockKnown) || !isZero(b.Data)) && !unproven {
			return false
		}
		// An unreadable block in either layer may be the last copy.
		switch {
		case below.List[i].ReadFailed():
			delay = cmp.Or(delay, delayMove(d, lower, blockAt(lower, below, i)))
		case isZero(below.List[i].Data):
		case b.Is(wire.BlockKnown) && len(own.Awaited) > 0: // the CRC-32C can still identify their copy
			delay = ashlar.E("merge", ashlar.Corrupt, upper.String(), &MoveDelayed{upper, own.Awaited})
		case b.ReadFailed():
			delay = cmp.Or(delay, delayMove(d, lower, blockAt(upper, own, i)))
		default:
			return true
		}
		return false
	})
	if delay != nil {
		return delay
	}
	for _, r := range empty {
		first, run := int(r.Off/block), *own
		run.Off, run.List = off+r.Off, own.List[first:][:r.Len/block]
		// After a crash, damaged bytes without their CRC-32C would count as remains.
		if slices.ContainsFunc(run.List, func(b wire.Block) bool { return !isZero(b.Data) }) {
			if err := eraseBytes(d, upper, Region{run.Off, r.Len}); err != nil {
				return err
			}
		}
		// The records go first. Their old flags would let an outdated replica confirm the new bytes (I-15).
		for i, b := range run.List {
			p := below.List[first+i].Data
			run.List[i] = wire.Block{State: Lost, Keep: b.Keep, Data: p}
			if b.Is(wire.BlockKnown) || record.isUnproven(first+i, p) {
				run.List[i].Flags = wire.BlockUnproven
			}
		}
		if err := cmp.Or(d.Store(upper, &run, false, epoch), d.SyncChunk(upper)); err != nil {
			return err
		}
		if err := d.Store(upper, &run, true, epoch); err != nil {
			return err
		}
	}
	return nil
}
