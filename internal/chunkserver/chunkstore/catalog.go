package chunkstore

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tidwall/btree"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The catalog lists the chunks that a disk must have, in order of their names and of their last
// changes. For each chunk it has a lower bound for each page of its region records. A chunk file cannot
// show by itself that it is missing, or that a sector of it was zeroed or lost a write: all of these
// look like data that was never written. With the catalog they are damage, and are repaired from
// another replica (I-11).
//
// A change is made to an entry in memory (catalogentry.go) and appended to a log (cataloglog.go). A
// checkpoint moves entries into sorted tables (checkpoint.go, catalogtables.go), so memory holds only
// the chunks that are open or have changed lately. An entry in memory hides its row in the tables.
//
// The catalog may lag behind the files, and is never ahead of them:
//
//   - A bound is logged only after the records that it describes were synced. Pending bounds are logged
//     earlier, but count only as long as the page cache survives (catalogpending.go).
//   - A chunk whose name was not synced counts only as long as the page cache survives.
//   - A removal or a rename is logged and synced before it is made. The renamed row is synced afterwards.
//   - A dirty mark is dropped only after the log is synced.
//
// So after a crash only marked chunks and logged removals are in doubt (catalogopen.go). The tables have
// a mirror (catalogmirror.go). Without either, or without its log, a catalog is rebuilt from the files (rebuild.go).
type catalog struct {
	d   *Disk
	fs  rereadFS
	id  uint64 // random; the disk's identity has it too
	log catalogLog
	// started says that the disk is open. No checkpoint is made before.
	started     bool
	digesting   atomic.Bool // see EnableDigests
	fastDigests atomic.Bool // see UseFastDigests
	truncations atomic.Bool // see RecordTruncations
	blockMaps   atomic.Bool // see RecordBlockMaps

	// retryAt is the time of the disk's clock before which tryCheckpoint does nothing.
	retryAt atomic.Int64

	checkpointMu sync.Mutex // one checkpoint at a time
	listMu       sync.Mutex // one listing of a directory at a time

	mu        sync.Mutex // never held while the disk is waited for
	recent    *btree.BTreeG[keyed]
	changes   *btree.BTreeG[groupChange] // of the recent entries
	deletions *btree.BTreeG[groupChange] // that are not in the tables
	tables    *tables                    // nil before the first checkpoint
	mirror    tablesMirror
	// version rises when the tables or the set of entries that they are up to date with change. What
	// was read from the tables is valid only if it has not risen since.
	version uint64
	// dropped are failed tables that the next checkpoint removes. drops counts the rebuilds that they have caused.
	dropped []*tables
	drops   atomic.Int32
	// external says that new tables go to Config.CatalogDir.
	external bool
	// unwritable says that the last checkpoint could not write the tables.
	unwritable bool

	total  sums
	groups map[ashlar.PGID]*catalogGroup
	dirs   map[slotKey]sums // of the directories that have chunks
	// markers are the files by which older releases remembered missing chunks that have entries now.
	markers []string
	// created are the entries whose age is newChunk.
	created []*entry
	// sweeps are the running searches for unused stripes.
	sweeps []*stripeSweep
	// resurvey is nil unless a group is being surveyed again.
	resurvey *resurvey

	// memory is the Disk.memory of this opening.
	memory string
	queue  catalogQueue
	cells  cellPool
}

// keyed is an item of catalog.recent.
type keyed struct {
	key Key
	*entry
}

// groupChange is an item of catalog.changes or catalog.deletions.
type groupChange struct {
	group ashlar.PGID
	Change
}

// slotKey names a directory of chunk files.
type slotKey struct {
	group ashlar.PGID
	slot  uint8
}

func (k Key) dir() slotKey           { return slotKey{k.Group, slotOf(k.Layer)} }
func (k Key) inGroup() wire.ChunkKey { return wire.ChunkKey{Layer: k.Layer, Index: k.Index} }

func compareSlots(a, b slotKey) int {
	return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(a.slot, b.slot))
}

// sums are the totals of a set of chunks. All fields wrap around.
type sums struct{ chunks, blocks, digest, unread, cold uint64 }

func (s sums) plus(o sums) sums {
	return sums{s.chunks + o.chunks, s.blocks + o.blocks, s.digest + o.digest, s.unread + o.unread, s.cold + o.cold}
}

func (s sums) negated() sums { return sums{-s.chunks, -s.blocks, -s.digest, -s.unread, -s.cold} }

// catalogGroup is the catalog's state of one placement group.
type catalogGroup struct {
	groupState // is logged
	sums
	// top is at least the highest layer of the group in the tables.
	top ashlar.LayerID
	// trim says that the tables may have deletions at or below the horizon.
	trim   bool
	queued bool
}

func newCatalog(d *Disk) *catalog {
	options := btree.Options{NoLocks: true}
	byChange := func(a, b groupChange) bool {
		return a.group < b.group || a.group == b.group && compareChanges(a.Change, b.Change) < 0
	}
	v := &catalog{
		d: d, fs: rereadFS{d.fs, d}, groups: map[ashlar.PGID]*catalogGroup{}, dirs: map[slotKey]sums{},
		recent:    btree.NewBTreeGOptions(func(a, b keyed) bool { return compareKeys(a.key, b.key) < 0 }, options),
		changes:   btree.NewBTreeGOptions(byChange, options),
		deletions: btree.NewBTreeGOptions(byChange, options),
	}
	v.log.d, v.log.absent, v.mirror.v = d, true, v
	return v
}

// group returns the state of a group, which it adds if needed. v.mu must be held.
func (v *catalog) group(id ashlar.PGID) *catalogGroup {
	g := v.groups[id]
	if g == nil {
		g = &catalogGroup{}
		v.groups[id] = g
	}
	return g
}

