package scsi

import "slices"

// ReservationType is the type of a persistent reservation (SPC-4 §6.15.3.4).
type ReservationType uint8

// The types of persistent reservation.
const (
	WriteExclusive                 ReservationType = 1
	ExclusiveAccess                ReservationType = 3
	WriteExclusiveRegistrantsOnly  ReservationType = 5
	ExclusiveAccessRegistrantsOnly ReservationType = 6
	WriteExclusiveAllRegistrants   ReservationType = 7
	ExclusiveAccessAllRegistrants  ReservationType = 8
)

func (t ReservationType) valid() bool {
	return t == WriteExclusive || t == ExclusiveAccess || t >= WriteExclusiveRegistrantsOnly && t <= ExclusiveAccessAllRegistrants
}

// everybody: all registered nexuses hold it.
func (t ReservationType) everybody() bool {
	return t == WriteExclusiveAllRegistrants || t == ExclusiveAccessAllRegistrants
}

// registered: whoever is registered has access.
func (t ReservationType) registered() bool { return t >= WriteExclusiveRegistrantsOnly }

// writeOnly: reading is free for all.
func (t ReservationType) writeOnly() bool { return t == WriteExclusive || t == 5 || t == 7 }

// access is what a command does, as the tables of reservations sort them
// (SPC-4 table 66, SBC-3 table 13, SPC-2 annex B).
type access uint8

const (
	always access = iota // never conflicts
	looks                // conflicts with RESERVE of another only
	reads                // conflicts with exclusive access, too
	writes               // conflicts with write exclusive, too
)

// allowed returns the highest access a nexus has.
func (s *State) allowed(id NexusID) access {
	switch {
	case s.Reserved.Initiator != "" && s.Reserved != id:
		return always
	case s.Type == 0 || s.holds(id):
		return writes
	}
	if _, ok := s.key(id); ok && s.Type.registered() {
		return writes
	}
	if s.Type.writeOnly() {
		return reads
	}
	return looks
}

// The service actions of PERSISTENT RESERVE OUT (SPC-4 §6.16.2).
const (
	prRegister       = 0
	prReserve        = 1
	prRelease        = 2
	prClear          = 3
	prPreempt        = 4
	prPreemptAbort   = 5
	prRegisterIgnore = 6
	prRegisterMove   = 7
)

// order is a PERSISTENT RESERVE OUT, checked as far as it can be without the
// State.
type order struct {
	action uint8
	typ    ReservationType
	key    uint64
	newKey uint64 // SERVICE ACTION RESERVATION KEY
	// nexuses are those to register: the sender's, those of all target ports,
	// or those that SPEC_I_PT names; of REGISTER AND MOVE the new holder.
	nexuses []NexusID
	// named: SPEC_I_PT.
	named   bool
	persist bool // APTPL
	unreg   bool // UNREG of REGISTER AND MOVE
}

// persistent performs an order of a nexus.
func (s *State) persistent(from NexusID, o *order) *fault {
	key, registered := s.key(from)
	switch o.action {
	case prRegister, prRegisterIgnore:
		return s.register(from, o)
	}
	if !registered || key != o.key {
		return faultConflict // SPC-4 §5.12.9 to §5.12.11
	}
	switch o.action {
	case prReserve:
		return s.reserve(from, o)
	case prRelease:
		return s.release(from, o)
	case prClear:
		s.clear(from)
		return nil
	case prPreempt, prPreemptAbort:
		return s.preempt(from, o)
	}
	return s.move(from, o)
}

// register is REGISTER and REGISTER AND IGNORE EXISTING KEY (SPC-4 §5.12.7).
func (s *State) register(from NexusID, o *order) *fault {
	key, registered := s.key(from)
	if o.action == prRegister && key != o.key { // 0 where none is registered
		return faultConflict
	}
	if o.named && registered {
		return invalidList(20)
	}
	if o.newKey == 0 && !registered {
		return nil
	}
	if o.newKey != 0 {
		added := 0
		for _, id := range o.nexuses {
			if _, ok := s.key(id); !ok {
				added++
			} else if id != from && o.named {
				return faultConflict
			}
		}
		if len(s.Registrations)+added > registrationsMax {
			return faultRegistrations
		}
	}
	s.Generation++
	if o.newKey != 0 {
		s.Persist = o.persist
	}
	for _, id := range o.nexuses {
		if o.newKey == 0 {
			s.unregister(id, from)
		} else {
			s.setKey(id, o.newKey)
		}
	}
	return nil
}

func (s *State) setKey(id NexusID, key uint64) {
	for i := range s.Registrations {
		if s.Registrations[i].Nexus == id {
			s.Registrations[i].Key = key
			return
		}
	}
	s.Registrations = append(s.Registrations, Registration{id, key})
}

func (s *State) remove(id NexusID) {
	s.Registrations = slices.DeleteFunc(s.Registrations, func(r Registration) bool { return r.Nexus == id })
}

