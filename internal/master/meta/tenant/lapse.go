package tenant

import (
	"errors"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A tenant has lapsed if its client has been silent for a lease. It keeps its locks and open files
// until they conflict with a request (RFC 8881, 8.4.3).

// lapse is a wire.Lapse as it is stored.
type lapse struct{ wire.Lapse }

func (l *lapse) Fields(c *wire.Codec) {
	key.Version(c, 1)
	l.Lapse.Fields(c)
}

// Lapse records that a tenant has lapsed, unless that is recorded already.
func (t Table) Lapse(turn wire.Turn, now int64) error {
	_, lapsed, err := t.Lapsed(turn.ID)
	if err == nil && !lapsed {
		key.Store(t.Tx, key.Lapse(turn.ID), &lapse{wire.Lapse{Turn: turn, Since: now}})
	}
	return err
}

// DeleteLapse deletes a tenant's lapse, if it has one.
func (t Table) DeleteLapse(id ashlar.SessionID) {
	if _, ok := t.Tx.Get(key.Lapse(id)); ok {
		t.Tx.Delete(key.Lapse(id))
	}
}

// Lapsed returns a tenant's lapse, and whether it has one. id may also be a session's.
func (t Table) Lapsed(id ashlar.SessionID) (wire.Lapse, bool, error) {
	var l lapse
	ok, err := key.Load(t.Tx, key.Lapse(id), &l)
	return l.Lapse, ok, err
}

// Lapses returns up to limit lapses from an ID on.
func (t Table) Lapses(from ashlar.SessionID, limit int) (all []wire.Lapse, err error) {
	_, hi := key.Range(0, key.KindLapse)
	t.Tx.Scan(key.Lapse(from), hi, func(k, v []byte) bool {
		var l lapse
		if err = key.Decode(v, &l); err != nil {
			err = ashlar.E("read metadata", ashlar.Corrupt, key.String(k), err)
			return false
		}
		all = append(all, l.Lapse)
		return len(all) < limit
	})
	return all, err
}

// DropStaleLapse is a migration for the lapse whose key is k. A leader before 0.8.0 removed a tenant,
// or gave it to a new host, without deleting its lapse.
func DropStaleLapse(tx key.Tx, _ int64, k []byte) error {
	var l lapse
	if _, err := key.Load(tx, k, &l); err != nil {
		return err
	}
	r, err := Table{Tx: tx}.load(l.ID)
	if errors.Is(err, ashlar.NotExist) || err == nil && r.Turn != l.Turn {
		tx.Delete(k)
		return nil
	}
	return err
}

// LapsedRivals returns the lapsed tenants, other than self, whose open files conflict with any of
// some opens. If there is any conflict, it reads all notes of all lapsed tenants.
func (t Table) LapsedRivals(self ashlar.SessionID, opens []wire.Note) (rivals []wire.Turn, err error) {
	var contested []wire.Note
	for _, n := range opens {
		var s shares
		if _, err := key.Load(t.Tx, key.Share(n.Inode), &s); err != nil {
			return nil, err
		}
		if s.deny.meets(n.Access) || s.access.meets(n.Deny) {
			contested = append(contested, n)
		}
	}
	if len(contested) == 0 {
		return nil, nil
	}
	lapses, err := t.Lapses(0, math.MaxInt)
	for i := 0; i < len(lapses) && err == nil; i++ {
		if lapses[i].ID == self {
			continue
		}
		err = t.Notes(lapses[i].ID, 0, func(held wire.Note) bool {
			conflicts := slices.ContainsFunc(contested, func(n wire.Note) bool {
				return n.Inode == held.Inode && n.Access&held.Deny|n.Deny&held.Access != 0
			})
			if conflicts {
				rivals = append(rivals, lapses[i].Turn)
			}
			return !conflicts
		})
	}
	return rivals, err
}
