package wire

import (
	"cmp"
	"fmt"

	"github.com/ashlarfs/ashlar"
)

// This file names stripes, the erasure-coded copies of idle chunks. See docs/internals/protocol/tier.md.

const (
	// ShardsMax is the most shards of a stripe.
	ShardsMax = 10
	// LayoutMax is the largest StripeRef.Layout, in bytes.
	LayoutMax = 4 * ashlar.ChunkSizeMax / ashlar.RegionSize
)

// Code is a Reed-Solomon code. Any Data of its shards restore a stripe.
type Code struct{ Data, Parity uint8 }

// Shards returns the number of shards of a stripe.
func (c Code) Shards() int { return int(c.Data) + int(c.Parity) }

// Valid reports whether this release can decode stripes with the code.
func (c Code) Valid() bool { return c.Data > 0 && c.Parity > 0 && c.Shards() <= ShardsMax }

// String returns the code as an administrator types it, for example "4+2".
func (c Code) String() string { return fmt.Sprintf("%d+%d", c.Data, c.Parity) }

// ShardSetID names a shard set. It is random and never 0, so restored metadata does not reuse one.
type ShardSetID uint64

// StripeID names a stripe, and has all that is needed to find its shards. The zero value names none.
type StripeID struct {
	Set   ShardSetID
	Group ashlar.PGID
	Epoch ashlar.Epoch // of the group when its primary encoded the stripe
	Nonce uint64       // random
	Code  Code
	// ShardSize is the data of each shard in bytes, a multiple of the block size.
	ShardSize uint32
}

// IsZero reports whether id names no stripe.
func (id StripeID) IsZero() bool { return id.Set == 0 }

// StoredBytes returns the data of all shards together.
func (id StripeID) StoredBytes() uint64 { return uint64(id.ShardSize) * uint64(id.Code.Shards()) }

// Compare orders stripes by set, group, epoch and nonce.
func (id StripeID) Compare(o StripeID) int {
	return cmp.Or(cmp.Compare(id.Set, o.Set), cmp.Compare(id.Group, o.Group), cmp.Compare(id.Epoch, o.Epoch), cmp.Compare(id.Nonce, o.Nonce))
}

// String names the stripe in messages.
func (id StripeID) String() string {
	return fmt.Sprintf("stripe %x.%016x of pg %d in shard set %016x", uint64(id.Epoch), id.Nonce, id.Group, uint64(id.Set))
}

// StripeRef is a chunk's reference to a stripe.
type StripeRef struct {
	ID StripeID
	// Layout locates the chunk's blocks in the stripe (package stripe). If it is empty, a reader gets it from a shard.
	Layout []byte `wire:"LayoutMax"`
}

// These messages keep the replicas' references to stripes. See docs/internals/protocol/tier.md.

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

// These messages find the files that depend on unavailable shard sets.

// ColdLayersMax is the most layers in one ColdLayers.
const ColdLayersMax = 4096

// ListColdLayers asks a group's primary for the layers with chunks that reference a stripe of some shard sets.
// Only the leader sends it. Answer: ColdLayers.
//
//wire:message 1630
type ListColdLayers struct {
	Group ashlar.PGID
	Epoch ashlar.Epoch
	Sets  []ShardSetID   `wire:"ShardSetsMax"` // in ascending order
	After ashlar.LayerID // the last layer of the previous page, or 0
}

// ColdLayers is a page of layers, in ascending order.
//
//wire:message 1631
type ColdLayers struct {
	Layers []ashlar.LayerID `wire:"ColdLayersMax"`
	// More says that further layers may follow. Layers must then not be empty.
	More bool
}

// ListUnavailable asks for a page of the files that use one of Groups, or have data in an unavailable shard set.
// Answer: AffectedPage.
//
//wire:message 1632
type ListUnavailable struct {
	Groups []ashlar.PGID `wire:"lossGroupsMax"`
	Cursor []byte        `wire:"ScanCursorMax"` // Next of the previous page
}
