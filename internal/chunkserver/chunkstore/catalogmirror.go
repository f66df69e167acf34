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
// A checkpoint applies the same operations to both. A new copy is filled in the background. It gets its
// stamp last, so an incomplete copy never belongs to a log.

const (
	// mirrorStepBytes is about how much one step copies to a new mirror.
	mirrorStepBytes = 4 << 20
	// mirrorRetry is the pause after a mirror on the disk itself has failed.
	mirrorRetry = time.Minute

	warnOneCopy = "cannot use one copy of the chunk catalog; it is restored from the other copy"
)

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
		case v.mirror == nil && t.stamp == v.tables.stamp: // a crash during a checkpoint leaves different stamps
			v.mirror = t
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
	if v.dropFilling(); v.mirror == nil {
		return false
	}
	v.d.log.Warn(warnOneCopy, "dir", v.tables.dir, "err", cause)
	v.tables, v.mirror, v.dropped = v.mirror, nil, append(v.dropped, v.tables)
	v.version++
	return true
}

// dropMirror has the mirror removed, if there is one. v.mu must be held.
func (v *catalog) dropMirror() {
	if v.mirror != nil {
		v.mirror, v.dropped = nil, append(v.dropped, v.mirror)
	}
}

// dropFilling is dropMirror for an incomplete copy.
func (v *catalog) dropFilling() {
	if v.filling != nil {
		v.filling, v.dropped = nil, append(v.dropped, v.filling.tables)
	}
}

// copyFailed drops the mirror or the incomplete copy in a directory. v.checkpointMu and v.mu must be held.
func (v *catalog) copyFailed(dir string, cause error) {
	if v.d.Failed() == nil {
		v.d.log.Warn("cannot write the mirror of the chunk catalog; retrying on the disk itself", "dir", dir, "err", cause)
	}
	if v.mirror != nil && v.mirror.dir == dir {
		v.dropMirror()
	} else {
		v.dropFilling()
	}
	if dir == v.d.externalTablesDir() {
		v.external = false
	} else {
		v.mirrorAt = v.d.clk.Now().Add(mirrorRetry)
	}
}

// updateCopies applies a checkpoint that the tables have taken. v.checkpointMu must be held.
func (v *catalog) updateCopies(ops []sorted.Op, stamp tablesStamp) {
	v.mu.Lock()
	if v.unwritable { // the tables may have taken the failed checkpoint, and ops would not repeat it
		v.dropMirror()
		v.dropFilling()
	}
	mirror, filling := v.mirror, v.filling
	v.mu.Unlock()
	apply := func(t *tables, ops []sorted.Op) {
		err := t.store.Apply(ops)
		v.mu.Lock()
		defer v.mu.Unlock()
		if err == nil {
			t.stamp = stamp
		} else {
			v.copyFailed(t.dir, err)
		}
	}
	if filling != nil {
		apply(filling.tables, ops)
	}
	if mirror != nil {
		apply(mirror, append(ops, stamp.op()))
	}
}

// mirrorStep copies a part of the tables to a preferred directory, and reports whether there was any work.
func (v *catalog) mirrorStep() (worked bool) {
	v.checkpointMu.Lock()
	defer v.checkpointMu.Unlock()
	v.mu.Lock()
	t, mirror, c, waiting := v.tables, v.mirror, v.filling, len(v.dropped) > 0 || v.unwritable
	v.mu.Unlock()
	if t == nil || waiting || v.d.clk.Now() < v.mirrorAt {
		return false
	}
	if c != nil {
		return v.hasSpaceIn(c.dir) && v.fill(c, t)
	}
	for _, dir := range v.tablesDirs()[:2] {
		if dir != t.dir && (mirror == nil || dir != mirror.dir) {
			return v.hasSpaceIn(dir) && v.startCopy(dir, t)
		}
	}
	return false
}

// startCopy creates an empty copy of the tables.
func (v *catalog) startCopy(dir string, t *tables) bool {
	created, err := v.createTables(dir)
	v.mu.Lock()
	defer v.mu.Unlock()
	if err != nil {
		v.copyFailed(dir, err)
	} else if v.filling = (&tablesCopy{created, []byte{0}}); v.tables != t {
		v.dropFilling()
	}
	return true
}

// fill does one step of a copy. At its end, the two copies in the best directories stay.
func (v *catalog) fill(c *tablesCopy, t *tables) bool {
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
	case v.filling != c: // the tables have failed meanwhile
	case err != nil:
		v.copyFailed(c.dir, err)
	case next == nil:
		c.stamp = t.stamp
		dirs, copies := v.tablesDirs(), slices.DeleteFunc([]*tables{t, v.mirror, c.tables}, func(t *tables) bool { return t == nil })
		slices.SortFunc(copies, func(a, b *tables) int { return slices.Index(dirs, a.dir) - slices.Index(dirs, b.dir) })
		v.tables, v.mirror, v.filling, v.dropped = copies[0], copies[1], nil, append(v.dropped, copies[2:]...)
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
