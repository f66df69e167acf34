package nfsclient

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// HoldersMax is how many delegations a file can have.
const HoldersMax = 256

// holders is the index of a file's delegations (T-5).
type holders struct{ list []wire.Delegation }

func (h *holders) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.Structs(c, &h.list, HoldersMax)
}

// Delegations returns the delegations of a file.
func (t Table) Delegations(ino ashlar.Inode) ([]wire.Delegation, error) {
	var h holders
	_, err := key.Load(t.Tx, key.Delegations(ino), &h)
	return h.list, err
}

// MayDelegate reports whether a file's opens and delegations allow one more delegation.
func (t Table) MayDelegate(ino ashlar.Inode) (bool, error) {
	var s shares
	if _, err := key.Load(t.Tx, key.Share(ino), &s); err != nil {
		return false, err
	}
	list, err := t.Delegations(ino)
	return s.access.write == 0 && !s.denied() && len(list) < HoldersMax, err
}

// Delegate stores the entry of a new delegation. MayDelegate must have allowed it.
func (t Table) Delegate(id ashlar.SessionID, n wire.NFSEntry) error {
	if err := t.Put(id, []wire.NFSEntry{n}); err != nil {
		return err
	}
	list, err := t.Delegations(n.Delegated())
	if err == nil {
		key.Store(t.Tx, key.Delegations(n.Delegated()), &holders{append(list, wire.Delegation{NFSClient: id, Key: n.Key})})
	}
	return err
}

// undelegate removes a delegation from the index of its file.
func (t Table) undelegate(ino ashlar.Inode, d wire.Delegation) error {
	list, err := t.Delegations(ino)
	if err != nil {
		return err
	}
	if list = slices.DeleteFunc(list, func(x wire.Delegation) bool { return x == d }); len(list) == 0 {
		t.Tx.Delete(key.Delegations(ino))
	} else {
		key.Store(t.Tx, key.Delegations(ino), &holders{list})
	}
	return nil
}

// DropStaleDelegations is a migration for the index of a file's delegations, whose key is k. A leader
// before 0.8.0 deleted entries without updating the index.
func DropStaleDelegations(tx key.Tx, _ int64, k []byte) error {
	t, ino := Table{Tx: tx}, ashlar.Inode(key.Tail64(k, 0))
	list, err := t.Delegations(ino)
	for i := 0; i < len(list) && err == nil; i++ {
		if _, ok := tx.Get(key.NFSEntry(list[i].NFSClient, list[i].Key)); !ok {
			err = t.undelegate(ino, list[i])
		}
	}
	return err
}

// Revoke ends a delegation. Its entry stays without the mark, so that the next host tells the client.
func (t Table) Revoke(ino ashlar.Inode, d wire.Delegation) error {
	var n entry
	found, err := key.Load(t.Tx, key.NFSEntry(d.NFSClient, d.Key), &n)
	if err != nil {
		return err
	}
	if found {
		n.Access = 0
		key.Store(t.Tx, key.NFSEntry(d.NFSClient, d.Key), &n)
	}
	return t.undelegate(ino, d)
}

// CountDelegations returns how many delegations an NFS client holds.
func (t Table) CountDelegations(id ashlar.SessionID) (n uint32, err error) {
	err = t.Entries(id, 0, func(x wire.NFSEntry) bool {
		if x.Delegated() != 0 {
			n++
		}
		return true
	})
	return n, err
}
