package chunkstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"math/bits"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// A catalog is rebuilt from the chunk files while the disk serves. First every directory is listed,
// in the background or when a request needs it, so no answer ever lacks a chunk. Then the background
// reads each file for its epoch, size and bounds. An upgrade from an inventory needs only the second
// part. The progress of both parts is logged like any other change.

// goneSuffix ends the name of the empty file by which releases before 0.6.0 remembered a missing chunk.
const goneSuffix = ".gone"

// rebuildPage is how many names one step of the second part looks at.
const rebuildPage = 32

// isUnlisted reports whether a directory may have files that the catalog lacks. v.mu must be held.
func (v *catalog) isUnlisted(dir slotKey) bool {
	g := v.groups[dir.group]
	return g != nil && g.unlisted[dir.slot/64]>>(dir.slot%64)&1 != 0
}

// unlistedIn returns the unlisted directories of a group.
func (v *catalog) unlistedIn(g ashlar.PGID) (out []slotKey) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if s := v.groups[g]; s == nil || s.allListed() {
		return nil
	}
	for slot := range fanout {
		if dir := (slotKey{g, uint8(slot)}); v.isUnlisted(dir) {
			out = append(out, dir)
		}
	}
	return out
}

func (g *groupState) allListed() bool { return g.unlisted == [fanout / 64]uint64{} }

// groupIDs returns the groups that the catalog knows, in order.
func (v *catalog) groupIDs() []ashlar.PGID {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Sorted(maps.Keys(v.groups))
}

// beginRebuild notes that the catalog may lack chunks in these directories, and deletions in any group.
// v.mu must be held.
func (v *catalog) beginRebuild(dirs []slotKey) {
	for _, dir := range dirs {
		v.group(dir.group).unlisted[dir.slot/64] |= 1 << (dir.slot % 64)
	}
	v.forgetHistory()
	for id, g := range v.groups {
		g.rebuiltIn, g.unproven = v.d.nextEpoch(id)-1, true
		v.enqueueGroup(id)
	}
}

// forgetHistory has Changes know nothing that happened until now. v.mu must be held.
func (v *catalog) forgetHistory() {
	for _, r := range v.d.Groups() {
		v.group(r.Config.ID)
	}
	for id := range v.groups {
		v.forgetDeletions(id, v.d.nextEpoch(id))
	}
}

// dropTables handles an error of the tables. Without a mirror it starts a rebuild, and keeps the entries in
// memory. It returns an error only if the disk has failed or is closed. v.mu must be held.
func (v *catalog) dropTables(t *tables, cause error) error {
	if err := v.d.Failed(); err != nil || v.tables != t || v.mirror.failOver(cause) {
		return err
	}
	v.d.log.Warn("the chunk catalog is unusable and is rebuilt from the chunk files; the disk continues to serve", "dir", t.dir, "err", cause)
	v.beginRebuild(slices.Collect(maps.Keys(v.dirs)))
	v.tables, v.dropped, v.queue.state = nil, append(v.dropped, t), true
	v.version++
	v.drops.Add(1)
	v.total, v.dirs = sums{}, map[slotKey]sums{}
	for _, g := range v.groups {
		g.sums, g.top = sums{}, 0
	}
	v.recent.Scan(func(e keyed) bool {
		v.count(e.key.dir(), e.sums())
		v.enqueue(e.entry)
		return true
	})
	return nil
}

// removeDropped removes the failed and the surplus copies of the tables, and reports whether there were any. v.checkpointMu must be held.
func (v *catalog) removeDropped() bool {
	v.mu.Lock()
	dropped := v.dropped
	v.dropped = nil
	v.mu.Unlock()
	for _, t := range dropped {
		_ = t.store.Close() // it has nothing unwritten
		v.d.removeTables(t.dir)
	}
	return dropped != nil
}

// listLayers lists those unlisted directories of a group that hold a range of layers.
func (v *catalog) listLayers(g ashlar.PGID, r layerRange) error {
	for _, dir := range v.unlistedIn(g) {
		if !r.meetsSlot(dir.slot) {
			continue
		}
		if err := v.list(dir); err != nil {
			return err
		}
		if err := v.limitMemory(); err != nil {
			return err
		}
	}
	return nil
}

// limitMemory makes checkpoints until the entries that a listing added have left memory.
func (v *catalog) limitMemory() (err error) {
	for more := v.started; more && err == nil; {
		more, err = v.tryCheckpoint(checkpointMax)
	}
	return err
}

