package pebbleenv

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"github.com/ashlarfs/ashlar/internal/sys/sorted"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

const (
	// OpenFiles is the number of tables that one store keeps open.
	OpenFiles = 64
	// memTableSize is small, because every batch is flushed at once. A larger batch bypasses it.
	memTableSize = 256 << 10
	// baseLevelSize bounds what a compaction of recent batches rewrites.
	baseLevelSize = 16 << 20
	filterBits    = 10
	// hardDiskBlockSize takes far less time to transfer than a seek, and keeps the tables' indexes small enough for the cache.
	hardDiskBlockSize = 32 << 10
)

// Engine implements sorted.Engine.
type Engine struct {
	*sharedCache
	blockSize int // 0 for Pebble's default
}

type sharedCache struct {
	cacheBytes int64

	mu    sync.Mutex
	cache *pebble.Cache // nil while no store is open
	users int
}

// NewEngine returns an engine whose stores share a cache of the given size. It allocates nothing until
// a store is opened.
func NewEngine(cacheBytes int64) *Engine {
	return &Engine{sharedCache: &sharedCache{cacheBytes: cacheBytes}}
}

// ForHardDisk implements sorted.Engine.
func (e *Engine) ForHardDisk() sorted.Engine { return &Engine{e.sharedCache, hardDiskBlockSize} }

func (e *sharedCache) acquireCache() *pebble.Cache {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.users++; e.users == 1 {
		e.cache = pebble.NewCache(e.cacheBytes)
	}
	return e.cache
}

func (e *sharedCache) releaseCache() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.users--; e.users == 0 {
		e.cache.Unref()
		e.cache = nil
	}
}

// Open implements sorted.Engine. If the directory cannot be written, the store can still be read.
func (e *Engine) Open(fsys vfs.FS, dir string) (sorted.Store, error) { return e.open(fsys, dir, false) }

func (e *Engine) OpenReadOnly(fsys vfs.FS, dir string) (sorted.Store, error) {
	return e.open(fsys, dir, true)
}

func (e *Engine) open(fsys vfs.FS, dir string, readOnly bool) (sorted.Store, error) {
	s := &store{engine: e, cache: e.acquireCache(), fs: fsys, dir: dir}
	if err := s.reopen(nil, readOnly); err != nil && s.current == nil {
		e.releaseCache()
		return nil, err
	}
	return s, nil
}

// store implements sorted.Store. After a failed write it opens its database again for reading only,
// and the next Apply opens it for writing.
type store struct {
	engine *Engine
	cache  *pebble.Cache
	fs     vfs.FS
	dir    string

	mu      sync.RWMutex // held for reading while current is used
	current *database    // nil if the store is closed, or could not be opened again
	closed  bool
}

// database is one opening of a store.
type database struct {
	*pebble.DB
	files     *trackedFS
	fs        *fusedFS // over files
	scheduler *Scheduler
	readOnly  bool
	damage    atomic.Pointer[error]
}

// reopen replaces the current database, unless another caller has replaced old already.
func (s *store) reopen(old *database, readOnly bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current != old {
		return nil
	}
	if old != nil {
		_ = old.close() // nothing is buffered
	}
	var err, writeErr error
	if s.current, err = s.openDatabase(readOnly); errors.Is(err, sorted.ErrWrite) && !readOnly {
		writeErr = err
		s.current, err = s.openDatabase(true)
	}
	if err != nil {
		return err
	}
	return writeErr
}

func (s *store) openDatabase(readOnly bool) (*database, error) {
	files := &trackedFS{FS: FS(s.fs)}
	db := &database{files: files, fs: &fusedFS{FS: files}, scheduler: NewScheduler(), readOnly: readOnly}
	if readOnly {
		db.fs.cause.Store(&fs.ErrPermission)
	}
	o := &pebble.Options{
		FS: db.fs, Cache: s.cache, Logger: panicLogger{}, ReadOnly: readOnly,
		FormatMajorVersion:    pebble.FormatTableFormatV6,
		DisableWAL:            true,
		DisableTableStats:     true, // the collector retries a damaged table forever
		MemTableSize:          memTableSize,
		LBaseMaxBytes:         baseLevelSize,
		L0StopWritesThreshold: 1 << 20, // compactions stop after a failure, and Apply must still return
		MaxOpenFiles:          OpenFiles,
		EventListener: &pebble.EventListener{
			BackgroundError: db.failed,
			DataCorruption:  func(pebble.DataCorruptionInfo) {}, // the default ends the process
		},
	}
	o.Levels[0].BlockSize = s.engine.blockSize // the other levels inherit it
	o.Levels[0].FilterPolicy = bloom.FilterPolicy(filterBits)
	o.Levels[len(o.Levels)-1].FilterPolicy = pebble.NoFilterPolicy // most lookups succeed there
	o.Experimental.CompactionScheduler = db.scheduler
	o.Experimental.FileCacheShards = 1
	err := db.run(func() (err error) { db.DB, err = pebble.Open(s.dir, o); return err })
	if err != nil {
		if db.DB != nil {
			_ = db.close()
		}
		db.files.closeAll()
		return nil, err
	}
	db.scheduler.Begin()
	return db, nil
}

