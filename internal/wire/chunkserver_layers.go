package wire

import "github.com/ashlarfs/ashlar"

// The messages with which the leader makes the data of a volume snapshot durable.
// See docs/internals/protocol/seal.md.

// GroupEpoch is a placement group with one of its epochs.
type GroupEpoch struct {
	Group ashlar.PGID
	Epoch ashlar.Epoch
}

// SealGroups asks a chunkserver which of some groups it serves as their primary in the given
// epochs. It waits briefly for groups that are about to serve. Each group forgets the answers to
// CheckWrite, and ends the writes that they have permitted. Answer: SealGroupsReply.
//
//wire:message 940
type SealGroups struct {
	Term   uint64       // as in Cut
	Groups []GroupEpoch `wire:"nodeGroups"`
}

// SealGroupsReply lists the groups that serve. Each comes with the epoch in which it last resumed
// after a loss of unsynced writes, as in LastLossReply.
//
//wire:message 941
type SealGroupsReply struct {
	LastLoss []GroupEpoch `wire:"nodeGroups"`
}

// GroupOnDisk names one replica of a placement group.
type GroupOnDisk struct {
	Group ashlar.PGID
	Disk  ashlar.DiskID
}

// SyncReplicas asks a chunkserver to put everything that some of its replicas have received on
// stable storage. Answer: Empty.
//
//wire:message 942
type SyncReplicas struct {
	Replicas []GroupOnDisk `wire:"nodeGroups"`
}

// CheckWrite asks the leader whether a client key may write to a layer without changing a volume
// snapshot. Answer: CheckWriteReply, or ashlar.WrongGeneration or ashlar.Stale for a refusal.
//
//wire:message 943
type CheckWrite struct {
	Volumes []ashlar.VolumeID `wire:"BodyMax/4"` // of the key; empty for all
	Inode   ashlar.Inode      // that has the layer, according to the client
	Layer   ashlar.LayerID
}

// CheckWriteReply permits writes to the layer until the next SealGroups.
//
//wire:message 944
type CheckWriteReply struct {
	NoSnapshots bool // none of the key's volumes has a snapshot, so the answer applies to all layers
}

// The messages of downward merges. See docs/internals/protocol/layers.md.

// MeasureLayer asks a primary for the size of a layer, according to its catalog. Answer: LayerSize.
//
//wire:message 1120
type MeasureLayer struct {
	Group ashlar.PGID
	Epoch ashlar.Epoch
	Term  uint64 // as in Cut
	Layer ashlar.LayerID
	Limit uint64 // the count stops at this Cost
}

// LayerSize describes a layer, without the layers below it.
//
//wire:message 1121
type LayerSize struct {
	// Cost estimates the work of moving the layer, in bytes.
	Cost uint64
	// Coverage grows when data or zeros are written to new places in the layer.
	Coverage uint64
	// HidesChunks says that a truncation has hidden chunks of the layer below.
	HidesChunks bool
	// Tombstone says that the layer has GenerationMerged.
	Tombstone bool
}

// LayerOffset is a position in a layer: a chunk index and an offset in that chunk.
type LayerOffset uint64

// LayerEnd is after every chunk.
const LayerEnd = LayerOffset(HiddenNone) << 32

// OffsetIn returns the position of an offset in a chunk.
func OffsetIn(chunk, off uint32) LayerOffset { return LayerOffset(chunk)<<32 | LayerOffset(off) }

// Chunk returns the chunk index.
func (o LayerOffset) Chunk() uint32 { return uint32(o >> 32) }

// Off returns the offset in the chunk.
func (o LayerOffset) Off() uint32 { return uint32(o) }

// MergeStep is a step of MergeDown.
type MergeStep uint8

// The steps of MergeDown.
const (
	StepTrim    MergeStep = iota + 1 // remove the lower chunks that the upper layer hides
	StepUnhide                       // let the whole lower layer show
	StepCopy                         // copy the upper blocks in [From, To) into the lower layer
	StepRelease                      // remove the upper blocks in [From, To)
	StepRelink                       // put the upper layer's children on the lower layer
	StepPrune                        // remove the lower blocks in [From, To) that the upper layer covers
)

// MergeDown merges the frozen layer Upper into Lower, whose only child it is. The leader repeats it
// with From set to the last answer (MergeReply), and starts from 0 in a new epoch. The primary sends
// each Step to the other replicas, with Disk set. Answer then: Empty.
//
//wire:message 1122
type MergeDown struct {
	Disk         ashlar.DiskID
	Group        ashlar.PGID
	Epoch        ashlar.Epoch
	Term         uint64 // as in Cut
	Lower, Upper ashlar.LayerID
	// Prune says that Upper is writable and stays. Only the unused blocks of Lower are freed.
	Prune    bool
	Step     MergeStep
	From, To LayerOffset
	Gen      ashlar.Generation // that StepTrim gives to Lower
}

// SetHidden gives a syncing replica the primary's Stacked.Hidden. Unlike Catchup, it
// can raise that index. Answer: Empty.
//
//wire:message 1123
type SetHidden struct {
	Attempt
	Stacks []Stacked `wire:"GensMax"`
}

// FindUpwardMerge asks the leader whether a layer may have been merged into its child. Answer: UpwardMerge.
//
//wire:message 1192
type FindUpwardMerge struct{ Layer, Into ashlar.LayerID }

