package chunkstore

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file stores blocks that come from another replica or layer. They may use most of the reserve of
// a full disk.

// Import stores a Copy. Replace first makes the whole chunk absent, and the chunk must not be served
// until all of it is imported.
func (d *Disk) Import(k Key, in *wire.Copy, epoch ashlar.Epoch) error {
	blocks, err := Unpack(in)
	if err != nil {
		return ashlar.E("import chunk", ashlar.Invalid, k.String(), err)
	}
	return (&importer{d: d, key: k, in: blocks, epoch: epoch, replace: in.Replace}).run()
}

// Store stores blocks that Inspect has returned. moved says that they come from another layer.
// Otherwise an unresolved block leaves the bytes in its place, because they may be the last copy.
// tornBlocks has the exception.
// Store and Import rewrite a damaged header.
func (d *Disk) Store(k Key, in *wire.Blocks, moved bool, epoch ashlar.Epoch) error {
	return (&importer{d: d, key: k, in: in, epoch: epoch, moved: moved}).run()
}

// StoreOverBadSectors is Store that also replaces the unreadable pages of the blocks' records. The caller must
// have tried to repair these pages. Their other blocks keep their bytes, and count as damaged.
func StoreOverBadSectors(d *Disk, k Key, in *wire.Blocks, epoch ashlar.Epoch) error {
	return (&importer{d: d, key: k, in: in, epoch: epoch, overBadSectors: true}).run()
}

// Rewrite is Store for blocks that were read from the same range of this chunk. The content digest then
// still describes the unresolved ones (I-16).
func (d *Disk) Rewrite(k Key, in *wire.Blocks, epoch ashlar.Epoch) error {
	return (&importer{d: d, key: k, in: in, epoch: epoch, own: true}).run()
}

// ErrChanged says that blocks have changed since they were inspected.
var ErrChanged = errors.New("the blocks have changed during their repair")

// Repair replaces the blocks was, which Inspect has returned, or fails with ErrChanged. It therefore
// never overwrites a newer write. It does not raise the ContentEpoch.
func (d *Disk) Repair(k Key, was []wire.Block, in *wire.Blocks, epoch ashlar.Epoch) error {
	return (&importer{d: d, key: k, in: in, epoch: epoch, was: was}).run()
}

// Unpack returns the blocks of a Copy.
func Unpack(in *wire.Copy) (*wire.Blocks, error) {
	if n := bytes.Count(in.States, []byte{Data}); len(in.Sums) != n || len(in.Data) != n*block {
		return nil, fmt.Errorf("the message lists %d data blocks, but has %d checksums and %d bytes of data (a bug or version mismatch in the sender)", n, len(in.Sums), len(in.Data))
	}
	out, at := &wire.Blocks{ChunkSize: in.ChunkSize, Origin: in.Origin, Off: in.Off, End: in.End, List: make([]wire.Block, len(in.States))}, 0
	for i, s := range in.States {
		if out.List[i].State = s; s == Data {
			out.List[i].Sum, out.List[i].Data = in.Sums[at], in.Data[at*block:][:block]
			at++
		}
	}
	return out, nil
}

// CheckBlocks verifies blocks that another node has sent.
func CheckBlocks(k Key, list []wire.Block) error {
	for i := range list {
		switch b := &list[i]; {
		case b.State > Lost || b.Keep >= block || len(b.Data) != 0 && len(b.Data) != block:
			return ashlar.E("import chunk", ashlar.Invalid, k.String(), fmt.Errorf("block %d of the received data is malformed (a bug or version mismatch in the sender)", i))
		case b.State == Data && !Matches(b.Fingerprint, b.Data):
			return ashlar.E("import chunk", ashlar.Corrupt, k.String(), fmt.Errorf("checksum mismatch in block %d of the received data", i))
		}
	}
	return nil
}

// importer is one call of Import, Store, StoreOverBadSectors, Rewrite or Repair.
type importer struct {
	d              *Disk
	key            Key
	in             *wire.Blocks
	epoch          ashlar.Epoch
	replace, moved bool
	overBadSectors bool
	ref            wire.StripeRef // has the blocks with wire.BlockCold
	modified       uint64         // see edit
	own            bool           // it is a Rewrite
	was            []wire.Block   // nil unless it is a repair
}

