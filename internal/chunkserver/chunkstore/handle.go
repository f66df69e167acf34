package chunkstore

import (
	"container/list"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// What is known of a chunk's file.
const (
	unopened = iota
	absent   // there is none, or one without a header
	opened
	gone // removed while it was open; get it again
)

// chunk is a chunk in the table of handles, with its file if there is one and
// the records read so far.
type chunk struct {
	key   Key
	salt  uint32
	elem  *list.Element // handles.mu
	refs  int           // handles.mu
	state atomic.Int32  // changed under wmu

	wmu      sync.Mutex       // one writer at a time
	f        *replaceableFile // set before state becomes opened
	entry    *entry           // in the catalog; set with f
	bulk     *bulkSync        // wmu: covers all its changes; nil if none does
	dirty    bool             // wmu: in unsynced, and marked
	marked   extents          // wmu: likewise
	headless bool             // wmu: its file has no header yet
	unclean  bool             // wmu: it may have leftovers of a power loss
	restated bool             // wmu: what hdr says of the file is not in its file yet
	// wmu: bytes written to each writebackRun of the chunk and not given to
	// Writeback; nil before the first write
	unbacked []uint32
	// wmu: a bit for each page of records that was written since updateDigests
	undigested uint64

	stacked      bool    // wmu: it lay over another layer when it was opened
	earlierHoles holeMap // wmu: its entry of the holeCache before it was opened

	// unsurveyed says by region whether a blank record must be compared with its data. It is nil unless
	// the survey has failed, and is set before state becomes opened.
	unsurveyed []bool

	fresh map[int]uint16 // wmu: by region, blocks that were fresh since the last sync

	ref     atomic.Pointer[reference] // nil until it is needed; changed under wmu
	commits uint64                    // wmu: counts the changes of records

	verified atomic.Pointer[verifiedFill] // nil unless a merge has found equal blocks in both layers

	mu    sync.RWMutex
	hdr   chunkHeader
	pages []*metaPage // by page of the file, nil if not read
}

// handles is the table of chunks in use and recently used, with a limit. It
// holds chunks that have no file too, so that reading holes costs nothing.
type handles struct {
	lose   func(error) error // Disk.lose
	closed func(*chunk)      // is called for each chunk whose file was closed

	mu       sync.Mutex
	m        map[Key]*chunk
	leaving  map[Key]chan struct{} // being closed, until the channel is
	unlinked map[Key]bool          // chunks in m whose files are missing; they are not evicted
	lru      *list.List            // front: most recent
	max      atomic.Int64
	holes    holeCache    // of chunks that are not in m
	pages    atomic.Int64 // cached pages of records, of all chunks
}

func (h *handles) init(lose func(error) error) {
	h.m, h.leaving, h.lru, h.lose = map[Key]*chunk{}, map[Key]chan struct{}{}, list.New(), lose
	h.holes.m, h.unlinked = map[Key]holeMap{}, map[Key]bool{}
}

// acquire returns the chunk's handle, not opened yet if it is new. One that is being closed
// is waited for: who has the file open by then is not told why that failed.
func (h *handles) acquire(k Key) *chunk {
	h.mu.Lock()
	defer h.mu.Unlock()
	for left := h.leaving[k]; left != nil; left = h.leaving[k] {
		h.mu.Unlock()
		<-left
		h.mu.Lock()
	}
	if c := h.use(k); c != nil {
		return c
	}
	c := &chunk{key: k, salt: recordSalt(k), refs: 1, earlierHoles: h.holes.take(k)}
	c.elem = h.lru.PushFront(c)
	h.m[k] = c
	return c
}

// acquireNow is acquire that never waits: it returns nil for a chunk that is not in the table.
func (h *handles) acquireNow(k Key) *chunk {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.use(k)
}

// peek is acquireNow that does not count as a use, so the chunk is evicted no later.
func (h *handles) peek(k Key) *chunk {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.m[k]
	if c != nil {
		c.refs++
	}
	return c
}

// use returns a handle of the table, nil if there is none. h.mu must be held.
func (h *handles) use(k Key) *chunk {
	c := h.m[k]
	if c == nil {
		return nil
	}
	if h.lru.Front() != c.elem {
		h.lru.MoveToFront(c.elem)
	}
	c.refs++
	return c
}

// release gives a handle back and closes what is over the limits.
func (h *handles) release(c *chunk) {
	h.mu.Lock()
	last := h.unuse(c)
	var over []*chunk
	if len(h.m) > int(h.max.Load()) || h.pages.Load() > metaPagesMax {
		over = h.evict()
	}
	h.mu.Unlock()
	if last {
		h.close(c)
	}
	h.leave(over)
}

// trim closes the chunks that exceed a lowered limit.
func (h *handles) trim() {
	h.mu.Lock()
	over := h.evict()
	h.mu.Unlock()
	h.leave(over)
}

// releaseNow is release that never waits.
func (h *handles) releaseNow(c *chunk) {
	h.mu.Lock()
	last := h.unuse(c)
	h.mu.Unlock()
	if last {
		h.close(c)
	}
}

// unuse tells whether the chunk is to be closed: nobody uses it, and it is not in the
// table. h.mu must be held.
func (h *handles) unuse(c *chunk) bool {
	c.refs--
	return c.refs == 0 && h.m[c.key] != c
}

// evict takes the least recently used chunks out, a few more than it has to if they wait for
// the disk: then they do so together. h.mu must be held.
func (h *handles) evict() (out []*chunk) {
	over := h.pages.Load() - metaPagesMax
	limit := int(h.max.Load())
	kept := min(limit, len(h.m))
	for e := h.lru.Back(); e != nil && (len(h.m) > limit || over > 0); {
		c := e.Value.(*chunk)
		e = e.Prev()
		if c.refs > 0 || h.unlinked[c.key] {
			continue
		}
		if c.dirty {
			limit = kept - min(kept/leaveShare, leaveMax)
			h.leaving[c.key] = make(chan struct{})
		}
		over -= c.cachedPages()
		h.remove(c)
		h.holes.put(c.key, c.knownHoles())
		out = append(out, c)
	}
	return out
}

// leave closes chunks that were evicted. What was written to them has reached the disk
// before: the kernel keeps the error of a write-back with the inode, and forgets both once
// nobody has the file open (errseq_t in struct address_space). A later sync of it
// would say that all is well (I-8).
func (h *handles) leave(chunks []*chunk) {
	for _, c := range chunks {
		if c.dirty && c.f != nil {
			_ = c.f.Writeback(0, dataOff(c.hdr.size)+int64(c.hdr.size)) // Flush tells of errors
		}
	}
	for _, c := range chunks {
		if c.dirty && c.f != nil {
			if err := c.f.Flush(); err != nil {
				_ = h.lose(fmt.Errorf("cannot flush %v to disk: %w", c.key, err))
			}
		}
		h.close(c)
		if c.dirty {
			h.mu.Lock()
			close(h.leaving[c.key])
			delete(h.leaving, c.key)
			h.mu.Unlock()
		}
	}
}

func (c *chunk) cachedPages() (n int64) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	for _, p := range c.pages {
		if p != nil {
			n++
		}
	}
	return n
}

