package wire

import "github.com/ashlarfs/ashlar"

// These messages connect the cold tiers to the masters. See docs/internals/protocol/tier.md.

const (
	// ShardSetsMax is the most shard sets of a cluster.
	ShardSetsMax = 16384
	// HoldersMax is the most disks of one shard set, including those that are being replaced.
	HoldersMax = 4 * ShardsMax

	tierListMax = 1 << 16
)

// SetTier gives a pool a cold tier, or replaces all its settings. Answer: Empty.
//
//wire:message 1600 change
type SetTier struct {
	Pool     string `wire:"textMax"`
	Code     Code
	Labels   []string `wire:"tierListMax,textMax"` // of the disks for shards; none means the pool's own disks
	AfterMs  uint64   // how long a chunk must be idle
	Compress bool
}

// ForceTier is SetTier for settings with which the encoded data survives fewer failures. Answer: Empty.
//
//wire:message 1823 change
type ForceTier struct{ SetTier }

// FlushTier has a pool's chunks encoded regardless of their age. Answer: Empty.
//
//wire:message 1601 change
type FlushTier struct {
	Pool string `wire:"textMax"`
}

// RemoveTier returns a pool's cold data to its replicas, and then removes the tier. Answer: Empty.
//
//wire:message 1602 change
type RemoveTier struct {
	Pool string `wire:"textMax"`
}

// ReportTier describes a chunkserver's shards and the groups that it leads. Each chunkserver sends it once a
// second. Answer: TierMap.
//
//wire:message 1603
type ReportTier struct {
	Session ashlar.SessionID
	// Digest is that of the last TierMap, or 0.
	Digest uint64
	// Holdings has every position for which a disk in service has files, or is named in the last TierMap.
	Holdings []Holding   `wire:"tierListMax"`
	Groups   []GroupTier `wire:"tierListMax"`
	// StripesEnabled says that a disk of the node may have references to stripes.
	StripesEnabled bool
	// ReclaimPools lists the pools that have retired shards on a disk of the node that is short of space.
	ReclaimPools []uint32 `wire:"tierListMax"`
}

// Holding describes the shards that one disk has for one position of a shard set.
type Holding struct {
	Disk     ashlar.DiskID
	Set      ShardSetID
	Position uint8
	// Pool and Code let the masters recreate a set that restored metadata lacks.
	Pool uint32
	Code Code

	// Stored says that the disk has files. The following totals are too low until Counted is set.
	Stored, Counted bool
	Shards, Bytes   uint64
	// RetiredBytes is the size of the shards that await their removal. Bytes does not include it.
	RetiredBytes uint64

	// CompleteIn is the set's epoch in which the disk last found that it has a shard of every stripe, or 0.
	CompleteIn ashlar.Epoch
	// MissingBytes is the size of the shards that the disk knows it has yet to rebuild, because they are missing or damaged.
	MissingBytes uint64
	// Blocked counts those of them whose stripes have too few reachable shards.
	Blocked uint64
	// Damaged counts the damaged or vanished shards that were found since the disk was opened, and Repaired those rebuilt since.
	Damaged, Repaired uint64
}

// TierPause says why a group's primary cannot continue with its work for the tier.
type TierPause uint8

// The reasons for a pause.
const (
	TierRunning       TierPause = iota
	TierGroupDegraded           // a replica is not in sync, or there are too few for the code
	TierNoOpenSet               // no shard set takes new stripes
	TierNoSpace                 // a disk lacks the space that the work must leave free
	TierFailing                 // any other error, which the node's log has
)

