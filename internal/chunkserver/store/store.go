// Package store keeps the layers of placement groups on one disk. Every extent has a version, and every
// change is a transaction. It orders nothing and talks to no other disk.
//
//	<dir>/journal          the transactions since the last checkpoint   package journal
//	<dir>/segments/        the blocks                                   package segment
//	<dir>/index-0, index-1 everything else, as of the last checkpoint   package index
//	<dir>/archive/         a log from which the index can be restored   package index
//	<dir>/ballast          space for a checkpoint on a full file system
//
// A transaction appends one record to the journal, and changes a memtable. The record contains the
// blocks of small writes. A large write first appends its blocks to a segment, as a frame. Reads look in
// the memtables and then in the index. A checkpoint moves a memtable into the segments and the index, and
// package cleaner does the rest of the work of deletions and merges.
//
// The index and the journal are the only authority. docs/internals/format/store.md describes the files.
//
// # What survives a crash
//
// After the end of the process, every committed transaction. After a power loss, a prefix of each group's
// transactions that includes its last Sync (I-8). With any one damaged sector, each block is right or
// fails to read (I-15). If the store finds that it has lost more, Incomplete says so.
//
// # Lock order
//
//	space.queue
//	  Store.workMu       checkpoints and the cleaner
//	    pacer.queue
//	      pacer.running
//	        group.commitMu
//	          Store.mu, frames.mu, pacer.mu, space.mu   never held during a read or write of a file
package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/batch"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/cleaner"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/journal"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/segment"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// The names in a store's directory.
const (
	journalName  = "journal"
	segmentsName = "segments"
	archiveName  = "archive"
	ballastName  = "ballast"
	lockName     = "store.lock"
)

func isStoreFile(name string) bool {
	return name == journalName || name == segmentsName || name == archiveName || strings.HasPrefix(name, "index-")
}

// Store is an open store. Its methods may be called concurrently.
type Store struct {
	fs         vfs.FS
	dir        string
	sizes      Sizes
	rotational bool
	manual     bool
	stripes    StripeReader
	clock      clock.Clock
	random     func() uint64
	log        *slog.Logger

	lock     io.Closer
	journal  *journal.Journal
	segments *segment.Files
	writers  []*segment.Writer // of frames
	index    *index.Index

	mu             sync.RWMutex
	groups         map[ashlar.PGID]*group
	active, frozen *memtable // frozen is nil unless a checkpoint runs
	lastSerial     atomic.Uint64

	frames  frames
	pace    pacer
	space   space
	stall   stall
	failure atomic.Pointer[error]

	workMu    sync.Mutex
	work      work
	disk      batch.Disk
	cleaner   *cleaner.Cleaner
	leftovers []segment.Span // from before the start

	wakeups, syncWakeups chan struct{}
	stop                 context.CancelFunc
	stopped              sync.WaitGroup
}

// group is the state of a placement group in memory. It remains after the group is deleted.
type group struct {
	serial atomic.Uint64 // 0 if the group does not exist
	// commits counts the transactions, and restructured the merges and deletions.
	commits, restructured atomic.Uint64
	commitMu              sync.Mutex

	end    uint64 // of the last record
	frames []pendingSync
}

// Create makes an empty store in a directory that has none.
func Create(c Config) error {
	chosen := c.Sizes.Journal != 0
	c, err := c.withDefaults()
	if err != nil {
		return err
	}
	if !chosen { // a full disk of an earlier release has only a part of its reserve left
		c.Sizes.Journal = min(c.Sizes.Journal, max(journalMin, extent.RoundDown(c.usage.Free/16)))
	}
	// Before its first start a store has no data, so an interrupted Create can be repeated. An index on
	// another disk could be another store's.
	names := []string{path.Join(c.Dir, journalName), path.Join(c.Dir, segmentsName)}
	if first := c.index().Places[0]; first.Separate {
		names = append(names, first.Dir)
	}
	for _, name := range names {
		if _, err := c.FS.Stat(name); !errors.Is(err, fs.ErrNotExist) {
			return cmp.Or(err, error(ashlar.E("create", ashlar.Exist, name, nil)))
		}
	}
	x, err := index.Create(c.index())
	if err != nil {
		return err
	}
	defer x.Close()
	e := x.NewEdit()
	e.Root = index.Root{JournalSize: c.Sizes.Journal, JournalSeed: c.Random(), NextSerial: 1, NextSegment: 1, Life: index.NewLife(c.Random), Clean: true}
	return e.Commit()
}

// Open opens a store, and recovers it after a crash.
func Open(c Config) (*Store, error) {
	c, err := c.withDefaults()
	if err != nil {
		return nil, err
	}
	s, err := open(c)
	if err != nil && index.Suspect(c.index()) {
		return open(c)
	}
	return s, err
}

