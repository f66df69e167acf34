package namespace

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// This file has what scans of all files need to know about snapshots: after a restore of the
// metadata, and after a loss of data.

// snapshotsWithData returns the snapshots that have the data of a live file or of a holder, and the
// number of the file in them.
func (o snapshotOp) snapshotsWithData(i *Inode) (with []*Snapshot, file ashlar.Inode, err error) {
	file, data := i.Parent, i.Attr.Inode
	if !IsHolder(i) {
		if !o.sharesData(i) {
			return nil, 0, o.damage
		}
		file = i.Attr.Inode
		if data, err = o.sharedData(file); err != nil {
			return nil, 0, err
		}
		data = cmp.Or(data, file)
	}
	all, err := Snapshots(o.tx, i.Volume)
	if err != nil {
		return nil, 0, err
	}
	for _, s := range all {
		if s.Phase == SnapshotDeleting {
			continue
		}
		p, err := o.inodeAt(file, s.ID)
		if err != nil {
			return nil, 0, err
		}
		if p.data == data {
			with = append(with, s)
		}
	}
	return with, file, nil
}

// snapshotPath returns VOLUME:/.snapshots/NAME.
func (o snapshotOp) snapshotPath(s *Snapshot) (string, error) {
	var v Volume
	_, err := key.Load(o.tx, key.Volume(s.Volume), &v)
	return v.Name + ":/" + wire.SnapshotsDir + "/" + s.Name, err
}

// holderName returns the path of a holder's data in the oldest named snapshot that has it.
func (o snapshotOp) holderName(holder *Inode) (report.FileName, error) {
	none := report.FileName{Type: report.NameNone}
	with, ino, err := o.snapshotsWithData(holder)
	n := slices.IndexFunc(with, func(s *Snapshot) bool { return s.Name != "" })
	if n < 0 {
		return none, err
	}
	var names []string
	for {
		p, err := o.inodeAt(ino, with[n].ID)
		if p.Inode == nil {
			return none, err
		}
		if isVolumeRoot(p.Inode) {
			break
		}
		s, _, err := valueAt(o.tx, key.VersionedOf(key.Cookie(p.Parent, p.Cookie)), with[n].ID)
		if err != nil || !s.Present {
			return none, err
		}
		var entry Listed
		if err := key.Decode(s.Value, &entry); err != nil {
			return none, err
		}
		names, ino = append(names, entry.Name), p.Parent
	}
	path, err := o.snapshotPath(with[n])
	for _, name := range slices.Backward(names) {
		path = joinShort(path, name)
	}
	return report.FileName{Type: report.NameFile, Path: ashlar.Name(path)}, err
}

// KeepForSnapshots gives the snapshots that share the data of a live file a layer of their own. It
// returns the holder of that layer. The caller maintains the records of layers.
func KeepForSnapshots(tx key.Tx, now int64, i *Inode, object wire.Object) (ashlar.Inode, error) {
	o := offlineOp(tx, now)
	if stored := o.snapshots().unsavedData(i); stored != nil {
		if err := o.snapshots().saveNamed(stored); err != nil {
			return 0, err
		}
	}
	holder, err := o.snapshots().sharedData(i.Attr.Inode)
	if err == nil {
		_, err = o.snapshots().passToHolder(i, object)
	}
	return holder, cmp.Or(err, o.damage)
}

// SnapshotPaths returns the paths of a volume's named snapshots.
func SnapshotPaths(tx key.Tx, volume ashlar.VolumeID) ([]string, error) {
	all, err := Snapshots(tx, volume)
	if err != nil {
		return nil, err
	}
	return offlineOp(tx, 0).snapshots().snapshotPaths(all)
}

// snapshotPaths omits the snapshots without a name.
func (o snapshotOp) snapshotPaths(list []*Snapshot) (paths []string, err error) {
	for _, s := range list {
		if s.Name != "" {
			path, err := o.snapshotPath(s)
			if err != nil {
				return nil, err
			}
			paths = append(paths, path)
		}
	}
	return paths, nil
}

// SnapshotPathsWith returns the paths of the named snapshots that have the data of a live file or of a holder.
func SnapshotPathsWith(tx key.Tx, i *Inode) ([]string, error) {
	o := offlineOp(tx, 0).snapshots()
	with, _, err := o.snapshotsWithData(i)
	if err != nil {
		return nil, err
	}
	return o.snapshotPaths(with)
}

// ModifiedInSnapshots returns the modification time that snapshots have for the data of a holder.
func ModifiedInSnapshots(tx key.Tx, holder *Inode) (mtime int64, err error) {
	lo, hi := key.SavedFrom(key.VersionedOf(key.Inode(holder.Parent)), 0)
	tx.Scan(lo, hi, func(k, value []byte) bool {
		var s saved
		var i Inode
		if err = decodeSaved(k, value, &s); err != nil || s.Data != holder.Attr.Inode {
			return err == nil
		}
		err = key.Decode(s.Value, &i)
		mtime = i.Attr.Mtime
		return false
	})
	return mtime, err
}
