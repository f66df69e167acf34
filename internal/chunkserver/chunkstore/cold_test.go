package chunkstore_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	coldBlocks = 3 * ashlar.RegionSize / block
	coldSize   = coldBlocks * block
	// The positions in the file of a chunk of up to 16 MiB.
	referenceAt, recordsAt, dataAt = 56 << 10, 1152, 64 << 10
)

var (
	coldKey  = chunkstore.Key{Group: 1, Layer: 10}
	coldFile = "/disk/chunks/00000001/00/000000000000000a.00000000"
)

// tiered is a disk with one chunk of three full regions.
type tiered struct {
	t       *testing.T
	rng     *rand.Rand
	mem     *vfs.Mem
	fs      vfs.FS
	d       *chunkstore.Disk
	stripes *chunkstoretest.Stripes
	want    []byte
}

func newTiered(t *testing.T) *tiered {
	mem := vfs.NewMem()
	x := newTieredOn(t, mem, mem, 1)
	x.write(coldKey, 0, coldSize)
	return x
}

func newTieredOn(t *testing.T, mem *vfs.Mem, fsys vfs.FS, seed uint64) *tiered {
	x := &tiered{t: t, rng: rand.New(rand.NewPCG(seed, 2)), mem: mem, fs: fsys, stripes: new(chunkstoretest.Stripes), want: make([]byte, coldSize)}
	x.must(chunkstore.Format(fsys, "/disk", chunkstoretest.Cluster))
	x.open()
	t.Cleanup(func() { x.d.Abandon() })
	x.must(x.d.SetGroup(chunkstore.GroupRecord{Config: ashlar.Group{ID: 1, Epoch: 1}, LastInSync: 1, Adopted: 1}))
	return x
}

func (x *tiered) must(err error) {
	x.t.Helper()
	if err != nil {
		x.t.Fatal(err)
	}
}

func (x *tiered) open() {
	x.t.Helper()
	c := chunkstoretest.Place{FS: x.fs, Dir: "/disk"}.Config()
	c.Stripes = x.stripes
	d, err := chunkstore.Open(c)
	x.must(err)
	x.d = d
	d.EnableDigests()
}

// restart stops the disk, changes its files, and opens it again.
func (x *tiered) restart(change func()) {
	x.t.Helper()
	x.must(x.d.Close())
	change()
	x.open()
}

// random returns bytes that are not zero.
func (x *tiered) random(n int) []byte {
	p := make([]byte, n)
	for i := range p {
		p[i] = byte(1 + x.rng.IntN(255))
	}
	return p
}

func (x *tiered) write(k chunkstore.Key, off, n int) {
	x.t.Helper()
	copy(x.want[off:], x.random(n))
	x.must(chunkstoretest.Write(x.d, k, uint32(off), x.want[off:off+n], 1))
}

func (x *tiered) encode(k chunkstore.Key) wire.StripeID {
	x.t.Helper()
	cold, err := x.stripes.Encode(x.d, k)
	x.must(err)
	x.must(chunkstore.Release(x.d, k, cold))
	return cold.Ref.ID
}

func (x *tiered) check(k chunkstore.Key) {
	x.t.Helper()
	if got := chunkstoretest.MustRead(x.t, x.d, k, 0, coldSize); !bytes.Equal(got, x.want) {
		x.t.Fatal("the chunk has other bytes than were written")
	}
}

// withoutReads fails if f reads a stripe.
func (x *tiered) withoutReads(f func()) {
	x.t.Helper()
	before := x.stripes.Reads()
	if f(); x.stripes.Reads() != before {
		x.t.Fatalf("the stripes were read %d times", x.stripes.Reads()-before)
	}
}

func (x *tiered) localBlocks() int {
	totals, _ := x.d.Totals(1)
	return int(totals.LocalBytes / block)
}

func (x *tiered) unused() []wire.StripeID {
	x.t.Helper()
	ids, err := chunkstore.UnusedStripes(x.d, 1, x.stripes.IDs())
	x.must(err)
	return ids
}

