package namespace

import (
	"cmp"
	"errors"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Dir returns /.snapshots, or nil if it does not exist.
func (ss SnapshotStore) Dir(v *Volume) (*Inode, error) {
	var d Dentry
	if ok, err := key.Load(ss.op.Tx, key.Dentry(v.Root, wire.SnapshotsDir), &d); !ok || err != nil {
		return nil, err
	}
	if d.Type != ashlar.TypeDir {
		return nil, ashlar.E(ss.op.Name, ashlar.NotDir, v.Name+":/"+wire.SnapshotsDir, errors.New("snapshots appear under this name; rename the file"))
	}
	return ss.op.Child(d.Inode)
}

// IsSnapshotTime reports whether a name has the form of a snapshot's directory.
func IsSnapshotTime(name string) bool {
	t, err := time.Parse(wire.SnapshotTimeFormat, name)
	return err == nil && t.Format(wire.SnapshotTimeFormat) == name
}

// DirEntries returns the snapshot's entries in /.snapshots: its directory, and a symbolic link to that
// if it has a name of its own. The link's inode has the number of the snapshot's ID.
func (s *Snapshot) DirEntries() []Listed {
	list := []Listed{{Inode: s.Root, Type: ashlar.TypeDir, Name: s.Directory}}
	if s.Name != s.Directory {
		list = append(list, Listed{Inode: s.number(ashlar.Inode(s.ID)), Type: ashlar.TypeSymlink, Name: s.Name})
	}
	return list
}

// linkKey is where the inode of the snapshot's symbolic link is stored.
func (s *Snapshot) linkKey() []byte {
	return key.Saved(key.VersionedOf(key.Inode(key.Live(ashlar.Inode(s.ID)))), s.ID)
}

// listsSnapshots reports whether an inode is a /.snapshots that has entries of snapshots.
func (ss SnapshotStore) listsSnapshots(i *Inode) bool {
	return i.Attr.Type == ashlar.TypeDir && ss.State(i.Volume).Dir == i.Attr.Inode
}

// checkSnapshotsDir refuses to remove or rename /.snapshots.
func (ss SnapshotStore) checkSnapshotsDir(i *Inode) error {
	if ss.listsSnapshots(i) {
		return ss.op.Reject(ashlar.Busy, "the directory lists the snapshots of the volume")
	}
	return nil
}

// DirIfAny returns the directory /.snapshots, or nil. A damaged record fails the operation in Finish.
func (ss SnapshotStore) DirIfAny(v *Volume) *Inode {
	dir, err := ss.Dir(v)
	if ashlar.KindOf(err) == ashlar.Corrupt {
		ss.op.Damage = err
	}
	return dir
}

// inScheduledClone reports whether a name of i in dir belongs to a clone that a schedule has made
// in /.snapshots, or is building or removing there. Other files in /.snapshots do not count.
func (ss SnapshotStore) inScheduledClone(v *Volume, dir *Inode, name string, i *Inode) bool {
	home := ss.DirIfAny(v)
	if home == nil || home.Entries == uint64(ss.State(dir.Volume).Entries) {
		return false // the usual case needs no walk to the root
	}
	if dir.Attr.Inode != home.Attr.Inode {
		if i, name = ss.entryAbove(dir, home.Attr.Inode); i == nil {
			return false
		}
	}
	_, marked := ss.op.Tx.Get(key.Xattr(i.Attr.Inode, wire.ScheduleXattr))
	return strings.HasPrefix(name, wire.CloneTempPrefix) || marked && IsSnapshotTime(name)
}

// entryAbove returns the subdirectory of home that is or contains dir, and its name. It returns nil
// if dir is not below home. A damaged record fails the operation in Finish.
func (ss SnapshotStore) entryAbove(dir *Inode, home ashlar.Inode) (_ *Inode, name string) {
	var err error
	for dir.Parent != home {
		if IsVolumeRoot(dir) {
			return nil, ""
		}
		if dir, err = LoadInode(ss.op.Tx, dir.Parent); dir == nil {
			ss.op.Damage = cmp.Or(ss.op.Damage, err)
			return nil, ""
		}
	}
	var l Listed
	_, err = key.Load(ss.op.Tx, key.Cookie(home, dir.Cookie), &l)
	ss.op.Damage = cmp.Or(ss.op.Damage, err)
	return dir, l.Name
}

// AddEntries adds the entries of a snapshot to /.snapshots. The caller writes the directory and the snapshot.
func (ss SnapshotStore) AddEntries(dir *Inode, s *Snapshot) {
	s.Cookie = dir.NextCookie
	for _, e := range s.DirEntries() {
		cookie := ss.op.addName(dir, e.Name, &Inode{Attr: ashlar.Attr{Inode: e.Inode, Type: e.Type}})
		if e.Type == ashlar.TypeSymlink {
			link := Inode{Volume: s.Volume, Parent: dir.Attr.Inode, Cookie: cookie, Target: s.Directory, Attr: ashlar.Attr{
				Type: e.Type, Mode: 0o777, Nlink: 1, Atime: s.Created, Mtime: s.Created, Ctime: s.Created, Btime: s.Created, Version: 1,
			}}
			key.Store(ss.op.Tx, s.linkKey(), &saved{Present: true, Value: key.Encode(&link)})
		}
	}
}

// DropEntries removes the entries of a snapshot from /.snapshots. The caller writes the directory.
func (ss SnapshotStore) DropEntries(dir *Inode, s *Snapshot) {
	for n, e := range s.DirEntries() {
		ss.op.dropName(dir, e.Name, Dentry{Inode: e.Inode, Type: e.Type, Cookie: s.Cookie + uint64(n)})
	}
	ss.op.Tx.Delete(s.linkKey())
}
