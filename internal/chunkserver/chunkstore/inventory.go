package chunkstore

import (
	"maps"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The inventory lists the chunks that a disk must have, with a lower bound for each page of their
// region records. A chunk file cannot show by itself that it is missing, or that a sector of
// it was zeroed or lost a write: all of these look like data that was never written. With
// the inventory they are damage, and are repaired from another replica (I-11).
//
// The inventory may lag behind the files, and is never ahead of them:
//
//   - A bound is logged only after the records that it describes were synced.
//   - A chunk whose name was not synced counts only as long as the page cache survives.
//   - A removal is logged and synced before the file is removed.
//
// So a lost or damaged inventory costs no data. A file without an entry gets one when the disk is
// opened, and is then compared with other replicas (foundFile).

// entry is the inventory's record of one chunk. inventory.mu guards it.
type entry struct {
	// epoch is the last epoch in which the content changed, or a later one; 0 if that is unknown.
	// A repair does not raise it.
	epoch  ashlar.Epoch
	synced []tally // by page
	// header is at least the changed epoch in the header, or 0 if that is unknown.
	header ashlar.Epoch

	durable bool // the name of the file was synced
	partial bool // the file may be ahead of the bounds, and has not been surveyed
	removed bool // the file is being removed, or has been
	missing bool // the file was not found
	queued  bool // the entry is in inventory.queue
	changed bool // the content changed since the disk was opened
	urgent  bool // the next sync of the chunk must sync the log
	// restored says that the header has the epoch of its repair, which is no change of the content.
	restored bool
}

type keyedEntry struct {
	key Key
	*entry
}

type slotKey struct {
	group ashlar.PGID
	slot  uint8
}

// inventory is the list in memory. inventorylog.go stores it.
type inventory struct {
	log inventoryLog

	mu     sync.Mutex // never held while the disk is waited for
	dirs   map[slotKey]map[wire.ChunkKey]*entry
	count  int
	latest map[*entry][]tally // bounds that include unsynced writes
	queue  []keyedEntry       // changed since they were last logged
	// rebuilt are the groups whose entries come from a listing of their files at this opening.
	rebuilt map[ashlar.PGID]bool
	// memory is the Disk.memory of this opening. memoryQueued says that it is not logged yet.
	memory       string
	memoryQueued bool
	// deletions are complete above the horizon.
	deletions map[ashlar.PGID][]Change
	horizon   map[ashlar.PGID]ashlar.Epoch
}

func newInventory() *inventory {
	return &inventory{deletions: map[ashlar.PGID][]Change{}, horizon: map[ashlar.PGID]ashlar.Epoch{}, dirs: map[slotKey]map[wire.ChunkKey]*entry{}, latest: map[*entry][]tally{}, rebuilt: map[ashlar.PGID]bool{}}
}

func (k Key) dir() slotKey           { return slotKey{k.Group, slotOf(k.Layer)} }
func (k Key) inGroup() wire.ChunkKey { return wire.ChunkKey{Layer: k.Layer, Index: k.Index} }

// lookup returns the entry of a chunk, or nil. v.mu must be held.
func (v *inventory) lookup(k Key) *entry { return v.dirs[k.dir()][k.inGroup()] }

// put replaces the entry of a chunk. v.mu must be held.
func (v *inventory) put(k Key, e *entry) {
	v.unlist(k)
	if v.dirs[k.dir()] == nil {
		v.dirs[k.dir()] = map[wire.ChunkKey]*entry{}
	}
	v.dirs[k.dir()][k.inGroup()] = e
	v.count++
}

// unlist takes a chunk out of the list. v.mu must be held.
func (v *inventory) unlist(k Key) {
	e := v.lookup(k)
	if e == nil {
		return
	}
	e.removed = true
	delete(v.latest, e)
	if delete(v.dirs[k.dir()], k.inGroup()); len(v.dirs[k.dir()]) == 0 {
		delete(v.dirs, k.dir())
	}
	v.count--
}

// enqueue has an entry logged by the next flush. v.mu must be held.
func (v *inventory) enqueue(k Key, e *entry) {
	if !e.queued {
		e.queued = true
		v.queue = append(v.queue, keyedEntry{k, e})
	}
}

// present returns the entry of a chunk whose file exists, and adds one if there is none. created
// says that the file is new and empty.
func (v *inventory) present(k Key, created bool) *entry {
	v.mu.Lock()
	defer v.mu.Unlock()
	e := v.lookup(k)
	if e == nil || e.removed {
		e = &entry{partial: !created}
		if v.put(k, e); !created { // it must replace a record of an earlier removal
			v.enqueue(k, e)
		}
	}
	e.missing = false
	return e
}

// absent notes that a chunk has no file, and reports whether it must have one.
func (v *inventory) absent(k Key) (expected bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	e := v.lookup(k)
	if e == nil || e.removed {
		return false
	}
	e.missing = true
	return true
}

// knowledge is a copy of what the inventory has on a chunk.
type knowledge struct {
	bounds  []tally
	exact   bool // no other record was ever written
	epoch   ashlar.Epoch
	changed bool
}

// mayHave reports whether the record of a region may have been written.
func (k knowledge) mayHave(region int) bool {
	page, slot := metaPageOf(region)
	return !k.exact || boundOf(k.bounds, page).written>>slot&1 != 0
}

// about returns the inventory's knowledge of a chunk.
func (v *inventory) about(k Key) knowledge {
	v.mu.Lock()
	defer v.mu.Unlock()
	e := v.lookup(k)
	if e == nil || e.removed {
		return knowledge{}
	}
	return knowledge{bounds: slices.Clone(v.bounds(e)), exact: !e.partial, epoch: e.epoch, changed: e.changed}
}

// bounds returns the current bounds of an entry. v.mu must be held.
func (v *inventory) bounds(e *entry) []tally {
	if latest, ok := v.latest[e]; ok {
		return latest
	}
	return e.synced
}

// raise raises the unsynced bounds of the pages from first on. v.mu must be held.
func (v *inventory) raise(e *entry, first int, pages []tally) {
	latest, ok := v.latest[e]
	if !ok {
		latest = slices.Clone(e.synced)
	}
	v.latest[e] = raised(latest, first, pages)
}

// wrote notes that pages of a chunk were written, with a change of its content in epoch unless
// that is 0. It reports whether the log must be flushed.
func (v *inventory) wrote(c *chunk, first int, pages []tally, epoch ashlar.Epoch) (flush bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	e := c.entry
	if e.removed {
		return false
	}
	v.raise(e, first, pages)
	e.changed = e.changed || epoch != 0
	if epoch <= e.epoch {
		return false
	}
	// A stale epoch would let a replica that missed this change repair the chunk.
	e.epoch, e.urgent = epoch, e.durable
	v.enqueue(c.key, e)
	return true
}

// lowerEpoch lowers the content epoch after a truncation or a merge. Their records have the epoch
// after the one in which they are made. A replica that was in sync then has the merge. It also
// has the truncation, or that is repeated.
func (v *inventory) lowerEpoch(k Key, next ashlar.Epoch) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if e := v.lookup(k); e != nil && e.epoch == next && next > 1 {
		e.epoch--
		v.enqueue(k, e)
	}
}

