package chunkstore

import (
	"bytes"
	"encoding/hex"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func sampleReference() *reference {
	r := &reference{StripeRef: wire.StripeRef{Layout: []byte{0xff, 0xff, 0, 0}}}
	r.ID = wire.StripeID{Set: 0x1122, Group: 7, Epoch: 9, Nonce: 0x3344, Code: wire.Code{Data: 4, Parity: 2}, ShardSize: 16384}
	r.released[0], r.salt, r.versions = 1, 0x55, []uint16{6}
	return r
}

func TestAReferenceHasItsDocumentedBytes(t *testing.T) {
	want := "4153484c53524546" + "b4000000" + "ac8bce24" + "2211000000000000" + "07000000" + "0900000000000000" + "4433000000000000" + "0402" + "00400000" +
		"04000000ffff0000" + "01" + strings.Repeat("00", 127) + "55000000" + "0100000006"
	b := sampleReference().encode()
	if got := hex.EncodeToString(bytes.TrimRight(b, "\x00")); got != want || len(b) != pageSize {
		t.Errorf("the reference has %d bytes:\n%s, expected\n%s", len(b), got, want)
	}
}

func TestTheLargestReferenceFitsBeforeTheData(t *testing.T) {
	r := sampleReference()
	r.Layout, r.versions = make([]byte, wire.LayoutMax), make([]uint16, regionsMost)
	for size := uint32(64 << 10); validChunkSize(size); size *= 2 {
		file := append(make([]byte, referenceOff(size)), r.encode()...)
		got, err := readReference(bytes.NewReader(file), size)
		recordsEnd := (recordOff(int(size>>16)) + pageSize - 1) / pageSize * pageSize
		if err != nil || got.ID != r.ID || int64(len(file)) > dataOff(size) || recordsEnd > referenceOff(size) {
			t.Errorf("chunk size %d: read %v, %v from a file of %d bytes", size, got.ID, err, len(file))
		}
	}
}

func TestASweepNoticesAReferenceThatMovesBehindIt(t *testing.T) { // I-18
	mem := vfs.NewMem()
	must(t, Format(mem, "/disk", testCluster))
	d, k, id := openIn(t, mem, "/disk"), Key{Group: 1, Layer: 10}, sampleReference().ID
	defer d.Close()
	put(t, d, k, "data")
	c, err := d.lockForWrite(k)
	must(t, err)
	d.unlock(c)
	for i, move := range []func(){
		func() { d.catalog.endReference(c.entry, id, 1) },
		func() { d.catalog.renamed(k, Key{Group: 1, Layer: 20}) },
	} {
		sweep := &stripeSweep{map[wire.StripeID]bool{id: true}}
		d.catalog.sweeps = []*stripeSweep{sweep}
		if move(); sweep.unused[id] {
			t.Errorf("the sweep has missed move %d", i)
		}
	}
}

func TestAnIncompleteRowOfAnOpenChunkHidesNoReference(t *testing.T) {
	mem := vfs.NewMem()
	must(t, Format(mem, "/disk", testCluster))
	d, k, id := openIn(t, mem, "/disk"), Key{Group: 1, Layer: 10}, sampleReference().ID
	defer d.Close()
	must(t, d.SetGroup(GroupRecord{Config: ashlar.Group{ID: 1, Epoch: 1}, LastInSync: 1, Adopted: 1}))
	put(t, d, k, "data")
	e, err := d.catalog.lock(k)
	must(t, err)
	e.partial = true // as after a write into the file of an interrupted creation
	d.catalog.unlock(e)
	if unused, err := UnusedStripes(d, 1, []wire.StripeID{id}); err != nil || len(unused) != 1 {
		t.Errorf("the unused stripes are %v: %v", unused, err)
	}
	must(t, mem.Overwrite(d.chunkPath(k), sampleReference().encode(), referenceOff(1<<20)))
	if unused, _ := UnusedStripes(d, 1, []wire.StripeID{id}); len(unused) > 0 {
		t.Error("the stripe that the file names counts as unused")
	}
}

func FuzzReference(f *testing.F) {
	f.Add(sampleReference().encode())
	f.Add(slices.Concat(referenceMagic, []byte{0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if r := decodeReference(b); r != noReference && !bytes.HasPrefix(b, bytes.TrimRight(r.encode(), "\x00")) {
			t.Errorf("the reference %+v has other bytes", r)
		}
	})
}
