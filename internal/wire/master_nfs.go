package wire

import (
	"encoding/binary"
	"errors"

	"github.com/ashlarfs/ashlar"
)

// kindOnBehalf is not a message. It precedes the body of an Operation.
const kindOnBehalf Kind = 240

// Limits of NFS client records.
const (
	NFSEntryMax      = 5 << 10 // bytes of an entry's value
	NFSEntriesMax    = 112     // in one message, which fits an entry of the log
	NFSClientsMax    = 256     // in one message
	NFSClientNameMax = 1100    // bytes of an address, a name or a label
)

// ClientEpoch identifies an NFS client record and an ownership epoch, the period in which one gateway session
// owns the record.
type ClientEpoch struct {
	// ID is a number that no session has: the client's locks belong to that ID.
	ID     ashlar.SessionID
	Number uint32
}

// NFSClient is the masters' record of an NFS client, which outlives any gateway. One gateway session at a time
// owns it, and acts for the client.
//
//wire:message 243
type NFSClient struct {
	ClientEpoch
	At, Name string           `wire:"NFSClientNameMax"` // the server address that the client uses, and the client's name there
	Label    string           `wire:"NFSClientNameMax"` // shown to administrators
	Gateway  ashlar.SessionID // 0 for none
	// Keep retains the record without an owner for as long as it holds locks or files.
	Keep bool
}

// Share is the access that an open file has, or that it denies to others.
type Share uint8

// The bits of a Share, which are those of NFS.
const (
	ShareRead  Share = 1
	ShareWrite Share = 2
)

// NFSEntry is state that a gateway stores in an NFS client record for the next gateway. The masters do not
// interpret its value, and delete an entry without one. An entry with an inode is an open file, which outlives
// its last name.
type NFSEntry struct {
	Key          uint64
	Inode        ashlar.Inode
	Access, Deny Share
	Value        []byte `wire:"NFSEntryMax"`
}

// OnBehalf names the NFS client for which an operation is done. The operation fails as Fenced unless the
// session owns the record in that epoch. If the operation succeeds, Value is stored under Key in the same
// commit. The inode (u64) and generation (u32) of an Entry in the answer are appended to it, or else zeros.
type OnBehalf struct {
	ClientEpoch
	Key   uint64
	Value []byte
}

// ResultSize is the number of bytes that are appended to OnBehalf.Value.
const ResultSize = 12

// codeOnBehalf codes Operation.For, which takes no bytes if it is not set.
func codeOnBehalf(c *Codec, t *OnBehalf) {
	kind := kindOnBehalf
	if c.reading {
		next := Codec{b: c.b, reading: true}
		if U16(&next, &kind); next.err != nil || kind != kindOnBehalf {
			return
		}
	} else if t.ID == 0 {
		return
	}
	U16(c, &kind)
	t.ClientEpoch.Fields(c)
	U64(c, &t.Key)
	Blob(c, &t.Value, NFSEntryMax-ResultSize)
	if t.ID == 0 {
		c.Fail("the ID of the NFS client record is missing")
	}
}

// AllowedOnBehalf reports whether an operation may be done for an NFS client. Leases and the data under them
// belong to the gateway's own session.
func AllowedOnBehalf(body Message) bool {
	switch body.(type) {
	case *Make, *Link, *Remove, *Rename, *SetAttr, *SetXattr, *RemoveXattr, *Clone, *CloneInto, *SetLock, *WaitLock, *TestLock,
		*LeaveNFSClient, *ExpireNFSClient, *ClearNFSClient, *GetNFSEntries, *PutNFSEntries, *LabelNFSClient, *TestHeld, *Delegate, *WatchLock:
		return true
	}
	return false
}

// FindNFSClient asks for a record by its ID or, if that is 0, by its address and name. With Want, the leader
// asks the owning session to leave the record, and waits briefly for that. Answer: NFSClient.
//
//wire:message 241
type FindNFSClient struct {
	ID       ashlar.SessionID
	At, Name string `wire:"NFSClientNameMax"`
	Want     bool
}

