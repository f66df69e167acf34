package chunkstore

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/clock/clocktest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// markedDisk is a disk in epoch 5 with one synced and unmarked chunk from epoch 1. Its clock stands still.
type markedDisk struct {
	*Disk
	t     *testing.T
	mem   *vfs.Mem
	syncs atomic.Int64 // of the journal of marks
}

var oldChunk = Key{1, 5, 0}

func withMarkedDisk(t *testing.T, f func(*testing.T, *markedDisk)) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem()
		must(t, Format(mem, "/d", testCluster))
		x := openMarked(t, mem, "a")
		must(t, x.SetGroup(GroupRecord{Config: ashlar.Group{ID: 1, Epoch: 5}}))
		x.write(oldChunk, 0, 1)
		x.syncAndTick(2)
		x.syncs.Store(0)
		f(t, x)
	})
}

func openMarked(t *testing.T, mem *vfs.Mem, boot string) *markedDisk {
	t.Helper()
	x := &markedDisk{t: t, mem: mem}
	fsys := errfs.Wrap(mem, func(op errfs.Op) error {
		if op.Kind == errfs.Sync && strings.Contains(op.Path, marksName) {
			x.syncs.Add(1)
		}
		return nil
	})
	var err error
	x.Disk, err = Open(Config{FS: fsys, Dir: "/d", Cluster: testCluster, BootID: boot, Reserve: 1, Clock: clocktest.Bubble})
	must(t, err)
	t.Cleanup(func() { _ = x.Close() }) // it may be closed already
	return x
}

// write fills the first block of an extent with the epoch.
func (x *markedDisk) write(k Key, extent uint32, epoch ashlar.Epoch) {
	x.t.Helper()
	data := bytes.Repeat([]byte{byte(epoch)}, block)
	must(x.t, x.Write(k, &Write{Off: extent * extentSize, Len: block, Data: data, Sums: checksum.Append(nil, 0, data), ChunkSize: ashlar.ChunkSizeMax, Epoch: epoch}))
}

func (x *markedDisk) syncAndTick(ticks int) {
	must(x.t, x.SyncGroup(1))
	for range ticks {
		x.maintain(true)
	}
}

// afterPowerLoss opens a copy of the disk that has only the synced writes. That includes the journals.
func (x *markedDisk) afterPowerLoss() *markedDisk {
	must(x.t, errors.Join(x.catalog.sync(), x.marks.j.waitAll()))
	return openMarked(x.t, x.mem.CrashClone(nil), "b")
}

func (x *markedDisk) wantSuspect(k Key, data, torn extents) {
	x.t.Helper()
	if !x.IsSuspect(k) || !slices.Equal(x.SuspectRanges(k), data.ranges()) || !slices.Equal(x.MayBeTorn(k), torn.ranges()) {
		x.t.Errorf("%v: suspect %v in %v, torn in %v; want %v and %v", k, x.IsSuspect(k), x.SuspectRanges(k), x.MayBeTorn(k), data.ranges(), torn.ranges())
	}
}

func (x *markedDisk) wantOldEpoch() {
	x.t.Helper()
	_, _, err := x.Info(oldChunk)
	if must(x.t, err); x.ContentEpoch(oldChunk) != 1 {
		x.t.Errorf("the content epoch rose to %d without a write", x.ContentEpoch(oldChunk))
	}
}

func TestARangeMarkCoversOnlyNewChunks(t *testing.T) {
	withMarkedDisk(t, func(t *testing.T, x *markedDisk) {
		k := Key{1, 6, 0}
		x.write(k, 0, 5)
		x.syncAndTick(0)
		x.write(k, 3, 5)
		y := x.afterPowerLoss()
		y.wantSuspect(k, allExtents, allExtents)
		if y.wantOldEpoch(); y.IsSuspect(oldChunk) {
			t.Error("the creation of a chunk has marked another chunk")
		}
		x.maintain(true)
		x.afterPowerLoss().wantSuspect(k, 1<<3, 1<<3)
	})
}

func TestTheMarksOfAnOlderReleaseCoverWholeChunks(t *testing.T) {
	for _, m := range []mark{{kind: markLayers, value: markGrain - 1}, {kind: markChunk, key: oldChunk}, {kind: markSuspect, key: oldChunk}} {
		withMarkedDisk(t, func(t *testing.T, x *markedDisk) {
			x.marks.j.add(m.encode())
			x.afterPowerLoss().wantSuspect(oldChunk, allExtents, allExtents)
		})
	}
}

