package wire

import (
	"crypto/sha256"

	"github.com/ashlarfs/ashlar"
)

// Chunkservers exchange shards with these messages, since 0.15.0. Only nodes may send them.
// See docs/internals/protocol/shards.md.
const (
	kindWriteShard    Kind = 1610
	kindSealShard     Kind = 1611
	kindReadShard     Kind = 1612
	kindShardData     Kind = 1613
	kindDescribeShard Kind = 1614
	kindShardInfo     Kind = 1615
	kindCheckShard    Kind = 1616
	kindListShards    Kind = 1617
	kindShardList     Kind = 1618
	kindChangeShards  Kind = 1619
	kindVerifyShard   Kind = 1620
)

var (
	_ = register[WriteShard]()
	_ = register[SealShard]()
	_ = register[ReadShard]()
	_ = register[ShardData]()
	_ = register[DescribeShard]()
	_ = register[ShardInfo]()
	_ = register[CheckShard]()
	_ = register[VerifyShard]()
	_ = register[ListShards]()
	_ = register[ShardList]()
	_ = register[ChangeShards]()
)

// StripeListMax is the most stripes in one ShardList or ChangeShards.
const StripeListMax = 8192

// ShardAddr names one shard on one disk.
type ShardAddr struct {
	Disk     ashlar.DiskID
	Stripe   StripeID
	Position uint8
}

// Fields codes a.
func (a *ShardAddr) Fields(c *Codec) {
	U32(c, &a.Disk)
	CodeStripeID(c, &a.Stripe)
	U8(c, &a.Position)
}

// WriteShard appends whole pages to a new shard. Offset 0 starts the shard. Answer: Empty.
type WriteShard struct {
	ShardAddr
	Off  uint32
	Data []byte // payload
}

// Kind implements Message.
func (*WriteShard) Kind() Kind { return kindWriteShard }

// Fields implements Message.
func (m *WriteShard) Fields(c *Codec) {
	m.ShardAddr.Fields(c)
	U32(c, &m.Off)
}

// Payload implements Payloader.
func (m *WriteShard) Payload() []byte { return m.Data }

// PayloadBuffer implements Payloader.
func (m *WriteShard) PayloadBuffer(n int) []byte { return grow(&m.Data, n) }

// SealShard verifies a written shard and makes it durable. It fails with WrongEpoch unless the disk is a complete
// member of the set in exactly that epoch. Answer: Empty.
type SealShard struct {
	ShardAddr
	Epoch ashlar.Epoch // of the set
	Info  ShardInfo
}

// Kind implements Message.
func (*SealShard) Kind() Kind { return kindSealShard }

// Fields implements Message.
func (m *SealShard) Fields(c *Codec) {
	m.ShardAddr.Fields(c)
	U64(c, &m.Epoch)
	m.Info.Fields(c)
}

// ReadShard asks for whole pages of a live or retired shard. Answer: ShardData.
type ReadShard struct {
	ShardAddr
	Off, Len uint32
	Repair   bool // no client waits for the data
}

// Kind implements Message.
func (*ReadShard) Kind() Kind { return kindReadShard }

// Fields implements Message.
func (m *ReadShard) Fields(c *Codec) {
	m.ShardAddr.Fields(c)
	U32(c, &m.Off)
	U32(c, &m.Len)
	Bool(c, &m.Repair)
}

// ShardData carries pages of a shard. The payload is received into Data if that is large enough.
type ShardData struct {
	Sums []uint32 // the stored checksum of each page
	Bad  []uint32 // the damaged pages in ascending order, counted from the first page of Data
	Data []byte   // payload
}

// Kind implements Message.
func (*ShardData) Kind() Kind { return kindShardData }

// Fields implements Message.
func (m *ShardData) Fields(c *Codec) {
	U32s(c, &m.Sums, SumsMax)
	U32s(c, &m.Bad, SumsMax)
}

// Payload implements Payloader.
func (m *ShardData) Payload() []byte { return m.Data }

// PayloadBuffer implements Payloader.
func (m *ShardData) PayloadBuffer(n int) []byte { return grow(&m.Data, n) }

// DescribeShard asks for the header and layout of a shard. It fails with Corrupt if they are damaged.
// Answer: ShardInfo.
type DescribeShard struct{ ShardAddr }

// Kind implements Message.
func (*DescribeShard) Kind() Kind { return kindDescribeShard }

// ShardInfo describes a stripe. Each of its shards stores a copy.
type ShardInfo struct {
	// The chunk as it was encoded. It may have moved to another layer since.
	Chunk     ChunkKey
	ChunkSize uint32
	End       uint32 // of the chunk's data
	Origin    Origin

	Hashes [][sha256.Size]byte // of each shard's data, by position
	Layout []byte              // as in StripeRef
}

// Kind implements Message.
func (*ShardInfo) Kind() Kind { return kindShardInfo }

// Fields implements Message. Shard files store this encoding.
func (m *ShardInfo) Fields(c *Codec) {
	CodeChunkKey(c, &m.Chunk)
	U32(c, &m.ChunkSize)
	U32(c, &m.End)
	m.Origin.fields(c)
	List(c, &m.Hashes, ShardsMax, func(c *Codec, h *[sha256.Size]byte) { Fixed(c, h[:]) })
	Blob(c, &m.Layout, LayoutMax)
}

// CheckShard fails with NotExist unless the shard is live and not partial. A member that lacks the shard then
// compares its list with those of the other holders. Answer: Empty.
type CheckShard struct{ ShardAddr }

// Kind implements Message.
func (*CheckShard) Kind() Kind { return kindCheckShard }

// VerifyShard has a disk read a whole shard, which may be retired. It fails with NotExist or Corrupt, and the
// disk then rebuilds the shard if it is the member. A partial shard counts as intact. Answer: Empty.
type VerifyShard struct{ ShardAddr }

// Kind implements Message.
func (*VerifyShard) Kind() Kind { return kindVerifyShard }

// ListShards asks for the next shards of a disk, in the order of their stripes. Answer: ShardList.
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

// Kind implements Message.
func (*ListShards) Kind() Kind { return kindListShards }

// Fields implements Message.
func (m *ListShards) Fields(c *Codec) {
	U32(c, &m.Disk)
	U64(c, &m.Set)
	U64(c, &m.Epoch)
	U32(c, &m.Pool)
	U32(c, &m.Group)
	CodeStripeID(c, &m.After)
	U32(c, &m.Limit)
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
type ShardList struct {
	Shards       []ShardEntry
	More         bool
	ShortOfSpace bool // less than 15 % of the disk is free
}

// Kind implements Message.
func (*ShardList) Kind() Kind { return kindShardList }

// Fields implements Message.
func (m *ShardList) Fields(c *Codec) {
	List(c, &m.Shards, StripeListMax*ShardsMax, func(c *Codec, e *ShardEntry) {
		CodeStripeID(c, &e.Stripe)
		U8(c, &e.Position)
		Bool(c, &e.Partial)
		I64(c, &e.RetiredAt)
	})
	Bool(c, &m.More)
	Bool(c, &m.ShortOfSpace)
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
type ChangeShards struct {
	Disk    ashlar.DiskID
	Action  ShardAction
	Stripes []StripeID
}

// Kind implements Message.
func (*ChangeShards) Kind() Kind { return kindChangeShards }

// Fields implements Message.
func (m *ChangeShards) Fields(c *Codec) {
	U32(c, &m.Disk)
	U8(c, &m.Action)
	List(c, &m.Stripes, StripeListMax, CodeStripeID)
}
