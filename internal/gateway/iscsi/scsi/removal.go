package scsi

import "slices"

// startStop is START STOP UNIT (SBC-3 §5.27). There is no motor: stopping makes
// everything stable, and only the medium of a removable unit can go.
func (t *Task) startStop() *fault {
	cdb := t.cmd.CDB
	condition, eject, start := cdb[4]>>4, cdb[4]&0x02 != 0, cdb[4]&0x01 != 0
	if condition != 0 || !start {
		if f := t.reach(writes); f != nil {
			return f
		}
	}
	switch {
	case condition != 0: // power conditions, which are all the same here
		return nil
	case eject && !t.unit.cfg().Removable:
		return invalidBit(4, 1)
	}
	if t.medium == nil {
		if start {
			return faultNoMedium
		}
		return nil
	}
	if !start && cdb[4]&0x04 == 0 { // NO_FLUSH
		if f := t.flush(); f != nil {
			return f
		}
	}
	if !eject {
		return nil
	}
	return t.unit.change(t.ctx, func(s *State) *fault {
		if len(s.Prevented) > 0 {
			return faultRemoval
		}
		if start && s.Ejected {
			s.tell(Event{Nexus: t.nexus.id, Others: true, Code: uint16(codeMediumChanged)})
		}
		s.Ejected = !start
		return nil
	})
}

// preventRemoval is PREVENT ALLOW MEDIUM REMOVAL (SPC-4 §6.17): the medium stays
// as long as any nexus wants it to.
func (t *Task) preventRemoval() *fault {
	prevent, id := t.cmd.CDB[4]&0x01 != 0, t.nexus.id
	if t.cmd.CDB[4]&0x02 != 0 { // of medium changers
		return invalidBit(4, 1)
	}
	if prevent {
		if f := t.reach(writes); f != nil {
			return f
		}
	}
	return t.unit.change(t.ctx, func(s *State) *fault {
		s.Prevented = slices.DeleteFunc(s.Prevented, func(o NexusID) bool { return o == id })
		if prevent {
			if len(s.Prevented) >= registrationsMax {
				return faultRegistrations
			}
			s.Prevented = append(s.Prevented, id)
		}
		return nil
	})
}