// TakeNFSClient makes the session the owner of a record, in a new epoch. It fails as Busy until the last owner
// has left the record, or is closed or fenced (I-7). With a Label, it creates a missing record. Answer:
// NFSClient.
//
//wire:message 242 change
type TakeNFSClient struct {
	At, Name, Label string `wire:"NFSClientNameMax"`
	Keep            bool
}

// LeaveNFSClient stores the last entries, and ends the ownership. Answer: Empty.
//
//wire:message 244 change
type LeaveNFSClient struct{ NFSEntries }

// ClearNFSClient removes some of a record's entries, lowest first, and then some of its locks. With Forget, it
// finally deletes the record. Answer: NFSClientAnswer, which says whether nothing is left.
//
//wire:message 245 change
type ClearNFSClient struct{ Forget bool }

// NFSClientAnswer is yes or no.
//
//wire:message 246
type NFSClientAnswer struct{ Yes bool }

// Wanted lists the records of a session that other gateways wait for.
//
//wire:message 248
type Wanted struct {
	Clients []ClientEpoch `wire:"NFSClientsMax"`
}

// WatchNFSClients waits until records other than the known ones are wanted, or for a timeout. Answer: Wanted,
// with all wanted records.
//
//wire:message 247
type WatchNFSClients struct{ Known Wanted }

// ListNFSClients asks for the records from an ID on. Answer: NFSClientList, which is empty at the end.
//
//wire:message 249
type ListNFSClients struct {
	From ashlar.SessionID
	// Count also asks for the numbers of open and locked files, which reads all entries.
	Count bool
}

// NFSClientStatus is a record with the name of its owner, and the numbers of its open and locked files.
type NFSClientStatus struct {
	NFSClient
	GatewayName   string `wire:"textMax"`
	Opens, Locked uint32
}

// NFSClientList answers ListNFSClients.
//
//wire:message 250
type NFSClientList struct {
	List []NFSClientStatus `wire:"NFSClientsMax"`
}

// GetNFSEntries asks for a record's entries from a key on. Answer: NFSEntries, with fewer than NFSEntriesMax
// at the end.
//
//wire:message 251
type GetNFSEntries struct{ From uint64 }

// NFSEntries lists entries of one record.
//
//wire:message 252
type NFSEntries struct {
	List []NFSEntry `wire:"NFSEntriesMax"`
}

// PutNFSEntries stores and deletes entries. It fails as Busy if the share reservation of an entry conflicts
// with that of another open file. Answer: Empty.
//
//wire:message 253 change
type PutNFSEntries struct{ NFSEntries }

// TestShare asks whether an open file denies an access. Answer: NFSClientAnswer.
//
//wire:message 254
type TestShare struct {
	Inode  ashlar.Inode
	Access Share
}

// TestHeld asks whether a lock owner of an NFS client holds POSIX locks on a file. Answer: NFSClientAnswer.
//
//wire:message 255
type TestHeld struct {
	Inode ashlar.Inode
	Owner uint64
}

// ExpireNFSClient records that the lease of an NFS client has expired, or that the client is back. The leader
// removes an expired client as soon as one of its locks or open files conflicts with a request. The gateway's
// next operation for the client then fails as Fenced. Answer: Empty.
//
//wire:message 640 change
type ExpireNFSClient struct{ Expired bool }

// NFSExpiry records that the lease of an NFS client has expired.
type NFSExpiry struct {
	ClientEpoch
	Since int64 // nanoseconds since 1970
}

// ListNFSExpiries asks for the expired clients from an ID on. Answer: NFSExpiries, which is empty at the end.
//
//wire:message 641
type ListNFSExpiries struct{ From ashlar.SessionID }

