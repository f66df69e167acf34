package meta

import (
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar/internal/master/meta/lock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// AsLapsedHolder returns the LapsedHolder in an error's chain, nil if there is none.
func AsLapsedHolder(err error) *lock.LapsedHolder {
	h, _ := errors.AsType[*lock.LapsedHolder](err)
	return h
}

// OpensOf returns the opens that an operation makes or tests. The caller removes their lapsed
// rivals (tenant.Table.LapsedRivals) before it evaluates the operation.
func OpensOf(body wire.Message) (opens []wire.Note) {
	switch m := body.(type) {
	case *wire.TestShare:
		return []wire.Note{{Inode: m.Inode, Access: m.Access}}
	case *wire.PutNotes:
		for _, n := range m.List {
			if n.Inode != 0 && len(n.Value) > 0 {
				opens = append(opens, n)
			}
		}
	}
	return opens
}

// lapseTenant evaluates wire.LapseTenant.
func lapseTenant(tx Tx, env *Env, turn wire.Turn, lapsed bool) (note string, err error) {
	if !lapsed {
		Tenants(tx).DeleteLapse(turn.ID)
		return fmt.Sprintf("tenant %d is back", uint64(turn.ID)), nil
	}
	return fmt.Sprintf("tenant %d lapsed", uint64(turn.ID)), Tenants(tx).Lapse(turn, env.Timestamp())
}

// RemoveLapsed removes a part of a tenant if it is still lapsed in a turn, and reports whether more
// is left. It returns the tenant once it has removed the last part.
func RemoveLapsed(tx Tx, env *Env, turn wire.Turn) (removed *wire.Tenant, more bool, note string, err error) {
	t := Tenants(tx)
	if l, lapsed, err := t.Lapsed(turn.ID); !lapsed || l.Turn != turn {
		return nil, false, "", err
	}
	x, err := t.Get(turn.ID)
	if err != nil {
		return nil, false, "", err
	}
	t.Leave(x) // from the first part on, its host cannot revive it
	if more, note, err = clearTenant(tx, env, x, true); more || err != nil {
		return nil, more, note, err
	}
	return x, false, note, nil
}

// StateOf returns how many open and locked files a tenant has.
func StateOf(tx Tx, x *wire.Tenant) (int, error) {
	s, err := tenantStatus(Tenants(tx), x)
	return int(s.Opens + s.Locked), err
}
