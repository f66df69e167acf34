package chunkstore_test

import (
	"bytes"
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/crashtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The two layers have their chunks in different directories.
const lowerLayer, upperLayer = 10, 300

func upperChunk(i uint32) chunkstore.Key {
	return chunkstore.Key{Group: 1, Layer: upperLayer, Index: i}
}

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// changedSinceSnapshot writes two layers, and returns what the upper one shows. Its chunks are
// overwritten, appended to and partly zeroed.
func changedSinceSnapshot(t *testing.T, d *chunkstore.Disk) (want [4][]byte) {
	t.Helper()
	write := func(l ashlar.LayerID, chunk uint32, off, n int, b byte) {
		data := bytes.Repeat([]byte{b}, n)
		check(t, chunkstoretest.Write(d, chunkstore.Key{Group: 1, Layer: l, Index: chunk}, uint32(off), data, 1))
		copy(want[chunk][off:], data)
	}
	for i := range uint32(len(want)) {
		want[i] = make([]byte, 40*block)
		write(lowerLayer, i, 0, 20*block, byte(1+i))
	}
	check(t, d.Freeze(1, lowerLayer, 2, []ashlar.LayerID{upperLayer}))
	write(upperLayer, 0, 15*block+100, 2*block, 5)
	write(upperLayer, 1, 20*block-10, block, 6)
	write(upperLayer, 1, 35*block, block, 7)
	check(t, chunkstoretest.WriteZero(d, upperChunk(2), 2*block, 3*block, 1))
	clear(want[2][2*block : 5*block])
	write(upperLayer, 3, 0, 3*block, 8)
	check(t, d.SyncLayer(1, upperLayer))
	return want
}

// mergeByFolding merges the layers. Chunk 3 is merged as on a full disk.
func mergeByFolding(d *chunkstore.Disk) error {
	return errors.Join(
		d.Fold(upperChunk(0), 2, nil), d.Fold(upperChunk(1), 2, nil), d.Fold(upperChunk(2), 2, nil),
		d.Fill(upperChunk(3), 0, 8*block, 2), d.DiscardCovered(upperChunk(3), 8*block, 2),
		d.Take(1, lowerLayer, upperLayer, 0, wire.HiddenNone, 2, nil), d.Unstack(1, lowerLayer, upperLayer), d.DeleteLayer(1, lowerLayer))
}

// I-8.
func TestAFoldSurvivesACrashBeforeEveryStep(t *testing.T) {
	t.Parallel()
	// In real time, a periodic sync would copy the table of in-flight writes while the fold changes it.
	synctest.Test(t, crashBeforeEveryStepOfAFold)
}

func crashBeforeEveryStepOfAFold(t *testing.T) {
	for name, crashes := range map[string]func(*vfs.Mem, uint64, func(*vfs.Mem, string)) *crashtest.FS{"power": crashtest.New, "kill": crashtest.NewKill} {
		for seed := range crashtest.Seeds(t, 1) {
			var want [4][]byte
			fsys := crashes(vfs.NewMem(), seed, func(clone *vfs.Mem, at string) {
				c := chunkstoretest.Place{FS: clone, Dir: "/disk"}.Config()
				if name == "power" {
					c.BootID = "the boot after the power loss"
				}
				d, err := chunkstore.Open(c)
				if err != nil {
					t.Errorf("%s: %v", at, err)
					return
				}
				defer d.Close()
				vet(t, d, at)
				for i := range uint32(len(want)) { // a scrub must find nothing
					if _, bad, err := d.Verify(chunkstore.Key{Group: 1, Layer: lowerLayer, Index: i}); err != nil || len(bad) > 0 {
						t.Errorf("%s: lower chunk %d has the damage %v: %v", at, i, bad, err)
					}
				}
				shows(t, d, at, upperLayer, want)
				if err := mergeByFolding(d); err != nil {
					t.Errorf("%s: merging again: %v", at, err)
				}
				shows(t, d, at+", merged", upperLayer, want)
			})
			fsys.Pause(true)
			d := chunkstoretest.Place{FS: fsys, Dir: "/disk"}.Format(t)
			want = changedSinceSnapshot(t, d)
			fsys.Pause(false)
			check(t, mergeByFolding(d))
			fsys.Pause(true)
			shows(t, d, "at the end", upperLayer, want)
			if _, kinds := fsys.Steps(); kinds&errfs.Rename == 0 || kinds&errfs.PunchHole == 0 {
				t.Fatalf("%s: the merge had only steps of the kinds %b", name, kinds)
			}
		}
	}
}

func TestAFoldWritesOnlyTheChangesAndNeedsNoSpace(t *testing.T) {
	var written atomic.Int64
	m := vfs.NewMem()
	p := chunkstoretest.Place{Dir: "/disk", FS: errfs.Wrap(m, func(op errfs.Op) error {
		if op.Kind == errfs.Write && strings.Contains(op.Path, "/chunks/") {
			written.Add(int64(op.Len))
		}
		return nil
	})}
	check(t, p.Format(t).Close())
	c := p.Config()
	c.Reserve = 16 << 20
	d, want := chunkstoretest.Open(t, c), bytes.Repeat([]byte{1}, chunkstoretest.Size-100)
	check(t, chunkstoretest.Write(d, chunkstore.Key{Group: 1, Layer: lowerLayer}, 0, want, 1), d.Freeze(1, lowerLayer, 2, []ashlar.LayerID{upperLayer}))
	copy(want[70000:], "changed")
	check(t, chunkstoretest.Write(d, upperChunk(0), 70000, []byte("changed"), 1))
	u, err := m.Usage("/disk")
	m.SetCapacity(u.Total - u.Free + 64<<10) // far less than any claim must leave
	written.Store(0)
	check(t, err, d.Fold(upperChunk(0), 2, nil))
	if left, _ := d.ChunksOf(1, lowerLayer, 0, 1); len(left) > 0 || written.Load() > 4*block {
		t.Errorf("the fold of one block wrote %d bytes, and left the chunks %v", written.Load(), left)
	}
	if got := chunkstoretest.MustRead(t, d, upperChunk(0), 0, chunkstoretest.Size); !bytes.Equal(got[:len(want)], want) {
		t.Error("the fold changed the data")
	}
	if end, err := d.End(upperChunk(0), 0, chunkstoretest.Size); err != nil || int(end) != len(want) {
		t.Errorf("the data ends at %d, want %d: %v", end, len(want), err)
	}
	m.SetCapacity(0)
}

// Another replica may not have filled a block. A resynchronization from there makes the block
// absent here, and the lower block must then show again.
func TestOnlyBlocksThatAllReplicasCoverAreDiscarded(t *testing.T) {
	d := chunkstoretest.Place{FS: vfs.NewMem(), Dir: "/disk"}.Format(t)
	want := changedSinceSnapshot(t, d)
	check(t, d.Fill(upperChunk(3), 0, 20*block, 2), d.DiscardCovered(upperChunk(3), 5*block, 2))
	holes, err := d.Holes(chunkstore.Key{Group: 1, Layer: lowerLayer, Index: 3})
	if err != nil || holes[0] != (chunkstore.Region{Len: 5 * block}) {
		t.Fatalf("the lower chunk has the holes %v: %v", holes, err)
	}
	check(t, d.Import(upperChunk(3), &wire.Copy{ChunkSize: chunkstoretest.Size, Off: 5 * block, States: make([]byte, 15)}, 3))
	shows(t, d, "after the resynchronization", upperLayer, want)
}

func TestAChunkThatAMergeCannotRenameSurvivesARestart(t *testing.T) {
	var full atomic.Bool
	p := chunkstoretest.Place{Dir: "/disk", FS: errfs.Wrap(vfs.NewMem(), func(op errfs.Op) error {
		if op.Kind == errfs.Rename && full.Load() {
			return syscall.ENOSPC
		}
		return nil
	})}
	d := p.Format(t)
	want := changedSinceSnapshot(t, d)
	full.Store(true)
	if err := d.Fold(upperChunk(0), 2, nil); !errors.Is(err, ashlar.NoSpace) {
		t.Fatalf("the fold ended with %v", err)
	}
	full.Store(false)
	check(t, d.Close())
	d = chunkstoretest.Open(t, p.Config())
	shows(t, d, "after the restart", upperLayer, want)
	check(t, mergeByFolding(d))
	shows(t, d, "after the merge", upperLayer, want)
}

// A metadata restore takes the end of a chunk as the least size of its file.
func TestATruncationOverASnapshotKeepsItsExactEnd(t *testing.T) {
	t.Parallel()
	for _, folds := range []bool{false, true} {
		for _, size := range []uint32{1000, 5000, 4 * block, 85938} {
			d := chunkstoretest.Place{FS: vfs.NewMem(), Dir: "/disk"}.Format(t)
			k := upperChunk(0)
			want := func(when string) {
				t.Helper()
				if end, err := d.End(k, 0, chunkstoretest.Size); err != nil || end != size {
					t.Errorf("fold %t, %s: the end is %d, want %d: %v", folds, when, end, size, err)
				}
			}
			check(t, chunkstoretest.Write(d, chunkstore.Key{Group: 1, Layer: lowerLayer}, 0, bytes.Repeat([]byte{1}, 40*block), 1),
				d.Freeze(1, lowerLayer, 2, []ashlar.LayerID{upperLayer}), d.Truncate(k, size, 1))
			if folds {
				check(t, d.Fold(k, 2, nil))
			}
			check(t, d.Take(1, lowerLayer, upperLayer, 0, wire.HiddenNone, 2, nil), d.Unstack(1, lowerLayer, upperLayer))
			want("after the merge")

			in := &wire.Copy{ChunkSize: chunkstoretest.Size, End: size}
			var err error
			in.States, in.Sums, in.Data, err = d.Export(k, 0, 48*block, make([]byte, 48*block))
			k.Index++
			check(t, err, d.Import(k, in, 3))
			want("on a new replica")
		}
	}
}
