package scsi

import (
	"encoding/binary"
	"slices"
	"strconv"
	"strings"
)

// readKeys is PERSISTENT RESERVE IN, READ KEYS (SPC-4 §6.15.2):
// PRGENERATION (4) | ADDITIONAL LENGTH (4) | keys (8 each).
func (t *Task) readKeys() *fault {
	s := t.unit.state.Load()
	b := make([]byte, 8, 64)
	for _, r := range s.Registrations {
		b = binary.BigEndian.AppendUint64(b, r.Key)
	}
	return t.replyReservations(s, b)
}

func (t *Task) replyReservations(s *State, b []byte) *fault {
	binary.BigEndian.PutUint32(b, s.Generation)
	binary.BigEndian.PutUint32(b[4:], uint32(len(b)-8))
	return t.reply(b, uint32(t.field16(7)))
}

// readReservation is READ RESERVATION (SPC-4 §6.15.3): as READ KEYS; if there is
// a reservation, key (8) | 0 (4) | 0 | scope = 0, type | 0 (2).
func (t *Task) readReservation() *fault {
	s := t.unit.state.Load()
	b := make([]byte, 8, 24)
	if s.Type != 0 {
		var key uint64 // everybody's is 0
		if !s.Type.everybody() {
			key, _ = s.key(s.Holder)
		}
		b = binary.BigEndian.AppendUint64(b, key)
		b = append(b, 0, 0, 0, 0, 0, byte(s.Type), 0, 0)
	}
	return t.replyReservations(s, b)
}

// reportCapabilities is REPORT CAPABILITIES (SPC-4 §6.15.4): length (2) | CRH,
// SIP_C, ATP_C, PTPL_C | TMV, PTPL_A | types (2) | 0 (2).
func (t *Task) reportCapabilities() *fault {
	b := []byte{0, 8, 0x10 | 0x08 | 0x04 | 0x01, 0x80, 0xea, 0x01, 0, 0}
	if t.unit.state.Load().Persist {
		b[3] |= 0x01
	}
	return t.reply(b, uint32(t.field16(7)))
}

// readFullStatus is READ FULL STATUS (SPC-4 §6.15.5): as READ KEYS, then for
// each registration
//
//	 0  key (8) | 0 (4)
//	12  ALL_TG_PT = 0, R_HOLDER 01h | scope, type | 0 (4)
//	18  relative target port (2) | length (4) | TransportID
func (t *Task) readFullStatus() *fault {
	be, s := binary.BigEndian, t.unit.state.Load()
	b := make([]byte, 8, 256)
	for _, r := range s.Registrations {
		b = append(be.AppendUint64(b, r.Key), 0, 0, 0, 0)
		if s.holds(r.Nexus) {
			b = append(b, 0x01, byte(s.Type), 0, 0, 0, 0)
		} else {
			b = append(b, 0, 0, 0, 0, 0, 0)
		}
		id := transportID(r.Nexus.Initiator)
		b = be.AppendUint32(be.AppendUint16(b, r.Nexus.Port), uint32(len(id)))
		b = append(b, id...)
	}
	return t.replyReservations(s, b)
}

// transportID is the TransportID of an iSCSI initiator port (SPC-4 §7.6.4.6):
// format 01b and protocol 5 | 0 | length (2) | the port's name, ended by NUL
// and padded, at least 20 bytes.
func transportID(port string) []byte {
	name := named(port)
	for len(name) < 20 {
		name = append(name, 0)
	}
	return append([]byte{0x45, 0, byte(len(name) >> 8), byte(len(name))}, name...)
}

// parseTransportID takes a TransportID from the front of b. One that names no
// port, but all of a node, is refused: a registration belongs to a nexus.
func parseTransportID(b []byte) (port string, n int, ok bool) {
	if len(b) < 24 || b[0] != 0x45 {
		return "", 0, false
	}
	n = 4 + int(binary.BigEndian.Uint16(b[2:]))
	if n < 24 || n%4 != 0 || n > len(b) {
		return "", 0, false
	}
	port, _, ended := strings.Cut(string(b[4:n]), "\x00")
	node, isid, found := strings.Cut(port, ",i,0x")
	if !ended || !found || node == "" || len(isid) != 12 || len(port) > nameMax {
		return "", 0, false
	}
	v, err := strconv.ParseUint(isid, 16, 64)
	if err != nil {
		return "", 0, false
	}
	return node + ",i,0x" + isidText(v), n, true
}

// isidText writes an ISID as NexusID has it.
func isidText(v uint64) string {
	s := strconv.FormatUint(v, 16)
	return strings.Repeat("0", 12-len(s)) + s
}

// persistent is PERSISTENT RESERVE OUT (SPC-4 §6.16).
func (t *Task) persistent() *fault {
	o, f := t.orderOf()
	if f != nil {
		return f
	}
	return t.unit.change(t.ctx, func(s *State) *fault { return s.persistent(t.nexus.id, o) })
}

// isReserveOut tells whether a task is a PERSISTENT RESERVE OUT.
func (t *Task) isReserveOut() bool { return len(t.cmd.CDB) > 0 && t.cmd.CDB[0] == 0x5f }

