package wire

import "github.com/ashlarfs/ashlar"

// These messages let the masters know which replicas outside the in-sync set
// have missed no change. See docs/internals/protocol/cluster.md, "Up-to-date replicas".

// TrackChanges is a chunkserver's promise that one of its incarnations sends
// ReportChange. The chunkserver sends it before Register, and again to each new
// leader. With Incarnation 0 it promises nothing and only tests whether the leader
// knows the message. Answer: Empty.
//
//wire:message 187
type TrackChanges struct {
	Node        UUID // of the data directory
	Incarnation ashlar.Incarnation
	// Unclean lists, before Register, the disks that may have lost writes. The
	// leader delays its answer briefly so that clean replicas register first.
	Unclean []UUID `wire:"DisksMax"`
}

// TrackRebuilds follows TrackChanges, and lists the disks that have rebuilt their catalogs. The leader
// delays its answer briefly so that the other unclean replicas register first. Since 0.14.0. Answer: Empty.
//
//wire:message 1198
type TrackRebuilds struct {
	Node  UUID   // of the data directory
	Disks []UUID `wire:"DisksMax"`
}

// ReportChange says that a primary is making the first change of an epoch in
// which some member is not in-sync, or that a catch-up is about to modify the
// sender's replica. The change completes only after the answer.
// Answer: Empty, or WrongEpoch if the group has a later epoch.
//
//wire:message 188
type ReportChange struct {
	Session ashlar.SessionID
	Group   ashlar.PGID
	Epoch   ashlar.Epoch
}

// CheckReplica is the leader's question to a member that missed no change: does it
// still hold everything that it held when it left the in-sync set? Answer: Empty if
// it does, Stale if it may not.
//
//wire:message 189
type CheckReplica struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Epoch ashlar.Epoch
}