func TestWrittenExtentsStaySuspectUntilTheirRelabelingIsSynced(t *testing.T) {
	withMarkedDisk(t, func(t *testing.T, x *markedDisk) {
		x.write(oldChunk, 1, 5)
		must(t, x.Write(oldChunk, &Write{Off: 4*extentSize - block, Len: 2 * block, Zero: true, ChunkSize: ashlar.ChunkSizeMax, Epoch: 5}))
		const want = 1<<1 | 1<<3 | 1<<4
		must(t, x.Abandon())
		x = openMarked(t, x.mem, "a").afterPowerLoss().afterPowerLoss()
		x.wantSuspect(oldChunk, want, want)
		must(t, x.Touch(oldChunk, 5, nil))
		x.ClearSuspect(oldChunk)
		must(t, x.marks.expireAll())
		x.afterPowerLoss().wantSuspect(oldChunk, want, want)
	})
}

func TestAHeaderUpdateMarksNoData(t *testing.T) {
	withMarkedDisk(t, func(t *testing.T, x *markedDisk) {
		must(t, x.SetOrigin(oldChunk, &wire.Origin{Owner: 7, Hint: "/renamed"}))
		x = x.afterPowerLoss()
		x.wantSuspect(oldChunk, 0, 0)
		x.wantOldEpoch()
	})
}

func TestMarksExpireOnADiskThatIsAlwaysBusy(t *testing.T) {
	withMarkedDisk(t, func(t *testing.T, x *markedDisk) {
		x.marks.tokens = 0 // so the whole chunk is marked
		x.write(oldChunk, 1, 5)
		for l := range ashlar.LayerID(syncTicks + 2) {
			x.write(oldChunk, 2, 5)
			x.write(Key{1, 10 + l, 0}, 0, 5)
			x.maintain(true)
		}
		x = x.afterPowerLoss()
		if x.wantSuspect(oldChunk, 1<<2, 1<<2); x.IsSuspect(Key{1, 10, 0}) {
			t.Error("a chunk is still marked after its write-back")
		}
	})
}

func TestLostMarksExplainATornBlockOnlyAfterAPowerLoss(t *testing.T) {
	for name, tc := range map[string]struct {
		stop func(*Disk) error
		boot string
		torn extents
	}{
		"clean stop": {(*Disk).Close, "b", 0},
		"kill":       {(*Disk).Abandon, "a", 0},
		"power loss": {(*Disk).Abandon, "b", allExtents},
	} {
		t.Run(name, func(t *testing.T) {
			withMarkedDisk(t, func(t *testing.T, x *markedDisk) {
				must(t, errors.Join(tc.stop(x.Disk), x.mem.Remove("/d/marks")))
				x = openMarked(t, x.mem, tc.boot).afterPowerLoss()
				if x.wantSuspect(oldChunk, allExtents, tc.torn); tc.torn == 0 {
					x.wantOldEpoch()
				}
			})
		})
	}
}

func TestSyncedCreationsAndRandomWritesRarelySyncTheMarks(t *testing.T) {
	withMarkedDisk(t, func(t *testing.T, x *markedDisk) {
		const chunks, ticks = 64, 10
		for i := range uint32(2 * chunks) {
			x.write(Key{1, 6, i / 2}, i%2, 5)
			x.syncAndTick(0)
		}
		if x.syncAndTick(2); x.syncs.Load() > 2 {
			t.Errorf("%d syncs for %d new chunks", x.syncs.Load(), chunks)
		}
		x.syncs.Store(0)
		rng := rand.New(rand.NewPCG(1, 2))
		for range ticks {
			for range 8 * chunks {
				x.write(Key{1, 6, rng.Uint32N(chunks)}, rng.Uint32N(16), 5)
			}
			x.syncAndTick(1)
		}
		if n := x.syncs.Load(); n > 2*chunks+growthBurst+ticks*growthPerTick {
			t.Errorf("%d syncs for random writes to %d chunks", n, chunks)
		}
	})
}

// I-8.
func TestAPowerLossChangesNothingOutsideTheSuspectRanges(t *testing.T) {
	withMarkedDisk(t, func(t *testing.T, x *markedDisk) {
		rng, p := rand.New(rand.NewPCG(3, 4)), make([]byte, block)
		want := map[Key]map[uint32]byte{}
		for step := range ashlar.Epoch(150) {
			k := Key{1, 10 + ashlar.LayerID(rng.IntN(2)), 0}
			switch n := rng.Uint32N(12); {
			case n < 6:
				if want[k] == nil {
					want[k] = map[uint32]byte{}
				}
				x.write(k, n, step+1)
				want[k][n] = byte(step + 1)
			case n < 8:
				must(t, x.SyncLayer(1, k.Layer))
			case n < 11:
				x.maintain(true)
			default:
				must(t, x.Delete(k))
				delete(want, k)
			}
			y := openMarked(t, x.mem.CrashClone(rng), "b")
			for k, written := range want {
				s, _ := y.marks.suspicion(k)
				for n, b := range written {
					if _, _, err := y.Read(k, n*extentSize, block, p); y.Has(k) && !s.torn.contains(1<<n) && (err != nil || p[0] != b) {
						t.Fatalf("step %d: unmarked extent %d of %v has %d, want %d: %v", step, n, k, p[0], b, err)
					}
				}
			}
			must(t, y.Abandon())
		}
	})
}

