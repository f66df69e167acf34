// Package kv is the masters' ordered store: atomic batches, consistent
// views, scans in both directions and hard-link checkpoints. It knows no
// key's meaning; keys are byte strings in byte order. It is not a log: the
// engine's own is off, because the consensus log already holds every batch.
//
// Every batch is applied together with the log index it came from, so that
// after a crash the store is exactly the state as of Applied, and the log is
// replayed from there.
//
// # Lock order
//
//	Store.applyMu       one Apply, or the swap of Restore, at a time
//	  Store.mu          which instance is current; held for pointer copies only
//	  keyCache.mu       never held while the engine is called
//
// A callback of Scan holds none of them.
//
// # What survives a crash
//
// Of a process or of the machine alike: a prefix of the batches, at least up
// to the index that Flushed last returned; a Restore that returned. A Restore
// in progress leaves either the old contents or the new.
package kv

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// Defaults and fixed sizes, in bytes.
const (
	// TablesDefault is how many of its files the engine keeps open if Options does not say.
	TablesDefault = 1000
	// memTableSize is when a table in memory is flushed; there are at most
	// memTables of them, then Apply waits. The engine takes their memory out of
	// its cache, so that is made larger by as much: without, no block would stay
	// cached while there is much to flush.
	memTableSize = 32 << 20
	memTables    = 4
	// compactions is how many run at once at most.
	compactions = 2
	// flushesToCompact is how many flushes may lie over each other before they
	// are merged, and flushesMax how many before Apply waits for that. A
	// checkpoint is a flush, however little was applied: many in a row must not
	// stop requests, they only make reads look in more places.
	flushesToCompact = 2
	flushesMax       = 200
)

// formatMajor is the engine's format; raising it is a change of format
// version (see docs/internals/format/kv-store.md) because it can not be lowered.
const formatMajor = pebble.FormatTableFormatV6

// Options say where and how a Store is kept.
type Options struct {
	// Dir is the store's directory, made if needed.
	Dir string
	// FS is the disk; vfs.OS if nil.
	FS vfs.FS
	// InMemory keeps the store on a disk of its own in memory. FS must be nil.
	InMemory bool
	// Cluster is written to a new store and must match an old one. Zero
	// matches any.
	Cluster ashlar.ClusterID
	// CacheBytes bounds the block cache; 0 means CacheDefault.
	CacheBytes int64
	// Tables is how many of its files the engine keeps open; 0 means TablesDefault.
	Tables int
	// Logger receives the engine's reports; nil discards them.
	Logger *slog.Logger
	// Fatal is called when the disk failed and the engine can not go on. It
	// must not return: what is in memory is not to be trusted, and the log has
	// it. Nil panics.
	Fatal func(error)
	// OnDamage, if set, is told of damage that is found while the store is
	// open. It must not block or use the store.
	OnDamage func(error)
	// MinApplied, if set, returns an index that the store is known to have made
	// durable. Open calls it only if the manifest may be truncated.
	MinApplied func() uint64
}

// Store is an open store. Methods may be called concurrently; Apply orders
// its callers.
type Store struct {
	o       Options
	log     *slog.Logger
	lock    io.Closer
	cache   *pebble.Cache
	applyMu sync.Mutex

	mu  sync.RWMutex
	cur *instance // nil once closed

	applied atomic.Uint64
	flushed atomic.Uint64 // an index known durable
	open    sync.WaitGroup
}

// instance is one engine, closed when its last user lets go. Restore
// replaces the current one.
type instance struct {
	db   *pebble.DB
	keys keyCache
	name string
	refs atomic.Int64
	s    *Store
	drop bool // remove the directory when closed
	err  error
}

// systemPrefix begins the store's own keys; others may not.
var systemPrefix = []byte{0xFF, 0xFF}

// appliedKey holds the applied index, a little-endian u64.
var appliedKey = []byte("\xFF\xFFapplied")

// ErrClosed is returned by every method after Close.
var ErrClosed = errors.New("the metadata store is closed")

// Open opens or makes a store. Errors of kind WrongCluster and Version come
// from its header; Busy means that another process has it. After an error of
// kind Corrupt no table was removed.
func Open(o Options) (*Store, error) {
	s := newStore(o)
	lock, err := s.lockDir()
	if err != nil {
		return nil, err
	}
	s.lock = lock
	s.cache = pebble.NewCache(s.o.CacheBytes + memTables*memTableSize)
	if err := s.openCurrent(); err != nil {
		s.cache.Unref()
		return nil, errors.Join(err, lock.Close())
	}
	return s, nil
}

func newStore(o Options) *Store {
	if o.InMemory {
		o.FS = vfs.NewMem()
	}
	if o.FS == nil {
		o.FS = vfs.OS
	}
	if o.CacheBytes == 0 {
		o.CacheBytes = CacheDefault
	}
	return &Store{o: o, log: cmp.Or(o.Logger, slog.New(slog.DiscardHandler))}
}

