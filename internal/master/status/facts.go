// Package status turns facts about a cluster into its status, with problems and advice.
//
// The leader and its features collect the [Facts]. This package reads no store, clock or network.
package status

import (
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/latency"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/trash"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/tiering"
	"github.com/ashlarfs/ashlar/internal/master/upgrade"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// Facts is the input of [Report] and [Explain].
type Facts struct {
	Cluster ashlar.ClusterID
	History ashlar.History
	Leader  string
	Term    uint64

	Now         int64 // the operation time
	ClusterTime int64
	Dead        time.Duration // how long a node may be unresponsive before it is marked down

	Placement *placement.View
	Reports   *placement.Facts
	Tiers     *tiering.Cluster
	Raft      consensus.Status

	Chunkservers map[ashlar.NodeID]Chunkserver // those in service
	Disks        map[wire.UUID]Disk            // including the last figures of nodes that are down
	Refused      map[string][]RefusedDisk      // by node name

	// Only [Report] uses the remaining fields.

	Masters      map[uint64]Master // by member ID
	Clocks       []Clock           // of the masters
	Sessions     []Session
	FailingTasks []FailingTask

	Drives         map[wire.UUID][]report.Drive // by disk
	MissedRestore  map[ashlar.NodeID]bool       // a disk of the node was missing during the last metadata restore
	ReplicasChosen map[uint32]bool              // an administrator has set the pool's number of replicas
	Growth         map[uint32]placement.Growth  // by pool
	Latencies      Latencies
	ReplacedBy     map[ashlar.DiskID]ashlar.DiskID
	AnyUnreadable  bool // a primary reports an unreadable block, even if no file has it
	Scrubs         *placement.Scrubs

	Stalled               map[ashlar.PGID]wire.StalledGroup
	Unreadable, Ambiguous DamagedFiles

	Volumes           []Volume
	Trashes           []trash.Info
	TrashBytes        map[uint32]uint64 // by pool
	Deleting, Merging uint64            // numbers of layers

	MetadataBackup *report.MetadataBackupStatus
	BackupOverdue  bool
	Capability     wire.Capability // the active one
	Releases       []upgrade.Node

	SecretAccepted bool                // the cluster secret gives access, and no node is configured to keep it
	Rotation       *wire.RotationState // nil unless one is in progress
}

// Chunkserver is the leader's knowledge of a chunkserver from its lease renewals.
type Chunkserver struct {
	Silent       time.Duration // since the last renewal
	NeverRenewed bool          // in this term
	Disconnected bool
	ClockAhead   time.Duration // compared with the cluster time
	DataDir      placement.Usage

	Progress map[Replica]wire.SyncProgress // of the repairs that it sends data for
	Synced   uint64                        // bytes that it has sent for repairs
	Speed    Speed                         // of Synced
	SyncTail time.Duration                 // from the last byte of a repair until the replica is in sync
}

// Replica identifies a member of a placement group.
type Replica struct {
	Group ashlar.PGID
	Disk  ashlar.DiskID
}

// Disk is a chunkserver's last report about a disk.
type Disk struct {
	wire.DiskInfo
	Age     time.Duration // of the report
	Space   wire.DiskSpace
	Catalog report.CatalogRebuild
	// Restoring says that the disk has missing chunk files to restore.
	Restoring bool
}

// RefusedDisk is a disk that a running node offers, and the masters refuse.
type RefusedDisk struct {
	wire.RefusedDisk
	Path string
}

// Master is a master's report about itself.
type Master struct {
	Problems []wire.Problem
	Stopped  string // why the master role has stopped, although its node responds
	Rack     string // collected only if a pool relies on racks
}

// Clock is the offset of a node's clock from the cluster time.
type Clock struct {
	Node  string
	Ahead time.Duration
}

// Session is a client's session.
type Session struct {
	wire.SessionState
	Fencing bool
}

// FailingTask is a background task whose steps have all failed between two times.
type FailingTask struct {
	Name        string
	Since, Last clock.Time
	Err         error // of the last step
}

// Latencies is the result of one comparison of disks and network links.
type Latencies struct {
	Disks    map[ashlar.DiskID]time.Duration
	Nodes    map[string]time.Duration
	Findings []latency.Finding
}

// IsSlow reports whether a disk, node or link is slow.
func (x *Latencies) IsSlow(s latency.Subject) bool {
	return slices.ContainsFunc(x.Findings, func(f latency.Finding) bool { return f.Subject == s })
}

// Volume is a volume of files, or the volume with the images of a pool.
type Volume struct {
	namespace.VolumeInfo
	Images, Snapshots int
	Snapdir           report.Snapdir
}
