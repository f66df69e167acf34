package oldstore

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// blockRange is some blocks of a chunk.
type blockRange struct{ first, count int }

func (r blockRange) has(block int) bool { return r.first <= block && block < r.first+r.count }

// doubt says what the stops of a disk may have done to a chunk. It is zero for a chunk that was synced.
type doubt struct {
	// dirty says that the chunk had unsynced writes, and suspect that some may be lost.
	dirty, suspect bool
	// unresolved says that some blocks may be lost, and have older bytes.
	unresolved bool
	// data may differ from the catalog and the other replicas. A power loss may have torn the blocks in torn.
	data, torn extents
	// undecided has the ranges in which another replica may have data for the holes.
	undecided []blockRange
	// interrupted has the writes that may have changed data, but not its records.
	interrupted []write
	cells       []cell
}

// stop describes how the last process that used a disk ended.
type stop struct {
	table table
	marks *marks
	log   *catalogLog
	// survived says that the page cache has survived. trusted says that the marks and the table have too.
	survived, trusted bool
}

// recover opens the catalog, and finds out what the last stop has left in doubt.
func (d *Disk) recover(s *stop) error {
	mount, err := d.mount()
	if err != nil {
		return err
	}
	frame := s.table.writtenFrame
	// The catalog's log can lack its unsynced frames if only the disk has lost power.
	if t := s.table; s.marks.cache != "" && !strings.HasPrefix(s.marks.cache, mount) && !t.saved && (t.syncedFrame == 0 || precedes(t.syncedFrame, frame)) {
		frame = t.syncedFrame
	}
	if s.table.name == "" {
		frame = 0
	}
	if s.log, err = d.readCatalogLog(s.marks, frame); err != nil {
		return err
	}
	d.openCatalog(s.log)
	if s.survived, err = d.cacheSurvived(s); err != nil {
		return err
	}
	// A disk that has lost a part of its log may have lost more.
	s.trusted, s.table.saved = s.survived && !s.marks.damaged && !s.log.damaged, s.table.saved && !s.log.damaged
	for k, doubt := range s.marks.suspects {
		if k.Layer == 0 {
			d.group(k.Group).Unclean = true
		} else {
			d.doubts[k] = doubt
		}
	}
	if err := d.examine(s); err != nil {
		return err
	}
	d.addWrites(s)
	return d.summarize(s)
}

// mount returns the start of the page cache identity, which changes when the machine or the file system loses its cache.
func (d *Disk) mount() (string, error) {
	life, err := d.config.FS.Life(d.config.Dir)
	if life == "" || d.config.BootID == "" {
		return "", err
	}
	return d.config.BootID + " " + life + " ", err
}

func (d *Disk) cacheSurvived(s *stop) (bool, error) {
	if d.config.BootID == "" || len(s.marks.chunks)+len(s.marks.ranges) > 0 && d.config.FS.SyncAll(d.config.Dir) != nil {
		return false, nil
	}
	// This follows the sync, because another disk in the file system may have got its error.
	mount, err := d.mount()
	return mount != "" && s.table.name != "" && mount+s.table.name == cmp.Or(s.marks.cache, s.log.cache), err
}

// examine compares the catalog with the files wherever a crash can have made them differ.
func (d *Disk) examine(s *stop) error {
	searched := s.marks.ranges
	if s.log.isInventory && !s.table.saved {
		searched = []layerRange{allLayers}
	}
	keys, err := d.chunksIn(searched)
	keys = slices.AppendSeq(slices.AppendSeq(keys, maps.Keys(s.marks.chunks)), maps.Keys(d.doubts))
	for k, r := range s.log.rows {
		if r == nil && (s.log.inDoubt[k] || !s.table.saved) || r != nil && !r.durable {
			keys = append(keys, k)
		}
	}
	for _, k := range sortedKeys(keys) {
		if err == nil {
			err = d.examineChunk(s, k)
		}
	}
	d.catalog.index()
	return err
}

func (d *Disk) examineChunk(s *stop, k Key) error {
	r, err := d.row(k)
	exists, statErr := d.config.exists(k.Name())
	if err = cmp.Or(err, statErr); err != nil {
		return err
	}
	doubt := d.doubts[k]
	if r == nil && exists { // its creation, renaming or removal was interrupted
		r, doubt.suspect, doubt.data = &row{partial: true}, true, allExtents
	}
	marked, dirty := s.marks.chunks[k]
	if r != nil && covers(s.marks.ranges, k.Layer) && (s.marks.blanket || r.partial || !r.durable) {
		marked, dirty = allExtents, true
	}
	if dirty {
		doubt.dirty, doubt.suspect, doubt.data = true, doubt.suspect || !s.trusted, doubt.data|marked
	}
	if dirty && !s.survived && !s.table.proven {
		doubt.torn |= marked
	}
	if doubt.dirty || doubt.suspect || s.log.inDoubt[k] || r != nil && !r.durable {
		d.doubts[k] = doubt
	}
	if r == nil {
		return nil
	}
	if !exists && marked != 0 && !s.table.proven { // the file had unsynced writes
		d.group(k.Group).Unclean = true
	}
	adjusted := *r
	adjusted.partial = r.partial || !r.durable || doubt.data != 0
	// A kill during a start can leave new marks with a log from before a power loss.
	current := s.trusted && s.log.cache == cmp.Or(s.marks.cache, s.log.cache)
	switch d.catalog.rows[k] = &adjusted; {
	case current && dirty:
		doubt.cells = slices.Concat(s.log.unsynced[k], s.table.cells[k])
		d.doubts[k] = doubt
	case current, r.durable:
	case exists:
		adjusted.bounds = nil
	default: // its creation was never synced
		d.catalog.rows[k] = nil
	}
	return nil
}

// addWrites keeps the results that still hold, and turns the others into horizons (I-7).
func (d *Disk) addWrites(s *stop) {
	for _, h := range s.table.horizons {
		d.Horizons[h.Session] = max(d.Horizons[h.Session], h.Seq)
	}
	for _, w := range s.table.writes {
		if w.Done && !s.trusted || w.Applied && !s.survived && !s.table.proven {
			if w.Session != 0 {
				d.Horizons[w.Session] = max(d.Horizons[w.Session], w.Seq)
			}
		} else {
			d.group(w.group).Writes = append(d.group(w.group).Writes, w.Inflight)
		}
		if k := (Key{w.group, w.Layer, w.Chunk}); !w.Done {
			doubt := d.doubts[k]
			if !w.Applied && w.firstSum != notInFile {
				doubt.interrupted = append(doubt.interrupted, w)
			}
			d.doubts[k] = doubt
		}
	}
}

// summarize completes the groups.
func (d *Disk) summarize(s *stop) error {
	err := d.readUnresolved()
	for _, k := range slices.SortedFunc(maps.Keys(d.doubts), Key.Compare) {
		d.group(k.Group).Doubtful = append(d.group(k.Group).Doubtful, k)
	}
	for _, g := range d.Groups {
		g.Unclean = g.Unclean || !s.trusted && (!s.table.saved || len(s.marks.ranges) > 0)
	}
	return err
}
