package nfsclient

import (
	"errors"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// An NFS client has expired if it has not renewed its lease. It keeps its locks and open files
// until they conflict with a request (RFC 8881, 8.4.3).

// leaseExpiry is a wire.NFSExpiry as it is stored.
type leaseExpiry struct{ wire.NFSExpiry }

func (l *leaseExpiry) Fields(c *wire.Codec) {
	key.Version(c, 1)
	l.NFSExpiry.Fields(c)
}

// ExpireLease records that an NFS client has expired, unless that is recorded already.
func (t Table) ExpireLease(epoch wire.ClientEpoch, now int64) error {
	_, expired, err := t.Expiry(epoch.ID)
	if err == nil && !expired {
		key.Store(t.Tx, key.LeaseExpiry(epoch.ID), &leaseExpiry{wire.NFSExpiry{ClientEpoch: epoch, Since: now}})
	}
	return err
}

// DeleteExpiry deletes an NFS client's lease expiry, if it has one.
func (t Table) DeleteExpiry(id ashlar.SessionID) {
	if _, ok := t.Tx.Get(key.LeaseExpiry(id)); ok {
		t.Tx.Delete(key.LeaseExpiry(id))
	}
}

// Expiry returns an NFS client's lease expiry, and whether it has one. id may also be a session's.
func (t Table) Expiry(id ashlar.SessionID) (wire.NFSExpiry, bool, error) {
	var l leaseExpiry
	ok, err := key.Load(t.Tx, key.LeaseExpiry(id), &l)
	return l.NFSExpiry, ok, err
}

// Expiries returns up to limit lease expiries from an ID on.
func (t Table) Expiries(from ashlar.SessionID, limit int) (all []wire.NFSExpiry, err error) {
	_, hi := key.Range(0, key.KindLeaseExpiry)
	t.Tx.Scan(key.LeaseExpiry(from), hi, func(k, v []byte) bool {
		var l leaseExpiry
		if err = key.Decode(v, &l); err != nil {
			err = ashlar.E("read metadata", ashlar.Corrupt, key.String(k), err)
			return false
		}
		all = append(all, l.NFSExpiry)
		return len(all) < limit
	})
	return all, err
}

// DropStaleExpiry is a migration for the lease expiry whose key is k. A leader before 0.8.0 removed an NFS client,
// or gave it to a new host, without deleting its lease expiry.
func DropStaleExpiry(tx key.Tx, _ int64, k []byte) error {
	var l leaseExpiry
	if _, err := key.Load(tx, k, &l); err != nil {
		return err
	}
	r, err := Table{Tx: tx}.load(l.ID)
	if errors.Is(err, ashlar.NotExist) || err == nil && r.ClientEpoch != l.ClientEpoch {
		tx.Delete(k)
		return nil
	}
	return err
}

// ExpiredRivals returns the expired NFS clients, other than self, whose open files conflict with any of
// some opens. If there is any conflict, it reads all entries of all expired NFS clients.
func (t Table) ExpiredRivals(self ashlar.SessionID, opens []wire.NFSEntry) (rivals []wire.ClientEpoch, err error) {
	var contested []wire.NFSEntry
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
	expiries, err := t.Expiries(0, math.MaxInt)
	for i := 0; i < len(expiries) && err == nil; i++ {
		if expiries[i].ID == self {
			continue
		}
		err = t.Entries(expiries[i].ID, 0, func(held wire.NFSEntry) bool {
			conflicts := slices.ContainsFunc(contested, func(n wire.NFSEntry) bool {
				return n.Inode == held.Inode && n.Access&held.Deny|n.Deny&held.Access != 0
			})
			if conflicts {
				rivals = append(rivals, expiries[i].ClientEpoch)
			}
			return !conflicts
		})
	}
	return rivals, err
}
