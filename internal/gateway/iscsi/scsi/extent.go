package scsi

import "github.com/ashlarfs/ashlar/internal/sys/bufpool"

// transferMax is the most data of one command that reads or writes: MAXIMUM
// TRANSFER LENGTH of the block limits page.
const transferMax = 16 << 20

// buffers holds the data buffers of tasks.
var buffers = bufpool.New(transferMax, 0)

// extent is the range of blocks that a command is about.
type extent struct {
	lba, blocks uint64
	off, size   uint64 // in bytes
}

// extentOf reads the range of a CDB by its group (SPC-4 §4.2.5.1), and refuses
// protection information, of which there is none, and what is not on the
// medium.
func (t *Task) extentOf() (extent, *fault) {
	var e extent
	cdb := t.cmd.CDB
	switch cdb[0] >> 5 {
	case 0: // 6 bytes: 21 bits of LBA, and 0 blocks are 256
		e.lba = uint64(t.field32(0) & 0x1fffff)
		if e.blocks = uint64(cdb[4]); e.blocks == 0 {
			e.blocks = 256
		}
		return t.within(e)
	case 4:
		e.lba, e.blocks = t.field64(2), uint64(t.field32(10))
	case 5:
		e.lba, e.blocks = uint64(t.field32(2)), uint64(t.field32(6))
	default:
		e.lba, e.blocks = uint64(t.field32(2)), uint64(t.field16(7))
	}
	if cdb[1]&0xe0 != 0 { // RDPROTECT, WRPROTECT, VRPROTECT, ORPROTECT
		return e, invalidBit(1, 7)
	}
	return t.within(e)
}

// within checks that a range is on the medium (SBC-3 §4.5).
func (t *Task) within(e extent) (extent, *fault) {
	all := t.medium.blocks()
	if e.lba > all || e.blocks > all-e.lba {
		return e, outOfRange(max(e.lba, all))
	}
	e.off, e.size = e.lba<<t.medium.shift, e.blocks<<t.medium.shift
	return e, nil
}

// transfer is extentOf for a command that transfers the data of the range.
func (t *Task) transfer() (extent, *fault) {
	e, f := t.extentOf()
	if f == nil && e.size > transferMax {
		return e, t.invalidLength()
	}
	return e, f
}

// invalidLength refuses the number of blocks in the CDB, which its group places
// (SPC-4 §4.2.5.1).
func (t *Task) invalidLength() *fault {
	switch t.cmd.CDB[0] >> 5 {
	case 0:
		return invalidField(4)
	case 4:
		return invalidField(10)
	case 5:
		return invalidField(6)
	}
	return invalidField(7)
}

// bufferFor makes the task's buffer n bytes long.
func (t *Task) bufferFor(n uint64) []byte {
	buffers.Put(t.buf)
	t.buf = buffers.Get(int(n))
	return t.buf
}

// blockSize is the size of a logical block.
func (t *Task) blockSize() uint64 { return 1 << t.medium.shift }

// sync tells whether a write must be stable when it is answered: FUA, or the
// write cache is off.
func (t *Task) sync() bool {
	return t.cmd.CDB[0]>>5 != 0 && t.cmd.CDB[1]&0x08 != 0 || t.writeThrough()
}

func (t *Task) writeThrough() bool { return t.unit.state.Load().Mode&ModeWriteThrough != 0 }
