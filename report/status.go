package report

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// Status is the state of a cluster according to its leading master. Conn.Status in package admin
// returns it. Its JSON form is the output of "ashlar status -json". Sizes are in bytes, and
// durations are in seconds.
type Status struct {
	// Cluster is the ID of the cluster. ParseClusterID parses it.
	Cluster string `json:"cluster"`
	// History changes when the metadata is restored or rebuilt.
	History uint32 `json:"history"`
	// Health is "ok", "degraded" (a replica is missing), "at risk" (one more failure of a replica
	// or a master stops service) or "unavailable". Commands show "unknown" if no leader responds.
	// It is also "ok" if the cluster is configured without redundancy: see Headline.
	Health string `json:"health"`
	// Problems lists the current problems, worst first.
	Problems []Problem `json:"problems"`
	// Redundant reports whether all placement groups have all their replicas in sync, in
	// different failure domains. It is false while missing chunk files are being restored, and while
	// a shard set lacks shards or a safe layout, or its disks have not checked their shards since they started.
	Redundant bool `json:"redundant"`
	// Settled reports whether the cluster is as safe as its configuration allows. Health is then "ok",
	// or "degraded" only by the problems "pool_one_replica" and "masters_share_rack".
	Settled bool `json:"settled,omitempty"`

	Leader    string `json:"leader"`    // name of the leading master
	Term      uint64 `json:"term"`      // Raft term of the leader
	Committed uint64 `json:"committed"` // index of the last committed log entry

	Masters  []MasterStatus `json:"masters"`          // members of the consensus group
	Nodes    []NodeStatus   `json:"nodes"`            // chunkservers
	Disks    []DiskStatus   `json:"disks"`            // disks of all chunkservers
	Pools    []PoolStatus   `json:"pools"`            // storage pools
	Groups   []GroupStatus  `json:"groups"`           // placement groups of all pools
	Volumes  []VolumeStatus `json:"volumes"`          // file systems
	Images   []ImagesStatus `json:"images,omitempty"` // totals of images, by pool
	Sessions []SessionState `json:"sessions"`         // client sessions

	// Tiers lists the cold tiers of pools.
	Tiers []TierStatus `json:"tiers,omitempty"`

	// DeletedVolumes lists the volumes in the trash.
	DeletedVolumes []DeletedVolume `json:"deleted_volumes,omitempty"`

	MetadataBackup *MetadataBackupStatus `json:"metadata_backup,omitempty"`

	Total    uint64 `json:"bytes_total"`     // raw capacity
	Free     uint64 `json:"bytes_free"`      // raw free space without the reserve
	Deleting uint64 `json:"layers_deleting"` // layers of deleted files that still occupy space
	Merging  uint64 `json:"layers_merging"`  // layers to merge after a snapshot or clone was removed
	// Synced counts the bytes that the chunkservers have sent for resynchronization, or written for
	// shard rebuilds, since they started.
	Synced uint64 `json:"bytes_synced"`

	// Scrub describes the automatic scrub.
	Scrub *ScrubStatus `json:"scrub,omitempty"`

	Upgrade *UpgradeStatus `json:"upgrade,omitempty"`
}

// UpgradeStatus describes the releases of the nodes.
type UpgradeStatus struct {
	// Finished reports whether the cluster uses all formats of the leader's release.
	Finished bool `json:"finished"`
	// Releases has the last known release of each node, by name: a number, "before 0.12.0" or "unknown".
	Releases map[string]string `json:"releases"`
	// Outdated names the nodes that lack a format of the leader's release.
	Outdated []string `json:"outdated"`
}

// ScrubStatus describes the automatic scrub, which verifies all stored data periodically.
type ScrubStatus struct {
	Every     float64 `json:"every_seconds"`          // the period, or 0 if the scrub is switched off
	Bandwidth uint64  `json:"limit_bytes_per_second"` // limit for the groups whose primary is on one disk
	Paused    bool    `json:"paused"`                 // an administrator has paused the scrub
	Due       int     `json:"groups_due"`             // placement groups whose scrub is due or running
}

