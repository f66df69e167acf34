package scsi

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// Limits of EXTENDED COPY, as RECEIVE COPY OPERATING PARAMETERS has them.
const (
	copyTargetsMax  = 16
	copySegmentsMax = 16
	copyListMax     = 16 + copyTargetsMax*copyTargetSize + copySegmentsMax*copySegmentSize
	copySegmentMax  = 32 << 20 // bytes of a segment

	copyTargetSize  = 32
	copySegmentSize = 28

	copyTargetIdentified = 0xe4 // identification descriptor
	copyBlockToBlock     = 0x02
)

// extendedCopy is EXTENDED COPY(LID1) (SPC-4 §6.4) between logical units of this
// target. It answers when everything is copied, so that no copy outlives its
// command.
//
//	 0  LIST IDENTIFIER (1) | STR, LIST ID USAGE, PRIORITY (1)
//	 2  target descriptor list length (2) | 0 (4)
//	 8  segment descriptor list length (4) | inline data length (4)
//	16  target descriptors (32 each) | segment descriptors | inline data
func (t *Task) extendedCopy() *fault {
	n := t.field32(10)
	if n == 0 {
		return nil
	}
	if n < 16 || n > copyListMax {
		return faultListLength
	}
	list, f := t.list(int(n))
	if f != nil {
		return f
	}
	be := binary.BigEndian
	targets, segments, inline := int(be.Uint16(list[2:])), be.Uint32(list[8:]), be.Uint32(list[12:])
	switch {
	case targets%copyTargetSize != 0:
		return invalidList(2)
	case targets/copyTargetSize > copyTargetsMax:
		return check(keyIllegalRequest, codeTooManyTargets)
	case inline != 0:
		return invalidList(12)
	case uint64(16+targets)+uint64(segments) > uint64(len(list)):
		return faultListLength
	}
	units, f := t.copyTargets(list[16 : 16+targets])
	if f != nil {
		return f
	}
	copies, f := copySegments(list[:16+targets+int(segments)], 16+targets, units)
	if f != nil {
		return f
	}
	r := copied{id: list[0]}
	for _, c := range copies {
		n, f := t.copySegment(c)
		if f != nil {
			r.fault = f
			break
		}
		r.segments++
		r.bytes += n
	}
	if list[1]&0x18 != 0x18 { // LIST ID USAGE = 11b: nobody will ask
		t.path.keep(r)
	}
	return r.fault
}

// copied is how an EXTENDED COPY went.
type copied struct {
	id       byte
	fault    *fault
	segments uint16
	bytes    uint64
}

// copiesMax is how many copies of one nexus are remembered.
const copiesMax = 16

// keep remembers how a copy went, in place of an older one of its identifier.
func (p *path) keep(r copied) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.copies = slices.DeleteFunc(p.copies, func(o copied) bool { return o.id == r.id })
	p.copies = append(p.copies, r)
	if len(p.copies) > copiesMax {
		p.copies = slices.Delete(p.copies, 0, 1)
	}
}

// copied returns how the copy went that the CDB names.
func (t *Task) copied() (copied, *fault) {
	t.path.mu.Lock()
	defer t.path.mu.Unlock()
	for _, r := range t.path.copies {
		if r.id == t.cmd.CDB[2] {
			return r, nil
		}
	}
	return copied{}, invalidField(2)
}

// copyTargets finds the logical units of target descriptors:
// E4h | type | relative port (2) | a designator (24) | block size in the last 3.
func (t *Task) copyTargets(list []byte) ([]*path, *fault) {
	var out []*path
	for at := 0; at < len(list); at += copyTargetSize {
		d := list[at : at+copyTargetSize]
		switch {
		case d[0] != copyTargetIdentified:
			return nil, check(keyIllegalRequest, codeTargetType)
		case d[1]&0x20 != 0: // NUL: the descriptor is to be ignored
			out = append(out, nil)
			continue
		}
		p := t.designated(d[4:28])
		if p == nil {
			return nil, check(keyCopyAborted, codeCopyTargetUnreachable)
		}
		out = append(out, p)
	}
	return out, nil
}

