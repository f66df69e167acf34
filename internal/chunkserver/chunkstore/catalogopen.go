package chunkstore

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"path"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
)

// catalogOpening is what the first steps of opening a catalog have found, for the later ones.
type catalogOpening struct {
	log *replayed // nil if there is no usable one
	// upgrade says that the entries come from the inventory of an older release.
	upgrade bool
	// dirty are the chunks that the dirty marks cover: those named, whether or not they have a file, and
	// the new chunks in the layers named.
	dirty map[Key]extents
	// unlisted are the files that the catalog lacked. An operation on them was interrupted, or they were
	// restored from a backup after their removal.
	unlisted []Key
	// missing are the listed chunks whose files were not found.
	missing []Key
	// adjusted says that the log is from the same opening as the marks, so it allows for their suspects.
	adjusted bool
}

// openCatalog reads the catalog, and compares those chunks with their files that a crash may have
// changed. After a clean stop it lists no directory of chunks. If the catalog is unusable, a rebuild begins.
func (d *Disk) openCatalog(marks *loadedMarks) (*catalogOpening, error) {
	v := newCatalog(d)
	d.catalog, v.id = v, d.id.catalog
	if v.external = d.catalogDir != ""; v.external {
		if err := d.checkCatalogDir(); err != nil {
			v.external = false
			d.log.Warn("cannot use the directory of the setting disk.catalog; the chunk catalog is kept on the disk itself", "err", err)
		}
	}
	var known []Key
	log, err := d.readCatalogLog(marks)
	switch {
	case d.Failed() != nil:
		return nil, d.Failed()
	case ashlar.KindOf(err) == ashlar.Version:
		return nil, err
	case err != nil:
		d.log.Warn("the chunk catalog is unusable and is rebuilt from the chunk files; the disk continues to serve", "err", err)
		// The disk may have lost more. It is treated as after a power loss, and so it is compared with
		// other replicas.
		d.table.forget()
		d.table.saved = false
		if log != nil {
			known, log = slices.SortedFunc(maps.Keys(log.tail), compareKeys), nil
		}
	}
	o := &catalogOpening{log: log, upgrade: log != nil && v.id == 0, dirty: map[Key]extents{}}
	if log == nil || o.upgrade {
		v.id = randomID()
		for _, dir := range v.tablesDirs() {
			d.removeTables(dir)
		}
	} else {
		v.log.synced.Store(marks.catalogFrame(v.id))
	}
	if err := v.restore(log, o.upgrade); err != nil {
		return nil, err
	}
	for _, k := range known { // a rebuild alone would take a missing file for a hole (I-15)
		if !d.isGone(d.chunkPath(k)) {
			continue
		}
		if err := v.adopt(k, true); err != nil {
			return nil, err
		}
	}
	o.adjusted = v.memory != "" && v.memory == marks.memory
	return o, v.examine(o, marks)
}

