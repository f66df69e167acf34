package chunkstore

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
)

// The catalog keeps a mirror of its tables in a second directory. Only the tables show that an older chunk
// file is missing, and only their rows identify another replica's copy of it. A rebuild from the files
// cannot restore these facts, so the mirror takes over when the tables fail (I-11, I-16).
//
// A checkpoint applies the same operations to both. A new copy is filled in the background. It gets its
// stamp last, so an incomplete copy never belongs to a log.

const (
	// mirrorStepBytes is about how much one step copies to a new mirror.
	mirrorStepBytes = 4 << 20
	// mirrorRetry is the pause after a mirror on the disk itself has failed.
	mirrorRetry = time.Minute

	warnOneCopy = "cannot use one copy of the chunk catalog; it is restored from the other copy"
)

// tablesMirror maintains the mirror of a catalog's tables.
type tablesMirror struct {
	v *catalog
	// v.mu guards these two fields. Either may be nil.
	complete *tables
	filling  *tablesCopy
	// retryAt is the time before which no copy is started. v.checkpointMu guards it.
	retryAt clock.Time
}

// tablesCopy is a copy of a catalog's tables that is being filled.
type tablesCopy struct {
	*tables
	next []byte // the first key that was not copied yet; guarded by catalog.checkpointMu
}

// tablesDirs returns the directories that may hold tables, in order of preference. The first two are for
// the tables and their mirror.
func (v *catalog) tablesDirs() []string {
	own := []string{v.d.ownTablesDir(), v.d.ownTablesDir() + MirrorSuffix}
	if v.external {
		return append([]string{v.d.externalTablesDir()}, own...)
	}
	return own
}

// openTables opens the first usable copy of the tables that belong to a log, and its mirror. It returns
// their totals, and removes the other copies.
func (v *catalog) openTables(log *replayed) (totals map[slotKey]directoryRow, failure error) {
	for _, dir := range v.tablesDirs() {
		t, dirs, err := v.openTablesIn(dir, log)
		switch {
		case err != nil && v.d.isGone(dir), errors.Is(err, ErrTablesIncomplete):
		case err != nil:
			failure = errors.Join(failure, err)
		case v.tables == nil:
			v.tables, totals = t, dirs
			continue
		case v.mirror.complete == nil && t.stamp == v.tables.stamp: // a crash during a checkpoint leaves different stamps
			v.mirror.complete = t
			continue
		default:
			_ = t.store.Close() // it has nothing unwritten
		}
		v.d.removeTables(dir)
	}
	if v.tables == nil {
		return nil, cmp.Or(failure, errors.New("the tables and their mirror are missing"))
	}
	if failure != nil {
		v.d.log.Warn(warnOneCopy, "err", failure)
	}
	return totals, nil
}

// failOver replaces failed tables by their mirror, and reports whether that is possible. v.mu must be held.
func (m *tablesMirror) failOver(cause error) bool {
	v := m.v
	if m.dropFilling(); m.complete == nil {
		return false
	}
	v.d.log.Warn(warnOneCopy, "dir", v.tables.dir, "err", cause)
	v.tables, m.complete, v.dropped = m.complete, nil, append(v.dropped, v.tables)
	v.version++
	return true
}

// drop has the mirror removed, if there is one. v.mu must be held.
func (m *tablesMirror) drop() {
	if m.complete != nil {
		m.complete, m.v.dropped = nil, append(m.v.dropped, m.complete)
	}
}

// dropFilling is drop for an incomplete copy.
func (m *tablesMirror) dropFilling() {
	if m.filling != nil {
		m.filling, m.v.dropped = nil, append(m.v.dropped, m.filling.tables)
	}
}

// failed drops the mirror or the incomplete copy in a directory. v.checkpointMu and v.mu must be held.
func (m *tablesMirror) failed(dir string, cause error) {
	v := m.v
	if v.d.Failed() == nil {
		v.d.log.Warn("cannot write the mirror of the chunk catalog; retrying on the disk itself", "dir", dir, "err", cause)
	}
	if m.complete != nil && m.complete.dir == dir {
		m.drop()
	} else {
		m.dropFilling()
	}
	if dir == v.d.externalTablesDir() {
		v.external = false
	} else {
		m.retryAt = v.d.clk.Now().Add(mirrorRetry)
	}
}