func (p *importer) run() error {
	d, k, in := p.d, p.key, p.in
	if !validChunkSize(in.ChunkSize) || in.Off%block != 0 || uint64(in.Off)+uint64(len(in.List))*block > uint64(in.ChunkSize) {
		return ashlar.E("import chunk", ashlar.Invalid, k.String(),
			fmt.Errorf("invalid range of %d blocks at offset %d for chunk size %d (a bug or version mismatch in the sender)", len(in.List), in.Off, in.ChunkSize))
	}
	local := in.List
	if !p.ref.ID.IsZero() {
		local = slices.DeleteFunc(slices.Clone(local), func(b wire.Block) bool { return p.isCold(&b) })
	}
	err := CheckBlocks(k, local)
	if err == nil && p.replace {
		err = d.replace(k, in.ChunkSize, p.epoch)
	}
	if err != nil || len(in.List) == 0 {
		return err
	}
	c, err := d.lockForWrite(k)
	if HeaderDamaged(err) {
		if err = d.RestoreHeader(k, in.ChunkSize, in.Origin, p.epoch); err == nil {
			c, err = d.lockForWrite(k)
		}
	}
	if err != nil {
		return err
	}
	defer d.handles.release(c)
	var lo, n int64
	written, err := p.store(c)
	if err == nil && written > 0 { // or a whole group is left for the sync at its end
		lo, n = c.written(in.Off, written)
	}
	if c.wmu.Unlock(); n > 0 {
		_ = c.f.Writeback(lo, n) // only a hint; Sync reports errors
	}
	return err
}

func (p *importer) isCold(b *wire.Block) bool {
	return b.State == Data && b.Is(wire.BlockCold) && !p.ref.ID.IsZero()
}

// begin checks that the blocks may be stored, and starts the edit. c.wmu must be held.
func (p *importer) begin(c *chunk) (*edit, error) {
	d, in := p.d, p.in
	if c.state.Load() == opened && c.hdr.size != in.ChunkSize {
		return nil, ashlar.E("import chunk", ashlar.Invalid, p.key.String(),
			fmt.Errorf("the request has chunk size %d, but the stored chunk has size %d (a bug or version mismatch in the sender)", in.ChunkSize, c.hdr.size))
	}
	if err := p.checkReference(c); err != nil {
		return nil, err
	}
	lost := LostIn(in)
	if p.was != nil {
		if err := p.checkUnchanged(c, Size(lost) < uint64(len(in.List))*block); err != nil {
			return nil, err
		}
	}
	if p.overBadSectors && c.state.Load() == opened {
		c.replaceUnreadablePages(d, in.Off, uint32(len(in.List))*block)
	}
	if len(lost) > 0 {
		if err := d.unresolved.Add(p.key, in.Awaited); err != nil {
			return nil, err
		}
	}
	return d.edit(c, in.Off, uint32(len(in.List))*block, p.epoch)
}

// checkUnchanged fails unless a repair will replace exactly the blocks that it has inspected. If it has a
// source, it also gives up their unreadable pages of records. c.wmu must be held.
func (p *importer) checkUnchanged(c *chunk, hasSource bool) error {
	off, n := p.in.Off, uint32(len(p.in.List))*block
	compare := func() error {
		now := &wire.Blocks{Off: off, List: make([]wire.Block, len(p.in.List))}
		if c.state.Load() == opened {
			if err := c.inspectFully(p.d, now); err != nil {
				return err
			}
		}
		same := func(a, b wire.Block) bool {
			return a.State == b.State && a.Fingerprint == b.Fingerprint && a.Keep == b.Keep && a.Since == b.Since
		}
		if !slices.EqualFunc(p.was, now.List, same) {
			return ashlar.E("repair chunk", ashlar.NotReady, p.key.String(), ErrChanged)
		}
		return nil
	}
	first, last := int(off/ashlar.RegionSize), int((off+n-1)/ashlar.RegionSize)
	cached := c.state.Load() != opened || c.hasRecords(first, last)
	if err := compare(); err != nil || cached {
		return err
	}
	if hasSource {
		c.replaceUnreadablePages(p.d, off, n)
	}
	// A read error may have passed since the comparison, and the page may have intact records (I-16).
	if _, err := p.d.records(c, first, last, nil); err != nil {
		return err
	}
	return compare()
}

