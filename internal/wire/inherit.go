package wire

import "github.com/ashlarfs/ashlar"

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
