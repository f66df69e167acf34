package snapshot

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
)

// versionGap separates the version of a deleted file that returns from all versions that it has had.
const versionGap = 1 << 32

// restoreInode gives the live volume an inode of a snapshot. Its ctime rises, and usually its version, so
// that every cache notices the change.
func (o rollbackOp) restoreInode(past namespace.PastInode) error {
	ino := past.Attr.Inode
	now, err := o.ns.Snapshots().InodeAt(ino, 0)
	if err != nil || now.Inode != nil && now.Data == past.Data && past.Xattrs == 0 && namespace.SameInSnapshots(now.Inode, past.Inode) {
		return err
	}
	live, err := namespace.LoadInode(o.ns.Tx, ino)
	if err != nil {
		return err
	}
	i, unchanged := *past.Inode, o.leavesData(now, past)
	if unchanged {
		i.Object, i.LayerChanging = live.Object, live.LayerChanging
	} else if i.Attr.Type == ashlar.TypeFile {
		if err := o.ns.Snapshots().RestoreData(&i, past, live); err != nil {
			return err
		}
	}
	o.ns.UseVolumeOf(&i)
	var deletion *namespace.TrashEntry // has the quota of a deleted directory
	if live != nil && live.Attr.Type == ashlar.TypeDir && live.Attr.Nlink == 0 && !o.ns.HasQuota(live) {
		deletion = o.ns.Trash().LastEntry(live)
	}
	if live == nil {
		i.Attr.Version += versionGap
		o.ns.Tx.Delete(key.LeftXattrs(ino))
	} else {
		replaceLive(o.ns, &i, live)
	}
	if o.Buckets {
		o.buckets.RestoreProtection(&i)
	}
	o.ns.Count(&i, 1)
	if !unchanged {
		i.Attr.Version++
	}
	o.ns.Stamp(&i)
	if i.Attr.Type == ashlar.TypeDir {
		i.Attr.Gen = restoredGeneration(live, o.ns.Env.Now)
		if state := o.ns.Snapshots().State(i.Volume); state.Dir == ino {
			i.Entries += uint64(state.Entries)
			i.Attr.Nlink += state.Subdirs
		}
		o.ns.MarkForRecount(&i) // its entries may have come from under another quota
		o.ns.Summaries().EndSummarized(ino)
	}
	if deletion != nil {
		o.ns.RestoreQuota(deletion, &i)
	}
	o.ns.Put(&i)
	return renewLayer(o.ns, &i, live)
}

// restoredGeneration returns the generation of a directory after a rollback. A deleted directory needs a
// new one, because a kernel that still holds it has marked it as permanently removed. Its last generation
// may no longer be recorded, so the new one is the time in microseconds.
func restoredGeneration(live *namespace.Inode, now int64) uint32 {
	if live != nil && live.Attr.Nlink > 0 {
		return live.Attr.Gen
	}
	return uint32(now / 1000)
}

// leavesData reports whether a file in a volume with buckets keeps its layer and its version, so that later
// rollbacks can tell that it is unchanged. Locking a file gives it a new layer with the same bytes.
func (o rollbackOp) leavesData(now, past namespace.PastInode) bool {
	return o.Buckets && past.Attr.Type == ashlar.TypeFile && namespace.SameContent(now, past) && now.Attr.Mtime == past.Attr.Mtime &&
		(now.Data == past.Data || o.buckets.IsLocked(past.Attr.Inode))
}

// replaceLive carries the fields that snapshots do not keep over to a restored inode, and stops counting the old one.
func replaceLive(o *namespace.Op, i, live *namespace.Inode) {
	a, uncounted := &i.Attr, o.Trash().Remove(live)
	a.Version, a.Ctime = max(a.Version, live.Attr.Version), max(a.Ctime, live.Attr.Ctime)
	a.Flags |= live.Attr.Flags & namespace.LiveFlags
	i.NextCookie = max(i.NextCookie, live.NextCookie)
	if live.Attr.Nlink == 0 {
		o.Tx.Delete(key.Orphan(a.Inode))
	}
	a.Project = live.Attr.Project
	if !uncounted {
		o.Count(live, -1)
	}
}

// renewLayer begins a freeze if an open file has got an older layer. A client that has the file open
// accepts only a layer with a higher number.
func renewLayer(o *namespace.Op, i, old *namespace.Inode) error {
	if old == nil || i.Attr.Type != ashlar.TypeFile || i.Object.Layer >= old.Object.Layer || !o.Env.Opens.IsOpen(i.Attr.Inode) {
		return nil
	}
	_, err := namespace.BeginFreeze(o.Tx, i)
	return err
}
