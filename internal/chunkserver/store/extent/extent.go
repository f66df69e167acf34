// Package extent defines the ranges of which a layer consists, their encoding, and the operations on
// sorted lists of them. It keeps no state.
package extent

import (
	"cmp"

	"github.com/ashlarfs/ashlar"
)

const (
	// BlockSize is the unit of stored data and of checksums, in bytes.
	BlockSize = ashlar.BlockSize
	// DataMax is the length of the longest extent that has data, in bytes.
	DataMax = ashlar.IOMax
	// Endless is the position after the last possible chunk.
	Endless = ashlar.ChunkSizeMax << 32
)

// Position returns the position in a layer of an offset in a chunk.
func Position(chunk, offset uint32) uint64 { return uint64(chunk)*ashlar.ChunkSizeMax + uint64(offset) }

// Chunk returns the chunk that contains a position.
func Chunk(position uint64) uint32 { return uint32(position / ashlar.ChunkSizeMax) }

// RoundUp returns the first block boundary at or after a position.
func RoundUp(position uint64) uint64 { return RoundDown(position + BlockSize - 1) }

// RoundDown returns the start of the block that contains a position.
func RoundDown(position uint64) uint64 { return position &^ (BlockSize - 1) }

// Version identifies the operation that wrote an extent or changed a layer.
type Version struct {
	Epoch ashlar.Epoch
	// Nonce is drawn by the primary at each takeover, because rolled-back masters can repeat an epoch.
	Nonce uint64
	Op    uint64
}

// Compare orders versions by epoch, nonce and operation.
func (v Version) Compare(w Version) int {
	return cmp.Or(cmp.Compare(v.Epoch, w.Epoch), cmp.Compare(v.Nonce, w.Nonce), cmp.Compare(v.Op, w.Op))
}

// ImportedFrom returns the version of the extents that a layer had in a release up to 0.15.0.
func ImportedFrom(layer ashlar.LayerID) Version { return Version{Op: uint64(layer)} }

// Imported reports whether ImportedFrom has returned the version. It can have different bytes on two disks
// until they have been compared.
func (v Version) Imported() bool { return v.Epoch == 0 && v.Nonce == 0 && v.Op != 0 }

// Kind says what an extent contains. The values are stored.
type Kind uint8

const (
	// Data is bytes on this disk.
	Data Kind = iota
	// Zero reads as zeros, and hides the lower layers.
	Zero
	// Cold is bytes in a stripe. Their checksums stay on this disk.
	Cold
	// Missing is a version whose bytes this disk lacks. It can have damaged or older bytes, for a salvage.
	Missing
	// Erased removes the extents in its range, so the lower layers show. The index never contains it.
	Erased
)

// Extent is a range of a layer that one operation wrote.
//
// An extent with checksums starts at a block boundary, and has whole blocks. It ends inside its last
// block only if a Zero extent follows.
type Extent struct {
	Start, End uint64
	Version    Version
	// Time is when the extent was written, in seconds since 1970.
	Time uint32
	// Pad is the number of zeros at the end that only complete the last block.
	Pad  uint16
	Kind Kind

	// Segment has the blocks, and the checksums that Ref locates. It is 0 while the blocks are in the journal.
	Segment uint64
	// Offset locates the first block in the segment's data or in the journal, in bytes.
	Offset uint64
	// Stripe names the stripe of a Cold extent.
	Stripe string

	// Sums has the checksums, unless Ref locates them.
	Sums Sums
	Ref  Ref
}

// Ref locates checksums in a segment. The zero value locates nothing.
type Ref struct {
	Hash   uint64 // of the whole list
	Offset uint32 // of the whole list, in bytes, or in an adopted file the number of its first block
	Blocks uint16 // in the whole list
	Skip   uint16 // the blocks before the extent's first
}

// HasSums reports whether the extent has blocks, on this disk or in a stripe.
func (e *Extent) HasSums() bool { return len(e.Sums) > 0 || e.Ref.Blocks > 0 }

// Local reports whether the extent has blocks on this disk.
func (e *Extent) Local() bool { return e.Kind != Cold && e.HasSums() }

// InJournal reports whether the extent's blocks are only in the journal.
func (e *Extent) InJournal() bool { return e.Segment == 0 && e.Local() }

// Size returns the length of the extent, rounded to whole blocks.
func (e *Extent) Size() uint64 { return RoundUp(e.End) - RoundDown(e.Start) }

// Blocks returns the number of blocks that the extent touches.
func (e *Extent) Blocks() int { return int(e.Size() / BlockSize) }

// Continues reports whether the extent's blocks directly follow those of another in a segment.
func (e *Extent) Continues(previous *Extent) bool {
	return e.Segment == previous.Segment && e.Offset == previous.Offset+previous.Size()
}

// Slice returns the part of the extent within [lo, hi). They must overlap.
func (e *Extent) Slice(lo, hi uint64) Extent {
	s := *e
	s.Start, s.End = max(e.Start, lo), min(e.End, hi)
	s.Pad -= uint16(min(uint64(e.Pad), e.End-s.End))
	if !e.HasSums() {
		return s
	}
	skip := int((s.Start - e.Start) / BlockSize)
	if e.Kind != Cold {
		s.Offset += uint64(skip) * BlockSize
	}
	if len(e.Sums) > 0 {
		s.Sums = e.Sums.Slice(skip, s.Blocks())
	} else {
		s.Ref.Skip += uint16(skip)
	}
	return s
}
