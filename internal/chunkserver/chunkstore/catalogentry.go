package chunkstore

import (
	"cmp"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// row is what the catalog stores about a chunk.
type row struct {
	// epoch is the last epoch in which the content changed, or a later one; 0 if that is unknown.
	// A repair does not raise it.
	epoch ashlar.Epoch
	// header is at least the changed epoch in the chunk's header; 0 if that is unknown.
	header   ashlar.Epoch
	opening  uint64   // the Disk.Owner in which the content last changed
	modified uint64   // time of the last write, in seconds since 1970
	synced   []tally  // by page
	digests  []uint64 // by page, 0 if unknown; see ContentDigest
	// truncation is the last one, or nil. Copies of the row share it.
	truncation *wire.Truncation
	blockMap   blockMap // empty until a downward merge copies the chunk
	stripe     stripeRow

	durable bool // the name of the file was synced
	partial bool // the file may be ahead of the bounds, and has not been surveyed
	unread  bool // no survey has succeeded since a rebuild or deferSurvey, so the bounds may lack synced records
	missing bool // the file was not found
}

// entryState says whether a chunk exists.
type entryState uint8

const (
	live entryState = iota
	// released is a chunk whose file is about to be removed or renamed.
	released
	// vacant is a name that is not a chunk, but may have a file. The next opening looks for that.
	vacant
	// removed is a name whose file was removed or renamed.
	removed
)

// entry is the catalog's record of one chunk in memory. catalog.mu guards it.
type entry struct {
	key Key
	row
	latest []tally // bounds that include unsynced writes; nil if there are none
	pins   int     // open chunks that point to the entry
	state  entryState
	age    age

	cells   []pageCell // of the bounds that were raised since the entry was logged
	writing bool       // the cells have intents

	stored bool // the tables have this state
	saving bool // a checkpoint is writing this state
	queued bool // the entry is in catalog.queue
	urgent bool // the next sync of the chunk must sync the log
	// restored says that the header has the epoch of its repair, which is no change of the content.
	restored bool
	// deferred says that an attempt to read an unread chunk has failed since the disk was opened. The totals
	// in memory count the chunk as read, so that the rebuild ends. Those in the tables do not.
	deferred bool
	// unreported says that an attempt to open the file has set missing, and the audit has yet to report that.
	unreported bool
}

// needsAudit reports whether the audit must report the chunk if its file is gone.
func (e *entry) needsAudit() bool { return e.isLive() && (!e.missing || e.unreported) }

// awaitsRebuild reports whether the rebuild has yet to open the chunk.
func (e *entry) awaitsRebuild() bool { return e.unread && !e.deferred }

func (e *entry) isLive() bool { return e != nil && e.state == live }

// listed reports whether the disk has the chunk.
func (e *entry) listed() bool { return e != nil && (e.state == live || e.state == released) }

func (e *entry) change() groupChange {
	return groupChange{e.key.Group, Change{Epoch: e.header, ChunkKey: e.key.inGroup()}}
}

// bounds returns the current bounds.
func (e *entry) bounds() []tally {
	if e.latest != nil {
		return e.latest
	}
	return e.synced
}

// sums returns the entry's share of the totals.
func (e *entry) sums() sums {
	if !e.listed() {
		return sums{}
	}
	s := sums{chunks: 1, blocks: blocksOf(e.bounds()), digest: NameDigest(e.key.inGroup()), cold: uint64(e.stripe.cold)}
	if e.awaitsRebuild() {
		s.unread = 1
	}
	return s
}

// put makes e the entry of its chunk. The previous entry must be in memory, if there is one. v.mu must
// be held.
func (v *catalog) put(e *entry) {
	if old := v.find(e.key); old != nil {
		v.setState(old, removed)
	}
	v.insert(e)
	v.count(e.key.dir(), e.sums())
	v.enqueue(e)
}

// setState changes the state of an entry. Only a listed entry may become listed. v.mu must be held.
func (v *catalog) setState(e *entry, s entryState) {
	if e.listed() && (s == vacant || s == removed) {
		v.count(e.key.dir(), e.sums().negated())
		v.changes.Delete(e.change())
		e.latest, e.urgent, e.restored, e.deferred = nil, false, false, false
	}
	e.state = s
}

// setBounds replaces the bounds of a listed entry. v.mu must be held.
func (v *catalog) setBounds(e *entry, synced, latest []tally) {
	before := blocksOf(e.bounds())
	e.synced, e.latest = synced, latest
	v.count(e.key.dir(), sums{blocks: blocksOf(e.bounds()) - before})
}

// raise raises the unsynced bounds of the pages from first on. v.mu must be held.
func (v *catalog) raise(e *entry, first int, pages []tally) {
	if e.latest == nil {
		e.latest = append(make([]tally, 0, len(e.synced)), e.synced...)
	}
	before := blocksOf(pageRange(e.latest, first, len(pages)))
	e.latest = raised(e.latest, first, pages)
	v.count(e.key.dir(), sums{blocks: blocksOf(pageRange(e.latest, first, len(pages))) - before})
}

// raiseHeader raises the epoch under which Changes lists a listed entry. v.mu must be held.
func (v *catalog) raiseHeader(e *entry, epoch ashlar.Epoch) {
	if epoch > e.header {
		v.changes.Delete(e.change())
		e.header = epoch
		v.changes.Set(e.change())
		v.enqueue(e)
	}
}

// setRead notes that a rebuild need not read a listed entry's file. v.mu must be held.
func (v *catalog) setRead(e *entry, modified time.Time) {
	if e.unread {
		v.leaveRebuild(e)
		e.unread, e.deferred, e.modified = false, false, uint64(max(0, modified.Unix()))
		v.enqueue(e)
	}
}

// leaveRebuild takes a listed entry out of the rebuild's remaining work. Its row is unchanged. v.mu must be held.
func (v *catalog) leaveRebuild(e *entry) {
	if e.awaitsRebuild() {
		v.count(e.key.dir(), sums{unread: 1}.negated())
	}
	e.deferred = true
}

// deferSurvey durably marks a row as unread after a failed survey. Otherwise a later write and a crash
// would seem to explain a zeroed record (I-11).
func (v *catalog) deferSurvey(e *entry) error {
	v.mu.Lock()
	changed := e.listed() && !e.unread
	if e.listed() {
		v.leaveRebuild(e)
	}
	if changed {
		e.unread = true
		v.enqueue(e)
	}
	if v.mu.Unlock(); !changed {
		return nil
	}
	return v.sync()
}

// setMissing notes whether the file of a chunk is missing. v.mu must be held.
func (v *catalog) setMissing(e *entry, missing bool) {
	if e.missing != missing {
		e.missing = missing
		v.enqueue(e)
	}
}

// present returns the entry of a chunk whose file exists, and adds one if there is none. created
// says that the file is new and empty. The entry stays in memory until unpin is called.
func (v *catalog) present(k Key, created bool) (*entry, error) {
	e, err := v.lock(k)
	defer v.mu.Unlock()
	switch {
	case err != nil:
		return nil, err
	case !e.listed():
		e = &entry{key: k, row: row{partial: !created}}
		v.put(e)
	case e.state == released: // its removal releases it again
		e.state = live
		v.enqueue(e)
	}
	v.setMissing(e, false)
	e.pins++
	return e, nil
}

// unpin undoes present.
func (v *catalog) unpin(e *entry) {
	v.mu.Lock()
	defer v.unlock(e)
	e.pins--
}

// absent notes that a chunk has no file. It reports whether it must have one.
func (v *catalog) absent(k Key) (expected bool) {
	e, _ := v.lock(k) // the caller's next step reports a failed disk
	defer v.unlock(e)
	if !e.isLive() {
		return false
	}
	e.unreported = e.needsAudit()
	v.setMissing(e, true)
	return true
}

// knowledge is a copy of what the catalog has on a chunk.
type knowledge struct {
	bounds        []tally
	exact         bool // no other record was ever written
	epoch, header ashlar.Epoch
	changed       bool
}

// mayHave reports whether the record of a region may have been written.
func (k knowledge) mayHave(region int) bool { return !k.exact || k.lists(region) }

// lists reports whether the record of a region is known to have been written.
func (k knowledge) lists(region int) bool {
	page, slot := metaPageOf(region)
	return boundOf(k.bounds, page).written>>slot&1 != 0
}

// listsAll reports whether all written records of some pages are known.
func (k knowledge) listsAll(pages []tally) bool {
	for page, t := range pages {
		if t.written&^boundOf(k.bounds, page).written != 0 {
			return false
		}
	}
	return true
}

// about returns the catalog's knowledge of a chunk.
func (v *catalog) about(k Key) knowledge {
	e, _ := v.lock(k) // the caller's next step reports a failed disk
	defer v.unlock(e)
	if !e.isLive() {
		return knowledge{}
	}
	exact := !e.partial && len(e.bounds()) > 0 // older releases could lose the bounds (resurvey.go)
	return knowledge{bounds: slices.Clone(e.bounds()), exact: exact, epoch: e.epoch, header: e.header, changed: e.opening == v.d.id.owner}
}

// changing logs that the header of a chunk is about to get an epoch. After a crash of the process,
// Changes then lists the chunk without a look at its file. restored says that the header is repaired.
func (v *catalog) changing(k Key, epoch ashlar.Epoch, restored bool) error {
	e, err := v.lock(k)
	if e.isLive() {
		v.raiseHeader(e, epoch)
		e.restored = e.restored || restored
	}
	if v.unlock(e); err != nil {
		return err
	}
	return v.flush()
}

// wrote notes that an edit has written pages of a chunk, with a change of its content in epoch unless
// that is 0. same says that the blocks were only repaired or relabeled. othersSame says that the unresolved
// blocks still stand for the same content. It reports whether the log must be flushed. c.wmu must be held.
func (v *catalog) wrote(change *edit, first int, pages []tally, epoch ashlar.Epoch, same, othersSame bool) (flush bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	c, e := change.c, change.c.entry
	if !e.isLive() {
		return false
	}
	e.writing = false
	if more := coldBlocks(change.regs) - change.cold; more != 0 {
		v.setColdBlocks(e, max(0, int(e.stripe.cold)+more))
	}
	if !same && !change.repair {
		e.modified = max(e.modified, cmp.Or(change.modified, uint64(max(0, v.d.clk.Wall()/int64(time.Second)))))
	}
	for page := first; page < first+len(pages); page++ {
		if boundOf(e.bounds(), page).written == 0 { // the logged row would prove a blank page (catalogblank.go)
			v.enqueue(e)
		}
	}
	v.raise(e, first, pages)
	for page := first; page < first+len(pages); page++ {
		flush = !v.shareBound(e, page, 0) || flush
		if c.undigested |= 1 << page; !same {
			v.outdateDigest(e, page, othersSame && c.hasLost(page))
		}
	}
	flush = flush || c.hdr.changed > e.header
	v.raiseHeader(e, c.hdr.changed)
	if epoch != 0 {
		e.opening = v.d.id.owner
	} else if !same { // a hole was filled, and no epoch shows that the digest is outdated
		e.urgent = e.durable
	}
	if epoch <= e.epoch {
		return flush
	}
	// A stale epoch would let a replica that missed this change repair the chunk.
	e.epoch, e.urgent = epoch, e.durable
	v.enqueue(e)
	return true
}

// raiseEpoch durably raises the content epoch of a chunk that has changed on another replica.
func (v *catalog) raiseEpoch(k Key, epoch ashlar.Epoch) error {
	e, err := v.lock(k)
	newer := e.isLive() && epoch > e.epoch
	if newer {
		e.epoch, e.opening = epoch, v.d.id.owner
		v.enqueue(e)
	}
	if v.unlock(e); !newer {
		return err
	}
	return v.syncProofs()
}

// lowerEpoch lowers the content epoch after a truncation or a merge. Their records have the epoch
// after the one in which they are made. A replica that was in sync then has the merge. It also
// has the truncation, or that is repeated.
func (v *catalog) lowerEpoch(k Key, next ashlar.Epoch) {
	e, _ := v.lock(k) // the higher epoch is safe
	defer v.unlock(e)
	if e.isLive() && e.epoch == next && next > 1 {
		e.epoch--
		v.enqueue(e)
	}
}

// needsSurvey returns the reasons for which a chunk's file must be read to complete its entry. partial
// says that the file may be ahead of its bounds.
func (v *catalog) needsSurvey(e *entry) (partial, unread bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return e.partial, e.unread
}

// surveyed takes the bounds that were found in a chunk's file. clean says that the file has no
// unsynced writes.
func (v *catalog) surveyed(c *chunk, pages []tally, clean bool, modified time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	e := c.entry
	if !e.isLive() {
		return
	}
	v.raise(e, 0, pages)
	if clean {
		v.setBounds(e, e.latest, nil)
		e.durable = true
	}
	if e.partial && !e.restored {
		e.epoch = max(e.epoch, c.hdr.changed)
	}
	e.partial = false
	v.raiseHeader(e, c.hdr.changed)
	v.setRead(e, modified)
	v.enqueue(e)
}

// unsyncedBounds returns the bounds that a sync which starts now makes durable, or nil.
func (v *catalog) unsyncedBounds(e *entry) []tally {
	if e == nil {
		return nil
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Clone(e.latest)
}

// awaitingSync returns the entry of a chunk that has a header and unsynced writes, with the bounds
// that a sync which starts now makes durable. It returns nil if the file has to be read to know that.
func (v *catalog) awaitingSync(k Key) (*entry, []tally) {
	v.mu.Lock()
	defer v.mu.Unlock()
	e := v.find(k)
	if !e.isLive() || len(e.latest) == 0 || e.partial || e.unread || e.missing {
		return nil, nil
	}
	return e, slices.Clone(e.latest)
}

// syncedFile notes that the file of a chunk was synced with these bounds.
func (v *catalog) syncedFile(e *entry, pages []tally) {
	if pages == nil {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if !e.isLive() || e.latest == nil { // a later sync has finished first
		return
	}
	synced, latest := raised(e.synced, 0, pages), e.latest
	if slices.Equal(synced, latest) {
		latest = nil
	}
	v.setBounds(e, synced, latest)
	v.enqueue(e)
}

// entries returns those entries of chunks that are in memory. That includes all that await a sync.
func (v *catalog) entries(keys []Key) []*entry {
	v.mu.Lock()
	defer v.mu.Unlock()
	out := make([]*entry, 0, len(keys))
	for _, k := range keys {
		if e := v.find(k); e.listed() {
			out = append(out, e)
		}
	}
	return out
}

// syncedNames notes that the directories of chunks were synced, and logs that.
func (v *catalog) syncedNames(list []*entry) error {
	urgent := false
	v.mu.Lock()
	for _, e := range list {
		if !e.durable && e.isLive() {
			e.durable = true
			v.enqueue(e)
		}
		urgent = urgent || e.urgent
		e.urgent = false
		v.evict(e)
	}
	v.mu.Unlock()
	if !urgent {
		return v.flush()
	}
	return v.syncProofs()
}

// syncProofs is sync for records that outdate a digest or a content epoch. The journal of marks then
// names their frame. Otherwise damage of the log's end would look like a torn append (I-15).
func (v *catalog) syncProofs() error {
	if err := v.sync(); err != nil {
		return err
	}
	return v.d.marks.noteCatalog(true)
}

// release logs that the files of chunks are about to be removed or renamed, or that a file is about to
// get one of these names. It must return before that happens.
func (v *catalog) release(keys ...Key) error {
	logged, durable, newName := false, false, false
	for _, k := range keys {
		e, err := v.lock(k)
		switch {
		case err != nil:
			v.mu.Unlock()
			return err
		case e.isLive():
			e.state, logged, durable = released, true, durable || e.durable
			v.enqueue(e)
		case e == nil || e.state == removed:
			v.put(&entry{key: k, state: vacant})
			logged, newName = true, true
		}
		v.mu.Unlock()
	}
	if !logged {
		return nil
	}
	if !durable {
		return v.flush()
	}
	if err := v.sync(); err != nil {
		return err
	}
	// Nothing but this record leads to a renamed file, so its loss must be noticed.
	return v.d.marks.noteCatalog(newName)
}

// reinstate durably undoes the release of those chunks that still have their file.
func (v *catalog) reinstate(keys []Key) error {
	v.mu.Lock()
	for _, k := range keys {
		if e := v.find(k); e != nil && e.state == released {
			e.state = live
			v.enqueue(e)
		}
	}
	v.mu.Unlock()
	return v.sync()
}

// forget notes that the file of a released chunk was removed.
func (v *catalog) forget(k Key) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if e := v.find(k); e != nil {
		v.remove(e, e.listed())
	}
}

// remove ends an entry. deleted says that Changes is to list that. v.mu must be held.
func (v *catalog) remove(e *entry, deleted bool) {
	v.setState(e, removed)
	v.enqueue(e)
	if deleted {
		v.noteDeletion(e.key)
	}
}

// renamed gives the entry of a released chunk to the released name that has its file now.
func (v *catalog) renamed(from, to Key) {
	v.mu.Lock()
	defer v.mu.Unlock()
	e := &entry{key: to, row: row{partial: true}}
	if old := v.find(from); old != nil {
		if old.listed() {
			e.row, e.deferred = old.row, old.deferred
			e.opening, e.durable, e.missing = v.d.id.owner, false, false
		}
		v.remove(old, old.listed())
	}
	e.header = max(e.header, v.d.nextEpoch(to.Group))
	v.noteUse(e.stripe)
	v.put(e)
	if r := v.resurvey; r != nil && r.group == to.Group {
		r.renamed = append(r.renamed, to.inGroup())
	}
}
