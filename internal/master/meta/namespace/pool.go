package namespace

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A new file gets its placement groups from the pool that is assigned to the nearest directory above it, or
// else from the volume's own pool. The layout is the only record of a file's pool. The file keeps that pool
// when it grows, is truncated or is renamed.
//
// Snapshots, space reservations and the deletion of pools rely on N-11. This file adds pools to a volume,
// and pool_release.go removes them.

// poolChooser chooses the pools of files.
type poolChooser struct{ op *Op }

func (o *Op) pools() poolChooser { return poolChooser{o} }

// UsedPool is a pool that may have data of a volume.
type UsedPool struct {
	ID uint32
	// Trashed is the sum of the sizes of the volume's trashed files in the pool. It is maintained only
	// while the volume has several pools.
	Trashed uint64
}

// volumePools is the record of a volume that has had several pools.
type volumePools struct {
	// Revision rises whenever a pool without a file or an assignment may get one.
	Revision uint64
	List     []UsedPool // includes the volume's own pool
}

func (r *volumePools) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &r.Revision)
	wire.List(c, &r.List, poolsMax, func(c *wire.Codec, p *UsedPool) {
		wire.U32(c, &p.ID)
		wire.U64(c, &p.Trashed)
	})
}

// poolsMax leaves space for the pools that a restore of the metadata finds on the disks.
const poolsMax = 2 * wire.PoolsMax

func (r *volumePools) several() bool { return len(r.List) > 1 }

// index returns the position of a pool in the list, or -1.
func (r *volumePools) index(pool uint32) int {
	return slices.IndexFunc(r.List, func(p UsedPool) bool { return p.ID == pool })
}

// recordOf returns the record of a volume, which is empty if it has none. A damaged record fails the operation in Finish.
func (vp poolChooser) recordOf(v ashlar.VolumeID) (r volumePools) {
	if vp.op.cache != nil { // the leader places the files that a client creates
		return r
	}
	value, ok := vp.op.Tx.Get(key.VolumePools(v))
	if !ok { // most volumes; decoding would allocate
		return r
	}
	decoded := new(volumePools)
	if err := key.Decode(value, decoded); err != nil {
		vp.op.Damage = ashlar.E(vp.op.Name, ashlar.Corrupt, key.String(key.VolumePools(v)), err)
		return r
	}
	return *decoded
}

// all returns the pools that may have data of a volume.
func (vp poolChooser) all(id ashlar.VolumeID, vol *Volume) (pools []uint32) {
	for _, p := range vp.recordOf(id).List {
		pools = append(pools, p.ID)
	}
	if pools == nil {
		return []uint32{vol.Pool}
	}
	return pools
}

// SeveralPools returns the pools of a volume if it has more than one, and otherwise nil.
func (o *Op) SeveralPools(id ashlar.VolumeID) []UsedPool {
	if r := o.pools().recordOf(id); r.several() {
		return r.List
	}
	return nil
}

// PoolsOf returns the pools that may have data of a volume or of its snapshots.
func PoolsOf(tx key.Tx, id ashlar.VolumeID) ([]uint32, error) {
	o := &Op{Tx: tx, Name: "read the pools of a volume"}
	vol, err := o.Volume(id)
	if err != nil {
		return nil, err
	}
	pools := o.pools().all(id, vol)
	return pools, o.Damage
}

// use must be called before a volume gets an assignment of a pool, or data in it from elsewhere (N-11).
// It reports whether the pool is new to the volume.
func (vp poolChooser) use(id ashlar.VolumeID, vol *Volume, pool uint32) (added bool) {
	r := vp.recordOf(id)
	if !r.several() {
		if pool == vol.Pool {
			return false
		}
		var t Trash
		vp.op.Load(key.Trash(id), &t)
		r.List = []UsedPool{{ID: vol.Pool, Trashed: t.Bytes}}
	}
	if added = r.index(pool) < 0; added {
		r.List = append(r.List, UsedPool{ID: pool})
		key.StoreMark(vp.op.Tx, key.PoolVolume(pool, id))
	}
	r.Revision++
	key.Store(vp.op.Tx, key.VolumePools(id), &r)
	return added
}

// useLayout calls use for the pools of a layout that a restore of the metadata has given to a file.
func (vp poolChooser) useLayout(i *Inode) {
	vol, _ := vp.volumeOrDeleted(i.Volume)
	if vol == nil {
		return
	}
	var last uint32
	for _, g := range i.Object.Layout.AllGroups() {
		if pool := vp.ofGroup(g); pool != 0 && pool != last {
			vp.use(i.Volume, vol, pool)
			last = pool
		}
	}
}

// volumeOrDeleted returns a volume, even if it is in the trash. It returns nil for an erased volume.
func (vp poolChooser) volumeOrDeleted(id ashlar.VolumeID) (_ *Volume, inTrash bool) {
	d := new(DeletedVolume)
	switch {
	case vp.op.Load(key.Volume(id), &d.Volume):
		return &d.Volume, false
	case vp.op.Load(key.DeletedVolume(id), d):
		return &d.Volume, true
	}
	return nil, false
}

// detachAll detaches a volume that is being erased from its pools.
func (vp poolChooser) detachAll(id ashlar.VolumeID, vol *Volume) {
	for _, pool := range vp.all(id, vol) {
		vp.op.Tx.Delete(key.PoolVolume(pool, id))
	}
	if _, ok := vp.op.Tx.Get(key.VolumePools(id)); ok {
		vp.op.Tx.Delete(key.VolumePools(id))
	}
}

