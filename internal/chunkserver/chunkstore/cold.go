package chunkstore

import (
	"cmp"
	"errors"
	"fmt"
	"math/bits"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file reads cold blocks. Their records are here, and their bytes are in the stripe that the chunk references.
// See docs/internals/protocol/tier.md.

// StripeReader reads stripes from other disks.
type StripeReader interface {
	// ReadStripe fills dst with a chunk's blocks from an offset on. missing has the indexes of those that the stripe
	// does not contain, or has lost. It returns within seconds, and fails if an unreachable disk may have a block.
	ReadStripe(ref wire.StripeRef, off uint32, dst []byte) (missing []int, err error)
}

// ErrStripeUnavailable says that too few shards of a stripe are reachable. It comes with the kind NotReady, and is no damage.
var ErrStripeUnavailable = errors.New("too few shards of the encoded data are reachable")

// stripeUse says what a read does about cold blocks.
type stripeUse uint8

const (
	readStripe stripeUse = iota
	skipStripe           // they count as intact if the chunk has a reference
)

func (r *region) isCold(i int) bool { return r.cold>>i&1 != 0 }

// blocksIn returns a bit for each block that is in a state.
func (r *region) blocksIn(s State) (set uint16) {
	for b := range perRegion {
		if r.state(b) == s {
			set |= 1 << b
		}
	}
	return set
}

func coldBlocks(regs []region) (n int) {
	for i := range regs {
		n += bits.OnesCount16(regs[i].cold)
	}
	return n
}

// readCold reads whole blocks from the chunk's stripe without verifying them. It returns the indexes of the missing ones.
func (c *chunk) readCold(d *Disk, first int, p []byte) (missing []int, err error) {
	ref := c.reference(d)
	if ref.ID.IsZero() {
		for i := range len(p) / block {
			missing = append(missing, i)
		}
		return missing, nil
	}
	return readStripeOf(d, c.key, ref.StripeRef, first, p)
}

// readStripeOf is readCold for any stripe of a chunk.
func readStripeOf(d *Disk, k Key, ref wire.StripeRef, first int, p []byte) (missing []int, err error) {
	if err = errors.New("this program cannot read stripes"); d.stripes != nil {
		missing, err = d.stripes.ReadStripe(ref, uint32(first)*block, p)
	}
	if err != nil {
		return nil, ashlar.E("read chunk", ashlar.NotReady, k.String(), fmt.Errorf("%w: %v", ErrStripeUnavailable, err)) //nolint:errorlint // its kind must not count
	}
	return missing, nil
}

// readColdRun is Disk.readRun for cold blocks.
func (v *view) readColdRun(d *Disk, c *chunk, b int, p []byte, bad []Region) ([]Region, error) {
	if v.use == skipStripe && !c.reference(d).ID.IsZero() {
		return bad, nil
	}
	missing, err := c.readCold(d, b, p)
	if err != nil {
		return nil, err
	}
	for i := range len(p) / block {
		if slices.Contains(missing, i) {
			bad = addRegion(bad, uint32(b+i)*block, block)
		} else {
			bad = v.check(b+i, p[i*block:][:block], bad)
		}
	}
	return bad, nil
}

// inspectStripe completes the result of inspect from the chunk's stripe. It reads the cold blocks. It also offers
// the stripe's bytes for damaged blocks, which may have been cold (I-16). c.wmu must be held.
func (c *chunk) inspectStripe(d *Disk, out *wire.Blocks) error {
	damaged := func(b *wire.Block) bool {
		return b.State == Lost && !Matches(b.Fingerprint, b.Data) && !c.reference(d).ID.IsZero()
	}
	wanted := func(i int) bool { return out.List[i].Is(wire.BlockCold) || damaged(&out.List[i]) }
	first := int(out.Off / block)
	for _, run := range blocksWhere(0, len(out.List), wanted) {
		at, data := int(run.Off/block), make([]byte, run.Len)
		missing, err := c.readCold(d, first+at, data)
		for i := range int(run.Len / block) {
			b, p := &out.List[at+i], data[i*block:][:block]
			switch {
			case err != nil && isZero(b.Data):
				return err
			case err != nil || slices.Contains(missing, i):
				p = nil
			}
			if b.Is(wire.BlockCold) {
				c.inspectColdBlock(d, first+at+i, b, p)
			} else {
				offerStripeBytes(b, p)
			}
		}
	}
	return nil
}

// inspectColdBlock fills in a cold block. p has the stripe's bytes, or is nil.
func (c *chunk) inspectColdBlock(d *Disk, index int, b *wire.Block, p []byte) {
	if Matches(b.Fingerprint, p) {
		b.Data = p
		return
	}
	regs, _ := d.records(c, index/perRegion, index/perRegion, nil) // inspect has cached it
	*b = regs[0].damaged(index % perRegion)
	b.Flags |= wire.BlockCold
	// A crash can precede the release of the local bytes.
	if p = make([]byte, block); c.readBlocks(index, p) && Matches(b.Fingerprint, p) {
		b.Data = p
	} else {
		b.Flags |= wire.BlockReadError
	}
}

// offerStripeBytes gives a damaged block the stripe's bytes p, unless they are nil or contradict it.
func offerStripeBytes(b *wire.Block, p []byte) {
	switch {
	case b.Is(wire.BlockKnown):
		if Matches(b.Fingerprint, p) {
			b.Data = p
		}
	case isZero(b.Data):
		// A hole proves nothing here, and the stripe may predate a truncation. So these bytes need a proof (I-15).
		b.Flags &^= wire.BlockBadRecord | wire.BlockUnallocated
		if b.Data = nil; !isZero(p) {
			b.Data, b.Flags = p, b.Flags|wire.BlockCold
		}
	}
}

// HasStripe reports whether the catalog lists a reference for a chunk.
func HasStripe(d *Disk, k Key) bool { return !StripeOf(d, k).IsZero() }

// StripeOf returns the stripe that the catalog lists for a chunk, or zero.
func StripeOf(d *Disk, k Key) wire.StripeID {
	listed, _ := d.catalog.stripeOf(k)
	return listed.id
}

// InspectCold is Inspect that does not read cold blocks. These have the flag wire.BlockCold and no bytes. It returns
// nil if the range has no cold block, or has damage.
func InspectCold(d *Disk, k Key, off, n uint32) (*wire.Blocks, wire.StripeRef, error) {
	if !HasStripe(d, k) {
		return nil, wire.StripeRef{}, nil
	}
	c, err := d.lockForWrite(k)
	if err != nil {
		return nil, wire.StripeRef{}, d.Failed() // Inspect reports damage
	}
	defer d.unlock(c)
	if c.state.Load() != opened || off >= c.hdr.size || c.reference(d).ID.IsZero() {
		return nil, wire.StripeRef{}, nil
	}
	regs, err := d.records(c, int(off/ashlar.RegionSize), int((min(off+n, c.hdr.size)-1)/ashlar.RegionSize), nil)
	if err != nil || coldBlocks(regs) == 0 {
		return nil, wire.StripeRef{}, d.Failed()
	}
	out := &wire.Blocks{Off: off, List: make([]wire.Block, n/block)}
	if c.inspect(d, out); LostIn(out) != nil {
		out = nil
	}
	return out, c.reference(d).StripeRef, d.Failed()
}

// ErrOtherStripe says that a chunk cannot take cold blocks, because it needs another stripe. It comes with the kind Conflict.
var ErrOtherStripe = errors.New("the chunk references another stripe")

// StoreCold stores the result of InspectCold from another replica.
func StoreCold(d *Disk, k Key, in *wire.Blocks, ref wire.StripeRef, epoch ashlar.Epoch) error {
	return (&importer{d: d, key: k, in: in, epoch: epoch, ref: ref}).run()
}

// checkReference fails unless a chunk may reference the importer's stripe. c.wmu must be held.
func (p *importer) checkReference(c *chunk) error {
	if p.ref.ID.IsZero() || c.state.Load() != opened {
		return nil
	}
	own := c.reference(p.d).ID
	if own == p.ref.ID {
		return nil
	}
	regs, err := p.d.everyRecord(c)
	if err == nil && !slices.ContainsFunc(regs, func(r region) bool { return r.cold != 0 || r.hasLost() && !own.IsZero() }) {
		return nil
	}
	return cmp.Or(p.d.Failed(), error(ashlar.E("import chunk", ashlar.Conflict, p.key.String(), ErrOtherStripe)))
}

// adoptReference durably makes a chunk reference the importer's stripe, before it gets cold records. c.wmu must be held.
func (p *importer) adoptReference(c *chunk) error {
	d := p.d
	if p.ref.ID.IsZero() {
		return nil
	}
	own := c.reference(d)
	next := own.successor(p.ref)
	for i := range p.in.List {
		if p.isCold(&p.in.List[i]) {
			next.setReleased((int(p.in.Off/block) + i) / perRegion)
		}
	}
	if own.inFile == p.ref.ID && own.ID == p.ref.ID {
		d.catalog.markUnfinished(c.entry) // a power loss may tear the reference
		if next.released == own.released {
			return nil
		}
		return c.writeReference(d, next)
	}
	if !own.ID.IsZero() { // the stored records may still need the former stripe
		if err := syncFile(d, c.f); err != nil {
			return err
		}
	}
	if err := c.setReference(d, next); err != nil {
		return err
	}
	return syncFile(d, c.f)
}

// hasIntactCopy reports whether a block's local bytes are certainly those of a cold block from elsewhere. They stay, because
// nothing has verified the stripe's shards (I-16).
func (e *edit) hasIntactCopy(b int, x *wire.Block) bool {
	r, i := &e.regs[b/perRegion-e.r0], b%perRegion
	if r.state(i) != Data || r.isCold(i) || x.Hash == 0 || x.Sum == SelfChecked || (wire.Fingerprint{Sum: r.sums[i], Hash: r.hashes[i]}) != x.Fingerprint {
		return false
	}
	p := make([]byte, block)
	return e.c.readBlocks(b, p) && Matches(x.Fingerprint, p)
}

func (e *edit) isCold(b int) bool { return e.regs[b/perRegion-e.r0].isCold(b % perRegion) }

// setCold records that a block's bytes are in the stripe.
func (e *edit) setCold(b int, f wire.Fingerprint) {
	r, i := &e.regs[b/perRegion-e.r0], b%perRegion
	r.set(i, Data, f.Sum)
	r.hashes[i], r.cold, r.fresh = f.Hash, r.cold|1<<i, r.fresh&^(1<<i)
}

// moveBlocks passes a range of a chunk to store, for the chunk into in another layer. Cold blocks move as references,
// unless into needs another stripe. store completes the blocks, and calls put for each part that it wants stored.
func moveBlocks(d *Disk, from, into Key, at Region, epoch ashlar.Epoch, store func(in *wire.Blocks, put func(*wire.Blocks) error) error) error {
	in, ref, err := InspectCold(d, from, at.Off, at.Len)
	modified := d.catalog.modifiedAt(from)
	put := func(part *wire.Blocks) error {
		return (&importer{d: d, key: into, in: part, epoch: epoch, moved: true, ref: ref, modified: modified}).run()
	}
	if err == nil && in != nil {
		err = store(in, put)
	}
	if (err != nil || in != nil) && !errors.Is(err, ErrOtherStripe) {
		return err
	}
	if in, err = d.Inspect(from, at.Off, at.Len); err != nil {
		return err
	}
	ref = wire.StripeRef{}
	return store(in, put)
}
