package wire

import (
	"fmt"

	"github.com/ashlarfs/ashlar"
)

// LeaseMode determines which data a client may cache or buffer for an inode without contacting the
// masters. The numeric values are part of the network protocol.
type LeaseMode uint8

// The lease modes. Each mode includes the rights of the previous modes.
const (
	// LeaseNone means that the client holds no lease.
	LeaseNone LeaseMode = iota
	// LeaseShared lets the client cache data, attributes and directory entries. No other client can
	// change them until the lease is returned.
	LeaseShared
	// LeaseExclusive also lets the client buffer writes, size and timestamps of a regular file. No
	// other client can read or change them until the lease is returned.
	LeaseExclusive
)

// String returns the name of the mode.
func (m LeaseMode) String() string {
	switch m {
	case LeaseNone:
		return "none"
	case LeaseShared:
		return "shared"
	case LeaseExclusive:
		return "exclusive"
	}
	return fmt.Sprintf("lease mode %d", uint8(m))
}

// Limits of lists in this conversation.
const (
	RecallsMax = 4096
	ReturnsMax = 4096
	// LeasesMax is the most leases of one session.
	LeasesMax = 1 << 16
)

// HeldLease is a lease as its holder has it. Open tells that the file is open
// there, of which the leader may not know yet.
type HeldLease struct {
	Inode ashlar.Inode
	Mode  LeaseMode
	Open  bool
}

func (m *LeaseMode) Fields(c *Codec) {
	U8(c, m)
	if c.reading && *m > LeaseExclusive {
		c.Fail("unknown lease mode %d", uint8(*m))
	}
}

// Recall asks a session to give a lease back but for Keep. Number rises with
// every recall of a session by one leader.
type Recall struct {
	Number uint64
	Inode  ashlar.Inode
	Keep   LeaseMode
}

// WatchLeases waits for recalls of a session's leases beyond number After, for
// about half a lease. Recalls are told again until they are answered with
// ReturnLeases. Answer: LeaseRecalls.
//
//wire:message 64
type WatchLeases struct {
	Session ashlar.SessionID
	After   uint64
}

// LeaseRecalls answers WatchLeases. Term is the leader's: numbers begin anew
// with each.
//
//wire:message 65
type LeaseRecalls struct {
	Term    uint64
	Recalls []Recall `wire:"RecallsMax"`
}

// WatchRecalls is WatchLeases of who wants to know where directories go. Answer:
// Recalls. Masters of e0b5218 do not know it.
//
//wire:message 93
type WatchRecalls struct{ WatchLeases }

// Recalls answers WatchRecalls. Moving is where directories will be whose leases are
// recalled because they are renamed: who stands in one is to know.
//
//wire:message 94
type Recalls struct {
	LeaseRecalls
	Moving []Moving `wire:"RecallsMax"`
}

// Moving is a directory, and the name that it is given.
type Moving struct {
	Inode  ashlar.Inode
	Parent ashlar.Inode
	Name   string `wire:"ashlar.NameMax"`
}

// ReturnLeases says what is left of leases that were recalled or are not
// needed any more. Whoever sends it makes no use of leases that an operation
// begun before its answer was given. Answer: Empty.
//
//wire:message 66
type ReturnLeases struct {
	Leases []HeldLease `wire:"ReturnsMax"`
}

// AcquireLease waits until the session can have a lease of at least Mode on an
// inode, and returns the inode as of then. If it has too many leases, or a cut
// of the file is under way, the answer comes with less. Answer: Entry.
//
//wire:message 67
type AcquireLease struct {
	Inode ashlar.Inode
	Mode  LeaseMode
}

// InheritMax is the most inodes in one InheritLeases.
const InheritMax = 32 << 10

// InheritLeases ends Session, whose process has died, and returns when it is fenced (I-7). Its
// exclusive leases on Inodes pass to the caller, so no other client sees these inodes before the
// caller has completed their buffered changes. A session of another key counts as ended already.
// Answer: InheritedLeases.
//
//wire:message 1700
type InheritLeases struct {
	Session ashlar.SessionID
	Inodes  []ashlar.Inode `wire:"InheritMax"`
}

// InheritedLeases lists the requested inodes on which the caller holds an exclusive lease.
//
//wire:message 1701
type InheritedLeases struct {
	Inodes []ashlar.Inode `wire:"InheritMax"`
}
