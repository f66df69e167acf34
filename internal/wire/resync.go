package wire

import "github.com/ashlarfs/ashlar"

// Messages that keep the cost of a catch-up proportional to what changed. They exist since 0.9.0.
// See docs/internals/protocol/replication.md, "Resynchronization".
const (
	kindSyncCopies         Kind = 760
	kindStepReply          Kind = 761
	kindGetChunkTotals     Kind = 762
	kindChunkTotals        Kind = 763
	kindFindChunks         Kind = 764
	kindFindChunksReply    Kind = 765
	kindRemoveChunks       Kind = 766
	kindCopyBatch          Kind = 767
	kindDigestLayers       Kind = 768
	kindDigestLayersReply  Kind = 769
	kindListLayersIn       Kind = 770
	kindListLayersInReply  Kind = 771
	kindRemoveLayerRecords Kind = 772
	kindRenewEpoch         Kind = 773
	kindGetWrittenRegions  Kind = 774
	kindWrittenRegions     Kind = 775
	kindFindOverlaps       Kind = 776
	kindFindOverlapsReply  Kind = 777
)

var (
	_ = register[SyncCopies]()
	_ = register[StepReply]()
	_ = register[GetChunkTotals]()
	_ = register[ChunkTotals]()
	_ = register[FindChunks]()
	_ = register[FindChunksReply]()
	_ = register[RemoveChunks]()
	_ = register[CopyBatch]()
	_ = register[DigestLayers]()
	_ = register[DigestLayersReply]()
	_ = register[ListLayersIn]()
	_ = register[ListLayersInReply]()
	_ = register[RemoveLayerRecords]()
	_ = register[RenewEpoch]()
	_ = register[GetWrittenRegions]()
	_ = register[WrittenRegions]()
	_ = register[FindOverlaps]()
	_ = register[FindOverlapsReply]()
)

// Limits of lists in these messages.
const (
	BatchedCopiesMax = 256
	LayerRangesMax   = 1024
)

// Attempt addresses the syncing member of a group in one attempt at a catch-up. The member refuses
// a change that belongs to an earlier attempt (see Catchup).
type Attempt struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Epoch ashlar.Epoch
	Pass  uint64
}

func (a *Attempt) fields(c *Codec) {
	U32(c, &a.Disk)
	U32(c, &a.Group)
	U64(c, &a.Epoch)
	U64(c, &a.Pass)
}

// StepReply answers a request that a member works on for a limited time. Done is the number of the
// request's items that were carried out, from the first on. The sender repeats the request for the rest.
type StepReply struct{ Done uint32 }

// Kind implements Message.
func (*StepReply) Kind() Kind { return kindStepReply }

// Fields implements Message.
func (m *StepReply) Fields(c *Codec) { U32(c, &m.Done) }

// SyncCopies makes a member sync the group in the background, and waits a limited time for that.
// It joins a sync that is already running. Answer: StepReply, with Done 1 if that sync has ended and
// little is left to sync.
type SyncCopies struct{ Attempt }

// Kind implements Message.
func (*SyncCopies) Kind() Kind { return kindSyncCopies }

// Fields implements Message.
func (m *SyncCopies) Fields(c *Codec) { m.fields(c) }

// GetChunkTotals asks a member for the totals of the group's chunks. Answer: ChunkTotals.
type GetChunkTotals struct{ Attempt }

// Kind implements Message.
func (*GetChunkTotals) Kind() Kind { return kindGetChunkTotals }

// Fields implements Message.
func (m *GetChunkTotals) Fields(c *Codec) { m.fields(c) }

// ChunkTotals summarizes the chunks of a replica, without those whose file has no header.
type ChunkTotals struct {
	Known  bool // false while the disk is still listing its chunks
	Chunks uint64
	Digest uint64 // of their names
	Bytes  uint64 // of their data
}

// Kind implements Message.
func (*ChunkTotals) Kind() Kind { return kindChunkTotals }

