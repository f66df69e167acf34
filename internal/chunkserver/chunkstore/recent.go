package chunkstore

import "github.com/ashlarfs/ashlar"

// recentExtentsMax bounds the additional data that recentWrites makes suspect at a power loss. A hard disk
// reads that much in about ten seconds.
const recentExtentsMax = 512

// recentWrites is a bounded activity log: the extents that clients have written within WriteBackAge, with
// the tick of the write. They keep their marks after a sync, so a flush does not cause additional
// marks. The time is short, because a marked extent proves less after a power loss (I-16).
type recentWrites map[chunkExtent]uint64

// chunkExtent names one extent.
type chunkExtent struct {
	key Key
	bit extents
}

// mayRepeat reports whether an edit's extents are likely to be written again. Repairs, merges and the new
// chunks of files are usually written once.
func (e *edit) mayRepeat(v *catalog, chunkSize uint32) bool {
	return e.how == wrote && (chunkSize == ashlar.ChunkSizeImage || e.c.f != nil && !v.isNew(e.c.entry))
}

// noteRecent adds extents to the recent writes, as far as they fit.
func (u *unsynced) noteRecent(k Key, x extents) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for ; x != 0; x &= x - 1 {
		at := chunkExtent{k, x & -x}
		if _, ok := u.recent[at]; ok || len(u.recent) < recentExtentsMax {
			u.recent[at] = u.tick
		}
	}
}

// recentExtents expires the old writes, and returns the others.
func (u *unsynced) recentExtents() map[Key]extents {
	u.mu.Lock()
	defer u.mu.Unlock()
	out := map[Key]extents{}
	for at, tick := range u.recent {
		if u.tick-tick > syncTicks {
			delete(u.recent, at)
		} else {
			out[at.key] |= at.bit
		}
	}
	return out
}

func (u *unsynced) clearRecent() {
	u.mu.Lock()
	defer u.mu.Unlock()
	clear(u.recent)
}

func (r recentWrites) drop(k Key) {
	for x := allExtents; x != 0; x &= x - 1 {
		delete(r, chunkExtent{k, x & -x})
	}
}
