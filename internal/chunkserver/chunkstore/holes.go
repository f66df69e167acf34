package chunkstore

import "slices"

const (
	// holeCacheMax is the most memory of a disk's holeCache, in bytes.
	holeCacheMax = 16 << 20
	// holeEntrySize is about the memory of one of its entries, without the bitmap.
	holeEntrySize = 96
)

// holeMap is a bitmap of the blocks of a chunk that are known to be absent, with one word for each region.
// A clear bit says nothing. A holeMap is immutable.
type holeMap []uint16

// allHoles is the holeMap of a chunk that does not exist.
var allHoles = slices.Repeat(holeMap{1<<perRegion - 1}, regionsMost)

func (m holeMap) has(b int) bool {
	return b/perRegion < len(m) && m[b/perRegion]>>(b%perRegion)&1 != 0
}

func (m holeMap) memory() int {
	if &m[0] == &allHoles[0] {
		return holeEntrySize
	}
	return holeEntrySize + 2*len(m)
}

// holeCache is a negative cache of closed chunks that lie over another layer. With it, a read skips these
// chunks without opening their files. handles.mu guards it.
//
// An entry is never outdated: every change of a chunk needs a handle, and a new handle takes the entry out.
// Entries come only from pages that met their checksums and bounds, so damage is never a hole (I-15).
type holeCache struct {
	m      map[Key]holeMap
	memory int
}

// put adds a chunk that has no entry. It evicts random entries, which suits scans of large images.
func (x *holeCache) put(k Key, m holeMap) {
	if m == nil {
		return
	}
	x.m[k] = m
	x.memory += m.memory()
	for victim := range x.m {
		if x.memory <= holeCacheMax {
			break
		}
		x.take(victim)
	}
}

// take removes and returns the entry of a chunk, or nil.
func (x *holeCache) take(k Key) holeMap {
	m := x.m[k]
	if m != nil {
		delete(x.m, k)
		x.memory -= m.memory()
	}
	return m
}

// knownHoles returns the entry of the holeCache for an unused chunk, or nil.
func (c *chunk) knownHoles() holeMap {
	switch state := c.state.Load(); {
	case !c.stacked:
		return nil
	case state == absent && c.f == nil:
		return allHoles
	case state != opened || c.headless:
		return nil
	}
	m := make(holeMap, c.regions())
	copy(m, c.earlierHoles) // a page that is not cached has not changed
	for page, p := range c.pages {
		if p == nil {
			continue
		}
		if p.damaged {
			return nil
		}
		first, n, _ := pageRegions(page)
		for i := range min(n, len(m)-first) {
			m[first+i] = p.regions.at(i).blocksIn(Absent)
		}
	}
	return m
}

// lacks reports whether the cached records of a chunk show that the blocks [b0, b1) are absent.
func (c *chunk) lacks(b0, b1 int) bool {
	if state := c.state.Load(); state != opened {
		return state == absent
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	if b1 > c.regions()*perRegion {
		return false
	}
	for b := b0; b < b1; b++ {
		page, slot := metaPageOf(b / perRegion)
		if p := c.pages[page]; p == nil || p.damaged || p.regions.at(slot).state(b%perRegion) != Absent {
			return false
		}
	}
	return true
}

// lacks reports whether the blocks [b0, b1) of a chunk are known to be absent. It does not count as a use.
func (h *handles) lacks(k Key, b0, b1 int) bool {
	h.mu.Lock()
	if c := h.m[k]; c != nil {
		h.mu.Unlock()
		return c.lacks(b0, b1)
	}
	m := h.holes.m[k]
	h.mu.Unlock()
	for b := b0; b < b1; b++ {
		if !m.has(b) {
			return false
		}
	}
	return true
}

// skipLayers returns the first chunk from k downwards that may have a block of [off, off+n), or else the
// lowest one. It does not read the disk.
func skipLayers(d *Disk, k Key, off, n uint32) Key {
	for {
		below, stacked := d.under(k)
		if !stacked || !d.handles.lacks(k, int(off/block), int((off+n)/block)) {
			return k
		}
		k = below
	}
}
