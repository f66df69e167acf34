package chunkstore

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io/fs"
	"maps"
	"path"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
)

// The file "catalog.log", version 1 (docs/internals/format/catalog.md). Integers are little-endian.
//
//	 0  file header  64 bytes, vfs/header, magic "ASHLCTLG"
//	64  nonce        u32, random
//	68  crc          u32, CRC-32C of the nonce
//	72  frames       as in a journal, with the bodies of catalogrecord.go
//
// Unlike a journal's, its frames are not synced one by one. Frame numbers continue when the file is
// rewritten. The file "inventory" of older releases has the same layout, with the magic "ASHLINVT".
const (
	catalogLogName = "catalog.log"
	inventoryName  = "inventory"
	catalogVersion = 1
	catalogStart   = 72
	// frameRecords is the number of records at which an append begins another frame.
	frameRecords = 1 << 13
)

var (
	catalogMagic   = header.Magic([]byte("ASHLCTLG"))
	inventoryMagic = header.Magic([]byte("ASHLINVT"))
)

// catalogQueue holds the changes that are not logged yet.
type catalogQueue struct {
	entries   []*entry
	deletions []groupChange
	groups    []ashlar.PGID
	state     bool
}

// enqueue has a changed entry logged by the next flush. v.mu must be held.
func (v *catalog) enqueue(e *entry) {
	e.stored, e.saving = false, false
	if !e.queued {
		e.queued = true
		v.queue.entries = append(v.queue.entries, e)
	}
}

// clearQueuedEntries undoes enqueue for all entries. v.mu must be held.
func (v *catalog) clearQueuedEntries() {
	for _, e := range v.queue.entries {
		e.queued = false
	}
	v.queue.entries = nil
}

// enqueueGroup has the state of a group logged by the next flush. v.mu must be held.
func (v *catalog) enqueueGroup(id ashlar.PGID) {
	if g := v.group(id); !g.queued {
		g.queued = true
		v.queue.groups = append(v.queue.groups, id)
	}
}

// catalogLog is the file that a catalog's changes are appended to.
type catalogLog struct {
	d *Disk

	syncMu sync.Mutex    // one fdatasync at a time; taken before mu
	synced atomic.Uint32 // number of the last durable frame; changed under syncMu

	mu      sync.Mutex // one write at a time
	file    logFile
	records int
	// absent says that the disk has no log, because there was no space for it.
	absent bool
	// recent collects the batches of bodies that are logged during a rewrite. It is nil at other times.
	recent [][][]byte
}

// logFile is an open log and the position at which it continues.
type logFile struct {
	f      vfs.File
	off    int64
	nonce  uint32
	number uint32 // of the last frame
}

func (w *logFile) append(bodies [][]byte) error {
	s := scratches.Get().(*scratch)
	defer s.put()
	b := s.bytes(pageSize)[:0]
	for len(bodies) > 0 {
		w.number++
		n := min(len(bodies), frameRecords)
		if n < len(bodies) && bodies[n-1][0] == recordPendingBounds { // a torn append must not separate it from its row
			n++
		}
		var rest [][]byte
		b, rest = appendFrame(b, bodies[:n], w.nonce, w.number, frameMax)
		bodies = bodies[n-len(rest):]
	}
	_, err := w.f.WriteAt(b, w.off)
	w.off += int64(len(b))
	return err
}

func (l *catalogLog) path() string { return path.Join(l.d.dir, catalogLogName) }

// takeQueue encodes the changes that are not logged yet. A group follows its entries, because its
// record may say that they are complete.
func (v *catalog) takeQueue() (bodies [][]byte) {
	v.mu.Lock()
	defer v.mu.Unlock()
	q := v.queue
	v.queue = catalogQueue{}
	for _, c := range q.deletions {
		bodies = append(bodies, deletionRecord(c))
	}
	for _, e := range q.entries {
		e.queued = false
		bodies = e.appendRecords(bodies)
		v.cells.retire(e)
	}
	for _, g := range q.groups {
		v.groups[g].queued = false
		bodies = append(bodies, v.groupRecord(g))
	}
	if q.state {
		bodies = append(bodies, v.stateRecord())
	}
	return bodies
}

// flush appends all changes to the log. They survive the process then, but not a power loss.
func (v *catalog) flush() error {
	l := &v.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.d.Failed(); err != nil {
		return err
	}
	cleared := l.d.table.nextCleared() // first, so that the queue has all earlier elements
	bodies := v.takeQueue()
	if l.recent != nil && len(bodies) > 0 {
		l.recent = append(l.recent, bodies)
	}
	if len(bodies) == 0 || l.absent {
		if v.started { // an element must not outlive its chunk
			l.d.table.dropCleared(cleared)
			v.freeCells()
		}
		return nil
	}
	l.records += countRecords(bodies)
	switch err := l.file.append(bodies); {
	case isNoSpace(err): // deleting must work on a full disk
		defer l.d.table.dropCleared(cleared)
		defer v.freeCells()
		return l.remove()
	case err != nil:
		return l.d.lose(err)
	}
	l.d.table.setCatalogFrame(l.file.number)
	l.d.table.dropCleared(cleared)
	v.freeCells()
	return nil
}