// GroupTier describes the cold data of one placement group, as its primary sees it.
type GroupTier struct {
	Group ashlar.PGID
	// Stripes counts the chunks that reference a stripe. ColdBytes is their data that is not on the replicas, and
	// StoredBytes the size of their shards, including parity.
	Stripes, ColdBytes, StoredBytes uint64
	// HotBytes is the data on one replica. BacklogBytes is the part of it that is due for encoding.
	HotBytes, BacklogBytes uint64
	// EncodableBytes is the part of HotBytes that is due, or will be when it is idle.
	EncodableBytes uint64
	// Done is the latest TierPolicy.Revision whose work is finished. After a flush, all chunks that were large
	// enough have been encoded. With TierRecall, no replica references a stripe, and no shard of the group is left.
	Done  uint64
	Pause TierPause
}

// TierMap has the tiers and shard sets of the whole cluster.
//
//wire:message 1604
type TierMap struct {
	// Digest identifies the other fields, and is never 0. If it equals the request's, they are empty.
	Digest   uint64
	Policies []TierPolicy `wire:"tierListMax"`
	Sets     []ShardSet   `wire:"ShardSetsMax"` // in the order of their IDs
	// Disks has the addresses of the holders that are in service.
	Disks []DiskAddr `wire:"tierListMax"`
	// Settled says that every disk that has not been removed has reported its holdings to this leader. Only then does
	// the absence of a set prove that its stripes are gone.
	Settled bool
	// Forgotten lists the groups that `lost accept` has deleted, and whose loss `lost forget` has erased since.
	// Their stripes have no primary, so each disk removes its shards of them.
	Forgotten []ashlar.PGID `wire:"tierListMax"`
	// StripesEnabled says that some node has reported ReportTier.StripesEnabled.
	StripesEnabled bool
	// ScrubEveryMs is the period of the automatic scrub, or 0 while that is off or paused. ScrubBandwidth is in bytes per second and disk.
	ScrubEveryMs, ScrubBandwidth uint64
	// ReclaimPools is the sorted union of the running nodes' ReportTier.ReclaimPools.
	ReclaimPools []uint32 `wire:"tierListMax"`
}

// TierMode says what the primaries of a pool do with its data.
type TierMode uint8

// The modes of a tier.
const (
	// TierKeep leaves the data where it is. It is for a pool that has shard sets but no settings, as after a restore.
	TierKeep TierMode = iota
	// TierEncode encodes idle chunks.
	TierEncode
	// TierRecall returns all data to the replicas.
	TierRecall
)

// TierPolicy has the settings of one pool's tier. Each pool with settings or shard sets has one.
type TierPolicy struct {
	Pool     uint32
	Mode     TierMode
	Code     Code
	AfterMs  uint64
	Compress bool
	// Revision identifies the last SetTier, FlushTier or RemoveTier. It is a time, so it also rises after a restore.
	Revision uint64
	// Flush says that this was a FlushTier which some group has not finished.
	Flush bool
}

// ShardSet is an ordered list of disks. Each of its stripes has one shard at every position.
type ShardSet struct {
	ID   ShardSetID
	Pool uint32
	Code Code
	// Epoch rises whenever Holders changes, also across a restore of the metadata.
	Epoch   ashlar.Epoch
	Holders []ShardHolder `wire:"HoldersMax"`
	// Weight is the share of new stripes that the set should get. It is 0 unless the set is open: it has its tier's
	// code, each position has a complete member in service with free space, and the layout is safe.
	Weight uint16
	// Unsettled says that disks other than Holders may have shards that they have not reported yet.
	Unsettled bool
}

// HolderRole says what a disk does for a position of a shard set.
type HolderRole uint8

// A position has at most one member, which is HolderComplete or HolderFilling.
const (
	// HolderComplete is a member that has received a shard of every stripe.
	HolderComplete HolderRole = iota + 1
	// HolderFilling is a member that copies or rebuilds the shards which it lacks.
	HolderFilling
	// HolderSource is no member, but may have shards that the member lacks.
	HolderSource
	// HolderReleased is a former source. The member is complete, so this disk deletes its shards.
	HolderReleased
)

// ShardHolder is a disk that has, or is to have, the shards of one position.
type ShardHolder struct {
	Disk     ashlar.DiskID
	Position uint8
	Role     HolderRole
}
