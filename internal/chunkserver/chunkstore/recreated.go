package chunkstore

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A rebuilt catalog lacks the files that were already lost, so a write or a merge can create such a chunk
// again. A chunk's header therefore records the catalog's last rebuild when the file gets its name (I-11).

// LastRebuild returns the epoch of a group's last rebuild, or 0.
func LastRebuild(d *Disk, g ashlar.PGID) ashlar.Epoch {
	v := d.catalog
	v.mu.Lock()
	defer v.mu.Unlock()
	if s := v.groups[g]; s != nil {
		return s.rebuiltIn
	}
	return 0
}

// newHeader returns the header for a new file, or for one whose own header is lost.
func newHeader(d *Disk, k Key, size uint32, epoch ashlar.Epoch) chunkHeader {
	return chunkHeader{cluster: d.id.cluster, key: k, size: size, changed: epoch, rebuild: uint32(LastRebuild(d, k.Group))}
}

// recordRebuild updates the header of a chunk that is about to be renamed. The caller syncs the chunk.
func recordRebuild(d *Disk, k Key) error {
	rebuild := uint32(LastRebuild(d, k.Group))
	if rebuild == 0 {
		return nil
	}
	return changeHeader(d, k, func(c *chunk) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.hdr.rebuild, c.restated = rebuild, c.restated || c.hdr.rebuild != rebuild
	})
}

// RecreatedAfter returns the epoch of the last rebuild before a chunk's file got its name. It returns 0 if the
// chunk has not changed since, or if that epoch is below since. It opens the chunks that may have changed after since.
func RecreatedAfter(d *Disk, k Key, since ashlar.Epoch) ashlar.Epoch {
	last := LastRebuild(d, k.Group)
	if last == 0 || d.ContentEpoch(k) <= since {
		return 0
	}
	recorded := recordedRebuild(d, k, last)
	if recorded < since || d.ContentEpoch(k) <= recorded {
		return 0
	}
	return recorded
}

// recordedRebuild returns the epoch of the rebuild in a chunk's header, or last if the header is unreadable.
func recordedRebuild(d *Disk, k Key, last ashlar.Epoch) ashlar.Epoch {
	c, err := d.get(k)
	if err != nil { // the caller's next step meets the error again
		return last
	}
	defer d.handles.release(c)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.state.Load() != opened:
		return last
	case c.hdr.rebuild == 0:
		return 0
	}
	return last - min(last, ashlar.Epoch(uint32(last)-c.hdr.rebuild)) // the header has the low half of the epoch
}

// flagRecreated flags the holes of a file that was created after a rebuild, if the replica has not been in sync
// since. A write or an unfinished copy may have put it in the place of a lost file (I-15). c.wmu must be held.
func (c *chunk) flagRecreated(d *Disk, out *wire.Blocks) {
	if c.hdr.rebuild == 0 || precedes(c.hdr.rebuild, uint32(out.LastInSync)) || !d.InventoryRebuilt(c.key.Group) {
		return
	}
	for i := range out.List {
		if b := &out.List[i]; b.State == Absent {
			b.Flags |= wire.BlockUnlisted
		}
	}
}
