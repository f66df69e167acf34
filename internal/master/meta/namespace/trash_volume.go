package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// trashVolume moves a volume into the trash, and reports whether it did. The volume still uses its
// pools, so they cannot be deleted.
func (o trashOp) trashVolume(id ashlar.VolumeID, v *Volume, root *Inode) bool {
	t := o.trashOf(id)
	if t.Retention == 0 || isImageVolume(v) || root.Entries == 0 && t.Entries == 0 {
		return false
	}
	key.Store(o.tx, key.DeletedVolume(id), &deletedVolume{TrashTime{o.trashClock(), o.env.Now}, *v})
	o.put(root) // recalls the leases on it
	return true
}

// DeletedVolumeName returns the name of a volume in the trash, or "".
func DeletedVolumeName(tx key.Tx, id ashlar.VolumeID) string {
	d := new(deletedVolume)
	(&op{tx: tx}).trash().loadTrashRecord(key.DeletedVolume(id), d)
	return d.Name
}

func (o trashOp) deletedVolume(id ashlar.VolumeID) (*deletedVolume, error) {
	d := new(deletedVolume)
	ok, err := key.Load(o.tx, key.DeletedVolume(id), d)
	if err == nil && !ok {
		err = o.reject(ashlar.NotExist, "the volume is not in the trash")
	}
	return d, err
}

// restoreVolume evaluates wire.RestoreVolume.
func (o trashOp) restoreVolume(m *wire.RestoreVolume) (wire.Message, error) {
	o.name = "restore volume"
	d, err := o.deletedVolume(m.Volume)
	if err != nil {
		return nil, err
	}
	if err := o.checkVolumeName(m.Name); err != nil {
		return nil, err
	}
	if _, taken := o.tx.Get(key.VolumeName(m.Name)); taken {
		return nil, o.fail(ashlar.Exist, m.Name)
	}
	d.Name = m.Name
	o.tx.Delete(key.DeletedVolume(m.Volume))
	key.Store(o.tx, key.Volume(m.Volume), &d.Volume)
	key.StoreNumber(o.tx, key.VolumeName(m.Name), m.Volume)
	o.say(o.name).say(m.Name)
	return &wire.Empty{}, nil
}

// eraseDeletedVolume evaluates wire.EraseVolume.
func (o trashOp) eraseDeletedVolume(m *wire.EraseVolume) (wire.Message, error) {
	o.name = "erase volume"
	d, err := o.deletedVolume(m.Volume)
	if err != nil {
		return nil, err
	}
	o.say(o.name).say(d.Name)
	o.env.Discarded.addKey(key.DeletedVolume(m.Volume)) // it may have been restored and deleted again
	return &wire.Empty{}, o.eraseFromTrash(m.Volume, d)
}

func (o trashOp) eraseFromTrash(id ashlar.VolumeID, d *deletedVolume) error {
	root, err := loadInode(o.tx, d.Root)
	if root == nil {
		return ashlar.E(o.name, ashlar.Corrupt, key.String(key.Inode(d.Root)), err)
	}
	o.tx.Delete(key.DeletedVolume(id))
	return o.eraseVolume(id, &d.Volume, root)
}
