package wire

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// Limits of lists in this conversation.
const (
	// InflightMax is the most writes of one disk between the first member that
	// applied them and the last, and the most kept results of writes.
	InflightMax  = 8192
	ChunkListMax = 65536
	GensMax      = 65536
	RegionsMax   = ashlar.ChunkSizeMax / ashlar.RegionSize
)

// Replicate is a client's write on its way from the primary to a member. Op
// numbers the writes of an epoch in the order that the primary gave them;
// every Op up to Committed has been applied by all members, so what was noted
// of them as in flight may be forgotten. Answer: Empty once applied.
//
//wire:message 96
type Replicate struct {
	Disk      ashlar.DiskID // the member addressed
	Op        uint64
	Committed uint64
	Write     Write
}

func (m *Replicate) Payload() []byte { return m.Write.Data }

func (m *Replicate) PayloadBuffer(n int) []byte { return m.Write.PayloadBuffer(n) }

// ReplicaSync asks a member to make an object's data durable. Answer: Empty.
//
//wire:message 97
type ReplicaSync struct {
	Disk ashlar.DiskID
	Address
}

// ReplicaCommit tells members how far an epoch is committed when no write
// carries it. Answer: Empty.
//
//wire:message 106
type ReplicaCommit struct {
	Disk      ashlar.DiskID
	Group     ashlar.PGID
	Epoch     ashlar.Epoch
	Committed uint64
}

// Adopt is sent by the primary of a new epoch to every member: the member
// records the epoch durably, refuses lower ones from then on, and hands over
// what it has in flight (I-4). Answer: Handover.
//
//wire:message 98
type Adopt struct {
	Disk  ashlar.DiskID
	Group ashlar.Group
}

// Inflight is one write that a member has noted: not known to be on every
// member (Done false), or known to be and kept for its session's retries.
type Inflight struct {
	Session ashlar.SessionID
	Seq     uint64
	Layer   ashlar.LayerID
	Gen     ashlar.Generation
	Chunk   uint32
	Off     uint32
	Len     uint32
	Applied bool // the member finished writing it
	Done    bool
}

// Horizon says that a member has forgotten results of a session's writes at
// or below Seq: a retry of one of them can not be judged any more (I-7).
type Horizon struct {
	Session ashlar.SessionID
	Seq     uint64
}

// Handover is what a member had noted when it adopted an epoch.
//
//wire:message 99
type Handover struct {
	Inflight []Inflight `wire:"InflightMax"`
	Horizons []Horizon  `wire:"InflightMax"`
}

// ChunkKey names one chunk of a group.
type ChunkKey struct {
	Layer ashlar.LayerID
	Index uint32
}

// Compare orders chunks by layer and then by index.
func (k ChunkKey) Compare(o ChunkKey) int {
	return cmp.Or(cmp.Compare(k.Layer, o.Layer), cmp.Compare(k.Index, o.Index))
}

// ObjectGen is the generation recorded of an object.
type ObjectGen struct {
	Layer ashlar.LayerID
	Gen   ashlar.Generation
}

// Catchup begins bringing a syncing member up to date. Gens are the raised
// generations of the group's objects, Stacks what lies under its layers: a
// member records that at once. Answer: CatchupReply.
//
//wire:message 100
type Catchup struct {
	Disk     ashlar.DiskID
	Group    ashlar.PGID
	Epoch    ashlar.Epoch
	Pass     uint64      // numbers the attempts in an epoch; 0 for results alone
	Gens     []ObjectGen `wire:"GensMax"`
	Stacks   []Stacked   `wire:"GensMax"`
	Horizons []Horizon   `wire:"InflightMax"`
	Inflight []Inflight  `wire:"InflightMax"` // kept results, for retries
}

// CatchupReply tells what a member needs beyond chunks changed after Since,
// the last epoch in which it was in-sync (0: everything): ranges it had in
// flight itself, whole chunks that may be torn because power was lost, and
// objects whose generation is lower there.
//
// Mark tells how far a catch-up came that did not end: up to there the member
// needs only what changed in the epoch of the mark or later, and those ranges;
// whole chunks only of the objects in Layers that are not in Known.
//
//wire:message 101
type CatchupReply struct {
	Since  ashlar.Epoch
	Ranges []Inflight       `wire:"InflightMax"`
	Whole  []ChunkKey       `wire:"ChunkListMax"`
	Layers []ashlar.LayerID `wire:"GensMax"`
	Mark   CatchupMark
	Known  []ashlar.LayerID `wire:"GensMax"` // in Layers, and had that generation at the mark
}