// UpwardMerge says whether any replica may have made a step of that merge.
//
//wire:message 1193
type UpwardMerge struct{ Possible bool }

// With these messages, a scrub frees the remains of deleted layers.

// DeletedLayersMax is the number of layers in one of these messages.
const DeletedLayersMax = 1024

// FindDeletedLayers asks the leader which of some layers it has deleted. Answer: DeletedLayers.
//
//wire:message 1180
type FindDeletedLayers struct {
	Layers []ashlar.LayerID `wire:"DeletedLayersMax"`
}

// FindObsoleteLayers is FindDeletedLayers, but also asks for the layers that a queued deletion or a running
// merge removes. Answer: DeletedLayers.
//
//wire:message 1183
type FindObsoleteLayers struct{ FindDeletedLayers }

// DeletedLayers lists the layers that the leader has found.
//
//wire:message 1181
type DeletedLayers struct {
	Layers []ashlar.LayerID `wire:"DeletedLayersMax"`
}

// FreeLayers asks the leader to repeat the deletion of layers in a group. The leader verifies in the
// background that no file uses them. Answer: Empty.
//
//wire:message 1182
type FreeLayers struct {
	Session ashlar.SessionID
	Group   ashlar.PGID
	Layers  []ashlar.LayerID `wire:"DeletedLayersMax"`
}

// Messages that correct a replica's records of which layer lies under which.

// Limits of RestoreStacks.
const (
	AncestriesMax   = 4096
	MergedLayersMax = 1024
)

// ListStacks asks a replica that is being resynchronized for the stack records of the layers above
// After. Answer: LayerPage, with only Stacks set. The last page is shorter than LayerPageMax.
//
//wire:message 546
type ListStacks struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Epoch ashlar.Epoch
	After ashlar.LayerID
}

// Ancestry says where the data of a layer came from.
type Ancestry struct {
	Layer  ashlar.LayerID
	Parent ashlar.LayerID   // the layer below it now, or 0
	Merged []ashlar.LayerID `wire:"MergedLayersMax"` // the layers that were merged up or down into Layer, in ascending order
}

// RestoreStacks makes an outdated replica record the freezes that it has missed. It is safe to repeat,
// and fails once the replica has recorded an epoch above Epoch. Answer: LayerPage. Its Stacks name
// each layer that the replica has yet to merge (Parent), and the layer of the request that gets its data.
//
//wire:message 547
type RestoreStacks struct {
	Disk   UUID
	Group  ashlar.PGID
	Epoch  ashlar.Epoch
	Layers []Ancestry `wire:"AncestriesMax"`
}

// These messages judge space on single disks. See docs/internals/protocol/trash.md and tier.md.

const (
	// FootprintsMax is the most layers in one MeasureFootprints.
	FootprintsMax = 1024
	// SparePercent is the part of a disk that a change of settings must leave free for clients.
	SparePercent = 10
)

// DeletedLayer names the data that a deletion would free.
type DeletedLayer struct {
	Layer ashlar.LayerID
	// Survivor, unless 0, is a child that stays. The deletion then frees only the data that this child has replaced.
	Survivor ashlar.LayerID
}

// MeasureFootprints asks a group's primary where the data of some layers is. Only the leader sends it. Answer: Footprints.
//
//wire:message 1820
type MeasureFootprints struct {
	Group  ashlar.PGID
	Epoch  ashlar.Epoch
	Layers []DeletedLayer `wire:"FootprintsMax"`
}

// Footprint is the space of a layer on each disk of a placement group or of a shard set.
type Footprint struct {
	Set          ShardSetID // 0 for the group's replicas
	Bytes, Files uint64
}

// Footprints describes the first layers of a MeasureFootprints, and at least one.
//
//wire:message 1821
type Footprints struct {
	Layers [][]Footprint `wire:"FootprintsMax,ShardSetsMax+1"`
}

// CheckSpare asks whether a disk can take data for a cold tier, and still has SparePercent free. Only nodes send it.
// Answer: Empty, or an error of the kind NoSpace.
//
//wire:message 1822
type CheckSpare struct {
	Disk  ashlar.DiskID
	Bytes uint64
	// Frees says that the work frees more space in Pool than it takes. It may then fill a disk, unless that
	// disk has only replicas of other pools.
	Frees bool
	Pool  uint32
}

// ReadTruncation asks a replica for the last truncation of a chunk. Answer: Truncation.
//
//wire:message 1118
type ReadTruncation struct{ ReadBlocks }

// Truncation relates the content of a chunk before a truncation to the part that is kept. It does not say
// that any replica has either content, so it never becomes outdated. The catalog stores the same encoding.
//
//wire:message 1119
type Truncation struct {
	// Len is the new length of the chunk. It is 0 if no truncation is recorded.
	Len uint32
	// Page is the former content digest of the page that contains Len. Prefix is the digest of that
	// page's whole blocks before Len. 0 means unknown.
	Page, Prefix uint64
	// State is the former state of the block that contains Len.
	State byte
	// Before and After are the fingerprints of that block. Each is zero unless the block has data then.
	// If its record was lost, they describe its unverified bytes.
	Before, After Fingerprint
}