// remove durably removes the file, which can no longer follow the catalog. l.mu must be held.
func (l *catalogLog) remove() error {
	l.absent = true
	err := l.d.fs.Remove(l.path())
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = l.d.fs.SyncDir(l.d.dir)
	}
	if err != nil {
		return l.d.lose(err)
	}
	return nil
}

func (l *catalogLog) isAbsent() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.absent
}

// sync makes all changes durable. Concurrent callers share an fdatasync.
func (v *catalog) sync() error {
	if err := v.flush(); err != nil {
		return err
	}
	l := &v.log
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	l.mu.Lock()
	file, absent := l.file, l.absent
	l.mu.Unlock()
	if err := l.d.Failed(); err != nil || absent || file.number == l.synced.Load() {
		return err
	}
	if err := file.f.Sync(); err != nil {
		return l.d.lose(err)
	}
	l.setSynced(file.number)
	return nil
}

// setSynced records the last durable frame. l.syncMu must be held.
func (l *catalogLog) setSynced(frame uint32) {
	l.synced.Store(frame)
	l.d.table.setSyncedFrame(frame)
}

// obsolete reports whether the log is absent, or has at least a size and is mostly obsolete.
func (v *catalog) obsolete(size int64) bool {
	v.log.mu.Lock()
	defer v.log.mu.Unlock()
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.log.absent || v.log.file.off > size && v.log.records > 2*(v.recent.Len()+v.deletions.Len())+len(v.groups)+1
}

// countRecords counts a row and its unsynced bounds as one record. A new log would otherwise look obsolete.
func countRecords(bodies [][]byte) (n int) {
	for _, b := range bodies {
		if b[0] != recordPendingBounds {
			n++
		}
	}
	return n
}

// rewrite replaces the log by one that has only what the tables lack. Other callers continue to use the
// old log until the last step. Without free space the log stays as it is. v.checkpointMu must be held.
func (v *catalog) rewrite() error {
	l := &v.log
	l.mu.Lock()
	l.recent = [][][]byte{}
	next := logFile{number: l.file.number}
	l.mu.Unlock()
	tmp := l.path() + ".tmp"
	records, err := v.writeEntries(&next, tmp)

	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	recent := l.recent
	l.recent = nil
	if err == nil && len(recent) > 0 {
		// Frame numbers never go back, so there are at least as many frames as the old log got.
		for i := 0; i < len(recent) && err == nil; i++ {
			err = next.append(recent[i])
			records += countRecords(recent[i])
		}
		if err == nil {
			err = next.f.Sync()
		}
	}
	if err == nil {
		err = l.d.fs.Rename(tmp, l.path())
	}
	if err != nil {
		if next.f != nil {
			_, _ = next.f.Close(), l.d.fs.Remove(tmp) // a leftover is overwritten next time
		}
		if isNoSpace(err) {
			return nil
		}
		return l.d.lose(err)
	}
	if l.file.f != nil {
		_ = l.file.f.Close() // it was replaced
	}
	l.file, l.records, l.absent = next, records, false
	l.d.table.setCatalogFrame(next.number)
	if err := l.d.fs.SyncDir(l.d.dir); err != nil {
		return l.d.lose(err)
	}
	l.setSynced(next.number)
	return nil
}

// writeEntries creates a synced log with the current entries, and returns their number.
func (v *catalog) writeEntries(w *logFile, name string) (records int, err error) {
	d := v.log.d
	if w.f, err = d.fs.Create(name); err != nil {
		w.f = nil
		return 0, err
	}
	b := append(header.Header{Magic: catalogMagic, Version: catalogVersion, Cluster: d.id.cluster}.Encode(), 0, 0, 0, 0)
	_, _ = rand.Read(b[64:])
	b = binary.LittleEndian.AppendUint32(b, checksum.Of(b[64:]))
	w.nonce, w.off = binary.LittleEndian.Uint32(b[64:]), catalogStart
	if _, err := w.f.WriteAt(b, 0); err != nil {
		return 0, err
	}
	bodies := v.snapshot()
	for part := range slices.Chunk(bodies, 1<<14) { // bounds the buffer
		if err := w.append(part); err != nil {
			return 0, err
		}
	}
	return countRecords(bodies), w.f.Sync()
}

// snapshot encodes everything that is not in the tables. The state comes last, and proves to a reader
// that the rest is complete.
func (v *catalog) snapshot() (bodies [][]byte) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.recent.Scan(func(item keyed) bool {
		if !item.stored || item.pendingBounds() != nil {
			bodies = item.appendRecords(bodies)
		}
		return true
	})
	v.deletions.Scan(func(c groupChange) bool {
		bodies = append(bodies, deletionRecord(c))
		return true
	})
	for _, g := range slices.Sorted(maps.Keys(v.groups)) {
		bodies = append(bodies, v.groupRecord(g))
	}
	return append(bodies, v.stateRecord())
}

func (l *catalogLog) close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file.f == nil {
		return nil
	}
	return l.file.f.Close()
}
