package chunkstore

import (
	"errors"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
)

const (
	// checkpointDefault is the default of Config.Checkpoint.
	checkpointDefault = 4096
	// checkpointMax is the most entries, and the most deletions, that one checkpoint writes.
	checkpointMax = 65536
	// catalogLogMax is the size from which a mostly obsolete log causes a checkpoint.
	catalogLogMax = 4 << 20
)

// checkpoint is a set of changes on their way from memory to the tables.
type checkpoint struct {
	entries   []*entry
	rows      []entry // copies of entries
	deletions []groupChange
	trims     map[ashlar.PGID]ashlar.Epoch // deletions up to these epochs are forgotten
}

func (c *checkpoint) size() int { return len(c.entries) + len(c.deletions) }

// inMemory returns the number of entries and deletions in memory.
func (v *catalog) inMemory() int {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.recent.Len() + v.deletions.Len()
}

// settled reports whether an entry may leave the log. The next opening looks at the files of the
// others. v.mu must be held.
func (v *catalog) settled(e *entry) bool {
	if e.state == removed {
		return !v.isUnlisted(e.key.dir()) // a listing in progress may have seen its file
	}
	return e.state == live && e.durable && !e.missing && e.age == established
}

// collect returns the next changes to write, and the tables that they go to.
func (v *catalog) collect() (*checkpoint, *tables) {
	v.mu.Lock()
	defer v.mu.Unlock()
	c := &checkpoint{trims: map[ashlar.PGID]ashlar.Epoch{}}
	if v.dropped != nil { // new tables must wait until these are removed
		return c, nil
	}
	v.recent.Scan(func(item keyed) bool {
		if e := item.entry; !e.stored && v.settled(e) {
			e.saving = true
			saved := entry{key: e.key, row: e.row, state: e.state}
			saved.synced, saved.digests = slices.Clone(e.synced), slices.Clone(e.digests)
			c.entries, c.rows = append(c.entries, e), append(c.rows, saved)
		}
		return len(c.entries) < checkpointMax
	})
	v.deletions.Scan(func(d groupChange) bool {
		c.deletions = append(c.deletions, d)
		return len(c.deletions) < checkpointMax
	})
	for id, g := range v.groups {
		if g.trim {
			c.trims[id] = g.horizon
		}
	}
	return c, v.tables
}

// checkpoint moves changes from memory to the tables if there are at least so many, or if the log is
// too large. It reports whether more changes are waiting. If the tables cannot be written, the changes
// stay in memory and in the log. An error means that the disk has failed.
func (v *catalog) checkpoint(least int) (more bool, err error) {
	v.checkpointMu.Lock()
	defer v.checkpointMu.Unlock()
	if err := v.d.Failed(); err != nil {
		return false, err
	}
	due := v.removeDropped() || v.obsolete(catalogLogMax)
	if !due && v.inMemory() < least {
		return false, nil
	}
	c, t := v.collect()
	if !due && (c.size() == 0 || c.size() < least) {
		return false, nil
	}
	if err := v.persist(c); err != nil {
		return false, err
	}
	if t == nil && (c.size() < v.d.checkpointMin || v.d.engine == nil) {
		v.evictRemoved(c)
	} else {
		more = v.save(c, t) && (len(c.entries) == checkpointMax || len(c.deletions) == checkpointMax)
	}
	if v.obsolete(0) {
		return more, v.rewrite()
	}
	return more, v.sync()
}

// tryCheckpoint is checkpoint with a backoff of one tick while the log or the tables cannot be written.
// Each attempt copies all entries in memory, so an attempt at every step would make a rebuild quadratic.
func (v *catalog) tryCheckpoint(least int) (more bool, err error) {
	if int64(v.d.clk.Now()) < v.retryAt.Load() {
		return false, v.d.Failed()
	}
	more, err = v.checkpoint(least)
	v.mu.Lock()
	unwritable := v.unwritable
	v.mu.Unlock()
	if !more && (unwritable || v.obsolete(catalogLogMax)) {
		v.retryAt.Store(int64(v.d.clk.Now().Add(tickEvery)))
	}
	return more, err
}

// persist makes durable what a checkpoint says. The tables must not be ahead of the log, and a removed
// file must not return unnoticed.
func (v *catalog) persist(c *checkpoint) error {
	for i := range c.rows {
		if k := c.rows[i].key; c.rows[i].state == removed {
			if err := v.d.syncDir(k.Group, slotOf(k.Layer)); err != nil {
				return err
			}
		}
	}
	return v.sync()
}

// evictRemoved is the checkpoint of a catalog without tables.
func (v *catalog) evictRemoved(c *checkpoint) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, e := range c.entries {
		if e.saving && e.state == removed {
			e.stored = true
			v.evict(e)
		}
	}
}

