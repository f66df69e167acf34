package meta

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/lock"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/nfsclient"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// NFSClients returns the table of NFS clients.
func NFSClients(tx Tx) nfsclient.Table {
	return nfsclient.Table{
		Tx: tx,
		Acts: func(id ashlar.SessionID) (bool, error) {
			s, err := session.Get(tx, id)
			return s != nil && (s.State == session.Open || s.State == session.Expired), err // I-7
		},
		Denied: func(ino ashlar.Inode, denied bool) error { return namespace.SetDenied(tx, ino, denied) },
	}
}

// evaluateFor evaluates an operation that is done for an NFS client.
func evaluateFor(tx Tx, env *Env, o *wire.Operation) (reply wire.Message, note string, err error) {
	if !wire.AllowedOnBehalf(o.Body) {
		return nil, "", ashlar.E("use NFS client record", ashlar.Invalid, fmt.Sprintf("%T", o.Body), nil)
	}
	t := NFSClients(tx)
	x, err := t.Hosted(o.Session, o.For.ClientEpoch)
	if err != nil {
		return nil, "", err
	}
	switch m := o.Body.(type) {
	case *wire.GetNFSEntries:
		list, err := someEntries(t, x.ID, m.From)
		return &wire.NFSEntries{List: list}, "", err
	case *wire.TestHeld:
		return &wire.NFSClientAnswer{Yes: lock.Holds(tx, x.ID, m.Inode, m.Owner)}, "", nil
	case *wire.Delegate:
		return delegate(tx, env, x.ID, m)
	case *wire.PutNFSEntries:
		return &wire.Empty{}, fmt.Sprintf("%d entries of NFS client %d", len(m.List), uint64(x.ID)), t.Put(x.ID, m.List)
	case *wire.LabelNFSClient:
		t.Relabel(x, m.Label)
		return &wire.Empty{}, fmt.Sprintf("NFS client %d is now %q", uint64(x.ID), m.Label), nil
	case *wire.LeaveNFSClient:
		if err = t.Put(x.ID, m.List); err == nil {
			t.Leave(x)
		}
		return &wire.Empty{}, fmt.Sprintf("NFS client %d left", uint64(x.ID)), err
	case *wire.ExpireNFSClient:
		note, err := setLeaseExpired(tx, env, x.ClientEpoch, m.Expired)
		return &wire.Empty{}, note, err
	case *wire.ClearNFSClient:
		more, note, err := clearNFSClient(tx, env, x, m.Forget)
		return &wire.NFSClientAnswer{Yes: !more}, note, err
	}
	reply, note, err = evaluateBody(tx, env, o)
	if err != nil || len(o.For.Value) == 0 || !wire.Changes(o.Body) {
		return reply, note, err
	}
	return reply, note, putProgress(t, &o.For, reply)
}

// putProgress stores the progress record of an operation, with the inode of its reply if that has one.
func putProgress(t nfsclient.Table, of *wire.OnBehalf, reply wire.Message) error {
	var result [wire.ResultSize]byte
	if e, ok := reply.(*wire.Entry); ok {
		binary.LittleEndian.PutUint64(result[:], uint64(e.Attr.Inode))
		binary.LittleEndian.PutUint32(result[8:], e.Attr.Gen)
	}
	return t.Put(of.ID, []wire.NFSEntry{{Key: of.Key, Value: slices.Concat(of.Value, result[:])}})
}

// evaluateNFSClients evaluates what anybody may ask about NFS clients.
func evaluateNFSClients(tx Tx, o *wire.Operation) (reply wire.Message, note string, handled bool, err error) {
	t := NFSClients(tx)
	switch m := o.Body.(type) {
	case *wire.FindNFSClient:
		if m.ID != 0 {
			reply, err = t.Get(m.ID)
		} else {
			reply, err = t.Find(m.At, m.Name)
		}
	case *wire.TakeNFSClient:
		reply, note, err = takeNFSClient(t, o.Session, m)
	case *wire.RecallDelegations: // package leasing has waited for them
		reply = &wire.Empty{}
	case *wire.ListNFSClients:
		reply, err = listNFSClients(t, m)
	case *wire.ListNFSExpiries:
		r := new(wire.NFSExpiries)
		r.List, err = t.Expiries(m.From, wire.NFSClientsMax)
		reply = r
	case *wire.TestShare:
		r := new(wire.NFSClientAnswer)
		r.Yes, err = t.Denies(m.Inode, m.Access)
		reply = r
	default:
		return nil, "", false, nil
	}
	if err != nil {
		return nil, "", true, err
	}
	return reply, note, true, nil
}

