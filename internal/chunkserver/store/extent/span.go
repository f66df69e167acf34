package extent

import (
	"fmt"

	"github.com/ashlarfs/ashlar"
)

// Span is the range [Start, End) of a layer.
type Span struct {
	Layer      ashlar.LayerID
	Start, End uint64
}

// Whole returns the span of all positions of a layer.
func Whole(layer ashlar.LayerID) Span { return Span{Layer: layer, End: Endless} }

// Block is one version of a block. Within a group, its position and version identify its bytes.
type Block struct {
	// Layer is where to look first. A merge can have moved the block to another layer of its Family.
	Layer, Family ashlar.LayerID
	Position      uint64
	Version       Version
	// Since is an epoch of the old release after which an imported block has not changed, or 0.
	Since ashlar.Epoch
	// Hash is the XXH3-64 or the fingerprint of the bytes, or 0 if it is not known.
	Hash uint64
	// Data is the block as it was written, even if zeros have cut it since. It is nil until it has been found.
	Data []byte
	// Hole says that Data is zeros that no disk needs to store.
	Hole bool
	// Unreachable says that a disk has the block in a stripe, which it cannot read now.
	Unreachable bool
}

// Move passes whole blocks to another layer, as far as they have a version.
type Move struct {
	Span
	Version Version
	To      ashlar.LayerID
}

// Release says that a stripe has the blocks of a layer's extents. Only their versions and their ranges
// matter, which must be whole blocks.
type Release struct {
	Layer   ashlar.LayerID
	Stripe  string
	Extents List
}

// CheckReleases fails unless each release has a stripe, another layer, and whole blocks in ascending order.
func CheckReleases(releases []Release) error {
	named := map[ashlar.LayerID]bool{}
	for _, r := range releases {
		valid := !named[r.Layer] && r.Stripe != ""
		for i, e := range r.Extents {
			valid = valid && WithinChunk(e.Start, e.End) && e.Start >= r.Extents[:i].End()
		}
		if named[r.Layer] = true; !valid {
			return fmt.Errorf("%w: cannot release blocks of layer %d: it is named twice or without a stripe, or its extents are not whole blocks in ascending order", ashlar.Invalid, r.Layer)
		}
	}
	return nil
}

// WithinChunk reports whether [start, end) is whole blocks of one chunk.
func WithinChunk(start, end uint64) bool {
	return start < end && end <= Endless && (start|end)%BlockSize == 0 && Chunk(start) == Chunk(end-1)
}
