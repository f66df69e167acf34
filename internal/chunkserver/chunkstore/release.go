package chunkstore

import (
	"cmp"
	"errors"
	"math/bits"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file moves the bytes of blocks between a chunk file and a stripe. That changes no content and no epoch, so the
// replicas may differ in which blocks are cold. The new location is always durable before the old one is released (I-18).

// recallStep is how much Recall reads and syncs at a time, in bytes. Writes to the chunk wait meanwhile.
const recallStep = 4 << 20

var errNotReleasable = errors.New("the chunk differs from the stripe, or has blocks that are damaged or not verified")

func notReleasable(k Key) error {
	return ashlar.E("release data of", ashlar.Conflict, k.String(), errNotReleasable)
}

// Release makes exactly some blocks of a chunk cold in a stripe, and durably frees their space. All shards of the stripe
// must be durable. The zero value of to returns all blocks to the file, and ends the reference. Release fails with Conflict
// if the blocks differ here. It is safe to repeat. The caller keeps writes out.
func Release(d *Disk, k Key, to *wire.ColdBlocks) error {
	if err := recall(d, k, to.Masks, func(step func() error) error { return step() }); err != nil {
		return err
	}
	if err := d.SyncChunk(k); err != nil {
		return err
	}
	c, err := d.lockForWrite(k)
	if err != nil {
		return err
	}
	if to.Ref.ID.IsZero() {
		err = c.dropStripe(d)
	} else {
		err = c.release(d, to)
	}
	if d.unlock(c); err != nil {
		return err
	}
	return d.SyncChunk(k)
}

// releasableRecords returns the records of a chunk, unless damage or a power loss has left doubts about them.
// c.wmu must be held.
func (c *chunk) releasableRecords(d *Disk) ([]region, error) {
	if c.state.Load() != opened || c.headless || d.IsSuspect(c.key) || c.isUnlinked(d) {
		return nil, notReleasable(c.key)
	}
	regs, err := d.everyRecord(c)
	if err == nil && slices.ContainsFunc(regs, func(r region) bool { return r.hasLost() }) {
		err = notReleasable(c.key)
	}
	return regs, err
}

// dropStripe is Release without a stripe. c.wmu must be held.
func (c *chunk) dropStripe(d *Disk) error {
	if listed, _ := d.catalog.stripeOf(c.key); listed == (stripeRow{}) {
		return nil
	}
	if c.state.Load() == absent && c.entry != nil { // a crash has interrupted its creation
		d.catalog.endReference(c.entry, wire.StripeID{}, 0)
		return nil
	}
	regs, err := c.releasableRecords(d)
	if err != nil || coldBlocks(regs) > 0 {
		return cmp.Or(err, notReleasable(c.key))
	}
	defer c.keepModTime(d)()
	if err := d.markDirty(c); err != nil {
		return err
	}
	return c.removeReference(d)
}

// release is Release for a synced chunk without other cold blocks. c.wmu must be held.
func (c *chunk) release(d *Disk, to *wire.ColdBlocks) error {
	regs, err := c.releasableRecords(d)
	if err != nil || !hasBlocks(regs, to) {
		return cmp.Or(err, notReleasable(c.key))
	}
	next := c.reference(d).successor(to.Ref)
	next.versions = make([]uint16, len(to.Masks))
	for i, mask := range to.Masks {
		if mask != 0 {
			next.setReleased(i)
			next.versions[i] = uint16(regs[i].version)
		}
		if mask != 0 && !to.Verified && err == nil {
			err = c.checkStripeHas(d, next.StripeRef, i, &regs[i], mask)
		}
	}
	if err != nil {
		return err
	}
	defer c.keepModTime(d)()
	if err := d.markDirty(c); err != nil {
		return err
	}
	if err := c.setReference(d, next); err != nil {
		return err
	}
	for _, run := range blocksWhere(0, len(to.Masks), func(i int) bool { return regs[i].cold != to.Masks[i] }) { // a block stands for a region
		if err := c.setColdMasks(d, int(run.Off/block), to.Masks[run.Off/block:][:run.Len/block]); err != nil {
			return err
		}
	}
	if err := syncFile(d, c.f); err != nil {
		return err
	}
	cold := blocksWhere(0, len(to.Masks)*perRegion, func(b int) bool { return to.Masks[b/perRegion]>>(b%perRegion)&1 != 0 })
	if err := cmp.Or(d.punch(c, cold), syncFile(d, c.f)); err != nil {
		return err
	}
	d.catalog.endReference(c.entry, to.Ref.ID, len(to.Fingerprints))
	return nil
}

// checkStripeHas fails unless a stripe has some blocks of a region, or the chunk loses no copy of them by their release (I-16).
// That copy is in its file or in its present stripe. c.wmu must be held.
func (c *chunk) checkStripeHas(d *Disk, ref wire.StripeRef, index int, r *region, mask uint16) error {
	first := index * perRegion
	local := func(b int) bool { return mask>>(b-first)&1 != 0 && !c.unallocated(b) }
	if c.reference(d).ID == ref.ID && mask&^r.cold == 0 {
		if found, err := findDataAt(c.f, c.at(first)); err == nil && (!found || blocksWhere(first, first+perRegion, local) == nil) {
			return nil
		}
	}
	s := scratches.Get().(*scratch)
	defer s.put()
	p := s.bytes(ashlar.RegionSize)
	missing, err := readStripeOf(d, c.key, ref, first, p)
	for b := 0; b < perRegion && err == nil; b++ {
		if mask>>b&1 != 0 && (slices.Contains(missing, b) || !Matches(wire.Fingerprint{Sum: r.sums[b], Hash: r.hashes[b]}, p[b*block:][:block])) {
			err = notReleasable(c.key)
		}
	}
	return err
}

// hasBlocks reports whether records have the given blocks, and no other cold ones.
func hasBlocks(regs []region, want *wire.ColdBlocks) bool {
	prints := want.Fingerprints
	for i := range regs {
		r, mask := &regs[i], maskAt(want.Masks, i)
		if r.cold&^mask != 0 || bits.OnesCount16(mask) > len(prints) {
			return false
		}
		for ; mask != 0; mask, prints = mask&(mask-1), prints[1:] {
			b, f := bits.TrailingZeros16(mask), prints[0]
			if r.state(b) != Data || r.sums[b] != f.Sum || r.hashes[b] != f.Hash && r.hashes[b] != 0 && f.Hash != 0 {
				return false
			}
		}
	}
	return len(prints) == 0 && len(want.Masks) <= len(regs)
}

func maskAt(masks []uint16, region int) uint16 {
	if region < len(masks) {
		return masks[region]
	}
	return 0
}

// keepModTime returns a function that restores the modification time of a chunk's file. A restore of the metadata would
// otherwise take a relocation of blocks for a write. c.wmu must be held until that function returns.
func (c *chunk) keepModTime(d *Disk) (restore func()) {
	name := d.chunkPath(c.key)
	st, err := d.fs.Stat(name)
	return func() {
		if err == nil {
			_ = d.fs.SetModTime(name, st.ModTime()) // after a failure, a restore only lists the file as changed
		}
	}
}

// setColdMasks rewrites the records from a region on with other cold blocks. c.wmu must be held.
func (c *chunk) setColdMasks(d *Disk, first int, masks []uint16) error {
	e, err := d.editRecords(c, uint32(first)*ashlar.RegionSize, uint32(len(masks))*ashlar.RegionSize, 0)
	if err != nil {
		return err
	}
	defer e.s.put()
	e.repair, e.relocation = true, true
	for i, mask := range masks {
		e.regs[i].cold, e.regs[i].fresh = mask, e.regs[i].fresh&^mask
	}
	return d.commit(e)
}

// Recall returns the bytes of all cold blocks of a chunk to its file. The reference stays. Clients may use the chunk meanwhile.
// run must call each step, or return an error.
func Recall(d *Disk, k Key, run func(step func() error) error) error { return recall(d, k, nil, run) }

// recall is Recall for the blocks that keep lacks.
func recall(d *Disk, k Key, keep []uint16, run func(step func() error) error) error {
	const step = recallStep / ashlar.RegionSize
	regs, err := d.allRecords(k)
	for i := 0; i < len(regs) && err == nil; i++ {
		if regs[i].cold&^maskAt(keep, i) != 0 {
			err = run(func() error { return recallRegions(d, k, i, min(step, len(regs)-i), keep) })
			i += step - 1
		}
	}
	return err
}

func recallRegions(d *Disk, k Key, first, n int, keep []uint16) error {
	c, err := d.lockForWrite(k)
	if err != nil {
		return err
	}
	defer d.unlock(c)
	if c.state.Load() != opened || first+n > c.regions() {
		return nil // it has been removed
	}
	regs, err := d.records(c, first, first+n-1, nil)
	if err != nil {
		return err
	}
	masks := make([]uint16, n)
	for i := range masks {
		masks[i] = regs[i].cold & maskAt(keep, first+i)
	}
	runs := blocksWhere(first*perRegion, (first+n)*perRegion, func(b int) bool {
		i := b/perRegion - first
		return (regs[i].cold&^masks[i])>>(b%perRegion)&1 != 0
	})
	if len(runs) == 0 {
		return nil
	}
	if err := d.space.take(amount{bytes: Size(runs)}, Fresh); err != nil {
		return err
	}
	defer c.keepModTime(d)()
	if err := d.markDirty(c); err != nil {
		return err
	}
	if err := c.copyFromStripe(d, runs); err != nil {
		return err
	}
	for _, run := range blocksWhere(0, n, func(i int) bool { return regs[i].cold != masks[i] }) { // a block stands for a region
		if err := c.setColdMasks(d, first+int(run.Off/block), masks[run.Off/block:][:run.Len/block]); err != nil {
			return err
		}
	}
	return nil
}

// copyFromStripe durably writes the bytes of cold blocks into the file. c.wmu must be held.
func (c *chunk) copyFromStripe(d *Disk, runs []Region) error {
	s := scratches.Get().(*scratch)
	defer s.put()
	s.strict = true
	for _, r := range runs {
		p := s.bytes(int(r.Len))
		_, bad, err := d.tryView(c, r.Off, r.Len, p, s, nil)
		if err != nil {
			return err
		}
		if bad != nil {
			return ashlar.E("read chunk", ashlar.Corrupt, c.key.String(), &Damage{Key: c.key, Regions: bad})
		}
		if err := c.writeAt(d, p, c.at(int(r.Off/block))); err != nil {
			return d.ioErr("write", c.key, err)
		}
	}
	return syncFile(d, c.f)
}
