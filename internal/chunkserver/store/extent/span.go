package extent

import "github.com/ashlarfs/ashlar"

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
	// Hash is the XXH3-64 of the bytes, or 0 if it is not known.
	Hash uint64
	// Data is the block as it was written, even if zeros have cut it since. It is nil until it has been found.
	Data []byte
}

// Move passes whole blocks to another layer, as far as they have a version.
type Move struct {
	Span
	Version Version
	To      ashlar.LayerID
}