func TestAReleasedChunkFreesItsSpaceAndKeepsItsIdentity(t *testing.T) {
	x := newTiered(t)
	x.must(x.d.SyncChunk(coldKey))
	free, stored := x.d.Usage().Free, chunkstore.StoredDigests(x.d, coldKey)
	digest, _, _ := x.d.Digest(coldKey)
	before, _ := x.d.Summary(coldKey)
	x.encode(coldKey)
	for range 2 {
		x.check(coldKey)
		if gained := x.d.Usage().Free - free; gained < coldSize-4*block && x.stripes.Reads() == 1 {
			t.Errorf("the release has freed %d bytes of %d", gained, coldSize)
		}
		after, _, _ := x.d.Digest(coldKey)
		changed, _ := x.d.ChangedRegions(coldKey, 1)
		if after != digest || changed != nil || !slices.Equal(chunkstore.StoredDigests(x.d, coldKey), stored) || x.localBlocks() != 0 {
			t.Errorf("digest %x instead of %x, changed regions %v, %d local blocks", after, digest, changed, x.localBlocks())
		}
		if after, _ := x.d.Summary(coldKey); after.Origin != before.Origin || after.Modified != before.Modified || x.d.ContentEnd(coldKey) != coldSize {
			t.Errorf("the time of the last write is %d instead of %d, and the content ends at %d", after.Modified, before.Modified, x.d.ContentEnd(coldKey))
		}
		x.restart(func() {})
	}
}

func TestALastBlockThatEndsWithZerosStaysOnTheDisk(t *testing.T) {
	x := newTiered(t)
	x.must(x.d.Truncate(coldKey, coldSize-100, 2))
	x.encode(coldKey)
	if end := x.d.ContentEnd(coldKey); end != coldSize-100 || x.localBlocks() != 1 {
		t.Errorf("the content ends at %d, and %d blocks are local", end, x.localBlocks())
	}
}

func TestAlignedOverwritesAndScrubsReadNoStripe(t *testing.T) {
	x := newTiered(t)
	x.encode(coldKey)
	x.withoutReads(func() {
		if held, _ := x.d.Holds(coldKey, block, block); held {
			t.Error("a cold block counts as allocated")
		}
		x.write(coldKey, block, 2*block)
		if n, bad, err := x.d.Verify(coldKey); n != 2*block || bad != nil || err != nil {
			t.Errorf("Verify returns %d, %v, %v", n, bad, err)
		}
	})
	x.write(coldKey, 9*block+10, 100)
	if x.check(coldKey); x.localBlocks() != 3 {
		t.Errorf("%d blocks are local, expected 3", x.localBlocks())
	}
}

func TestAnUnreachableStripeIsNoDamage(t *testing.T) {
	x := newTiered(t)
	x.encode(coldKey)
	x.stripes.SetReachable(false)
	_, readErr := chunkstoretest.Read(x.d, coldKey, 0, block)
	_, inspectErr := x.d.Inspect(coldKey, 0, block)
	forced := x.d.Write(coldKey, &chunkstore.Write{Off: 1, Len: 10, Zero: true, ChunkSize: chunkstoretest.Size, Epoch: 1, Claim: chunkstore.Forced})
	for _, err := range []error{readErr, inspectErr, forced, x.d.Truncate(coldKey, 100, 2)} {
		if !errors.Is(err, chunkstore.ErrStripeUnavailable) || ashlar.KindOf(err) != ashlar.NotReady {
			t.Errorf("got %v, expected an unavailable stripe", err)
		}
	}
	x.stripes.SetReachable(true)
	if x.check(coldKey); x.d.Damaged() != 0 {
		t.Errorf("%d blocks count as damaged", x.d.Damaged())
	}
}

func TestALostStripeIsDamageThatProvesNoFaultOfTheDisk(t *testing.T) { // I-15, I-16
	x := newTiered(t)
	id := x.encode(coldKey)
	intact := x.stripes.Without()
	x.stripes.Remove(id)
	if _, err := chunkstoretest.Read(x.d, coldKey, 0, block); ashlar.KindOf(err) != ashlar.Corrupt || x.d.Damaged() != x.d.Inherited() {
		t.Fatalf("the read returns %v, with %d damaged and %d inherited blocks", err, x.d.Damaged(), x.d.Inherited())
	}
	lost, err := x.d.Inspect(coldKey, 0, block)
	x.must(err)
	x.must(x.d.Repair(coldKey, lost.List, lost, 1)) // records the block as unresolved
	if _, err := chunkstore.UnusedStripes(x.d, 1, []wire.StripeID{id}); err == nil {
		t.Error("a group with an unresolved block has confirmed its references")
	}
	x.restart(func() { x.stripes = intact })
	found, err := x.d.Inspect(coldKey, 0, block)
	if x.must(err); !bytes.Equal(found.List[0].Data, x.want[:block]) {
		t.Error("the stripe has returned, but the unresolved block does not get its bytes")
	}
}