// unregister removes a registration and the reservation with its last holder
// (SPC-4 §5.12.11.3).
func (s *State) unregister(id, from NexusID) {
	held := s.holds(id)
	s.remove(id)
	if held && (!s.Type.everybody() || len(s.Registrations) == 0) {
		s.free(from)
	}
}

// free ends the reservation; those it let in are told (SPC-4 §5.12.11.2).
func (s *State) free(from NexusID) {
	if s.Type.registered() {
		s.tellRegistered(from, codeReservationsReleased)
	}
	s.Type, s.Holder = 0, NexusID{}
}

func (s *State) tellRegistered(but NexusID, c code) {
	for _, r := range s.Registrations {
		if r.Nexus != but {
			s.tell(Event{Nexus: r.Nexus, Code: uint16(c)})
		}
	}
}

// reserve is RESERVE (SPC-4 §5.12.9).
func (s *State) reserve(from NexusID, o *order) *fault {
	if s.Type == 0 {
		s.Type, s.Holder = o.typ, from
		return nil
	}
	if !s.holds(from) || s.Type != o.typ {
		return faultConflict
	}
	return nil
}

// release is RELEASE (SPC-4 §5.12.11.2).
func (s *State) release(from NexusID, o *order) *fault {
	if !s.holds(from) {
		return nil
	}
	if s.Type != o.typ {
		return check(keyIllegalRequest, codeInvalidRelease)
	}
	s.free(from)
	return nil
}

// clear is CLEAR (SPC-4 §5.12.11.6).
func (s *State) clear(from NexusID) {
	s.tellRegistered(from, codeReservationsPreempted)
	s.Registrations, s.Type, s.Holder = nil, 0, NexusID{}
	s.Generation++
}

// preempt is PREEMPT and PREEMPT AND ABORT (SPC-4 §5.12.11.4, §5.12.11.5).
func (s *State) preempt(from NexusID, o *order) *fault {
	takes := false
	switch {
	case s.Type.everybody():
		takes = o.newKey == 0
	case s.Type != 0:
		held, _ := s.key(s.Holder)
		takes = o.newKey != 0 && o.newKey == held
	}
	if o.newKey == 0 && !takes {
		return invalidList(8)
	}
	old := s.Type
	out := func(r Registration) bool {
		if takes && r.Nexus == from {
			return false
		}
		return o.newKey == 0 || r.Key == o.newKey
	}
	if !takes && !slices.ContainsFunc(s.Registrations, out) {
		return faultConflict
	}
	for _, r := range s.Registrations {
		if r.Nexus != from && out(r) {
			s.tell(Event{Nexus: r.Nexus, Code: uint16(codeRegistrationsPreempted), Abort: o.action == prPreemptAbort})
		}
	}
	s.Registrations = slices.DeleteFunc(s.Registrations, out)
	s.Generation++
	if takes {
		s.Type, s.Holder = o.typ, from
		if old != o.typ {
			s.tellRegistered(from, codeReservationsReleased)
		}
	} else if s.Type.everybody() && len(s.Registrations) == 0 {
		s.Type, s.Holder = 0, NexusID{}
	}
	return nil
}

// move is REGISTER AND MOVE (SPC-4 §5.12.8).
func (s *State) move(from NexusID, o *order) *fault {
	to := o.nexuses[0]
	switch {
	case s.Type == 0:
		return invalidBit(1, 4) // SERVICE ACTION
	case s.Type.everybody() || !s.holds(from):
		return faultConflict
	case o.newKey == 0:
		return invalidList(8)
	case to == from:
		return invalidList(24)
	case len(s.Registrations) >= registrationsMax:
		return faultRegistrations
	}
	s.setKey(to, o.newKey)
	s.Holder, s.Persist = to, o.persist
	if o.unreg {
		s.remove(from)
	}
	s.Generation++
	return nil
}

// reserveUnit is RESERVE(6) and (10). Where persistent reservations are in use
// it only tells a holder that it holds (SPC-4 §5.12.3).
func (s *State) reserveUnit(from NexusID) *fault {
	switch {
	case s.Reserved.Initiator != "" && s.Reserved != from:
		return faultConflict
	case len(s.Registrations) > 0:
		return s.compatible(from)
	}
	s.Reserved = from
	return nil
}

// releaseUnit is RELEASE(6) and (10): who holds nothing releases nothing.
func (s *State) releaseUnit(from NexusID) *fault {
	if len(s.Registrations) > 0 && s.Reserved.Initiator == "" {
		return s.compatible(from)
	}
	if s.Reserved == from {
		s.Reserved = NexusID{}
	}
	return nil
}

// compatible answers RESERVE and RELEASE while keys are registered
// (SPC-4 §5.12.3, CRH = 1).
func (s *State) compatible(from NexusID) *fault {
	if _, ok := s.key(from); s.holds(from) || ok && s.Type.registered() {
		return nil
	}
	return faultConflict
}
