package wire

import "github.com/ashlarfs/ashlar"

// Both messages exist since 0.12.0, and are bodies of an Operation.

// CheckBase fails with ashlar.Conflict if a recovery may have changed a snapshot since it was taken.
// Answer: Empty.
//
//wire:message 1020
type CheckBase struct {
	// Inode is the root of a volume's snapshot, or the data file of an image's snapshot.
	Inode ashlar.Inode
	// Snapshot is the ID of a volume's snapshot, or 0.
	Snapshot uint64
}

// ReportRestore adds an event for a restore that a client performs with ordinary operations. Answer: Empty.
//
//wire:message 1021 change
type ReportRestore struct {
	Stream bool   // the source is a backup or a stream, and not a snapshot of this cluster
	Source string `wire:"EventTextMax"`
	Target string `wire:"EventTextMax"`
}