// restoring notes that the header of a chunk is about to be rewritten.
func (v *inventory) restoring(k Key) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if e := v.lookup(k); e != nil {
		e.restored = true
	}
}

// isPartial reports whether a chunk needs a survey.
func (v *inventory) isPartial(e *entry) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return e.partial
}

// surveyed takes the bounds that were found in a chunk's file. clean says that the file has no
// unsynced writes.
func (v *inventory) surveyed(c *chunk, pages []tally, clean bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	e := c.entry
	if e.removed {
		return
	}
	v.raise(e, 0, pages)
	if clean {
		e.synced, e.durable = v.latest[e], true
		delete(v.latest, e)
	}
	if e.partial = false; !e.restored {
		e.epoch = max(e.epoch, c.hdr.changed)
	}
	v.enqueue(c.key, e)
}

// unsyncedBounds returns the bounds that a sync which starts now makes durable, or nil.
func (v *inventory) unsyncedBounds(e *entry) []tally {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Clone(v.latest[e])
}

// syncedFile notes that the file of a chunk was synced with these bounds.
func (v *inventory) syncedFile(k Key, e *entry, pages []tally) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if pages == nil || e.removed {
		return
	}
	e.synced = raised(e.synced, 0, pages)
	if slices.Equal(e.synced, v.latest[e]) {
		delete(v.latest, e)
	}
	v.enqueue(k, e)
}

// entries returns the entries of those chunks that have one.
func (v *inventory) entries(keys []Key) []keyedEntry {
	v.mu.Lock()
	defer v.mu.Unlock()
	out := make([]keyedEntry, 0, len(keys))
	for _, k := range keys {
		if e := v.lookup(k); e != nil {
			out = append(out, keyedEntry{k, e})
		}
	}
	return out
}