// designated returns the path to the unit with a designator: code set | type |
// 0 | length | content.
func (t *Task) designated(d []byte) *path {
	n := int(d[3])
	if d[1]&0x30 != 0 || n > len(d)-4 {
		return nil
	}
	for _, p := range *t.nexus.paths.Load() {
		if p == nil || p.unit.controller {
			continue
		}
		switch d[1] & 0x0f {
		case designatorNAA:
			if bytes.Equal(d[4:4+n], p.unit.naa()) {
				return p
			}
		case designatorT10:
			if name := p.unit.t10(); n > 0 && bytes.Equal(d[4:4+n], name[:min(n, len(name))]) {
				return p
			}
		}
	}
	return nil
}

// segment is a part of a copy.
type segment struct {
	from, to       *path
	source, dest   uint64 // LBAs
	blocks         uint64
	countsInSource bool
	at             int // where the parameter list has the number of blocks
}

// copySegments reads the segment descriptors that begin at a place of the parameter list:
//
//	0  02h | DC 02h, CAT 01h | length = 18h (2) | source (2) | destination (2)
//	8  0 (2) | number of blocks (2) | source LBA (8) | destination LBA (8)
func copySegments(list []byte, at int, units []*path) ([]segment, *fault) {
	be := binary.BigEndian
	var out []segment
	for ; at < len(list); at += copySegmentSize {
		d := list[at:]
		switch {
		case d[0] != copyBlockToBlock:
			return nil, check(keyIllegalRequest, codeSegmentType)
		case len(d) < copySegmentSize || be.Uint16(d[2:]) != copySegmentSize-4:
			return nil, faultListLength
		case len(out) == copySegmentsMax:
			return nil, check(keyIllegalRequest, codeTooManySegments)
		}
		from, to := int(be.Uint16(d[4:])), int(be.Uint16(d[6:]))
		if from >= len(units) || to >= len(units) || units[from] == nil || units[to] == nil {
			return nil, check(keyCopyAborted, codeCopyTargetUnreachable)
		}
		out = append(out, segment{
			from: units[from], to: units[to], blocks: uint64(be.Uint16(d[10:])),
			source: be.Uint64(d[12:]), dest: be.Uint64(d[20:]), countsInSource: d[1]&0x02 == 0, at: at + 10,
		})
	}
	return out, nil
}

// at begins a task of the copy at one of its logical units, with the same checks
// as a command there. It is in that unit's task set, so that who resets the unit
// or takes its medium stops the copy. It ends with Release.
func (t *Task) at(p *path, n need, a access) (*Task, *fault) {
	o := newTask(t.nexus, &Command{Tag: t.cmd.Tag, Attr: apart, CDB: t.cmd.CDB, Since: t.cmd.Since, Waiter: t.cmd.Waiter})
	o.ctx.parent, o.ctx.copies = t.ctx, o
	if !p.enter(o) || !o.phase.CompareAndSwap(taskBegun, taskRunning) {
		o.Release()
		return nil, check(keyCopyAborted, codeCopyTargetUnreachable)
	}
	if revision, ok := t.arrivals[p.unit]; ok {
		o.arrival = revision
	}
	o.medium = p.unit.medium.Load()
	f := o.reach(a)
	if f == nil {
		f = o.mediumFor(n)
	}
	if f != nil {
		o.Release()
		return nil, f
	}
	return o, nil
}

// copySegment copies one segment and returns its size.
func (t *Task) copySegment(s segment) (size uint64, f *fault) {
	from, f := t.at(s.from, loaded, reads)
	if f != nil {
		return 0, f
	}
	defer from.Release()
	to, f := t.at(s.to, changes, writes)
	if f != nil {
		return 0, f
	}
	defer to.Release()
	size = s.blocks << to.medium.shift
	if s.countsInSource {
		size = s.blocks << from.medium.shift
	}
	if size > copySegmentMax {
		return 0, invalidList(s.at)
	}
	if size%from.blockSize() != 0 || size%to.blockSize() != 0 {
		return 0, check(keyCopyAborted, codeCopyTargetWrongType)
	}
	src, beyondSource := from.within(extent{lba: s.source, blocks: size >> from.medium.shift})
	dst, beyond := to.within(extent{lba: s.dest, blocks: size >> to.medium.shift})
	if beyondSource != nil || beyond != nil {
		return 0, check(keyCopyAborted, codeNone)
	}
	f = t.copyRange(from, to, src, dst)
	if f != nil && f.aborted && t.ctx.Err() == nil { // not this command, but one of its units
		f = check(keyCopyAborted, codeCopyTargetUnreachable)
	}
	return size, f
}

