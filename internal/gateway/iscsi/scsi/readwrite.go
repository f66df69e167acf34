package scsi

import (
	"bytes"
	"context"
)

// read is READ(6), (10), (12) and (16) (SBC-3 §5.11 to §5.14). DPO is advice.
// What is read is as fresh with FUA as without: nothing is cached here.
func (t *Task) read() *fault {
	return t.readBy(func(p []byte, off uint64) *fault { return failed(t.ctx, t.medium.dev.ReadAt(t.ctx, p, off), false) })
}

// readBy is read by means of f.
func (t *Task) readBy(f func(p []byte, off uint64) *fault) *fault {
	e, bad := t.transfer()
	if bad != nil {
		return bad
	}
	t.result.Transfer = e.size
	n := min(e.size, uint64(t.cmd.InMax))
	if n == 0 {
		return nil
	}
	whole := (n + t.blockSize() - 1) &^ (t.blockSize() - 1)
	if bad := f(t.bufferFor(whole), e.off); bad != nil {
		return bad
	}
	t.result.In = t.buf[:n]
	return nil
}

// write is WRITE(6), (10), (12) and (16) (SBC-3 §5.42 to §5.45).
func (t *Task) write() *fault {
	e, f := t.transfer()
	if f != nil {
		return f
	}
	return t.store(e, t.dataOut(e), t.sync())
}

// dataOut returns the whole blocks that the initiator sent for a range. Where
// they are fewer than the range has, the transport reports the overflow
// (RFC 7143 §11.4.5.2).
func (t *Task) dataOut(e extent) []byte {
	t.result.Transfer = e.size
	n := min(e.size, uint64(len(t.cmd.Out)))
	return t.cmd.Out[:n&^(t.blockSize()-1)]
}

// store writes p at the beginning of a range.
func (t *Task) store(e extent, p []byte, sync bool) *fault {
	if len(p) == 0 {
		return nil
	}
	n := uint64(len(p))
	if f := t.occupy(e.off, n, false); f != nil {
		return f
	}
	defer t.vacate()
	return failed(t.ctx, t.medium.dev.WriteAt(t.ctx, p, e.off, sync), true)
}

// writeVerify is WRITE AND VERIFY(10), (12) and (16) (SBC-3 §5.46): the blocks
// are stable, and were read again and, with BYTCHK = 01b, compared.
func (t *Task) writeVerify() *fault {
	check := t.cmd.CDB[1] >> 1 & 3
	if check > 1 {
		return invalidBit(1, 2)
	}
	e, f := t.transfer()
	if f != nil {
		return f
	}
	data := t.dataOut(e)
	if f := t.store(e, data, true); f != nil {
		return f
	}
	e.size = uint64(len(data))
	if check == 0 {
		data = nil
	}
	return t.compare(e, data)
}

// verify is VERIFY(10), (12) and (16) (SBC-3 §5.35): with BYTCHK = 00b the
// blocks are read, which proves their checksums; 01b compares each with its
// like, 11b all of them with one.
func (t *Task) verify() *fault {
	e, f := t.extentOf()
	if f != nil {
		return f
	}
	switch t.cmd.CDB[1] >> 1 & 3 {
	case 0:
		return t.compare(e, nil)
	case 1:
		if e.size > transferMax {
			return t.invalidLength()
		}
		data := t.dataOut(e)
		e.size = uint64(len(data))
		return t.compare(e, data)
	case 3:
		one := e
		one.size = min(e.size, t.blockSize())
		data := t.dataOut(one)
		if uint64(len(data)) < one.size {
			return faultDataPhase
		}
		return t.compare(e, data)
	}
	return invalidBit(1, 2)
}

// compareStep is how much is read at once to compare it.
const compareStep = 1 << 20

// compare reads a range and compares it with data, which is repeated if it is
// shorter, and ignored if it is empty.
func (t *Task) compare(e extent, data []byte) *fault {
	for at := uint64(0); at < e.size; {
		p := t.bufferFor(min(compareStep, e.size-at))
		if err := t.medium.dev.ReadAt(t.ctx, p, e.off+at); err != nil {
			return failed(t.ctx, err, false)
		}
		for i := uint64(0); i < uint64(len(p)) && len(data) > 0; {
			want := data[(at+i)%uint64(len(data)):]
			want = want[:min(len(want), len(p)-int(i))]
			if d := differ(want, p[i:]); d >= 0 {
				return miscompare(int(at+i) + d)
			}
			i += uint64(len(want))
		}
		at += uint64(len(p))
	}
	return nil
}

// differ returns where a first differs from the beginning of b, or -1.
func differ(a, b []byte) int {
	if bytes.Equal(a, b[:len(a)]) {
		return -1
	}
	for i := range a {
		if a[i] != b[i] {
			return i
		}
	}
	return -1
}

// prefetch is PRE-FETCH(10) and (16) (SBC-3 §5.8): there is no cache to fill,
// which is what GOOD, not CONDITION MET, says.
func (t *Task) prefetch() *fault {
	_, f := t.extentOf()
	return f
}

// synchronize is SYNCHRONIZE CACHE(10) and (16) (SBC-3 §5.29). With IMMED it
// is as thorough, and answers no sooner.
func (t *Task) synchronize() *fault {
	if _, f := t.extentOf(); f != nil {
		return f
	}
	return t.flush()
}

// atomically performs f on a range while no write comes into it.
func (t *Task) atomically(e extent, f func(ctx context.Context) *fault) *fault {
	if f := t.occupy(e.off, e.size, true); f != nil {
		return f
	}
	defer t.vacate()
	return f(t.ctx)
}

// compareMax is the most blocks of COMPARE AND WRITE: MAXIMUM COMPARE AND WRITE
// LENGTH of the block limits page.
const compareMax = 255

// compareAndWrite is COMPARE AND WRITE (SBC-3 §5.2): the first half of the data
// is compared with the range, the second half written in its place, in one
// step.
func (t *Task) compareAndWrite() *fault {
	e := extent{lba: t.field64(2), blocks: uint64(t.cmd.CDB[13])}
	if t.cmd.CDB[1]&0xe0 != 0 {
		return invalidBit(1, 7)
	}
	e, f := t.within(e)
	if f != nil {
		return f
	}
	t.result.Transfer = 2 * e.size
	if uint64(len(t.cmd.Out)) != 2*e.size { // half of it is no smaller command
		return invalidField(13)
	}
	if e.size == 0 {
		return nil
	}
	return t.atomically(e, func(ctx context.Context) *fault {
		if f := t.compare(e, t.cmd.Out[:e.size]); f != nil {
			return f
		}
		return failed(ctx, t.medium.dev.WriteAt(ctx, t.cmd.Out[e.size:2*e.size], e.off, t.sync()), true)
	})
}

// orWrite is ORWRITE(16) (SBC-3 §5.7).
func (t *Task) orWrite() *fault {
	e, f := t.transfer()
	if f != nil {
		return f
	}
	data := t.dataOut(e)
	if e.size = uint64(len(data)); e.size == 0 {
		return nil
	}
	return t.atomically(e, func(ctx context.Context) *fault {
		p := t.bufferFor(e.size)
		if err := t.medium.dev.ReadAt(ctx, p, e.off); err != nil {
			return failed(ctx, err, false)
		}
		for i, b := range data {
			p[i] |= b
		}
		return failed(ctx, t.medium.dev.WriteAt(ctx, p, e.off, t.sync()), true)
	})
}