// remove takes a chunk out of the table. h.mu must be held.
func (h *handles) remove(c *chunk) {
	if h.m[c.key] == c {
		delete(h.m, c.key)
		delete(h.unlinked, c.key)
		h.lru.Remove(c.elem)
	}
}

// evictIfSole takes a chunk out of the table if the caller is its only user.
func (h *handles) evictIfSole(c *chunk) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if c.refs == 1 && !h.unlinked[c.key] {
		h.remove(c)
	}
}

// forget takes a removed chunk out of the table; whoever waits for its wmu
// gets it again. c.wmu must be held.
func (h *handles) forget(c *chunk) {
	c.state.Store(gone)
	h.mu.Lock()
	h.remove(c)
	h.mu.Unlock()
}

func (h *handles) close(c *chunk) {
	h.pages.Add(-c.cachedPages())
	if c.f != nil {
		c.f.Close() // it is synced, or flushed, or removed
		h.closed(c)
	}
}

func (h *handles) closeAll() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.m {
		if c.f != nil {
			c.f.Close()
		}
	}
	clear(h.m)
	h.lru.Init()
}

// get returns an open or absent chunk, to be released.
func (d *Disk) get(k Key) (*chunk, error) {
	if err := d.Failed(); err != nil {
		return nil, err
	}
	for {
		c := d.handles.acquire(k)
		switch c.state.Load() {
		case opened, absent:
			return c, nil
		}
		err := d.open(c)
		if err == nil && c.state.Load() != gone {
			return c, nil
		}
		d.handles.release(c)
		if err != nil {
			return nil, err
		}
	}
}