func (t *Task) copyRange(from, to *Task, src, dst extent) *fault {
	for at := uint64(0); at < src.size; at += compareStep {
		p := from.bufferFor(min(compareStep, src.size-at))
		if err := from.medium.dev.ReadAt(from.ctx, p, src.off+at); err != nil {
			return failed(from.ctx, err, false)
		}
		// A forwarded write detects only a reset of the destination, so the addressed unit's owner must respond too (I-9).
		if t.unit != to.unit && t.unit.look(t.ctx) != nil {
			return faultAborted
		}
		if t.abortedIn(t.unit.state.Load()) || to.abortedIn(to.unit.state.Load()) {
			return faultAborted
		}
		if f := to.store(extent{off: dst.off + at}, p, to.writeThrough()); f != nil {
			return f
		}
	}
	return nil
}

// copyStatus is RECEIVE COPY STATUS(LID1) (SPC-4 §6.28): AVAILABLE DATA (4) |
// status: 1 done, 2 failed | segments (2) | unit = bytes (1) | count (4).
func (t *Task) copyStatus() *fault {
	r, f := t.copied()
	if f != nil {
		return f
	}
	b := []byte{0, 0, 0, 8, 1}
	if r.fault != nil {
		b[4] = 2
	}
	b = binary.BigEndian.AppendUint16(b, r.segments)
	b = binary.BigEndian.AppendUint32(append(b, 0), uint32(r.bytes))
	return t.reply(b, t.field32(10))
}

// copyFailure is RECEIVE COPY FAILURE DETAILS(LID1) (SPC-4 §6.27):
// AVAILABLE DATA (4) | 0 (52) | status | 0 | length (2) | sense data.
func (t *Task) copyFailure() *fault {
	r, f := t.copied()
	if f != nil {
		return f
	}
	b := make([]byte, 60, 60+senseDescriptor)
	if r.fault != nil {
		b[56] = byte(r.fault.status)
		b = r.fault.appendSense(b, false)
		b[59] = byte(len(b) - 60)
	}
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	return t.reply(b, t.field32(10))
}

// copyParameters is RECEIVE COPY OPERATING PARAMETERS (SPC-4 §6.26).
//
//	 0  AVAILABLE DATA (4), without itself | SNLID 01h (1) | 0 (3)
//	 8  maximum number of targets (2), segments (2), list length (4)
//	16  segment length (4) | inline data (4) | held data (4) | stream (4) | 0 (2)
//	34  concurrent copies (2), with identifiers (1) | granularities (3) | 0 (3)
//	43  number of descriptor types (1) | types
func (t *Task) copyParameters() *fault {
	be := binary.BigEndian
	b := make([]byte, 44, 46)
	b[4] = 0x01
	be.PutUint16(b[8:], copyTargetsMax)
	be.PutUint16(b[10:], copySegmentsMax)
	be.PutUint32(b[12:], copyListMax)
	be.PutUint32(b[16:], copySegmentMax)
	be.PutUint16(b[34:], 0xff)
	b[36] = 0xff
	b[37] = 9 // DATA SEGMENT GRANULARITY: 512
	b = append(b, copyBlockToBlock, copyTargetIdentified)
	b[43] = 2
	be.PutUint32(b, uint32(len(b)-4))
	return t.reply(b, t.field32(10))
}

// copyAbilities is page 8Fh (SPC-4 §7.8.17): descriptors of type (2) and length
// (2), for the commands, the limits, the descriptor types, the identifiers that
// need none, and the limits of all copies.
func (t *Task) copyAbilities(b []byte) []byte {
	be := binary.BigEndian
	b = append(b, 0, 1, 0, 12, 8, 0x83, 1, 0, 0x84, 3, 0, 3, 4, 0, 0, 0)

	b = append(b, 0, 4, 0, 28, 0, 0, 0, 0, 0, copyTargetsMax, 0, copySegmentsMax)
	b = append(be.AppendUint32(b, copyListMax), make([]byte, 16)...)

	b = append(b, 0, 8, 0, 4, 2, copyBlockToBlock, copyTargetIdentified, 0)
	b = append(b, 0, 0x0c, 0, 4, 0, 0, 0, 0)

	b = be.AppendUint32(append(b, 0x80, 1, 0, 32), copiesMax)
	b = be.AppendUint32(be.AppendUint32(b, copiesMax), copySegmentMax)
	return append(append(b, 9), make([]byte, 19)...)
}
