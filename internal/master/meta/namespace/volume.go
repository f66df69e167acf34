package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// DefaultPool is the pool of a volume that names none.
const DefaultPool = "default"

// Volume reads the record of a volume. A deleted volume is ashlar.Stale.
func (o *Op) Volume(id ashlar.VolumeID) (*Volume, error) {
	if o.cache != nil {
		return o.cache.Volume(), nil
	}
	v := new(Volume)
	ok, err := key.Load(o.Tx, key.Volume(id), v)
	if err == nil && !ok {
		err = o.Reject(ashlar.Stale, "the volume was deleted")
	}
	return v, err
}

// CheckSize refuses a size that is above the limit: of files, or of images in
// their volume.
func (o *Op) CheckSize(i *Inode, size uint64) error {
	if size <= ashlar.FileSizeMax {
		return nil
	}
	v, err := o.Volume(i.Volume)
	if err != nil {
		return err
	}
	if !IsImageVolume(v) || size > ashlar.ImageSizeMax {
		return o.Fail(ashlar.TooBig, "")
	}
	return nil
}

// VolumeNamed finds a volume by name.
func (o *Op) VolumeNamed(name string) (id ashlar.VolumeID, v *Volume, ok bool, err error) {
	n, ok, err := key.LoadNumber(o.Tx, key.VolumeName(name))
	if err != nil || !ok {
		return 0, nil, false, err
	}
	v, id = new(Volume), ashlar.VolumeID(n)
	ok, err = key.Load(o.Tx, key.Volume(id), v)
	if err == nil && !ok {
		err = ashlar.E(o.Name, ashlar.Corrupt, key.String(key.VolumeName(name)), nil)
	}
	return id, v, ok, err
}

// CheckVolumeName: letters, digits, '.', '_' and '-', beginning with a letter
// or digit, so that CLUSTER:VOLUME and paths need no quoting.
func (o *Op) CheckVolumeName(name string) error {
	if len(name) > ashlar.NameMax {
		return o.Reject(ashlar.NameTooLong, "the volume name is too long")
	}
	for n := 0; n < len(name); n++ {
		b := name[n]
		alnum := b >= 'a' && b <= 'z' || b >= 'A' && b <= 'Z' || b >= '0' && b <= '9'
		if !alnum && (n == 0 || b != '.' && b != '_' && b != '-') {
			return o.Reject(ashlar.Invalid, "a volume name must start with a letter or digit and contain only letters, digits, '.', '_' and '-'")
		}
	}
	if name == "" {
		return o.Reject(ashlar.Invalid, "the volume name is empty")
	}
	return nil
}

func (v *Volume) reply(id ashlar.VolumeID) *wire.VolumeReply {
	return &wire.VolumeReply{ID: id, Name: v.Name, Root: v.Root, Pool: v.PoolName, Policy: v.Policy}
}

// findVolume evaluates wire.FindVolume.
func (o *Op) findVolume(m *wire.FindVolume) (wire.Message, error) {
	o.Name = "find volume"
	id, v, ok, err := o.VolumeNamed(m.Name)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, o.Fail(ashlar.NotExist, m.Name)
	}
	return v.reply(id), nil
}

// setVolume evaluates wire.SetVolume.
func (o *Op) setVolume(m *wire.SetVolume) (wire.Message, error) {
	if o.Name = "create volume"; m.Update {
		o.Name = "change volume"
	}
	if m.Policy.ChunkSize != 0 {
		if err := m.Policy.Validate(); err != nil {
			return nil, ashlar.E(o.Name, ashlar.Invalid, m.Name, err)
		}
	}
	id, v, ok, err := o.VolumeNamed(m.Name)
	switch {
	case err != nil:
		return nil, err
	case m.Update && !ok:
		return nil, o.Fail(ashlar.NotExist, m.Name)
	case m.Update:
		return o.updateVolume(m, id, v)
	case ok:
		return nil, o.Fail(ashlar.Exist, m.Name)
	}
	return o.createVolume(m)
}

func (o *Op) createVolume(m *wire.SetVolume) (wire.Message, error) {
	v := &Volume{Name: m.Name, PoolName: m.Pool, Policy: m.Policy, Created: o.Env.Now}
	if v.PoolName == "" {
		v.PoolName = DefaultPool
	}
	if m.Name != ashlar.ImageVolume(v.PoolName) {
		if err := o.CheckVolumeName(m.Name); err != nil {
			return nil, err
		}
	}
	if v.Policy.ChunkSize == 0 {
		v.Policy = ashlar.DefaultPolicy
	}
	pool, ok, err := key.LoadNumber(o.Tx, key.PoolName(v.PoolName))
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, ashlar.E("find pool", ashlar.NotExist, v.PoolName, nil)
	}
	v.Pool = uint32(pool)
	n, err := key.Next(o.Tx, 0, key.CounterVolume)
	if err != nil {
		return nil, err
	}
	id := ashlar.VolumeID(n)
	root, err := o.makeRoot(m, id)
	if err != nil {
		return nil, err
	}
	v.Root = root
	key.Store(o.Tx, key.Volume(id), v)
	key.StoreNumber(o.Tx, key.VolumeName(m.Name), id)
	key.StoreMark(o.Tx, key.PoolVolume(v.Pool, id))
	o.Trash().Record(id).Retention = o.Env.TrashRetention
	o.Log("create volume").Text(m.Name).Text("root").Inode(root)
	return v.reply(id), nil
}