// Fields implements Message.
func (m *ChunkTotals) Fields(c *Codec) {
	Bool(c, &m.Known)
	U64(c, &m.Chunks)
	U64(c, &m.Digest)
	U64(c, &m.Bytes)
}

// FindChunks asks a member which of some chunks it has. Answer: FindChunksReply.
type FindChunks struct {
	Attempt
	Chunks []ChunkKey
}

// Kind implements Message.
func (*FindChunks) Kind() Kind { return kindFindChunks }

// Fields implements Message.
func (m *FindChunks) Fields(c *Codec) {
	m.fields(c)
	List(c, &m.Chunks, ChunkListMax, CodeChunkKey)
}

// FindChunksReply answers for the first chunks of the request, at least one.
type FindChunksReply struct{ Present []bool }

// Kind implements Message.
func (*FindChunksReply) Kind() Kind { return kindFindChunksReply }

// Fields implements Message.
func (m *FindChunksReply) Fields(c *Codec) { List(c, &m.Present, ChunkListMax, Bool) }

// GetWrittenRegions asks a member which regions of a chunk it has ever written. Answer: WrittenRegions.
type GetWrittenRegions struct {
	Attempt
	Chunk ChunkKey
}

// Kind implements Message.
func (*GetWrittenRegions) Kind() Kind { return kindGetWrittenRegions }

// Fields implements Message.
func (m *GetWrittenRegions) Fields(c *Codec) {
	m.fields(c)
	CodeChunkKey(c, &m.Chunk)
}

// WrittenRegions has a flag for each region of a chunk, up to the last written one. A region whose
// record is damaged or unreadable counts as written.
type WrittenRegions struct{ Written []bool }

// Kind implements Message.
func (*WrittenRegions) Kind() Kind { return kindWrittenRegions }

// Fields implements Message.
func (m *WrittenRegions) Fields(c *Codec) {
	List(c, &m.Written, RegionsMax, Bool)
}

// FindOverlaps shows a member the stack records that it is about to be sent. It asks for the chunks
// that would lose a lower chunk which a merge has not yet moved into them. Answer: FindOverlapsReply.
type FindOverlaps struct {
	Attempt
	Stacks []Stacked
}

// Kind implements Message.
func (*FindOverlaps) Kind() Kind { return kindFindOverlaps }

// Fields implements Message.
func (m *FindOverlaps) Fields(c *Codec) {
	m.fields(c)
	List(c, &m.Stacks, GensMax, CodeStacked)
}

// FindOverlapsReply answers for the first Done records of the request, at least one.
type FindOverlapsReply struct {
	Done   uint32
	Chunks []ChunkKey
}

// Kind implements Message.
func (*FindOverlapsReply) Kind() Kind { return kindFindOverlapsReply }

// Fields implements Message.
func (m *FindOverlapsReply) Fields(c *Codec) {
	U32(c, &m.Done)
	List(c, &m.Chunks, ChunkListMax, CodeChunkKey)
}

// RemoveChunks makes a member durably remove chunks that the primary does not have. Answer: StepReply.
type RemoveChunks struct {
	Attempt
	Chunks []ChunkKey
}

// Kind implements Message.
func (*RemoveChunks) Kind() Kind { return kindRemoveChunks }

// Fields implements Message.
func (m *RemoveChunks) Fields(c *Codec) {
	m.fields(c)
	List(c, &m.Chunks, ChunkListMax, CodeChunkKey)
}

// BatchedCopy is all that one small chunk holds. The fields are those of Copy.
type BatchedCopy struct {
	ChunkKey
	ChunkSize uint32
	Origin
	Off    uint32
	End    uint32
	States []byte
	Sums   []uint32
}

// CopyBatch is a Copy of several chunks, in the order of their keys. Data has the data blocks of all
// of them, one for each checksum. Answer: StepReply.
type CopyBatch struct {
	Attempt
	Copies []BatchedCopy
	Data   []byte // payload
}

// Kind implements Message.
func (*CopyBatch) Kind() Kind { return kindCopyBatch }

