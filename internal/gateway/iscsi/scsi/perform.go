package scsi

import "encoding/binary"

// operation is a row of the command table.
type operation struct {
	name string
	// usage is the CDB usage data of REPORT SUPPORTED OPERATION CODES, as long
	// as the CDB (SPC-4 §6.35.3). Byte 0 is the operation code; where there is
	// a service action, the lower five bits of byte 1 are.
	usage  string
	action bool // there is a service action
	access access
	flags  need
	run    func(*Task) *fault
}

// need says when an operation may be performed.
type need uint16

const (
	// attended: also while a unit attention waits (SPC-4 §5.14).
	attended need = 1 << iota
	// anywhere: the unit at LUN 0 of a target without another there has it too.
	anywhere
	// loaded: it needs a medium.
	loaded
	// changes: it writes to the medium.
	changes
	// thin: only thin units have it.
	thin
	// removable: only removable units have it.
	removable
	// here: a gateway that has not the device does it, too.
	here
	// keeps: it changes the State. Done twice it may end otherwise.
	keeps
	// explicit: only units whose access states can be set have it.
	explicit
	// delegable: a gateway that does not own the device may execute the command under a read delegation (Remote.Read).
	delegable
)

func (o *operation) code() byte { return o.usage[0] }

// commands finds operations: by code, and by service action if there is one.
var commands [256]command

type command struct {
	plain   *operation
	actions map[byte]*operation
}

// action returns the operation of a service action, nil if there is none.
func (c *command) action(n uint16) *operation {
	if n > 0x1f {
		return nil
	}
	return c.actions[byte(n)]
}

// operations is the command table. It is made here because it refers to itself
// through REPORT SUPPORTED OPERATION CODES.
var operations []operation

func init() {
	operations = table()
	for i := range operations {
		o := &operations[i]
		c := &commands[o.code()]
		if !o.action {
			c.plain = o
			continue
		}
		if c.actions == nil {
			c.actions = map[byte]*operation{}
		}
		c.actions[o.usage[1]&0x1f] = o
	}
}

// find returns the operation of a CDB.
func find(cdb []byte) (*operation, *fault) {
	if len(cdb) < 6 {
		return nil, faultOpcode
	}
	c := &commands[cdb[0]]
	o := c.plain
	if c.actions != nil {
		if o = c.actions[cdb[1]&0x1f]; o == nil {
			return nil, invalidBit(1, 4)
		}
	}
	if o == nil || len(cdb) < len(o.usage) {
		return nil, faultOpcode
	}
	return o, nil
}

// has tells whether the unit knows an operation.
func (u *Unit) has(o *operation) bool {
	return (!u.controller || o.flags&anywhere != 0) &&
		(u.cfg().Thin || o.flags&thin == 0) && (u.cfg().Removable || o.flags&removable == 0) &&
		(u.cfg().Activate != nil || o.flags&explicit == 0)
}

// perform executes the command after the checks that come before all of them,
// in the order of SAM-5 §5.9 and SPC-4 §5.2.
func (t *Task) perform() *fault {
	o, unknown := find(t.cmd.CDB)
	if t.unit == nil {
		return t.performNowhere(o)
	}
	t.known = t.unit.state.Load()
	m := t.unit.medium.Load()
	t.medium = m
	if m != nil && m.dev.Size() != m.size.Load() {
		t.unit.Resized()
	}
	if t.path.attended.Load() && !t.path.forwarded && (o == nil || o.flags&attended == 0) {
		if f := t.path.attend(); f != nil {
			return f
		}
	}
	switch {
	case unknown != nil:
		return unknown
	case !t.unit.has(o):
		return faultOpcode
	case t.cmd.Attr == ACA:
		return faultInvalidAttr // NORMACA = 0, so there is no ACA
	case t.cmd.CDB[len(o.usage)-1]&0x04 != 0:
		return invalidBit(len(o.usage)-1, 2) // NACA
	}
	for {
		f := t.execute(o)
		if f != faultMoved {
			return f
		}
		if t.moved = t.path.forwarded; t.moved || t.ctx.Err() != nil {
			return f
		}
	}
}

// execute does what the command asks for, here or where the device is.
func (t *Task) execute(o *operation) *fault {
	r := t.unit.remote.Load()
	if t.missedAbort(o, t.unit.state.Load()) {
		return faultBusy
	}
	if o.flags&keeps != 0 || r != nil && t.path.conflicts(o.access) {
		t.unit.releaseOwed(t.ctx) // only this gateway knows which of its nexuses are lost
	}
	if r != nil && o.flags&here == 0 {
		if o.flags&delegable != 0 && t.readDelegated(*r) {
			return nil
		}
		return t.delegate(*r, o)
	}
	if f := t.reach(o.access); f != nil {
		return f
	}
	if f := t.mediumFor(o.flags); f != nil {
		return f
	}
	if o.flags&keeps != 0 {
		if f := t.occupyState(); f != nil {
			return f
		}
		defer t.vacate()
	}
	return o.run(t)
}

// reach refuses what a reservation forbids.
func (t *Task) reach(a access) *fault {
	if t.path.conflicts(a) && (!t.unit.releaseOwed(t.ctx) || t.path.conflicts(a)) {
		return faultConflict
	}
	return nil
}

// mediumFor refuses what the medium is not there for, or protected from.
func (t *Task) mediumFor(n need) *fault {
	if n&(loaded|changes) == 0 {
		return nil
	}
	s := t.unit.state.Load()
	switch {
	case t.unit.cfg().Offline:
		return faultOffline
	case t.medium == nil || s.Ejected:
		return faultNoMedium
	case n&changes == 0:
		return nil
	case t.unit.cfg().ReadOnly:
		return faultWriteProtect
	case s.Mode&ModeWriteProtect != 0:
		return faultSoftProtect
	}
	return nil
}

// performNowhere answers for a LUN that is not there (SAM-5 §5.11).
func (t *Task) performNowhere(o *operation) *fault {
	if o == nil {
		return faultNoSuchUnit
	}
	switch o.code() {
	case opInquiry:
		return t.inquireNowhere()
	case opReportLUNs:
		return t.reportLUNs()
	case opRequestSense:
		return t.replySense(faultNoSuchUnit)
	}
	return faultNoSuchUnit
}

// reply sends b to the initiator, truncated to the allocation length. b must not be changed afterwards.
func (t *Task) reply(b []byte, allocated uint32) *fault {
	n := min(len(b), int(allocated))
	t.result.Transfer = uint64(n)
	t.result.In = b[:min(n, int(t.cmd.InMax))]
	return nil
}

// list returns the parameter list, which is n bytes by the CDB.
func (t *Task) list(n int) ([]byte, *fault) {
	t.result.Transfer = uint64(n)
	if len(t.cmd.Out) < n {
		return nil, faultListLength
	}
	return t.cmd.Out[:n], nil
}

// field16, field32 and field64 read big-endian fields of the CDB.
func (t *Task) field16(at int) uint16 { return binary.BigEndian.Uint16(t.cmd.CDB[at:]) }
func (t *Task) field32(at int) uint32 { return binary.BigEndian.Uint32(t.cmd.CDB[at:]) }
func (t *Task) field64(at int) uint64 { return binary.BigEndian.Uint64(t.cmd.CDB[at:]) }
