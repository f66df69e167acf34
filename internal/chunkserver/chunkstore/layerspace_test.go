package chunkstore_test

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func writeBlocks(d *chunkstore.Disk, l ashlar.LayerID, index, first, n uint32) error {
	return chunkstoretest.Write(d, chunkstore.Key{Group: 1, Layer: l, Index: index}, first*block, bytes.Repeat([]byte{1}, int(n*block)), 1)
}

func measureSpace(t *testing.T, d *chunkstore.Disk, layers ...wire.MeasuredLayer) *wire.LayerSpaces {
	t.Helper()
	got, err := chunkstore.MeasureSpace(t.Context(), d, 1, layers, time.Hour)
	check(t, err)
	return got
}

func TestSpaceCountsTheBlocksThatUpperLayersOverwriteDiscardOrTruncate(t *testing.T) {
	d := chunkstoretest.Place{FS: vfs.NewMem(), Dir: "/disk"}.Format(t)
	const base, middle, top = 10, 20, 30
	check(t, writeBlocks(d, base, 0, 0, 20), writeBlocks(d, base, 1, 100, 7), writeBlocks(d, base, 5, 0, 4),
		d.Freeze(1, base, 2, []ashlar.LayerID{middle}),
		writeBlocks(d, middle, 0, 18, 5), // overwrites 2 blocks
		d.Freeze(1, middle, 2, []ashlar.LayerID{top}),
		writeBlocks(d, top, 0, 17, 2), // overwrites 1 block of middle, and 1 more of base
		chunkstoretest.WriteZero(d, chunkstore.Key{Group: 1, Layer: top, Index: 1}, 96*block, 7*block, 1), // discards 3
		d.Cut(1, top, 4, nil, 1, chunkstore.NoTimeLimit))                                                  // truncates 4
	chain := []wire.MeasuredLayer{{Layer: top}, {Layer: middle, Span: 1, Sample: 8}, {Layer: base, Span: 1, Sample: 8}}
	want := []wire.LayerSpace{{Stored: 2 * block}, {Stored: 5 * block, Hidden: block, Replaced: block}, {Stored: 31 * block, Hidden: 10 * block, Replaced: 2 * block}}
	if got := measureSpace(t, d, chain...); !slices.Equal(got.List, want) || got.Sampled {
		t.Errorf("got %+v, want %+v", got, want)
	}
	chain[2].Span = 2
	if got := measureSpace(t, d, chain...).List[2]; got.Replaced != 10*block {
		t.Errorf("with both upper layers: %+v", got)
	}
	if got, err := chunkstore.MeasureSpace(t.Context(), d, 1, slices.Repeat(chain, 2), 0); err != nil || len(got.List) != len(chain) {
		t.Errorf("without time, the reply is not exactly one chain: %+v, %v", got, err)
	}
}

func TestSpaceIsFoundForLayersInAnyOrderAndExtrapolatedFromASample(t *testing.T) {
	d := chunkstoretest.Place{FS: vfs.NewMem(), Dir: "/disk"}.Format(t)
	const chunks = 200 // more than a page of the catalog
	for i := range uint32(chunks) {
		check(t, writeBlocks(d, 10, i, 0, 3))
	}
	check(t, d.Freeze(1, 10, 2, []ashlar.LayerID{20}), writeBlocks(d, 5, 0, 9, 1))
	for i := range uint32(chunks) {
		check(t, writeBlocks(d, 20, i, 2, 2))
	}
	got := measureSpace(t, d, wire.MeasuredLayer{Layer: 99}, wire.MeasuredLayer{Layer: 20}, wire.MeasuredLayer{Layer: 10, Span: 1, Sample: 4},
		wire.MeasuredLayer{Layer: 5}, wire.MeasuredLayer{Layer: 7}, wire.MeasuredLayer{Layer: 10})
	want := []wire.LayerSpace{
		{}, {Stored: 2 * chunks * block}, {Stored: 3 * chunks * block, Hidden: chunks * block, Replaced: chunks * block},
		{Stored: block}, {}, {Stored: 3 * chunks * block},
	}
	if !slices.Equal(got.List, want) || !got.Sampled {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