func (o *Op) makeRoot(m *wire.SetVolume, id ashlar.VolumeID) (ashlar.Inode, error) {
	n, err := key.Next(o.Tx, key.VolumePartition, key.CounterID)
	if err != nil {
		return 0, err
	}
	mode := m.Mode & ashlar.ModeMask
	if mode == 0 {
		mode = 0o755
	}
	ino, now := ashlar.InPartition[ashlar.Inode](key.VolumePartition, n), o.Env.Now
	i := &Inode{Volume: id, Parent: ino, NextCookie: CookieFirst, Attr: ashlar.Attr{
		Inode: ino, Gen: 1, Type: ashlar.TypeDir, Mode: mode, Nlink: 2, UID: m.UID, GID: m.GID, Size: ashlar.DirectorySize,
		Atime: now, Mtime: now, Ctime: now, Btime: now, Version: 1, Flags: wire.CompactInodes | wire.HidesSnapshots,
	}}
	o.Put(i)
	o.UseVolumeOf(i)
	o.add(0, 1, 0)
	return ino, nil
}

func (o *Op) updateVolume(m *wire.SetVolume, id ashlar.VolumeID, v *Volume) (wire.Message, error) {
	if m.Rename != "" && m.Rename != v.Name {
		if _, ok := ashlar.ImagePool(v.Name); ok {
			return nil, o.Reject(ashlar.Invalid, "the volume that stores a pool's images cannot be renamed")
		}
		if err := o.CheckVolumeName(m.Rename); err != nil {
			return nil, err
		}
		if _, ok := o.Tx.Get(key.VolumeName(m.Rename)); ok {
			return nil, ashlar.E("rename volume "+v.Name+" to", ashlar.Exist, m.Rename, nil)
		}
		o.Tx.Delete(key.VolumeName(v.Name))
		key.StoreNumber(o.Tx, key.VolumeName(m.Rename), id)
		v.Name = m.Rename
	}
	if m.Policy.ChunkSize != 0 {
		v.Policy = m.Policy
	}
	key.Store(o.Tx, key.Volume(id), v)
	o.Log("update volume").Text(m.Name)
	return v.reply(id), nil
}

// UnregisterVolume deletes the record and the name of a volume. The caller moves the volume to the trash, or erases it.
func (o *Op) UnregisterVolume(id ashlar.VolumeID, v *Volume, root *Inode) {
	o.Env.Discarded.addVolume(id, v.Root)
	o.quota().noteVolumeQuotas(root, v)
	o.Tx.Delete(key.Volume(id))
	o.Tx.Delete(key.VolumeName(v.Name))
}

// EraseVolume permanently deletes an unregistered volume whose snapshots are being deleted. It leaves the tree to ReapTree.
func (o *Op) EraseVolume(id ashlar.VolumeID, v *Volume, root *Inode) {
	o.pools().detachAll(id, v)
	o.Tx.Delete(key.SnapdirVisible(id))
	o.Tx.Delete(key.VolumeWatch(id))
	root.Attr.Nlink = 0
	if root.Entries > 0 {
		o.Put(root)
		key.StoreMark(o.Tx, key.Reaping(v.Root))
	} else {
		o.Destroy(root)
	}
}

// VolumeInfo is a volume and what it holds.
type VolumeInfo struct {
	ID ashlar.VolumeID
	Volume
	Usage
}

// Volumes returns all volumes in order of id.
func Volumes(tx key.Tx) ([]VolumeInfo, error) {
	var out []VolumeInfo
	var failed error
	lo, hi := key.Range(0, key.KindVolume)
	tx.Scan(lo, hi, func(k, v []byte) bool {
		i := VolumeInfo{ID: ashlar.VolumeID(key.Tail32(k, 0))}
		failed = key.Decode(v, &i.Volume)
		out = append(out, i)
		return failed == nil
	})
	if failed != nil {
		return nil, failed
	}
	for n := range out {
		i := &out[n]
		if _, err := key.Load(tx, key.Usage(ashlar.PartitionOf(i.Root), i.ID), &i.Usage); err != nil {
			return nil, err
		}
	}
	return out, nil
}
