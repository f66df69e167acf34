package wire

import "github.com/ashlarfs/ashlar"

// The messages with which the leader makes the data of a volume snapshot durable, since 0.10.0.
// See docs/internals/protocol/seal.md.
const (
	kindSealGroups      Kind = 940
	kindSealGroupsReply Kind = 941
	kindSyncReplicas    Kind = 942
	kindCheckWrite      Kind = 943
	kindCheckWriteReply Kind = 944
)

var (
	_ = register[SealGroups]()
	_ = register[SealGroupsReply]()
	_ = register[SyncReplicas]()
	_ = register[CheckWrite]()
	_ = register[CheckWriteReply]()
)

// GroupEpoch is a placement group with one of its epochs.
type GroupEpoch struct {
	Group ashlar.PGID
	Epoch ashlar.Epoch
}

func groupEpoch(c *Codec, g *GroupEpoch) {
	U32(c, &g.Group)
	U64(c, &g.Epoch)
}

// SealGroups asks a chunkserver which of some groups it serves as their primary in the given
// epochs. It waits briefly for groups that are about to serve. Each group forgets the answers to
// CheckWrite, and ends the writes that they have permitted. Answer: SealGroupsReply.
type SealGroups struct {
	Term   uint64 // as in Cut
	Groups []GroupEpoch
}

// Kind implements Message.
func (*SealGroups) Kind() Kind { return kindSealGroups }

// Fields implements Message.
func (m *SealGroups) Fields(c *Codec) {
	U64(c, &m.Term)
	List(c, &m.Groups, nodeGroups, groupEpoch)
}

// SealGroupsReply lists the groups that serve. Each comes with the epoch in which it last resumed
// after a loss of unsynced writes, as in LastLossReply.
type SealGroupsReply struct {
	LastLoss []GroupEpoch
}

// Kind implements Message.
func (*SealGroupsReply) Kind() Kind { return kindSealGroupsReply }

// Fields implements Message.
func (m *SealGroupsReply) Fields(c *Codec) { List(c, &m.LastLoss, nodeGroups, groupEpoch) }

// GroupOnDisk names one replica of a placement group.
type GroupOnDisk struct {
	Group ashlar.PGID
	Disk  ashlar.DiskID
}

// SyncReplicas asks a chunkserver to put everything that some of its replicas have received on
// stable storage. Answer: Empty.
type SyncReplicas struct {
	Replicas []GroupOnDisk
}

// Kind implements Message.
func (*SyncReplicas) Kind() Kind { return kindSyncReplicas }

// Fields implements Message.
func (m *SyncReplicas) Fields(c *Codec) {
	List(c, &m.Replicas, nodeGroups, func(c *Codec, r *GroupOnDisk) {
		U32(c, &r.Group)
		U32(c, &r.Disk)
	})
}

// CheckWrite asks the leader whether a client key may write to a layer without changing a volume
// snapshot. Answer: CheckWriteReply, or ashlar.WrongGeneration or ashlar.Stale for a refusal.
type CheckWrite struct {
	Volumes []ashlar.VolumeID // of the key; empty for all
	Inode   ashlar.Inode      // that has the layer, according to the client
	Layer   ashlar.LayerID
}

// Kind implements Message.
func (*CheckWrite) Kind() Kind { return kindCheckWrite }

// Fields implements Message.
func (m *CheckWrite) Fields(c *Codec) {
	U32s(c, &m.Volumes, BodyMax/4)
	U64(c, &m.Inode)
	U64(c, &m.Layer)
}

// CheckWriteReply permits writes to the layer until the next SealGroups.
type CheckWriteReply struct {
	NoSnapshots bool // none of the key's volumes has a snapshot, so the answer applies to all layers
}

// Kind implements Message.
func (*CheckWriteReply) Kind() Kind { return kindCheckWriteReply }

// Fields implements Message.
func (m *CheckWriteReply) Fields(c *Codec) { Bool(c, &m.NoSnapshots) }