func TestALostRecordOfColdBlocksIsNoHole(t *testing.T) { // I-15
	for name, record := range map[string][]byte{"zeroed": make([]byte, 128), "damaged": bytes.Repeat([]byte{7}, 128)} {
		t.Run(name, func(t *testing.T) {
			x := newTiered(t)
			x.encode(coldKey)
			x.restart(func() {
				x.must(x.mem.Overwrite(coldFile, record, recordsAt+128))
				x.must(x.mem.Remove("/disk/catalog.log"))
			})
			found, err := x.d.Inspect(coldKey, ashlar.RegionSize, block)
			x.must(err)
			if b := found.List[0]; b.State != chunkstore.Lost || b.Is(wire.BlockBadRecord|wire.BlockUnallocated) || !bytes.Equal(b.Data, x.want[ashlar.RegionSize:][:block]) {
				t.Errorf("the block has the state %d, the flags %b and %d bytes", b.State, b.Flags, len(b.Data))
			}
		})
	}
}

func TestEitherCopyOfAReferenceIsEnough(t *testing.T) {
	x := newTiered(t)
	id := x.encode(coldKey)
	x.restart(func() { x.must(x.mem.Overwrite(coldFile, []byte("damage"), referenceAt+20)) })
	x.check(coldKey)
	_, _, err := x.d.Verify(coldKey)
	x.must(err)
	if chunks, _ := chunkstore.ListUsage(x.d, 1, wire.ChunkKey{}, 1); !chunks[0].Unfinished {
		t.Fatal("the scrub has not noticed the damaged reference")
	}
	x.restart(func() { x.must(x.mem.Remove("/disk/catalog.log")) })
	if x.check(coldKey); chunkstore.StripeOf(x.d, coldKey) != id {
		t.Error("the rebuilt catalog lacks the reference")
	}
}

func TestColdBlocksWithoutAReferenceKeepAllStripes(t *testing.T) { // I-11
	x := newTiered(t)
	x.encode(coldKey)
	x.restart(func() {
		x.must(x.mem.Overwrite(coldFile, []byte("damage"), referenceAt+20))
		x.must(x.mem.Remove("/disk/catalog.log"))
	})
	if _, bad, _ := x.d.Verify(coldKey); chunkstore.Size(bad) != coldSize {
		t.Errorf("the scrub finds the damage %v", bad)
	}
	settle(x.t, x.d)
	if ids, err := chunkstore.UnusedStripes(x.d, 1, x.stripes.IDs()); err == nil {
		t.Errorf("the stripes %v count as unused", ids)
	}
}

// settle does what a recovery does after it has verified a group.
func settle(t *testing.T, d *chunkstore.Disk) {
	t.Helper()
	keys, err := d.Keys(1, wire.ChunkKey{}, 100)
	for _, k := range append(keys, d.Suspect(1)...) {
		key := chunkstore.Key{Group: 1, Layer: k.Layer, Index: k.Index}
		_, _, infoErr := d.Info(key)
		err = errors.Join(err, infoErr, d.ClearSuspect(key))
	}
	if d.ConfirmInventory(1); errors.Join(err, d.SetVerified(1)) != nil {
		t.Fatal(err)
	}
}

func TestAMissingFileKeepsItsStripe(t *testing.T) { // I-11
	x := newTiered(t)
	x.encode(coldKey)
	x.restart(func() { x.must(x.mem.Remove(coldFile)) })
	if ids, _ := chunkstore.UnusedStripes(x.d, 1, x.stripes.IDs()); len(ids) > 0 {
		t.Errorf("the stripes %v count as unused", ids)
	}
	x.restart(func() { x.must(x.mem.Remove("/disk/catalog.log")) })
	if ids, _ := chunkstore.UnusedStripes(x.d, 1, x.stripes.IDs()); len(ids) > 0 {
		t.Errorf("after a rebuild of the catalog, the stripes %v count as unused", ids)
	}
}

