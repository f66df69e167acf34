package chunkstore

import (
	"cmp"
	"errors"
	"io/fs"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// unsynced is which chunks were written since they were last synced, by
// object. A chunk enters it before its first write and before that write's
// mark is looked for, and leaves it when a sync of it succeeded.
type unsynced struct {
	mu     sync.Mutex
	groups map[ashlar.PGID]map[ashlar.LayerID]*layerSync
	n      int
	tick   uint64
	synced map[Key]extents // synced or removed since the last takeActivity
	recent recentWrites

	progress atomic.Int64 // the clock.Time at which a sync last finished a chunk, or queued its writes
}

// layerSync is the unsynced chunks of one object in one group.
type layerSync struct {
	chunks  map[uint32]extents // written and not taken by a run
	taken   map[uint32]extents // being synced by running
	running *syncRun
	next    *syncRun // waits for running; whoever comes now joins it
	since   uint64   // tick of the oldest write
}

// syncRun is one sync of a layer, shared by all that wait for it.
type syncRun struct {
	done chan struct{}
	err  error
}

type layerKey struct {
	group ashlar.PGID
	layer ashlar.LayerID
}

func (u *unsynced) init() {
	u.groups, u.synced = map[ashlar.PGID]map[ashlar.LayerID]*layerSync{}, map[Key]extents{}
	u.recent = recentWrites{}
}

// add notes that a chunk is about to be written.
func (u *unsynced) add(k Key, x extents) (total int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	layers := u.groups[k.Group]
	if layers == nil {
		layers = map[ashlar.LayerID]*layerSync{}
		u.groups[k.Group] = layers
	}
	ls := layers[k.Layer]
	if ls == nil {
		ls = &layerSync{since: u.tick}
		layers[k.Layer] = ls
	}
	if ls.chunks == nil {
		ls.chunks = map[uint32]extents{}
	}
	if _, ok := ls.chunks[k.Index]; !ok {
		u.n++
	}
	ls.chunks[k.Index] |= x
	return u.n
}

func (u *unsynced) has(k Key) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	ls := u.groups[k.Group][k.Layer]
	if ls == nil {
		return false
	}
	_, a := ls.chunks[k.Index]
	_, b := ls.taken[k.Index]
	return a || b
}

// each calls f for every chunk whose sync has not succeeded.
func (u *unsynced) each(f func(Key)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for g, layers := range u.groups {
		for l, ls := range layers {
			for i := range ls.chunks {
				f(Key{g, l, i})
			}
			for i := range ls.taken {
				if _, again := ls.chunks[i]; !again {
					f(Key{g, l, i})
				}
			}
		}
	}
}

// in returns the unsynced chunks of a group.
func (u *unsynced) in(g ashlar.PGID) (keys []Key) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for l, ls := range u.groups[g] {
		for i := range ls.chunks {
			keys = append(keys, Key{g, l, i})
		}
		for i := range ls.taken {
			if _, again := ls.chunks[i]; !again {
				keys = append(keys, Key{g, l, i})
			}
		}
	}
	return keys
}

// takeActivity returns the extents that are unsynced, and those that were synced since its last call.
func (u *unsynced) takeActivity() (pending, synced map[Key]extents) {
	u.mu.Lock()
	defer u.mu.Unlock()
	pending = make(map[Key]extents, u.n)
	for g, layers := range u.groups {
		for l, ls := range layers {
			for i, x := range ls.chunks {
				pending[Key{g, l, i}] = x
			}
			for i, x := range ls.taken {
				pending[Key{g, l, i}] |= x
			}
		}
	}
	synced, u.synced = u.synced, map[Key]extents{}
	return pending, synced
}

func (u *unsynced) count() int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.n
}

func (u *unsynced) advance() {
	u.mu.Lock()
	u.tick++
	u.mu.Unlock()
}

// layers returns the objects with unsynced chunks in a group, in all groups if
// nil.
func (u *unsynced) layers(g *ashlar.PGID) (out []layerKey) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for group, layers := range u.groups {
		if g != nil && *g != group {
			continue
		}
		for l := range layers {
			out = append(out, layerKey{group, l})
		}
	}
	return out
}

// older returns the objects that have been unsynced for age ticks, or all.
func (u *unsynced) older(age uint64, all bool) (out []layerKey) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for g, layers := range u.groups {
		for l, ls := range layers {
			if all || ls.since+age <= u.tick {
				out = append(out, layerKey{g, l})
			}
		}
	}
	return out
}

