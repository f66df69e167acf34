package chunkstore

import "github.com/ashlarfs/ashlar"

// A rebuilt catalog lacks the files that were already lost, so a write or a merge can create such a chunk
// again. A chunk's header therefore records the catalog's last rebuild when the file gets its name (I-11).

// rebuiltIn returns the epoch of a group's last rebuild, or 0.
func (v *catalog) rebuiltIn(g ashlar.PGID) ashlar.Epoch {
	v.mu.Lock()
	defer v.mu.Unlock()
	if s := v.groups[g]; s != nil {
		return s.rebuiltIn
	}
	return 0
}

// newHeader returns the header for a new file, or for one whose own header is lost.
func newHeader(d *Disk, k Key, size uint32, epoch ashlar.Epoch) chunkHeader {
	return chunkHeader{cluster: d.id.cluster, key: k, size: size, changed: epoch, rebuild: uint32(d.catalog.rebuiltIn(k.Group))}
}

// recordRebuild updates the header of a chunk that is about to be renamed. The caller syncs the chunk.
func recordRebuild(d *Disk, k Key) error {
	rebuild := uint32(d.catalog.rebuiltIn(k.Group))
	if rebuild == 0 {
		return nil
	}
	return changeHeader(d, k, func(c *chunk) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.hdr.rebuild, c.restated = rebuild, c.restated || c.hdr.rebuild != rebuild
	})
}

// RecreatedAfter returns the epoch of the catalog's last rebuild if a chunk's file got its name after that,
// or if its header is damaged. Otherwise it returns 0.
func RecreatedAfter(d *Disk, k Key) ashlar.Epoch {
	rebuiltIn := d.catalog.rebuiltIn(k.Group)
	if rebuiltIn == 0 || d.ContentEpoch(k) <= rebuiltIn {
		return 0
	}
	c, err := d.get(k)
	if err != nil { // the caller's next step meets the error again
		return rebuiltIn
	}
	defer d.handles.release(c)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state.Load() == opened && c.hdr.rebuild != uint32(rebuiltIn) {
		return 0
	}
	return rebuiltIn
}