// Fields implements Message.
func (m *CopyBatch) Fields(c *Codec) {
	m.fields(c)
	List(c, &m.Copies, BatchedCopiesMax, func(c *Codec, b *BatchedCopy) {
		CodeChunkKey(c, &b.ChunkKey)
		U32(c, &b.ChunkSize)
		b.fields(c)
		U32(c, &b.Off)
		U32(c, &b.End)
		Blob(c, &b.States, SumsMax)
		U32s(c, &b.Sums, SumsMax)
	})
}

// Payload implements Payloader.
func (m *CopyBatch) Payload() []byte { return m.Data }

// PayloadBuffer implements Payloader.
func (m *CopyBatch) PayloadBuffer(n int) []byte { return grow(&m.Data, n) }

// LayerRange is the layers from First to Last, both included.
type LayerRange struct{ First, Last ashlar.LayerID }

func codeLayerRange(c *Codec, r *LayerRange) {
	U64(c, &r.First)
	U64(c, &r.Last)
}

// LayerDigest summarizes the records (generations and stacks) of the layers in a range.
type LayerDigest struct {
	Layers uint64 // that have a record
	Sum    uint64
}

// DigestLayers asks a member for the digest of each range. Answer: DigestLayersReply.
type DigestLayers struct {
	Attempt
	Ranges []LayerRange
}

// Kind implements Message.
func (*DigestLayers) Kind() Kind { return kindDigestLayers }

// Fields implements Message.
func (m *DigestLayers) Fields(c *Codec) {
	m.fields(c)
	List(c, &m.Ranges, LayerRangesMax, codeLayerRange)
}

// DigestLayersReply has a digest for each range of the request.
type DigestLayersReply struct{ Digests []LayerDigest }

// Kind implements Message.
func (*DigestLayersReply) Kind() Kind { return kindDigestLayersReply }

// Fields implements Message.
func (m *DigestLayersReply) Fields(c *Codec) {
	List(c, &m.Digests, LayerRangesMax, func(c *Codec, d *LayerDigest) {
		U64(c, &d.Layers)
		U64(c, &d.Sum)
	})
}

// ListLayersIn asks a member which layers above After have a record, within ranges that are in
// ascending order. Answer: ListLayersInReply.
type ListLayersIn struct {
	Attempt
	Ranges []LayerRange
	After  ashlar.LayerID
}

// Kind implements Message.
func (*ListLayersIn) Kind() Kind { return kindListLayersIn }

// Fields implements Message.
func (m *ListLayersIn) Fields(c *Codec) {
	m.fields(c)
	List(c, &m.Ranges, LayerRangesMax, codeLayerRange)
	U64(c, &m.After)
}

// ListLayersInReply lists the next layers in order. An empty list is the end.
type ListLayersInReply struct{ Layers []ashlar.LayerID }

// Kind implements Message.
func (*ListLayersInReply) Kind() Kind { return kindListLayersInReply }

// Fields implements Message.
func (m *ListLayersInReply) Fields(c *Codec) { U64s(c, &m.Layers, LayerPageMax) }

// RemoveLayerRecords makes a member durably forget the records of layers that were deleted without
// it. It removes no chunk. Answer: Empty.
type RemoveLayerRecords struct {
	Attempt
	Layers []ashlar.LayerID
}

// Kind implements Message.
func (*RemoveLayerRecords) Kind() Kind { return kindRemoveLayerRecords }

// Fields implements Message.
func (m *RemoveLayerRecords) Fields(c *Codec) {
	m.fields(c)
	U64s(c, &m.Layers, LayerPageMax)
}

// RenewEpoch is an in-sync replica's request to raise the epoch of its group,
// and to change nothing else. Answer: Empty, or WrongEpoch if the group has changed.
type RenewEpoch struct {
	Session ashlar.SessionID
	Group   ashlar.PGID
	Epoch   ashlar.Epoch
}

// Kind implements Message.
func (*RenewEpoch) Kind() Kind { return kindRenewEpoch }

// Fields implements Message.
func (m *RenewEpoch) Fields(c *Codec) {
	U64(c, &m.Session)
	U32(c, &m.Group)
	U64(c, &m.Epoch)
}
