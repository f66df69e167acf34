package store_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/segment"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/storetest"
	"github.com/ashlarfs/ashlar/internal/sys/sorted/sortedtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

// trackingFS knows its open files.
type trackingFS struct {
	vfs.FS
	open sync.Map // *trackedFile to name
}

type trackedFile struct {
	vfs.File
	fs *trackingFS
}

func (t *trackingFS) track(name string, open func(string) (vfs.File, error)) (vfs.File, error) {
	f, err := open(name)
	if err != nil {
		return nil, err
	}
	tracked := &trackedFile{f, t}
	t.open.Store(tracked, name)
	return tracked, nil
}

func (t *trackingFS) Open(name string) (vfs.File, error)   { return t.track(name, t.FS.Open) }
func (t *trackingFS) Create(name string) (vfs.File, error) { return t.track(name, t.FS.Create) }

func (t *trackingFS) OpenOrCreate(name string) (f vfs.File, created bool, err error) {
	f, err = t.track(name, func(name string) (f vfs.File, err error) {
		f, created, err = t.FS.OpenOrCreate(name)
		return f, err
	})
	return f, created, err
}

func (t *trackingFS) mustHaveNoOpenFile(test *testing.T) {
	test.Helper()
	for _, name := range t.open.Range {
		test.Fatalf("%s is still open", name)
	}
}

func (f *trackedFile) Close() error {
	f.fs.open.Delete(f)
	return f.File.Close()
}

// An open file would keep an administrator from unmounting the disk.
func TestAStoreClosesAllFilesWhenItsDiskHasFailed(t *testing.T) {
	forSeeds(t, 1, func(t *testing.T, seed uint64) {
		mem := vfs.NewMem()
		m := newMachine(t, mem, pebble, seed)
		for range 60 {
			var callsLeft atomic.Int64
			callsLeft.Store(1 + m.rng.Int64N(3000))
			fsys := &trackingFS{FS: errfs.Wrap(mem, func(errfs.Op) error {
				if callsLeft.Add(-1) < 0 {
					return syscall.EIO
				}
				return nil
			})}
			m.config.FS = mem
			must(t, errors.Join(m.open(storetest.PowerLoss), m.check(0), m.Close()))
			m.config.FS = fsys
			err := m.open(storetest.Kill)
			for err == nil {
				err = m.run(1)
			}
			if callsLeft.Load() >= 0 {
				t.Fatal(err)
			}
			if m.Store != nil {
				m.Abandon()
			}
			fsys.mustHaveNoOpenFile(t)
			mem = mem.CrashClone(m.rng)
		}
	})
}

func TestAReadDuringTheEndOfAStoreLeavesNoFileOpen(t *testing.T) {
	var beforeOpen func()
	fsys := &trackingFS{FS: errfs.Wrap(disk(200*mib), func(op errfs.Op) error {
		if op.Kind == errfs.Open && beforeOpen != nil {
			beforeOpen()
		}
		return nil
	})}
	c := store.Config{FS: fsys, Dir: dir, Engine: sortedtest.Engine{}, Manual: true}
	s := create(t, c)
	must(t, errors.Join(write(s, 1, 0, mib, 1), s.Close()))
	s, err := store.Open(c)
	must(t, err)
	beforeOpen = s.Abandon
	_, err = s.Read(1, 1, 0, make([]byte, block), nil)
	wantKind(t, err, ashlar.IO)
	fsys.mustHaveNoOpenFile(t)
}

func TestAReadDuringTheRemovalOfASegmentLeavesItClosed(t *testing.T) {
	var beforeRemove func()
	fsys := &trackingFS{FS: errfs.Wrap(vfs.NewMem(), func(op errfs.Op) error {
		if op.Kind == errfs.Remove {
			beforeRemove()
		}
		return nil
	})}
	segments, _, err := segment.Open(fsys, dir, 0, nil)
	must(t, err)
	number, _, err := segments.NewWriter(mib, mib).Allocate(block)
	must(t, err)
	beforeRemove = func() { segments.Read(number, make([]byte, block), 0) }
	must(t, segments.Remove(number))
	fsys.mustHaveNoOpenFile(t)
}
