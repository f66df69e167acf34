package chunkstore

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A replaced replica is deleted if the primary lists no unresolved chunk. I-16
func TestAnEntryThatAFullDiskRefusedIsNotLost(t *testing.T) {
	var full atomic.Bool
	full.Store(true)
	fsys := errfs.Wrap(vfs.NewMem(), func(op errfs.Op) error {
		if full.Load() && strings.Contains(op.Path, unresolvedName+"/") {
			return syscall.ENOSPC
		}
		return nil
	})
	must(t, Format(fsys, "/d", testCluster))
	var d *Disk
	restart := func() {
		var err error
		if d != nil {
			must(t, d.Close())
		}
		d, err = Open(Config{FS: fsys, Dir: "/d", Cluster: testCluster, BootID: "boot", Reserve: 1})
		must(t, err)
	}
	restart()
	k, awaited := Key{1, 5, 0}, []ashlar.DiskID{7}
	must(t, d.Store(k, &wire.Blocks{ChunkSize: ashlar.ChunkSizeMin, List: []wire.Block{{State: Lost}}}, false, 1))
	for range 2 {
		restart()
		for _, suspect := range d.Suspect(1) { // as before a primary serves
			_, _, err := d.Info(Key{1, suspect.Layer, suspect.Index})
			must(t, err)
			d.ClearSuspect(k)
		}
		if !d.unresolved.Has(k) {
			t.Fatal("the chunk is not listed after a restart")
		}
	}
	full.Store(false)
	must(t, d.unresolved.Add(k, awaited))
	restart()
	if got := d.unresolved.Awaited(k); !slices.Equal(got, awaited) {
		t.Errorf("the chunk waits for %v, want %v", got, awaited)
	}
	must(t, d.Close())
}

// The masters would drain the disk for the damage of another.
func TestACopyOfABlockWithADamagedRecordIsNoFaultOfItsNewDisk(t *testing.T) {
	withMarkedDisk(t, func(t *testing.T, x *markedDisk) {
		k, p := Key{1, 6, 0}, bytes.Repeat([]byte{1}, block)
		must(t, x.Store(k, &wire.Blocks{ChunkSize: ashlar.ChunkSizeMin, List: []wire.Block{{State: Lost, Flags: wire.BlockBadRecord, Data: p}}}, false, 5))
		must(t, x.Close())
		x = openMarked(t, x.mem, "a")
		if _, _, err := x.Read(k, 0, block, p); !errors.Is(err, ashlar.Corrupt) || x.damaged.Load() != 1 || x.Inherited() != 1 {
			t.Errorf("%d damaged blocks, of which %d are inherited: %v", x.damaged.Load(), x.Inherited(), err)
		}
	})
}
