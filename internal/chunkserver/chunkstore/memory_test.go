package chunkstore_test

import (
	"bytes"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

var unsyncedKey = chunkstore.Key{Group: 1, Layer: 9}

// killedDisk returns a disk whose process was killed. It had synced "old", and then
// written "new" over it.
func killedDisk(t *testing.T) *vfs.Mem {
	t.Helper()
	m := vfs.NewMem()
	killedIn(t, m, "/disk")
	return m
}

// killedIn is killedDisk in a directory.
func killedIn(t *testing.T, m *vfs.Mem, dir string) {
	t.Helper()
	d := chunkstoretest.Place{FS: m, Dir: dir}.Format(t)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(chunkstoretest.Write(d, unsyncedKey, 0, bytes.Repeat([]byte("old"), 10000), 1))
	check(d.SyncLayer(1, 9))
	check(chunkstoretest.Write(d, unsyncedKey, 0, bytes.Repeat([]byte("new"), 10000), 1))
	check(d.Abandon())
	m.ReleaseLocks()
}

// The machine goes on: only the disk was mounted again. I-8.
func TestAfterADiskWasMountedAgainWhatWasNotSyncedIsSuspect(t *testing.T) {
	m := killedDisk(t).CrashClone(nil) // the write-back at its unmounting failed
	d := chunkstoretest.Open(t, chunkstoretest.Place{FS: m, Dir: "/disk"}.Config())
	if !d.IsSuspect(unsyncedKey) || !d.BootChanged() {
		t.Errorf("what was written and not synced is served as if it were there: suspect %v, power lost %v",
			d.IsSuspect(unsyncedKey), d.BootChanged())
	}
}

// Linux calls a page clean that it failed to write, and forgets the error with the file's
// inode. No fsync may be believed of what a killed process left. I-8.
func TestWhatCouldNotBeWrittenBackWhileNobodyHadTheDiskOpenIsSuspect(t *testing.T) {
	m := killedDisk(t)
	m.FailWriteback()
	d := chunkstoretest.Open(t, chunkstoretest.Place{FS: m, Dir: "/disk"}.Config())
	if !d.IsSuspect(unsyncedKey) {
		if err := d.SyncLayer(1, 9); err != nil {
			t.Fatal(err)
		}
		t.Errorf("a sync returned of %q, which the disk does not have", chunkstoretest.MustRead(t, d, unsyncedKey, 0, block)[:3])
	}
}

// The kernel tells of that once. Whoever is told may not live to note it, or find that the disk
// fails still, and another disk of the same file system has to know, too. I-8.
func TestAFailedWriteBackThatOneOpeningWasToldOfIsKnownToAll(t *testing.T) {
	m := vfs.NewMem()
	for _, dir := range []string{"/disk", "/other"} {
		killedIn(t, m, dir)
	}
	m.FailWriteback()
	var told atomic.Bool
	c := chunkstoretest.Place{Dir: "/disk", FS: errfs.Wrap(m, func(op errfs.Op) error {
		if told.Load() && op.Kind&errfs.Mutation != 0 {
			return syscall.EIO
		}
		told.CompareAndSwap(false, op.Kind&errfs.SyncAll != 0)
		return nil
	})}.Config()
	if _, err := chunkstore.Open(c); err == nil || !told.Load() {
		t.Fatalf("it opened (%v), and was told: %v", err, told.Load())
	}
	for _, dir := range []string{"/disk", "/other"} {
		d := chunkstoretest.Open(t, chunkstoretest.Place{FS: m, Dir: dir}.Config())
		if !d.IsSuspect(unsyncedKey) {
			t.Errorf("%s: what could not be written counts as there", dir)
		}
	}
}

func TestWhatAKilledProcessLeftIsNotSuspectWhileTheDiskStaysMounted(t *testing.T) {
	m := killedDisk(t)
	d := chunkstoretest.Open(t, chunkstoretest.Place{FS: m, Dir: "/disk"}.Config())
	if d.IsSuspect(unsyncedKey) || d.BootChanged() {
		t.Error("everything that was written counts as lost")
	}
}

// The kernel fails to write a chunk back that nobody has open any more, and forgets that with
// the file's inode. So it is written before it is closed, and what is told then loses the disk.
func TestAChunkIsNotClosedBeforeItsWriteBack(t *testing.T) {
	m := vfs.NewMem()
	c := chunkstoretest.Place{FS: m, Dir: "/disk"}.Config()
	c.Descriptors = chunkstore.NewDescriptorPool(1)
	if err := chunkstore.Format(m, "/disk", chunkstoretest.Cluster); err != nil {
		t.Fatal(err)
	}
	d := chunkstoretest.Open(t, c)
	for layer := range ashlar.LayerID(3) { // the last of them stays open
		k := chunkstore.Key{Group: 1, Layer: 9 + layer}
		if err := chunkstoretest.Write(d, k, 0, []byte("acknowledged"), 1); err != nil {
			t.Fatal(err)
		}
	}
	m.FailWriteback()
	for _, k := range []chunkstore.Key{{Group: 1, Layer: 9}, {Group: 1, Layer: 10}} {
		if err := d.SyncLayer(k.Group, k.Layer); err != nil {
			continue // the disk is lost, and says so
		}
		after := chunkstoretest.Open(t, chunkstoretest.Place{FS: m.CrashClone(nil), Dir: "/disk"}.Config())
		if got, err := chunkstoretest.Read(after, k, 0, block); err != nil || !bytes.HasPrefix(got, []byte("acknowledged")) {
			t.Errorf("%v was synced, and is not there after a loss of power: %q, %v", k, got[:min(len(got), 12)], err)
		}
	}
}
