package scsi

import (
	"encoding/binary"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// testUnitReady is TEST UNIT READY (SPC-4 §6.47).
func (t *Task) testUnitReady() *fault {
	if t.unit.controller {
		return nil
	}
	return t.mediumFor(loaded)
}

// requestSense is REQUEST SENSE (SPC-4 §6.39): a unit attention that waits, or
// why the unit is not ready, as data.
func (t *Task) requestSense() *fault {
	_ = t.unit.look(t.ctx) // without a reply, the last known state is reported
	f := t.path.attend()
	if f == nil {
		f = t.testUnitReady()
	}
	if f == nil {
		f = &fault{}
	}
	return t.replySense(f)
}

func (t *Task) replySense(f *fault) *fault {
	b := f.appendSense(t.sense[:0], t.cmd.CDB[1]&0x01 != 0)
	return t.reply(b, uint32(t.cmd.CDB[4]))
}

// reportLUNs is REPORT LUNS (SPC-4 §6.33):
// LUN LIST LENGTH (4) | reserved (4) | LUNs (8 each).
func (t *Task) reportLUNs() *fault {
	allocated := t.field32(6)
	switch {
	case t.cmd.CDB[2] > 2:
		return invalidField(2)
	case allocated < 16:
		return invalidField(6)
	}
	b := make([]byte, 8, 64)
	for lun, p := range *t.nexus.paths.Load() {
		if p == nil {
			continue
		}
		p.forget(codeLUNsChanged)
		if t.cmd.CDB[2] != 1 { // which asks for well known logical units only
			b = appendLUN(b, uint16(lun))
		}
	}
	binary.BigEndian.PutUint32(b, uint32(len(b)-8))
	return t.reply(b, allocated)
}

// The asymmetric access states that a group may be in (SPC-4 §6.37).
const (
	optimized     = 0x0
	nonOptimized  = 0x1
	transitioning = 0xf // the device is not reached: it will be in another state soon

	accessStates = 0x80 | 0x02 | 0x01 // T_SUP, AN_SUP, AO_SUP
)

// reportGroups is REPORT TARGET PORT GROUPS (SPC-4 §6.37).
//
//	0  RETURN DATA LENGTH (4), without itself
//	   with the extended header: 10h | IMPLICIT TRANSITION TIME (1) | 0 (2)
//	   groups: state | states supported | group (2) | 0 | status code |
//	           0 | port count | ports (4 each)
func (t *Task) reportGroups() *fault {
	be := binary.BigEndian
	b := make([]byte, 4, 64)
	switch t.cmd.CDB[1] >> 5 {
	case 0:
	case 1:
		b = append(b, 0x10, 0, 0, 0)
	default:
		return invalidBit(1, 7)
	}
	active := uint16(t.unit.active.Load())
	r := t.unit.remote.Load()
	far := r != nil && !(*r).Reaches()
	for _, g := range *t.nexus.target.groups.Load() {
		var state byte = optimized
		if active != 0 && g.ID != active {
			state = nonOptimized
		}
		if far && slices.Contains(g.Ports, t.nexus.id.Port) {
			state = transitioning
		}
		b = be.AppendUint16(append(b, state, accessStates), g.ID)
		b = append(b, 0, 2, 0, byte(len(g.Ports))) // the state was altered implicitly
		for _, port := range g.Ports {
			b = be.AppendUint16(append(b, 0, 0), port)
		}
	}
	be.PutUint32(b, uint32(len(b)-4))
	return t.reply(b, t.field32(6))
}

// setGroups is SET TARGET PORT GROUPS (SPC-4 §6.45): 0 (4), then for each group
// its state | 0 | group (2). One may be made the active one, and be named by each of the
// paths that lead to it; the rest follows from that, and is not looked at.
func (t *Task) setGroups() *fault {
	n := t.field32(6)
	if n == 0 {
		return nil
	}
	if n < 4 || n%4 != 0 || n > 4+4*groupsMax {
		return faultListLength
	}
	list, f := t.list(int(n))
	if f != nil {
		return f
	}
	wanted := -1
	var group uint16
	for at := 4; at < len(list); at += 4 {
		named := binary.BigEndian.Uint16(list[at+2:])
		switch list[at] & 0x0f {
		case optimized:
			if wanted >= 0 && named != group {
				return invalidList(at)
			}
			wanted, group = at, named
		case nonOptimized:
		default:
			return invalidList(at)
		}
	}
	if wanted < 0 {
		return nil
	}
	err := t.unit.cfg().Activate(t.ctx, group)
	if ashlar.KindOf(err) == ashlar.NotExist {
		return invalidList(wanted + 2)
	}
	f = failed(t.ctx, err, true)
	if f == nil || f.aborted || f == faultBusy { // it may be done when it is asked for again
		return f
	}
	return check(keyHardwareError, codeGroupsNotSet)
}

// groupsMax is how many port groups SET TARGET PORT GROUPS may name.
const groupsMax = 256

// reportOperations is REPORT SUPPORTED OPERATION CODES (SPC-4 §6.35).
func (t *Task) reportOperations() *fault {
	cdb, allocated := t.cmd.CDB, t.field32(6)
	timeouts := cdb[2]&0x80 != 0
	code, action := cdb[3], t.field16(4)
	c := &commands[code]
	o := c.plain
	switch cdb[2] & 0x07 {
	case 0:
		return t.reply(t.unit.appendOperations(nil, timeouts), allocated)
	case 1:
		if c.actions != nil {
			return invalidBit(2, 2)
		}
	case 2:
		if c.actions == nil {
			return invalidBit(2, 2)
		}
		o = c.action(action)
	case 3:
		if c.actions != nil {
			o = c.action(action)
		} else if action != 0 {
			o = nil
		}
	default:
		return invalidBit(2, 2)
	}
	return t.reply(t.unit.appendOperation(o, timeouts), allocated)
}

// appendOperations lists all commands:
//
//	0  COMMAND DATA LENGTH (4), without itself
//	   commands: code (1) | 0 | service action (2) | 0 | flags: CTDP 02h,
//	   SERVACTV 01h | CDB length (2) | time-outs descriptor, if CTDP
func (u *Unit) appendOperations(b []byte, timeouts bool) []byte {
	be := binary.BigEndian
	b = append(b, 0, 0, 0, 0)
	for i := range operations {
		o := &operations[i]
		if !u.has(o) {
			continue
		}
		var action uint16
		var flags byte
		if o.action {
			action, flags = uint16(o.usage[1]&0x1f), 0x01
		}
		if timeouts {
			flags |= 0x02
		}
		b = be.AppendUint16(append(b, o.code(), 0), action)
		b = be.AppendUint16(append(b, 0, flags), uint16(len(o.usage)))
		if timeouts {
			b = append(b, noTimeouts...)
		}
	}
	be.PutUint32(b, uint32(len(b)-4))
	return b
}

// noTimeouts is a command time-outs descriptor without any: its length (2), 0,
// command specific (1), nominal (4) and recommended (4) time.
var noTimeouts = []byte{0, 10, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}

// appendOperation describes one command, nil if there is none:
// 0 | CTDP 80h, SUPPORT | CDB size (2) | CDB usage data | time-outs.
func (u *Unit) appendOperation(o *operation, timeouts bool) []byte {
	if o == nil || !u.has(o) {
		return []byte{0, 1, 0, 0} // not supported
	}
	b := append([]byte{0, 3, 0, byte(len(o.usage))}, o.usage...)
	if timeouts {
		b[1] |= 0x80
		b = append(b, noTimeouts...)
	}
	return b
}

// functionsSupported is, for REPORT SUPPORTED TASK MANAGEMENT FUNCTIONS: ABORT
// TASK, ABORT TASK SET, CLEAR TASK SET, LOGICAL UNIT RESET, QUERY TASK; then
// QUERY ASYNCHRONOUS EVENT is not, QUERY TASK SET and I_T NEXUS RESET are.
var functionsSupported = []byte{0x80 | 0x40 | 0x10 | 0x08 | 0x01, 0x02 | 0x01, 0, 0}

// reportFunctions is REPORT SUPPORTED TASK MANAGEMENT FUNCTIONS (SPC-4 §6.36).
func (t *Task) reportFunctions() *fault {
	allocated := t.field32(6)
	if allocated < 4 {
		return invalidField(6)
	}
	b := slices.Clone(functionsSupported)
	if t.cmd.CDB[2]&0x80 != 0 { // REPD: with time-outs, of which there are none
		b[3] = 0x0c
		b = append(b, make([]byte, 12)...)
	}
	return t.reply(b, allocated)
}

// readCapacity is READ CAPACITY(10) (SBC-3 §5.15): last LBA (4) | block size (4).
func (t *Task) readCapacity() *fault {
	if t.cmd.CDB[8]&0x01 == 0 && t.field32(2) != 0 {
		return invalidField(2)
	}
	last := min(t.lastLBA(), 0xffffffff)
	b := binary.BigEndian.AppendUint32(make([]byte, 0, 8), uint32(last))
	return t.reply(binary.BigEndian.AppendUint32(b, uint32(t.blockSize())), 8)
}

// lastLBA is the address of the last block; that of an empty medium is 0, too.
func (t *Task) lastLBA() uint64 { return max(t.medium.blocks(), 1) - 1 }

// readCapacity16 is READ CAPACITY(16) (SBC-3 §5.16): last LBA (8) | block size
// (4) | no protection | LBPPBE (1) | LBPME 80h, LBPRZ 40h, lowest aligned LBA (2).
func (t *Task) readCapacity16() *fault {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 32), t.lastLBA())
	b = binary.BigEndian.AppendUint32(b, uint32(t.blockSize()))
	b = append(b, 0, t.unit.cfg().Physical&0x0f)
	b = binary.BigEndian.AppendUint16(b, t.unit.cfg().Aligned&0x3fff)[:32]
	if t.unit.cfg().Thin {
		b[14] |= 0xc0
	}
	return t.reply(b, t.field32(10))
}

