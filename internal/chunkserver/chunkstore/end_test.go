package chunkstore_test

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A file's length is put together from the ends of what was written.
func TestAChunkKnowsTheEndOfWhatWasWritten(t *testing.T) {
	d := chunkstoretest.Place{FS: vfs.NewMem(), Dir: "/disk"}.Format(t)
	k, other := chunkstore.Key{Group: 1, Layer: 9}, chunkstore.Key{Group: 1, Layer: 10}
	want := func(what string, k chunkstore.Key, want uint32) {
		t.Helper()
		got, err := d.End(k, 0, chunkstoretest.Size)
		if err != nil || got != want {
			t.Errorf("%s: the end is %d (%v), want %d", what, got, err, want)
		}
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	want("no chunk", k, 0)
	check(chunkstoretest.Write(d, k, 0, make([]byte, 100), 1))
	want("a short write", k, 100)
	check(chunkstoretest.Write(d, k, 10, make([]byte, 20), 1))
	want("a write inside", k, 100)
	check(chunkstoretest.Write(d, k, 100000, make([]byte, 77777), 1))
	want("a long write", k, 177777)
	check(d.Truncate(k, 150001, 1))
	want("a cut", k, 150001)
	check(d.Truncate(k, 70000, 1))
	want("a cut into what was never written", k, 100)
	check(chunkstoretest.Write(d, k, 65536, make([]byte, 5), 1))
	check(d.Truncate(k, 65000, 1))
	want("a cut of the region before", k, 100)
	check(chunkstoretest.Write(d, k, 1<<20, make([]byte, 4097), 1))
	want("a write far on", k, 1<<20+4097)
	states, sums, data, err := d.Export(k, 0, chunkstoretest.Size, make([]byte, chunkstoretest.Size))
	check(err)
	end, err := d.End(k, 0, chunkstoretest.Size)
	check(err)
	check(d.Import(other, &wire.Copy{ChunkSize: chunkstoretest.Size, States: states, Sums: sums, Data: data, End: end}, 2))
	want("a copy", other, 1<<20+4097)
	check(chunkstoretest.WriteZero(d, other, 1<<20, 8192, 2))
	want("zeros", other, 1<<20+8192)
}

// A restore of the metadata takes the size of a recovered file from the ends of its chunks.
func TestRepairOfABlockKeepsTheEndOfAStackedChunk(t *testing.T) {
	const size, end = chunkstoretest.Size, 3*ashlar.BlockSize + 100
	d := chunkstoretest.Place{FS: vfs.NewMem(), Dir: "/disk"}.Format(t)
	k := chunkstore.Key{Group: 1, Layer: 10}
	if err := errors.Join(
		d.Freeze(1, 9, 2, []ashlar.LayerID{10, 11}),
		chunkstoretest.Write(d, k, 0, make([]byte, ashlar.BlockSize), 1),
		chunkstoretest.Write(d, k, 3*ashlar.BlockSize, make([]byte, 100), 1),
	); err != nil {
		t.Fatal(err)
	}
	for off := uint32(0); off < 6*ashlar.BlockSize; off += ashlar.BlockSize {
		in := &wire.Copy{ChunkSize: size, Off: off}
		var exported, err error
		in.States, in.Sums, in.Data, exported = d.Export(k, off, ashlar.BlockSize, make([]byte, ashlar.BlockSize))
		in.End, err = d.End(k, off, ashlar.BlockSize)
		if err := errors.Join(exported, err, d.Import(k, in, 2)); err != nil {
			t.Fatal(err)
		}
		if got, err := d.End(k, 0, size); err != nil || got != end {
			t.Fatalf("after a copy of the block at %d, the end is %d (%v), want %d", off, got, err, end)
		}
	}
}