// list adds the files of an unlisted directory. The caller must check whether it is listed afterwards.
// An error means that the disk has failed.
func (v *catalog) list(dir slotKey) error {
	v.listMu.Lock()
	defer v.listMu.Unlock()
	v.mu.Lock()
	unlisted, drops := v.isUnlisted(dir), v.drops.Load()
	v.mu.Unlock()
	if err := v.d.Failed(); err != nil || !unlisted {
		return err
	}
	files, markers, err := v.d.listChunks(dir)
	if err == nil && len(files) > 0 { // a killed process may have left the names unsynced
		for _, name := range []string{v.d.slotDir(dir.group, dir.slot), v.d.groupDir(dir.group), v.d.chunksDir} {
			if err = v.d.fs.SyncDir(name); err != nil {
				break
			}
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return v.d.lose(fmt.Errorf("cannot list the chunk files: %w", err))
	}
	for i, k := range slices.Concat(files, markers) {
		if err := v.adopt(k, i >= len(files)); err != nil {
			return err
		}
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, k := range markers {
		v.markers = append(v.markers, v.d.chunkPath(k)+goneSuffix)
	}
	if v.drops.Load() == drops {
		v.group(dir.group).unlisted[dir.slot/64] &^= 1 << (dir.slot % 64)
		v.enqueueGroup(dir.group)
	}
	return nil
}

// listChunks returns the chunk files of a directory in order, and the markers of missing ones.
func (d *Disk) listChunks(dir slotKey) (files, markers []Key, err error) {
	names, err := d.fs.List(d.slotDir(dir.group, dir.slot))
	for _, name := range names {
		base, marker := strings.CutSuffix(name, goneSuffix)
		switch k, ok := parseChunkName(dir.group, base); {
		case !ok || k.dir() != dir:
		case marker:
			markers = append(markers, k)
		default:
			files = append(files, k)
		}
	}
	return files, markers, err
}

// adopt adds a chunk that a listing has found, unless the catalog knows its name.
func (v *catalog) adopt(k Key, missing bool) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	for v.find(k) == nil {
		e, valid, err := v.load(k)
		if err != nil || e != nil {
			v.evict(e)
			return err
		}
		if valid {
			v.put(&entry{key: k, row: row{epoch: v.group(k.Group).rebuiltIn, durable: true, partial: true, unread: true, missing: missing}})
		}
	}
	return nil
}

// removeMarkers removes the markers of older releases once the log has replaced them.
func (v *catalog) removeMarkers() error {
	v.mu.Lock()
	markers := v.markers
	v.markers = nil
	v.mu.Unlock()
	if len(markers) == 0 {
		return nil
	}
	if err := v.sync(); err != nil || v.log.isAbsent() {
		return err
	}
	for _, name := range markers {
		if err := v.d.fs.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return v.d.lose(err)
		}
	}
	return nil
}

// rebuildStep does a bounded part of a rebuild, and reports whether there was any to do. at is the
// position of the second part.
func (v *catalog) rebuildStep(at *Key) (worked bool, err error) {
	if err := v.removeMarkers(); err != nil || v.progress() == (report.CatalogRebuild{}) {
		return false, err
	}
	groups := v.groupIDs()
	for _, g := range groups {
		if dirs := v.unlistedIn(g); len(dirs) > 0 {
			return true, v.list(dirs[0])
		}
	}
	for _, g := range groups {
		if t, _ := v.d.Totals(g); g < at.Group || t.unread == 0 {
			continue
		}
		if g > at.Group {
			*at = Key{Group: g}
		}
		return true, v.readPage(at)
	}
	worked = *at != Key{} // a merge may have renamed an unread chunk to an earlier position
	*at = Key{}
	return worked, nil
}

// readPage reads the unread chunks among the next names of a group, and advances the position.
func (v *catalog) readPage(at *Key) error {
	g := at.Group
	page, err := v.scan(g, at.inGroup(), math.MaxUint64, rebuildPage)
	if len(page) < rebuildPage {
		*at = Key{Group: g + 1}
	} else {
		next := after(page[len(page)-1].ChunkKey)
		*at = Key{g, next.Layer, next.Index}
	}
	for i := 0; i < len(page) && err == nil && !v.d.closed(); i++ {
		if page[i].unread {
			err = v.read(g, page[i].ChunkKey)
		}
	}
	return err
}

