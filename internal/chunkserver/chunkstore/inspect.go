package chunkstore

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// hashOf returns the second part of a block's fingerprint. It is never 0. Its polynomial differs from
// that of CRC-32C, so a checksum inside the block cannot cancel both.
func hashOf(p []byte) uint16 { return uint16(checksum.IEEE(p)%math.MaxUint16) + 1 }

func hashMatches(hash uint16, p []byte) bool { return hash == 0 || hash == hashOf(p) }

// SelfChecked is the CRC-32C of every block that ends with its own. It does not reveal an older version
// of such a block, or another one in its place.
const SelfChecked = 0x48674bc7

// verifies reports whether p is a block of the region. Unless strict is set, it computes the hash only
// where the CRC-32C is not enough.
func (r *region) verifies(i int, p []byte, strict bool) bool {
	return checksum.Of(p) == r.sums[i] && (!strict && r.sums[i] != SelfChecked || hashMatches(r.hashes[i], p))
}

// FingerprintOf returns the fingerprint of a block's content.
func FingerprintOf(p []byte) wire.Fingerprint {
	return wire.Fingerprint{Sum: checksum.Of(p), Hash: hashOf(p)}
}

// Matches reports whether p is a block with the fingerprint f.
func Matches(f wire.Fingerprint, p []byte) bool {
	return len(p) == block && checksum.Of(p) == f.Sum && hashMatches(f.Hash, p)
}

// Inspect returns all that the disk has of the whole blocks in [off, off+n), up to the end of the
// chunk. Damage is no error: such blocks are Lost in the result.
func (d *Disk) Inspect(k Key, off, n uint32) (*wire.Blocks, error) {
	if off%block != 0 || n%block != 0 || n > ashlar.IOMax || off > ashlar.ChunkSizeMax-n {
		return nil, ashlar.E("inspect chunk", ashlar.Invalid, k.String(), fmt.Errorf("invalid range of %d bytes at offset %d", n, off))
	}
	out := &wire.Blocks{LastInSync: SourceEpoch(d, k.Group), Off: off, List: make([]wire.Block, n/block), Awaited: d.unresolved.Awaited(k)}
	c, err := d.lockForWrite(k)
	if HeaderDamaged(err) {
		for i := range out.List {
			if out.List[i].State = Lost; HeaderUnreadable(err) {
				out.List[i].Flags = wire.BlockReadError
			}
		}
		return out, nil
	}
	if c == nil {
		return out, err
	}
	defer d.unlock(c)
	if c.state.Load() == opened {
		if err := c.inspectFully(d, out); err != nil {
			return nil, err
		}
		c.flagRecreated(d, out)
	} else {
		flagAbsentChunk(d, k, out)
	}
	flagUnfinished(d, k, out)
	for i := range out.List {
		if b := &out.List[i]; b.State != Lost || b.Is(wire.BlockKnown) {
			b.Flags &^= wire.BlockCold
		}
	}
	return out, d.Failed()
}

// eachBlock calls f for the blocks that overlap a range.
func eachBlock(in *wire.Blocks, r Region, f func(*wire.Block)) {
	for at := max(r.Off/block*block, in.Off); at < min(r.Off+r.Len, in.Off+uint32(len(in.List))*block); at += block {
		f(&in.List[(at-in.Off)/block])
	}
}

// flagAbsentChunk adds the reasons for which a chunk may have been lost without a trace.
func flagAbsentChunk(d *Disk, k Key, out *wire.Blocks) {
	var flags wire.BlockFlags
	if d.Unverified(k.Group) {
		flags |= wire.BlockSuspect
	}
	if MayLackChunks(d, k.Group) && !d.Has(k) {
		flags |= wire.BlockUnlisted
	}
	for i := range out.List {
		out.List[i].Flags |= flags
	}
}

// flagUnfinished adds what the dirty marks and the table of writes in flight say about blocks.
func flagUnfinished(d *Disk, k Key, out *wire.Blocks) {
	for _, r := range d.SuspectRanges(k) {
		eachBlock(out, r, func(b *wire.Block) { b.Flags |= wire.BlockSuspect })
	}
	explain := func(r Region, cause wire.BlockFlags) {
		eachBlock(out, r, func(b *wire.Block) {
			if cold := b.Is(wire.BlockCold) && b.Is(wire.BlockKnown); b.State == Lost && !b.Is(wire.BlockRecorded) && !cold { // no write tears a cold block
				b.Flags |= cause
			}
		})
	}
	for _, r := range d.MayBeTorn(k) {
		explain(r, wire.BlockTorn)
	}
	for _, w := range d.inflight.of(k) {
		if w.Done {
			continue
		}
		eachBlock(out, Region{w.Off, w.Len}, func(b *wire.Block) { b.Flags |= wire.BlockInFlight })
		if w.mayBeInFile() {
			explain(Region{w.Off, w.Len}, wire.BlockInterrupted)
		}
	}
}

