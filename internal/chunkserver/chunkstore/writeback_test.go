package chunkstore

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock/clocktest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

// slowSyncFS delays the next sync of a directory.
type slowSyncFS struct {
	vfs.FS
	delay atomic.Int64
}

func (f *slowSyncFS) SyncDir(name string) error {
	<-time.After(time.Duration(f.delay.Swap(0)))
	return f.FS.SyncDir(name)
}

func TestAWriteSurvivesAPowerLossAfterTheWriteBackTime(t *testing.T) {
	t.Parallel()
	for name, earlierSync := range map[string]time.Duration{"idle disk": 0, "after a slow sync": 25 * time.Second} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := vfs.NewMem()
				slow := &slowSyncFS{FS: m}
				if err := Format(m, "/d", testCluster); err != nil {
					t.Fatal(err)
				}
				d, err := Open(Config{FS: slow, Dir: "/d", Cluster: testCluster, BootID: "a", Reserve: 1, Clock: clocktest.Bubble})
				if err != nil {
					t.Fatal(err)
				}
				defer d.Close()
				put(t, d, Key{1, 5, 0}, "earlier")
				<-time.After(WriteBackAge - time.Second)
				k := Key{2, 6, 0}
				put(t, d, k, "data")
				slow.delay.Store(int64(earlierSync))
				<-time.After(30 * time.Second) // as the manual says
				synctest.Wait()

				p := make([]byte, block)
				if _, _, err := memDisk(t, m.CrashClone(nil)).Read(k, 0, block, p); err != nil || string(p[:4]) != "data" {
					t.Errorf("read %q after the power loss: %v", p[:4], err)
				}
			})
		})
	}
}

func TestUnsyncedChunksAreNotReadAgainAfterTheyWereClosed(t *testing.T) {
	t.Parallel()
	const chunks = 40
	m := vfs.NewMem()
	if err := Format(m, "/d", testCluster); err != nil {
		t.Fatal(err)
	}
	var reads atomic.Int64
	counted := errfs.Wrap(m, func(op errfs.Op) error {
		if op.Kind == errfs.Read && strings.Contains(op.Path, "/chunks/") {
			reads.Add(1)
		}
		return nil
	})
	d, err := Open(Config{FS: counted, Dir: "/d", Cluster: testCluster, BootID: "a", Reserve: 1, Descriptors: NewDescriptorPool(4)})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	for l := range ashlar.LayerID(chunks) {
		put(t, d, Key{1, 1 + l, 0}, "data")
	}
	reads.Store(0)
	if unborn, err := d.Unborn(1); err != nil || len(unborn) > 0 || reads.Load() > 0 {
		t.Errorf("the search for chunks without a header made %d reads and found %v: %v", reads.Load(), unborn, err)
	}
	if err := d.SyncGroup(1); err != nil || reads.Load() > 0 {
		t.Errorf("the sync made %d reads: %v", reads.Load(), err)
	}

	after, p := memDisk(t, m.CrashClone(nil)), make([]byte, block)
	for l := range ashlar.LayerID(chunks) {
		if _, _, err := after.Read(Key{1, 1 + l, 0}, 0, block, p); err != nil || string(p[:4]) != "data" {
			t.Fatalf("read %q from layer %d after a power loss: %v", p[:4], 1+l, err)
		}
	}
}

func TestASyncStartsAllWriteBacksBeforeItWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := openTraced(t, Config{})
		for chunks, hints := range map[int]int{1: 0, syncParallel: 0, 20: 20} {
			for i := range uint32(chunks) {
				put(t, x.Disk, Key{1, 5, i}, "x")
			}
			ops := x.trace(errfs.Writeback|errfs.Sync, func() { must(t, x.SyncLayer(1, 5)) })
			if slices.Index(ops, errfs.Sync) != hints || len(ops) != hints+chunks {
				t.Errorf("the sync of %d chunks made the calls %v", chunks, ops)
			}
		}
	})
}

// A second sync of all merged chunks would occupy a hard disk for seconds.
func TestAMergeLeavesNothingForTheWriteBack(t *testing.T) {
	x := newCataloged(t)
	must(t, x.d.Freeze(1, 5, 2, []ashlar.LayerID{6}))
	x.key.Layer = 6
	x.write(block, block, 2)
	must(t, x.d.Take(1, 5, 6, 0, 1, 3, nil))
	if left := x.d.unsynced.in(1); len(left) > 0 {
		t.Errorf("%v will be synced again", left)
	}
}