// drop forgets a chunk that is removed.
func (u *unsynced) drop(k Key) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.recent.drop(k)
	ls := u.groups[k.Group][k.Layer]
	if ls == nil {
		return
	}
	if x, ok := ls.chunks[k.Index]; ok {
		u.synced[k] |= x
		delete(ls.chunks, k.Index)
		u.n--
	}
	u.tidy(k.Group, k.Layer, ls)
}

// tidy forgets a layer with nothing to remember. u.mu must be held.
func (u *unsynced) tidy(g ashlar.PGID, l ashlar.LayerID, ls *layerSync) {
	if len(ls.chunks) == 0 && ls.running == nil && ls.next == nil {
		delete(u.groups[g], l)
		if len(u.groups[g]) == 0 {
			delete(u.groups, g)
		}
	}
}

// SyncLayer makes durable everything that was written of an object in a group
// before the call, by anyone, also before it was frozen: the layers below are
// synced, too. It costs what is unsynced, and callers that wait for each other
// share the work. Its error has lost the disk.
func (d *Disk) SyncLayer(g ashlar.PGID, l ashlar.LayerID) error {
	for l != 0 {
		if err := d.syncOne(g, l); err != nil {
			return err
		}
		if !d.groups.stacked.Load() {
			return nil
		}
		e, _ := d.Stacked(g, l)
		l = e.Parent
	}
	return d.Failed()
}

// syncOne is SyncLayer without the layers below.
func (d *Disk) syncOne(g ashlar.PGID, l ashlar.LayerID) error {
	if err := d.Failed(); err != nil {
		return err
	}
	u := &d.unsynced
	u.mu.Lock()
	ls := u.groups[g][l]
	if ls == nil {
		u.mu.Unlock()
		return nil
	}
	if ls.next != nil { // begins after this call did: it covers it
		run := ls.next
		u.mu.Unlock()
		<-run.done
		return run.err
	}
	run := &syncRun{done: make(chan struct{})}
	if before := ls.running; before != nil {
		ls.next = run
		u.mu.Unlock()
		<-before.done
		u.mu.Lock()
		ls.next = nil
	}
	ls.running = run
	ls.taken, ls.chunks = ls.chunks, nil
	ls.since = u.tick
	u.mu.Unlock()

	run.err = d.syncChunks(g, l, ls.taken)
	u.mu.Lock()
	if run.err == nil {
		u.n -= len(ls.taken)
	}
	for i, x := range ls.taken {
		u.synced[Key{g, l, i}] |= x
	}
	ls.running, ls.taken = nil, nil
	u.tidy(g, l, ls)
	u.mu.Unlock()
	close(run.done)
	return run.err
}

// syncChunks syncs the files of chunks and then their directory, and logs that in the catalog.
func (d *Disk) syncChunks(g ashlar.PGID, l ashlar.LayerID, indexes map[uint32]extents) error {
	keys := make([]Key, 0, len(indexes))
	for i := range indexes {
		keys = append(keys, Key{g, l, i})
	}
	if len(keys) == 0 {
		return nil
	}
	// The directory is synced twice. The first sync runs beside those of the files, and usually leaves
	// nothing for the second. But a write that is still running may create its file after the first.
	var names errgroup.Group
	if d.hasUnsyncedNames(g, slotOf(l)) {
		names.Go(func() error { return d.syncDir(g, slotOf(l)) })
	}
	if err := cmp.Or(d.syncFiles(keys), names.Wait()); err != nil {
		return err
	}
	named := d.catalog.entries(keys)
	if err := d.syncDir(g, slotOf(l)); err != nil {
		return err
	}
	return d.catalog.syncedNames(named)
}

// hasUnsyncedNames reports whether syncDir may have work to do. It does not wait for the disk.
func (d *Disk) hasUnsyncedNames(g ashlar.PGID, slot uint8) bool {
	nd := d.nameDir(g, slot)
	if !nd.syncMu.TryLock() {
		return true
	}
	defer nd.syncMu.Unlock()
	if !nd.mu.TryLock() {
		return true
	}
	defer nd.mu.Unlock()
	return nd.synced < nd.changes
}

func (d *Disk) syncFiles(keys []Key) error {
	if len(keys) == 1 {
		return d.syncChunk(keys[0])
	}
	startWriteback(d, keys)
	var eg errgroup.Group
	eg.SetLimit(syncParallel)
	for _, k := range keys {
		eg.Go(func() error { return d.syncChunk(k) })
	}
	return eg.Wait()
}

