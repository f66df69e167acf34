package trash

import (
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// restorer evaluates wire.RestoreTrash. No quota refuses a restore, so that a tree returns whole.
type restorer struct {
	batch
	id  ashlar.VolumeID
	vol *namespace.Volume
}

// restoreTrash evaluates wire.RestoreTrash.
func restoreTrash(o *namespace.Op, m *wire.RestoreTrash) (wire.Message, error) {
	o.Name, o.IgnoreQuotas = "restore from trash", true
	vol, err := liveVolume(o, m.Volume)
	if err != nil {
		return nil, err
	}
	r, to := &restorer{batch{ns: o}, m.Volume, vol}, m.To
	var dir *namespace.Inode
	if to != "" {
		if dir, to, err = r.destination(to); err != nil {
			return nil, err
		}
	}
	return r.eachEntry(&m.TrashBatch, func(e *namespace.TrashEntry) (wire.TrashResult, error) {
		i := restorable(o, e)
		switch {
		case i == nil:
			return wire.TrashMissing, nil
		case dir != nil && e.ID == m.IDs[0]:
			r.link(e, i, dir, to)
			return wire.TrashDone, nil
		case e.IsKey:
			return r.restoreKey(e, i, e.Parent, e.Name, nil)
		}
		return r.restore(e, i)
	})
}

// leaveInTrash evaluates wire.LeaveInTrash.
func leaveInTrash(o *namespace.Op, m *wire.LeaveInTrash) (wire.Message, error) {
	o.Name = "leave in trash"
	if _, err := liveVolume(o, m.Volume); err != nil {
		return nil, err
	}
	b := &batch{ns: o}
	return b.eachEntry(&m.TrashBatch, func(e *namespace.TrashEntry) (wire.TrashResult, error) {
		e.Left = true
		b.bytes += entryBytes + len(e.Name)
		o.Tx.Set(key.TrashEntry(m.Volume, e.ID), key.Encode(e))
		return wire.TrashDone, nil
	})
}

// destination returns the directory and the last name of a path that must be free.
func (r *restorer) destination(to string) (dir *namespace.Inode, last string, err error) {
	if dir, err = r.ns.Inode(r.vol.Root); err != nil {
		return nil, "", err
	}
	names := strings.Split(path.Clean("/" + to)[1:], "/")
	if names[0] == wire.SnapshotsDir {
		return nil, "", r.ns.Reject(ashlar.ReadOnly, "/"+wire.SnapshotsDir+" is reserved for snapshots; restore to a path outside it")
	}
	for n, name := range names {
		if err := r.ns.CheckName(name); err != nil {
			return nil, "", err
		}
		d, taken, err := r.ns.Find(dir, name)
		switch isLast := n == len(names)-1; {
		case err != nil:
			return nil, "", err
		case isLast && taken:
			return nil, "", r.ns.Fail(ashlar.Exist, to)
		case isLast:
			last = name
		case !taken:
			return nil, "", r.ns.Fail(ashlar.NotExist, path.Dir(to))
		case d.Type != ashlar.TypeDir:
			return nil, "", r.ns.Fail(ashlar.NotDir, path.Dir(to))
		default:
			if dir, err = r.ns.Child(d.Inode); err != nil {
				return nil, "", err
			}
		}
	}
	return dir, last, nil
}

// restore gives an entry its name back.
func (r *restorer) restore(e *namespace.TrashEntry, i *namespace.Inode) (wire.TrashResult, error) {
	dir, err := r.directoryFor(e.Parent)
	if err != nil {
		return 0, err
	} else if dir == nil {
		return r.restoreUnmapped(e, i)
	}
	d, taken, err := r.ns.Find(dir, e.Name)
	switch {
	case err != nil:
		return 0, err
	case !taken && i.Attr.Nlink < ashlar.LinkMax:
		r.link(e, i, dir, e.Name)
	case d.Inode == e.Inode: // another hard link has the name
		r.ns.Trash().DropEntry(r.id, e.ID)
	case r.mayMerge(i, d):
		return wire.TrashMerged, nil
	default:
		return r.restoreObject(e, i, dir, e.Name, nil)
	}
	return wire.TrashDone, nil
}

// restoreUnmapped is for an entry whose directory cannot return, for example because the object "p" has the name
// of the directory of "p/q".
func (r *restorer) restoreUnmapped(e *namespace.TrashEntry, i *namespace.Inode) (wire.TrashResult, error) {
	var deleted []*namespace.Inode
	name, dir := e.Name, r.ns.InodeIfAny(e.Parent)
	for dir != nil && dir.Attr.Nlink == 0 {
		parent := r.ns.Trash().LastEntry(dir)
		if parent == nil || len(name) > wire.KeyMax {
			return wire.TrashTaken, nil
		}
		deleted, name, dir = slices.Insert(deleted, 0, dir), parent.Name+"/"+name, r.ns.InodeIfAny(parent.Parent)
	}
	return r.restoreObject(e, i, dir, name, deleted)
}

// restoreObject returns a file to its key, if it was an object. name is its path from a live directory.
func (r *restorer) restoreObject(e *namespace.TrashEntry, i, dir *namespace.Inode, name string, deleted []*namespace.Inode) (wire.TrashResult, error) {
	if dir == nil || i.Attr.Type != ashlar.TypeFile || i.Xattrs == 0 {
		return wire.TrashTaken, nil
	}
	root, prefix := bucket.KeyAt(r.ns, dir, 0)
	return r.restoreKey(e, i, root, prefix+name, deleted)
}

// mayMerge reports whether the entries of a deleted inode may return into the directory that now has its
// name. They must not if that lets more users reach them.
func (r *restorer) mayMerge(deleted *namespace.Inode, d namespace.Dentry) bool {
	if d.Type != ashlar.TypeDir || deleted.Attr.Type != ashlar.TypeDir || ashlar.PartitionOf(d.Inode) != ashlar.PartitionOf(deleted.Attr.Inode) {
		return false
	}
	live := r.ns.InodeIfAny(d.Inode)
	return live != nil && r.ns.PermissionsOf(deleted).ProtectedBy(r.ns.PermissionsOf(live)) && r.ns.PermissionsOverS3(deleted).ProtectedBy(r.ns.PermissionsOverS3(live))
}

// directoryFor returns the live directory that receives the entries of a directory. It restores a
// deleted directory, unless another one has its path. It returns nil if that path cannot take the entries.
func (r *restorer) directoryFor(ino ashlar.Inode) (*namespace.Inode, error) {
	dir := r.ns.InodeIfAny(ino)
	if dir != nil && dir.Attr.Nlink > 0 {
		return dir, nil
	}
	var e *namespace.TrashEntry
	if dir != nil {
		e = r.ns.Trash().LastEntry(dir)
	}
	if e == nil {
		root, err := r.ns.Inode(r.vol.Root)
		if err != nil {
			return nil, err
		}
		return r.ns.AddUnique(root, r.vol, lostAndFound, ashlar.TypeDir, 0)
	}
	parent, err := r.directoryFor(e.Parent)
	if parent == nil {
		return nil, err
	}
	switch d, taken, err := r.ns.Find(parent, e.Name); {
	case err != nil || taken && !r.mayMerge(dir, d):
		return nil, err
	case taken:
		return r.ns.Child(d.Inode)
	}
	r.link(e, dir, parent, e.Name)
	return dir, nil
}

// takeOut removes an entry whose inode returns below dir.
func (r *restorer) takeOut(e *namespace.TrashEntry, i, dir *namespace.Inode) {
	r.bytes += entryBytes + 2*len(e.Name) + namespace.VariableBytes(i)
	r.ns.Trash().TakeOut(e, i, dir)
}

// link gives the inode of an entry a free name.
func (r *restorer) link(e *namespace.TrashEntry, i, dir *namespace.Inode, name string) {
	r.takeOut(e, i, dir)
	// Entries return in the reverse order of their deletion, so a directory gets its old time back.
	unchanged := dir.Attr.Inode == e.Parent && name == e.Name && dir.Attr.Mtime == e.MtimeAfter
	r.ns.AddLink(dir, name, i, i.Attr.Nlink == 0)
	if unchanged {
		dir.Attr.Mtime = e.MtimeBefore
	}
	if i.Attr.Nlink++; i.Attr.Type == ashlar.TypeDir {
		i.Attr.Nlink = 2
		i.Attr.Gen++ // a kernel that still holds the directory has marked it as permanently removed
		r.ns.RestoreQuota(e, i)
	}
	r.ns.Stamp(i)
	r.ns.Put(i)
	r.ns.Put(dir)
}

// restoreKey returns a file to a key of the bucket at root. deleted has the directories of its path that stay in the trash.
func (r *restorer) restoreKey(e *namespace.TrashEntry, i *namespace.Inode, root ashlar.Inode, name string, deleted []*namespace.Inode) (wire.TrashResult, error) {
	restored, err := bucket.Undelete(r.ns, e, i, root, name, deleted, func(dir *namespace.Inode) { r.takeOut(e, i, dir) })
	if !restored {
		return wire.TrashTaken, err
	}
	r.bytes += 2 * (entryBytes + 6*len(name))
	return wire.TrashDone, nil
}
