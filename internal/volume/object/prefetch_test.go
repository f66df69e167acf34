package object

import (
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
)

func TestAStreamPrefetchesEachLargeChunkOnce(t *testing.T) {
	const large = ashlar.ChunkSizeFile
	for _, c := range []struct {
		unit uint32
		read uint64
		want []uint64
	}{
		{large, 1 << 20, []uint64{large, 2 * large}},
		{large, 300 << 10, []uint64{large, 2 * large}},
		{large, 4 << 10, nil},
		{4 << 20, 1 << 20, nil},
	} {
		l := ashlar.Layout{ChunkSize: large, Segments: []ashlar.Segment{{StripeUnit: c.unit, Groups: []ashlar.PGID{1, 2}}}}
		var got []uint64
		for off := uint64(0); off < 2*large; off += c.read {
			if next, ok := prefetchOffset(&l, off, c.read); ok {
				got = append(got, next)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("stripe unit %d, reads of %d bytes: prefetched %v, want %v", c.unit, c.read, got, c.want)
		}
	}
}