// lockForWrite returns the chunk with wmu held, to be unlocked and released.
func (d *Disk) lockForWrite(k Key) (*chunk, error) {
	for {
		c, err := d.get(k)
		if err != nil {
			return nil, err
		}
		c.wmu.Lock()
		if c.state.Load() != gone {
			return c, nil
		}
		c.wmu.Unlock()
		d.handles.release(c)
	}
}

func (d *Disk) unlock(c *chunk) {
	c.wmu.Unlock()
	d.handles.release(c)
}

// open opens the chunk's file and reads its first page.
func (d *Disk) open(c *chunk) error {
	c.wmu.Lock()
	defer c.wmu.Unlock()
	if c.state.Load() != unopened {
		return nil
	}
	holes := c.earlierHoles
	c.earlierHoles = nil // unless the file opens without damage
	_, c.stacked = d.under(c.key)
	if !d.Has(c.key) { // a file that the catalog does not list is not this chunk
		c.state.Store(absent)
		return nil
	}
	name := d.chunkPath(c.key)
	f, err := d.fs.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		if d.catalog.absent(c.key) {
			return d.vanished(c, err)
		}
		if err := d.Failed(); err != nil {
			return err
		}
		c.state.Store(absent)
		return nil
	}
	if err != nil {
		return d.ioErr("open", c.key, err)
	}
	entry, err := d.catalog.present(c.key, false)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	defer func() {
		if c.f == nil {
			c.entry = nil
			d.catalog.unpin(entry)
		}
	}()
	s := scratches.Get().(*scratch)
	defer s.put()
	b := s.bytes(pageSize)
	n, err := f.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		f.Close()
		return d.headerDamage(c, err)
	}
	clear(b[n:])
	var hdr chunkHeader
	confirmPage(f, 0, b, func() bool { hdr, err = decodeChunkHeader(b[:n], d.id.cluster, name); return err == nil })
	if err == nil {
		err = d.checkPlace(c.key, hdr.key)
	}
	if err != nil {
		if isZero(b[:min(n, fixedEnd)]) && !hadHeader(f) && d.isUnborn(c.key) {
			c.f, c.entry = replaceable(f), entry
			c.state.Store(absent)
			return nil
		}
		f.Close()
		if ashlar.KindOf(err) == ashlar.Version {
			return err
		}
		return d.headerDamage(c, err)
	}
	d.sound(c.key, headerBlock, headerBlock+1)
	c.f, c.entry, c.hdr, c.salt = replaceable(f), entry, hdr, recordSalt(hdr.key)
	known := d.catalog.about(c.key)
	c.correctEpoch(d, known)
	if partial, unread := d.catalog.needsSurvey(entry); !known.exact || unread {
		holes = nil
		c.surveyOrDefer(d, partial, unread)
		if err := d.Failed(); err != nil { // the bounds may lack a zeroed record
			c.f = nil
			return errors.Join(err, f.Close())
		}
		known = d.catalog.about(c.key)
	}
	c.pages = make([]*metaPage, c.pageCount())
	c.pages[0] = c.decodePage(d, 0, b, known)
	d.noteDamage(c, c.pages[0])
	if s, suspect := d.marks.suspicion(c.key); suspect {
		c.loseUndecided(c.pages[0], 0, s.undecided)
		if err := errors.Join(d.examineSuspect(c), d.unresolved.relist(c)); err != nil {
			c.f = nil
			return errors.Join(err, f.Close())
		}
	}
	c.earlierHoles = holes
	d.handles.pages.Add(1)
	c.state.Store(opened)
	return nil
}

