package chunkstore

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/sorted"
)

// The catalog keeps a mirror of its tables in a second directory. Only the tables show that an older chunk
// file is missing, and only their rows identify another replica's copy of it. A rebuild from the files
// cannot restore these facts, so the mirror takes over when the tables fail (I-11, I-16).
//
// A checkpoint applies the same operations to both. A new mirror is filled in the background. It gets its
// stamp last, so an incomplete mirror never belongs to a log.

const (
	// mirrorStepBytes is about how much one step copies to a new mirror.
	mirrorStepBytes = 4 << 20
	// mirrorRetry is the pause after a mirror on the disk itself has failed.
	mirrorRetry = time.Minute

	warnOneCopy = "cannot use one copy of the chunk catalog; it is restored from the other copy"
)

// tablesMirror is the second copy of a catalog's tables.
type tablesMirror struct {
	*tables
	// next is the first key that was not copied yet, or nil if the mirror is complete. It changes under
	// catalog.checkpointMu and catalog.mu.
	next []byte
}

func (m *tablesMirror) complete() bool { return m != nil && m.next == nil }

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
	for i, dir := range v.tablesDirs() {
		t, dirs, err := v.openTablesIn(dir, log)
		switch {
		case err != nil && v.d.isGone(dir), errors.Is(err, ErrTablesIncomplete):
		case err != nil:
			failure = errors.Join(failure, err)
		case v.tables == nil:
			v.tables, totals = t, dirs
			continue
		case i < 2 && t.stamp == v.tables.stamp: // a crash during a checkpoint leaves different stamps
			v.mirror = &tablesMirror{tables: t}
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
func (v *catalog) failOver(cause error) bool {
	t, m := v.tables, v.mirror
	if !m.complete() {
		v.dropMirror()
		return false
	}
	v.d.log.Warn(warnOneCopy, "dir", t.dir, "err", cause)
	v.tables, v.mirror, v.dropped = m.tables, nil, append(v.dropped, t)
	v.version++
	return true
}

// dropMirror has the mirror removed, if there is one. v.mu must be held.
func (v *catalog) dropMirror() {
	if v.mirror != nil {
		v.mirror, v.dropped = nil, append(v.dropped, v.mirror.tables)
	}
}

// mirrorFailed drops the mirror in a directory after an error. v.checkpointMu and v.mu must be held.
func (v *catalog) mirrorFailed(dir string, cause error) {
	if v.d.Failed() == nil {
		v.d.log.Warn("cannot write the mirror of the chunk catalog; retrying on the disk itself", "dir", dir, "err", cause)
	}
	v.dropMirror()
	if dir == v.d.externalTablesDir() {
		v.external = false
	} else {
		v.mirrorAt = v.d.clk.Now().Add(mirrorRetry)
	}
}

// updateMirror applies a checkpoint that the tables have taken. v.checkpointMu must be held.
func (v *catalog) updateMirror(ops []sorted.Op, stamp tablesStamp) {
	v.mu.Lock()
	m := v.mirror
	v.mu.Unlock()
	if m == nil {
		return
	}
	if m.complete() {
		ops = append(ops, stamp.op())
	}
	err := m.store.Apply(ops)
	v.mu.Lock()
	defer v.mu.Unlock()
	if err == nil {
		m.stamp = stamp
	} else if v.mirror == m {
		v.mirrorFailed(m.dir, err)
	}
}

// mirrorStep copies a part of the tables to a new mirror, and reports whether there was any work.
func (v *catalog) mirrorStep() (worked bool) {
	v.checkpointMu.Lock()
	defer v.checkpointMu.Unlock()
	v.mu.Lock()
	t, m, waiting := v.tables, v.mirror, len(v.dropped) > 0 || v.unwritable
	v.mu.Unlock()
	switch {
	case t == nil || m.complete() || waiting || v.d.clk.Now() < v.mirrorAt:
		return false
	case m == nil:
		return v.createMirror(t)
	case !v.hasSpaceIn(m.dir):
		return false
	}
	ops, next, err := t.copyFrom(m.next)
	if err != nil {
		v.mu.Lock()
		defer v.mu.Unlock()
		return v.dropTables(t, err) == nil
	}
	if next == nil {
		ops = append(ops, t.stamp.op())
	}
	err = m.store.Apply(ops)
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case v.mirror != m: // the tables were dropped meanwhile
	case err != nil:
		v.mirrorFailed(m.dir, err)
	default:
		m.next, m.stamp = next, t.stamp
		if dirs := v.tablesDirs(); m.complete() && slices.Index(dirs, m.dir) < slices.Index(dirs, t.dir) {
			v.tables, v.mirror = m.tables, &tablesMirror{tables: t}
		}
	}
	return true
}

// createMirror starts an empty mirror in the best directory that the tables do not use.
func (v *catalog) createMirror(t *tables) bool {
	dir := slices.DeleteFunc(v.tablesDirs(), func(dir string) bool { return dir == t.dir })[0]
	if !v.hasSpaceIn(dir) {
		return false
	}
	created, err := v.createTables(dir)
	v.mu.Lock()
	defer v.mu.Unlock()
	if err != nil {
		v.mirrorFailed(dir, err)
	} else if v.mirror = (&tablesMirror{created, []byte{0}}); v.tables != t {
		v.dropMirror()
	}
	return true
}

// hasSpaceIn reports whether a mirror may grow in a directory. It must not use up the disk's reserve.
func (v *catalog) hasSpaceIn(dir string) bool {
	return dir == v.d.externalTablesDir() || v.d.Fits(mirrorStepBytes)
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