// inspectFully is inspect that also reads the chunk's stripe. c.wmu must be held.
func (c *chunk) inspectFully(d *Disk, out *wire.Blocks) error {
	c.inspect(d, out)
	return c.inspectStripe(d, out)
}

// inspect fills in the blocks of an opened chunk. Cold blocks get no bytes, and the flag wire.BlockCold. c.wmu must be held.
func (c *chunk) inspect(d *Disk, out *wire.Blocks) {
	out.ChunkSize, out.Origin = c.hdr.size, c.hdr.origin
	out.List = out.List[:min(len(out.List), int(c.hdr.size-min(out.Off, c.hdr.size))/block)]
	known, first := d.catalog.about(c.key), int(out.Off/block)
	var data []byte
	for i := 0; i < len(out.List); {
		index := (first + i) / perRegion
		end := min(len(out.List), (index+1)*perRegion-first)
		r := lostRegion(0, badRecord)
		if regs, err := d.records(c, index, index, nil); err == nil {
			r = regs[0]
		} else {
			d.unresolved.distrustOutdated(c.key, index, &r)
			for b := first + i; b < first+end; b++ {
				if d.marks.undecided(c.key).find(b) >= 0 {
					r.distrustHole(c, b)
				}
			}
		}
		if at := uint32(index)*ashlar.RegionSize + r.end; r.end > 0 && at > out.Off {
			out.End = min(at, uint32(first+end)*block)
		}
		read := false
		if r.states&dataBits != 0 {
			if data == nil {
				data = make([]byte, len(out.List)*block)
			}
			read = r.cold != 1<<perRegion-1 && c.readBlocks(first+i, data[i*block:end*block])
		}
		for ; i < end; i++ {
			b, slot := &out.List[i], (first+i)%perRegion
			if b.State = r.state(slot); b.State == Absent || b.State == Zero {
				continue
			}
			p := data[i*block : (i+1)*block]
			b.Fingerprint = wire.Fingerprint{Sum: r.sums[slot], Hash: r.hashes[slot]}
			if r.isCold(slot) {
				b.Flags = wire.BlockCold
				continue
			}
			if read && b.State == Data && Matches(b.Fingerprint, p) {
				b.Data = p
				continue
			}
			if (!read || b.State == Data) && !c.readBlocks(first+i, p) { // a second try
				p = nil
			}
			if b.State == Lost || !Matches(b.Fingerprint, p) {
				*b = r.damaged(slot)
			}
			if b.State == Lost && r.epoch == unknownEpoch && r.version != 0 && !known.mayHave(index) &&
				(!awaitsResurvey(d, c.key.Group) || c.unallocated(first+i)) && d.marks.undecided(c.key).find(first+i) < 0 {
				b.Flags |= wire.BlockUnwritten
			}
			if p == nil {
				b.Flags |= wire.BlockReadError
			} else if b.State == Data || b.Is(wire.BlockKnown|wire.BlockBadRecord) || !isZero(p) {
				b.Data = p
			}
			if r.isUnproven(slot, p) {
				b.Flags |= wire.BlockUnproven
			}
			if p != nil && b.Is(wire.BlockBadRecord) && isZero(p) && c.unallocated(first+i) {
				b.Flags |= wire.BlockUnallocated
			}
		}
	}
}

// unallocated reports whether the file is known to have a hole at a block.
func (c *chunk) unallocated(b int) bool {
	end, err := c.f.DataEnd(c.at(b))
	return err == nil && end == c.at(b)
}

// readBlocks reads whole blocks without verifying them.
func (c *chunk) readBlocks(first int, p []byte) bool {
	n, err := c.f.ReadAt(p, c.at(first))
	clear(p[n:])
	return err == nil || errors.Is(err, io.EOF)
}

// damaged returns what the record says about a block that is Lost, or does not match its fingerprint.
func (r *region) damaged(i int) wire.Block {
	b, lost := wire.Block{State: Lost}, r.state(i) == Lost
	switch {
	case !lost || r.sums[i] > noData:
		b.Flags, b.Fingerprint = wire.BlockKnown, wire.Fingerprint{Sum: r.sums[i], Hash: r.hashes[i]}
	case r.sums[i] == badRecord:
		b.Flags = wire.BlockBadRecord
	}
	if r.epoch == unknownEpoch {
		return b
	}
	if b.Since = r.epoch; lost {
		b.Flags, b.Since = b.Flags|wire.BlockRecorded, cmp.Or(r.since, r.epoch)
	}
	if r.torn>>i&1 != 0 {
		b.Flags |= wire.BlockTorn
	}
	if r.fresh>>i&1 != 0 {
		b.Flags |= wire.BlockFresh
	}
	if r.fromBelow()>>i&1 != 0 {
		b.Flags |= wire.BlockFromBelow
	}
	if int(r.cut/block) == i {
		b.Keep = r.cut % block
	}
	return b
}

// LostIn returns the ranges of the Lost blocks.
func LostIn(in *wire.Blocks) []Region {
	first := int(in.Off / block)
	return blocksWhere(first, first+len(in.List), func(b int) bool { return in.List[b-first].State == Lost })
}
