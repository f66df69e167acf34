package chunkstore

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
)

// CatalogEntry is what a catalog has about a chunk.
type CatalogEntry struct {
	Key      Key
	Changed  ashlar.Epoch // 0 if it is unknown
	Bytes    uint64
	Modified time.Time // of the last write; zero if it is unknown
	Bounds   RecordBounds
}

// RecordBounds says which records a chunk file had at its last sync. The zero value says nothing.
type RecordBounds struct{ pages []tally }

func (e *entry) export() CatalogEntry {
	out := CatalogEntry{Key: e.key, Changed: e.header, Bytes: blocksOf(e.synced) * block}
	if e.durable { // a power loss may have taken any other file
		out.Bounds.pages = slices.Clone(e.synced)
	}
	if e.modified != 0 {
		out.Modified = time.Unix(int64(e.modified), 0)
	}
	return out
}

// CatalogLogFile is the content of a catalog's log, or of the inventory of an older release.
type CatalogLogFile struct {
	Records int
	Chunks  []CatalogEntry
	// HasTables says that other chunks are in the catalog's tables.
	HasTables bool
	// Damaged says that a part of the file is unreadable or missing.
	Damaged bool

	log *replayed
}

// ReadCatalogLogFile reads the file "catalog.log" or "inventory", whose magic the caller names.
func ReadCatalogLogFile(b []byte, magic header.Magic, name string) (*CatalogLogFile, error) {
	log, err := replayLog(b, header.Header{Magic: magic, Version: catalogVersion}, name)
	if err != nil {
		return nil, err
	}
	out := &CatalogLogFile{Records: log.records, Damaged: log.torn || log.state == nil, log: log}
	out.HasTables = log.state != nil && log.state.tables.id != 0
	for _, k := range slices.SortedFunc(maps.Keys(log.entries), compareKeys) {
		if e := log.entries[k]; e.listed() {
			out.Chunks = append(out.Chunks, e.export())
		}
	}
	return out, nil
}

// ReadCatalogTables reads and checks all of a catalog's tables, and calls f for each chunk until it
// returns false. If log is not nil, the tables must belong to it. It returns the number of deletions.
func ReadCatalogTables(engine sorted.Engine, fsys vfs.FS, dir string, log *CatalogLogFile, f func(CatalogEntry) bool) (deletions int, err error) {
	store, err := engine.OpenReadOnly(fsys, dir)
	if err == nil {
		t := &tables{store: store, dir: dir}
		if err = t.readStamp(); err == nil && log != nil && log.HasTables {
			err = t.stamp.matches(log.log)
		}
		if err == nil {
			deletions, err = t.check(f)
		}
		err = errors.Join(err, store.Close())
	}
	if err != nil {
		return 0, ashlar.E("read", ashlar.Corrupt, dir, err)
	}
	return deletions, nil
}

// ReadDiskBounds returns the bounds of the chunks of a stopped disk. With an error, it may still return some.
func ReadDiskBounds(engine sorted.Engine, fsys vfs.FS, dir string, id IdentityFile) (map[Key]RecordBounds, error) {
	log, err := readDiskCatalogLog(fsys, dir, id)
	if err != nil {
		return nil, err
	}
	all := map[Key]RecordBounds{}
	for _, name := range []string{CatalogName, CatalogName + MirrorSuffix} {
		if !log.HasTables {
			break
		}
		clear(all)
		_, err = ReadCatalogTables(engine, fsys, path.Join(dir, name), log, func(e CatalogEntry) bool {
			if log.log.entries[e.Key] == nil {
				all[e.Key] = e.Bounds
			}
			return true
		})
		if err == nil {
			break
		}
	}
	for _, e := range log.Chunks {
		all[e.Key] = e.Bounds
	}
	return all, err
}

// readDiskCatalogLog fails if the log lacks a synced record, which may have replaced any row.
func readDiskCatalogLog(fsys vfs.FS, dir string, id IdentityFile) (*CatalogLogFile, error) {
	name := path.Join(dir, catalogLogName)
	b, err := readWhole(fsys, name, math.MaxInt)
	if err != nil {
		return nil, err
	}
	log, err := ReadCatalogLogFile(b, catalogMagic, name)
	switch {
	case err != nil:
		return nil, err
	case log.log.state == nil || log.log.state.id != id.catalog:
		return nil, fmt.Errorf("%s is damaged, or belongs to an earlier catalog", name)
	}
	if frame := syncedCatalogFrame(fsys, dir, id); frame != 0 && precedes(log.log.last, frame) {
		return nil, fmt.Errorf("%s is damaged, or was restored from an older copy", name)
	}
	return log, nil
}

// syncedCatalogFrame returns the frame of the catalog's log that the journal of marks names, or 0.
func syncedCatalogFrame(fsys vfs.FS, dir string, id IdentityFile) uint32 {
	name := path.Join(dir, marksName)
	b, err := readWhole(fsys, name, math.MaxInt)
	if err != nil {
		return 0
	}
	marks, err := readMarks(decodeJournal(b, header.Header{Magic: marksMagic, Version: journalVersion}, name).bodies, false)
	if err != nil {
		return 0
	}
	return marks.catalogFrame(id.catalog)
}

// check compares the rows with the totals and with the list of changes.
func (t *tables) check(f func(CatalogEntry) bool) (deletions int, err error) {
	dirs, err := t.directories()
	if err != nil {
		return 0, err
	}
	var indexed uint64 // a digest of the changes, which cancels out
	weigh := func(c groupChange) uint64 { return NameDigest(c.ChunkKey) * (2*uint64(c.Epoch) + 1) }
	more := true
	err = t.rows([]byte{keyChunk}, []byte{keyChunk + 1}, func(e *entry) bool {
		r := dirs[e.key.dir()]
		r.sums = r.plus(e.sums().negated())
		if dirs[e.key.dir()] = r; e.header != 0 {
			indexed += weigh(e.change())
		}
		more = f(e.export())
		return more
	})
	if err != nil || !more {
		return 0, err
	}
	for dir, r := range dirs {
		if r.sums != (sums{}) {
			return 0, fmt.Errorf("the totals of placement group %d differ from its chunks", dir.group)
		}
	}
	if err := t.changes([]byte{keyChange}, []byte{keyChange + 1}, func(c groupChange) bool { indexed -= weigh(c); return true }); err != nil {
		return 0, err
	}
	if indexed != 0 {
		return 0, errors.New("the list of changes differs from the chunks")
	}
	err = t.changes([]byte{keyDeletion}, []byte{keyDeletion + 1}, func(groupChange) bool { deletions++; return true })
	return deletions, err
}
