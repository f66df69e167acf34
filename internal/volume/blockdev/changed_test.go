package blockdev

import (
	"context"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/object"
)

// firstBlocks reports the first block of each range that it is asked about.
type firstBlocks struct{ embeddedData }

type embeddedData = Data

func (firstBlocks) Data(_ context.Context, _ *object.Ref, off, _ uint64) ([][2]uint64, error) {
	return [][2]uint64{{off, off + ashlar.BlockSize}}, nil
}

func (f firstBlocks) Changed(ctx context.Context, ref, _ *object.Ref, off, n uint64) ([][2]uint64, error) {
	return f.Data(ctx, ref, off, n)
}

func TestDataThatTwoLayoutsPlaceDifferentlyCountsAsChanged(t *testing.T) {
	const chunk, block = ashlar.ChunkSizeImage, ashlar.BlockSize
	var ref, than object.Ref
	than.Layout = ashlar.Layout{ChunkSize: chunk, Segments: []ashlar.Segment{{Groups: []ashlar.PGID{1}}}}
	ref.Layout = ashlar.Layout{ChunkSize: chunk, Segments: []ashlar.Segment{than.Layout.Segments[0], {First: 2, Groups: []ashlar.PGID{2}}}}
	d := &Device{o: Options{Data: firstBlocks{}}}
	for thanSize, want := range map[uint64][][2]uint64{
		chunk:     {{0, block}, {2 * chunk, 2*chunk + block}},
		3 * chunk: {{0, block}, {2 * chunk, 3*chunk + block}},
	} {
		if got, err := d.changed(t.Context(), &ref, &than, thanSize, 0, 5*chunk); err != nil || !slices.Equal(got, want) {
			t.Errorf("compared with %d bytes: %v, want %v: %v", thanSize, got, want, err)
		}
	}
}