// readDefects is READ DEFECT DATA(10) and (12) (SBC-3 §5.17, §5.18): the lists
// are there, in the format that was asked for, and empty.
func (t *Task) readDefects() *fault {
	if t.cmd.CDB[0]>>5 == 1 {
		return t.reply([]byte{0, t.cmd.CDB[2] & 0x1f, 0, 0}, uint32(t.field16(7)))
	}
	return t.reply([]byte{0, t.cmd.CDB[1] & 0x1f, 0, 0, 0, 0, 0, 0}, t.field32(6))
}

// logSense is LOG SENSE (SPC-4 §6.8): the list of pages, and informational
// exceptions (2Fh), of which there are none.
func (t *Task) logSense() *fault {
	page, subpage := t.cmd.CDB[2]&0x3f, t.cmd.CDB[3]
	if t.cmd.CDB[1]&0x01 != 0 { // SP
		return invalidBit(1, 0)
	}
	switch {
	case page == 0x00 && subpage == 0x00:
		return t.reply([]byte{0x00, 0, 0, 2, 0x00, 0x2f}, uint32(t.field16(7)))
	case page == 0x00 && subpage == 0xff:
		return t.reply([]byte{0x40, 0xff, 0, 6, 0x00, 0x00, 0x00, 0xff, 0x2f, 0x00}, uint32(t.field16(7)))
	case page == 0x2f && subpage == 0x00:
		return t.reply([]byte{0x2f, 0, 0, 8, 0, 0, 0x03, 4, 0, 0, 0xff, 0}, uint32(t.field16(7)))
	}
	if page == 0x00 || page == 0x2f {
		return invalidField(3)
	}
	return invalidBit(2, 5)
}
