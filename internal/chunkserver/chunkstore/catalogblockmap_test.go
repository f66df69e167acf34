package chunkstore

import (
	"bytes"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-16
func TestABlockMapIsRecordedOnlyAfterTheUpgradeAndIdentifiesTheCopy(t *testing.T) {
	x := newCataloged(t)
	lower, upper := Key{1, 7, 0}, Key{1, 10, 0}
	const last = ashlar.ChunkSizeMax - block
	store := func(k Key, off uint32) {
		p := make([]byte, block)
		p[0] = byte(k.Layer)
		list := []wire.Block{{State: Data, Data: p, Fingerprint: FingerprintOf(p)}}
		must(t, x.d.Store(k, &wire.Blocks{ChunkSize: ashlar.ChunkSizeMax, Off: off, List: list}, false, 2))
		must(t, x.d.SyncLayer(1, k.Layer))
	}
	wantMatch := func(when string) {
		t.Helper()
		digests := DigestsOfCopy(x.d, upper)
		if len(digests) != 1 {
			t.Fatalf("%s: got %d digests, want 1", when, len(digests))
		}
		in, err := x.d.Inspect(lower, digests[0].Off, digests[0].Len)
		if must(t, err); !digests[0].Matches(in.List) {
			t.Errorf("%s: the digest does not match the lower chunk", when)
		}
	}
	x.d.EnableDigests()
	store(lower, last-block)
	store(upper, last-ashlar.RegionSize)
	store(upper, last)
	m := &Merger{Disk: x.d, Group: 1, Lower: 7, Upper: 10, Epoch: 2}
	must(t, m.Begin())
	if must(t, m.Copy(0, wire.LayerEnd)); DigestsOfCopy(x.d, upper) != nil {
		t.Fatal("the catalog has a record that an older release cannot read")
	}
	x.d.RecordBlockMaps()
	must(t, m.Copy(0, wire.LayerEnd))
	wantMatch("after the copy")
	must(t, m.Release(0, wire.OffsetIn(0, ashlar.ChunkSizeMax-ashlar.RegionSize)))
	wantMatch("after a partial release")
	x.checkpoint()
	must(t, x.d.Close())
	x.open()
	wantMatch("after a checkpoint")
}

// I-16
func TestAPageWithALostBlockKeepsTheBitsOfReleasedBlocks(t *testing.T) {
	regs := make([]region, firstPage+1)
	for _, i := range []int{0, 1, firstPage} {
		regs[i].set(0, Data, 100)
	}
	copied := blockMap("").updated(regs)
	clear(regs)
	regs[1].set(0, Lost, 0)
	if got := copied.updated(regs); !got.has(0) || !got.has(perRegion) || got.has(firstPage*perRegion) {
		t.Errorf("the map is %x, want the bits of the first page of %x", got, copied)
	}
}

// I-16
func TestAPlannedRangeEndsBetweenPagesUnlessSpaceIsShort(t *testing.T) {
	x := newCataloged(t)
	for split, want := range map[bool]uint32{false: pageData(1).Off, true: ashlar.RegionSize} {
		m := &Merger{Disk: x.d, Group: 1, Upper: x.key.Layer, SplitPages: split}
		if to, _, err := m.Plan(0, 1, 1); err != nil || to != wire.OffsetIn(0, want) {
			t.Errorf("with SplitPages %v, the range ends at %d, want %d: %v", split, to, want, err)
		}
	}
}

// I-16
func TestAnInterruptedCopyHasItsBlockMap(t *testing.T) {
	x := newCataloged(t)
	x.d.EnableDigests()
	x.d.RecordBlockMaps()
	p := bytes.Repeat([]byte{1}, block)
	b := wire.Block{State: Data, Data: p, Fingerprint: FingerprintOf(p)}
	for index := range 2 {
		must(t, x.d.Store(Key{1, 10, uint32(index)}, &wire.Blocks{ChunkSize: ashlar.ChunkSizeMax, List: []wire.Block{b}}, false, 2))
	}
	must(t, x.d.SyncLayer(1, 10))
	second := x.d.chunkPath(Key{1, 10, 1})
	x.patch(second, int64(bytes.Index(x.file(second), p)), []byte("damage"))
	m := &Merger{Disk: x.d, Group: 1, Lower: 7, Upper: 10, Epoch: 2}
	must(t, m.Begin())
	if err := m.Copy(0, wire.LayerEnd); err == nil || !x.d.Has(m.lower(0)) {
		t.Fatalf("the copy did not stop at the second chunk: %v", err)
	}
	if len(DigestsOfCopy(x.d, m.upper(0))) == 0 {
		t.Error("no digest identifies the copy of the first chunk")
	}
}
