// Package stripe converts the data blocks of a chunk into erasure-coded shards, and locates blocks in them.
// It uses no disk, clock or goroutine. docs/internals/format/shard.md specifies the format.
//
// Each region of the chunk becomes one frame. The concatenated frames are the stream, which is
// interleaved over the data shards:
//
//	         shard 0   shard 1   parity
//	row 0  | unit 0  | unit 1  | P(0,1) |
//	row 1  | unit 2  | unit 3  | P(2,3) |
package stripe

import (
	"iter"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// PageSize is the unit in which shards are read, verified and decoded.
	PageSize = ashlar.BlockSize
	// UnitSize is the share of one shard in a row. The last row also takes the remainder of the shard.
	UnitSize = 256 << 10
)

// Valid reports whether this release can have encoded a stripe with that ID.
func Valid(id wire.StripeID) bool {
	return !id.IsZero() && id.Code.Valid() && id.ShardSize > 0 && id.ShardSize%PageSize == 0 && id.ShardSize <= ashlar.ChunkSizeMax
}

// Geometry maps the stream of a stripe to its data shards.
type Geometry struct{ dataShards, shardSize int }

// GeometryOf returns the geometry of a valid stripe.
func GeometryOf(id wire.StripeID) Geometry { return Geometry{int(id.Code.Data), int(id.ShardSize)} }

// Size returns the length of the stream, including its padding.
func (g Geometry) Size() int { return g.dataShards * g.shardSize }

func (g Geometry) rows() int { return max(1, g.shardSize/UnitSize) }

// unit returns the share of one shard in a row.
func (g Geometry) unit(row int) int {
	if row == g.rows()-1 {
		return g.shardSize - row*UnitSize
	}
	return UnitSize
}

// Extent is a range of one shard. It never crosses a multiple of UnitSize.
type Extent struct{ Position, Off, Len int }

// Extents returns the locations of n bytes of the stream in stream order. The range must be within Size.
func (g Geometry) Extents(off, n int) iter.Seq[Extent] {
	return func(yield func(Extent) bool) {
		for at, end := off, off+n; at < end; {
			row := min(at/(g.dataShards*UnitSize), g.rows()-1)
			inRow, unit := at-row*g.dataShards*UnitSize, g.unit(row)
			inUnit := inRow % unit
			e := Extent{Position: inRow / unit, Off: row*UnitSize + inUnit, Len: min(end-at, unit-inUnit, UnitSize-inUnit%UnitSize)}
			if !yield(e) {
				return
			}
			at += e.Len
		}
	}
}

func roundUp(n, to int) int { return (n + to - 1) / to * to }
