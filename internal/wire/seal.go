package wire

import "github.com/ashlarfs/ashlar"

// The messages with which the leader makes the data of a volume snapshot durable, since 0.10.0.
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