// store writes the data and then the records. It returns the size of the data. c.wmu must be held.
func (p *importer) store(c *chunk) (written uint32, err error) {
	d, in := p.d, p.in
	e, err := p.begin(c)
	if err != nil {
		return 0, err
	}
	defer e.s.put()
	e.how, e.end, e.repair, e.modified = imported, uint64(in.End), p.was != nil, p.modified
	e.sameLost = p.own || p.moved && LostIn(in) == nil // like a write, a merge keeps the proof of the page's other blocks (I-16)
	occupied := func(b int) bool { return e.state(b) == Data || e.state(b) == Lost }
	replaced, stillTorn := p.tornBlocks(e)
	writes := func(b int) bool {
		x := &in.List[b-e.b0]
		return x.State == Data && !p.isCold(x) && (occupied(b) || !c.hasLeftover(b, x)) || x.State == Lost && len(x.Data) > 0 && (!occupied(b) || p.moved || replaced[b])
	}
	runs := blocksWhere(e.b0, e.b1, writes)
	stays := make([]bool, len(in.List))
	for i := range stays {
		stays[i] = p.isCold(&in.List[i]) && e.hasIntactCopy(e.b0+i, &in.List[i])
	}
	holes := blocksWhere(e.b0, e.b1, func(b int) bool {
		return occupied(b) && !writes(b) && !stays[b-e.b0] && in.List[b-e.b0].State != Lost
	})
	need := e.needs()
	need.bytes = Size(blocksWhere(e.b0, e.b1, func(b int) bool { return writes(b) && (e.state(b) != Data || e.isCold(b)) }))
	if err := d.space.take(need, Repair); err != nil {
		return 0, err
	}
	if e.repair && p.was[0].State == Lost { // if this write is torn, the blocks are merely damaged again
		err = d.markDirty(c)
	} else {
		err = d.prepare(e, in.ChunkSize, &in.Origin)
	}
	if err == nil {
		err = p.adoptReference(c)
	}
	if err != nil {
		return 0, err
	}
	for i, r := range runs {
		first := int(r.Off / block)
		if err := d.removeLeftovers(c, first, first+int(r.Len/block)); err != nil {
			return 0, err
		}
		if err := c.writeAt(d, joined(in.List[first-e.b0:][:r.Len/block], e.s), c.at(first)); err != nil {
			return 0, d.writeFailed(e, runs[:i+1], err)
		}
	}
	for i := range e.regs {
		if at := (e.r0+i)*perRegion + int(e.regs[i].cut/block); at >= e.b0 && at < e.b1 { // that block is replaced
			e.regs[i].cut = 0
		}
	}
	for i, x := range in.List {
		switch b := e.b0 + i; x.State {
		case Data:
			if !p.isCold(&x) {
				e.setData(b, x.Sum, x.Data)
			} else if !stays[i] {
				e.setCold(b, x.Fingerprint)
			}
		case Lost:
			if !e.repair && !writes(b) && !(x.Is(wire.BlockBadRecord) && e.holdsOwnCopy(b, x.Data)) { // these flags describe the sender's bytes
				x.Flags &^= wire.BlockBadRecord | wire.BlockTorn
			}
			if !e.repair && !writes(b) && x.Hash == 0 && x.Is(wire.BlockKnown) && c.holds(b, x.Sum, make([]byte, block)) { // the sender has rejected these bytes
				x.Flags &^= wire.BlockKnown
			}
			if !e.repair && !p.moved && writes(b) && !x.Is(wire.BlockTorn) { // the sender might confirm this copy of its bytes (I-15)
				x.Flags &^= wire.BlockBadRecord
			}
			if flags, ok := stillTorn[b]; ok {
				x.Flags = flags
			}
			if p.moved { // these describe the other layer
				x.Since, x.Flags = 0, x.Flags&^(wire.BlockFresh|wire.BlockFromBelow)
				if x.Hash == 0 { // the version that it replaces may have the same CRC-32C
					x.Flags &^= wire.BlockKnown
				}
			}
			e.setUnresolved(b, x)
		default:
			e.set(b, x.State, 0)
		}
	}
	if err := d.commit(e); err != nil {
		return 0, err
	}
	d.inherited.Add(d.spoilt(c, LostIn(in)...))
	return uint32(Size(runs)), d.punch(c, holes)
}

// holdsOwnCopy reports whether a block has the bytes p, unless an earlier import may have put them there. The
// sender's damaged bytes would then confirm themselves (I-15).
func (e *edit) holdsOwnCopy(b int, p []byte) bool {
	mayBeImported := e.state(b) == Lost && e.sum(b) == noData
	return len(p) > 0 && !mayBeImported && e.c.holds(b, checksum.Of(p), make([]byte, block))
}

