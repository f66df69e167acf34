package wire

import "github.com/ashlarfs/ashlar"

// These messages connect the cold tiers to the masters, since 0.15.0. See docs/internals/protocol/tier.md.
const (
	kindSetTier    Kind = 1600
	kindFlushTier  Kind = 1601
	kindRemoveTier Kind = 1602
	kindReportTier Kind = 1603
	kindTierMap    Kind = 1604
	kindForceTier  Kind = 1823 // since 0.16.0
)

var (
	_ = registerChange[SetTier]()
	_ = registerChange[ForceTier]()
	_ = registerChange[FlushTier]()
	_ = registerChange[RemoveTier]()
	_ = register[ReportTier]()
	_ = register[TierMap]()
)

const (
	// ShardSetsMax is the most shard sets of a cluster.
	ShardSetsMax = 16384
	// HoldersMax is the most disks of one shard set, including those that are being replaced.
	HoldersMax = 4 * ShardsMax

	tierListMax = 1 << 16
)

// SetTier gives a pool a cold tier, or replaces all its settings. Answer: Empty.
type SetTier struct {
	Pool     string
	Code     Code
	Labels   []string // of the disks for shards; none means the pool's own disks
	AfterMs  uint64   // how long a chunk must be idle
	Compress bool
}

// Kind implements Message.
func (*SetTier) Kind() Kind { return kindSetTier }

// Fields implements Message.
func (m *SetTier) Fields(c *Codec) {
	Text(c, &m.Pool, textMax)
	m.Code.Fields(c)
	List(c, &m.Labels, tierListMax, func(c *Codec, s *string) { Text(c, s, textMax) })
	U64(c, &m.AfterMs)
	Bool(c, &m.Compress)
}

// ForceTier is SetTier for settings with which the encoded data survives fewer failures. Answer: Empty.
type ForceTier struct{ SetTier }

// Kind implements Message.
func (*ForceTier) Kind() Kind { return kindForceTier }

// FlushTier has a pool's chunks encoded regardless of their age. Answer: Empty.
type FlushTier struct{ Pool string }

// Kind implements Message.
func (*FlushTier) Kind() Kind { return kindFlushTier }

// Fields implements Message.
func (m *FlushTier) Fields(c *Codec) { Text(c, &m.Pool, textMax) }

// RemoveTier returns a pool's cold data to its replicas, and then removes the tier. Answer: Empty.
type RemoveTier struct{ Pool string }

// Kind implements Message.
func (*RemoveTier) Kind() Kind { return kindRemoveTier }

// Fields implements Message.
func (m *RemoveTier) Fields(c *Codec) { Text(c, &m.Pool, textMax) }

// ReportTier describes a chunkserver's shards and the groups that it leads. Each chunkserver sends it once a
// second. Answer: TierMap.
type ReportTier struct {
	Session ashlar.SessionID
	// Digest is that of the last TierMap, or 0.
	Digest uint64
	// Holdings has every position for which a disk in service has files, or is named in the last TierMap.
	Holdings []Holding
	Groups   []GroupTier
	// StripesEnabled says that a disk of the node may have references to stripes.
	StripesEnabled bool
}

// Kind implements Message.
func (*ReportTier) Kind() Kind { return kindReportTier }

// Fields implements Message.
func (m *ReportTier) Fields(c *Codec) {
	U64(c, &m.Session)
	U64(c, &m.Digest)
	List(c, &m.Holdings, tierListMax, codeHolding)
	List(c, &m.Groups, tierListMax, codeGroupTier)
	Bool(c, &m.StripesEnabled)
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

func codeHolding(c *Codec, h *Holding) {
	U32(c, &h.Disk)
	U64(c, &h.Set)
	U8(c, &h.Position)
	U32(c, &h.Pool)
	h.Code.Fields(c)
	Bool(c, &h.Stored)
	Bool(c, &h.Counted)
	for _, n := range []*uint64{&h.Shards, &h.Bytes, &h.RetiredBytes, (*uint64)(&h.CompleteIn), &h.MissingBytes, &h.Blocked, &h.Damaged, &h.Repaired} {
		U64(c, n)
	}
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

func codeGroupTier(c *Codec, g *GroupTier) {
	U32(c, &g.Group)
	for _, n := range []*uint64{&g.Stripes, &g.ColdBytes, &g.StoredBytes, &g.HotBytes, &g.BacklogBytes, &g.EncodableBytes, &g.Done} {
		U64(c, n)
	}
	U8(c, &g.Pause)
}

// TierMap has the tiers and shard sets of the whole cluster.
type TierMap struct {
	// Digest identifies the other fields, and is never 0. If it equals the request's, they are empty.
	Digest   uint64
	Policies []TierPolicy
	Sets     []ShardSet // in the order of their IDs
	// Disks has the addresses of the holders that are in service.
	Disks []DiskAddr
	// Settled says that every disk that has not been removed has reported its holdings to this leader. Only then does
	// the absence of a set prove that its stripes are gone.
	Settled bool
	// Forgotten lists the groups that `lost accept` has deleted, and whose loss `lost forget` has erased since.
	// Their stripes have no primary, so each disk removes its shards of them.
	Forgotten []ashlar.PGID
	// StripesEnabled says that some node has reported ReportTier.StripesEnabled.
	StripesEnabled bool
	// ScrubEveryMs is the period of the automatic scrub, or 0 while that is off or paused. ScrubBandwidth is in bytes per second and disk.
	ScrubEveryMs, ScrubBandwidth uint64
}

// Kind implements Message.
func (*TierMap) Kind() Kind { return kindTierMap }

// Fields implements Message.
func (m *TierMap) Fields(c *Codec) {
	U64(c, &m.Digest)
	List(c, &m.Policies, tierListMax, codeTierPolicy)
	List(c, &m.Sets, ShardSetsMax, codeShardSet)
	List(c, &m.Disks, tierListMax, codeDiskAddr)
	Bool(c, &m.Settled)
	U32s(c, &m.Forgotten, tierListMax)
	Bool(c, &m.StripesEnabled)
	U64(c, &m.ScrubEveryMs)
	U64(c, &m.ScrubBandwidth)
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

func codeTierPolicy(c *Codec, p *TierPolicy) {
	U32(c, &p.Pool)
	U8(c, &p.Mode)
	p.Code.Fields(c)
	U64(c, &p.AfterMs)
	Bool(c, &p.Compress)
	U64(c, &p.Revision)
	Bool(c, &p.Flush)
}

// ShardSet is an ordered list of disks. Each of its stripes has one shard at every position.
type ShardSet struct {
	ID   ShardSetID
	Pool uint32
	Code Code
	// Epoch rises whenever Holders changes, also across a restore of the metadata.
	Epoch   ashlar.Epoch
	Holders []ShardHolder
	// Weight is the share of new stripes that the set should get. It is 0 unless the set is open: it has its tier's
	// code, each position has a complete member in service with free space, and the layout is safe.
	Weight uint16
	// Unsettled says that disks other than Holders may have shards that they have not reported yet.
	Unsettled bool
}

func codeShardSet(c *Codec, s *ShardSet) {
	U64(c, &s.ID)
	U32(c, &s.Pool)
	s.Code.Fields(c)
	U64(c, &s.Epoch)
	List(c, &s.Holders, HoldersMax, CodeShardHolder)
	U16(c, &s.Weight)
	Bool(c, &s.Unsettled)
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

// CodeShardHolder codes a ShardHolder.
func CodeShardHolder(c *Codec, h *ShardHolder) {
	U32(c, &h.Disk)
	U8(c, &h.Position)
	U8(c, &h.Role)
}
