package wire

import (
	"encoding/binary"
	"errors"

	"github.com/ashlarfs/ashlar"
)

// The messages for NFS read delegations and lock notifications exist since 0.8.0.
const (
	kindDelegate          Kind = 680
	kindRecallDelegations Kind = 681
	kindWatchDelegations  Kind = 682
	kindDelegationRecalls Kind = 683
	kindAdoptTenant       Kind = 684
	kindCountDelegations  Kind = 685
	kindDelegationCounts  Kind = 686
	kindWatchLock         Kind = 687
)

var (
	_ = registerChange[Delegate]()
	_ = register[RecallDelegations]()
	_ = register[WatchDelegations]()
	_ = register[DelegationRecalls]()
	_ = registerChange[AdoptTenant]()
	_ = register[CountDelegations]()
	_ = register[DelegationCounts]()
	_ = register[WatchLock]()
)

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

// CodeDelegation codes a Delegation.
func CodeDelegation(c *Codec, d *Delegation) {
	U64(c, &d.Tenant)
	U64(c, &d.Key)
}

// Delegate stores the note of a read delegation in an NFS client record. Unless Parent is 0, Name
// must still refer to the file. The error is Busy if the file cannot be delegated now. Answer: Empty.
type Delegate struct {
	Note   Note
	Parent ashlar.Inode
	Name   string
}

// Kind implements Message.
func (*Delegate) Kind() Kind { return kindDelegate }

// Fields implements Message.
func (m *Delegate) Fields(c *Codec) {
	CodeNote(c, &m.Note)
	U64(c, &m.Parent)
	Text(c, &m.Name, ashlar.NameMax)
}

// RecallDelegations succeeds when a file has no delegations. Answer: Empty.
type RecallDelegations struct{ Inode ashlar.Inode }

// Kind implements Message.
func (*RecallDelegations) Kind() Kind { return kindRecallDelegations }

// Fields implements Message.
func (m *RecallDelegations) Fields(c *Codec) { U64(c, &m.Inode) }

// WatchDelegations waits for recalls of the delegations of the session's NFS clients. It also shows
// the leader that the gateway supports delegations. Answer: DelegationRecalls.
type WatchDelegations struct {
	// Gateways is the prefix of the session names of all NFS gateways.
	Gateways string
	// Off is the value in the last answer. The leader answers at once if it has changed.
	Off bool
}

// Kind implements Message.
func (*WatchDelegations) Kind() Kind { return kindWatchDelegations }

// Fields implements Message.
func (m *WatchDelegations) Fields(c *Codec) {
	Text(c, &m.Gateways, ashlar.NameMax)
	Bool(c, &m.Off)
}

// DelegationRecalls lists delegations to recall. The leader repeats a recall for as long as an
// operation waits for it.
type DelegationRecalls struct {
	List []Delegation
	// Off recalls all delegations, because a master or NFS gateway does not support them.
	Off bool
}

// Kind implements Message.
func (*DelegationRecalls) Kind() Kind { return kindDelegationRecalls }

// Fields implements Message.
func (m *DelegationRecalls) Fields(c *Codec) {
	List(c, &m.List, RecallsMax, CodeDelegation)
	Bool(c, &m.Off)
}

// AdoptTenant is TakeTenant from a gateway that supports delegations. Answer: Tenant.
type AdoptTenant struct{ TakeTenant }

// Kind implements Message.
func (*AdoptTenant) Kind() Kind { return kindAdoptTenant }

// CountDelegations asks how many delegations each of some NFS clients holds. It needs no session.
// Answer: DelegationCounts.
type CountDelegations struct{ Tenants []ashlar.SessionID }

// Kind implements Message.
func (*CountDelegations) Kind() Kind { return kindCountDelegations }

// Fields implements Message.
func (m *CountDelegations) Fields(c *Codec) {
	List(c, &m.Tenants, TenantsMax, func(c *Codec, id *ashlar.SessionID) { U64(c, id) })
}

// DelegationCounts has the counts in the order of the request.
type DelegationCounts struct{ Counts []uint32 }

// Kind implements Message.
func (*DelegationCounts) Kind() Kind { return kindDelegationCounts }

// Fields implements Message.
func (m *DelegationCounts) Fields(c *Codec) {
	List(c, &m.Counts, TenantsMax, func(c *Codec, n *uint32) { U32(c, n) })
}

// WatchLock waits in the queue like WaitLock, but does not take the lock. It is answered when the
// lock is available. A WaitLock with Cancel and the same ID ends it. Answer: LockReply, not granted.
type WatchLock struct{ WaitLock }

// Kind implements Message.
func (*WatchLock) Kind() Kind { return kindWatchLock }
