package wire

import (
	"encoding/binary"
	"errors"

	"github.com/ashlarfs/ashlar"
)

// The messages for NFS read delegations and lock notifications exist since 0.8.0.

// ShareDelegation in Note.Access marks a read delegation that the masters enforce. Such a note has
// no Inode, so that older masters do not count it as an open file. Bytes 1 to 8 of its value are the
// file's inode number. The masters clear the mark when they revoke the delegation.
const ShareDelegation Share = 4

// Delegated returns the file of a delegation's note, and 0 for any other note.
func (n *Note) Delegated() ashlar.Inode {
	if n.Access != ShareDelegation || len(n.Value) < 9 {
		return 0
	}
	return ashlar.Inode(binary.LittleEndian.Uint64(n.Value[1:]))
}

// ErrDelegated refuses an operation that conflicts with a delegation that is being recalled. The
// operation has had no effect. Its kind makes older clients retry.
var ErrDelegated = ashlar.E("recall delegation", ashlar.Overloaded, "", errors.New("an NFS client has not returned its delegation of the file yet"))

// IsDelegated reports whether an error is ErrDelegated, which may have come over the network.
func IsDelegated(err error) bool {
	e, ok := errors.AsType[*ashlar.Error](err)
	return ok && (e.Op == ErrDelegated.Op || IsDelegated(e.Err))
}

// Delegation identifies a delegation by the NFS client record and the key of its note.
type Delegation struct {
	Tenant ashlar.SessionID
	Key    uint64
}

// Delegate stores the note of a read delegation in an NFS client record. Unless Parent is 0, Name
// must still refer to the file. The error is Busy if the file cannot be delegated now. Answer: Empty.
//
//wire:message 680 change
type Delegate struct {
	Note   Note
	Parent ashlar.Inode
	Name   string `wire:"ashlar.NameMax"`
}

// RecallDelegations succeeds when a file has no delegations. Answer: Empty.
//
//wire:message 681
type RecallDelegations struct{ Inode ashlar.Inode }

// WatchDelegations waits for recalls of the delegations of the session's NFS clients. It also shows
// the leader that the gateway supports delegations. Answer: DelegationRecalls.
//
//wire:message 682
type WatchDelegations struct {
	// Gateways is the prefix of the session names of all NFS gateways.
	Gateways string `wire:"ashlar.NameMax"`
	// Off is the value in the last answer. The leader answers at once if it has changed.
	Off bool
}

// DelegationRecalls lists delegations to recall. The leader repeats a recall for as long as an
// operation waits for it.
//
//wire:message 683
type DelegationRecalls struct {
	List []Delegation `wire:"RecallsMax"`
	// Off recalls all delegations, because a master or NFS gateway does not support them.
	Off bool
}

// AdoptTenant is TakeTenant from a gateway that supports delegations. Answer: Tenant.
//
//wire:message 684 change
type AdoptTenant struct{ TakeTenant }

// CountDelegations asks how many delegations each of some NFS clients holds. It needs no session.
// Answer: DelegationCounts.
//
//wire:message 685
type CountDelegations struct {
	Tenants []ashlar.SessionID `wire:"TenantsMax"`
}

// DelegationCounts has the counts in the order of the request.
//
//wire:message 686
type DelegationCounts struct {
	Counts []uint32 `wire:"TenantsMax"`
}

// WatchLock waits in the queue like WaitLock, but does not take the lock. It is answered when the
// lock is available. A WaitLock with Cancel and the same ID ends it. Answer: LockReply, not granted.
//
//wire:message 687
type WatchLock struct{ WaitLock }
