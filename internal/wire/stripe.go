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
