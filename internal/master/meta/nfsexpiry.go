package meta

import (
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar/internal/master/meta/lock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// AsExpiredHolder returns the ExpiredHolder in an error's chain, nil if there is none.
func AsExpiredHolder(err error) *lock.ExpiredHolder {
	h, _ := errors.AsType[*lock.ExpiredHolder](err)
	return h
}

// OpensOf returns the opens that an operation makes or tests. The caller removes their expired
// rivals (nfsclient.Table.ExpiredRivals) before it evaluates the operation.
func OpensOf(body wire.Message) (opens []wire.NFSEntry) {
	switch m := body.(type) {
	case *wire.TestShare:
		return []wire.NFSEntry{{Inode: m.Inode, Access: m.Access}}
	case *wire.PutNFSEntries:
		for _, n := range m.List {
			if n.Inode != 0 && len(n.Value) > 0 {
				opens = append(opens, n)
			}
		}
	}
	return opens
}

// setLeaseExpired evaluates wire.ExpireNFSClient.
func setLeaseExpired(tx Tx, env *Env, epoch wire.ClientEpoch, expired bool) (note string, err error) {
	if !expired {
		NFSClients(tx).DeleteExpiry(epoch.ID)
		return fmt.Sprintf("NFS client %d is back", uint64(epoch.ID)), nil
	}
	return fmt.Sprintf("the lease of NFS client %d has expired", uint64(epoch.ID)), NFSClients(tx).ExpireLease(epoch, env.Timestamp())
}

// RemoveExpiredClient removes a part of an NFS client if it is still expired in an ownership epoch, and reports whether more
// is left. It returns the NFS client once it has removed the last part.
func RemoveExpiredClient(tx Tx, env *Env, epoch wire.ClientEpoch) (removed *wire.NFSClient, more bool, note string, err error) {
	t := NFSClients(tx)
	if l, expired, err := t.Expiry(epoch.ID); !expired || l.ClientEpoch != epoch {
		return nil, false, "", err
	}
	x, err := t.Get(epoch.ID)
	if err != nil {
		return nil, false, "", err
	}
	t.Leave(x) // from the first part on, its host cannot revive it
	if more, note, err = clearNFSClient(tx, env, x, true); more || err != nil {
		return nil, more, note, err
	}
	return x, false, note, nil
}

// StateOf returns how many open and locked files an NFS client has.
func StateOf(tx Tx, x *wire.NFSClient) (int, error) {
	s, err := nfsClientStatus(NFSClients(tx), x)
	return int(s.Opens + s.Locked), err
}
