package bucket

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file returns single objects to a bucket, from a snapshot or from the trash.

// bucketOf opens the bucket whose directory is root, or returns nil. The caller calls store.
func bucketOf(o *namespace.Op, root ashlar.Inode) (*bucketOp, error) {
	if root == 0 {
		return nil, o.Damage
	}
	b := &bucketOp{ns: o}
	err := scanBuckets(o.Tx, "", func(name string, found *Bucket) bool {
		if found.Root == root {
			b.Bucket, b.name = *found, name
		}
		return b.name == ""
	})
	if err != nil || b.name == "" {
		return nil, err
	}
	if b.root, err = o.Inode(root); err != nil {
		return nil, err
	}
	o.UseVolumeOf(b.root)
	return b, nil
}

// store writes the record of the bucket.
func (b *bucketOp) store() { key.Store(b.ns.Tx, key.Bucket(b.name), &b.Bucket) }

// hasBuckets reports whether a volume has a bucket.
func hasBuckets(tx key.Tx, volume ashlar.VolumeID) (found bool, err error) {
	err = scanBuckets(tx, "", func(_ string, b *Bucket) bool {
		found = b.Volume == volume
		return !found
	})
	return found, err
}

// restoreObject evaluates wire.RestoreObject.
func restoreObject(o *namespace.Op, m *wire.RestoreObject) (wire.Message, error) {
	o.Name = "restore object"
	i, err := o.Inode(m.Target)
	if err != nil {
		return nil, err
	}
	o.UseVolumeOf(i)
	if err := o.CheckUnlocked(i); err != nil {
		return nil, err
	}
	if err := copyMetadata(o, m.Source, i); err != nil {
		return nil, err
	}
	o.Log(o.Name).Inode(m.Target)
	if m.Name == "" || i.Attr.Type != ashlar.TypeFile {
		(*discarded)(o.Env.Discarded).addInode(m.Target) // it has its final name, so other clients can change it
		return &wire.BoolReply{}, nil
	}
	placed, err := replaceObject(o, m, i)
	return &wire.BoolReply{Yes: placed}, err
}

// copyMetadata gives the copy of an object the metadata that the object has in a snapshot, and a new version ID.
func copyMetadata(o *namespace.Op, source ashlar.Inode, i *namespace.Inode) error {
	past, snapshot, err := pastObject(o, source)
	if err != nil {
		return err
	}
	s := objectAt(o, past, snapshot)
	if s == nil || past.Volume != i.Volume || past.Attr.Type != i.Attr.Type || !o.Owns(i) {
		return o.Damage
	}
	visible, err := o.Inode(source)
	if err == nil {
		err = o.CheckAccess(visible, namespace.MayRead)
	}
	if err != nil {
		return err
	}
	isOriginal := key.Live(source) == i.Attr.Inode
	if isOriginal && i.Attr.Type == ashlar.TypeFile && !keepsContent(o, i.Attr.Inode, snapshot) {
		return cmp.Or(o.Damage, o.Reject(ashlar.Invalid, "the file has changed since the snapshot, so it cannot get its old ETag and version ID; restore a copy of it"))
	}
	if s.Record.Version != wire.NullVersion && !isOriginal { // the original may still have the ID
		root, _ := KeyAt(o, i, 0)
		b, err := bucketOf(o, root)
		if s.Record.Version = wire.NullVersion; b != nil && b.Settings.Versioning == wire.VersioningEnabled {
			s.Record.Version, err = b.newVersionID("")
		}
		if err != nil {
			return err
		}
	}
	var parts namespace.Xattr
	if s.describes(i) && o.Snapshots().LoadAt(key.Xattr(past.Attr.Inode, partTableXattr), snapshot, &parts) {
		o.ReplaceXattr(i, partTableXattr, parts.Value)
	}
	applySaved(o, i, s)
	o.Stamp(i)
	o.Put(i)
	return nil
}

// replaceObject makes a file with a temporary name the newest version of a key. It reports false, and
// changes nothing, if a rename has the same effect.
func replaceObject(o *namespace.Op, m *wire.RestoreObject, i *namespace.Inode) (bool, error) {
	dir, err := o.Directory(m.Dir)
	if err != nil {
		return false, err
	}
	root, prefix := KeyAt(o, dir, 0)
	b, err := bucketOf(o, root)
	if b == nil || !isKey(prefix+m.Name) {
		return false, err
	}
	if o.By != nil && !isFileName(m.Name) {
		return false, o.Reject(ashlar.Permission, "only an administrator can restore an object whose key is not a path")
	}
	s, _, err := b.openKey(prefix + m.Name)
	if err != nil || s.foreign || s.file != nil && (s.file.Attr.Inode == m.Target || !b.versioned() && isFileName(m.Name) && s.unmapped == nil) {
		return false, err
	}
	if err := b.dropTemporaryName(dir, m.Temp, i); err != nil {
		return false, err
	}
	s, current, err := b.openKey(s.key) // its directories have changed
	if err == nil {
		err = b.ns.CheckCreate(s.dir())
	}
	if err != nil {
		return false, err
	}
	r, _, err := loadRecord(o, i)
	if err != nil {
		return false, err
	}
	b.discarded().creates(s)
	b.ns.Trash().MarkReplaced()
	if r.Version, err = b.supersede(s, current); err != nil {
		return false, err
	}
	if err := b.fit(s, i.Attr.Size, false); err != nil {
		return false, err
	}
	startHistory(b.ns, i, b.Root, s.key)
	if err := b.place(s, i, &r); err != nil {
		return false, err
	}
	b.ns.Release(i) // a folder object needs no file
	b.store()
	return true, nil
}

