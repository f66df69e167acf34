package chunkstore

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
)

// The audit finds files that were deleted or added behind the disk's back. It visits the directories of
// chunks in turn, and compares a directory with the catalog at the first visits, and whenever its
// modification time has changed.

const (
	// auditBudget is the average work of one call of Audit, in names that are listed.
	auditBudget = 4096
	// auditVisit is the cost of reading the modification time of a directory.
	auditVisit = 16
	// auditListings is how often a directory is listed while it has the same modification time. A
	// deletion just after the first listing may leave that time unchanged, because clocks are coarse.
	auditListings = 2
	// auditAlarm is the most work of a call that has found a missing file.
	auditAlarm = 256 * auditBudget
)

// audit is the progress of the audit.
type audit struct {
	mu      sync.Mutex
	credit  int       // work that may be done now; negative after a large directory
	pending []slotKey // directories that the current pass has not visited
	// seen holds the current pass's listings. before holds the previous pass's.
	seen, before map[slotKey]listing
	// noticed counts the missing files that were found outside Audit since its last call.
	noticed atomic.Int64
}

// listing says how often a directory was listed with one modification time.
type listing struct {
	modified time.Time
	count    int
}

// Audit does a bounded amount of work to find deleted chunk files. If it finds one, it checks many
// more directories at once. It returns the number of files that are newly known to be missing. Incomplete
// lists them, and each counts as a damaged block. The caller must call RestoreUnlinked before it has them repaired.
//
// If the disk's own records are gone too, the disk was emptied or unmounted, and fails.
func (d *Disk) Audit() (missing int, err error) {
	a := &d.audit
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := d.checkPresent(); err != nil {
		return 0, err
	}
	if len(a.pending) == 0 {
		a.pending = d.catalog.directories()
		if a.seen == nil { // a directory that should be empty is visited once
			others, _ := d.listDirectories() // the visits find out what is missing
			a.pending = append(a.pending, others...)
			slices.SortFunc(a.pending, compareSlots)
			a.pending = slices.Compact(a.pending)
		}
		a.seen, a.before = map[slotKey]listing{}, a.seen
	}
	missing = int(a.noticed.Swap(0))
	for a.credit = min(a.credit, 0) + auditBudget; a.credit > 0 && len(a.pending) > 0 && missing == 0; a.pending = a.pending[1:] {
		missing = d.visit(a.pending[0])
	}
	if missing == 0 {
		return 0, nil
	}
	dirs := d.catalog.directories()
	if len(a.pending) > 0 { // the others were visited lately
		i, _ := slices.BinarySearchFunc(dirs, a.pending[0], compareSlots)
		dirs = slices.Concat(dirs[i:], dirs[:i])
	}
	for work := 0; len(dirs) > 0 && work < auditAlarm; dirs = dirs[1:] {
		n, compared := d.findMissing(dirs[0])
		missing, work = missing+n, work+auditVisit+compared
	}
	if err := d.checkPresent(); err != nil {
		return 0, err
	}
	// The directory of all chunks may be gone too. Writers would recreate it, but not durably.
	if err = d.fs.MkdirAll(d.chunksDir); err == nil {
		err = d.fs.SyncDir(d.dir)
	}
	if err != nil {
		return 0, d.lose(err)
	}
	return missing, nil
}

// AuditGroup searches all directories of a group for deleted files. The next call of Audit reports them.
func AuditGroup(d *Disk, g ashlar.PGID) error {
	if err := d.checkPresent(); err != nil {
		return err
	}
	for _, dir := range d.catalog.directories() {
		if dir.group == g {
			missing, _ := d.findMissing(dir)
			d.audit.noticed.Add(int64(missing))
		}
	}
	return d.Failed()
}

// CheckPresent fails a disk that was emptied or unmounted.
func CheckPresent(d *Disk) error { return d.checkPresent() }

// checkPresent fails the disk if both copies of its identity or of its group records are gone.
func (d *Disk) checkPresent() error {
	for _, name := range []string{identityName, groupsName} {
		if name = path.Join(d.dir, name); d.isGone(name) && d.isGone(name+MirrorSuffix) {
			return d.lose(fmt.Errorf("the files of the disk have disappeared; check that it is still mounted: %s does not exist", name))
		}
	}
	return d.Failed()
}

// isGone reports whether a file is known not to exist. Other errors are left to reads and writes.
func (d *Disk) isGone(name string) bool {
	_, err := d.fs.Stat(name)
	return errors.Is(err, fs.ErrNotExist)
}

// visit returns the number of newly missing files of a directory, which it lists only if it may have
// changed. d.audit.mu must be held.
func (d *Disk) visit(dir slotKey) int {
	a := &d.audit
	a.credit -= auditVisit
	var now listing
	if info, err := d.fs.Stat(d.slotDir(dir.group, dir.slot)); err == nil {
		now.modified = info.ModTime()
	}
	if last := a.before[dir]; !now.modified.IsZero() && now.modified.Equal(last.modified) {
		now = last
	}
	missing := 0
	if now.count < auditListings {
		var listed int
		missing, listed = d.findMissing(dir)
		a.credit -= listed
		now.count++
	}
	a.seen[dir] = now
	return missing
}

