package wire

// These messages keep the replicas' references to stripes, since 0.15.0. See docs/internals/protocol/tier.md.

const (
	// ChunkStripesMax is the most chunks in a ChunkStripes.
	ChunkStripesMax = 1024
	// StripeIDsMax is the most stripes in a FindUnusedStripes.
	StripeIDsMax = 1 << 16
)

// ColdBlocks names the blocks of a chunk whose bytes are in a stripe.
type ColdBlocks struct {
	Ref          StripeRef
	Masks        []uint16      `wire:"ashlar.ChunkSizeMax/ashlar.RegionSize"` // by region, a bit for each block
	Fingerprints []Fingerprint `wire:"ashlar.ChunkSizeMax/ashlar.BlockSize"`  // of these blocks, in order
	// Verified says that the shards were just read back. Otherwise a replica first reads the blocks that it would free.
	Verified bool
}

// ReleaseBlocks has an in-sync replica free the blocks that a stripe has. Without a stripe, the replica ends the
// chunk's reference. It refuses with Conflict if its blocks differ. Answer: Empty.
//
//wire:message 1640
type ReleaseBlocks struct {
	Attempt
	Chunk ChunkKey
	ColdBlocks
}

// RecallChunk has an in-sync replica copy a chunk's cold blocks back to its disk. Answer: Empty.
//
//wire:message 1646
type RecallChunk struct {
	Attempt
	Chunk ChunkKey
}

// StoreColdBlocks is a StoreBlocks of a resynchronization in which some blocks have the flag BlockCold. The replica
// refuses with Conflict if its chunk needs another stripe. Answer: Empty.
//
//wire:message 1641
type StoreColdBlocks struct {
	StoreBlocks
	Ref StripeRef
}

// ListChunkStripes asks an in-sync replica for its chunks from a key on. Answer: ChunkStripes.
//
//wire:message 1642
type ListChunkStripes struct {
	Attempt
	From ChunkKey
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
//
//wire:message 1643
type ChunkStripes struct {
	Chunks []ChunkStripe `wire:"ChunkStripesMax"`
}

// FindUnusedStripes asks an in-sync replica which of some stripes it does not reference. Answer: UnusedStripes.
//
//wire:message 1644
type FindUnusedStripes struct {
	Attempt
	Stripes []StripeID `wire:"StripeIDsMax"`
}

// UnusedStripes lists the stripes that a replica does not reference, even after a power loss.
//
//wire:message 1645
type UnusedStripes struct {
	Stripes []StripeID `wire:"StripeIDsMax"`
}