// dropTemporaryName takes a name from a file that is about to get another one. The caller writes the file.
func (b *bucketOp) dropTemporaryName(dir *namespace.Inode, name string, i *namespace.Inode) error {
	d, ok, err := b.ns.Find(dir, name)
	if err != nil || !ok || d.Inode != i.Attr.Inode {
		return cmp.Or(err, b.ns.Fail(ashlar.NotExist, name))
	}
	if err := b.ns.CheckDelete(dir, i); err != nil {
		return err
	}
	b.ns.DropLink(dir, name, d, i)
	if b.ns.Put(dir); dir.Attr.Inode == b.Root {
		b.root = dir
	}
	return nil
}

// yieldsTo reports whether a current object is older than a version, and can become an old version without a copy.
func (b *bucketOp) yieldsTo(v *version, i *namespace.Inode, r *objectRecord) bool {
	older := v.id < r.Version
	if !isOrdered(v.id) || !isOrdered(r.Version) {
		order := cmp.Or(cmp.Compare(v.record.Arrived, r.Arrived), cmp.Compare(positionOf(v.id, v.inode), positionOf(r.Version, i)))
		older = order < 0 && v.record.Inode == v.inode.Attr.Inode
	}
	return older && v.id == v.record.Version && (v.at != atPath || v.inode.Attr.Nlink == 1)
}

// positionOf returns the position of a version that returns to the index. IDs and inode numbers come from the
// same counter as positions, so it lies between the versions that were written before and after it.
func positionOf(id wire.VersionID, i *namespace.Inode) uint64 {
	if !isOrdered(id) {
		return uint64(i.Attr.Inode)
	}
	return uint64(id)
}

// restoreCurrent makes a file the current object of a slot. older, unless nil, becomes an old version.
func (b *bucketOp) restoreCurrent(s *slot, older *version, i *namespace.Inode, r *objectRecord) error {
	if older != nil {
		older.position = positionOf(older.id, older.inode)
		if err := b.retire(s, older); err != nil {
			return err
		}
	}
	if err := b.fitReturning(s, i, positionOf(r.Version, i)); err != nil {
		return err
	}
	if err := b.place(s, i, r); err != nil {
		return err
	}
	if i.Attr.Nlink == 0 { // a folder object needs no file
		b.ns.Release(i)
	}
	return nil
}

// trashFolder puts the metadata of a folder object that is about to be deleted into the trash.
func (b *bucketOp) trashFolder(s *slot, v *version) error {
	if v.record.Inode != v.inode.Attr.Inode || !b.ns.Trash().Admits(v.inode) {
		return nil
	}
	defer func(done bool) { b.ns.IgnoreQuotas = done }(b.ns.IgnoreQuotas)
	b.ns.IgnoreQuotas = true // the trash counts towards no quota
	file := *v
	i, err := b.folderFile(&file)
	if err != nil {
		return err
	}
	b.ns.Trash().AddObject(b.Root, s.key, i)
	b.ns.Release(i)
	return nil
}

// Undelete returns a file from the trash to a key of the bucket at root. If the key is free, the file becomes
// its current object. Otherwise a version takes its place in the order of version IDs. deleted has the
// directories of its path that stay in the trash, and that keep protecting it.
// Before it changes anything, it calls TakeOut with the directory whose quota the file counts towards. It reports
// false if the file cannot return.
func Undelete(o *namespace.Op, e *namespace.TrashEntry, i *namespace.Inode, root ashlar.Inode, name string, deleted []*namespace.Inode, takeOut func(dir *namespace.Inode)) (bool, error) {
	b, err := bucketOf(o, root)
	if b == nil || !isKey(name) {
		return false, err
	}
	s, current, err := b.openKey(name)
	if err != nil || s.foreign {
		return false, err
	}
	record, own, err := loadRecord(o, i)
	if err != nil {
		return false, err
	}
	latest := latestOf(current)
	if latest != nil && latest.at == inFolder && latest.record.Inode != latest.inode.Attr.Inode { // an empty directory, which S3 has not written
		latest = nil
	}
	switch {
	case latest == nil && !e.IsKey && (s.mappable || !own || i.Attr.Nlink > 0):
		return false, nil
	case latest != nil && (!own || !b.versioned() || i.Attr.Nlink > 0 || len(current) > 1 || record.Version == latest.id || b.hasOldVersion(name, record.Version)):
		return false, nil
	}
	takeOut(s.dir())
	if !e.IsKey {
		b.storeOrigin(&slot{names: s.names, dirs: slices.Concat(s.dirs, deleted)}, i)
	}
	if latest != nil && !b.yieldsTo(latest, i, &record) {
		b.addOldFile(name, positionOf(record.Version, i), &oldVersion{ID: record.Version, Time: o.Env.Now}, i, &record)
		b.ns.Put(i)
	} else if err := b.restoreCurrent(s, latest, i, &record); err != nil {
		return false, err
	}
	b.store()
	return true, nil
}
