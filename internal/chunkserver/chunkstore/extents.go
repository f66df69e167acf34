package chunkstore

import (
	"github.com/ashlarfs/ashlar"
)

// extentSize is the unit in which dirty marks name the data of a chunk.
const extentSize = 4 << 20

// extents is a set of the extents of one chunk, with a bit for each.
type extents uint64

const allExtents extents = 1<<(ashlar.ChunkSizeMax/extentSize) - 1

// extentsOf returns the extents that overlap [off, off+n).
func extentsOf(off, n uint32) extents {
	if n == 0 {
		return 0
	}
	end := (uint64(off) + uint64(n) + extentSize - 1) / extentSize
	return (extents(1)<<end - extents(1)<<(off/extentSize)) & allExtents
}

func (x extents) contains(y extents) bool { return y&^x == 0 }

// ranges returns the byte ranges of the extents, in order.
func (x extents) ranges() (out []Region) {
	for off := uint32(0); x != 0; off, x = off+extentSize, x>>1 {
		if x&1 != 0 {
			out = addRegion(out, off, extentSize)
		}
	}
	return out
}