// failed is told of the failure of a compaction, which would be retried forever.
func (db *database) failed(err error) {
	db.damage.CompareAndSwap(nil, &err)
	db.scheduler.stop()
}

// run calls the engine, which panics at some kinds of damage. After a failed write no result is valid.
func (db *database) run(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("the storage engine failed: %v", p)
		}
		if cause := db.fs.blown(); cause != nil && !db.readOnly {
			err = fmt.Errorf("%w: %w", sorted.ErrWrite, cause)
		}
	}()
	if damage := db.damage.Load(); damage != nil {
		return *damage
	}
	return f()
}

func (db *database) close() (err error) {
	defer db.files.closeAll()
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("the storage engine failed: %v", p)
		}
	}()
	return db.Close()
}

// use runs f with the current database, which it returns too.
func (s *store) use(f func(*database) error) (*database, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	db := s.current
	if db == nil {
		return nil, fs.ErrClosed
	}
	return db, db.run(func() error { return f(db) })
}

// read repeats f if a write has failed meanwhile.
func (s *store) read(f func(*database) error) error {
	for {
		db, err := s.use(f)
		if !errors.Is(err, sorted.ErrWrite) {
			return err
		}
		if err := s.reopen(db, true); err != nil {
			return err
		}
	}
}

func (s *store) Get(key []byte) (value []byte, ok bool, err error) {
	err = s.read(func(db *database) error {
		v, closer, err := db.Get(key)
		if value, ok = bytes.Clone(v), err == nil; ok {
			return closer.Close()
		}
		if errors.Is(err, pebble.ErrNotFound) {
			return nil
		}
		return err
	})
	return value, ok, err
}

func (s *store) Scan(lo, hi []byte, f func(key, value []byte) bool) error {
	var last []byte // a repeated scan continues after this key
	more := true
	return s.read(func(db *database) (err error) {
		if last != nil {
			lo = append(bytes.Clone(last), 0)
		}
		if !more || bytes.Compare(lo, hi) >= 0 {
			return nil
		}
		it, err := db.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, it.Close()) }()
		for ok := it.First(); ok; ok = more && it.Next() {
			value, err := it.ValueAndErr()
			if err != nil {
				return err
			}
			last, more = append(last[:0], it.Key()...), f(it.Key(), value)
		}
		return nil
	})
}

// errReopened says that a reader has reopened the database read-only, before a write.
var errReopened = errors.New("the store was reopened for reading")

func (s *store) Apply(ops []sorted.Op) error {
	for {
		if err := s.apply(ops); !errors.Is(err, errReopened) {
			return err
		}
	}
}

func (s *store) apply(ops []sorted.Op) error {
	db, err := s.use(func(*database) error { return nil })
	if errors.Is(err, sorted.ErrWrite) || err == nil && db.readOnly {
		err = s.reopen(db, false)
	}
	if err != nil {
		return err
	}
	_, err = s.use(func(db *database) error {
		if db.readOnly {
			return errReopened
		}
		return db.apply(ops)
	})
	return err
}

func (db *database) apply(ops []sorted.Op) (err error) {
	b := db.NewBatch()
	defer b.Close()
	for _, op := range ops {
		switch {
		case !op.Delete:
			err = b.Set(op.Key, op.Value, nil)
		case op.End == nil:
			err = b.Delete(op.Key, nil)
		default:
			err = b.DeleteRange(op.Key, op.End, nil)
		}
		if err != nil {
			return err
		}
	}
	if err := b.Commit(pebble.NoSync); err != nil {
		return err
	}
	return db.Flush()
}

func (s *store) Close() (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return fs.ErrClosed
	}
	if s.current != nil {
		err = s.current.close()
	}
	s.current, s.closed = nil, true
	s.engine.releaseCache()
	return err
}

// panicLogger discards the engine's messages. Errors reach the caller or the event listener.
type panicLogger struct{}

func (panicLogger) Infof(string, ...any)  {}
func (panicLogger) Errorf(string, ...any) {}

// Fatalf must not return. The engine never sees a write error, so only its own assertions remain.
func (panicLogger) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
