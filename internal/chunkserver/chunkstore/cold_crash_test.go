package chunkstore_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/crashtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// crashedTier judges the disks that a crash leaves of a workload on cold blocks. The workload changes each block at most
// once between two syncs, and only while it is cold. So no block may be torn.
type crashedTier struct {
	*tiered
	crash  *crashtest.FS
	key    chunkstore.Key // from which the content is read
	synced []byte
	// mayBeZero accepts zeros, which the workload has written between the old and the new content.
	mayBeZero bool
	// mustRead accepts no block that needs a repair.
	mustRead bool
}

func newCrashedTier(t *testing.T, seed uint64) *crashedTier {
	x, mem := &crashedTier{key: coldKey}, vfs.NewMem()
	x.crash = crashtest.New(mem, seed, func(clone *vfs.Mem, at string) { x.judge(clone, at) })
	x.crash.Pause(true)
	x.tiered = newTieredOn(t, mem, x.crash, seed)
	x.write(coldKey, 0, coldSize)
	x.sync()
	x.crash.Pause(false)
	t.Cleanup(func() { x.crash.Pause(true) })
	return x
}

func (x *crashedTier) sync() {
	x.must(x.d.SyncLayer(1, x.key.Layer))
	x.crash.Do(func() { x.synced = bytes.Clone(x.want) })
}

// collect deletes the unused stripes, as the primary does.
func (x *crashedTier) collect() {
	x.stripes.Remove(x.unused()...)
	x.crash.Do(func() { x.judge(x.mem.CrashClone(nil), "after the deletion of stripes") })
}

// judge reads the content with the catalog and without it. In between, it deletes the stripes that the crashed disk calls unused.
func (x *crashedTier) judge(clone *vfs.Mem, at string) {
	c, stripes := chunkstoretest.Place{FS: clone, Dir: "/disk"}.Config(), x.stripes
	for _, boot := range []string{"the power loss", "the loss of the catalog"} {
		c.BootID, c.Stripes = boot, stripes
		d, err := chunkstore.Open(c)
		if err != nil {
			x.t.Fatalf("%s, after %s: %v", at, boot, err)
		}
		for off := 0; off < coldSize && !x.t.Failed(); off += block {
			got, err := chunkstoretest.Read(d, x.key, uint32(off), block)
			if err != nil && !x.mustRead {
				got = restorable(d, x.key, uint32(off))
			}
			if x.mayBeZero && bytes.Equal(got, make([]byte, block)) {
				continue
			}
			if !bytes.Equal(got, x.synced[off:][:block]) && !bytes.Equal(got, x.want[off:][:block]) {
				x.t.Errorf("%s, after %s: block %d has neither its old nor its new content: %v", at, boot, off/block, err)
			}
		}
		settle(x.t, d)
		unused, _ := chunkstore.UnusedStripes(d, 1, stripes.IDs())
		stripes, clone = stripes.Without(unused...), clone.CrashClone(nil)
		c.FS = clone
		x.must(clone.RemoveAll("/disk/catalog.log"))
		x.must(d.Abandon())
	}
}

// restorable returns the bytes of a damaged block if they match its record, so that a repair needs no other replica.
func restorable(d *chunkstore.Disk, k chunkstore.Key, off uint32) []byte {
	found, err := d.Inspect(k, off, block)
	if err != nil || !chunkstore.Matches(found.List[0].Fingerprint, found.List[0].Data) {
		return nil
	}
	return found.List[0].Data
}

func TestAPowerLossAtAnyStepOfTheTierChangesNoBlock(t *testing.T) { // I-8, I-18
	for seed := range crashtest.Seeds(t, 1) {
		x := newCrashedTier(t, seed)
		x.encode(coldKey)
		x.write(coldKey, 2*block, 17*block)
		x.write(coldKey, 20*block+5, 100)
		clear(x.want[22*block+100 : 24*block+100])
		x.must(chunkstoretest.WriteZero(x.d, coldKey, 22*block+100, 2*block, 1))
		x.encode(coldKey) // it syncs the writes
		x.sync()
		x.collect()
		clear(x.want[40*block+7:])
		x.must(x.d.Truncate(coldKey, 40*block+7, 2))
		x.sync()
		x.must(chunkstore.Release(x.d, coldKey, new(wire.ColdBlocks)))
		if x.collect(); len(x.stripes.IDs()) > 0 {
			t.Errorf("the stripes %v are left", x.stripes.IDs())
		}
	}
}

func TestAPowerLossAtAnyStepOfARecallDamagesNoBlock(t *testing.T) { // I-8
	for seed := range crashtest.Seeds(t, 3) {
		x := newCrashedTier(t, seed)
		x.crash.Pause(true)
		x.encode(coldKey)
		x.mustRead = true
		x.crash.Pause(false)
		x.must(chunkstore.Release(x.d, coldKey, new(wire.ColdBlocks)))
	}
}