func takeNFSClient(t nfsclient.Table, host ashlar.SessionID, m *wire.TakeNFSClient) (x *wire.NFSClient, note string, err error) {
	if x, err = t.Take(host, m); err != nil {
		return nil, "", err
	}
	return x, fmt.Sprintf("NFS client %d taken, epoch %d: %q", uint64(x.ID), x.Number, x.Label), nil
}

// someEntries returns as many as a message takes.
func someEntries(t nfsclient.Table, id ashlar.SessionID, from uint64) (list []wire.NFSEntry, err error) {
	err = t.Entries(id, from, func(n wire.NFSEntry) bool {
		list = append(list, n)
		return len(list) < wire.NFSEntriesMax
	})
	return list, err
}

func listNFSClients(t nfsclient.Table, m *wire.ListNFSClients) (*wire.NFSClientList, error) {
	all, err := t.List(m.From, wire.NFSClientsMax)
	r := &wire.NFSClientList{List: make([]wire.NFSClientStatus, len(all))}
	for i := 0; i < len(all) && err == nil; i++ {
		if r.List[i].NFSClient = *all[i]; m.Count {
			r.List[i], err = nfsClientStatus(t, all[i])
		}
	}
	return r, err
}

func nfsClientStatus(t nfsclient.Table, x *wire.NFSClient) (wire.NFSClientStatus, error) {
	s := wire.NFSClientStatus{NFSClient: *x, GatewayName: clientOf(t.Tx, x.Gateway), Locked: lock.Files(t.Tx, x.ID)}
	err := t.Entries(x.ID, 0, func(n wire.NFSEntry) bool {
		if n.Inode != 0 {
			s.Opens++
		}
		return true
	})
	return s, err
}

// clearNFSClient removes some of what an NFS client has. Entries go first: a host that takes it between two steps must not
// find it whole while locks are gone.
func clearNFSClient(tx Tx, env *Env, x *wire.NFSClient, forget bool) (more bool, note string, err error) {
	t := NFSClients(tx)
	list, err := someEntries(t, x.ID, 0)
	if err != nil {
		return false, "", err
	}
	for i := range list {
		list[i].Value = nil
	}
	note = fmt.Sprintf("NFS client %d cleared", uint64(x.ID))
	if err := t.Put(x.ID, list); err != nil || len(list) == wire.NFSEntriesMax {
		return true, note, err
	}
	more, released, err := lock.Release(tx, lockEnv(tx, env), x.ID, wire.NFSEntriesMax)
	if err != nil {
		return false, "", err
	}
	if released != "" {
		note += "; " + released
	}
	if forget && !more {
		t.Forget(x)
	}
	return more, note, addEntries(tx, env)
}

// ExpireNFSClient ends the lease of an NFS client that has had no host since an ownership epoch. An NFS client with locks or
// open files is marked as expired. Of any other it removes a part, and reports whether more is left.
func ExpireNFSClient(tx Tx, env *Env, epoch wire.ClientEpoch) (more bool, note string, err error) {
	t := NFSClients(tx)
	x, err := t.Get(epoch.ID)
	switch {
	case errors.Is(err, ashlar.NotExist):
		return false, "", nil
	case err != nil || x.ClientEpoch != epoch || x.Gateway != 0:
		return false, "", err
	}
	switch n, err := StateOf(tx, x); {
	case err != nil || n > 0 && x.Keep:
		return false, "", err
	case n > 0:
		note, err := setLeaseExpired(tx, env, epoch, true)
		return false, note, err
	}
	return clearNFSClient(tx, env, x, true)
}
