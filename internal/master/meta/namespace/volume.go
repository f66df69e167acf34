package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// DefaultPool is the pool of a volume that names none.
const DefaultPool = "default"

// volumeOf reads the volume an inode is in; if it was deleted, the inode is
// as good as gone.
func (o *op) volumeOf(i *Inode) (*Volume, error) {
	if o.known != nil {
		return o.known.Volume(), nil
	}
	v := new(Volume)
	ok, err := key.Load(o.tx, key.Volume(i.Volume), v)
	if err == nil && !ok {
		err = o.reject(ashlar.Stale, "the volume was deleted")
	}
	return v, err
}

// checkSize refuses a size that is above the limit: of files, or of images in
// their volume.
func (o *op) checkSize(i *Inode, size uint64) error {
	if size <= ashlar.FileSizeMax {
		return nil
	}
	v, err := o.volumeOf(i)
	if err != nil {
		return err
	}
	if !isImageVolume(v) || size > ashlar.ImageSizeMax {
		return o.fail(ashlar.TooBig, "")
	}
	return nil
}

// volumeNamed finds a volume by name.
func (o *op) volumeNamed(name string) (id ashlar.VolumeID, v *Volume, ok bool, err error) {
	n, ok, err := key.LoadNumber(o.tx, key.VolumeName(name))
	if err != nil || !ok {
		return 0, nil, false, err
	}
	v, id = new(Volume), ashlar.VolumeID(n)
	ok, err = key.Load(o.tx, key.Volume(id), v)
	if err == nil && !ok {
		err = ashlar.E(o.name, ashlar.Corrupt, key.String(key.VolumeName(name)), nil)
	}
	return id, v, ok, err
}

// checkVolumeName: letters, digits, '.', '_' and '-', beginning with a letter
// or digit, so that CLUSTER:VOLUME and paths need no quoting.
func (o *op) checkVolumeName(name string) error {
	if len(name) > ashlar.NameMax {
		return o.reject(ashlar.NameTooLong, "the volume name is too long")
	}
	for n := 0; n < len(name); n++ {
		b := name[n]
		alnum := b >= 'a' && b <= 'z' || b >= 'A' && b <= 'Z' || b >= '0' && b <= '9'
		if !alnum && (n == 0 || b != '.' && b != '_' && b != '-') {
			return o.reject(ashlar.Invalid, "a volume name must start with a letter or digit and contain only letters, digits, '.', '_' and '-'")
		}
	}
	if name == "" {
		return o.reject(ashlar.Invalid, "the volume name is empty")
	}
	return nil
}

func (v *Volume) reply(id ashlar.VolumeID) *wire.VolumeReply {
	return &wire.VolumeReply{ID: id, Name: v.Name, Root: v.Root, Pool: v.PoolName, Policy: v.Policy}
}

// findVolume evaluates wire.FindVolume.
func (o *op) findVolume(m *wire.FindVolume) (wire.Message, error) {
	o.name = "find volume"
	id, v, ok, err := o.volumeNamed(m.Name)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, o.fail(ashlar.NotExist, m.Name)
	}
	return v.reply(id), nil
}

// setVolume evaluates wire.SetVolume.
func (o *op) setVolume(m *wire.SetVolume) (wire.Message, error) {
	o.name = "set volume"
	if m.Policy.ChunkSize != 0 {
		if err := m.Policy.Validate(); err != nil {
			return nil, ashlar.E(o.name, ashlar.Invalid, m.Name, err)
		}
	}
	id, v, ok, err := o.volumeNamed(m.Name)
	switch {
	case err != nil:
		return nil, err
	case m.Update && !ok:
		return nil, o.fail(ashlar.NotExist, m.Name)
	case m.Update:
		return o.updateVolume(m, id, v)
	case ok:
		return nil, o.fail(ashlar.Exist, m.Name)
	}
	return o.createVolume(m)
}

func (o *op) createVolume(m *wire.SetVolume) (wire.Message, error) {
	v := &Volume{Name: m.Name, PoolName: m.Pool, Policy: m.Policy, Created: o.env.Now}
	if v.PoolName == "" {
		v.PoolName = DefaultPool
	}
	if m.Name != ashlar.ImageVolume(v.PoolName) {
		if err := o.checkVolumeName(m.Name); err != nil {
			return nil, err
		}
	}
	if v.Policy.ChunkSize == 0 {
		v.Policy = ashlar.DefaultPolicy
	}
	pool, ok, err := key.LoadNumber(o.tx, key.PoolName(v.PoolName))
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, o.fail(ashlar.NotExist, "pool "+v.PoolName)
	}
	v.Pool = uint32(pool)
	n, err := key.Next(o.tx, 0, key.CounterVolume)
	if err != nil {
		return nil, err
	}
	id := ashlar.VolumeID(n)
	root, err := o.makeRoot(m, id)
	if err != nil {
		return nil, err
	}
	v.Root = root
	key.Store(o.tx, key.Volume(id), v)
	key.StoreNumber(o.tx, key.VolumeName(m.Name), id)
	key.StoreMark(o.tx, key.PoolVolume(v.Pool, id))
	o.trash().trashOf(id).Retention = o.env.TrashRetention
	o.say("create volume").say(m.Name).say("root").sayInode(root)
	return v.reply(id), nil
}