// tornBlocks examines the unresolved blocks from another replica. replaced are those whose torn bytes
// overwrite the bytes here. stillTorn has the flags of those that are already torn here, and unchanged since.
func (p *importer) tornBlocks(e *edit) (replaced map[int]bool, stillTorn map[int]wire.BlockFlags) {
	if e.repair || p.moved || e.c.state.Load() != opened || LostIn(p.in) == nil {
		return nil, nil
	}
	replaced, stillTorn = map[int]bool{}, map[int]wire.BlockFlags{}
	stored := make([]byte, block)
	for i, x := range p.in.List {
		b := e.b0 + i
		switch own := e.regs[b/perRegion-e.r0].damaged(b % perRegion); {
		case x.State != Lost:
		case x.Is(wire.BlockTorn) && len(x.Data) > 0 && e.c.readBlocks(b, stored) && Supersedes(&x, stored):
			replaced[b] = true
		case own.Is(wire.BlockTorn) && own.Is(wire.BlockKnown|wire.BlockBadRecord) &&
			own.Fingerprint == x.Fingerprint && own.Keep == x.Keep && x.Since != 0 && x.Since <= own.Since:
			stillTorn[b] = own.Flags
		}
	}
	return replaced, stillTorn
}

// Supersedes reports whether a torn block may replace other bytes (I-16). It can contain acknowledged
// sectors, so it replaces a version that its fingerprint rules out. Zeros may be the result of damage.
func Supersedes(torn *wire.Block, other []byte) bool {
	if isZero(other) || bytes.Equal(other, torn.Data) {
		return true
	}
	return !isZero(torn.Data) && torn.Is(wire.BlockKnown) && torn.Keep == 0 && !Matches(torn.Fingerprint, other)
}

// joined returns the bytes of blocks in one slice. It copies them only if they are not adjacent.
func joined(list []wire.Block, s *scratch) []byte {
	n, first := len(list)*block, list[0].Data
	adjacent := cap(first) >= n
	for i := 1; adjacent && i < len(list); i++ {
		adjacent = &first[:n][i*block] == &list[i].Data[0]
	}
	if adjacent {
		return first[:n]
	}
	out := s.bytes(n)
	for i := range list {
		copy(out[i*block:], list[i].Data)
	}
	return out
}

// setUnresolved makes a block Lost, and records what is needed to recognize its content later.
func (e *edit) setUnresolved(b int, x wire.Block) {
	r, i := &e.regs[b/perRegion-e.r0], b%perRegion
	var unproven uint16
	if x.Is(wire.BlockUnproven) {
		unproven = hashOf(x.Data)
	} else if x.Since != 0 && x.Since <= r.damaged(i).Since { // the block has not changed
		unproven = r.unprovenHash(i)
	}
	e.set(b, Lost, noData)
	if x.Keep != 0 && r.cut != 0 { // the record has space for one truncation
		x = wire.Block{}
	} else if x.Keep != 0 {
		r.cut = uint16(i*block) + x.Keep
	}
	r.since = max(r.since, cmp.Or(x.Since, e.epoch))
	switch {
	case x.Is(wire.BlockKnown) && x.Sum > noData:
		r.sums[i], r.hashes[i] = x.Sum, x.Hash
	case x.Is(wire.BlockBadRecord):
		r.sums[i] = badRecord
	default:
		r.hashes[i] = unproven
	}
	if x.Is(wire.BlockTorn) {
		r.torn |= 1 << i
	}
	if x.Is(wire.BlockTorn) && x.Is(wire.BlockFresh) || x.Is(wire.BlockFromBelow) {
		r.fresh |= 1 << i
	}
}

// truncateDamaged truncates a block that could not be read. The block becomes unresolved, and its
// repair zeroes the bytes from keep on.
func (e *edit) truncateDamaged(d *Disk, b int, keep uint16, cause error) error {
	var damage *Damage
	if !errors.As(cause, &damage) || damage.Header {
		return cause
	}
	var x wire.Block
	if damage.Key == e.c.key {
		x = e.regs[b/perRegion-e.r0].damaged(b % perRegion)
		x.Since = cmp.Or(x.Since, d.ContentEpoch(e.c.key))
	} else {
		lower, err := readableRecords(d, damage.Key)
		if err != nil || damage.Unreadable || b/perRegion >= len(lower) {
			return cause
		}
		x = lower[b/perRegion].damaged(b % perRegion)
		x.Flags, x.Since = x.Flags&wire.BlockKnown|wire.BlockFromBelow, 0
	}
	r, wasLost := &e.regs[b/perRegion-e.r0], e.state(b) == Lost
	if int(r.cut/block) > b%perRegion { // this truncation removes that block
		r.cut = 0
	}
	x.Keep = min(keep, cmp.Or(x.Keep, keep))
	e.setUnresolved(b, x)
	e.sameLost = wasLost && r.damaged(b%perRegion).Keep == x.Keep
	return d.unresolved.Add(e.c.key, d.unresolved.Awaited(damage.Key))
}
