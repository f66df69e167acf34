package chunkstore

import (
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

// readErrorPatience is how long a block stays in its layer because a read error may pass.
const readErrorPatience = time.Minute

// MoveDelayed says that a merge must leave a chunk in its layer for now. It is the detail of an error of
// kind Corrupt.
type MoveDelayed struct {
	Key Key
	// Awaited are the absent disks that can repair the chunk only under this name. It is empty after a read error.
	Awaited []ashlar.DiskID
}

// Error implements error.
func (e *MoveDelayed) Error() string {
	if len(e.Awaited) == 0 {
		return "the disk cannot read a block, and no other replica has it"
	}
	return fmt.Sprintf("the chunk is damaged, and waits for the disks %v", e.Awaited)
}

// checkMovable fails if the records of a chunk need a repair before a merge.
func checkMovable(d *Disk, k Key) error {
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

// checkMovableBlocks is checkMovable for the result of Inspect.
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
	for i := range in.List {
		if readFailed(d, k, in, i) {
			if err := delayMove(d, k, blockAt(k, in, i)); err != nil {
				return err
			}
			break
		}
	}
	if len(in.Awaited) > 0 && slices.ContainsFunc(in.List, func(b wire.Block) bool { return b.State == Lost && b.Hash == 0 }) {
		return ashlar.E("merge", ashlar.Corrupt, k.String(), &MoveDelayed{k, in.Awaited})
	}
	return checkMovable(d, k)
}

// readFailed reports whether a read error has kept a block's bytes out of the result of Inspect.
func readFailed(d *Disk, k Key, in *wire.Blocks, i int) bool {
	switch b := &in.List[i]; {
	case b.State != Lost || len(b.Data) > 0:
		return false
	case b.Is(wire.BlockKnown | wire.BlockBadRecord):
		return true
	}
	p, ok := blockAt(k, in, i).read(d) // Inspect also omits the zeros of such a block
	return !ok || !isZero(p)
}

// blockAddress names a block of a chunk.
type blockAddress struct {
	key   Key
	index int
}

func blockAt(k Key, in *wire.Blocks, i int) blockAddress {
	return blockAddress{k, int(in.Off/block) + i}
}

// read returns the block's bytes without verifying them.
func (a blockAddress) read(d *Disk) (p []byte, ok bool) {
	c, err := d.get(a.key)
	if err != nil {
		return nil, false
	}
	defer d.handles.release(c)
	p = make([]byte, block)
	return p, c.state.Load() == opened && c.readBlocks(a.index, p)
}

// readError is the error for which a chunk's move waits.
type readError struct {
	at    blockAddress
	since clock.Time
}

// delayMove fails until one block has been unreadable for readErrorPatience. k is the chunk that the merge removes.
func delayMove(d *Disk, k Key, failed blockAddress) error {
	now := readError{failed, d.clk.Now()}
	stored, _ := d.unreadable.LoadOrStore(k, now)
	first := stored.(readError)
	if _, passed := first.at.read(d); passed {
		first = now
		d.unreadable.Store(k, now)
	}
	if now.since.Sub(first.since) < readErrorPatience {
		return ashlar.E("merge", ashlar.Corrupt, k.String(), &MoveDelayed{Key: k})
	}
	return nil
}

// keepLowerBytes precedes the removal of a lower chunk. An unresolved upper block that has neither a
// fingerprint nor bytes may have been absent, so that the lower block is current. It gets those bytes for a
// salvage, as in a downward merge, and stays unresolved.
func keepLowerBytes(d *Disk, lower, upper Key, epoch ashlar.Epoch) error {
	regs, err := d.allRecords(upper)
	for i := 0; i < len(regs) && err == nil; i++ {
		if regs[i].hasLost() {
			err = keepLowerRegion(d, lower, upper, uint32(i)*ashlar.RegionSize, epoch)
		}
	}
	return err
}

func keepLowerRegion(d *Disk, lower, upper Key, off uint32, epoch ashlar.Epoch) error {
	below, err := d.Inspect(lower, off, ashlar.RegionSize)
	if err != nil {
		return err
	}
	own, err := d.Inspect(upper, off, ashlar.RegionSize)
	if err != nil {
		return err
	}
	var delay error
	empty := blocksWhere(0, min(len(own.List), len(below.List)), func(i int) bool {
		if b := &own.List[i]; b.State != Lost || b.Is(wire.BlockKnown) || !isZero(b.Data) {
			return false
		}
		// An unreadable block in either layer may be the last copy.
		switch {
		case readFailed(d, lower, below, i):
			delay = cmp.Or(delay, delayMove(d, lower, blockAt(lower, below, i)))
		case isZero(below.List[i].Data):
		case readFailed(d, upper, own, i):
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
		// The records go first. Their old flags would let an outdated replica confirm the new bytes (I-15).
		for i, b := range run.List {
			run.List[i] = wire.Block{State: Lost, Keep: b.Keep}
		}
		if err := cmp.Or(d.Store(upper, &run, true, epoch), d.SyncChunk(upper)); err != nil {
			return err
		}
		for i := range run.List {
			run.List[i].Data = below.List[first+i].Data
		}
		if err := d.Store(upper, &run, true, epoch); err != nil {
			return err
		}
	}
	return nil
}