// save writes a checkpoint to the tables, or to new ones if t is nil. It reports whether that succeeded.
func (v *catalog) save(c *checkpoint, t *tables) bool {
	first, dir := t == nil, v.tablesDirs()[0]
	var err error
	if first {
		t, err = v.createTables(dir)
	} else {
		dir = t.dir
	}
	var stamp tablesStamp
	if err == nil {
		if stamp = (tablesStamp{t.stamp.id, v.log.synced.Load()}); v.log.isAbsent() {
			stamp.id = randomID() // no new frame tells this checkpoint from the last one, which a failed copy may keep
		}
		var ops []sorted.Op
		if ops, err = t.write(c, stamp); err == nil {
			v.mirror.update(ops, stamp)
		} else if first {
			_ = t.store.Close() // the next attempt starts again
		}
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	switch external := dir == v.d.externalTablesDir(); {
	case err == nil && (first || v.tables == t):
		v.tables, t.stamp, v.unwritable = t, stamp, false
		v.saved(c)
		return true
	case err == nil: // they were dropped meanwhile
	case first || errors.Is(err, sorted.ErrWrite) && !external && (v.mirror.complete == nil || v.unwritable || isNoSpace(err)):
		if !v.unwritable && v.d.Failed() == nil {
			v.d.log.Warn("cannot write the tables of the chunk catalog; its changes stay in memory until that succeeds on the disk itself", "dir", dir, "err", err)
		}
		v.unwritable, v.external = true, v.external && !external
	default:
		v.external = v.external && !errors.Is(err, sorted.ErrWrite)
		_ = v.dropTables(t, err) // the caller's next step reports a failed disk
	}
	return false
}

// saved takes a checkpoint's changes out of memory. v.mu must be held.
func (v *catalog) saved(c *checkpoint) {
	v.version++
	v.queue.state = true
	for _, e := range c.entries {
		g := v.group(e.key.Group)
		g.top = max(g.top, e.key.Layer)
		if e.saving {
			e.stored = true
			v.evict(e)
		}
	}
	for _, d := range c.deletions {
		v.deletions.Delete(d)
		if g := v.group(d.group); d.Epoch <= g.horizon { // it was forgotten meanwhile
			g.trim = true
		}
	}
	for id, horizon := range c.trims {
		v.groups[id].trim = v.groups[id].horizon > horizon
	}
}

// write applies a checkpoint, and returns its operations without the stamp.
func (t *tables) write(c *checkpoint, stamp tablesStamp) ([]sorted.Op, error) {
	ops := make([]sorted.Op, 0, 2*len(c.rows)+len(c.deletions))
	dirs := map[slotKey]*directoryRow{}
	tops := map[slotKey]ashlar.LayerID{} // before this checkpoint
	for i := range c.rows {
		e := &c.rows[i]
		dir := dirs[e.key.dir()]
		if dir == nil {
			dir = &directoryRow{}
			if _, err := t.get(directoryKey(e.key.dir()), dir.fields); err != nil {
				return nil, err
			}
			dirs[e.key.dir()], tops[e.key.dir()] = dir, dir.top
		}
		var old *row
		if e.key.Layer <= tops[e.key.dir()] {
			var err error
			if old, err = t.row(e.key); err != nil {
				return nil, err
			}
		}
		ops = replaceRow(ops, dir, old, e)
	}
	for _, d := range c.deletions {
		ops = append(ops, sorted.Op{Key: changeKey(d)})
	}
	for _, g := range slices.Sorted(maps.Keys(c.trims)) {
		end := changeKey(groupChange{g, Change{Epoch: c.trims[g] + 1, Deleted: true}})
		ops = append(ops, sorted.Op{Key: groupPrefix(keyDeletion, g), End: end, Delete: true})
	}
	for _, k := range slices.SortedFunc(maps.Keys(dirs), compareSlots) {
		ops = append(ops, sorted.Op{Key: directoryKey(k), Value: encodeFields(dirs[k].fields), Delete: dirs[k].chunks == 0})
	}
	return ops, t.store.Apply(append(ops, stamp.op()))
}

// replaceRow appends the operations that replace a row, which may be nil, by an entry. It adjusts the
// totals of their directory.
func replaceRow(ops []sorted.Op, dir *directoryRow, old *row, e *entry) []sorted.Op {
	var indexed ashlar.Epoch
	if old != nil {
		before := entry{key: e.key, row: *old}
		dir.sums = dir.plus(before.sums().negated())
		if indexed = old.header; indexed != 0 && (!e.listed() || e.header != indexed) {
			ops = append(ops, sorted.Op{Key: changeKey(before.change()), Delete: true})
		}
		if !e.listed() {
			ops = append(ops, sorted.Op{Key: chunkKey(e.key), Delete: true})
		}
	}
	if !e.listed() {
		return ops
	}
	dir.sums, dir.top = dir.plus(e.sums()), max(dir.top, e.key.Layer)
	if e.header != 0 && e.header != indexed {
		ops = append(ops, sorted.Op{Key: changeKey(e.change())})
	}
	return append(ops, sorted.Op{Key: chunkKey(e.key), Value: encodeFields(e.row.fields)})
}

// finish syncs the log before the disk is closed. If there are tables, it empties the log first, so that
// the next opening need not look its entries up.
func (v *catalog) finish() error {
	v.mu.Lock()
	least := v.d.checkpointMin
	if v.tables != nil {
		least = 0
	}
	v.mu.Unlock()
	if _, err := v.checkpoint(least); err != nil {
		return err
	}
	return v.sync()
}