// findMissing marks the chunks of a directory whose files are gone. It returns how many were not reported
// before, and how many chunks it compared.
func (d *Disk) findMissing(dir slotKey) (missing, compared int) {
	v := d.catalog
	files, _, err := d.listChunks(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, 0
	}
	var digest uint64
	for _, k := range files {
		digest += NameDigest(k.inGroup())
	}
	v.mu.Lock()
	same := v.isUnlisted(dir) || v.dirs[dir].digest == digest
	v.mu.Unlock()
	if same {
		return 0, len(files)
	}
	keys, err := v.keysIn(dir)
	if err != nil {
		return 0, 0
	}
	for _, k := range keys {
		if _, found := slices.BinarySearchFunc(files, k, compareKeys); !found && d.markMissing(k) {
			missing++
		}
	}
	for _, k := range files {
		if _, found := slices.BinarySearchFunc(keys, k, compareKeys); !found {
			d.noteStray(k)
		}
	}
	return missing, max(len(files), len(keys))
}

// noteStray handles a file that the catalog does not list. It removes the file if the catalog still has
// a record of its removal. Otherwise the next opening of the disk takes it for a suspect chunk.
func (d *Disk) noteStray(k Key) {
	nd := d.nameDir(k.Group, slotOf(k.Layer))
	nd.mu.Lock() // no file is created or removed meanwhile
	defer nd.mu.Unlock()
	if d.Has(k) || d.isGone(d.chunkPath(k)) {
		return
	}
	v := d.catalog
	e, err := v.lock(k)
	unknown := err == nil && e == nil
	if unknown {
		v.put(&entry{key: k, state: vacant})
	}
	proven := e != nil && e.state == removed
	if v.unlock(e); unknown {
		d.log.Warn("ignoring a chunk file that the catalog does not list; it is compared with other replicas after the next restart", "chunk", k.String())
	}
	if proven && d.fs.Remove(d.chunkPath(k)) == nil {
		nd.changes++
		d.log.Warn("removed a chunk file that reappeared after its deletion", "chunk", k.String())
	}
}

// markMissing marks a chunk that must have a file and has none. It reports whether that is new. The
// disk's own removals do not count, because they release the entry before they remove the file.
func (d *Disk) markMissing(k Key) bool {
	if !markIfGone(d, k) {
		return false
	}
	d.handles.keepUnlinked(k)
	CountMissing(d, k)
	return true
}

// markIfGone is the part of markMissing that changes the catalog.
func markIfGone(d *Disk, k Key) bool {
	nd := d.nameDir(k.Group, slotOf(k.Layer))
	nd.mu.Lock() // no file is created meanwhile
	defer nd.mu.Unlock()
	v := d.catalog
	e, _ := v.lock(k) // the caller's next step reports a failed disk
	if !e.needsAudit() {
		v.unlock(e)
		return false
	}
	e.pins++ // a chunk that is removed and created again meanwhile has another entry
	v.mu.Unlock()
	gone := d.isGone(d.chunkPath(k))
	v.mu.Lock()
	defer v.unlock(e)
	if e.pins--; !gone || !e.needsAudit() {
		return false
	}
	e.unreported = false
	v.setMissing(e, true)
	return true
}

// requireFiles fails if the file of one of the chunks was deleted, which reads and writes of an open
// chunk do not notice. The next call of Audit reports that file.
func (d *Disk) requireFiles(keys []Key) error {
	for _, k := range keys {
		if !d.isGone(d.chunkPath(k)) {
			continue
		}
		if d.markMissing(k) {
			d.audit.noticed.Add(1)
		}
		return ashlar.E("merge", ashlar.NotReady, k.String(), errors.New("the chunk file is missing, and must first be restored from another replica"))
	}
	return nil
}

// CountMissing counts a chunk as one damaged block if its file is known to be missing. The cluster's health
// then shows the loss until the chunk is repaired or deleted. A power loss may explain a suspect chunk.
func CountMissing(d *Disk, k Key) {
	if d.IsSuspect(k) {
		return
	}
	e, _ := d.catalog.lock(k) // the caller's next step reports a failed disk
	defer d.catalog.unlock(e)
	if e.isLive() && e.missing {
		d.damaged.Add(d.rot.fileLost(k))
	}
}

// MissingBytes returns the size of a chunk's data and header if its file is known to be missing, and otherwise 0.
func MissingBytes(d *Disk, k Key) uint64 {
	if !d.catalog.isMissing(k) {
		return 0
	}
	return pageSize + blocksOf(d.catalog.about(k).bounds)*block
}

// isMissing reports whether the file of a chunk is known to be missing. Such entries stay in memory.
func (v *catalog) isMissing(k Key) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	e := v.find(k)
	return e.isLive() && e.missing
}