// CatchupMark says that a member has all chunks before At, and of At the part
// before Off, as its group had them in Epoch; 0 for no mark.
type CatchupMark struct {
	Epoch ashlar.Epoch
	At    ChunkKey
	Off   uint32
}

// ChunkList names every chunk that the primary has between From (inclusive)
// and To (exclusive; layer 0 for the end), in order of layer and index. The
// member deletes those it has and the list has not. Answer: ChunkListReply.
//
//wire:message 102
type ChunkList struct {
	Disk   ashlar.DiskID
	Group  ashlar.PGID
	Epoch  ashlar.Epoch
	Pass   uint64
	From   ChunkKey
	To     ChunkKey
	Chunks []ChunkKey `wire:"ChunkListMax"`
}

// ChunkListReply names the listed chunks that the member does not have.
//
//wire:message 103
type ChunkListReply struct {
	Missing []ChunkKey `wire:"ChunkListMax"`
}

// Copy overwrites whole blocks of a chunk on a member with the primary's:
// catch-up, reconciliation and repair. States is the presence of each block
// from Off on (chunkstore's encoding, one byte a block); Sums and Data cover
// the blocks whose state is data, in order. Replace first empties the chunk.
// A member refuses a Pass older than that of the last Catchup, so that a copy
// which was given up comes to nothing when it arrives late; 0 is no pass. In a
// pass, the chunks before this one are done, and with it what of this one is
// before Done: what CatchupMark tells of later. One without States and Replace has
// the member note what Origin says of the chunk's file. One with States and without
// ChunkSize is of a chunk that nobody can read, and damaged there too. Answer: Empty.
//
//wire:message 104
type Copy struct {
	Disk      ashlar.DiskID
	Group     ashlar.PGID
	Epoch     ashlar.Epoch
	Pass      uint64
	Layer     ashlar.LayerID
	Chunk     uint32
	ChunkSize uint32
	Origin
	Replace bool
	Done    uint32
	Off     uint32
	// End is where in the chunk the last byte that was written of the range
	// is; 0 if that is not known more closely than by blocks.
	End    uint32
	States []byte   `wire:"SumsMax"`
	Sums   []uint32 `wire:"SumsMax"`
	Data   []byte   `wire:"-"` // payload
}

// SetContentEpoch stores the epoch in which an unreadable chunk last changed, unless it is 0. End holds its
// distance from Epoch.
func (m *Copy) SetContentEpoch(e ashlar.Epoch) {
	if e != 0 && e < m.Epoch {
		m.End = uint32(m.Epoch - e) // an overflow names a later epoch, which is safe
	}
}

// ContentEpoch returns the epoch in which an unreadable chunk last changed, or a later one.
func (m *Copy) ContentEpoch() ashlar.Epoch {
	if age := ashlar.Epoch(m.End); age < m.Epoch {
		return m.Epoch - age
	}
	return m.Epoch
}

func (m *Copy) Payload() []byte { return m.Data }

func (m *Copy) PayloadBuffer(n int) []byte { return grow(&m.Data, n) }

// CatchupEnd asks a member to make everything it received durable. Answer:
// Empty; after it the primary proposes that the member be in-sync.
//
//wire:message 105
type CatchupEnd struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Epoch ashlar.Epoch
	Pass  uint64
}

// Fetch asks a member for blocks of a chunk, for the primary's repair of its
// own. Off and Len are multiples of the block size. A member that was not in-sync
// in the epoch Since, or a later one, refuses it as Stale. Answer: FetchReply.
//
//wire:message 107
type Fetch struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Epoch ashlar.Epoch
	Since ashlar.Epoch
	Layer ashlar.LayerID
	Chunk uint32
	Off   uint32
	Len   uint32
}

