package chunkstore_test

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Of two snapshots only what was written between them is told.
func TestOnlyWhatWasWrittenBetweenTwoLayersIsToldToDiffer(t *testing.T) {
	d := chunkstoretest.Place{FS: vfs.NewMem(), Dir: "/disk"}.Format(t)
	write := func(l ashlar.LayerID, chunk, off uint32) {
		t.Helper()
		if err := chunkstoretest.Write(d, chunkstore.Key{Group: 1, Layer: l, Index: chunk}, off, bytes.Repeat([]byte{1}, block), 1); err != nil {
			t.Fatal(err)
		}
	}
	freeze := func(l ashlar.LayerID, heads ...ashlar.LayerID) {
		t.Helper()
		if err := d.Freeze(1, l, 2, heads); err != nil {
			t.Fatal(err)
		}
	}
	for c := range uint32(3) {
		write(10, c, 0)
	}
	freeze(10, 20, 21) // 21 is the first snapshot
	write(20, 2, 3*block)
	write(20, 2, 4*block)
	freeze(20, 30, 31) // 31 is the second
	write(30, 1, 0)
	for _, x := range []struct {
		a, b  ashlar.LayerID
		chunk uint32
		want  []chunkstore.Region
		next  uint32
	}{
		{31, 21, 0, nil, 2}, {31, 21, 2, []chunkstore.Region{{Off: 3 * block, Len: 2 * block}}, 2},
		{21, 31, 1, nil, 2}, {30, 31, 1, []chunkstore.Region{{Off: 0, Len: block}}, 1}, {30, 21, 0, nil, 1},
	} {
		got, err := d.Changed(chunkstore.Key{Group: 1, Layer: x.a, Index: x.chunk}, x.b, 0, 16*block)
		if err != nil || !slices.Equal(got, x.want) {
			t.Errorf("chunk %d of %d and %d: %v, %v; want %v", x.chunk, x.a, x.b, got, err, x.want)
		}
		next, ok, err := d.NextChanged(1, x.a, x.b, 0)
		if err != nil || !ok || next != x.next {
			t.Errorf("%d and %d after chunk 0: %d, %v, %v; want %d", x.a, x.b, next, ok, err, x.next)
		}
	}
	if next, ok, err := d.NextChanged(1, 31, 21, 2); ok || err != nil {
		t.Errorf("after the last there is %d, %v", next, err)
	}
}

// Enlarging an image truncates it at its old size, which hides the layers of its earlier snapshots.
func TestATruncationBeforeTwoSnapshotsIsNoChangeBetweenThem(t *testing.T) {
	d := chunkstoretest.Place{FS: vfs.NewMem(), Dir: "/disk"}.Format(t)
	k := chunkstore.Key{Group: 1, Layer: 20, Index: 5}
	if err := errors.Join(
		d.SetStacks(1, []wire.Stacked{{Layer: 20, Parent: 10, Hidden: 2}}),
		chunkstoretest.Write(d, k, 0, bytes.Repeat([]byte{1}, block), 1),
		d.Freeze(1, 20, 2, []ashlar.LayerID{30, 31}),
	); err != nil {
		t.Fatal(err)
	}
	k.Layer = 30
	if got, err := d.Changed(k, 31, 0, 16*block); len(got) != 0 || err != nil {
		t.Errorf("changed regions: %v, %v; want none", got, err)
	}
	if next, ok, err := d.NextChanged(1, 30, 31, 0); ok || err != nil {
		t.Errorf("next changed chunk: %d, %v, %v; want none", next, ok, err)
	}
}