// read opens a chunk, which completes its entry. A damaged chunk is left to repair. Its row stays
// unread if the bounds may lack a zeroed record (I-11).
func (v *catalog) read(g ashlar.PGID, name wire.ChunkKey) error {
	d, k := v.d, Key{g, name.Layer, name.Index}
	empty := false // the file never got a header
	if c, err := d.lockForWrite(k); err == nil {
		empty = c.state.Load() == absent
		if !c.dirty { // it must not displace the chunks that are in use
			d.handles.evictIfSole(c)
		}
		d.unlock(c)
	}
	e, _ := v.lock(k)
	defer v.unlock(e)
	if err := d.Failed(); err != nil {
		return err
	}
	switch {
	case !e.listed() || !e.awaitsRebuild():
	case e.partial && !empty:
		v.leaveRebuild(e)
	default:
		v.setRead(e, time.Time{})
	}
	return nil
}

func (v *catalog) progress() report.CatalogRebuild {
	v.mu.Lock()
	defer v.mu.Unlock()
	p := report.CatalogRebuild{Chunks: v.total.unread}
	for _, g := range v.groups {
		for _, word := range g.unlisted {
			p.Directories += uint64(bits.OnesCount64(word))
		}
	}
	return p
}

// CatalogRebuild returns what is left of a rebuild of the catalog, or zero. It does not read the disk.
func (d *Disk) CatalogRebuild() report.CatalogRebuild { return d.catalog.progress() }

// InventoryRebuilt reports whether a group's list of chunks was made from its files, after an upgrade
// or a loss of the catalog. Then a file may be missing unnoticed.
func (d *Disk) InventoryRebuilt(g ashlar.PGID) bool {
	d.catalog.mu.Lock()
	defer d.catalog.mu.Unlock()
	s := d.catalog.groups[g]
	return s != nil && s.unproven
}

// RebuiltWithout reports whether a group's list of chunks was rebuilt after a replaced replica was last in sync.
// The replicas that have confirmed the list since may be mere copies of this one. lastInSync is 0 if it is unknown.
func RebuiltWithout(d *Disk, g ashlar.PGID, lastInSync ashlar.Epoch) bool {
	d.catalog.mu.Lock()
	defer d.catalog.mu.Unlock()
	s := d.catalog.groups[g]
	return s != nil && lastInSync <= s.rebuiltIn && (s.unproven || lastInSync != 0)
}

// AddMissing lists a chunk that a rebuilt catalog lacks as one whose file is missing. Its content has not
// changed after the given epoch, or after the rebuild if that is 0. The caller keeps other requests out.
func (d *Disk) AddMissing(k Key, epoch ashlar.Epoch) error {
	c, err := d.lockForWrite(k)
	if err != nil {
		return err
	}
	defer d.unlock(c)
	v := d.catalog
	e, err := v.lock(k)
	added := err == nil && !e.listed()
	if added {
		rebuiltIn := v.group(k.Group).rebuiltIn
		v.put(&entry{key: k, row: row{epoch: min(cmp.Or(epoch, rebuiltIn), rebuiltIn), durable: true, partial: true, missing: true}})
	}
	if v.unlock(e); err != nil {
		return err
	}
	if added {
		// An unfinished write or deletion also leaves a chunk on other replicas only, so this disk may be healthy.
		d.inherited.Add(d.spoilt(c, Region{headerBlock * block, block}))
		d.handles.forget(c) // it says that the chunk is absent
	}
	return v.sync()
}

// WrittenSinceRebuild reports whether a chunk has changed while InventoryRebuilt was true. The change may
// have created it in the place of a lost file.
func (d *Disk) WrittenSinceRebuild(k Key) bool {
	v := d.catalog
	e, _ := v.lock(k) // the caller's next step reports a failed disk
	defer v.unlock(e)
	g := v.groups[k.Group]
	return e.isLive() && g != nil && g.unproven && (e.epoch > g.rebuiltIn || e.opening == d.id.owner)
}

// CatalogDrops returns how often an error has started a rebuild since the disk was opened. It never waits.
func (d *Disk) CatalogDrops() int32 { return d.catalog.drops.Load() }

// ConfirmInventory ends InventoryRebuilt, once the group's chunks were compared with another replica's.
func (d *Disk) ConfirmInventory(g ashlar.PGID) {
	d.catalog.mu.Lock()
	defer d.catalog.mu.Unlock()
	// A file that disappears before its directory is listed is not noticed either.
	if s := d.catalog.groups[g]; s != nil && s.unproven && s.allListed() {
		s.unproven = false
		d.catalog.enqueueGroup(g)
	}
}
