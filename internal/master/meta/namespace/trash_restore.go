package namespace

import (
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// restorer evaluates wire.RestoreTrash. No quota refuses a restore, so that a tree returns whole.
type restorer struct {
	*op
	id  ashlar.VolumeID
	vol *Volume
}

// restoreTrash evaluates wire.RestoreTrash.
func (o trashOp) restoreTrash(m *wire.RestoreTrash) (wire.Message, error) {
	o.name, o.done = "restore from trash", true
	vol, err := o.liveVolume(m.Volume)
	if err != nil {
		return nil, err
	}
	r, to := &restorer{o.op, m.Volume, vol}, m.To
	var dir *Inode
	if to != "" {
		if dir, to, err = r.destination(to); err != nil {
			return nil, err
		}
	}
	return o.eachEntry(&m.TrashBatch, func(e *trashEntry) (wire.TrashResult, error) {
		i := o.restorable(e)
		switch {
		case i == nil:
			return wire.TrashMissing, nil
		case dir != nil && e.id == m.IDs[0]:
			r.link(e, i, dir, to)
			return wire.TrashDone, nil
		case e.IsKey:
			return r.restoreKey(e, i, e.Parent, e.Name, nil)
		}
		return r.restore(e, i)
	})
}

// leaveInTrash evaluates wire.LeaveInTrash.
func (o trashOp) leaveInTrash(m *wire.LeaveInTrash) (wire.Message, error) {
	o.name = "leave in trash"
	if _, err := o.liveVolume(m.Volume); err != nil {
		return nil, err
	}
	return o.eachEntry(&m.TrashBatch, func(e *trashEntry) (wire.TrashResult, error) {
		e.Left = true
		o.trashWork.bytes += trashEntryBytes + len(e.Name)
		o.tx.Set(key.TrashEntry(m.Volume, e.id), key.Encode(e))
		return wire.TrashDone, nil
	})
}

// eachEntry calls fn for as many entries of a batch as fit into the commit.
func (o trashOp) eachEntry(b *wire.TrashBatch, fn func(*trashEntry) (wire.TrashResult, error)) (_ wire.Message, err error) {
	reply := &wire.TrashResults{}
	for _, id := range b.IDs {
		if o.trashWork.bytes > trashBytesMax {
			break
		}
		result := wire.TrashMissing
		if e := o.entryOf(b.Volume, id); e != nil {
			if result, err = fn(e); err != nil {
				return nil, err
			}
		}
		reply.Results = append(reply.Results, result)
	}
	o.say(o.name).say("volume").sayNumber(uint64(b.Volume)).say("entries").sayNumber(uint64(len(reply.Results)))
	return reply, nil
}

// destination returns the directory and the last name of a path that must be free.
func (r *restorer) destination(to string) (dir *Inode, last string, err error) {
	if dir, err = r.inode(r.vol.Root); err != nil {
		return nil, "", err
	}
	names := strings.Split(path.Clean("/" + to)[1:], "/")
	if names[0] == wire.SnapshotsDir {
		return nil, "", r.reject(ashlar.ReadOnly, "/"+wire.SnapshotsDir+" is reserved for snapshots; restore to a path outside it")
	}
	for n, name := range names {
		if err := r.checkName(name); err != nil {
			return nil, "", err
		}
		d, taken, err := r.find(dir, name)
		switch isLast := n == len(names)-1; {
		case err != nil:
			return nil, "", err
		case isLast && taken:
			return nil, "", r.fail(ashlar.Exist, to)
		case isLast:
			last = name
		case !taken:
			return nil, "", r.fail(ashlar.NotExist, path.Dir(to))
		case d.Type != ashlar.TypeDir:
			return nil, "", r.fail(ashlar.NotDir, path.Dir(to))
		default:
			if dir, err = r.child(&d); err != nil {
				return nil, "", err
			}
		}
	}
	return dir, last, nil
}

// restore gives an entry its name back.
func (r *restorer) restore(e *trashEntry, i *Inode) (wire.TrashResult, error) {
	dir, err := r.directoryFor(e.Parent)
	if err != nil {
		return 0, err
	} else if dir == nil {
		return r.restoreUnmapped(e, i)
	}
	d, taken, err := r.find(dir, e.Name)
	switch {
	case err != nil:
		return 0, err
	case !taken && i.Attr.Nlink < ashlar.LinkMax:
		r.link(e, i, dir, e.Name)
	case d.Inode == e.Inode: // another hard link has the name
		r.trash().dropEntry(r.id, e.id)
	case r.mayMerge(i, d):
		return wire.TrashMerged, nil
	default:
		return r.restoreObject(e, i, dir, e.Name, nil)
	}
	return wire.TrashDone, nil
}

// restoreUnmapped is for an entry whose directory cannot return, for example because the object "p" has the name
// of the directory of "p/q".
func (r *restorer) restoreUnmapped(e *trashEntry, i *Inode) (wire.TrashResult, error) {
	var deleted []*Inode
	name, dir := e.Name, r.inodeIfAny(e.Parent)
	for dir != nil && dir.Attr.Nlink == 0 {
		parent := r.trash().lastEntry(dir)
		if parent == nil || len(name) > wire.KeyMax {
			return wire.TrashTaken, nil
		}
		deleted, name, dir = slices.Insert(deleted, 0, dir), parent.Name+"/"+name, r.inodeIfAny(parent.Parent)
	}
	return r.restoreObject(e, i, dir, name, deleted)
}

// restoreObject returns a file to its key, if it was an object. name is its path from a live directory.
func (r *restorer) restoreObject(e *trashEntry, i, dir *Inode, name string, deleted []*Inode) (wire.TrashResult, error) {
	if dir == nil || i.Attr.Type != ashlar.TypeFile || i.Xattrs == 0 {
		return wire.TrashTaken, nil
	}
	root, prefix := r.snapshots().keyAt(dir, 0)
	return r.restoreKey(e, i, root, prefix+name, deleted)
}

// mayMerge reports whether the entries of a deleted inode may return into the directory that now has its
// name. They must not if that lets more users reach them.
func (r *restorer) mayMerge(deleted *Inode, d Dentry) bool {
	if d.Type != ashlar.TypeDir || deleted.Attr.Type != ashlar.TypeDir || ashlar.PartitionOf(d.Inode) != ashlar.PartitionOf(deleted.Attr.Inode) {
		return false
	}
	live := r.inodeIfAny(d.Inode)
	return live != nil && r.permissionsOf(deleted).protectedBy(r.permissionsOf(live)) && r.permissionsOverS3(deleted).protectedBy(r.permissionsOverS3(live))
}

// directoryFor returns the live directory that receives the entries of a directory. It restores a
// deleted directory, unless another one has its path. It returns nil if that path cannot take the entries.
func (r *restorer) directoryFor(ino ashlar.Inode) (*Inode, error) {
	dir := r.inodeIfAny(ino)
	if dir != nil && dir.Attr.Nlink > 0 {
		return dir, nil
	}
	var e *trashEntry
	if dir != nil {
		e = r.trash().lastEntry(dir)
	}
	if e == nil {
		root, err := r.inode(r.vol.Root)
		if err != nil {
			return nil, err
		}
		return r.addUnique(root, r.vol, lostAndFound, ashlar.TypeDir, 0)
	}
	parent, err := r.directoryFor(e.Parent)
	if parent == nil {
		return nil, err
	}
	switch d, taken, err := r.find(parent, e.Name); {
	case err != nil || taken && !r.mayMerge(dir, d):
		return nil, err
	case taken:
		return r.child(&d)
	}
	r.link(e, dir, parent, e.Name)
	return dir, nil
}

// takeOut removes an entry. If its inode has no name, takeOut counts it towards the quota of dir.
func (r *restorer) takeOut(e *trashEntry, i, dir *Inode) {
	r.in(dir)
	r.trashWork.bytes += trashEntryBytes + 2*len(e.Name) + variableBytes(i)
	r.trash().dropEntry(r.id, e.id)
	m, ok := r.trash().markOf(e.Inode)
	if !ok {
		r.summaries().dropSummary(i)
		return
	}
	if !r.trash().unmarkTrashed(i, m) {
		r.tx.Delete(key.Orphan(e.Inode))
		r.countGone(i)
		if h := r.holdOf(i); h.Frozen {
			h.Frozen, i.Attr.Flags = false, i.Attr.Flags&^ashlar.WriteOnce
			r.setHold(i, h)
		}
	}
	i.Attr.Project = dir.Attr.Project
	r.count(i, 1)
}

// link gives the inode of an entry a free name.
func (r *restorer) link(e *trashEntry, i, dir *Inode, name string) {
	r.takeOut(e, i, dir)
	// Entries return in the reverse order of their deletion, so a directory gets its old time back.
	unchanged := dir.Attr.Inode == e.Parent && name == e.Name && dir.Attr.Mtime == e.MtimeAfter
	r.attach(i, dir.Attr.Inode, r.addName(dir, name, i), i.Attr.Nlink == 0)
	if unchanged {
		dir.Attr.Mtime = e.MtimeBefore
	}
	if i.Attr.Nlink++; i.Attr.Type == ashlar.TypeDir {
		i.Attr.Nlink = 2
		i.Attr.Gen++ // a kernel that still holds the directory has marked it as permanently removed
		r.trash().restoreQuota(e, i)
	}
	r.stamp(i)
	r.put(i)
	r.put(dir)
}

// restoreQuota gives an empty directory its limits back, unless quotas would be nested too deeply.
func (o trashOp) restoreQuota(e *trashEntry, dir *Inode) {
	if e.BytesLimit|e.InodesLimit == 0 {
		return
	}
	switch a, err := o.quota().newProject(dir); {
	case err == nil:
		a.BytesLimit, a.InodesLimit = e.BytesLimit, e.InodesLimit
	case ashlar.KindOf(err) == ashlar.Corrupt:
		o.damage = err
	}
}
