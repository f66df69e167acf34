// Package segment keeps blocks in large files. A segment has two copies of the checksums of its long
// extents, and then the blocks. Both parts only grow, and no address is allocated twice. The index
// decides which blocks are live.
//
// Nothing is durable before Sync.
//
// Lock order: Writer.mu, Files.mu.
package segment

import (
	"container/list"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/sys/lru"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

const (
	// SizeMax is the most data in one segment, in bytes.
	SizeMax = 256 << 20
	// sumsRoom is the sparse room for one copy of the checksums.
	sumsRoom = 4 << 20
	// DataStart is the offset in the file of the first block.
	DataStart = sumsCopies * sumsRoom
	// idleFilesMax is the number of unused files that stay open.
	idleFilesMax = 256
)

// Range is a range of a segment's data, in bytes.
type Range struct{ Start, End uint64 }

// Files is the segments of one disk. Its methods may be called concurrently.
type Files struct {
	fs   vfs.FS
	dir  string
	sums *lru.Cache[sumsKey, extent.Sums]
	// adopted returns the location of an adopted file.
	adopted func(number uint64) (Location, error)

	last       atomic.Uint64 // the highest number in use
	namesMu    sync.Mutex    // held during a sync of the directory
	syncedName uint64        // the names up to this number are durable

	// lastRead lets most reads avoid the lock. A file in it may have been closed, and its reads then fail.
	lastRead [idleFilesMax]atomic.Pointer[file]

	mu       sync.Mutex
	open     map[uint64]*file
	idle     list.List // of *file, least recently used first
	closed   bool
	removals uint64
}

// file is an open segment.
type file struct {
	vfs.File
	number, dataStart uint64
	users             int
	// written counts the writes, and synced those that a sync has covered. A file stays open while
	// they differ, because Linux can forget the write-back errors of a closed file.
	written, synced uint64
	idle            *list.Element
	removed         bool

	syncMu  sync.Mutex // Linux reports a write-back error to only one of two concurrent syncs
	syncErr error
}

// Open returns the segments in a directory, and their numbers. cacheBytes bounds the checksums in memory.
// adopted locates the segments from FirstAdopted on, or fails with fs.ErrNotExist.
func Open(fsys vfs.FS, dir string, cacheBytes int, adopted func(number uint64) (Location, error)) (*Files, []uint64, error) {
	if err := vfs.MakeDir(fsys, dir); err != nil {
		return nil, nil, err
	}
	names, err := fsys.List(dir)
	if err != nil {
		return nil, nil, err
	}
	s := &Files{fs: fsys, dir: dir, sums: lru.New[sumsKey, extent.Sums](cacheBytes), adopted: adopted, open: map[uint64]*file{}}
	var numbers []uint64
	for _, name := range names {
		if n, err := strconv.ParseUint(name, 16, 64); err == nil && n < FirstAdopted && path.Base(s.name(n)) == name {
			numbers = append(numbers, n)
			s.Reserve(n)
		}
	}
	return s, numbers, nil
}

func (s *Files) name(number uint64) string { return path.Join(s.dir, fmt.Sprintf("%012x", number)) }

func (s *Files) locate(number uint64) (Location, error) {
	if number >= FirstAdopted {
		return s.adopted(number)
	}
	return Location{s.name(number), DataStart}, nil
}

// Reserve keeps new segments from using a number or a lower one. It must be called before any write.
func (s *Files) Reserve(number uint64) { s.last.Store(max(s.last.Load(), number)) }

// Last returns the highest number in use.
func (s *Files) Last() uint64 { return s.last.Load() }

// create makes an empty segment.
func (s *Files) create() (uint64, error) {
	s.namesMu.Lock()
	defer s.namesMu.Unlock()
	number := s.last.Load() + 1
	f, err := s.fs.Create(s.name(number))
	if err != nil {
		return 0, err
	}
	s.last.Store(number)
	return number, f.Close()
}

func (s *Files) acquire(number uint64) (*file, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.open[number] == nil {
		removals := s.removals
		s.mu.Unlock()
		var opened vfs.File
		l, err := s.locate(number)
		if err == nil {
			opened, err = s.fs.Open(l.Name)
		}
		s.mu.Lock()
		switch {
		case err != nil:
			return nil, err
		case s.closed:
			opened.Close()
			return nil, fs.ErrClosed
		case s.open[number] != nil || s.removals != removals:
			opened.Close()
		default:
			s.open[number] = &file{File: opened, number: number, dataStart: l.DataStart}
		}
	}
	return s.hold(s.open[number]), nil
}

// hold keeps a file open until release. s.mu must be held.
func (s *Files) hold(f *file) *file {
	if f.users++; f.idle != nil {
		s.idle.Remove(f.idle)
		f.idle = nil
	}
	return f
}

func (s *Files) release(f *file, written bool) {
	s.mu.Lock()
	if written {
		f.written++
	}
	var unused *file
	switch f.users--; {
	case f.users > 0:
	case f.removed:
		unused = f
	case f.written == f.synced:
		if f.idle = s.idle.PushBack(f); s.idle.Len() > idleFilesMax {
			unused = s.idle.Remove(s.idle.Front()).(*file)
		}
	}
	if unused != nil {
		delete(s.open, unused.number)
	}
	s.mu.Unlock()
	if unused != nil {
		unused.Close()
	}
}

// use calls do with an open segment.
func (s *Files) use(number uint64, writes bool, do func(*file) error) error {
	f, err := s.acquire(number)
	if err != nil {
		return err
	}
	defer s.release(f, writes)
	return do(f)
}

// Read reads whole blocks. Unreadable blocks become zeros, and it returns false if there are any.
func (s *Files) Read(number uint64, p []byte, offset uint64) bool {
	last := &s.lastRead[number%idleFilesMax]
	if f := last.Load(); f != nil && f.number == number && f.readBlocks(p, offset) == nil {
		return true
	}
	f, err := s.acquire(number)
	if err != nil {
		clear(p)
		return false
	}
	defer s.release(f, false)
	last.Store(f)
	return vfs.ReadPages(p, func(p []byte, skip int) error { return f.readBlocks(p, offset+uint64(skip)) })
}

// ReadExtents reads the blocks of extents into p, which starts at a position of their layer. It skips
// those that are in no segment. Extents that are adjacent in both the layer and a segment share one read.
func (s *Files) ReadExtents(list extent.List, p []byte, position uint64) {
	for len(list) > 0 {
		first, n := &list[0], 1
		if first.Local() && !first.InJournal() {
			for n < len(list) && list[n].Local() && list[n].Start == list[n-1].End && list[n].Continues(&list[n-1]) {
				n++
			}
			s.Read(first.Segment, p[first.Start-position:extent.RoundUp(list[n-1].End)-position], first.Offset)
		}
		list = list[n:]
	}
}

// Overwrite writes blocks that are already allocated.
func (s *Files) Overwrite(number uint64, p []byte, offset uint64) error {
	return s.use(number, true, func(f *file) error {
		_, err := f.WriteAt(p, int64(f.dataStart+offset))
		return err
	})
}

// Size returns the end of a segment's data.
func (s *Files) Size(number uint64) (uint64, error) {
	info, err := s.fs.Stat(s.name(number))
	if err != nil {
		return 0, err
	}
	return extent.RoundUp(uint64(max(info.Size()-DataStart, 0))), nil
}

// WriteBack waits until the device has received a segment's changes. They are not yet durable.
func (s *Files) WriteBack(number uint64) error {
	return s.use(number, false, func(f *file) error { return f.checked(f.Flush) })
}

// checked calls a function that reports write-back errors. After one, all calls fail.
func (f *file) checked(call func() error) error {
	f.syncMu.Lock()
	defer f.syncMu.Unlock()
	if f.syncErr == nil {
		if err := call(); err != nil {
			f.syncErr = fmt.Errorf("%w: %s", ErrSync, err.Error())
		}
	}
	return f.syncErr
}

// ErrSync says that written data may be lost. It hides its cause, because even ENOSPC is final then.
var ErrSync = errors.New("cannot sync a segment")

// Sync makes a segment and its name durable.
func (s *Files) Sync(number uint64) error {
	err := s.use(number, false, func(f *file) error {
		s.mu.Lock()
		written := f.written
		s.mu.Unlock()
		err := f.checked(f.Sync)
		s.mu.Lock()
		defer s.mu.Unlock()
		f.synced = max(f.synced, written)
		return err
	})
	if err != nil {
		return err
	}
	s.namesMu.Lock()
	defer s.namesMu.Unlock()
	if number > s.syncedName && number < FirstAdopted {
		if err := s.fs.SyncDir(s.dir); err != nil {
			return fmt.Errorf("%w: %s", ErrSync, err.Error())
		}
		s.syncedName = s.last.Load()
	}
	return nil
}

// Punch durably gives ranges back to the file system. It does nothing if the segment has vanished.
func (s *Files) Punch(number uint64, ranges []Range) error {
	err := s.use(number, true, func(f *file) error {
		for _, r := range ranges {
			if err := f.PunchHole(int64(f.dataStart+r.Start), int64(r.End-r.Start)); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		err = s.Sync(number)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Remove durably removes a segment.
func (s *Files) Remove(number uint64) error {
	l, err := s.locate(number)
	if err == nil {
		err = s.fs.Remove(l.Name)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// An open file would keep its space.
	s.mu.Lock()
	s.removals++
	f := s.open[number]
	if f != nil {
		s.hold(f).removed = true
	}
	s.mu.Unlock()
	if f != nil {
		s.release(f, false)
	}
	if l.Name == "" {
		return nil
	}
	if err := s.fs.SyncDir(path.Dir(l.Name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Close closes all files without a sync.
func (s *Files) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for _, f := range s.open {
		f.Close()
	}
}
