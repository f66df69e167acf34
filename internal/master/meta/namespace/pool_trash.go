package namespace

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

// If a volume has several pools, a shortage in one of them purges only the entries of files in that pool.
// It never erases the deleted volume itself, which may have most of its data elsewhere.

// narrowMax is the most entries that one call of Narrow reads.
const narrowMax = 4096

// countTrashed adds the size of a trashed file to its pool, or with leaves subtracts it. The caller has
// updated the total of the trash.
func (o poolOp) countTrashed(i *Inode, leaves bool) {
	size := uint64(bytesOf(i))
	if size == 0 {
		return
	}
	r := o.recordOf(i.Volume)
	if !r.several() {
		return
	}
	if n := r.index(o.ofLayout(i)); n >= 0 && leaves {
		r.List[n].Trashed -= min(size, r.List[n].Trashed)
	} else if n >= 0 {
		r.List[n].Trashed += size
	}
	for n := range r.List { // a file whose groups were given up has no pool any more
		r.List[n].Trashed = min(r.List[n].Trashed, o.trash().trashOf(i.Volume).Bytes)
	}
	key.Store(o.tx, key.VolumePools(i.Volume), &r)
}

// hasEntry reports whether the file of a trash entry is in a pool.
func (o poolOp) hasEntry(pool uint32, e *trashEntry) bool {
	i := o.inodeIfAny(e.Inode)
	return i != nil && o.ofLayout(i) == pool
}

// Reclaimable returns the bytes that an early purge can free in each pool.
func (t *TrashInfo) Reclaimable() []UsedPool {
	if t.Pools != nil {
		return t.Pools
	}
	return []UsedPool{{ID: t.Volume.Pool, Trashed: t.Bytes + t.Usage.Bytes}}
}

// GivesWayIn reports whether a shortage in a pool may purge a part of the trash.
func (t *TrashInfo) GivesWayIn(pool uint32) bool {
	if t.Pools == nil {
		return t.Volume.Pool == pool
	}
	return slices.ContainsFunc(t.Pools, func(p UsedPool) bool { return p.ID == pool && p.Trashed > 0 })
}

// Narrow makes t describe the trash from its oldest entry in a pool on. It skips the entries below the
// number from, and sets First to the number from which a later call can continue. If it finds no entry,
// t is empty, and more says whether some entries are still to be read.
func (t *TrashInfo) Narrow(tx key.Tx, pool uint32, from uint64) (more bool, err error) {
	o := &op{tx: tx, name: "read trash"}
	t.First, t.Deleted = max(t.First, from), nil
	entries := o.trash().scanEntries(t.ID, t.First, t.Last+1, narrowMax)
	for _, e := range entries {
		if o.pools().hasEntry(pool, e) {
			t.First, t.Oldest = e.id, e.TrashTime
			return false, o.damage
		}
		t.First = e.id + 1
	}
	t.Entries = 0
	return len(entries) == narrowMax, o.damage
}

// purgeCandidates returns the oldest entries that a purge may delete.
func (o trashOp) purgeCandidates(v ashlar.VolumeID, p Purge) []*trashEntry {
	if p.Pool == 0 {
		return o.oldestEntries(v, purgeMax)
	}
	t := o.trashOf(v)
	entries := o.scanEntries(v, max(t.First, p.From), t.Last+1, purgeMax)
	return slices.DeleteFunc(entries, func(e *trashEntry) bool { return !o.pools().hasEntry(p.Pool, e) })
}