// isMarked tells whether a chunk may have been written since its last sync.
func (m *marks) isMarked(k Key) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, own := m.chunks[k]
	_, ranged := m.grains[grainOf(k.Layer)]
	return own || ranged
}

func TestMarksAreDroppedOnceEverythingIsSynced(t *testing.T) {
	d := memDisk(t, vfs.NewMem())
	for i := range uint32(50) {
		put(t, d, Key{1, 5, i}, "x")
	}
	if !d.marks.isMarked(Key{1, 5, 7}) {
		t.Fatal("not marked") // I-8
	}
	if err := d.SyncGroup(1); err != nil {
		t.Fatal(err)
	}
	d.maintain(true)
	d.maintain(true)
	if d.marks.isMarked(Key{1, 5, 7}) || d.unsynced.count() != 0 {
		t.Error("marked and clean")
	}
	put(t, d, Key{1, 5, 7}, "y")
	if !d.marks.isMarked(Key{1, 5, 7}) || d.marks.isMarked(Key{1, 5, 8}) {
		t.Error("an overwrite marks its chunk and no other")
	}
}

func TestCreatingFilesCostsFewMarks(t *testing.T) {
	d := memDisk(t, vfs.NewMem())
	for l := range ashlar.LayerID(2 * markGrain) {
		if l%16 == 0 {
			put(t, d, Key{1, l + 1, 0}, "x")
		}
	}
	_ = d.marks.j.waitAll()
	bodies, _, err := d.marks.j.read()
	if err != nil || len(bodies) > 5 {
		t.Fatalf("%d marks for 512 files: %v", len(bodies), err)
	}
}

// A write that was synced here may be missing elsewhere as long as it is in
// flight, and the table that says so does not survive a power loss.
func TestAChunkStaysMarkedWhileAWriteToItIsInFlight(t *testing.T) {
	d := memDisk(t, vfs.NewMem())
	k, other := Key{1, 5, 7}, Key{1, 5, 8}
	put(t, d, other, "x")
	slot, err := d.inflight.Begin(k.Group, 1, 1, &wire.Inflight{Layer: k.Layer, Chunk: k.Index, Len: 1})
	if err != nil {
		t.Fatal(err)
	}
	put(t, d, k, "x")
	d.inflight.Applied(slot)
	if err := d.SyncLayer(1, 5); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		d.maintain(true)
	}
	if !d.marks.isMarked(k) || d.marks.isMarked(other) {
		t.Errorf("in flight: marked %v, another chunk %v, want true, false", d.marks.isMarked(k), d.marks.isMarked(other))
	}
	d.inflight.Done(slot)
	d.maintain(true)
	if d.marks.isMarked(k) {
		t.Error("marked when the write is on every member")
	}
}

func TestWithoutABootIDEveryCrashCountsAsAPowerLoss(t *testing.T) {
	withMarkedDisk(t, func(t *testing.T, x *markedDisk) {
		must(t, x.Close())
		x = openMarked(t, x.mem, "")
		x.write(oldChunk, 0, 5)
		must(t, x.Abandon())
		openMarked(t, x.mem, "").wantSuspect(oldChunk, 1, 1)
	})
}

// I-8
func TestATruncationOfAnUnverifiedChunkKeepsItsBlocksTorn(t *testing.T) {
	withMarkedDisk(t, func(t *testing.T, x *markedDisk) {
		x.write(oldChunk, 0, 5)
		x = x.afterPowerLoss()
		must(t, x.mem.Overwrite(x.chunkPath(oldChunk), []byte("torn"), dataOff(ashlar.ChunkSizeMax)))
		must(t, x.SetVerified(1))
		c, err := x.lockForWrite(oldChunk)
		must(t, err)
		err = x.cutChunk(c, 100, 6)
		x.unlock(c)
		must(t, err)
		for keep, y := range map[uint16]*markedDisk{100: x, 0: x.afterPowerLoss()} {
			got, err := y.Inspect(oldChunk, 0, block)
			must(t, err)
			if b := got.List[0]; !b.Is(wire.BlockTorn) || !b.Is(wire.BlockRecorded) || b.Keep != keep {
				t.Errorf("the block has the flags %b and keeps %d bytes, want it recorded as torn with %d", b.Flags, b.Keep, keep)
			}
		}
	})
}