func (s *Store) lockDir() (io.Closer, error) {
	if err := vfs.MakeDir(s.o.FS, s.o.Dir); err != nil {
		return nil, err
	}
	lock, err := s.o.FS.Lock(path.Join(s.o.Dir, lockName))
	if vfs.Taken(err) {
		err = ashlar.E("open metadata store", ashlar.Busy, s.o.Dir, err)
	}
	return lock, err
}

func (s *Store) openCurrent() error {
	name, err := s.prepareDir()
	if err != nil {
		return err
	}
	if err := s.checkManifest(path.Join(s.o.Dir, name)); err != nil {
		return err
	}
	in, applied, err := s.openInstance(name)
	if err != nil {
		return err
	}
	s.cur = in
	s.applied.Store(applied)
	s.flushed.Store(applied)
	return nil
}

// engineOptions returns the engine's options, and what allows it compactions: none before
// Begin is called.
func (s *Store) engineOptions() (*pebble.Options, *pebbleenv.Scheduler) {
	c := pebbleenv.NewScheduler()
	p := &pace{scheduler: c}
	o := &pebble.Options{
		FS:                          paced{pebbleenv.FS(s.o.FS), p},
		Cache:                       s.cache,
		MaxOpenFiles:                cmp.Or(s.o.Tables, TablesDefault),
		FormatMajorVersion:          formatMajor,
		DisableWAL:                  true,
		MemTableSize:                memTableSize,
		MemTableStopWritesThreshold: memTables,
		L0CompactionThreshold:       flushesToCompact,
		L0StopWritesThreshold:       flushesMax,
		CompactionConcurrencyRange:  func() (int, int) { return 1, compactions },
		Logger:                      engineLog{s.log, s.o.Fatal},
	}
	setFilters(o)
	listener := pebble.EventListener{
		// The engine tries again, for ever; reading goes on meanwhile.
		BackgroundError: func(err error) {
			s.log.Error("a background flush or compaction of the metadata store failed and will be retried", "err", s.checkRead(err))
			p.failed()
		},
		// The default ends the process. The read that found the damage returns it.
		DataCorruption: func(pebble.DataCorruptionInfo) {},
	}
	o.EventListener = &listener
	o.Experimental.CompactionScheduler = c
	return o, c
}

// openInstance opens an engine. What it reads of its manifest may be in the page cache only,
// and no fsync changes that if an earlier one failed: but it replays its log, however empty, and
// that is a flush, which begins a new manifest before anything is removed.
func (s *Store) openInstance(name string) (*instance, uint64, error) {
	o, c := s.engineOptions()
	db, err := pebble.Open(path.Join(s.o.Dir, name), o)
	if err != nil {
		return nil, 0, openError(path.Join(s.o.Dir, name), err)
	}
	c.Begin()
	in := &instance{db: db, name: name, s: s}
	in.refs.Store(1)
	s.open.Add(1)
	applied, err := readApplied(db)
	if err != nil {
		in.release()
		return nil, 0, openError(path.Join(s.o.Dir, name), err)
	}
	return in, applied, nil
}

func readApplied(r pebble.Reader) (uint64, error) {
	v, ok, err := get(r, appliedKey)
	if err != nil || !ok {
		return 0, err
	}
	if len(v) != 8 {
		return 0, ashlar.E("open metadata store", ashlar.Corrupt, "applied index", fmt.Errorf("the stored index of the last applied Raft entry is damaged: it has %d"+
			" bytes, expected 8", len(v)))
	}
	return binary.LittleEndian.Uint64(v), nil
}

// acquire returns the current instance, which the caller must release.
func (s *Store) acquire() (*instance, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.cur == nil {
		return nil, ErrClosed
	}
	s.cur.refs.Add(1)
	return s.cur, nil
}

// isCurrent reports whether in is still the store's database. Restore replaces it.
func (s *Store) isCurrent(in *instance) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.cur == in
}

func (in *instance) release() {
	if in.refs.Add(-1) > 0 {
		return
	}
	in.err = in.db.Close()
	if in.drop {
		in.err = errors.Join(in.err, in.s.o.FS.RemoveAll(path.Join(in.s.o.Dir, in.name)))
	}
	in.s.open.Done()
}

// Apply applies ops in order as one atomic change and moves the applied index
// to appliedIndex, which must be higher than before. It does not wait for the
// disk. The slices may be reused once it returns.
func (s *Store) Apply(ops []Op, appliedIndex uint64) error {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	in, err := s.acquire()
	if err != nil {
		return err
	}
	defer in.release()
	if at := s.applied.Load(); appliedIndex <= at {
		return ashlar.E("apply", ashlar.Invalid, "", fmt.Errorf("cannot apply Raft index %d to the metadata store, because index %d is already applied (a bug in Ashlar)", appliedIndex, at))
	}
	b := in.db.NewBatch()
	defer b.Close()
	for _, op := range ops {
		if err := checkKey(op.Key); err != nil {
			return err
		}
		if op.Delete {
			err = b.Delete(op.Key, nil)
		} else {
			err = b.Set(op.Key, op.Value, nil)
		}
		if err != nil {
			return err
		}
	}
	if err := b.Set(appliedKey, binary.LittleEndian.AppendUint64(nil, appliedIndex), nil); err != nil {
		return err
	}
	if err := in.keys.apply(ops, func() error { return b.Commit(pebble.NoSync) }); err != nil {
		return err
	}
	s.applied.Store(appliedIndex)
	return nil
}