func TestAStripeIsUnusedOnceItsChunkIsRewrittenRecalledOrDeleted(t *testing.T) {
	x := newTiered(t)
	first := x.encode(coldKey)
	x.write(coldKey, 0, block)
	second := x.encode(coldKey)
	if got := x.unused(); !slices.Equal(got, []wire.StripeID{first}) {
		t.Fatalf("after a rewrite, %v are unused", got)
	}
	x.must(chunkstore.Release(x.d, coldKey, new(wire.ColdBlocks)))
	x.stripes.Remove(first)
	if got := x.unused(); !slices.Equal(got, []wire.StripeID{second}) || x.localBlocks() != coldBlocks {
		t.Fatalf("after a recall, %v are unused, and %d blocks are local", got, x.localBlocks())
	}
	x.stripes.Remove(second)
	x.check(coldKey)
	third := x.encode(coldKey)
	if x.must(chunkstore.DisableStripes(x.d)); !chunkstore.StripesEnabled(x.d) {
		t.Error("a disk with a reference has lost its feature flag")
	}
	x.must(x.d.Delete(coldKey))
	if got := x.unused(); !slices.Equal(got, []wire.StripeID{third}) {
		t.Errorf("after a deletion, %v are unused", got)
	}
	x.must(chunkstore.DisableStripes(x.d))
	if x.restart(func() {}); chunkstore.StripesEnabled(x.d) {
		t.Error("a disk without references has kept its feature flag")
	}
}

func TestAReplicaThatDiffersRefusesARelease(t *testing.T) {
	x := newTiered(t)
	source, err := chunkstore.OpenStripeSource(x.d, coldKey)
	x.must(err)
	defer source.Close()
	cold, err := x.stripes.Encode(x.d, coldKey)
	x.must(err)
	x.must(chunkstoretest.Write(x.d, coldKey, 0, x.want[:block], 1))
	if !source.Changed() {
		t.Error("a write with the same checksum does not count as a change")
	}
	x.write(coldKey, 0, block)
	if err := chunkstore.Release(x.d, coldKey, cold); !errors.Is(err, ashlar.Conflict) {
		t.Errorf("the release returns %v", err)
	}
	x.withoutReads(func() { x.check(coldKey) })
}

func TestMergesMoveReferences(t *testing.T) {
	upper := chunkstore.Key{Group: 1, Layer: 20}
	up := func(x *tiered) chunkstore.Key {
		x.must(x.d.Take(1, 10, 20, 0, 1, 2, nil))
		x.must(x.d.Unstack(1, 10, 20))
		return upper
	}
	down := func(x *tiered) chunkstore.Key {
		m := chunkstore.Merger{Disk: x.d, Group: 1, Lower: 10, Upper: 20, Epoch: 1}
		x.must(errors.Join(m.Begin(), m.Copy(0, wire.LayerEnd), x.d.SyncLayer(1, 10), m.Release(0, wire.LayerEnd)))
		return coldKey
	}
	fold := func(x *tiered) chunkstore.Key {
		x.must(x.d.Fold(upper, 2, nil))
		return up(x)
	}
	for name, c := range map[string]struct {
		merge                func(*tiered) chunkstore.Key
		written              int // blocks of the upper chunk
		coldLower, coldUpper bool
		local                int
	}{
		"rename":         {up, 0, true, false, 0},
		"fill":           {up, 20, true, false, 20},
		"fold":           {fold, 2, true, false, 2},
		"copy":           {down, 20, false, true, coldBlocks - 20},
		"fill, two refs": {up, 20, true, true, coldBlocks - 20},
		"copy, two refs": {down, 20, true, true, 20},
	} {
		t.Run(name, func(t *testing.T) {
			x := newTiered(t)
			if c.coldLower {
				x.encode(coldKey)
			}
			x.must(x.d.Freeze(1, 10, 2, []ashlar.LayerID{20}))
			if x.write(upper, block, c.written*block); c.coldUpper {
				x.encode(upper)
			}
			reads := x.stripes.Reads()
			merged := c.merge(x)
			if read := x.stripes.Reads() > reads; read != (c.coldLower && c.coldUpper) || x.localBlocks() != c.local {
				t.Errorf("stripes were read: %v; %d blocks are local, expected %d", read, x.localBlocks(), c.local)
			}
			x.stripes.Remove(x.unused()...)
			x.restart(func() { x.must(x.mem.Remove("/disk/catalog.log")) })
			x.check(merged)
		})
	}
}