// ofGroup returns the pool of a placement group, or 0 if the group was given up.
func (vp poolChooser) ofGroup(g ashlar.PGID) uint32 {
	k := key.Group(g)
	value, ok := vp.op.Tx.Get(k)
	if !ok {
		return 0
	}
	pool, err := key.GroupPool(k, value)
	vp.op.Damage = cmp.Or(vp.op.Damage, err)
	return pool
}

// firstGroup returns the first existing group in the layout of a file, and its pool. Both are 0 if there is none.
func (vp poolChooser) firstGroup(i *Inode) (_ ashlar.PGID, pool uint32) {
	for _, s := range i.Object.Layout.Segments {
		for _, g := range s.Groups {
			if pool = vp.ofGroup(g); pool != 0 {
				return g, pool
			}
		}
	}
	return 0, 0
}

// ofLayout returns the pool that has the data of a file, or 0 if its layout has no existing group.
func (vp poolChooser) ofLayout(i *Inode) uint32 {
	_, pool := vp.firstGroup(i)
	return pool
}

// inherited returns the pool for new files in a directory, and the directory to which that pool is assigned.
func (vp poolChooser) inherited(id ashlar.VolumeID, vol *Volume, dir ashlar.Inode) (pool uint32, from ashlar.Inode) {
	for dir != 0 && key.Live(dir) != vol.Root {
		n, assigned, err := key.LoadNumber(vp.op.Tx, key.DirectoryPool(id, key.Live(dir)))
		if vp.op.Damage = cmp.Or(vp.op.Damage, err); assigned {
			return uint32(n), dir
		}
		i := vp.op.InodeIfAny(dir)
		if !HasName(i) {
			break
		}
		dir = i.Parent
	}
	return vol.Pool, vol.Root
}

// ofInode returns the pool of a file, or the pool for new files in a directory.
func (vp poolChooser) ofInode(i *Inode, vol *Volume) (pool uint32, from ashlar.Inode) {
	if i.Attr.Type == ashlar.TypeDir {
		return vp.inherited(i.Volume, vol, i.Attr.Inode)
	}
	if pool = vp.ofLayout(i); pool == 0 {
		pool, _ = vp.inherited(i.Volume, vol, i.Parent)
	}
	return pool, 0
}

// destination says where and how the data of a file is stored.
type destination struct {
	pool   uint32
	policy ashlar.Policy
	image  bool
	// group, unless 0, starts a new layout while no group can be chosen. An empty layout would not record the pool.
	group ashlar.PGID
}

// destinationIn returns the destination of more data for a file of a volume, or of new files in a directory.
func (vp poolChooser) destinationIn(vol *Volume, i *Inode) destination {
	to := destination{pool: vol.Pool, policy: vol.Policy, image: IsImageVolume(vol)}
	if r := vp.recordOf(i.Volume); r.several() {
		if to.group, to.pool = vp.firstGroup(i); to.group == 0 {
			to.pool, _ = vp.ofInode(i, vol)
		}
	}
	return to
}

// destinationOf is destinationIn for the volume of an inode.
func (vp poolChooser) destinationOf(i *Inode) (destination, error) {
	vol, err := vp.op.Volume(i.Volume)
	if err != nil {
		return destination{}, err
	}
	return vp.destinationIn(vol, i), nil
}

// checkUnnamed fails while a new file in a directory would get no placement group. A file without
// a name has no directory from which it could get its pool later.
func (vp poolChooser) checkUnnamed(dir *Inode, vol *Volume) error {
	to := vp.destinationIn(vol, dir)
	if to.pool == vol.Pool {
		return nil
	}
	if groups, err := vp.op.Env.Placer.Choose(to.pool, 1, 0); len(groups) == 0 {
		return cmp.Or(err, vp.op.Fail(ashlar.NoSpace, ""))
	}
	return nil
}

// CheckSamePool refuses to share data between pools. The caller of a copy that may share data then copies
// the bytes, so that the new file has the replicas of its own directory.
func (o *Op) CheckSamePool(src, dst *Inode) error {
	from, err := o.pools().destinationOf(src)
	if err != nil {
		return err
	}
	to, err := o.pools().destinationOf(dst)
	if err == nil && from.pool != to.pool {
		err = o.Reject(ashlar.CrossVolume, "the source and the destination are in different pools, so they cannot share data")
	}
	return err
}

// countTrashed adds the size of a trashed file to its pool, or with leaves subtracts it. The caller has
// updated the total of the trash.
func (vp poolChooser) countTrashed(i *Inode, leaves bool) {
	size := uint64(BytesOf(i))
	if size == 0 {
		return
	}
	r := vp.recordOf(i.Volume)
	if !r.several() {
		return
	}
	if n := r.index(vp.ofLayout(i)); n >= 0 && leaves {
		r.List[n].Trashed -= min(size, r.List[n].Trashed)
	} else if n >= 0 {
		r.List[n].Trashed += size
	}
	for n := range r.List { // a file whose groups were given up has no pool any more
		r.List[n].Trashed = min(r.List[n].Trashed, vp.op.Trash().Record(i.Volume).Bytes)
	}
	key.Store(vp.op.Tx, key.VolumePools(i.Volume), &r)
}