// Problem is a health problem of a cluster.
type Problem struct {
	Severity string `json:"severity"` // "unavailable", "at risk", "degraded" or "warning"
	What     string `json:"what"`     // human-readable description
	Next     string `json:"next"`     // advice: the expected course, or a command to run
	// Kind classifies the problem, for example "node_down". Kinds never change between releases.
	Kind string `json:"kind,omitempty"`
	// Subject is the name of a node, pool, client, schedule or receiver, or the number of a disk.
	// It is empty for a problem of the whole cluster. Kind and Subject identify a problem.
	Subject string `json:"subject,omitempty"`
	// Node is the affected node, if there is only one.
	Node string `json:"node,omitempty"`
	// Runbook is the page under docs/ that describes the remedy. The leader leaves it empty.
	Runbook string `json:"runbook,omitempty"`
}

// MasterStatus describes a member of the consensus group.
type MasterStatus struct {
	ID      uint64 `json:"id"`                // Raft member ID
	Name    string `json:"name"`              // name of the node
	Addr    string `json:"addr"`              // host:port
	Leader  bool   `json:"leader"`            // the master is the leader
	Learner bool   `json:"learner,omitempty"` // the master does not vote
	Alive   bool   `json:"alive"`             // the master responds to the leader
	Match   uint64 `json:"match"`             // index of the last log entry that the master has
	// Silent is how long an unresponsive master has not responded to the current leader, in seconds.
	Silent float64 `json:"silent_seconds,omitempty"`
}

// NodeStatus describes a chunkserver.
type NodeStatus struct {
	ID    uint32 `json:"id"`             // assigned at the first registration
	Name  string `json:"name"`           // name of the node
	Addr  string `json:"addr"`           // host:port
	Rack  string `json:"rack,omitempty"` // failure domain from the node's configuration
	Alive bool   `json:"alive"`          // the chunkserver has a session with the leader
	State string `json:"state"`          // "up", "silent" (its last report is late) or "down"
	// Silent is the time since the last report, or since the chunkserver went down, in seconds.
	Silent      float64 `json:"silent_seconds"`
	Incarnation uint64  `json:"incarnation"`     // changes when the process restarts
	Drain       bool    `json:"drain,omitempty"` // all its disks are draining or drained
	// RoundTrip is the typical network round-trip time to other nodes, or 0 if it is not known.
	RoundTrip float64 `json:"round_trip_seconds,omitempty"`
	Slow      bool    `json:"slow,omitempty"` // its network link is much slower than those of other nodes
}

// DiskStatus describes a disk.
type DiskStatus struct {
	ID   uint32 `json:"id"`   // number of the disk, a DiskID
	Node string `json:"node"` // name of its chunkserver
	Path string `json:"path"` // directory on that node
	UUID string `json:"uuid"` // identity that is stored on the disk
	// State is "ok", "silent" (its node is unresponsive), "full", "draining", "drained", "offline",
	// "stalled" (the disk is unresponsive) or "failed".
	State string `json:"state"`
	Error string `json:"error,omitempty"` // cause of a failure
	// Drained is the reason for an automatic drain. It is empty if an administrator drained the disk.
	Drained  string   `json:"drained_because,omitempty"`
	Labels   []string `json:"labels,omitempty"` // pools select disks by label
	Total    uint64   `json:"bytes_total"`      // capacity
	Free     uint64   `json:"bytes_free"`       // free space
	Chunks   uint64   `json:"chunks"`           // number of stored chunks
	Groups   int      `json:"groups"`           // placement groups with a replica on the disk
	Damaged  uint64   `json:"blocks_damaged"`   // blocks that were found damaged
	Repaired uint64   `json:"blocks_repaired"`  // damaged blocks that were repaired
	// ShardSets counts the shard sets of cold tiers for which the disk holds shards.
	ShardSets      int    `json:"shard_sets,omitempty"`
	ShardBytes     uint64 `json:"shard_bytes,omitempty"`     // size of these shards
	ShardsDamaged  uint64 `json:"shards_damaged,omitempty"`  // shards that were found damaged
	ShardsRepaired uint64 `json:"shards_repaired,omitempty"` // damaged shards that were rebuilt
	// ReplacedBy is the disk that is replacing this one, or 0.
	ReplacedBy uint32 `json:"replaced_by,omitempty"`
	// PathUsedBy is 0 unless another disk has taken over Path.
	PathUsedBy uint32 `json:"path_used_by,omitempty"`
	// Reserve is the space that new data leaves free. Free excludes it.
	Reserve uint64 `json:"bytes_reserved,omitempty"`
	// Inodes and FreeInodes exclude the reserve of inodes. Inodes is 0 if the file system has no
	// limit, or if the disk has not reported it.
	Inodes     uint64 `json:"inodes_total"`
	FreeInodes uint64 `json:"inodes_free"`
	// Inherited counts the damaged blocks that had no intact replica when the disk received them.
	Inherited uint64 `json:"blocks_inherited,omitempty"`
	// Latency is the duration of a small synced write, or that of reads if they are very slow.
	// It is 0 if it is not known.
	Latency float64 `json:"latency_seconds,omitempty"`
	Slow    bool    `json:"slow,omitempty"` // the disk is much slower than similar disks
	// LastScrub is the time since which every replica on the disk has been scrubbed. It is zero
	// before the first complete scrub.
	LastScrub    time.Time `json:"last_scrub,omitzero"`
	ScrubAge     float64   `json:"last_scrub_age_seconds,omitempty"` // seconds since LastScrub
	ScrubOverdue bool      `json:"scrub_overdue,omitempty"`          // a scrub is half a period late
	// Age is the age of these figures in seconds, or -1 if the disk has reported none.
	Age float64 `json:"figures_age_seconds"`
	// Drives lists the drives under the disk's file system, as far as its node has found them.
	// A drive whose device name another drive has taken over has an empty Device.
	Drives []Drive `json:"drives,omitempty"`
	// CatalogRebuild is zero unless the disk is rebuilding its catalog of chunks.
	CatalogRebuild CatalogRebuild `json:"catalog_rebuild,omitzero"`
}