// FetchReply carries blocks as Copy does, and what the header of their chunk
// says. A ChunkSize of 0 says that there is no such chunk.
//
//wire:message 108
type FetchReply struct {
	ChunkSize uint32
	Origin
	End    uint32   // as in Copy
	States []byte   `wire:"SumsMax"`
	Sums   []uint32 `wire:"SumsMax"`
	Data   []byte   `wire:"-"` // payload
}

func (m *FetchReply) Payload() []byte { return m.Data }

func (m *FetchReply) PayloadBuffer(n int) []byte { return grow(&m.Data, n) }

// ChunkSums asks a member for the stored state and checksum of every block of
// a chunk, for scrubbing. Answer: ChunkSumsReply.
// Epoch 0 asks a replaced replica.
//
//wire:message 109
type ChunkSums struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Epoch ashlar.Epoch
	Layer ashlar.LayerID
	Chunk uint32
}

// ChunkSumsReply has one state and one checksum a block, up to the last block
// that is not absent.
//
// Origin is what the chunk notes of its file there. With Header the header of the
// chunk is damaged there and nothing else known.
//
//wire:message 110
type ChunkSumsReply struct {
	Header bool
	Origin
	States []byte   `wire:"chunkBlocksMax"`
	Sums   []uint32 `wire:"chunkBlocksMax"`
}

const chunkBlocksMax = ashlar.ChunkSizeMax / ashlar.BlockSize

// MemberRoom asks whether a member's disk has room for new data. Answer: Empty, or NoSpace.
//
//wire:message 111
type MemberRoom struct {
	Disk ashlar.DiskID
}

// DigestsMax is the most chunks in one ChunkDigests.
const DigestsMax = 128

// ChunkDigests asks a syncing member for a checksum of the block checksums of each chunk.
// Answer: ChunkDigestsReply.
//
//wire:message 120
type ChunkDigests struct {
	Disk   ashlar.DiskID
	Group  ashlar.PGID
	Epoch  ashlar.Epoch
	Chunks []ChunkKey `wire:"DigestsMax"`
}

// ChunkDigest describes the content of a chunk. Sum is valid unless a record is Damaged.
type ChunkDigest struct {
	Sum     uint32
	Damaged bool
}

// ChunkDigestsReply has a digest for each chunk of the request. Unverified says that the member
// may lack writes of its last in-sync epoch, so that its chunks must be compared.
//
//wire:message 121
type ChunkDigestsReply struct {
	Unverified bool
	Digests    []ChunkDigest `wire:"DigestsMax"`
}

// ChunkKeys asks a member which chunks of a group it has, from a key on. Answer: ChunkKeysReply.
// Epoch 0 asks a replaced replica.
//
//wire:message 122
type ChunkKeys struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Epoch ashlar.Epoch
	From  ChunkKey
}

// ChunkKeysReply lists the next chunks in order of layer and index. An empty list is the end.
//
//wire:message 123
type ChunkKeysReply struct {
	Chunks []ChunkKey `wire:"ChunkListMax"`
}

// FetchIntact is a Fetch that a member also refuses, as Stale, if a power loss may have undone
// writes to its chunk. Answer: FetchReply.
//
//wire:message 124
type FetchIntact struct{ Fetch }

// ReadPowerLoss asks an in-sync replica for the power loss from which it has recovered its placement group.
// Answer: PowerLoss.
//
//wire:message 1134
type ReadPowerLoss struct{ Attempt }

// PowerLoss says that a placement group accepted no write after Epoch and before Recovery. It says nothing
// if either is 0.
//
//wire:message 1135
type PowerLoss struct {
	Epoch, Recovery ashlar.Epoch
	InSync          []ashlar.DiskID `wire:"AwaitedMax"` // in Epoch, if they are known
}

// MissedNoSync reports whether a member was in sync until the whole group stopped, and not since.
// Either replica may have failed before it recorded the last epoch. That epoch then served no request.
func (m *PowerLoss) MissedNoSync(d ashlar.DiskID, lastInSync ashlar.Epoch) bool {
	return m.Epoch != 0 && lastInSync < m.Recovery && (lastInSync >= m.Epoch || slices.Contains(m.InSync, d))
}
