package namespace

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

// versionGap separates the version of a deleted file that returns from all versions that it has had.
const versionGap = 1 << 32

// restoreInode gives the live volume an inode of a snapshot. Its ctime rises, and usually its version, so
// that every cache notices the change.
func (o rollbackOp) restoreInode(past pastInode) error {
	ino := past.Attr.Inode
	now, err := o.inodeAt(ino, 0)
	if err != nil || now.Inode != nil && now.data == past.data && past.Xattrs == 0 && sameInSnapshots(now.Inode, past.Inode) {
		return err
	}
	live, err := loadInode(o.tx, ino)
	if err != nil {
		return err
	}
	i, unchanged := *past.Inode, o.leavesData(now, past)
	if unchanged {
		i.Object, i.Cutting = live.Object, live.Cutting
	} else if i.Attr.Type == ashlar.TypeFile {
		if err := o.restoreData(&i, past, live); err != nil {
			return err
		}
	}
	o.in(&i)
	var deletion *trashEntry // has the quota of a deleted directory
	if live != nil && live.Attr.Type == ashlar.TypeDir && live.Attr.Nlink == 0 && o.quota().heads(live) == nil {
		deletion = o.trash().lastEntry(live)
	}
	if live == nil {
		i.Attr.Version += versionGap
		o.tx.Delete(key.LeftXattrs(ino))
	} else {
		o.replaceLive(&i, live)
	}
	if o.Buckets {
		o.restoreHold(&i)
	}
	o.count(&i, 1)
	if !unchanged {
		i.Attr.Version++
	}
	o.stamp(&i)
	if i.Attr.Type == ashlar.TypeDir {
		i.Attr.Gen = restoredGeneration(live, o.env.Now)
		if state := &o.snapshotsOf(i.Volume).state; state.Dir == ino {
			i.Entries += uint64(state.Entries)
			i.Attr.Nlink += state.Subdirs
		}
		o.quota().mark(&i, i.Attr.Project) // its entries may have come from under another quota
		o.summaries().endSummarized(ino)
	}
	if deletion != nil {
		o.trash().restoreQuota(deletion, &i)
	}
	o.put(&i)
	return o.renewLayer(&i, live)
}

// restoredGeneration returns the generation of a directory after a rollback. A deleted directory needs a
// new one, because a kernel that still holds it has marked it as permanently removed. Its last generation
// may no longer be recorded, so the new one is the time in microseconds.
func restoredGeneration(live *Inode, now int64) uint32 {
	if live != nil && live.Attr.Nlink > 0 {
		return live.Attr.Gen
	}
	return uint32(now / 1000)
}

// leavesData reports whether a file in a volume with buckets keeps its layer and its version, so that later
// rollbacks can tell that it is unchanged. Locking a file gives it a new layer with the same bytes.
func (o rollbackOp) leavesData(now, past pastInode) bool {
	return o.Buckets && past.Attr.Type == ashlar.TypeFile && sameContent(now, past) && now.Attr.Mtime == past.Attr.Mtime &&
		(now.data == past.data || o.locks(o.holdAt(past.Attr.Inode, 0)))
}

// replaceLive carries the fields that snapshots do not keep over to a restored inode, and stops counting the old one.
func (o snapshotOp) replaceLive(i, live *Inode) {
	a, uncounted := &i.Attr, o.trash().leaveTrash(live)
	a.Version, a.Ctime = max(a.Version, live.Attr.Version), max(a.Ctime, live.Attr.Ctime)
	a.Flags |= live.Attr.Flags & liveFlags
	i.NextCookie = max(i.NextCookie, live.NextCookie)
	if live.Attr.Nlink == 0 {
		o.tx.Delete(key.Orphan(a.Inode))
	}
	a.Project = live.Attr.Project
	if !uncounted {
		o.count(live, -1)
	}
}

// restoreData gives a restored file its layer. The file then shares the layer with the snapshot.
func (o snapshotOp) restoreData(i *Inode, past pastInode, live *Inode) error {
	var holder *Inode
	if past.data != 0 {
		owner, err := o.dataOwner(past)
		if err != nil {
			return err
		}
		if !IsHolder(owner) {
			i.Object, i.Cutting = owner.Object, owner.Cutting
			return nil
		}
		holder = owner
	}
	if live != nil && live.Cutting || holder != nil && holder.Cutting {
		return errCutPending
	}
	if live != nil {
		if kept, err := o.keepInTrash(live); err != nil {
			return err
		} else if !kept {
			o.discard(live)
		}
	}
	if holder == nil {
		id, err := key.Next(o.tx, key.VolumePartition, key.CounterID)
		i.Object.Layer = ashlar.InPartition[ashlar.LayerID](key.VolumePartition, id)
		return err
	}
	i.Object = holder.Object
	o.tx.Delete(key.Inode(past.data))
	key.StoreNumber(o.tx, key.SharedData(i.Attr.Inode), past.data)
	return o.setHead(i.Object.Layer, i.Attr.Inode)
}

// keepInTrash is called before a rollback replaces the data of a file. If the file is in the trash and no
// snapshot has that data, the data and the trash entry pass to a new inode. It reports whether they did.
func (o snapshotOp) keepInTrash(live *Inode) (bool, error) {
	m, marked := o.trash().markOf(live.Attr.Inode)
	if !marked || !hasData(live) || o.sharesData(live) {
		return false, o.damage
	}
	e := o.trash().entryOf(live.Volume, m.Entry)
	if e == nil {
		return false, o.damage
	}
	id, err := key.Next(o.tx, key.VolumePartition, key.CounterID)
	if err != nil {
		return false, err
	}
	if o.in(live); o.trash().unmarkTrashed(live, m) {
		o.count(live, 1) // it counts like an orphan until it is replaced
	}
	kept := *live
	kept.Attr.Inode, kept.Xattrs = key.Live(ashlar.Inode(id)), 0
	kept.Attr.Flags &^= liveFlags | ashlar.HasACL | ashlar.HasCapability
	o.copySomeXattrs(live, &kept)
	o.count(&kept, 1)
	e.Inode = kept.Attr.Inode
	key.Store(o.tx, key.TrashEntry(live.Volume, e.id), e)
	key.Store(o.tx, key.Trashed(e.Inode), &trashMark{Entry: e.id})
	o.trash().trashOrDestroy(&kept)
	return true, o.setHead(kept.Object.Layer, e.Inode)
}

// copySomeXattrs copies as many extended attributes as a batch can hold. Access control lists sort early.
func (o snapshotOp) copySomeXattrs(from, to *Inode) {
	lo, hi := key.Range64(key.KindXattr, from.Attr.Inode)
	size := 0
	for _, k := range indexed(o.tx, lo, hi, XattrsMax+len(uncountedXattrs)) {
		value, _ := o.tx.Get(k)
		if size += len(k) + len(value); size > 2*batchBytes {
			return
		}
		name := key.VersionedOf(k).Name()
		o.set(key.Xattr(to.Attr.Inode, name), slices.Clone(value))
		to.Xattrs++
		if to.Attr.Flags |= aclFlags[name]; name == capability {
			to.Attr.Flags |= ashlar.HasCapability
		}
	}
}

// renewLayer begins a freeze if an open file has got an older layer. A client that has the file open
// accepts only a layer with a higher number.
func (o snapshotOp) renewLayer(i, old *Inode) error {
	if old == nil || i.Attr.Type != ashlar.TypeFile || i.Object.Layer >= old.Object.Layer || !o.env.Opens.IsOpen(i.Attr.Inode) {
		return nil
	}
	return BeginCut(o.tx, newFreeze(i, i.Object.Gen+1, nil))
}
