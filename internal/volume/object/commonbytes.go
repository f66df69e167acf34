package object

import (
	"math"

	"github.com/ashlarfs/ashlar"
)

// CommonBytes returns the offset from which two layouts may place data differently.
func CommonBytes(a, b *ashlar.Layout) uint64 {
	if a.ChunkSize != b.ChunkSize {
		return 0
	}
	n := 0
	for n < len(a.Segments) && n < len(b.Segments) && a.Segments[n].Equal(b.Segments[n]) {
		n++
	}
	common := uint64(math.MaxUint64)
	for _, l := range []*ashlar.Layout{a, b} {
		if n < len(l.Segments) {
			common = min(common, uint64(l.Segments[n].First)*uint64(l.ChunkSize))
		}
	}
	return common
}