func open(c Config) (*Store, error) {
	ctx, stop := context.WithCancel(context.Background())
	s := &Store{
		fs: c.FS, dir: c.Dir, sizes: c.Sizes, rotational: c.Rotational, manual: c.Manual, stripes: c.Stripes, clock: c.Clock, random: c.Random, log: c.Logger,
		groups: map[ashlar.PGID]*group{}, active: newMemtable(), frames: frames{segments: map[uint64]*frameFile{}},
		space:   space{fs: c.FS, dir: c.Dir, clock: c.Clock, total: c.usage.Total, reserve: c.Sizes.Reserve},
		wakeups: make(chan struct{}, 1), syncWakeups: make(chan struct{}, 1), stop: stop, stall: stall{started: make(chan struct{})},
	}
	if err := s.load(c); err != nil {
		s.release()
		if vfs.Judge(err) == vfs.Full {
			return nil, ashlar.E("open the store in", ashlar.NoSpace, c.Dir, fmt.Errorf("%w; remove other files from the file system, or enlarge it", err))
		}
		return nil, fmt.Errorf("open the store in %s: %w", c.Dir, err)
	}
	s.disk.Retry = func(write func() error) error { return s.retryWhileFull(ctx, write) }
	s.work.checkpointed, s.work.surveyed = s.clock.Now(), s.clock.Now()
	if !c.Manual {
		s.stopped.Go(func() { s.background(ctx) })
		s.stopped.Go(func() { s.syncInBackground(ctx) })
	}
	return s, nil
}

func (s *Store) load(c Config) (err error) {
	if names, err := s.fs.List(s.dir); err == nil && !slices.ContainsFunc(names, isStoreFile) {
		return fmt.Errorf("%w: the directory has no store; check that its disk is mounted", ashlar.NotExist)
	}
	if s.lock, err = s.fs.Lock(path.Join(s.dir, lockName)); vfs.Taken(err) {
		return fmt.Errorf("%w: the store is already open", ashlar.Busy)
	} else if err != nil {
		return err
	}
	if s.index, err = index.Open(c.index()); err != nil {
		return err
	}
	var existing []uint64
	if s.segments, existing, err = segment.Open(s.fs, path.Join(s.dir, segmentsName), s.sizes.Cache/2, s.locate); err != nil {
		return err
	}
	for range s.sizes.Writers {
		s.writers = append(s.writers, s.segments.NewWriter(s.sizes.Segment, s.sizes.Writeback))
	}
	s.disk = batch.Disk{Index: s.index, Segments: s.segments, Writer: s.segments.NewWriter(s.sizes.Segment, s.sizes.Writeback), Retry: s.retryWithoutBallast}
	s.cleaner = cleaner.New(&s.disk, cleaner.Config{StepRows: s.sizes.Cost, PiecesMax: s.sizes.Pieces, Clock: s.clock})
	s.sizes.Journal = s.index.Root().JournalSize
	s.lastSerial.Store(s.index.Root().NextSerial - 1)
	groups, err := s.index.Groups()
	if err != nil {
		return err
	}
	for serial, g := range groups {
		s.group(g.ID).serial.Store(serial)
	}
	if err := s.recover(existing, c.Memory); err != nil {
		return err
	}
	s.makeBallast()
	return nil
}

func (s *Store) newSerial() uint64 { return s.lastSerial.Add(1) }

func (s *Store) group(id ashlar.PGID) *group {
	s.mu.RLock()
	g := s.groups[id]
	s.mu.RUnlock()
	if g != nil {
		return g
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.groups[id] == nil {
		s.groups[id] = new(group)
	}
	return s.groups[id]
}

func (s *Store) allGroups() []*group {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Collect(maps.Values(s.groups))
}

// Failed returns the reason why the store has stopped, or nil. After a failed write or sync nobody knows
// what the disk has, so every call fails until the store is opened again.
func (s *Store) Failed() error {
	if err := s.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// fail stops the store unless cause is nil. It returns the error for the caller.
func (s *Store) fail(cause error) error {
	if cause == nil {
		return nil
	}
	var err error = ashlar.E("use the store in", ashlar.IO, s.dir, cause)
	if s.failure.CompareAndSwap(nil, &err) && !errors.Is(cause, fs.ErrClosed) {
		s.log.Error("the store has failed", "dir", s.dir, "error", cause)
	}
	s.pace.close(s.Failed())
	return s.Failed()
}

// Incomplete returns the reason why the store may have lost durable changes, or "". Such a store frees
// nothing, until MarkComplete.
func (s *Store) Incomplete() string { return s.index.Root().Incomplete }

// Life returns a positive number that changes with each start at which committed but unsynced transactions may be gone.
func (s *Store) Life() uint64 { return s.index.Root().Life }

// Close makes all committed transactions durable, and closes the store.
func (s *Store) Close() error {
	s.pace.close(ashlar.E("use the store in", ashlar.IO, s.dir, fs.ErrClosed))
	s.stop()
	s.stopped.Wait()
	err := s.exclusive(func() error { return s.checkpoint(func(r *index.Root) { r.Clean = true }) })
	s.Abandon()
	return err
}

// Abandon closes the store without a sync, like the end of the process.
func (s *Store) Abandon() {
	_ = s.fail(fs.ErrClosed)
	s.stop()
	s.stopped.Wait()
	s.workMu.Lock()
	defer s.workMu.Unlock()
	s.pace.running.Lock()
	defer s.pace.running.Unlock()
	s.release()
}

func (s *Store) release() {
	s.stop()
	if s.journal != nil {
		s.journal.Close()
	}
	if s.segments != nil {
		s.segments.Close()
	}
	if s.index != nil {
		s.index.Close()
	}
	if s.lock != nil {
		s.lock.Close()
	}
}
