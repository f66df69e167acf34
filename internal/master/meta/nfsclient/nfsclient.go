// Package nfsclient keeps what clients of gateways have, so that it outlives a gateway: who they are, which session
// acts for each, that session's entries, and how files are open. Their locks are package lock's, under their IDs.
// It is pure, like all of meta.
//
// Local invariants:
//
//	T-1  Something is done for an NFS client only by its host, in the present ownership epoch. It gets another host
//	     only when that has left it, or can do nothing any more (I-7).
//	T-2  The Share record of an inode counts the entries that name it, and is there exactly if any does.
//	T-3  No entry is for an access that another entry of its inode denies.
//	T-4  An NFS client that has a host loses locks and entries against the host's will only while it has expired.
//	T-5  The Delegations record of a file lists every entry that is a delegation of the file.
package nfsclient

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Table is the NFS clients of a state.
type Table struct {
	Tx key.Tx
	// Acts tells whether something of a session may still take effect.
	Acts func(ashlar.SessionID) (bool, error)
	// Denied is told when a file gets its first open that denies, and when the last goes.
	Denied func(ino ashlar.Inode, denied bool) error
}

// record is an NFS client as it is stored.
type record struct{ wire.NFSClient }

func (r *record) Fields(c *wire.Codec) {
	key.Version(c, 1)
	r.NFSClient.Fields(c)
}

var errNone = ashlar.E("use NFS client record", ashlar.NotExist, "", nil)

func (t Table) load(id ashlar.SessionID) (*record, error) {
	r := new(record)
	ok, err := key.Load(t.Tx, key.NFSClient(id), r)
	if err == nil && !ok {
		err = errNone
	}
	return r, err
}

// Get returns an NFS client. A host that can do nothing any more is none.
func (t Table) Get(id ashlar.SessionID) (*wire.NFSClient, error) {
	r, err := t.load(id)
	if err != nil {
		return nil, err
	}
	acts, err := t.Acts(r.Gateway)
	if !acts {
		r.Gateway = 0
	}
	return &r.NFSClient, err
}

// Find is Get by address and name.
func (t Table) Find(at, name string) (*wire.NFSClient, error) {
	id, _, err := key.LoadNumber(t.Tx, key.NFSClientName(at, name))
	if err != nil {
		return nil, err
	}
	return t.Get(ashlar.SessionID(id))
}

// List returns up to limit NFS clients from an ID on.
func (t Table) List(from ashlar.SessionID, limit int) ([]*wire.NFSClient, error) {
	var ids []ashlar.SessionID
	_, hi := key.Range(0, key.KindNFSClient)
	t.Tx.Scan(key.NFSClient(from), hi, func(k, _ []byte) bool {
		ids = append(ids, ashlar.SessionID(key.Tail64(k, 0)))
		return len(ids) < limit
	})
	out := make([]*wire.NFSClient, len(ids))
	for i, id := range ids {
		var err error
		if out[i], err = t.Get(id); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// Take makes a session the host of an NFS client (T-1).
func (t Table) Take(host ashlar.SessionID, m *wire.TakeNFSClient) (*wire.NFSClient, error) {
	x, err := t.Find(m.At, m.Name)
	switch {
	case errors.Is(err, ashlar.NotExist) && m.Label != "":
		n, err := key.Next(t.Tx, 0, key.CounterSession)
		if err != nil {
			return nil, err
		}
		x = &wire.NFSClient{ClientEpoch: wire.ClientEpoch{ID: ashlar.SessionID(n)}, At: m.At, Name: m.Name, Label: m.Label, Keep: m.Keep}
		key.StoreNumber(t.Tx, key.NFSClientName(m.At, m.Name), x.ID)
	case err != nil:
		return nil, err
	case x.Gateway != 0 && x.Gateway != host:
		return nil, ashlar.E("use NFS client record", ashlar.Busy, x.Label, errors.New("another gateway session is serving this NFS client"))
	}
	x.Gateway = host
	x.Number++
	t.DeleteExpiry(x.ID)
	key.Store(t.Tx, key.NFSClient(x.ID), &record{*x})
	return x, nil
}

// Hosted returns an NFS client if a session is its host in an ownership epoch (T-1).
func (t Table) Hosted(host ashlar.SessionID, epoch wire.ClientEpoch) (*wire.NFSClient, error) {
	r, err := t.load(epoch.ID)
	if errors.Is(err, ashlar.NotExist) || err == nil && (r.Gateway != host || r.ClientEpoch != epoch) {
		err = ashlar.E("use NFS client record", ashlar.Fenced, r.Label, errors.New("this gateway session no longer serves the NFS client"))
	}
	return &r.NFSClient, err
}

// Leave removes the host of an NFS client.
func (t Table) Leave(x *wire.NFSClient) {
	x.Gateway = 0
	key.Store(t.Tx, key.NFSClient(x.ID), &record{*x})
}

// Relabel changes the label under which an NFS client is listed.
func (t Table) Relabel(x *wire.NFSClient, label string) {
	x.Label = label
	key.Store(t.Tx, key.NFSClient(x.ID), &record{*x})
}

// Forget removes an NFS client that has neither entries nor locks.
func (t Table) Forget(x *wire.NFSClient) {
	t.DeleteExpiry(x.ID)
	t.Tx.Delete(key.NFSClient(x.ID))
	t.Tx.Delete(key.NFSClientName(x.At, x.Name))
}
