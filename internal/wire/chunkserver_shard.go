package wire

import (
	"crypto/sha256"

	"github.com/ashlarfs/ashlar"
)

// Chunkservers exchange shards with these messages. Only nodes may send them.
// See docs/internals/protocol/shards.md.

// StripeListMax is the most stripes in one ShardList or ChangeShards.
const StripeListMax = 8192

// ShardAddr names one shard on one disk.
type ShardAddr struct {
	Disk     ashlar.DiskID
	Stripe   StripeID
	Position uint8
}

// WriteShard appends whole pages to a new shard. Offset 0 starts the shard. Answer: Empty.
//
//wire:message 1610
type WriteShard struct {
	ShardAddr
	Off  uint32
	Data []byte `wire:"-"` // payload
}

func (m *WriteShard) Payload() []byte { return m.Data }

func (m *WriteShard) PayloadBuffer(n int) []byte { return grow(&m.Data, n) }

// SealShard verifies a written shard and makes it durable. It fails with WrongEpoch unless the disk is a complete
// member of the set in exactly that epoch. Answer: Empty.
//
//wire:message 1611
type SealShard struct {
	ShardAddr
	Epoch ashlar.Epoch // of the set
	Info  ShardInfo
}

// ReadShard asks for whole pages of a live or retired shard. Answer: ShardData.
//
//wire:message 1612
type ReadShard struct {
	ShardAddr
	Off, Len uint32
	Repair   bool // no client waits for the data
}

// ShardData carries pages of a shard. The payload is received into Data if that is large enough.
//
//wire:message 1613
type ShardData struct {
	Sums []uint32 `wire:"SumsMax"` // the stored checksum of each page
	Bad  []uint32 `wire:"SumsMax"` // the damaged pages in ascending order, counted from the first page of Data
	Data []byte   `wire:"-"`       // payload
}

func (m *ShardData) Payload() []byte { return m.Data }

func (m *ShardData) PayloadBuffer(n int) []byte { return grow(&m.Data, n) }

// DescribeShard asks for the header and layout of a shard. It fails with Corrupt if they are damaged.
// Answer: ShardInfo.
//
//wire:message 1614
type DescribeShard struct{ ShardAddr }

// ShardInfo describes a stripe. Each of its shards stores a copy.
//
//wire:message 1615
type ShardInfo struct {
	// The chunk as it was encoded. It may have moved to another layer since.
	Chunk     ChunkKey
	ChunkSize uint32
	End       uint32 // of the chunk's data
	Origin    Origin

	Hashes [][sha256.Size]byte `wire:"ShardsMax"` // of each shard's data, by position
	Layout []byte              `wire:"LayoutMax"` // as in StripeRef
}

// CheckShard fails with NotExist unless the shard is live and not partial. A member that lacks the shard then
// compares its list with those of the other holders. Answer: Empty.
//
//wire:message 1616
type CheckShard struct{ ShardAddr }

// VerifyShard has a disk read a whole shard, which may be retired. It fails with NotExist or Corrupt, and the
// disk then rebuilds the shard if it is the member. A partial shard counts as intact. Answer: Empty.
//
//wire:message 1620
type VerifyShard struct{ ShardAddr }

// ListShards asks for the next shards of a disk, in the order of their stripes. Answer: ShardList.
//
//wire:message 1617
type ListShards struct {
	Disk ashlar.DiskID
	// If Set is not 0, it selects the shards. The holder first adopts Epoch, and waits for the seals of older epochs.
	Set   ShardSetID
	Epoch ashlar.Epoch
	// Otherwise Pool and Group select them.
	Pool  uint32
	Group ashlar.PGID

	After StripeID // the last stripe of the previous reply
	Limit uint32   // stripes, up to StripeListMax
}

// ShardEntry describes one shard file.
type ShardEntry struct {
	Stripe   StripeID
	Position uint8
	// Partial says that a rebuild could not recover all of the shard.
	Partial bool
	// RetiredAt is the time of the shard's retirement in Unix seconds, or 0 if the shard is live.
	RetiredAt int64
}

// ShardList is one page of a disk's shards.
//
//wire:message 1618
type ShardList struct {
	Shards       []ShardEntry `wire:"StripeListMax*ShardsMax"`
	More         bool
	ShortOfSpace bool // less than 15 % of the disk is free
}

// ShardAction is a step in the deletion of a stripe.
type ShardAction uint8

// The actions of ChangeShards.
const (
	ShardRetire    ShardAction = iota + 1 // marks live shards as deleted; they stay readable
	ShardReinstate                        // makes retired shards live again
	ShardRemove                           // deletes retired shards
)

// ChangeShards applies an action to the shards that a disk has of some stripes. Answer: Empty.
//
//wire:message 1619
type ChangeShards struct {
	Disk    ashlar.DiskID
	Action  ShardAction
	Stripes []StripeID `wire:"StripeListMax"`
}
