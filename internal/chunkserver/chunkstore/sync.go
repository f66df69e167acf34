package chunkstore

import (
	"cmp"
	"errors"
	"io/fs"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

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

// SyncChunk makes the earlier writes to one chunk durable. It does not wait for other chunks.
func (d *Disk) SyncChunk(k Key) error { return syncSelected(d, selection{Key: k}) }

// syncOne is SyncLayer without the layers below.
func (d *Disk) syncOne(g ashlar.PGID, l ashlar.LayerID) error {
	return syncSelected(d, selection{Key: Key{Group: g, Layer: l}, wholeLayer: true})
}

// syncSelected is a group commit for each chunk. A run that is in progress may have missed the caller's
// writes. Any run that starts later covers them, so the callers that have waited share it.
func syncSelected(d *Disk, s selection) error {
	if err := d.Failed(); err != nil {
		return err
	}
	if err := waitForRuns(d.unsynced.running(s)); err != nil {
		return err
	}
	own, others := d.unsynced.beginRun(s)
	if own != nil {
		own.err = d.syncChunks(s.Group, s.Layer, own.keys)
		d.unsynced.endRun(s, own)
		others = append(others, own)
	}
	return cmp.Or(waitForRuns(others), d.Failed())
}

func waitForRuns(runs []*syncRun) (err error) {
	for _, run := range runs {
		<-run.done
		err = cmp.Or(err, run.err)
	}
	return err
}

// syncChunks syncs the files of chunks and then their directory, and logs that in the catalog.
func (d *Disk) syncChunks(g ashlar.PGID, l ashlar.LayerID, keys []Key) error {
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