func TestACopyOfColdBlocksKeepsIntactLocalBytes(t *testing.T) { // I-16
	from, to := newTiered(t), newTiered(t)
	from.write(coldKey, 0, block)
	from.encode(coldKey)
	to.restart(func() { to.stripes, to.want = from.stripes, from.want })
	blocks, ref, err := chunkstore.InspectCold(from.d, coldKey, 0, coldSize)
	from.must(err)
	to.withoutReads(func() { to.must(chunkstore.StoreCold(to.d, coldKey, blocks, ref, 1)) })
	if to.check(coldKey); to.localBlocks() != coldBlocks-1 {
		t.Errorf("%d blocks are local, expected all but the outdated one", to.localBlocks())
	}
	ref.ID.Nonce++
	if err := chunkstore.StoreCold(to.d, coldKey, blocks, ref, 1); !errors.Is(err, chunkstore.ErrOtherStripe) {
		t.Errorf("a copy with a second stripe returns %v", err)
	}
}

// wantDamage fails unless a block is reported as damaged, or reads correctly.
func (x *tiered) wantDamage(off int) {
	x.t.Helper()
	if got, err := chunkstoretest.Read(x.d, coldKey, uint32(off), block); err == nil && !bytes.Equal(got, x.want[off:][:block]) {
		x.t.Errorf("the block at %d has wrong bytes", off)
	}
}

func TestALostRecordOfCopiedColdBlocksIsNoHole(t *testing.T) { // I-11
	from, to := newTiered(t), newTiered(t)
	from.encode(coldKey)
	to.must(to.d.Delete(coldKey))
	to.restart(func() { to.stripes, to.want = from.stripes, from.want })
	for off := uint32(0); off < coldSize; off += ashlar.RegionSize {
		blocks, ref, err := chunkstore.InspectCold(from.d, coldKey, off, ashlar.RegionSize)
		from.must(err)
		to.must(chunkstore.StoreCold(to.d, coldKey, blocks, ref, 1))
	}
	to.restart(func() {
		to.must(to.mem.Overwrite(coldFile, make([]byte, 128), recordsAt+128))
		to.must(to.mem.Remove("/disk/catalog.log"))
	})
	to.wantDamage(ashlar.RegionSize)
}

func TestAnOutdatedRecordHidesNoColdBlock(t *testing.T) { // I-11
	x, outdated := newTiered(t), make([]byte, 128)
	x.must(x.d.Delete(coldKey))
	x.write(coldKey, 0, coldSize-8*block)
	x.must(x.d.SyncChunk(coldKey))
	f, err := x.fs.Open(coldFile)
	x.must(err)
	_, err = f.ReadAt(outdated, recordsAt+256)
	x.must(errors.Join(err, f.Close()))
	x.write(coldKey, coldSize-8*block, 8*block)
	x.encode(coldKey)
	x.restart(func() {
		x.must(x.mem.Overwrite(coldFile, outdated, recordsAt+256))
		x.must(x.mem.Remove("/disk/catalog.log"))
	})
	x.wantDamage(coldSize - block)
}

func TestTheRecordsOfARenamedColdChunkSurviveTheLossOfItsHeader(t *testing.T) {
	x, upper := newTiered(t), chunkstore.Key{Group: 1, Layer: 20}
	x.encode(coldKey)
	x.must(x.d.Freeze(1, 10, 2, []ashlar.LayerID{20}))
	x.must(x.d.Take(1, 10, 20, 0, 1, 2, nil))
	x.must(x.d.Unstack(1, 10, 20))
	info, _, _ := x.d.Info(upper)
	x.restart(func() {
		x.must(x.mem.Overwrite("/disk/chunks/00000001/00/0000000000000014.00000000", []byte("bad"), 90))
	})
	x.must(x.d.RestoreHeader(upper, info.ChunkSize, wire.Origin{}, 2))
	x.check(upper)
}

func TestAnUnverifiedStripeMustHaveTheBlocksThatItReplaces(t *testing.T) { // I-16
	x := newTiered(t)
	cold, err := x.stripes.Encode(x.d, coldKey)
	x.must(err)
	lost := *cold
	lost.Verified, cold.Verified = false, false
	lost.Ref.ID.Nonce++
	if err := chunkstore.Release(x.d, coldKey, &lost); !errors.Is(err, ashlar.Conflict) || x.localBlocks() != coldBlocks {
		t.Errorf("the release returns %v, and leaves %d blocks", err, x.localBlocks())
	}
	x.must(chunkstore.Release(x.d, coldKey, cold))
	x.withoutReads(func() { x.must(chunkstore.Release(x.d, coldKey, cold)) })
	x.check(coldKey)
}