// update applies a checkpoint that the tables have taken. v.checkpointMu must be held.
func (m *tablesMirror) update(ops []sorted.Op, stamp tablesStamp) {
	v := m.v
	v.mu.Lock()
	if v.unwritable { // the tables may have taken the failed checkpoint, and ops would not repeat it
		m.drop()
		m.dropFilling()
	}
	mirror, filling := m.complete, m.filling
	v.mu.Unlock()
	apply := func(t *tables, ops []sorted.Op) {
		err := t.store.Apply(ops)
		v.mu.Lock()
		defer v.mu.Unlock()
		if err == nil {
			t.stamp = stamp
		} else {
			m.failed(t.dir, err)
		}
	}
	if filling != nil {
		apply(filling.tables, ops)
	}
	if mirror != nil {
		apply(mirror, append(ops, stamp.op()))
	}
}

// step copies a part of the tables to a preferred directory, and reports whether there was any work.
func (m *tablesMirror) step() (worked bool) {
	v := m.v
	v.checkpointMu.Lock()
	defer v.checkpointMu.Unlock()
	v.mu.Lock()
	t, mirror, c, waiting := v.tables, m.complete, m.filling, len(v.dropped) > 0 || v.unwritable
	v.mu.Unlock()
	if t == nil || waiting || v.d.clk.Now() < m.retryAt {
		return false
	}
	if c != nil {
		return m.hasSpaceIn(c.dir) && m.fill(c, t)
	}
	for _, dir := range v.tablesDirs()[:2] {
		if dir != t.dir && (mirror == nil || dir != mirror.dir) {
			return m.hasSpaceIn(dir) && m.start(dir, t)
		}
	}
	return false
}

// start creates an empty copy of the tables.
func (m *tablesMirror) start(dir string, t *tables) bool {
	v := m.v
	created, err := v.createTables(dir)
	v.mu.Lock()
	defer v.mu.Unlock()
	if err != nil {
		m.failed(dir, err)
	} else if m.filling = (&tablesCopy{created, []byte{0}}); v.tables != t {
		m.dropFilling()
	}
	return true
}

// fill does one step of a copy. At its end, the two copies in the best directories stay.
func (m *tablesMirror) fill(c *tablesCopy, t *tables) bool {
	v := m.v
	ops, next, err := t.copyFrom(c.next)
	if err != nil {
		v.mu.Lock()
		defer v.mu.Unlock()
		return v.dropTables(t, err) == nil
	}
	if c.next = next; next == nil {
		ops = append(ops, t.stamp.op())
	}
	err = c.store.Apply(ops)
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case m.filling != c: // the tables have failed meanwhile
	case err != nil:
		m.failed(c.dir, err)
	case next == nil:
		c.stamp = t.stamp
		dirs, copies := v.tablesDirs(), slices.DeleteFunc([]*tables{t, m.complete, c.tables}, func(t *tables) bool { return t == nil })
		slices.SortFunc(copies, func(a, b *tables) int { return slices.Index(dirs, a.dir) - slices.Index(dirs, b.dir) })
		v.tables, m.complete, m.filling, v.dropped = copies[0], copies[1], nil, append(v.dropped, copies[2:]...)
	}
	return true
}

// hasSpaceIn reports whether a mirror may grow in a directory. It must not use up the disk's reserve.
func (m *tablesMirror) hasSpaceIn(dir string) bool {
	return dir == m.v.d.externalTablesDir() || m.v.d.Fits(mirrorStepBytes)
}

// copyFrom returns the operations that copy the next keys, except the stamp. next is nil at the end.
func (t *tables) copyFrom(from []byte) (ops []sorted.Op, next []byte, err error) {
	size := 0
	err = t.store.Scan(from, []byte{0xFF}, func(key, value []byte) bool {
		if size >= mirrorStepBytes {
			next = bytes.Clone(key)
		} else if size += len(key) + len(value); key[0] != keyStamp {
			ops = append(ops, sorted.Op{Key: bytes.Clone(key), Value: bytes.Clone(value)})
		}
		return next == nil
	})
	return ops, next, err
}
