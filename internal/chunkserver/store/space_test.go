package store_test

import (
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
	"github.com/ashlarfs/ashlar/internal/sys/sorted/sortedtest"
)

// fillDisk writes a layer until the disk is full, and returns its size.
func fillDisk(t *testing.T, s *store.Store, layer ashlar.LayerID) (size uint64) {
	for {
		if err := write(s, layer, size, mib, 1); err != nil {
			wantKind(t, err, ashlar.NoSpace)
			return size
		}
		size += mib
	}
}

func TestAFullDiskOverwritesAllItsDataTwiceAndDeletes(t *testing.T) {
	s := create(t, store.Config{FS: disk(200 * mib), Engine: pebble})
	size := fillDisk(t, s, 1)
	if free := s.Usage().Free; size < 175*mib || free > mib {
		t.Fatalf("the disk is full after %d MiB, with %d bytes free", size/mib, free)
	}
	var wg sync.WaitGroup
	for worker := range uint64(4) {
		wg.Go(func() {
			for i := worker; i < 2*(size/mib/4*4); i += 4 {
				if err := write(s, 1, i%(size/mib/4*4)*mib, mib, 2); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	for i := range uint64(3000) {
		must(t, write(s, 1, mib+i*7%(size/block-256)*block, block, 3))
	}
	mustRead(t, s, 1, 0, mib, 2)
	wantKind(t, write(s, 2, 0, mib, 4), ashlar.NoSpace)
	must(t, commit(s, func(t *store.Txn) {
		t.Claim = store.Repair
		t.Write(2, 0, stamped(0, mib, 4), nil, extent.Version{})
	}))
	must(t, commit(s, func(t *store.Txn) { t.DeleteLayer(1) }))
	if again := fillDisk(t, s, 3); again+4*mib < size {
		t.Fatalf("after the deletion %d MiB fit, and before it %d MiB", again/mib, size/mib)
	}
	must(t, s.Audit())
}

func TestADiskThatAnotherProgramHasFilledStillDeletesAndRestarts(t *testing.T) {
	c := store.Config{FS: disk(200 * mib), Dir: dir, Engine: pebble, Manual: true}
	s := create(t, c)
	for i := range uint64(20) {
		must(t, errors.Join(write(s, 1, i*mib, mib, 1), write(s, 2, i*mib, block, 1)))
	}
	other, err := c.FS.Create("/other")
	for at := int64(0); err == nil; at += mib {
		_, err = other.WriteAt(make([]byte, mib), at)
	}
	s.Abandon()
	s, err = store.Open(c)
	must(t, err)
	defer s.Abandon()
	wantKind(t, write(s, 3, 0, mib, 2), ashlar.NoSpace)
	must(t, errors.Join(commit(s, func(t *store.Txn) { t.DeleteLayer(1) }), write(s, 3, 0, mib, 2), s.Audit()))
	mustRead(t, s, 2, 19*mib, block, 1)
}

func TestWritesFailWhileTheFileSystemHasNoRoomForACheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := disk(200 * mib)
		s := create(t, store.Config{FS: mem, Manual: true})
		must(t, write(s, 1, 0, block, 1))
		mem.SetCapacity(1)
		if free := s.Usage().Free; free != 0 {
			t.Fatalf("%d bytes are free", free)
		}
		wantKind(t, write(s, 1, block, block, 2), ashlar.NoSpace)
		mustRead(t, s, 1, 0, block, 1)
		mem.SetCapacity(200 * mib)
		<-time.After(2 * time.Second)
		must(t, errors.Join(write(s, 1, block, block, 2), s.Audit()))
	})
}

func TestRestartsOnAFullFileSystemLeaveRoomInTheJournal(t *testing.T) {
	mem := disk(200 * mib)
	c := store.Config{FS: mem, Dir: dir, Engine: sortedtest.Engine{}, Manual: true, Sizes: store.Sizes{Journal: 128 << 10, Reserve: mib}}
	s := create(t, c)
	err := write(s, 1, 0, block, 1)
	for mem.SetCapacity(1); err == nil; s, err = store.Open(c) {
		s.Abandon()
	}
	wantKind(t, err, ashlar.NoSpace)
	mem.SetCapacity(200 * mib)
	s, err = store.Open(c)
	must(t, err)
	mustRead(t, s, 1, 0, block, 1)
	must(t, errors.Join(s.Audit(), s.Close()))
}

func TestEmptyLayersCannotTakeTheSpaceThatADeletionNeeds(t *testing.T) {
	mem := disk(64 * mib)
	s := create(t, store.Config{FS: mem, Engine: pebble, Manual: true, Sizes: store.Sizes{Cost: 16}})
	fillDisk(t, s, 1)
	random, attributes := rand.NewChaCha8([32]byte{}), make([]byte, 512)
	var err error
	for layer := ashlar.LayerID(2); err == nil; layer++ {
		_, _ = random.Read(attributes)
		err = commit(s, func(t *store.Txn) { t.SetLayer(layer, index.Record{Attributes: string(attributes)}) })
	}
	wantKind(t, err, ashlar.NoSpace)
	if u, _ := mem.Usage(dir); u.Free < s.Usage().Reserve/2 {
		t.Fatalf("only %d bytes are left for the compactions of the index", u.Free)
	}
	must(t, commit(s, func(t *store.Txn) { t.Zero(1, 0, block, extent.Version{}) }))
	must(t, errors.Join(commit(s, func(t *store.Txn) { t.DeleteLayer(1) }), write(s, 2, 0, mib, 2)))
}
