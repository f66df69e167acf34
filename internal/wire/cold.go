package wire

import "github.com/ashlarfs/ashlar"

// These messages keep the replicas' references to stripes, since 0.15.0. See docs/internals/protocol/tier.md.
const (
	kindReleaseBlocks     Kind = 1640
	kindStoreColdBlocks   Kind = 1641
	kindListChunkStripes  Kind = 1642
	kindChunkStripes      Kind = 1643
	kindFindUnusedStripes Kind = 1644
	kindUnusedStripes     Kind = 1645
	kindRecallChunk       Kind = 1646
)

var (
	_ = register[ReleaseBlocks]()
	_ = register[StoreColdBlocks]()
	_ = register[ListChunkStripes]()
	_ = register[ChunkStripes]()
	_ = register[FindUnusedStripes]()
	_ = register[UnusedStripes]()
	_ = register[RecallChunk]()
)

const (
	// ChunkStripesMax is the most chunks in a ChunkStripes.
	ChunkStripesMax = 1024
	// StripeIDsMax is the most stripes in a FindUnusedStripes.
	StripeIDsMax = 1 << 16
)

// ColdBlocks names the blocks of a chunk whose bytes are in a stripe.
type ColdBlocks struct {
	Ref          StripeRef
	Masks        []uint16      // by region, a bit for each block
	Fingerprints []Fingerprint // of these blocks, in order
	// Verified says that the shards were just read back. Otherwise a replica first reads the blocks that it would free.
	Verified bool
}

// ReleaseBlocks has an in-sync replica free the blocks that a stripe has. Without a stripe, the replica ends the
// chunk's reference. It refuses with Conflict if its blocks differ. Answer: Empty.
type ReleaseBlocks struct {
	Attempt
	Chunk ChunkKey
	ColdBlocks
}

// Kind implements Message.
func (*ReleaseBlocks) Kind() Kind { return kindReleaseBlocks }

// Fields implements Message.
func (m *ReleaseBlocks) Fields(c *Codec) {
	m.Attempt.fields(c)
	CodeChunkKey(c, &m.Chunk)
	m.Ref.Fields(c)
	List(c, &m.Masks, ashlar.ChunkSizeMax/ashlar.RegionSize, U16[uint16])
	List(c, &m.Fingerprints, ashlar.ChunkSizeMax/ashlar.BlockSize, func(c *Codec, f *Fingerprint) {
		U32(c, &f.Sum)
		U16(c, &f.Hash)
	})
	Bool(c, &m.Verified)
}

// RecallChunk has an in-sync replica copy a chunk's cold blocks back to its disk. Answer: Empty.
type RecallChunk struct {
	Attempt
	Chunk ChunkKey
}

// Kind implements Message.
func (*RecallChunk) Kind() Kind { return kindRecallChunk }

// Fields implements Message.
func (m *RecallChunk) Fields(c *Codec) {
	m.Attempt.fields(c)
	CodeChunkKey(c, &m.Chunk)
}

// StoreColdBlocks is a StoreBlocks of a resynchronization in which some blocks have the flag BlockCold. The replica
// refuses with Conflict if its chunk needs another stripe. Answer: Empty.
type StoreColdBlocks struct {
	StoreBlocks
	Ref StripeRef
}

// Kind implements Message.
func (*StoreColdBlocks) Kind() Kind { return kindStoreColdBlocks }

// Fields implements Message.
func (m *StoreColdBlocks) Fields(c *Codec) {
	m.StoreBlocks.Fields(c)
	m.Ref.Fields(c)
}

// ListChunkStripes asks an in-sync replica for its chunks from a key on. Answer: ChunkStripes.
type ListChunkStripes struct {
	Attempt
	From ChunkKey
}

// Kind implements Message.
func (*ListChunkStripes) Kind() Kind { return kindListChunkStripes }

// Fields implements Message.
func (m *ListChunkStripes) Fields(c *Codec) {
	m.Attempt.fields(c)
	CodeChunkKey(c, &m.From)
}

// ChunkStripe describes a chunk's reference on one replica.
type ChunkStripe struct {
	Chunk      ChunkKey
	Stripe     StripeID // zero if there is none
	ColdBlocks uint32
	// Unfinished says that the replica needs another ReleaseBlocks.
	Unfinished bool
}

// ChunkStripes lists chunks in order. It has fewer than ChunkStripesMax only at the end of the group.
type ChunkStripes struct{ Chunks []ChunkStripe }

// Kind implements Message.
func (*ChunkStripes) Kind() Kind { return kindChunkStripes }

// Fields implements Message.
func (m *ChunkStripes) Fields(c *Codec) {
	List(c, &m.Chunks, ChunkStripesMax, func(c *Codec, s *ChunkStripe) {
		CodeChunkKey(c, &s.Chunk)
		CodeStripeID(c, &s.Stripe)
		U32(c, &s.ColdBlocks)
		Bool(c, &s.Unfinished)
	})
}

// FindUnusedStripes asks an in-sync replica which of some stripes it does not reference. Answer: UnusedStripes.
type FindUnusedStripes struct {
	Attempt
	Stripes []StripeID
}

// Kind implements Message.
func (*FindUnusedStripes) Kind() Kind { return kindFindUnusedStripes }

// Fields implements Message.
func (m *FindUnusedStripes) Fields(c *Codec) {
	m.Attempt.fields(c)
	List(c, &m.Stripes, StripeIDsMax, CodeStripeID)
}

// UnusedStripes lists the stripes that a replica does not reference, even after a power loss.
type UnusedStripes struct{ Stripes []StripeID }

// Kind implements Message.
func (*UnusedStripes) Kind() Kind { return kindUnusedStripes }

// Fields implements Message.
func (m *UnusedStripes) Fields(c *Codec) { List(c, &m.Stripes, StripeIDsMax, CodeStripeID) }
