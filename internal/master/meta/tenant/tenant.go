// Package tenant keeps what clients of gateways have, so that it outlives a gateway: who they are, which session
// acts for each, that session's notes, and how files are open. Their locks are package lock's, under their IDs.
// It is pure, like all of meta.
//
// Local invariants:
//
//	T-1  Something is done for a tenant only by its host, in the present turn. It gets another host
//	     only when that has left it, or can do nothing any more (I-7).
//	T-2  The Share record of an inode counts the notes that name it, and is there exactly if any does.
//	T-3  No note is for an access that another note of its inode denies.
//	T-4  A tenant that has a host loses locks and notes against the host's will only while it has lapsed.
//	T-5  The Delegations record of a file lists every note that is a delegation of the file.
package tenant

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Table is the tenants of a state.
type Table struct {
	Tx key.Tx
	// Acts tells whether something of a session may still take effect.
	Acts func(ashlar.SessionID) (bool, error)
	// Denied is told when a file gets its first open that denies, and when the last goes.
	Denied func(ino ashlar.Inode, denied bool) error
}

// record is a tenant as it is stored.
type record struct{ wire.Tenant }

func (r *record) Fields(c *wire.Codec) {
	key.Version(c, 1)
	r.Tenant.Fields(c)
}

var errNone = ashlar.E("tenant", ashlar.NotExist, "", nil)

func (t Table) load(id ashlar.SessionID) (*record, error) {
	r := new(record)
	ok, err := key.Load(t.Tx, key.Tenant(id), r)
	if err == nil && !ok {
		err = errNone
	}
	return r, err
}

// Get returns a tenant. A host that can do nothing any more is none.
func (t Table) Get(id ashlar.SessionID) (*wire.Tenant, error) {
	r, err := t.load(id)
	if err != nil {
		return nil, err
	}
	acts, err := t.Acts(r.Host)
	if !acts {
		r.Host = 0
	}
	return &r.Tenant, err
}

// Find is Get by address and name.
func (t Table) Find(at, name string) (*wire.Tenant, error) {
	id, _, err := key.LoadNumber(t.Tx, key.TenantName(at, name))
	if err != nil {
		return nil, err
	}
	return t.Get(ashlar.SessionID(id))
}

// List returns up to limit tenants from an ID on.
func (t Table) List(from ashlar.SessionID, limit int) ([]*wire.Tenant, error) {
	var ids []ashlar.SessionID
	_, hi := key.Range(0, key.KindTenant)
	t.Tx.Scan(key.Tenant(from), hi, func(k, _ []byte) bool {
		ids = append(ids, ashlar.SessionID(key.Tail64(k, 0)))
		return len(ids) < limit
	})
	out := make([]*wire.Tenant, len(ids))
	for i, id := range ids {
		var err error
		if out[i], err = t.Get(id); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// Take makes a session the host of a tenant (T-1).
func (t Table) Take(host ashlar.SessionID, m *wire.TakeTenant) (*wire.Tenant, error) {
	x, err := t.Find(m.At, m.Name)
	switch {
	case errors.Is(err, ashlar.NotExist) && m.Label != "":
		n, err := key.Next(t.Tx, 0, key.CounterSession)
		if err != nil {
			return nil, err
		}
		x = &wire.Tenant{Turn: wire.Turn{ID: ashlar.SessionID(n)}, At: m.At, Name: m.Name, Label: m.Label, Keep: m.Keep}
		key.StoreNumber(t.Tx, key.TenantName(m.At, m.Name), x.ID)
	case err != nil:
		return nil, err
	case x.Host != 0 && x.Host != host:
		return nil, ashlar.E("tenant", ashlar.Busy, x.Label, errors.New("another gateway session is serving this NFS client"))
	}
	x.Host = host
	x.Number++
	t.DeleteLapse(x.ID)
	key.Store(t.Tx, key.Tenant(x.ID), &record{*x})
	return x, nil
}

// Hosted returns a tenant if a session is its host in a turn (T-1).
func (t Table) Hosted(host ashlar.SessionID, turn wire.Turn) (*wire.Tenant, error) {
	r, err := t.load(turn.ID)
	if errors.Is(err, ashlar.NotExist) || err == nil && (r.Host != host || r.Turn != turn) {
		err = ashlar.E("tenant", ashlar.Fenced, r.Label, errors.New("this gateway session no longer serves the NFS client"))
	}
	return &r.Tenant, err
}

// Leave has a tenant be without a host.
func (t Table) Leave(x *wire.Tenant) {
	x.Host = 0
	key.Store(t.Tx, key.Tenant(x.ID), &record{*x})
}

// Relabel changes the label under which a tenant is listed.
func (t Table) Relabel(x *wire.Tenant, label string) {
	x.Label = label
	key.Store(t.Tx, key.Tenant(x.ID), &record{*x})
}

// Forget removes a tenant that has neither notes nor locks.
func (t Table) Forget(x *wire.Tenant) {
	t.DeleteLapse(x.ID)
	t.Tx.Delete(key.Tenant(x.ID))
	t.Tx.Delete(key.TenantName(x.At, x.Name))
}
