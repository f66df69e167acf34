package wire

import "github.com/ashlarfs/ashlar"

// These messages schedule the automatic scrub. They exist since 0.7.0.

// These messages continue a manual scrub on another primary. They exist since 0.11.0.

// SetScrub changes the settings of the automatic scrub. Zero values change nothing. Answer: Empty.
//
//wire:message 560 change
type SetScrub struct {
	EveryMs   uint64 // the period; it also switches the scrub on
	Off       bool
	Bandwidth uint64 // bytes per second and disk
	Pause     bool
	Resume    bool
}

// NextScrub asks the leader which of the groups that a disk leads is due. Answer: ScrubTask.
//
//wire:message 561
type NextScrub struct {
	Session ashlar.SessionID
	Disk    ashlar.DiskID
}

// ScrubTask tells a primary where to continue the scrub of a group.
//
//wire:message 562
type ScrubTask struct {
	Group     ashlar.PGID // 0 if no group is due
	Pass      uint64      // numbers the scrubs of the group, from 1
	From      ChunkKey
	Bandwidth uint64 // bytes per second
}

// ReportScrub records how far the scrub of a group has come. Answer: Empty.
//
//wire:message 563
type ReportScrub struct {
	Session ashlar.SessionID
	Group   ashlar.PGID
	// Pass is the number from the ScrubTask. It is 0 for a manual scrub of the whole group.
	Pass uint64
	Next ChunkKey // the first chunk that is not verified yet
	Done bool
	// Verified lists the replicas that took part in all the reported work.
	Verified []ashlar.DiskID `wire:"2*ashlar.ReplicasMax"`
}

// ContinueScrub asks the primary of a group to scrub it at full speed for a few seconds. A chunkserver
// sends it if the group's primary changes during its manual scrub. Answer: ScrubProgress.
//
//wire:message 982
type ContinueScrub struct {
	Group ashlar.PGID
	From  ChunkKey
}

// ScrubProgress is the work that a primary did for one ContinueScrub. The counts are as in ScrubReply.
//
//wire:message 983
type ScrubProgress struct {
	Next ChunkKey // the first chunk that is not verified yet
	Done bool
	// Verified lists the replicas that took part in all the work.
	Verified []ashlar.DiskID `wire:"2*ashlar.ReplicasMax"`

	Chunks, Bytes, Damaged, Repaired, Skipped uint64
}
