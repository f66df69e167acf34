package scsi

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// Limits of the commands that change much with little data, as the block limits
// page has them.
const (
	sameMax        = 1 << 15 // blocks of WRITE SAME
	unmapMax       = 1 << 20 // blocks of all ranges of UNMAP
	unmapRangesMax = 256
	unmapGrain     = 4096 // OPTIMAL UNMAP GRANULARITY, in bytes
)

// writeSame is WRITE SAME(10) and (16) (SBC-3 §5.48, §5.49). With UNMAP the
// blocks are unmapped, which makes them zeros, whatever the data says:
// initiators send zeros, and those that do not expect this of every target
// there is, although SBC-3 §4.7.3.4.4 would have such data written.
func (t *Task) writeSame() *fault {
	flags := t.cmd.CDB[1]
	e, f := t.extentOf()
	if f != nil {
		return f
	}
	unmap, none := flags&0x08 != 0, flags&0x01 != 0
	switch {
	case flags&0x10 != 0: // ANCHOR: ANC_SUP = 0
		return invalidBit(1, 4)
	case unmap && !t.unit.cfg().Thin:
		return invalidBit(1, 3)
	case flags&0x06 != 0: // PBDATA, LBDATA
		return invalidBits(1, flags&0x06)
	case none && t.cmd.CDB[0]>>5 != 4: // NDOB is of WRITE SAME(16)
		return invalidBit(1, 0)
	}
	if e.blocks == 0 { // to the end of the medium (WSNZ = 0)
		e.blocks = t.medium.blocks() - e.lba
		e.size = e.blocks << t.medium.shift
	}
	if e.blocks > sameMax {
		return t.invalidLength()
	}
	block := zeroBlock[:t.blockSize()]
	if !none {
		t.result.Transfer = t.blockSize()
		if uint64(len(t.cmd.Out)) != t.blockSize() {
			return t.invalidLength()
		}
		block = t.cmd.Out
	}
	if unmap {
		return t.zero(e)
	}
	return t.repeat(e, block)
}

var zeroBlock [4096]byte

// zero zeroes and deallocates ranges. No other write runs between the ranges, because another gateway may have to
// repeat the whole command.
func (t *Task) zero(ranges ...extent) *fault {
	ranges = t.joined(ranges)
	if len(ranges) == 0 {
		return nil
	}
	first, last := ranges[0], ranges[len(ranges)-1]
	if f := t.occupy(first.off, last.off+last.size-first.off, false); f != nil {
		return f
	}
	defer t.vacate()
	if t.writeThrough() {
		bounds := make([][2]uint64, len(ranges))
		for i, e := range ranges {
			bounds[i] = [2]uint64{e.off, e.off + e.size}
		}
		return failed(t.ctx, t.medium.dev.ZeroSync(t.ctx, bounds...), true)
	}
	for _, e := range ranges {
		if f := failed(t.ctx, t.medium.dev.Zero(t.ctx, e.off, e.size), true); f != nil {
			return f
		}
	}
	return nil
}

// joined merges adjacent ranges. Each range costs a request to every replica, and deallocates only the blocks that it
// covers completely.
func (t *Task) joined(ranges []extent) []extent {
	slices.SortFunc(ranges, func(a, b extent) int { return cmp.Compare(a.lba, b.lba) })
	out := ranges[:0]
	for _, e := range ranges {
		last := len(out) - 1
		switch {
		case e.blocks == 0:
		case last >= 0 && e.lba <= out[last].lba+out[last].blocks:
			l := &out[last]
			l.blocks = max(l.blocks, e.lba+e.blocks-l.lba)
			l.size = l.blocks << t.medium.shift
		default:
			out = append(out, e)
		}
	}
	return out
}

// repeat writes a block all over a range.
func (t *Task) repeat(e extent, block []byte) *fault {
	p := t.bufferFor(min(e.size, compareStep))
	for i := 0; i < len(p); i += len(block) {
		copy(p[i:], block)
	}
	for e.size > 0 {
		n := min(e.size, uint64(len(p)))
		if f := t.store(e, p[:n], t.writeThrough()); f != nil {
			return f
		}
		e.off, e.size = e.off+n, e.size-n
	}
	return nil
}

// unmap is UNMAP (SBC-3 §5.34).
//
//	0  UNMAP DATA LENGTH (2)
//	2  UNMAP BLOCK DESCRIPTOR DATA LENGTH (2)
//	8  descriptors of 16 bytes: LBA (8) | number of blocks (4) | reserved (4)
func (t *Task) unmap() *fault {
	if t.cmd.CDB[1]&0x01 != 0 { // ANCHOR
		return invalidBit(1, 0)
	}
	n := int(t.field16(7))
	if n == 0 {
		return nil
	}
	if n < 8 {
		return faultListLength
	}
	list, f := t.list(n)
	if f != nil {
		return f
	}
	be := binary.BigEndian
	list = list[8:min(len(list), 8+int(be.Uint16(list[2:])))]
	var ranges []extent
	var total uint64
	for at := 0; len(list)-at >= 16; at += 16 {
		e, f := t.within(extent{lba: be.Uint64(list[at:]), blocks: uint64(be.Uint32(list[at+8:]))})
		if f != nil {
			return f
		}
		if len(ranges) == unmapRangesMax {
			return invalidList(2)
		}
		if total += e.blocks; total > unmapMax {
			return invalidList(8 + at + 8)
		}
		ranges = append(ranges, e)
	}
	return t.zero(ranges...)
}

// statusSpan is how far GET LBA STATUS looks.
const statusSpan = 4 << 30

// lbaStatus is GET LBA STATUS (SBC-3 §5.4).
//
//	0  PARAMETER DATA LENGTH (4), without itself | reserved (4)
//	8  descriptors of 16 bytes: LBA (8) | number of blocks (4) |
//	   PROVISIONING STATUS (1): 0 mapped, 1 deallocated | reserved (3)
func (t *Task) lbaStatus() *fault {
	lba, allocated := t.field64(2), t.field32(10)
	all := t.medium.blocks()
	if lba >= all {
		return outOfRange(lba)
	}
	be, shift := binary.BigEndian, t.medium.shift
	end := min(all, lba+statusSpan>>shift)
	b := make([]byte, 8, 64)
	describe := func(to uint64, status byte) {
		if to > lba && (len(b) == 8 || len(b) < int(allocated)) {
			b = be.AppendUint32(be.AppendUint64(b, lba), uint32(to-lba))
			b = append(b, status, 0, 0, 0)
		}
		lba = max(lba, to)
	}
	if t.unit.cfg().Thin {
		runs, err := t.medium.dev.Data(t.ctx, lba<<shift, (end-lba)<<shift)
		if err != nil {
			return failed(t.ctx, err, false)
		}
		for i := 0; i < len(runs); i++ {
			from, to := runs[i][0]>>shift, (runs[i][1]+t.blockSize()-1)>>shift
			for ; i+1 < len(runs) && runs[i+1][0]>>shift <= to; i++ {
				to = (runs[i+1][1] + t.blockSize() - 1) >> shift
			}
			describe(min(from, end), 1)
			describe(min(to, end), 0)
		}
		describe(end, 1)
	} else {
		describe(end, 0)
	}
	be.PutUint32(b, uint32(len(b)-4))
	return t.reply(b, allocated)
}
