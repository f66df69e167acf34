package scsi

import (
	"encoding/binary"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// State is what all ports of a logical unit, on all gateways, must agree on
// and what outlives them.
type State struct {
	// Revision grows with every change.
	Revision uint64
	// Generation is PRGENERATION (SPC-4 §6.15.2).
	Generation uint32
	// Persist is APTPL: registrations and reservation outlive a loss of power.
	Persist       bool
	Registrations []Registration
	// Type is the type of the persistent reservation, 0 if there is none. Its
	// holder is Holder, or everybody registered if the type says so.
	Type   ReservationType
	Holder NexusID
	// Reserved is who holds the reservation of RESERVE(6) or (10), if its
	// Initiator is not empty (SPC-2 §5.5.1).
	Reserved NexusID
	// Prevented are those who prevent removal of the medium (SPC-4 §6.17).
	Prevented []NexusID
	// Ejected: the medium is there, and not to be seen until it is loaded.
	Ejected bool
	// Mode is the current and the saved choice in the mode pages.
	Mode, SavedMode Mode
	// Events are the latest unit attentions to establish, oldest first. Each
	// gateway does so for its own nexuses when it learns of them.
	Events []Event
}

// Registration is a reservation key and whose it is (SPC-4 §5.12.7).
type Registration struct {
	Nexus NexusID
	Key   uint64
}

// Event is something that other nexuses must hear about.
type Event struct {
	Seq   uint64 // the State's Revision that brought it
	Nexus NexusID
	// Others: it is for all nexuses but this one.
	Others bool
	// Abort: the commands of the nexus are aborted, too.
	Abort bool
	// Code is the additional sense code and qualifier.
	Code uint16
}

// Mode holds the bits that MODE SELECT may change.
type Mode uint8

// The changeable bits of the mode pages.
const (
	// ModeWriteThrough is WCE = 0 (SBC-3 §6.5.5): each write is stable when it
	// is answered.
	ModeWriteThrough Mode = 1 << iota
	// ModeDescriptorSense is D_SENSE (SPC-4 §7.5.8).
	ModeDescriptorSense
	// ModeWriteProtect is SWP (SPC-4 §7.5.8).
	ModeWriteProtect
)

// Limits of a State. A registration that does not fit is refused. The oldest events are
// forgotten, which State.forgot tells.
const (
	registrationsMax = 1024
	eventsMax        = 128
	nameMax          = 255
)

// stateVersion is the first byte of an encoded State.
const stateVersion = 1

// Flags of an encoded State and of an event.
const (
	statePersist = 1 << 0
	stateEjected = 1 << 1

	eventOthers = 1 << 0
	eventAbort  = 1 << 1
)

// Append encodes the state. Numbers are big endian; a nexus is the length of
// its initiator's name (1), the name, and the relative port (2).
//
//	version (1) = 1 | flags (1) | mode (1) | saved mode (1)
//	revision (8) | generation (4) | type (1) | holder | reserved
//	count (2), of registrations: nexus | key (8)
//	count (2), of nexuses that prevent removal: nexus
//	count (2), of events: seq (8) | nexus | flags (1) | code (2)
func (s *State) Append(b []byte) []byte {
	be := binary.BigEndian
	var flags byte
	if s.Persist {
		flags |= statePersist
	}
	if s.Ejected {
		flags |= stateEjected
	}
	b = append(b, stateVersion, flags, byte(s.Mode), byte(s.SavedMode))
	b = be.AppendUint32(be.AppendUint64(b, s.Revision), s.Generation)
	b = append(b, byte(s.Type))
	b = appendNexus(appendNexus(b, s.Holder), s.Reserved)
	b = be.AppendUint16(b, uint16(len(s.Registrations)))
	for _, r := range s.Registrations {
		b = be.AppendUint64(appendNexus(b, r.Nexus), r.Key)
	}
	b = be.AppendUint16(b, uint16(len(s.Prevented)))
	for _, id := range s.Prevented {
		b = appendNexus(b, id)
	}
	b = be.AppendUint16(b, uint16(len(s.Events)))
	for _, e := range s.Events {
		var flags byte
		if e.Others {
			flags |= eventOthers
		}
		if e.Abort {
			flags |= eventAbort
		}
		b = appendNexus(be.AppendUint64(b, e.Seq), e.Nexus)
		b = be.AppendUint16(append(b, flags), e.Code)
	}
	return b
}

func appendNexus(b []byte, id NexusID) []byte {
	name := id.Initiator[:min(len(id.Initiator), nameMax)]
	b = append(append(b, byte(len(name))), name...)
	return binary.BigEndian.AppendUint16(b, id.Port)
}

// DecodeState decodes what Append made; nothing is the State of a new logical
// unit. It fails with ashlar.Version or ashlar.Corrupt.
func DecodeState(b []byte) (*State, error) {
	if len(b) == 0 {
		return new(State), nil
	}
	if b[0] != stateVersion {
		return nil, ashlar.E("decode state of logical unit", ashlar.Version, "", nil)
	}
	d := decoder{b: b[1:]}
	flags := d.u8()
	s := &State{Persist: flags&statePersist != 0, Ejected: flags&stateEjected != 0}
	s.Mode, s.SavedMode = Mode(d.u8()), Mode(d.u8())
	s.Revision, s.Generation, s.Type = d.u64(), d.u32(), ReservationType(d.u8())
	s.Holder, s.Reserved = d.nexus(), d.nexus()
	for n := d.count(registrationsMax); n > 0 && !d.bad; n-- {
		s.Registrations = append(s.Registrations, Registration{Nexus: d.nexus(), Key: d.u64()})
	}
	for n := d.count(registrationsMax); n > 0 && !d.bad; n-- {
		s.Prevented = append(s.Prevented, d.nexus())
	}
	for n := d.count(eventsMax); n > 0 && !d.bad; n-- {
		e := Event{Seq: d.u64(), Nexus: d.nexus()}
		flags := d.u8()
		e.Others, e.Abort, e.Code = flags&eventOthers != 0, flags&eventAbort != 0, d.u16()
		s.Events = append(s.Events, e)
	}
	if d.bad || len(d.b) != 0 || s.Type != 0 && !s.Type.valid() {
		return nil, ashlar.E("decode state of logical unit", ashlar.Corrupt, "", nil)
	}
	return s, nil
}

// decoder takes fields from the front of b; bad is set when they ran out.
type decoder struct {
	b   []byte
	bad bool
}

// zeros is what a field is read from that is not there.
var zeros [nameMax]byte

func (d *decoder) take(n int) []byte {
	if len(d.b) < n {
		d.bad, d.b = true, nil
		return zeros[:n]
	}
	f := d.b[:n]
	d.b = d.b[n:]
	return f
}

func (d *decoder) u8() uint8   { return d.take(1)[0] }
func (d *decoder) u16() uint16 { return binary.BigEndian.Uint16(d.take(2)) }
func (d *decoder) u32() uint32 { return binary.BigEndian.Uint32(d.take(4)) }
func (d *decoder) u64() uint64 { return binary.BigEndian.Uint64(d.take(8)) }

func (d *decoder) nexus() NexusID {
	return NexusID{Initiator: string(d.take(int(d.u8()))), Port: d.u16()}
}

func (d *decoder) count(limit int) int {
	n := int(d.u16())
	if n > limit {
		d.bad = true
	}
	return n
}

// tell adds an event.
func (s *State) tell(e Event) {
	e.Seq = s.Revision + 1
	s.Events = append(s.Events, e)
	if n := len(s.Events) - eventsMax; n > 0 {
		s.Events = slices.Delete(s.Events, 0, n)
	}
}

// forgot tells whether events after a revision may be missing from the list. One command can
// cause that, because it makes an event for each registration.
func (s *State) forgot(after uint64) bool {
	return len(s.Events) == eventsMax && s.Events[0].Seq > after
}

// Aborts tells whether what happened after a revision aborts the commands of a nexus, or may.
func (s *State) Aborts(id NexusID, after uint64) bool {
	if s.forgot(after) {
		return true
	}
	return slices.ContainsFunc(s.Events, func(e Event) bool { return e.Abort && e.Seq > after && (e.Nexus == id) != e.Others })
}

// key returns the reservation key a nexus has registered.
func (s *State) key(id NexusID) (uint64, bool) {
	for _, r := range s.Registrations {
		if r.Nexus == id {
			return r.Key, true
		}
	}
	return 0, false
}

// holds tells whether a nexus holds the persistent reservation (SPC-4 §5.12.10).
func (s *State) holds(id NexusID) bool {
	if s.Type.everybody() {
		_, ok := s.key(id)
		return ok
	}
	return s.Type != 0 && s.Holder == id
}

// powerLoss forgets what does not outlive a loss of power.
func (s *State) powerLoss() {
	if !s.Persist {
		s.Registrations, s.Type, s.Holder = nil, 0, NexusID{}
	}
	s.Generation = 0
	s.reset()
}

// reset forgets what does not outlive a reset (SAM-5 §6.3.3).
func (s *State) reset() {
	s.Reserved, s.Prevented, s.Mode = NexusID{}, nil, s.SavedMode
}

// loses tells whether lost would change anything.
func (s *State) loses(gone func(NexusID) bool) bool {
	return s.Reserved.Initiator != "" && gone(s.Reserved) || slices.ContainsFunc(s.Prevented, gone)
}

// lost forgets what a nexus held only as long as it was there (SAM-5 §6.3.4).
func (s *State) lost(gone func(NexusID) bool) {
	if s.Reserved.Initiator != "" && gone(s.Reserved) {
		s.Reserved = NexusID{}
	}
	s.Prevented = slices.DeleteFunc(s.Prevented, gone)
}
