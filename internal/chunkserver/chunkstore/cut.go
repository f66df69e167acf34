package chunkstore

import (
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Truncate durably cuts a chunk to n bytes: the rest of its last block becomes
// zeros, later blocks absent; with n 0 the chunk is removed. Cutting a chunk
// that is not there does nothing. If the layer below shows through, later blocks
// become zeros.
func (d *Disk) Truncate(k Key, n uint32, epoch ashlar.Epoch) error {
	if err := d.truncate(k, n, epoch); err != nil {
		return err
	}
	return d.settle(k.Group, []ashlar.LayerID{k.Layer})
}

// settle makes removals and cuts of layers durable.
func (d *Disk) settle(g ashlar.PGID, layers []ashlar.LayerID) error {
	slots := map[uint8]bool{}
	for _, l := range layers {
		if err := d.SyncLayer(g, l); err != nil {
			return err
		}
		slots[slotOf(l)] = true
	}
	for s := range slots {
		if err := d.syncDir(g, s); err != nil {
			return err
		}
	}
	return nil
}

func (d *Disk) truncate(k Key, n uint32, epoch ashlar.Epoch) error {
	under, shows, err := d.below(k)
	if err != nil {
		return err
	}
	if _, stacked := d.under(k); stacked && !shows {
		// A merge may have taken the lower chunk here and not on another member, from which it
		// can be restored. It must stay covered.
		if under, shows, err = d.Info(k); err != nil {
			return err
		}
		shows = shows && !under.Damaged
	}
	if n == 0 && !shows {
		return d.remove(k)
	}
	c, err := d.lockForWrite(k)
	if err != nil {
		return err
	}
	defer d.unlock(c)
	switch {
	case shows:
		return d.coverChunk(c, n, &under, epoch)
	case c.state.Load() == absent || n >= c.hdr.size:
		return nil
	}
	return d.cutChunk(c, n, epoch)
}

// coverChunk makes everything from n on zeros, whatever lies under it. c.wmu must
// be held.
func (d *Disk) coverChunk(c *chunk, n uint32, under *ChunkInfo, epoch ashlar.Epoch) error {
	if n >= under.ChunkSize {
		return nil
	}
	e, err := d.edit(c, n, under.ChunkSize-n, epoch)
	if err != nil {
		return err
	}
	defer e.s.put()
	e.how, e.end = cut, uint64(n)
	origin := &under.Origin
	if c.state.Load() != absent {
		origin = &wire.Origin{}
	}
	return d.zeroRange(e, n, under.ChunkSize, Zero, under.ChunkSize, origin)
}

// cutChunk makes everything from n on absent. c.wmu must be held.
func (d *Disk) cutChunk(c *chunk, n uint32, epoch ashlar.Epoch) error {
	e, err := d.edit(c, n, c.hdr.size-n, epoch)
	if err != nil {
		return err
	}
	defer e.s.put()
	e.stacked = false // what shows through is for the caller to think of
	// Regions past the last one that ever held anything need no record. The
	// others get the epoch also when they are empty already: a cut that was
	// not made on all members in its epoch is made again in the next, and a
	// member that missed the first has to be sent them.
	last := -1
	for i := range e.regs {
		if e.regs[i].states != 0 || e.regs[i].epoch != 0 {
			last = i
		}
	}
	if last < 0 {
		return nil
	}
	e.regs = e.regs[:last+1]
	e.b1 = min(e.b1, (e.r0+last+1)*perRegion)
	e.how, e.end = cut, uint64(n)
	return d.zeroRange(e, n, c.hdr.size, Absent, c.hdr.size, &wire.Origin{})
}

// remove unlinks a chunk; durable after syncDir.
func (d *Disk) remove(k Key) error {
	if err := d.Failed(); err != nil {
		return err
	}
	c := d.handles.acquire(k)
	defer d.handles.release(c)
	c.wmu.Lock()
	defer c.wmu.Unlock()
	if c.state.Load() == absent && c.f == nil && !d.Has(k) {
		// Known not to exist, but perhaps not durably.
		return nil
	}
	if err := d.removeFile(k); err != nil {
		return d.ioErr("remove", k, err)
	}
	d.handles.forget(c)
	d.healed.Add(d.rot.gone(k))
	d.unsynced.drop(k)
	d.unreadable.Delete(k)
	d.dropSuspects(k)
	return d.unresolved.remove(k)
}

// removeAll unlinks chunks; durable after syncDir.
func (d *Disk) removeAll(keys []Key) error {
	if err := d.catalog.release(keys...); err != nil {
		return err
	}
	slices.SortFunc(keys, compareKeys)
	for _, k := range keys {
		if err := d.remove(k); err != nil {
			return err
		}
	}
	return nil
}

// Delete durably removes a chunk. One that is not there is no error.
func (d *Disk) Delete(k Key) error { return d.DeleteChunks(k.Group, []wire.ChunkKey{k.inGroup()}) }

// DeleteChunks is Delete of several chunks, which share the syncs.
func (d *Disk) DeleteChunks(g ashlar.PGID, chunks []wire.ChunkKey) error {
	keys, layers := make([]Key, len(chunks)), make([]ashlar.LayerID, len(chunks))
	for i, k := range chunks {
		keys[i], layers[i] = Key{g, k.Layer, k.Index}, k.Layer
	}
	if err := d.removeAll(keys); err != nil {
		return err
	}
	return d.settle(g, layers)
}

// DeleteLayer durably removes all chunks of an object in a group and forgets
// its generation.
func (d *Disk) DeleteLayer(g ashlar.PGID, l ashlar.LayerID) error {
	return d.DeleteLayers(g, []ashlar.LayerID{l}, NoTimeLimit)
}

// DeleteLayers is DeleteLayer of many objects; each directory is synced once. After about the given
// time it stops with ErrUnfinished.
func (d *Disk) DeleteLayers(g ashlar.PGID, layers []ashlar.LayerID, limit time.Duration) error {
	if err := d.Failed(); err != nil {
		return err
	}
	r := d.newRemoval(limit)
	var gens []groupEntry
	for _, l := range layers {
		if err := r.addChunks(g, l, 0, nil); err != nil {
			return err
		}
		if _, stacked := d.Stacked(g, l); stacked || d.Generation(g, l) > 1 {
			gens = append(gens, groupEntry{kind: groupNoGen, group: g, layer: l})
		}
	}
	if err := d.removeAll(r.batch); err != nil {
		return err
	}
	if err := d.settle(g, layers); err != nil {
		return err
	}
	d.forgetSuspects(g, layers)
	if len(gens) == 0 {
		return nil
	}
	return d.groups.put(gens...)
}

// forgetSuspects drops the suspects of deleted layers. Their chunks have no file.
func (d *Disk) forgetSuspects(g ashlar.PGID, layers []ashlar.LayerID) {
	var keys []Key
	d.marks.mu.Lock()
	for k := range d.marks.suspects[g] {
		if slices.Contains(layers, k.Layer) {
			keys = append(keys, k)
		}
	}
	d.marks.mu.Unlock()
	d.dropSuspects(keys...)
}

// Cut durably cuts an object in a group: chunks in cuts to their lengths, every
// other chunk at or above from away (wire.Cut), where nothing shows of the layer
// below any more. After about the given time it stops with ErrUnfinished.
func (d *Disk) Cut(g ashlar.PGID, l ashlar.LayerID, from uint32, cuts []wire.ChunkCut, epoch ashlar.Epoch, limit time.Duration) error {
	if err := d.Failed(); err != nil {
		return err
	}
	if err := d.hide(g, l, from); err != nil {
		return err
	}
	// The layer below is hidden there, so nothing has to cover it.
	r := d.newRemoval(limit)
	kept := func(index uint32) bool {
		return slices.ContainsFunc(cuts, func(c wire.ChunkCut) bool { return c.Chunk == index })
	}
	if err := r.addChunks(g, l, from, kept); err != nil {
		return err
	}
	if err := d.removeAll(r.batch); err != nil {
		return err
	}
	for _, c := range cuts {
		if err := d.truncate(Key{g, l, c.Chunk}, c.Len, epoch); err != nil {
			return err
		}
		d.catalog.lowerEpoch(Key{g, l, c.Chunk}, epoch)
	}
	return d.settle(g, []ashlar.LayerID{l})
}

// DeleteGroup durably forgets a group: its record first, so that what may be
// left of its chunks after a crash belongs to nobody, then everything else.
func (d *Disk) DeleteGroup(g ashlar.PGID) error {
	if err := d.Failed(); err != nil {
		return err
	}
	d.deleting.Store(g, true)
	defer d.deleting.Delete(g)
	d.ForgetDeletions(g, d.nextEpoch(g))
	if err := d.groups.put(groupEntry{kind: groupDrop, group: g}); err != nil {
		return err
	}
	d.inflight.dropGroup(g)
	if err := SetUncompared(d, g, false, Uncompared(d, g)...); err != nil {
		return err
	}
	for more := true; more; {
		page, err := d.Keys(g, wire.ChunkKey{}, scanPage)
		keys := make([]Key, len(page))
		for i, k := range page {
			keys[i] = Key{g, k.Layer, k.Index}
		}
		if more = len(page) > 0; err == nil {
			err = d.removeAll(keys)
		}
		if err != nil {
			return err
		}
	}
	var suspects []Key
	for _, k := range d.Suspect(g) {
		suspects = append(suspects, Key{g, k.Layer, k.Index})
	}
	d.dropSuspects(append(suspects, unverifiedKey(g))...)
	err := d.fs.RemoveAll(d.groupDir(g))
	if err == nil {
		err = d.fs.SyncDir(d.chunksDir)
	}
	if err != nil {
		return d.lose(fmt.Errorf("cannot remove placement group %d: %w", g, err))
	}
	d.dirs.mu.Lock()
	for k := range d.dirs.m {
		if k.group == g {
			delete(d.dirs.m, k)
		}
	}
	d.dirs.mu.Unlock()
	return nil
}
