package namespace

import (
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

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

// Reclaimable returns the bytes that an early purge can free in each pool.
func (t *TrashInfo) Reclaimable() []UsedPool {
	if t.Pools != nil {
		return t.Pools
	}
	return []UsedPool{{ID: t.Volume.Pool, Trashed: t.Bytes + t.Usage.Bytes}}
}