// NFSExpiries answers ListNFSExpiries.
//
//wire:message 642
type NFSExpiries struct {
	List []NFSExpiry `wire:"NFSClientsMax"`
}

// ShareDelegation in NFSEntry.Access marks a read delegation that the masters enforce. Such an entry has no
// Inode, because it is not an open file. Bytes 1 to 8 of its value are the file's inode number. The masters
// clear the mark when they revoke the delegation.
const ShareDelegation Share = 4

// Delegated returns the file of a delegation's entry, and 0 for any other entry.
func (n *NFSEntry) Delegated() ashlar.Inode {
	if n.Access != ShareDelegation || len(n.Value) < 9 {
		return 0
	}
	return ashlar.Inode(binary.LittleEndian.Uint64(n.Value[1:]))
}

// ErrDelegated refuses an operation that conflicts with a delegation that is being recalled. The
// operation has had no effect. Its kind makes clients retry.
var ErrDelegated = ashlar.E("recall delegation", ashlar.Overloaded, "", errors.New("an NFS client has not returned its delegation of the file yet"))

// IsDelegated reports whether an error is ErrDelegated, which may have come over the network.
func IsDelegated(err error) bool {
	e, ok := errors.AsType[*ashlar.Error](err)
	return ok && (e.Op == ErrDelegated.Op || IsDelegated(e.Err))
}

// Delegation identifies a delegation by the NFS client record and the key of its entry.
type Delegation struct {
	NFSClient ashlar.SessionID
	Key       uint64
}

// Delegate stores the entry of a read delegation in an NFS client record. Unless Parent is 0, Name
// must still refer to the file. The error is Busy if the file cannot be delegated now. Answer: Empty.
//
//wire:message 680 change
type Delegate struct {
	Entry  NFSEntry
	Parent ashlar.Inode
	Name   string `wire:"ashlar.NameMax"`
}

// RecallDelegations succeeds when a file has no delegations. Answer: Empty.
//
//wire:message 681
type RecallDelegations struct{ Inode ashlar.Inode }

// WatchDelegations waits for recalls of the delegations of the session's NFS clients. Answer:
// DelegationRecalls.
//
//wire:message 682
type WatchDelegations struct{}

// DelegationRecalls lists delegations to recall. The leader repeats a recall for as long as an
// operation waits for it.
//
//wire:message 683
type DelegationRecalls struct {
	List []Delegation `wire:"RecallsMax"`
}

// CountDelegations asks how many delegations each of some NFS clients holds. It needs no session.
// Answer: DelegationCounts.
//
//wire:message 685
type CountDelegations struct {
	NFSClients []ashlar.SessionID `wire:"NFSClientsMax"`
}

// DelegationCounts has the counts in the order of the request.
//
//wire:message 686
type DelegationCounts struct {
	Counts []uint32 `wire:"NFSClientsMax"`
}

// WatchLock waits in the queue like WaitLock, but does not take the lock. It is answered when the
// lock is available. A WaitLock with Cancel and the same ID ends it. Answer: LockReply, not granted.
//
//wire:message 687
type WatchLock struct{ WaitLock }

// CompactInodes is the bit of Attr.Flags that marks the root directory of a volume whose inode numbers are
// shown relative to the root's. The bit is that of ashlar.Linkable, which only files have.
const CompactInodes = ashlar.Linkable

// LabelNFSClient replaces the label of an NFS client record, because the client now calls from another
// address. It needs Operation.For. Answer: Empty.
//
//wire:message 720 change
type LabelNFSClient struct {
	Label string `wire:"NFSClientNameMax"`
	// Displaced says that another machine has taken over the client's name. The leader logs an event.
	Displaced bool
}

// FindParent asks for the directory that holds the first name of an inode. It fails as NotExist for the root of
// a volume, and if that name was removed. Answer: Entry, without a lease.
//
//wire:message 721
type FindParent struct{ Inode ashlar.Inode }