// syncedNames notes that the directories of chunks were synced, and logs that.
func (v *inventory) syncedNames(list []keyedEntry) error {
	urgent := false
	v.mu.Lock()
	for _, e := range list {
		if !e.durable && !e.removed {
			e.durable = true
			v.enqueue(e.key, e.entry)
		}
		urgent = urgent || e.urgent
		e.urgent = false
	}
	v.mu.Unlock()
	if urgent {
		return v.sync()
	}
	return v.flush()
}

// release logs that chunks no longer need a file. It must return before the files are removed.
func (v *inventory) release(keys ...Key) error {
	logged, durable := false, false
	v.mu.Lock()
	for _, k := range keys {
		if e := v.lookup(k); e != nil && !e.removed {
			e.removed = true
			v.enqueue(k, e)
			logged, durable = true, durable || e.durable
		}
	}
	v.mu.Unlock()
	switch {
	case durable:
		return v.sync()
	case logged:
		return v.flush()
	}
	return nil
}

// reinstate durably undoes the release of those chunks that still have their file.
func (v *inventory) reinstate(keys []Key) error {
	v.mu.Lock()
	for _, k := range keys {
		if e := v.lookup(k); e != nil && e.removed {
			e.removed = false
			v.enqueue(k, e)
		}
	}
	v.mu.Unlock()
	return v.sync()
}

// forget takes a released chunk out of the list.
func (v *inventory) forget(k Key) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.unlist(k)
}

// renamed gives the entry of a released chunk to the chunk that has its file now.
func (v *inventory) renamed(from, to Key) {
	v.mu.Lock()
	defer v.mu.Unlock()
	e := &entry{partial: true}
	if old := v.lookup(from); old != nil {
		e = &entry{epoch: old.epoch, synced: old.synced, partial: old.partial, changed: true}
	}
	v.unlist(from)
	v.put(to, e)
	v.enqueue(to, e)
}

// keys returns the chunks of a directory, in no order.
func (v *inventory) keys(dir slotKey) []Key {
	v.mu.Lock()
	defer v.mu.Unlock()
	out := make([]Key, 0, len(v.dirs[dir]))
	for k := range v.dirs[dir] {
		out = append(out, Key{dir.group, k.Layer, k.Index})
	}
	return out
}

// directories returns the directories that have chunks.
func (v *inventory) directories() []slotKey {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Collect(maps.Keys(v.dirs))
}

// missingIn returns the chunks of a group whose file was not found.
func (v *inventory) missingIn(g ashlar.PGID) (out []wire.ChunkKey) {
	for slot := range fanout {
		v.mu.Lock()
		for k, e := range v.dirs[slotKey{g, uint8(slot)}] {
			if e.missing && !e.removed {
				out = append(out, k)
			}
		}
		v.mu.Unlock()
	}
	return out
}

// Chunks returns how many chunks the disk has, including those whose file is missing.
func (d *Disk) Chunks() uint64 {
	d.inventory.mu.Lock()
	defer d.inventory.mu.Unlock()
	return uint64(d.inventory.count)
}

// Has reports whether the disk has a chunk, even a damaged one. It does not read the disk.
func (d *Disk) Has(k Key) bool { return len(d.inventory.entries([]Key{k})) > 0 }

// ContentEpoch returns the last epoch in which the content of a chunk changed, or 0 if that is
// unknown. A replica that was in sync in that epoch has the same content.
func (d *Disk) ContentEpoch(k Key) ashlar.Epoch { return d.inventory.about(k).epoch }

// ChangedSinceOpen reports whether the content of a chunk changed since the disk was opened.
func (d *Disk) ChangedSinceOpen(k Key) bool { return d.inventory.about(k).changed }

// Incomplete returns the chunks of a group that are known to have lost their file or region
// records, and that Verify has not found whole since.
func (d *Disk) Incomplete(g ashlar.PGID) []wire.ChunkKey {
	out := append(d.inventory.missingIn(g), d.rot.hollowIn(g)...)
	slices.SortFunc(out, compareChunkKeys)
	return slices.Compact(out)
}

// InventoryRebuilt reports whether a group's inventory was made from its files when the disk was
// opened, after an upgrade or a loss of the inventory. Then a file may be missing unnoticed.
func (d *Disk) InventoryRebuilt(g ashlar.PGID) bool {
	d.inventory.mu.Lock()
	defer d.inventory.mu.Unlock()
	return d.inventory.rebuilt[g]
}

// ConfirmInventory ends InventoryRebuilt, once the group's chunks were compared with another replica's.
func (d *Disk) ConfirmInventory(g ashlar.PGID) {
	d.inventory.mu.Lock()
	defer d.inventory.mu.Unlock()
	delete(d.inventory.rebuilt, g)
}