// startWriteback starts the write-back of chunks that are too many to be synced at once. The drive can
// then order all writes, and the file system commits their metadata together.
func startWriteback(d *Disk, keys []Key) {
	if len(keys) <= syncParallel {
		return
	}
	for _, k := range keys {
		c := d.handles.peek(k)
		if c == nil { // closing a chunk writes it back
			continue
		}
		c.wmu.Lock()
		due := c.state.Load() == opened && !c.syncedInBulk()
		c.wmu.Unlock()
		// The call waits while the drive's queue is full. The sync reports any error.
		if due && c.f.Writeback(0, dataOff(c.hdr.size)+int64(c.hdr.size)) == nil {
			d.unsynced.progress.Store(int64(d.clk.Now()))
		}
		d.handles.release(c)
	}
}

func (d *Disk) syncChunk(k Key) error {
	// The handle keeps an open chunk from being evicted, and then read again, before it is locked.
	held := d.handles.acquire(k)
	defer d.handles.release(held)
	if f, entry, bounds := d.openForSync(held); f != nil {
		defer f.Close()
		return d.finishSync(f.Sync(), entry, bounds)
	}
	c, err := d.lockForWrite(k)
	if ashlar.KindOf(err) == ashlar.Corrupt {
		return d.syncRaw(k) // its header is damaged, its data may still matter
	}
	if err != nil {
		return err
	}
	defer d.handles.release(c)
	// A write from here on enters the chunk among the unsynced again.
	c.dirty, c.marked = false, 0
	if c.headless { // its first write failed
		d.unborn.Store(k, true)
	}
	d.catalog.updateDigests(c)
	f, entry := c.f, c.entry
	bounds := d.catalog.unsyncedBounds(entry)
	clear(c.unbacked)
	c.fresh = nil
	sync := vfs.File.Sync
	if c.syncedInBulk() {
		sync = vfs.File.Flush // only reports the file's errors
	}
	c.wmu.Unlock()
	if f == nil {
		return nil
	}
	return d.finishSync(sync(f), entry, bounds)
}

// openForSync opens the file of a closed chunk without reading it, and without displacing a chunk
// that is in use. It returns nil if the chunk is open, or if it has to be opened in the usual way.
func (d *Disk) openForSync(c *chunk) (vfs.File, *entry, []tally) {
	c.wmu.Lock()
	defer c.wmu.Unlock()
	if c.state.Load() != unopened {
		return nil, nil, nil
	}
	defer d.handles.evictIfSole(c)
	c.dirty, c.marked = false, 0
	entry, bounds := d.catalog.awaitingSync(c.key)
	if entry == nil {
		return nil, nil, nil
	}
	f, err := d.fs.Open(d.chunkPath(c.key))
	if err != nil { // the usual way meets the error again, and deals with it
		return nil, nil, nil
	}
	return f, entry, bounds
}

// finishSync takes the result of the sync of a chunk's file, which began with these bounds.
func (d *Disk) finishSync(err error, entry *entry, bounds []tally) error {
	if err != nil {
		return d.lose(err)
	}
	d.unsynced.progress.Store(int64(d.clk.Now()))
	d.catalog.syncedFile(entry, bounds)
	return nil
}

// syncRaw syncs the file of a chunk that cannot be used. If the file is gone, there is nothing to sync.
// The catalog gets the bounds in both cases, or the lost writes would look like holes after a restart (I-15).
func (d *Disk) syncRaw(k Key) error {
	var e *entry
	if listed := d.catalog.entries([]Key{k}); len(listed) > 0 {
		e = listed[0]
	}
	bounds := d.catalog.unsyncedBounds(e)
	f, err := d.fs.Open(d.chunkPath(k))
	if err == nil {
		err = errors.Join(f.Sync(), f.Close())
	} else if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return d.finishSync(err, e, bounds)
}

// SyncGroup is SyncLayer of every object of a group.
func (d *Disk) SyncGroup(g ashlar.PGID) error { return d.syncLayers(d.unsynced.layers(&g)) }

func (d *Disk) syncLayers(layers []layerKey) error {
	if err := d.Failed(); err != nil {
		return err
	}
	var eg errgroup.Group
	eg.SetLimit(syncParallel)
	for _, l := range layers {
		eg.Go(func() error { return d.SyncLayer(l.group, l.layer) })
	}
	return eg.Wait()
}
