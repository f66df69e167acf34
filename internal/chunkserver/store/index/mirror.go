package index

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// copyStepBytes is how much one step of a rebuild copies.
const copyStepBytes = 4 << 20

// The row of the commit sorts before all others.
var (
	commitKey = []byte{0}
	firstKey  = []byte{1}
	endKey    = []byte{0xff}
)

// Place is the directory of one copy, or of the archive.
type Place struct {
	FS  vfs.FS
	Dir string
	// Separate says that the directory is on another disk. The store does not wait for space there.
	Separate   bool
	Rotational bool
}

// commit identifies the state of a copy. The random IDs tell copies apart that have diverged.
type commit struct {
	store                  uint64 // a random ID of the whole store
	number, id, previousID uint64
	archive                archiveState
}

func (c *commit) append(b []byte) []byte {
	a := c.archive
	return coding.AppendBytes(coding.AppendUints(b, c.store, c.number, c.id, c.previousID, a.file, a.start, a.end, a.dumpSize), a.cursor)
}

func (c *commit) read(r *coding.Reader) {
	*c = commit{r.Uint(), r.Uint(), r.Uint(), r.Uint(), archiveState{file: r.Uint(), start: r.Uint(), end: r.Uint(), dumpSize: r.Uint(), cursor: string(r.Bytes())}}
}

func (c *commit) op() sorted.Op { return sorted.Op{Key: commitKey, Value: c.append(nil)} }

// mirror keeps the same rows in two stores. get and scan may be called concurrently with all methods.
type mirror struct {
	engine  sorted.Engine
	random  func() uint64
	log     *slog.Logger
	copies  [2]mirrorCopy
	archive archive
	// archiveSlack is how far the archive may grow before a dump, besides half of its size.
	archiveSlack uint64
	commit       commit
	// giveUpMu keeps both copies from being given up at once.
	giveUpMu sync.Mutex
}

type mirrorCopy struct {
	Place
	// complete is the store while it has all rows and has not failed.
	complete atomic.Pointer[sorted.Store]
	// store is the open store, or nil. It receives all commits while it is complete or being rebuilt.
	store sorted.Store
	// cursor is the first key that a running rebuild has yet to copy, or nil.
	cursor []byte
}

// open opens both copies, and completes the archive's last commit if a crash has interrupted it. If neither
// copy is usable, it returns the older copy, which a restore may replace.
func (m *mirror) open() (lost *mirrorCopy, err error) {
	var commits [2]commit
	var errs [2]error
	suspect, last := m.isSuspect(), m.archive.last()
	stores := map[uint64]bool{}
	if last != nil {
		stores[last.commit.store] = true
	}
	for i := range m.copies {
		if commits[i], errs[i] = m.copies[i].open(m.engine); errs[i] == nil {
			stores[commits[i].store] = true
		}
	}
	if len(stores) > 1 {
		return nil, fmt.Errorf("%s, %s and %s belong to different stores; check which disks are mounted there", m.copies[0].Dir, m.copies[1].Dir, m.archive.Dir)
	}
	for i := range m.copies {
		c := &m.copies[i]
		if errs[i] == nil && last != nil && last.commit.previousID == commits[i].id {
			_ = c.store.Apply(append(last.ops, last.commit.op())) // the commit row has the outcome
			commits[i], errs[i] = c.lastCommit()
		}
		if errs[i] == nil && suspect {
			errs[i] = readAll(c.store)
		}
	}
	newer := int(coding.Flag(commits[1].number > commits[0].number))
	for i := range m.copies {
		if errs[i] == nil && (commits[i].id != commits[newer].id || last != nil && last.commit.number > commits[i].number+1) {
			errs[i] = fmt.Errorf("%s is out of date", m.copies[i].Dir)
		}
	}
	if errs[0] != nil && errs[1] != nil {
		return &m.copies[1-newer], errors.Join(errs[:]...)
	}
	m.commit = commits[newer]
	for i := range m.copies {
		if errs[i] == nil {
			m.copies[i].setComplete()
		} else {
			m.log.Warn("a copy of the index is unusable, and will be rebuilt", "dir", m.copies[i].Dir, "error", errs[i])
		}
	}
	return nil, nil
}

func readAll(s sorted.Store) error {
	return s.Scan(nil, endKey, func(_, _ []byte) bool { return true })
}

func (c *mirrorCopy) open(engine sorted.Engine) (commit, error) {
	// A copy that cannot be written yet can still be read.
	store, err := openMasked(engine, c.Place)
	if err != nil {
		return commit{}, fmt.Errorf("open %s: %w", c.Dir, err)
	}
	c.store = store
	return c.lastCommit()
}

func (c *mirrorCopy) lastCommit() (commit, error) {
	value, ok, err := c.store.Get(commitKey)
	if err == nil && !ok {
		err = errors.New("it is incomplete")
	}
	var last commit
	if err == nil {
		err = decode(commitKey, value, &last)
	}
	if err != nil {
		return commit{}, fmt.Errorf("read %s: %w", c.Dir, err)
	}
	return last, nil
}

func (c *mirrorCopy) setComplete() {
	store := c.store
	c.cursor = nil
	c.complete.Store(&store)
}