// correctEpoch raises the epoch of a header that the disk has returned in an older version. Otherwise a
// resynchronization would skip the chunk. The catalog has an upper bound, and the records have the exact
// epoch. c.wmu must be held.
func (c *chunk) correctEpoch(d *Disk, known knowledge) {
	if known.exact && known.header <= c.hdr.changed {
		return
	}
	s := scratches.Get().(*scratch)
	defer s.put()
	epoch, bound := c.hdr.changed, max(known.header, known.epoch)
	raw, err := readPages(c.f, s.bytes(c.pageCount()*pageSize))
	if err != nil {
		epoch = max(epoch, bound)
	}
	for page := range len(raw) / pageSize {
		p := c.decodePage(d, page, raw[page*pageSize:], known)
		if p.damaged {
			epoch = max(epoch, bound)
			continue
		}
		for _, r := range p.regions.written() {
			if r.epoch != unknownEpoch {
				epoch = max(epoch, r.epoch)
			}
		}
	}
	c.hdr.changed, c.restated = epoch, epoch > c.hdr.changed
}

// hadHeader tells whether a header was written to a chunk's file, whatever is there now:
// then the disk lost it. What is written first, the data, leaves a hole before it. Where
// holes are not known, or there is none between the two, it is not known either.
func hadHeader(f vfs.File) bool {
	end, err := f.DataEnd(0)
	return err == nil && end > 0 && end < dataAlign
}

// isUnborn tells whether a chunk without a header was cut short at birth: no write to it was
// ever complete, and so it was not synced since. Of any other the header is damaged.
func (d *Disk) isUnborn(k Key) bool {
	if d.WasWritten(k) || len(d.marks.undecided(k)) > 0 {
		return false
	}
	if _, known := d.unborn.Load(k); !known && !d.unsynced.has(k) && !d.IsSuspect(k) {
		return false
	}
	d.unborn.Store(k, true)
	return true
}

// Unborn returns the chunks of a group that have a file and no header in it. If the process before
// this one was killed they may have lost it: which of the last ones that had synced is not known.
func (d *Disk) Unborn(g ashlar.PGID) (out []wire.ChunkKey, err error) {
	for _, k := range d.unsynced.in(g) {
		if d.WasWritten(k) {
			continue
		}
		if _, _, err := d.Info(k); err != nil { // finds it
			return nil, err
		}
	}
	d.eachUnborn(func(k Key) {
		if k.Group == g {
			out = append(out, wire.ChunkKey{Layer: k.Layer, Index: k.Index})
		}
	})
	return out, nil
}

// eachUnborn calls f for every chunk that is known to have a file and no header in it.
func (d *Disk) eachUnborn(f func(Key)) {
	d.unborn.Range(func(k, _ any) bool {
		f(k.(Key))
		return true
	})
}

// ioErr handles an error of a chunk file. Any error but a lack of space takes the disk out of service.
func (d *Disk) ioErr(op string, k Key, err error) error {
	if isNoSpace(err) {
		d.space.exhausted()
		return ashlar.E(op+" chunk", ashlar.NoSpace, k.String(), err)
	}
	// A stalled disk refuses the reads that would identify a bad sector, so it stays merely stalled (I-17).
	// The error may also report a lost write, so the disk is reopened as after a power loss (I-8).
	if stall := d.Failed(); IsStalled(stall) && !IsStalled(err) {
		d.table.forget()
		return stall
	}
	return d.lose(fmt.Errorf("%s %v: %w", op, k, err))
}
