package trash

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// deleteVolume evaluates wire.DeleteVolume. The volume goes to the trash if it has one.
func deleteVolume(o *namespace.Op, m *wire.DeleteVolume) (wire.Message, error) {
	o.Name = "delete volume"
	id, v, ok, err := o.VolumeNamed(m.Name)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, o.Fail(ashlar.NotExist, m.Name)
	}
	if err := bucket.CheckNoneIn(o, id, m.Name); err != nil {
		return nil, err
	}
	root, err := o.Inode(v.Root)
	if err != nil {
		return nil, err
	}
	// The volume of a pool's images has no place in the trash, so its deleted images would be erased.
	if !m.Force && (!snapshot.IsEmptyVolume(o, v, root) || namespace.IsImageVolume(v) && o.Trash().Record(id).Entries > 0) {
		return nil, o.Fail(ashlar.NotEmpty, m.Name)
	}
	o.UnregisterVolume(id, v, root)
	o.Log("delete volume").Text(m.Name)
	if trashVolume(o, id, v, root) {
		return &wire.Empty{}, nil
	}
	return &wire.Empty{}, erase(o, id, v, root)
}

// trashVolume moves a volume into the trash, and reports whether it did. The volume still uses its
// pools, so they cannot be deleted.
func trashVolume(o *namespace.Op, id ashlar.VolumeID, v *namespace.Volume, root *namespace.Inode) bool {
	t := o.Trash().Record(id)
	if t.Retention == 0 || namespace.IsImageVolume(v) || root.Entries == 0 && t.Entries == 0 {
		return false
	}
	key.Store(o.Tx, key.DeletedVolume(id), &namespace.DeletedVolume{TrashTime: namespace.TrashTime{Clock: o.Trash().Clock(), Time: o.Env.Now}, Volume: *v})
	o.Put(root) // recalls the leases on it
	return true
}

// DeletedVolumeName returns the name of a volume in the trash, or "".
func DeletedVolumeName(tx key.Tx, id ashlar.VolumeID) string {
	d := new(namespace.DeletedVolume)
	(&namespace.Op{Tx: tx}).Load(key.DeletedVolume(id), d)
	return d.Name
}

func loadDeleted(o *namespace.Op, id ashlar.VolumeID) (*namespace.DeletedVolume, error) {
	d := new(namespace.DeletedVolume)
	ok, err := key.Load(o.Tx, key.DeletedVolume(id), d)
	if err == nil && !ok {
		err = o.Reject(ashlar.NotExist, "the volume is not in the trash")
	}
	return d, err
}

// restoreVolume evaluates wire.RestoreVolume.
func restoreVolume(o *namespace.Op, m *wire.RestoreVolume) (wire.Message, error) {
	o.Name = "restore volume"
	d, err := loadDeleted(o, m.Volume)
	if err != nil {
		return nil, err
	}
	if err := o.CheckVolumeName(m.Name); err != nil {
		return nil, err
	}
	if _, taken := o.Tx.Get(key.VolumeName(m.Name)); taken {
		return nil, o.Fail(ashlar.Exist, m.Name)
	}
	d.Name = m.Name
	o.Tx.Delete(key.DeletedVolume(m.Volume))
	key.Store(o.Tx, key.Volume(m.Volume), &d.Volume)
	key.StoreNumber(o.Tx, key.VolumeName(m.Name), m.Volume)
	o.Log(o.Name).Text(m.Name)
	return &wire.Empty{}, nil
}

// eraseDeletedVolume evaluates wire.EraseVolume.
func eraseDeletedVolume(o *namespace.Op, m *wire.EraseVolume) (wire.Message, error) {
	o.Name = "erase volume"
	d, err := loadDeleted(o, m.Volume)
	if err != nil {
		return nil, err
	}
	o.Log(o.Name).Text(d.Name)
	o.Env.Discarded.AddKey(key.DeletedVolume(m.Volume)) // it may have been restored and deleted again
	return &wire.Empty{}, eraseFromTrash(o, m.Volume, d)
}

func eraseFromTrash(o *namespace.Op, id ashlar.VolumeID, d *namespace.DeletedVolume) error {
	root, err := namespace.LoadInode(o.Tx, d.Root)
	if root == nil {
		return ashlar.E(o.Name, ashlar.Corrupt, key.String(key.Inode(d.Root)), err)
	}
	o.Tx.Delete(key.DeletedVolume(id))
	return erase(o, id, &d.Volume, root)
}

// erase permanently deletes an unregistered volume and its snapshots.
func erase(o *namespace.Op, id ashlar.VolumeID, v *namespace.Volume, root *namespace.Inode) error {
	if err := snapshot.RetireAll(o, id); err != nil {
		return err
	}
	o.EraseVolume(id, v, root)
	return nil
}