// next returns the identity of the next commit.
func (m *mirror) next() commit {
	return commit{store: m.commit.store, number: m.commit.number + 1, id: m.random(), previousID: m.commit.id}
}

// apply commits to both copies in turn. A copy that fails is given up, unless its disk is full. After
// that error, apply must be called again with the same arguments.
func (m *mirror) apply(c commit, ops []sorted.Op) error {
	for i := range m.copies {
		to := &m.copies[i]
		complete := to.complete.Load()
		if complete == nil {
			if to.cursor != nil && to.store.Apply(ops) != nil {
				to.cursor = nil
			}
			continue
		}
		err := to.store.Apply(append(ops[:len(ops):len(ops)], c.op()))
		if err != nil && (vfs.Judge(err) == vfs.Full && !to.Separate || !m.giveUp(i, complete, err)) {
			return err
		}
	}
	m.commit = c
	return nil
}

// giveUp stops using a copy that has failed. It returns false for the last copy, whose other rows may be intact.
func (m *mirror) giveUp(i int, failed *sorted.Store, cause error) bool {
	m.giveUpMu.Lock()
	defer m.giveUpMu.Unlock()
	if m.copies[i].complete.Load() != failed {
		return true
	}
	if m.copies[1-i].complete.Load() == nil {
		if !errors.Is(cause, fs.ErrClosed) {
			m.markSuspect()
		}
		return false
	}
	m.copies[i].complete.Store(nil)
	m.log.Warn("a copy of the index has failed, and will be rebuilt", "dir", m.copies[i].Dir, "error", cause)
	return true
}

// read calls f with a complete copy, and with the other one if that fails.
func (m *mirror) read(f func(sorted.Store) error) error {
	for i := 0; ; i = 1 - i {
		if store := m.copies[i].complete.Load(); store != nil {
			if err := f(*store); err == nil || !m.giveUp(i, store, err) {
				return err
			}
		}
	}
}

func (m *mirror) get(key []byte) (value []byte, ok bool, err error) {
	err = m.read(func(s sorted.Store) (err error) {
		value, ok, err = s.Get(key)
		return err
	})
	return value, ok, err
}

func (m *mirror) scan(lo, hi []byte, f func(key, value []byte) bool) error {
	var last []byte // a repeated scan continues after this key
	more := true
	return m.read(func(s sorted.Store) error {
		if last != nil {
			lo = after(last)
		}
		if !more {
			return nil
		}
		return s.Scan(lo, hi, func(key, value []byte) bool {
			last, more = append(last[:0], key...), f(key, value)
			return more
		})
	})
}

// after returns the smallest key after another.
func after(key []byte) []byte { return append(key[:len(key):len(key)], 0) }

// degraded reports whether a copy needs a rebuild.
func (m *mirror) degraded() bool {
	return m.copies[0].complete.Load() == nil || m.copies[1].complete.Load() == nil
}

// rebuildStep copies some rows to the copy that has failed. The commit row comes last, so an interrupted
// rebuild leaves no usable copy.
func (m *mirror) rebuildStep() error {
	to := &m.copies[coding.Flag(m.copies[0].complete.Load() != nil)]
	if to.cursor == nil {
		if err := m.reset(to); err != nil {
			return err
		}
	}
	ops, next, err := m.rowsFrom(to.cursor, copyStepBytes)
	if next == nil {
		ops = append(ops, m.commit.op())
	}
	if err == nil {
		err = to.store.Apply(ops)
	}
	switch {
	case err != nil:
		to.cursor = nil
	case next == nil:
		to.setComplete()
		m.log.Info("rebuilt a copy of the index", "dir", to.Dir)
	default:
		to.cursor = next
	}
	return err
}

// rowsFrom returns about limit bytes of rows, and the key at which to continue, or nil at the end.
func (m *mirror) rowsFrom(from []byte, limit int) (rows []sorted.Op, next []byte, err error) {
	err = m.scan(from, endKey, func(key, value []byte) bool {
		rows = append(rows, sorted.Op{Key: bytes.Clone(key), Value: bytes.Clone(value)})
		if limit -= len(key) + len(value); limit <= 0 {
			next = after(key)
		}
		return next == nil
	})
	return rows, next, err
}

// reset replaces a copy by an empty one.
func (m *mirror) reset(c *mirrorCopy) (err error) {
	c.close()
	if err := errors.Join(c.FS.RemoveAll(c.Dir), vfs.MakeDir(c.FS, c.Dir), addSalt(c.Place, m.random())); err != nil {
		return err
	}
	if c.store, err = openMasked(m.engine, c.Place); err == nil {
		c.cursor = firstKey
	}
	return err
}

func (c *mirrorCopy) close() {
	if c.store != nil {
		_ = c.store.Close() // every commit is durable already
		c.store = nil
	}
}

// verify reads all rows of both copies, and gives up one that is damaged.
func (m *mirror) verify() error {
	for i := range m.copies {
		if store := m.copies[i].complete.Load(); store != nil {
			if err := readAll(*store); err != nil && !m.giveUp(i, store, err) {
				return err
			}
		}
	}
	return nil
}
