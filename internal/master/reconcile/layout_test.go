package reconcile

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestARebuiltLayoutKeepsOldSegmentsAndHasNoGaps(t *testing.T) {
	const unit = chunkSize / 4
	r := &Run{groups: map[ashlar.PGID]*placement.GroupSource{9: {Pool: new(placement.Pool)}}}
	old := ashlar.Layout{ChunkSize: chunkSize, Limit: 9, Segments: []ashlar.Segment{
		{StripeUnit: chunkSize, Groups: []ashlar.PGID{1}},
		{First: 1, StripeUnit: unit, Groups: []ashlar.PGID{2, 3}},
		{First: 5, StripeUnit: unit, Groups: []ashlar.PGID{4, 5}},
	}}
	// The file has grown since the backup. No chunk describes its segment from chunk 9 to 12.
	c := chunk{group: 9}
	c.Index, c.Size, c.Origin = 12, chunkSize, wire.Origin{First: 12, Width: 2, Unit: unit}
	l := r.layoutOf([]chunk{c}, old, []ashlar.PGID{9})
	if !locates(&l, &c) {
		t.Errorf("%+v does not find the new chunk", l)
	}
	for off := uint64(0); off < 14*chunkSize; off += unit {
		got, err := l.Locate(off, 1)
		if want, beyond := old.Locate(off, 1); err != nil || beyond == nil && got != want {
			t.Fatalf("offset %d is at %+v, and was at %+v: %v", off, got, want, err)
		}
	}
}
