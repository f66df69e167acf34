package namespace

import (
	"cmp"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// The masters always list /.snapshots, because clients answer lookups from complete listings. A
// client omits it from the listings that it gives to programs if the root has wire.HidesSnapshots.

// setSnapdir evaluates wire.SetSnapdir.
func (o snapshotOp) setSnapdir(m *wire.SetSnapdir) (wire.Message, error) {
	o.name = "set snapdir"
	id, v, ok, err := o.volumeNamed(m.Volume)
	if err != nil || !ok {
		return nil, cmp.Or(err, o.fail(ashlar.NotExist, m.Volume))
	}
	root, err := o.inode(v.Root)
	if err != nil {
		return nil, err
	}
	if m.Visible {
		key.StoreMark(o.tx, key.SnapdirVisible(id))
	} else {
		o.tx.Delete(key.SnapdirVisible(id))
	}
	o.hideSnapshotsDir(root, !m.Visible)
	o.say(o.name).say(m.Volume)
	return &wire.Empty{}, nil
}

// hideSnapshotsDir sets or clears the flag of a root. The root's times change, so that NFS clients list it again.
func (o snapshotOp) hideSnapshotsDir(root *Inode, hide bool) {
	if hidesSnapshots(root) != hide {
		root.Attr.Flags ^= wire.HidesSnapshots
		o.touch(root)
		o.put(root)
	}
}

func hidesSnapshots(root *Inode) bool { return root.Attr.Flags&wire.HidesSnapshots != 0 }

// makeSnapshotsDir creates /.snapshots. A volume from before 0.12.0 has not listed it so far, and
// now hides it unless an administrator has chosen otherwise.
func (o snapshotOp) makeSnapshotsDir(id ashlar.VolumeID, v *Volume) error {
	if _, err := o.make(&wire.Make{Parent: v.Root, Name: wire.SnapshotsDir, Type: ashlar.TypeDir, Mode: 0o755, Exclusive: true}); err != nil {
		return err
	}
	root, err := o.inode(v.Root)
	if err != nil {
		return err
	}
	_, visible := o.tx.Get(key.SnapdirVisible(id))
	o.hideSnapshotsDir(root, !visible)
	return nil
}

// SnapdirOf returns the setting of a volume.
func SnapdirOf(tx key.Tx, v *VolumeInfo) (report.Snapdir, error) {
	root, err := loadInode(tx, v.Root)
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

// findSnapshotsDir returns the directory /.snapshots, or nil. A damaged record fails the operation in settle.
func (o snapshotOp) findSnapshotsDir(v *Volume) *Inode {
	dir, err := o.snapshotsDir(v)
	if ashlar.KindOf(err) == ashlar.Corrupt {
		o.damage = err
	}
	return dir
}

// isEmptyVolume reports whether a root has no entries, apart from a /.snapshots that is hidden and empty.
func (o snapshotOp) isEmptyVolume(v *Volume, root *Inode) bool {
	if root.Entries == 1 && hidesSnapshots(root) {
		dir := o.findSnapshotsDir(v)
		return dir != nil && dir.Entries == 0
	}
	return root.Entries == 0
}

// inScheduledClone reports whether a name of i in dir belongs to a clone that a schedule has made
// in /.snapshots, or is building or removing there. Other files in /.snapshots do not count.
func (o snapshotOp) inScheduledClone(v *Volume, dir *Inode, name string, i *Inode) bool {
	home := o.findSnapshotsDir(v)
	if home == nil || home.Entries == uint64(o.snapshotsOf(dir.Volume).state.Entries) {
		return false // the usual case needs no walk to the root
	}
	if dir.Attr.Inode != home.Attr.Inode {
		if i, name = o.entryAbove(dir, home.Attr.Inode); i == nil {
			return false
		}
	}
	_, marked := o.tx.Get(key.Xattr(i.Attr.Inode, wire.ScheduleXattr))
	return strings.HasPrefix(name, wire.CloneTempPrefix) || marked && isSnapshotTime(name)
}

// entryAbove returns the subdirectory of home that is or contains dir, and its name. It returns nil
// if dir is not below home. A damaged record fails the operation in settle.
func (o snapshotOp) entryAbove(dir *Inode, home ashlar.Inode) (_ *Inode, name string) {
	var err error
	for dir.Parent != home {
		if isVolumeRoot(dir) {
			return nil, ""
		}
		if dir, err = loadInode(o.tx, dir.Parent); dir == nil {
			o.damage = cmp.Or(o.damage, err)
			return nil, ""
		}
	}
	var l Listed
	_, err = key.Load(o.tx, key.Cookie(home, dir.Cookie), &l)
	o.damage = cmp.Or(o.damage, err)
	return dir, l.Name
}