// CatalogRebuild is the work that is left until a disk's catalog is complete. The disk serves meanwhile.
type CatalogRebuild struct {
	Directories uint64 `json:"directories_left"` // directories of chunk files to list
	Chunks      uint64 `json:"chunks_left"`      // chunk files to read, of the listed directories
}

// PoolStatus describes a pool.
type PoolStatus struct {
	ID       uint32   `json:"id"`               // assigned at creation
	Name     string   `json:"name"`             // unique in the cluster
	Replicas int      `json:"replicas"`         // wanted number of replicas
	WriteMin int      `json:"write_min"`        // replicas that must acknowledge a write
	Domain   string   `json:"domain"`           // failure domain: "disk", "node" or "rack"
	Labels   []string `json:"labels,omitempty"` // the pool uses disks that have all of them
	Groups   int      `json:"groups"`           // number of placement groups
	Repair   Repair   `json:"repair"`           // progress and settings of repair
	// Capacity is nil if the pool has no reachable disks, or if one of them has not reported to the
	// leader yet.
	Capacity *Capacity `json:"capacity,omitempty"`
}

// Repair describes the copying in a pool: re-replication, resynchronization, shard rebuilds and rebalancing.
type Repair struct {
	// Reason is the most urgent purpose of the copying: RepairRestore, RepairDrain or RepairRebalance.
	// It is empty if nothing is being copied.
	Reason string `json:"reason,omitempty"`
	// ShardSets counts the shard sets whose shards are being rebuilt or moved.
	ShardSets int `json:"shard_sets,omitempty"`

	Groups int    `json:"groups"`           // placement groups with a replica that is catching up
	Done   uint64 `json:"bytes_done"`       // bytes copied so far
	Left   uint64 `json:"bytes_left"`       // estimate of the bytes to copy
	Rate   uint64 `json:"bytes_per_second"` // recent throughput, in bytes per second
	// Time is an estimate of the remaining seconds. It is 0 if there is nothing to copy, and until
	// the throughput has been measured for ten seconds.
	Time   float64 `json:"seconds_left"`
	Paused bool    `json:"paused,omitempty"`       // an administrator has paused repair
	Limit  uint64  `json:"limit_bytes_per_second"` // bandwidth limit of each chunkserver, in bytes per second
	After  float64 `json:"repair_after_seconds"`   // seconds that a disk may be offline before its replicas are recreated
}

// The values of Repair.Reason.
const (
	RepairRestore   = "repair"    // redundancy is missing
	RepairDrain     = "drain"     // a disk is being emptied
	RepairRebalance = "rebalance" // data moves between disks that stay in service
)

// Active reports whether any data is being copied, or would be without a pause.
func (r Repair) Active() bool { return r.Groups+r.ShardSets > 0 }

