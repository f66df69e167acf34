package snapshot

import (
	"cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// The masters always list /.snapshots, because clients answer lookups from complete listings. A
// client omits it from the listings that it gives to programs if the root has wire.HidesSnapshots.

// setSnapdir evaluates wire.SetSnapdir.
func setSnapdir(o *namespace.Op, m *wire.SetSnapdir) (wire.Message, error) {
	o.Name = "set snapdir"
	id, v, ok, err := o.VolumeNamed(m.Volume)
	if err != nil || !ok {
		return nil, cmp.Or(err, o.Fail(ashlar.NotExist, m.Volume))
	}
	root, err := o.Inode(v.Root)
	if err != nil {
		return nil, err
	}
	if m.Visible {
		key.StoreMark(o.Tx, key.SnapdirVisible(id))
	} else {
		o.Tx.Delete(key.SnapdirVisible(id))
	}
	hideSnapshotsDir(o, root, !m.Visible)
	o.Log(o.Name).Text(m.Volume)
	return &wire.Empty{}, nil
}

// hideSnapshotsDir sets or clears the flag of a root. The root's times change, so that NFS clients list it again.
func hideSnapshotsDir(o *namespace.Op, root *namespace.Inode, hide bool) {
	if hidesSnapshots(root) != hide {
		root.Attr.Flags ^= wire.HidesSnapshots
		o.Touch(root)
		o.Put(root)
	}
}

func hidesSnapshots(root *namespace.Inode) bool { return root.Attr.Flags&wire.HidesSnapshots != 0 }

// makeSnapshotsDir creates /.snapshots, and hides it unless an administrator has chosen otherwise. The root of
// a volume from before 0.12.0 lacks that flag so far.
func makeSnapshotsDir(o *namespace.Op, id ashlar.VolumeID, v *namespace.Volume) error {
	root, err := o.Inode(v.Root)
	if err != nil {
		return err
	}
	if _, err := o.MakeDirectory(root, wire.SnapshotsDir, 0o755, 0, 0); err != nil {
		return err
	}
	_, visible := o.Tx.Get(key.SnapdirVisible(id))
	hideSnapshotsDir(o, root, !visible)
	return nil
}

// SnapdirOf returns the setting of a volume.
func SnapdirOf(tx key.Tx, v *namespace.VolumeInfo) (report.Snapdir, error) {
	root, err := namespace.LoadInode(tx, v.Root)
	if root == nil {
		return "", err
	}
	_, chosen := tx.Get(key.SnapdirVisible(v.ID))
	_, exists := tx.Get(key.Dentry(v.Root, wire.SnapshotsDir))
	if !hidesSnapshots(root) && (chosen || exists) {
		return report.SnapdirVisible, nil
	}
	return report.SnapdirHidden, nil
}

// IsEmptyVolume reports whether a root has no entries, apart from a /.snapshots that is hidden and empty.
func IsEmptyVolume(o *namespace.Op, v *namespace.Volume, root *namespace.Inode) bool {
	if root.Entries == 1 && hidesSnapshots(root) {
		dir := o.Snapshots().DirIfAny(v)
		return dir != nil && dir.Entries == 0
	}
	return root.Entries == 0
}