// Flags of the parameter list of PERSISTENT RESERVE OUT.
const (
	flagSpecified = 0x08 // SPEC_I_PT
	flagAllPorts  = 0x04 // ALL_TG_PT
	flagUnreg     = 0x02 // UNREG, of REGISTER AND MOVE
	flagPersist   = 0x01 // APTPL
)

// orderOf reads the parameter list:
//
//	 0  RESERVATION KEY (8) | SERVICE ACTION RESERVATION KEY (8) | 0 (4)
//	20  SPEC_I_PT 08h, ALL_TG_PT 04h, APTPL 01h | 0 (3)
//	24  with SPEC_I_PT: length (4) | TransportIDs
func (t *Task) orderOf() (*order, *fault) {
	cdb := t.cmd.CDB
	o := &order{action: cdb[1] & 0x1f, typ: ReservationType(cdb[2] & 0x0f), nexuses: []NexusID{t.nexus.id}}
	n := t.field32(5)
	if n < 24 || n > 1<<20 {
		return nil, faultListLength
	}
	list, f := t.list(int(n))
	if f != nil {
		return nil, f
	}
	o.key, o.newKey = binary.BigEndian.Uint64(list), binary.BigEndian.Uint64(list[8:])
	switch o.action {
	case prRegisterMove:
		return o, t.moveOrder(o, list)
	case prReserve, prPreempt, prPreemptAbort, prRelease:
		if cdb[2]>>4 != 0 { // SCOPE: the logical unit
			return nil, invalidBit(2, 7)
		}
		if !o.typ.valid() {
			return nil, invalidBit(2, 3)
		}
	case prRegister, prRegisterIgnore:
		if f := t.registerOrder(o, list); f != nil {
			return nil, f
		}
	}
	if n != 24 && !o.named {
		return nil, faultListLength
	}
	return o, nil
}

// registerOrder reads what only registering has.
func (t *Task) registerOrder(o *order, list []byte) *fault {
	flags := list[20]
	o.persist = flags&flagPersist != 0
	if flags&flagSpecified != 0 {
		if o.action == prRegisterIgnore {
			return invalidList(20)
		}
		if f := t.specified(o, list); f != nil {
			return f
		}
	}
	if flags&flagAllPorts == 0 {
		return nil
	}
	named, ports := o.nexuses, t.ports()
	o.nexuses = nil
	for _, id := range named {
		for _, port := range ports {
			o.nexuses = append(o.nexuses, NexusID{id.Initiator, port})
		}
	}
	return nil
}

// ports returns all target ports in order.
func (t *Task) ports() []uint16 {
	ports := []uint16{t.nexus.id.Port} // the owner may not know a new port yet
	if all := t.unit.cfg().Ports; all != nil {
		ports = append(ports, all()...)
	} else {
		for _, g := range *t.nexus.target.groups.Load() {
			ports = append(ports, g.Ports...)
		}
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// specified reads the TransportIDs of SPEC_I_PT.
func (t *Task) specified(o *order, list []byte) *fault {
	o.named = true
	if len(list) < 28 || int(binary.BigEndian.Uint32(list[24:])) != len(list)-28 {
		return faultListLength
	}
	for at := 28; at < len(list); {
		port, n, ok := parseTransportID(list[at:])
		if !ok {
			return invalidList(at)
		}
		if id := (NexusID{port, t.nexus.id.Port}); id != t.nexus.id {
			o.nexuses = append(o.nexuses, id)
		}
		at += n
	}
	return nil
}

// moveOrder reads the parameter list of REGISTER AND MOVE (SPC-4 §6.16.4):
// keys as ever | 0 | UNREG 02h, APTPL 01h | relative target port (2) |
// length (4) | TransportID.
func (t *Task) moveOrder(o *order, list []byte) *fault {
	if int(binary.BigEndian.Uint32(list[20:])) != len(list)-24 {
		return faultListLength
	}
	port, n, ok := parseTransportID(list[24:])
	if !ok || n != len(list)-24 {
		return invalidList(24)
	}
	to := NexusID{port, binary.BigEndian.Uint16(list[18:])}
	if !slices.Contains(t.ports(), to.Port) {
		return invalidList(18)
	}
	o.nexuses = []NexusID{to}
	o.unreg, o.persist = list[17]&flagUnreg != 0, list[17]&flagPersist != 0
	return nil
}

// reserve is RESERVE(6) and (10) (SPC-2 §7.21), for the whole logical unit and
// for the sender itself.
func (t *Task) reserve() *fault {
	if set := t.cmd.CDB[1]; set != 0 { // 3RDPTY, LONGID, EXTENT
		return invalidBits(1, set)
	}
	return t.unit.change(t.ctx, func(s *State) *fault { return s.reserveUnit(t.nexus.id) })
}

// release is RELEASE(6) and (10) (SPC-2 §7.17).
func (t *Task) release() *fault {
	if set := t.cmd.CDB[1]; set != 0 {
		return invalidBits(1, set)
	}
	return t.unit.change(t.ctx, func(s *State) *fault { return s.releaseUnit(t.nexus.id) })
}
