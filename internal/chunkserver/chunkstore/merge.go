package chunkstore

import (
	"cmp"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// An upward merge moves a frozen layer into its only child. A chunk that both layers
// have is merged by Fold (fold.go), or by Fill and then Take. Take renames the files of the other
// chunks, and Unstack ends the merge. Every step may be repeated after a crash. The data that a
// reader of the upper layer sees never changes.

// fillUnit is how much Fill copies at a time, in bytes.
const fillUnit = 256 << 10

// takePage is how many chunks Take lists and renames at a time.
const takePage = 16

// Fill copies into the absent blocks of [off, off+n) of a chunk what the layer
// right below has there. The caller keeps writes out.
func (d *Disk) Fill(k Key, off, n uint32, epoch ashlar.Epoch) error {
	from, ok := d.under(k)
	if !ok {
		return nil
	}
	info, ok, err := d.Info(from)
	if info.Damaged {
		err = headerError(from, nil)
	}
	if err != nil || !ok {
		return err
	}
	var present []Region
	if err := d.written(from, off, n, func(off, n uint32) { present = addRegion(present, off, n) }); err != nil || len(present) == 0 {
		return err
	}
	done := uint32(0)
	last := present[len(present)-1]
	for _, r := range present {
		for at := max(r.Off, done); at < r.Off+r.Len; at = done {
			done = min(at+fillUnit, last.Off+last.Len)
			if err := d.fill(k, from, &info, at, done-at, epoch); err != nil {
				return err
			}
		}
	}
	return nil
}

// fill is Fill of one unit.
func (d *Disk) fill(k, from Key, info *ChunkInfo, off, n uint32, epoch ashlar.Epoch) error {
	gaps, err := d.gaps(k, off, n)
	if err != nil || len(gaps) == 0 {
		return err
	}
	size, origin := info.ChunkSize, info.Origin
	own, ok, err := d.Info(k)
	if err != nil {
		return err
	}
	if ok {
		origin = own.Origin
	}
	for _, r := range gaps {
		err := moveBlocks(d, from, k, r, epoch, func(in *wire.Blocks, put func(*wire.Blocks) error) (err error) {
			if err := checkMovableBlocks(d, from, in); err != nil || !slices.ContainsFunc(in.List, func(b wire.Block) bool { return b.State != Absent }) {
				return err
			}
			if in.End, err = filledEnd(d, k, from, r, size); err != nil {
				return err
			}
			in.Origin = origin
			return put(in)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// filledEnd returns the end of the data in the regions of a gap, once the lower chunk has filled it.
func filledEnd(d *Disk, k, from Key, gap Region, chunkSize uint32) (uint32, error) {
	lo := gap.Off / ashlar.RegionSize * ashlar.RegionSize
	hi := min(chunkSize, (gap.Off+gap.Len+ashlar.RegionSize-1)/ashlar.RegionSize*ashlar.RegionSize)
	upper, err := d.End(k, lo, hi-lo)
	if err != nil {
		return 0, err
	}
	lower, err := d.End(from, lo, hi-lo)
	if err != nil {
		return 0, err
	}
	truncated, err := d.isZeroBlock(k, hi-block)
	if truncated { // the lower chunk's data behind this gap is no longer part of the file
		lower = min(lower, gap.Off+gap.Len)
	}
	return max(upper, lower), err
}

// verifiedFill names the regions of an upper chunk that VerifyFilled has read for one merge in one epoch.
type verifiedFill struct {
	from    Key
	epoch   ashlar.Epoch
	regions [regionsMost]bool
}

// VerifyFilled fails if Fill has copied a block of a range before, and that copy is damaged now. The
// merge would otherwise remove the intact original (I-16). It reads only the blocks that may be equal in both chunks.
func VerifyFilled(d *Disk, k Key, at Region, epoch ashlar.Epoch) error {
	return verifyFilled(d, k, at, epoch, false)
}

// verifyFilled is VerifyFilled. If once is set, it skips the regions that were filled or verified in this epoch.
func verifyFilled(d *Disk, k Key, at Region, epoch ashlar.Epoch, once bool) error {
	from, ok := d.under(k)
	if !ok {
		return nil
	}
	c := d.handles.acquire(k)
	defer d.handles.release(c)
	done := verifiedFill{from: from, epoch: epoch}
	if last := c.verified.Load(); last != nil && last.from == from && last.epoch == epoch {
		done = *last
	}
	lower, upper, first := recordsIn(d, from, at), recordsIn(d, k, at), int(at.Off/ashlar.RegionSize)
	filled := blocksWhere(int(at.Off/block), min(int((at.Off+at.Len)/block), (first+min(len(lower), len(upper)))*perRegion), func(b int) bool {
		l, u, i := &lower[b/perRegion-first], &upper[b/perRegion-first], b%perRegion
		equal := l.state(i) == Data && l.sums[i] == u.sums[i] && (l.hashes[i] == 0 || l.hashes[i] == u.hashes[i] || u.hashes[i] == 0)
		skip := once && (u.epoch >= epoch || done.regions[b/perRegion])
		return !skip && u.state(i) == Data && !u.isCold(i) && (equal || l.state(i) == Lost)
	})
	if len(filled) == 0 {
		return nil
	}
	var bad []Region
	for _, r := range filled {
		for off := r.Off; off < r.Off+r.Len; off += fillUnit {
			in, err := d.Inspect(k, off, min(fillUnit, r.Off+r.Len-off))
			if err != nil {
				return err
			}
			bad = append(bad, LostIn(in)...)
		}
		for i := r.Off / ashlar.RegionSize; i*ashlar.RegionSize < r.Off+r.Len; i++ {
			done.regions[i] = true
		}
	}
	if bad != nil {
		return ashlar.E("merge", ashlar.Corrupt, k.String(), &Damage{Key: k, Regions: bad})
	}
	c.verified.Store(&done)
	return nil
}

// recordsIn returns the records of a range. It returns none if they are unreadable, which Take reports.
func recordsIn(d *Disk, k Key, at Region) (regs []region) {
	c, err := d.get(k)
	if err != nil {
		return nil
	}
	defer d.handles.release(c)
	switch {
	case c.state.Load() != opened || at.Len == 0:
	case at.Off == 0 && at.Len >= c.hdr.size: // one read, which does not fill the cache
		regs, _ = d.everyRecord(c)
	default:
		regs, _ = d.records(c, int(at.Off/ashlar.RegionSize), min(int((at.Off+at.Len-1)/ashlar.RegionSize), c.regions()-1), nil)
	}
	return regs
}

// isZeroBlock reports whether a chunk's own block at an offset is in the state Zero.
func (d *Disk) isZeroBlock(k Key, off uint32) (zero bool, err error) {
	c, err := d.get(k)
	if err != nil {
		return false, err
	}
	defer d.handles.release(c)
	if c.state.Load() != opened {
		return false, nil
	}
	err = d.eachState(c, off, block, func(_, _ uint32, s State) error {
		zero = s == Zero
		return nil
	})
	return zero, err
}

// gaps returns the absent blocks of a range, neighbours joined.
func (d *Disk) gaps(k Key, off, n uint32) (out []Region, err error) {
	c, err := d.get(k)
	if err != nil {
		return nil, err
	}
	defer d.handles.release(c)
	if c.state.Load() != opened {
		return []Region{{off, n}}, nil
	}
	err = d.eachState(c, off, n, func(off, n uint32, s State) error {
		if s == Absent {
			out = append(out, Region{off, n})
		}
		return nil
	})
	return out, err
}

// Take gives the chunks of a layer with indexes in [lo, hi) to the one over it.
// One that this has already is filled by it, as far as Fill has not done so, and
// removed; the others change hands as they are. Nobody may read the upper layer,
// or write to it, meanwhile. Origin is what they note of their file then.
func (d *Disk) Take(g ashlar.PGID, from, into ashlar.LayerID, lo, hi uint32, epoch ashlar.Epoch, origin *wire.Origin) error {
	if e, _ := d.Stacked(g, into); e.Parent != from {
		return nil // done before
	}
	for lo < hi {
		list, err := d.ChunksOf(g, from, lo, takePage)
		if err != nil {
			return err
		}
		if list = slices.DeleteFunc(list, func(i uint32) bool { return i >= hi }); len(list) == 0 {
			break
		}
		if err := d.takeChunks(g, from, into, list, epoch, origin); err != nil {
			return err
		}
		lo = list[len(list)-1] + 1
	}
	return d.syncDir(g, slotOf(from))
}

// takeChunks is Take of some chunks. Removals are durable after syncDir.
func (d *Disk) takeChunks(g ashlar.PGID, from, into ashlar.LayerID, list []uint32, epoch ashlar.Epoch, origin *wire.Origin) error {
	var moving []uint32
	for _, i := range list {
		moves, err := d.prepareTake(Key{g, from, i}, Key{g, into, i}, epoch, origin)
		if err != nil {
			return err
		}
		if moves {
			moving = append(moving, i)
		}
	}
	if len(moving) == 0 {
		return nil
	}
	return d.moveUp(g, from, into, moving)
}

// moveUp durably renames the files of chunks from one layer to another. It replaces the files that
// the other layer has.
func (d *Disk) moveUp(g ashlar.PGID, from, into ashlar.LayerID, moving []uint32) error {
	for _, i := range moving {
		if err := recordRebuild(d, Key{g, from, i}); err != nil {
			return err
		}
	}
	// A clean file needs no mark under its next name.
	if err := d.syncOne(g, from); err != nil {
		return err
	}
	var lower, upper []Key
	for _, i := range moving {
		lower, upper = append(lower, Key{g, from, i}), append(upper, Key{g, into, i})
	}
	if err := prepareRenames(d, upper[0]); err != nil {
		return err
	}
	if err := d.requireFiles(lower); err != nil {
		return err
	}
	if err := d.catalog.release(slices.Concat(lower, upper)...); err != nil {
		return err
	}
	for i := range moving {
		if err := d.renameChunk(lower[i], upper[i]); err != nil {
			// Files that stay released would be removed after the next clean stop.
			return errors.Join(err, d.catalog.reinstate(slices.Concat(lower, upper)))
		}
	}
	renamed := d.catalog.entries(upper)
	if err := d.syncDir(g, slotOf(into)); err != nil {
		return err
	}
	if err := d.syncDir(g, slotOf(from)); err != nil {
		return err
	}
	if err := d.catalog.syncedNames(renamed); err != nil {
		return err
	}
	// Without their rows, these chunks would look like unsynced first writes after a power loss (I-11).
	return d.catalog.sync()
}

// prepareTake fills the upper chunk if there is one, and otherwise tells that the
// lower one is to take its place.
func (d *Disk) prepareTake(from, into Key, epoch ashlar.Epoch, origin *wire.Origin) (moves bool, err error) {
	if _, shows := d.under(into); !shows {
		return false, d.remove(from)
	}
	info, there, err := d.Info(from)
	switch {
	case err != nil || !there: // cut short at birth
		return false, err
	case info.Damaged:
		return false, headerError(from, nil)
	case d.IsSuspect(from):
		return false, ashlar.E("merge", ashlar.Corrupt, from.String(), errors.New("the chunk may have lost writes in a power loss, and has not been verified against"+
			" the other replicas"))
	}
	if err := cmp.Or(CheckMovable(d, from), CheckMovable(d, into)); err != nil {
		return false, err
	}
	if _, ok, err := d.Info(into); err != nil || ok {
		if err == nil { // a primary that has already taken the chunk repeats no Fill
			err = verifyFilled(d, into, Region{Len: info.ChunkSize}, epoch, true)
		}
		if err == nil {
			err = d.Fill(into, 0, info.ChunkSize, epoch)
		}
		if err == nil {
			err = keepLowerBytes(d, from, into, epoch)
		}
		if err == nil { // a member that loses the lower chunk in a catch-up may have missed a Fill of an earlier epoch
			err = d.Touch(into, epoch, nil)
		}
		if err == nil {
			err = d.SyncChunk(into)
		}
		if err == nil {
			err = d.syncDir(into.Group, slotOf(into.Layer))
		}
		if err == nil {
			err = d.requireFiles([]Key{into})
		}
		if err == nil {
			err = d.remove(from)
		}
		return false, err
	}
	// A member that misses this has to be sent all of it.
	return true, d.Touch(from, epoch, origin)
}

// LowerContentEpoch notes that the replicas that were in sync at a merge step can supply a chunk's content.
// next is the epoch that the step wrote into its records.
func (d *Disk) LowerContentEpoch(k Key, next ashlar.Epoch) { d.catalog.lowerEpoch(k, next) }

// renameChunk renames the file of one chunk over the file of another chunk. The change is
// durable after syncDir of both.
func (d *Disk) renameChunk(from, into Key) error {
	a, b := d.handles.acquire(into), d.handles.acquire(from)
	defer d.handles.release(a)
	defer d.handles.release(b)
	a.wmu.Lock()
	defer a.wmu.Unlock()
	b.wmu.Lock()
	defer b.wmu.Unlock()
	if b.dirty && b.f != nil { // nobody would find its handle by its new name
		if err := b.f.Flush(); err != nil {
			return d.lose(err)
		}
	}
	if err := d.unresolved.renaming(from, into); err != nil {
		return err
	}
	if err := d.moveFile(from, into); err != nil {
		return d.ioErr("rename", from, err)
	}
	d.unborn.Delete(into)
	d.unreadable.Delete(from)
	d.handles.forget(a)
	d.handles.forget(b)
	d.healed.Add(d.rot.gone(from) + d.rot.gone(into))
	return nil
}

// Unstack ends a merge: the upper layer, which has everything by now, lies over
// what was below the lower one. Nobody may use the group meanwhile.
func (d *Disk) Unstack(g ashlar.PGID, from, into ashlar.LayerID) error {
	e, ok := d.Stacked(g, into)
	if !ok || e.Parent != from {
		return d.SetStacks(g, nil)
	}
	if err := d.SetGeneration(g, from, merged); err != nil {
		return err
	}
	if err := d.syncOne(g, into); err != nil { // what was copied may have been durable before
		return err
	}
	under, _ := d.Stacked(g, from)
	if e.Parent = under.Parent; under.Parent != 0 {
		e.Hidden = min(e.Hidden, under.Hidden)
	}
	return d.SetStacks(g, []wire.Stacked{e})
}