// count adds to the totals of a directory, its group and the disk. v.mu must be held.
func (v *catalog) count(dir slotKey, delta sums) {
	if delta == (sums{}) {
		return
	}
	g := v.group(dir.group)
	v.total, g.sums = v.total.plus(delta), g.plus(delta)
	if s := v.dirs[dir].plus(delta); s.chunks > 0 {
		v.dirs[dir] = s
	} else {
		delete(v.dirs, dir)
	}
}

// find returns the entry of a chunk if it is in memory. v.mu must be held.
func (v *catalog) find(k Key) *entry {
	item, _ := v.recent.Get(keyed{key: k})
	return item.entry
}

// insert puts an entry into memory. It does not change the totals. v.mu must be held.
func (v *catalog) insert(e *entry) {
	v.recent.Set(keyed{e.key, e})
	if e.listed() && e.header != 0 {
		v.changes.Set(e.change())
	}
}

// evict takes an entry out of memory if nothing but the tables is needed to restore it. v.mu must be held.
func (v *catalog) evict(e *entry) {
	if e != nil && e.stored && e.pins == 0 && e.latest == nil && !e.urgent && !e.restored && !e.deferred && v.find(e.key) == e {
		v.recent.Delete(keyed{key: e.key})
		v.changes.Delete(e.change())
	}
}

// lock returns the entry of a chunk, or nil if there is none. It may read the disk. It returns with
// v.mu held, also after an error, which means that the disk has failed. Call unlock afterwards.
func (v *catalog) lock(k Key) (*entry, error) {
	for {
		v.mu.Lock()
		if e := v.find(k); e != nil {
			return e, nil
		}
		var err error
		if v.isUnlisted(k.dir()) {
			v.mu.Unlock()
			err = v.list(k.dir())
		} else if e, valid, loadErr := v.load(k); valid {
			return e, nil
		} else {
			v.mu.Unlock()
			err = loadErr
		}
		if err != nil {
			v.mu.Lock()
			return nil, err
		}
	}
}

func (v *catalog) unlock(e *entry) {
	v.evict(e)
	v.mu.Unlock()
}

// load brings the row of a chunk that has no entry in memory from the tables. The caller must try again
// if the result is not valid. v.mu must be held, and is released meanwhile.
func (v *catalog) load(k Key) (e *entry, valid bool, err error) {
	t, version := v.tables, v.version
	if t == nil || v.dirs[k.dir()].chunks == 0 || k.Layer > v.groups[k.Group].top {
		return nil, true, nil
	}
	v.mu.Unlock()
	r, err := t.row(k)
	v.mu.Lock()
	switch {
	case err != nil:
		return nil, false, v.dropTables(t, err)
	case v.version != version || v.find(k) != nil:
		return nil, false, nil
	case r != nil:
		e = &entry{key: k, row: *r, stored: true}
		v.insert(e)
	}
	return e, true, nil
}

// directories returns the directories that have chunks, in order.
func (v *catalog) directories() []slotKey {
	v.mu.Lock()
	defer v.mu.Unlock()
	out := make([]slotKey, 0, len(v.dirs))
	for dir := range v.dirs {
		out = append(out, dir)
	}
	slices.SortFunc(out, compareSlots)
	return out
}

// close closes the log and the tables.
func (v *catalog) close() error {
	v.checkpointMu.Lock()
	defer v.checkpointMu.Unlock()
	v.mu.Lock()
	v.mirror.dropFilling()
	open := append([]*tables{v.tables, v.mirror.complete}, v.dropped...)
	v.mu.Unlock()
	for _, t := range open {
		if t != nil {
			_ = t.store.Close() // it has nothing unwritten
		}
	}
	return v.log.close()
}

// Chunks returns how many chunks the disk has, including those whose file is missing. The number is too
// low while directories are listed for a rebuild. It does not read the disk.
func (d *Disk) Chunks() uint64 {
	d.catalog.mu.Lock()
	defer d.catalog.mu.Unlock()
	return d.catalog.total.chunks
}

// Has reports whether the disk has a chunk, even a damaged one. It may read the catalog's tables. If the
// disk fails meanwhile the answer is true, because an absence may make the caller delete other replicas.
func (d *Disk) Has(k Key) bool {
	e, err := d.catalog.lock(k)
	defer d.catalog.unlock(e)
	return err != nil || e.listed()
}

// ContentEpoch returns the last epoch in which the content of a chunk changed, or 0 if that is
// unknown. A replica that was in sync in that epoch has the same content.
func (d *Disk) ContentEpoch(k Key) ashlar.Epoch { return d.catalog.about(k).epoch }

// WasWritten reports whether a write to a chunk is known to have completed, so that it got a header.
func (d *Disk) WasWritten(k Key) bool { return len(d.catalog.about(k).bounds) > 0 }

// ChangedSinceOpen reports whether the content of a chunk changed since the disk was opened.
func (d *Disk) ChangedSinceOpen(k Key) bool { return d.catalog.about(k).changed }

// Incomplete returns the chunks of a group that are known to have lost their file or region
// records, and that Verify has not found whole since.
func (d *Disk) Incomplete(g ashlar.PGID) []wire.ChunkKey {
	out := append(d.catalog.missingIn(g), d.rot.hollowIn(g)...)
	slices.SortFunc(out, wire.ChunkKey.Compare)
	return slices.Compact(out)
}

// missingIn returns the chunks of a group whose file was not found. Their entries stay in memory.
func (v *catalog) missingIn(g ashlar.PGID) (out []wire.ChunkKey) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.recent.Ascend(keyed{key: Key{Group: g}}, func(item keyed) bool {
		if item.key.Group == g && item.missing && item.isLive() {
			out = append(out, item.key.inGroup())
		}
		return item.key.Group == g
	})
	return out
}