// Subject names what is being copied, for example "3 groups and 1 shard set".
func (r Repair) Subject() string {
	var parts []string
	add := func(n int, noun string) {
		if n == 1 {
			parts = append(parts, "1 "+noun)
		} else if n > 1 {
			parts = append(parts, fmt.Sprintf("%d %ss", n, noun))
		}
	}
	add(r.Groups, "group")
	add(r.ShardSets, "shard set")
	return cmp.Or(strings.Join(parts, " and "), "0 groups")
}

// GroupStatus describes a placement group.
type GroupStatus struct {
	ID    uint32 `json:"id"`    // number of the group, a PGID
	Pool  string `json:"pool"`  // name of its pool
	Epoch uint64 `json:"epoch"` // rises when the members or their states change, and periodically
	// State is "ok", "moving", "degraded", "at risk", "read-only" (fewer replicas than write-min)
	// or "unavailable".
	State   string         `json:"state"`
	Members []MemberStatus `json:"members"` // the replicas
	// LastCopy is set if the only in-sync replica restarted and was kept in service.
	LastCopy bool `json:"last_copy,omitempty"`
}

// MemberStatus describes a replica of a placement group.
type MemberStatus struct {
	Disk    uint32 `json:"disk"`              // a DiskID
	Node    string `json:"node"`              // name of the disk's node
	State   string `json:"state"`             // a MemberState as text
	Primary bool   `json:"primary,omitempty"` // the replica orders the group's writes
	Alive   bool   `json:"alive"`             // the disk is reachable
	// Left is an estimate of the bytes that a syncing replica still needs.
	Left uint64 `json:"bytes_left,omitempty"`
	// Why explains why the replica is being copied, is leaving or is waiting. It is empty for an
	// in-sync replica that stays in place.
	Why string `json:"why,omitempty"`
}

// VolumeStatus describes a volume.
type VolumeStatus struct {
	ID          uint32 `json:"id"`           // number of the volume, a VolumeID
	Name        string `json:"name"`         // unique in the cluster
	Root        uint64 `json:"root"`         // inode of the root directory
	Pool        string `json:"pool"`         // pool that stores the data
	ChunkSize   uint32 `json:"chunk_size"`   // Policy.ChunkSize for new files
	StripeWidth int    `json:"stripe_width"` // Policy.StripeWidth for new files
	StripeUnit  uint32 `json:"stripe_unit"`  // Policy.StripeUnit for new files
	Inodes      uint64 `json:"inodes"`       // number of files and directories
	Bytes       uint64 `json:"bytes"`        // sum of the file sizes
	Snapshots   int    `json:"snapshots"`    // number of volume snapshots
	// Trash is the zero value if the volume's trash is off and empty.
	Trash   TrashStatus `json:"trash,omitzero"`
	Snapdir Snapdir     `json:"snapdir,omitempty"`
}

// Snapdir says whether listings of a volume's root include the directory /.snapshots. Programs can
// always reach that directory by its name.
type Snapdir string

// The values of [Snapdir].
const (
	SnapdirHidden  Snapdir = "hidden"
	SnapdirVisible Snapdir = "visible"
)

// Valid reports whether s is one of the two values.
func (s Snapdir) Valid() bool { return s == SnapdirHidden || s == SnapdirVisible }

// ImagesStatus summarizes the images of a pool.
type ImagesStatus struct {
	Pool  string `json:"pool"`  // name of the pool
	Count int    `json:"count"` // number of images
	Bytes uint64 `json:"bytes"` // provisioned size of the images and their snapshots
	// Volume is the ID of the hidden volume that holds the images. Keys refer to it.
	Volume uint32 `json:"volume_id,omitempty"`
	// Trash describes the deleted images. Each image and each of its snapshots is one entry.
	Trash TrashStatus `json:"trash,omitzero"`
}

// SessionState describes a client session.
type SessionState struct {
	ID     uint64  `json:"id"`             // number of the session, a SessionID
	Name   string  `json:"name"`           // chosen by the client
	Silent float64 `json:"silent_seconds"` // seconds since the last renewal
	Opens  int     `json:"opens"`          // open files that the masters track
	// Release is the client's release number. It is empty if the leader does not know it.
	Release string `json:"release,omitempty"`
}
