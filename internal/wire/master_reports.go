package wire

import (
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/report"
)

// DiskCatalog is the work that is left of the rebuild of a disk's catalog.
type DiskCatalog struct {
	UUID UUID
	report.CatalogRebuild
}

// ReportCatalogs tells the leader which disks of a chunkserver are rebuilding their catalogs, whenever
// that or their progress changes. Answer: Empty.
//
//wire:message 499
type ReportCatalogs struct {
	Session ashlar.SessionID
	Disks   []DiskCatalog
}

func (m *ReportCatalogs) Fields(c *Codec) {
	U64(c, &m.Session)
	List(c, &m.Disks, DisksMax, func(c *Codec, d *DiskCatalog) {
		Fixed(c, d.UUID[:])
		U64(c, &d.Directories)
		U64(c, &d.Chunks)
	})
}

// SharedDisk is a disk that has a file system or a drive in common with another disk of its node.
// Each set of such disks is named by its lowest disk number.
type SharedDisk struct {
	Disk       ashlar.DiskID
	FileSystem ashlar.DiskID // names the disks that use the same free space
	Drive      ashlar.DiskID // names the disks that fail together
}

// CodeSharedDisks codes a list of shared disks.
func CodeSharedDisks(c *Codec, list *[]SharedDisk) {
	List(c, list, DisksMax, func(c *Codec, d *SharedDisk) {
		U32(c, &d.Disk)
		U32(c, &d.FileSystem)
		U32(c, &d.Drive)
	})
}

// ReportDevices tells the leader which disks of a chunkserver share a file system or a drive. It
// follows each registration, and replaces the previous report. Answer: Empty.
//
//wire:message 492
type ReportDevices struct {
	Session ashlar.SessionID
	Shared  []SharedDisk `wire:"DisksMax"`
}

// These messages let the leader find slow disks and links. See
// docs/internals/protocol/cluster.md, "Latency reports".

// PingTargetsMax is the most nodes that one chunkserver pings.
const PingTargetsMax = 6

// DiskLatency describes the last seconds of a disk.
type DiskLatency struct {
	Disk       ashlar.DiskID
	Rotational bool
	Sync       time.Duration // of a small synced write
	Read       time.Duration // of reads, 0 if there were few
	Load       uint64        // bytes per second, with 64 KiB added for each request
}

// RoundTrip is the recent duration of a Ping to a node.
type RoundTrip struct {
	Node string `wire:"ashlar.NameMax"`
	Time time.Duration
}

// ReportLatency is a chunkserver's periodic report on its disks and links; not logged.
// Answer: PingTargets.
//
//wire:message 150
type ReportLatency struct {
	Session ashlar.SessionID
	Disks   []DiskLatency `wire:"DisksMax"`
	Links   []RoundTrip   `wire:"PingTargetsMax"`
}

// PingTarget is a node to ping.
type PingTarget struct {
	Node string `wire:"ashlar.NameMax"`
	Addr string `wire:"textMax"`
}

// PingTargets lists the nodes that a chunkserver pings until its next report.
//
//wire:message 151
type PingTargets struct {
	Targets []PingTarget `wire:"PingTargetsMax"`
}

// Ping measures a round trip. Answer: Empty from a chunkserver, and the error Unsupported
// from any other node. Both complete the round trip.
//
//wire:message 152
type Ping struct{}

// ReportMissingFiles lists the disks of a chunkserver that have chunk files to restore. It
// replaces the previous report. Answer: Empty.
//
//wire:message 1190
type ReportMissingFiles struct {
	Session ashlar.SessionID
	Disks   []UUID `wire:"DisksMax"`
}

// AuditReplica has a member search for deleted chunk files. Answer: ChunkKeysReply with its first
// ChunkListMax incomplete or unresolved chunks.
//
//wire:message 1191
type AuditReplica struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Epoch ashlar.Epoch
}

// MemberProgress asks a member whether it is syncing data of a group and still makes progress
// . Answer: Empty, or NotReady if it does not.
//
//wire:message 800
type MemberProgress struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Epoch ashlar.Epoch
}

// Messages by which a chunkserver learns which of its disks the masters refuse.

// CheckDisks asks the leader which disks it would refuse in a registration. Answer: RefusedDisks.
//
//wire:message 574
type CheckDisks struct {
	Node  string        `wire:"textMax"`
	Disks []OfferedDisk `wire:"DisksMax"`
}

// OfferedDisk has what Register and CheckPositions say of a disk.
type OfferedDisk struct {
	DiskInfo
	Position Position
	Used     bool // as in DiskPosition
}

// RefusedDisks lists the disks with which a chunkserver cannot register.
//
//wire:message 575
type RefusedDisks struct {
	Disks []RefusedDisk `wire:"DisksMax"`
}

// RefusedDisk is a disk that the masters refuse.
type RefusedDisk struct {
	UUID        UUID
	Cause, Next string `wire:"refusalTextMax"` // for the administrator
}

// refusalTextMax bounds the texts of a RefusedDisk.
const refusalTextMax = 16 << 10

// SmallFileSpace is the least that a file with data takes of a space reservation (SpaceReservation),
// in bytes. Servers use it to convert free inodes into such reservations.
const SmallFileSpace = 3 * ashlar.BlockSize

// DiskSpace has the figures of a disk that DiskInfo lacks.
type DiskSpace struct {
	UUID    UUID
	Reserve uint64 // bytes
	// Inodes and FreeInodes exclude the reserve. Inodes is 0 if the file system has no limit.
	Inodes, FreeInodes uint64
}

// ReportSpace tells the leader the reserves and inodes of a chunkserver's disks, whenever they
// change. Answer: Empty.
//
//wire:message 490
type ReportSpace struct {
	Session ashlar.SessionID
	Disks   []DiskSpace `wire:"DisksMax"`
}

// StatSpace is StatFS for df. The free inodes of the pool's disks limit InodesLeft
// too. In the answer to StatFS, clients take any limit for a quota. Answer: StatFSReply.
//
//wire:message 491
type StatSpace struct {
	Inode ashlar.Inode
}

// These messages schedule the automatic scrub.

// These messages continue a manual scrub on another primary.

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
// delays its answer briefly so that the other unclean replicas register first. Answer: Empty.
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

// Both messages are bodies of an Operation.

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

// InheritRebuild tells a syncing member that it becomes a copy of a replica with a rebuilt catalog, which may
// have lost chunks unnoticed. Answer: Empty.
//
//wire:message 1136
type InheritRebuild struct {
	Attempt
	RebuiltIn  ashlar.Epoch
	Uncompared []ashlar.DiskID `wire:"AwaitedMax"` // absent disks that may have those chunks
}
