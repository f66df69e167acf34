package wire

import "github.com/ashlarfs/ashlar"

const (
	kindChunkDigests      Kind = 120
	kindChunkDigestsReply Kind = 121
	kindChunkKeys         Kind = 122
	kindChunkKeysReply    Kind = 123
	kindFetchIntact       Kind = 124
)

var (
	_ = register[ChunkDigests]()
	_ = register[ChunkDigestsReply]()
	_ = register[ChunkKeys]()
	_ = register[ChunkKeysReply]()
	_ = register[FetchIntact]()
)

// DigestsMax is the most chunks in one ChunkDigests.
const DigestsMax = 128

// ChunkDigests asks a syncing member for a checksum of the block checksums of each chunk.
// Answer: ChunkDigestsReply.
type ChunkDigests struct {
	Disk   ashlar.DiskID
	Group  ashlar.PGID
	Epoch  ashlar.Epoch
	Chunks []ChunkKey
}

// Kind implements Message.
func (*ChunkDigests) Kind() Kind { return kindChunkDigests }

// Fields implements Message.
func (m *ChunkDigests) Fields(c *Codec) {
	U32(c, &m.Disk)
	U32(c, &m.Group)
	U64(c, &m.Epoch)
	List(c, &m.Chunks, DigestsMax, CodeChunkKey)
}

// ChunkDigest describes the content of a chunk. Sum is valid unless a record is Damaged.
type ChunkDigest struct {
	Sum     uint32
	Damaged bool
}

// ChunkDigestsReply has a digest for each chunk of the request. Unverified says that the member
// may lack writes of its last in-sync epoch, so that its chunks must be compared.
type ChunkDigestsReply struct {
	Unverified bool
	Digests    []ChunkDigest
}

// Kind implements Message.
func (*ChunkDigestsReply) Kind() Kind { return kindChunkDigestsReply }

// Fields implements Message.
func (m *ChunkDigestsReply) Fields(c *Codec) {
	Bool(c, &m.Unverified)
	List(c, &m.Digests, DigestsMax, func(c *Codec, d *ChunkDigest) {
		U32(c, &d.Sum)
		Bool(c, &d.Damaged)
	})
}

// ChunkKeys asks a member which chunks of a group it has, from a key on. Answer: ChunkKeysReply.
// Since 0.14.0, Epoch 0 asks a replaced replica.
type ChunkKeys struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Epoch ashlar.Epoch
	From  ChunkKey
}

// Kind implements Message.
func (*ChunkKeys) Kind() Kind { return kindChunkKeys }

// Fields implements Message.
func (m *ChunkKeys) Fields(c *Codec) {
	U32(c, &m.Disk)
	U32(c, &m.Group)
	U64(c, &m.Epoch)
	CodeChunkKey(c, &m.From)
}

// ChunkKeysReply lists the next chunks in order of layer and index. An empty list is the end.
type ChunkKeysReply struct {
	Chunks []ChunkKey
}

// Kind implements Message.
func (*ChunkKeysReply) Kind() Kind { return kindChunkKeysReply }

// Fields implements Message.
func (m *ChunkKeysReply) Fields(c *Codec) { List(c, &m.Chunks, ChunkListMax, CodeChunkKey) }

// FetchIntact is a Fetch that a member also refuses, as Stale, if a power loss may have undone
// writes to its chunk. Answer: FetchReply.
type FetchIntact struct{ Fetch }

// Kind implements Message.
func (*FetchIntact) Kind() Kind { return kindFetchIntact }
