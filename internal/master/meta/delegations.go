package meta

import (
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/lock"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ErrNotDelegable refuses a wire.Delegate.
var ErrNotDelegable error = ashlar.E("delegate", ashlar.Busy, "", errors.New("the file cannot be delegated now"))

// IsDelegated reports whether an NFS client holds a read delegation of a file.
func IsDelegated(tx Tx, ino ashlar.Inode) bool {
	_, ok := tx.Get(key.Delegations(ino))
	return ok
}

// CheckDelegate returns ErrNotDelegable unless the stored state allows a delegation. Any lock
// prevents it, because a client grants read locks on a delegated file locally.
func CheckDelegate(tx Tx, env *Env, m *wire.Delegate) error {
	ino := m.Entry.Delegated()
	if ino == 0 || m.Entry.Inode != 0 {
		return ashlar.E("delegate", ashlar.Invalid, "", errors.New("the note is not a delegation (a bug in the sender)"))
	}
	e, err := entryOf(tx, env, ino)
	if err != nil {
		return err
	}
	name := namespace.Dentry{Inode: ino}
	if m.Parent != 0 {
		name.Inode = 0
		if _, err := key.Load(tx, key.Dentry(m.Parent, m.Name), &name); err != nil {
			return err
		}
	}
	may, err := NFSClients(tx).MayDelegate(ino)
	if err == nil && (!may || name.Inode != ino || e.Attr.Type != ashlar.TypeFile || e.Attr.Nlink == 0 || e.Unsettled || lock.IsLocked(tx, ino)) {
		err = ErrNotDelegable
	}
	return err
}

// delegate evaluates wire.Delegate.
func delegate(tx Tx, env *Env, id ashlar.SessionID, m *wire.Delegate) (wire.Message, string, error) {
	if err := CheckDelegate(tx, env, m); err != nil {
		return nil, "", err
	}
	return &wire.Empty{}, fmt.Sprintf("read delegation for NFS client %d", uint64(id)), NFSClients(tx).Delegate(id, m.Entry)
}

// CountDelegations evaluates wire.CountDelegations.
func CountDelegations(tx Tx, m *wire.CountDelegations) (_ wire.Message, err error) {
	r := &wire.DelegationCounts{Counts: make([]uint32, len(m.NFSClients))}
	for i, id := range m.NFSClients {
		if r.Counts[i], err = NFSClients(tx).CountDelegations(id); err != nil {
			return nil, err
		}
	}
	return r, nil
}
