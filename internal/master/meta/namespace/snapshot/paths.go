package snapshot

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// This file names the snapshots that have the data of a file, after a restore of the metadata or a loss of data.

// snapshotsWithData returns the snapshots that have the data of a live file or of a holder, and the
// number of the file in them.
func snapshotsWithData(o *namespace.Op, i *namespace.Inode) (with []*namespace.Snapshot, file ashlar.Inode, err error) {
	file, data := i.Parent, i.Attr.Inode
	if !namespace.IsHolder(i) {
		if !o.Snapshots().SharesData(i) {
			return nil, 0, o.Damage
		}
		file = i.Attr.Inode
		if data, err = o.Snapshots().DataVersion(file); err != nil {
			return nil, 0, err
		}
	}
	all, err := namespace.Snapshots(o.Tx, i.Volume)
	if err != nil {
		return nil, 0, err
	}
	for _, s := range all {
		if s.Phase == namespace.SnapshotDeleting {
			continue
		}
		p, err := o.Snapshots().InodeAt(file, s.ID)
		if err != nil {
			return nil, 0, err
		}
		if p.Data == data {
			with = append(with, s)
		}
	}
	return with, file, nil
}

// snapshotPath returns VOLUME:/.snapshots/NAME.
func snapshotPath(o *namespace.Op, s *namespace.Snapshot) (string, error) {
	var v namespace.Volume
	_, err := key.Load(o.Tx, key.Volume(s.Volume), &v)
	return v.Name + ":/" + wire.SnapshotsDir + "/" + s.Name, err
}

// HolderName returns the path of a holder's data in the oldest named snapshot that has it.
func HolderName(o *namespace.Op, holder *namespace.Inode) (report.FileName, error) {
	none := report.FileName{Type: report.NameNone}
	with, ino, err := snapshotsWithData(o, holder)
	n := slices.IndexFunc(with, func(s *namespace.Snapshot) bool { return s.Name != "" })
	if n < 0 {
		return none, err
	}
	var names []string
	for {
		p, err := o.Snapshots().InodeAt(ino, with[n].ID)
		if p.Inode == nil {
			return none, err
		}
		if namespace.IsVolumeRoot(p.Inode) {
			break
		}
		value, err := o.Snapshots().ValueAt(key.VersionedOf(key.Cookie(p.Parent, p.Cookie)), with[n].ID)
		if err != nil || value == nil {
			return none, err
		}
		var entry namespace.Listed
		if err := key.Decode(value, &entry); err != nil {
			return none, err
		}
		names, ino = append(names, entry.Name), p.Parent
	}
	path, err := snapshotPath(o, with[n])
	for _, name := range slices.Backward(names) {
		path = namespace.JoinShort(path, name)
	}
	return report.FileName{Type: report.NameFile, Path: ashlar.Name(path)}, err
}

// Paths returns the paths of a volume's named snapshots.
func Paths(tx key.Tx, volume ashlar.VolumeID) ([]string, error) {
	all, err := namespace.Snapshots(tx, volume)
	if err != nil {
		return nil, err
	}
	return snapshotPaths(namespace.OfflineOp(tx, 0), all)
}

// snapshotPaths omits the snapshots without a name.
func snapshotPaths(o *namespace.Op, list []*namespace.Snapshot) (paths []string, err error) {
	for _, s := range list {
		if s.Name != "" {
			path, err := snapshotPath(o, s)
			if err != nil {
				return nil, err
			}
			paths = append(paths, path)
		}
	}
	return paths, nil
}

// PathsWith returns the paths of the named snapshots that have the data of a live file or of a holder.
func PathsWith(tx key.Tx, i *namespace.Inode) ([]string, error) {
	o := namespace.OfflineOp(tx, 0)
	with, _, err := snapshotsWithData(o, i)
	if err != nil {
		return nil, err
	}
	return snapshotPaths(o, with)
}