func TestAPowerLossAtAnyStepOfAMergeKeepsTheStripe(t *testing.T) { // I-8, I-18
	upper := chunkstore.Key{Group: 1, Layer: 20}
	for seed := range crashtest.Seeds(t, 4) {
		for _, written := range []int{0, 3} {
			x := newCrashedTier(t, seed)
			x.crash.Pause(true)
			id := x.encode(coldKey)
			x.must(x.d.Freeze(1, 10, 2, []ashlar.LayerID{20}))
			x.key = upper
			x.write(upper, block, written*block)
			x.sync()
			x.crash.Pause(false)
			x.must(x.d.Take(1, 10, 20, 0, 1, 2, nil))
			x.must(x.d.Unstack(1, 10, 20))
			x.crash.Pause(true) // the search for unused stripes has hundreds of steps, and its own test
			if x.collect(); !slices.Contains(x.stripes.IDs(), id) {
				t.Error("the stripe was deleted")
			}
		}
	}
}

func TestAPowerLossAtAnyStepOfACopyOfColdBlocksKeepsTheirStripes(t *testing.T) { // I-8, I-18
	for seed := range crashtest.Seeds(t, 1) {
		x, from := newCrashedTier(t, seed+2), newTiered(t)
		x.crash.Pause(true)
		x.encode(coldKey)
		from.restart(func() { from.stripes = x.stripes })
		from.encode(coldKey)
		blocks, ref, err := chunkstore.InspectCold(from.d, coldKey, 0, coldSize)
		x.must(err)
		x.want, x.mayBeZero = from.want, true
		x.must(chunkstoretest.WriteZero(x.d, coldKey, 0, coldSize, 1))
		x.crash.Pause(false)
		x.must(chunkstore.StoreCold(x.d, coldKey, blocks, ref, 1))
		x.sync()
	}
}

// newWatchedTier calls watch between the steps that change chunk files, where an audit could run.
func newWatchedTier(t *testing.T, watch func(*tiered)) (x *tiered) {
	mem := vfs.NewMem()
	x = newTieredOn(t, mem, errfs.Wrap(mem, func(op errfs.Op) error {
		if x != nil && len(x.stripes.IDs()) > 0 && op.Kind&(errfs.Sync|errfs.PunchHole|errfs.Stat) != 0 && strings.HasPrefix(op.Path, "/disk/chunks/") {
			watch(x)
		}
		return nil
	}), 1)
	x.write(coldKey, 0, coldSize)
	return x
}

func TestAPowerLossBringsBackNoReferenceToAnUnusedStripe(t *testing.T) { // I-18
	x := newWatchedTier(t, func(x *tiered) {
		unused := x.unused()
		for _, lost := range []string{"/disk/nothing", "/disk/catalog.log"} {
			clone := x.mem.CrashClone(nil)
			x.must(clone.RemoveAll(lost))
			c := chunkstoretest.Place{FS: clone, Dir: "/disk"}.Config()
			c.BootID, c.Stripes = "the next boot", x.stripes
			d, err := chunkstore.Open(c)
			x.must(err)
			listed := chunkstore.StripeOf(d, coldKey)
			settle(t, d)
			if found := chunkstore.StripeOf(d, coldKey); len(unused) > 0 && (slices.Contains(unused, listed) || slices.Contains(unused, found)) {
				t.Errorf("without %s: the chunk references %v and then %v, but %v are unused", lost, listed, found, unused)
			}
			x.must(d.Abandon())
		}
	})
	x.encode(coldKey)
	x.must(chunkstore.Release(x.d, coldKey, new(wire.ColdBlocks)))
	x.encode(coldKey)
	other := chunkstore.Key{Group: 1, Layer: 0x2000} // its sync comes before that of the deleted chunk's directory
	x.write(other, 0, block)
	x.must(x.d.DeleteChunks(1, []wire.ChunkKey{{Layer: other.Layer, Index: 1}, {Layer: coldKey.Layer}}))
	if unused := x.unused(); len(unused) != 2 {
		t.Errorf("the stripes %v are unused", unused)
	}
}

func TestAReleaseIsFinishedOnlyWhenItsSpaceIsDurablyFree(t *testing.T) {
	finished := 0
	x := newWatchedTier(t, func(x *tiered) {
		usage, err := chunkstore.ListUsage(x.d, 1, wire.ChunkKey{}, 1)
		if x.must(err); usage[0].Stripe.IsZero() || usage[0].Unfinished {
			return
		}
		finished++
		f, err := x.mem.CrashClone(nil).Open(coldFile)
		x.must(err)
		defer f.Close()
		data := make([]byte, block)
		if _, err := f.ReadAt(data, dataAt); err != nil || !bytes.Equal(data, make([]byte, block)) {
			t.Errorf("a power loss would bring the data back (error: %v)", err)
		}
	})
	if x.encode(coldKey); finished == 0 {
		t.Error("no step has followed the end of the release")
	}
}