// readCatalogLog reads the catalog's log, or the inventory if an older release has used the disk last.
// It returns nil if the disk should have neither. A log with a gap and an intact end comes with an error.
func (d *Disk) readCatalogLog(marks *loadedMarks) (*replayed, error) {
	name, magic := catalogLogName, catalogMagic
	if d.id.catalog == 0 {
		if name, magic = inventoryName, inventoryMagic; !d.id.inventory {
			return nil, nil
		}
	}
	name = path.Join(d.dir, name)
	b, err := readWhole(d.catalog.fs, name, math.MaxInt)
	if errors.Is(err, fs.ErrNotExist) && d.id.owner == 1 {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	log, err := replayLog(b, header.Header{Magic: magic, Version: catalogVersion, Cluster: d.id.cluster}, name)
	switch {
	case err != nil:
		return nil, err
	case log.state == nil:
		return nil, fmt.Errorf("%s is truncated or damaged", name)
	case log.state.id != d.id.catalog:
		return nil, fmt.Errorf("%s belongs to another disk or to an earlier catalog", name)
	}
	for _, frame := range []uint32{marks.catalogFrame(d.id.catalog), d.table.catalogFrame()} {
		switch {
		case frame == 0:
		case precedes(log.end, frame):
			return nil, fmt.Errorf("%s is damaged, or was restored from an older copy", name)
		case precedes(log.last, frame):
			err = fmt.Errorf("%s is damaged", name)
		}
	}
	return log, err
}

// restore fills a catalog that is not shared yet from its log, which may be nil, and its tables.
func (v *catalog) restore(log *replayed, upgrade bool) error {
	complete := log != nil
	if log != nil {
		v.memory, v.log.file.number = log.state.memory, log.last
		for id, state := range log.groups {
			v.group(id).groupState = state
		}
		for _, c := range log.deletions {
			if c.Epoch > v.group(c.group).horizon {
				v.deletions.Set(c)
			}
		}
		if log.state.tables.id != 0 {
			err := v.restoreTables(log)
			if failure := v.d.Failed(); failure != nil {
				return failure
			} else if err != nil {
				v.d.log.Warn("the chunk catalog is unusable and is rebuilt from the chunk files; the disk continues to serve", "err", err)
				complete = false
			}
		}
		if err := v.restoreEntries(log); err != nil {
			return err
		}
	}
	var dirs []slotKey
	if !complete {
		var err error
		if dirs, err = v.d.listDirectories(); err != nil {
			return fmt.Errorf("cannot list the chunk files: %w", err)
		}
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if !complete {
		v.beginRebuild(dirs)
	} else if upgrade {
		v.forgetHistory()
	}
	return nil
}

func (v *catalog) restoreTables(log *replayed) error {
	if v.d.engine == nil {
		return errors.New("this program cannot read the tables")
	}
	dirs, err := v.openTables(log)
	for dir, r := range dirs {
		v.count(dir, r.sums)
		g := v.group(dir.group)
		g.top = max(g.top, r.top)
	}
	return err
}

// restoreEntries puts the entries of a log over the tables. It skips those that the tables have already.
func (v *catalog) restoreEntries(log *replayed) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, k := range slices.SortedFunc(maps.Keys(log.entries), compareKeys) {
		e := log.entries[k]
		old, _, err := v.load(k) // it is invalid only if the tables were dropped
		if err != nil {
			return err
		}
		if old != nil && slices.Equal(old.record(), e.record()) {
			v.evict(old)
		} else {
			v.put(e)
		}
	}
	v.clearQueuedEntries() // the log has them
	return nil
}

// examine looks for the files of the chunks that are in doubt.
func (v *catalog) examine(o *catalogOpening, marks *loadedMarks) error {
	d, clean := v.d, v.d.table.saved
	searched := marks.ranges
	if o.upgrade && !clean { // the inventory relied on a listing of everything
		searched = []layerRange{{0, math.MaxUint64}}
	}
	exists, err := d.filesIn(searched)
	if err != nil {
		return fmt.Errorf("cannot list the chunk files: %w", err)
	}
	doubt := func(k Key) {
		if _, known := exists[k]; !known {
			exists[k] = !inRanges(searched, k.Layer) && !d.isGone(d.chunkPath(k))
		}
	}
	for _, g := range v.groupIDs() {
		for _, r := range searched {
			if err := v.eachName(g, r, doubt); err != nil {
				return err
			}
		}
	}
	for _, k := range slices.AppendSeq(slices.Collect(maps.Keys(marks.chunks)), maps.Keys(marks.suspects)) {
		doubt(k)
	}
	for _, e := range v.recent.Items() {
		if e.state == vacant || e.state == removed && !clean || e.state == live && (!e.durable || e.missing) {
			doubt(e.key)
		}
	}
	maps.Copy(o.dirty, marks.chunks)
	for _, k := range slices.SortedFunc(maps.Keys(exists), compareKeys) {
		if err := v.examineChunk(o, marks, k, exists[k]); err != nil {
			return err
		}
	}
	return nil
}

// filesIn returns the chunk files in ranges of layers.
func (d *Disk) filesIn(ranges []layerRange) (map[Key]bool, error) {
	out := map[Key]bool{}
	if len(ranges) == 0 {
		return out, nil
	}
	dirs, err := d.listDirectories()
	if err != nil {
		return nil, err
	}
	for _, dir := range dirs {
		if !slices.ContainsFunc(ranges, func(r layerRange) bool { return r.meetsSlot(dir.slot) }) {
			continue
		}
		files, _, err := d.listChunks(dir)
		if err != nil {
			return nil, err
		}
		for _, k := range files {
			if inRanges(ranges, k.Layer) {
				out[k] = true
			}
		}
	}
	return out, nil
}

// examineChunk adjusts the catalog to the presence of a file, and applies the range marks to the chunk.
func (v *catalog) examineChunk(o *catalogOpening, marks *loadedMarks, k Key, exists bool) error {
	e, err := v.lock(k)
	defer v.unlock(e)
	covered := exists
	switch {
	case err != nil:
		return err
	case e.listed():
		if v.setMissing(e, !exists); !exists && e.isLive() {
			o.missing = append(o.missing, k)
		}
		covered = marks.blanket || e.mayBeNew()
	case exists:
		v.put(&entry{key: k, row: row{partial: true}})
		o.unlisted = append(o.unlisted, k)
	case e != nil && e.state == vacant:
		v.remove(e, true)
	}
	if covered && inRanges(marks.ranges, k.Layer) {
		o.dirty[k] = allExtents
	}
	return nil
}

// startCatalog adjusts the catalog to the dirty marks, and begins a new log.
func (d *Disk) startCatalog(o *catalogOpening) error {
	v := d.catalog
	survived := v.memory != "" && v.memory == d.marks.memory // the page cache
	if err := errors.Join(v.replayCleared(), v.replayPendingBounds(o, survived)); err != nil {
		return err
	}
	keys := slices.Collect(maps.Keys(o.dirty))
	for _, suspects := range d.marks.suspects {
		keys = slices.AppendSeq(keys, maps.Keys(suspects))
	}
	for _, e := range v.recent.Items() {
		if e.isLive() && (!e.durable || e.missing || e.epoch == 0) {
			keys = append(keys, e.key)
		}
	}
	slices.SortFunc(keys, compareKeys)
	for _, k := range slices.Compact(keys) {
		if err := v.adjust(k, o, survived); err != nil {
			return err
		}
	}
	v.memory = d.marks.memory
	if err := v.rewrite(); err != nil {
		return err
	}
	if !v.log.absent {
		d.table.setDigestOpening(d.id.owner)
		d.table.dropCleared(d.table.nextCleared())
	}
	if v.started = true; !v.log.absent {
		v.takeQueue() // the new log has these changes
	} else if err := v.resume(o.log); err != nil {
		return err
	}
	if d.id.catalog != v.id { // the rebuild reads every file
		d.id.surveyedBelow = allSurveyed
	}
	if d.id.catalog != v.id || !d.id.epochSyncs {
		// Without its flag, an older release rebuilds its inventory from the files.
		d.id.catalog, d.id.inventory, d.id.epochSyncs = v.id, false, true
		if err := d.id.write(d.fs, d.dir); err != nil {
			return err
		}
	}
	if err := d.fs.Remove(path.Join(d.dir, inventoryName)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// adjust makes an entry safe to use after the disk was opened. survived says that the page cache
// outlived the last opening.
func (v *catalog) adjust(k Key, o *catalogOpening, survived bool) error {
	d, marked := v.d, o.dirty[k]
	unsynced := d.unsynced.has(k)
	s, suspect := d.marks.suspicion(k)
	dirty := unsynced || suspect
	e, err := v.lock(k)
	if !e.isLive() {
		v.unlock(e)
		return err
	}
	if e.missing && !e.durable && !survived { // its creation or the record of its deletion was lost
		v.remove(e, true)
		v.unlock(e)
		return nil
	}
	if !e.durable && !survived {
		v.setBounds(e, nil, nil)
		e.epoch, e.digests = 0, nil
	}
	if o.log != nil && e.epoch != 0 { // a damaged frame must not make an outdated replica current (I-15)
		e.epoch = max(e.epoch, o.log.later[k])
	}
	if marked|s.data != 0 {
		v.digestBlankPages(e, o.log)
	}
	// The log may lack the last change. That was not after the last epoch that this disk knows.
	next, lagging := d.nextEpoch(k.Group), dirty && !survived
	switch {
	case survived && e.missing: // the digests describe the last sync, and the later writes are lost
	case survived && d.table.digestOpening() == d.id.owner-1:
	case !survived && suspect && d.id.epochSyncs && e.epoch != 0 && e.epoch < next-1: // see ContentDigest
	case s.frozen && e.blockMap != "": // the row was synced after the freeze
	case !survived && d.id.epochSyncs && o.adjusted: // the other suspect extents are unchanged since then
		v.clearDigests(e, marked)
	default:
		v.clearDigests(e, marked|s.data)
	}
	// A sync makes the content epoch durable, so only the unsynced writes in a file can be newer.
	// An earlier opening may have accounted for the torn ones.
	if e.epoch == 0 || lagging && !e.missing && (unsynced && marked != 0 || s.torn != 0 && !(d.id.epochSyncs && o.adjusted)) {
		e.epoch = next - 1
	}
	if e.header == 0 && !e.unread || lagging {
		v.raiseHeader(e, next)
	}
	unsyncedName := !e.durable && !dirty // a merge renames files without marking them
	e.partial = e.partial || marked|s.data != 0 || !e.durable
	e.durable = e.durable || !dirty
	v.enqueue(e)
	if v.unlock(e); unsyncedName {
		return d.syncDir(k.Group, slotOf(k.Layer))
	}
	return nil
}