func (o *op) makeRoot(m *wire.SetVolume, id ashlar.VolumeID) (ashlar.Inode, error) {
	n, err := key.Next(o.tx, key.VolumePartition, key.CounterID)
	if err != nil {
		return 0, err
	}
	mode := m.Mode & ashlar.ModeMask
	if mode == 0 {
		mode = 0o755
	}
	ino, now := ashlar.InPartition[ashlar.Inode](key.VolumePartition, n), o.env.Now
	i := &Inode{Volume: id, Parent: ino, NextCookie: CookieFirst, Attr: ashlar.Attr{
		Inode: ino, Gen: 1, Type: ashlar.TypeDir, Mode: mode, Nlink: 2, UID: m.UID, GID: m.GID, Size: ashlar.DirectorySize,
		Atime: now, Mtime: now, Ctime: now, Btime: now, Version: 1, Flags: wire.CompactInodes | wire.HidesSnapshots,
	}}
	o.put(i)
	o.in(i)
	o.add(0, 1, 0)
	return ino, nil
}

func (o *op) updateVolume(m *wire.SetVolume, id ashlar.VolumeID, v *Volume) (wire.Message, error) {
	if m.Rename != "" && m.Rename != v.Name {
		if _, ok := ashlar.ImagePool(v.Name); ok {
			return nil, o.reject(ashlar.Invalid, "the volume that stores a pool's images cannot be renamed")
		}
		if err := o.checkVolumeName(m.Rename); err != nil {
			return nil, err
		}
		if _, ok := o.tx.Get(key.VolumeName(m.Rename)); ok {
			return nil, o.fail(ashlar.Exist, m.Rename)
		}
		o.tx.Delete(key.VolumeName(v.Name))
		key.StoreNumber(o.tx, key.VolumeName(m.Rename), id)
		v.Name = m.Rename
	}
	if m.Policy.ChunkSize != 0 {
		v.Policy = m.Policy
	}
	key.Store(o.tx, key.Volume(id), v)
	o.say("update volume").say(m.Name)
	return v.reply(id), nil
}

// deleteVolume evaluates wire.DeleteVolume. The volume goes to the trash if it has one.
func (o *op) deleteVolume(m *wire.DeleteVolume) (wire.Message, error) {
	o.name = "delete volume"
	id, v, ok, err := o.volumeNamed(m.Name)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, o.fail(ashlar.NotExist, m.Name)
	}
	if err := o.buckets().checkNoBuckets(id, m.Name); err != nil {
		return nil, err
	}
	root, err := o.inode(v.Root)
	if err != nil {
		return nil, err
	}
	// The volume of a pool's images has no place in the trash, so its deleted images would be erased.
	if !m.Force && (!o.snapshots().isEmptyVolume(v, root) || isImageVolume(v) && o.trash().trashOf(id).Entries > 0) {
		return nil, o.fail(ashlar.NotEmpty, m.Name)
	}
	o.env.Discarded.addVolume(id, v.Root)
	o.quota().noteVolumeQuotas(root, v)
	o.tx.Delete(key.Volume(id))
	o.tx.Delete(key.VolumeName(v.Name))
	o.say("delete volume").say(m.Name)
	if o.trash().trashVolume(id, v, root) {
		return &wire.Empty{}, nil
	}
	return &wire.Empty{}, o.eraseVolume(id, v, root)
}

// eraseVolume permanently deletes a volume that has lost its record. It leaves the tree to ReapTree.
func (o *op) eraseVolume(id ashlar.VolumeID, v *Volume, root *Inode) error {
	if err := o.snapshots().retireAll(id); err != nil {
		return err
	}
	o.pools().detachAll(id, v)
	o.tx.Delete(key.SnapdirVisible(id))
	o.tx.Delete(key.VolumeWatch(id))
	root.Attr.Nlink = 0
	if root.Entries > 0 {
		o.put(root)
		key.StoreMark(o.tx, key.Reaping(v.Root))
	} else {
		o.destroy(root)
	}
	return nil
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