func checkKey(key []byte) error {
	switch {
	case len(key) == 0 || len(key) > KeyMax:
		return ashlar.E("apply", ashlar.Invalid, "", fmt.Errorf("a metadata key has the invalid length of %d bytes (a bug in Ashlar)", len(key)))
	case len(key) >= 2 && key[0] == systemPrefix[0] && key[1] == systemPrefix[1]:
		return ashlar.E("apply", ashlar.Invalid, "", fmt.Errorf("key %q is reserved for internal use by the metadata store (a bug in Ashlar)", key))
	}
	return nil
}

// Get returns the value of key; it is the caller's own.
func (s *Store) Get(key []byte) (value []byte, ok bool, err error) {
	in, err := s.acquire()
	if err != nil {
		return nil, false, err
	}
	defer in.release()
	return in.get(in.db, key, in.keys.committed.Load())
}

// get reads a key through the cache. r shows the batch after, or a later one.
func (in *instance) get(r pebble.Reader, key []byte, after uint64) (value []byte, ok bool, err error) {
	value, ok, cached := in.keys.get(key, after)
	if cached {
		return value, ok, nil
	}
	if value, ok, err = get(r, key); err == nil {
		in.keys.add(key, value, ok, after)
	}
	return value, ok, in.s.checkRead(err)
}

// Scan calls fn with each key in [lo, hi) in ascending order, or descending
// if reverse, until fn returns false. A nil hi means no bound. What fn is
// given is valid during the call. The scan sees one state throughout.
func (s *Store) Scan(lo, hi []byte, reverse bool, fn func(k, v []byte) bool) error {
	in, err := s.acquire()
	if err != nil {
		return err
	}
	defer in.release()
	return s.checkRead(scan(in.db, lo, hi, reverse, fn))
}

// Applied returns the index of the last batch applied.
func (s *Store) Applied() uint64 { return s.applied.Load() }

// Flushed makes everything applied before the call durable and returns its
// index: the log may be compacted at and below it.
func (s *Store) Flushed() (uint64, error) {
	in, err := s.acquire()
	if err != nil {
		return 0, err
	}
	defer in.release()
	at := s.applied.Load()
	if s.flushed.Load() >= at {
		return at, nil
	}
	if err := in.db.Flush(); err != nil {
		return 0, fmt.Errorf("cannot flush the metadata store: %w", err)
	}
	for {
		old := s.flushed.Load()
		if at <= old || s.flushed.CompareAndSwap(old, at) {
			return at, nil
		}
	}
}

// Close closes the store. What was applied and not flushed is lost, as in a
// crash; call Flushed first to save a replay. It waits for open views.
func (s *Store) Close() error {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	s.mu.Lock()
	in := s.cur
	s.cur = nil
	s.mu.Unlock()
	if in == nil {
		return ErrClosed
	}
	in.release()
	s.open.Wait()
	s.cache.Unref()
	return errors.Join(in.err, s.lock.Close())
}

func get(r pebble.Reader, key []byte) ([]byte, bool, error) {
	v, c, err := r.Get(key)
	if err != nil {
		if errors.Is(err, pebble.ErrNotFound) {
			return nil, false, nil
		}
		return nil, false, err
	}
	out := make([]byte, len(v))
	copy(out, v)
	return out, true, c.Close()
}

func scan(r pebble.Reader, lo, hi []byte, reverse bool, fn func(k, v []byte) bool) error {
	if hi == nil || string(hi) > string(systemPrefix) {
		hi = systemPrefix
	}
	it, err := r.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	if err != nil {
		return err
	}
	first, next := it.First, it.Next
	if reverse {
		first, next = it.Last, it.Prev
	}
	for ok := first(); ok; ok = next() {
		v, err := it.ValueAndErr()
		if err != nil {
			return errors.Join(err, it.Close())
		}
		if !fn(it.Key(), v) {
			break
		}
	}
	return errors.Join(it.Error(), it.Close())
}

type engineLog struct {
	log   *slog.Logger
	fatal func(error)
}

func (l engineLog) Infof(format string, args ...any) {
	l.log.Debug("store engine: " + fmt.Sprintf(format, args...))
}

func (l engineLog) Errorf(format string, args ...any) {
	l.log.Error("store engine: " + fmt.Sprintf(format, args...))
}

// Fatalf is called when the engine can not go on, and may not return: what is
// in memory is then not to be trusted, and a restart replays the log.
func (l engineLog) Fatalf(format string, args ...any) {
	msg := "store engine: " + fmt.Sprintf(format, args...)
	l.log.Error(msg)
	if l.fatal != nil {
		l.fatal(errors.New(msg))
	}
	panic(msg)
}
