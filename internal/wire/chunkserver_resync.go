package wire

import "github.com/ashlarfs/ashlar"

// Messages that keep the cost of a catch-up proportional to what changed.
// See docs/internals/protocol/replication.md, "Resynchronization".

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

// StepReply answers a request that a member works on for a limited time. Done is the number of the
// request's items that were carried out, from the first on. The sender repeats the request for the rest.
//
//wire:message 761
type StepReply struct{ Done uint32 }

// SyncCopies makes a member sync the group in the background, and waits a limited time for that.
// It joins a sync that is already running. Answer: StepReply, with Done 1 if that sync has ended and
// little is left to sync.
//
//wire:message 760
type SyncCopies struct{ Attempt }

// GetChunkTotals asks a member for the totals of the group's chunks. Answer: ChunkTotals.
//
//wire:message 762
type GetChunkTotals struct{ Attempt }

// ChunkTotals summarizes the chunks of a replica, without those whose file has no header.
//
//wire:message 763
type ChunkTotals struct {
	Known  bool // false while the disk is still listing its chunks
	Chunks uint64
	Digest uint64 // of their names
	Bytes  uint64 // of their data
}

// FindChunks asks a member which of some chunks it has. Answer: FindChunksReply.
//
//wire:message 764
type FindChunks struct {
	Attempt
	Chunks []ChunkKey `wire:"ChunkListMax"`
}

// FindChunksReply answers for the first chunks of the request, at least one.
//
//wire:message 765
type FindChunksReply struct {
	Present []bool `wire:"ChunkListMax"`
}

// GetWrittenRegions asks a member which regions of a chunk it has ever written. Answer: WrittenRegions.
//
//wire:message 774
type GetWrittenRegions struct {
	Attempt
	Chunk ChunkKey
}

// WrittenRegions has a flag for each region of a chunk, up to the last written one. A region whose
// record is damaged or unreadable counts as written.
//
//wire:message 775
type WrittenRegions struct {
	Written []bool `wire:"RegionsMax"`
}

// FindOverlaps shows a member the stack records that it is about to be sent. It asks for the chunks
// that would lose a lower chunk which a merge has not yet moved into them. Answer: FindOverlapsReply.
//
//wire:message 776
type FindOverlaps struct {
	Attempt
	Stacks []Stacked `wire:"GensMax"`
}

// FindOverlapsReply answers for the first Done records of the request, at least one.
//
//wire:message 777
type FindOverlapsReply struct {
	Done   uint32
	Chunks []ChunkKey `wire:"ChunkListMax"`
}

// RemoveChunks makes a member durably remove chunks that the primary does not have. Answer: StepReply.
//
//wire:message 766
type RemoveChunks struct {
	Attempt
	Chunks []ChunkKey `wire:"ChunkListMax"`
}

// BatchedCopy is all that one small chunk holds. The fields are those of Copy.
type BatchedCopy struct {
	ChunkKey
	ChunkSize uint32
	Origin
	Off    uint32
	End    uint32
	States []byte   `wire:"SumsMax"`
	Sums   []uint32 `wire:"SumsMax"`
}

// CopyBatch is a Copy of several chunks, in the order of their keys. Data has the data blocks of all
// of them, one for each checksum. Answer: StepReply.
//
//wire:message 767
type CopyBatch struct {
	Attempt
	Copies []BatchedCopy `wire:"BatchedCopiesMax"`
	Data   []byte        `wire:"-"` // payload
}

func (m *CopyBatch) Payload() []byte { return m.Data }

func (m *CopyBatch) PayloadBuffer(n int) []byte { return grow(&m.Data, n) }

// LayerRange is the layers from First to Last, both included.
type LayerRange struct{ First, Last ashlar.LayerID }

// LayerDigest summarizes the records (generations and stacks) of the layers in a range.
type LayerDigest struct {
	Layers uint64 // that have a record
	Sum    uint64
}

// DigestLayers asks a member for the digest of each range. Answer: DigestLayersReply.
//
//wire:message 768
type DigestLayers struct {
	Attempt
	Ranges []LayerRange `wire:"LayerRangesMax"`
}

// DigestLayersReply has a digest for each range of the request.
//
//wire:message 769
type DigestLayersReply struct {
	Digests []LayerDigest `wire:"LayerRangesMax"`
}

// ListLayersIn asks a member which layers above After have a record, within ranges that are in
// ascending order. Answer: ListLayersInReply.
//
//wire:message 770
type ListLayersIn struct {
	Attempt
	Ranges []LayerRange `wire:"LayerRangesMax"`
	After  ashlar.LayerID
}

// ListLayersInReply lists the next layers in order. An empty list is the end.
//
//wire:message 771
type ListLayersInReply struct {
	Layers []ashlar.LayerID `wire:"LayerPageMax"`
}

// RemoveLayerRecords makes a member durably forget the records of layers that were deleted without
// it. It removes no chunk. Answer: Empty.
//
//wire:message 772
type RemoveLayerRecords struct {
	Attempt
	Layers []ashlar.LayerID `wire:"LayerPageMax"`
}

// RenewEpoch is an in-sync replica's request to raise the epoch of its group,
// and to change nothing else. Answer: Empty, or WrongEpoch if the group has changed.
//
//wire:message 773
type RenewEpoch struct {
	Session ashlar.SessionID
	Group   ashlar.PGID
	Epoch   ashlar.Epoch
}
