package namespace

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file returns single objects to a bucket, from a snapshot or from the trash.

// bucketOf opens the bucket whose directory is root, or returns nil. The caller calls store.
func (o *op) bucketOf(root ashlar.Inode) (*bucketOp, error) {
	if root == 0 {
		return nil, o.damage
	}
	b := &bucketOp{op: o}
	err := scanBuckets(o.tx, "", func(name string, found *Bucket) bool {
		if found.Root == root {
			b.Bucket, b.bucketName = *found, name
		}
		return b.bucketName == ""
	})
	if err != nil || b.bucketName == "" {
		return nil, err
	}
	if b.root, err = o.inode(root); err != nil {
		return nil, err
	}
	o.in(b.root)
	return b, nil
}

// store writes the record of the bucket.
func (b *bucketOp) store() { key.Store(b.tx, key.Bucket(b.bucketName), &b.Bucket) }

// hasBuckets reports whether a volume has a bucket.
func hasBuckets(tx key.Tx, volume ashlar.VolumeID) (found bool, err error) {
	err = scanBuckets(tx, "", func(_ string, b *Bucket) bool {
		found = b.Volume == volume
		return !found
	})
	return found, err
}

// restoreObject evaluates wire.RestoreObject.
func (o bucketsOp) restoreObject(m *wire.RestoreObject) (wire.Message, error) {
	o.name = "restore object"
	i, err := o.inode(m.Target)
	if err != nil {
		return nil, err
	}
	o.in(i)
	if err := o.checkUnlocked(i); err != nil {
		return nil, err
	}
	if err := o.copyMetadata(m.Source, i); err != nil {
		return nil, err
	}
	o.say(o.name).sayInode(m.Target)
	if m.Name == "" || i.Attr.Type != ashlar.TypeFile {
		o.env.Discarded.addInode(m.Target) // it has its final name, so other clients can change it
		return &wire.BoolReply{}, nil
	}
	placed, err := o.replaceObject(m, i)
	return &wire.BoolReply{Yes: placed}, err
}

// copyMetadata gives the copy of an object the metadata that the object has in a snapshot, and a new version ID.
func (o bucketsOp) copyMetadata(source ashlar.Inode, i *Inode) error {
	past, snapshot, err := o.snapshots().pastObject(source)
	if err != nil {
		return err
	}
	s := o.snapshots().objectAt(past, snapshot)
	if s == nil || past.Volume != i.Volume || past.Attr.Type != i.Attr.Type || !o.owns(i) {
		return o.damage
	}
	visible, err := o.inode(source)
	if err == nil {
		err = o.may(visible, mayRead)
	}
	if err != nil {
		return err
	}
	isOriginal := key.Live(source) == i.Attr.Inode
	if isOriginal && i.Attr.Type == ashlar.TypeFile && !o.snapshots().keepsContent(i.Attr.Inode, snapshot) {
		return cmp.Or(o.damage, o.reject(ashlar.Invalid, "the file has changed since the snapshot, so it cannot get its old ETag and version ID; restore a copy of it"))
	}
	if s.Record.Version != wire.NullVersion && !isOriginal { // the original may still have the ID
		root, _ := o.snapshots().keyAt(i, 0)
		b, err := o.bucketOf(root)
		if s.Record.Version = wire.NullVersion; b != nil && b.Settings.Versioning == wire.VersioningEnabled {
			s.Record.Version, err = b.newVersionID("")
		}
		if err != nil {
			return err
		}
	}
	var parts Xattr
	if s.describes(i) && o.snapshots().loadAt(key.Xattr(past.Attr.Inode, partTableXattr), snapshot, &parts) {
		o.replaceXattr(i, partTableXattr, parts.Value)
	}
	o.applySaved(i, s)
	o.stamp(i)
	o.put(i)
	return nil
}

// replaceObject makes a file with a temporary name the newest version of a key. It reports false, and
// changes nothing, if a rename has the same effect.
func (o bucketsOp) replaceObject(m *wire.RestoreObject, i *Inode) (bool, error) {
	dir, err := o.directory(m.Dir)
	if err != nil {
		return false, err
	}
	root, prefix := o.snapshots().keyAt(dir, 0)
	b, err := o.bucketOf(root)
	if b == nil || !isKey(prefix+m.Name) {
		return false, err
	}
	if o.by != nil && !isFileName(m.Name) {
		return false, o.reject(ashlar.Permission, "only an administrator can restore an object whose key is not a path")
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
		err = b.mayCreate(s.dir())
	}
	if err != nil {
		return false, err
	}
	r, _, err := o.loadRecord(i)
	if err != nil {
		return false, err
	}
	b.env.Discarded.creates(s)
	b.trashWork.replacing = true
	if r.Version, err = b.supersede(s, current); err != nil {
		return false, err
	}
	if err := b.fit(s, i.Attr.Size, false); err != nil {
		return false, err
	}
	b.startHistory(i, b.Root, s.key)
	if err := b.place(s, i, &r); err != nil {
		return false, err
	}
	b.release(i) // a folder object needs no file
	b.store()
	return true, nil
}

// dropTemporaryName takes a name from a file that is about to get another one. The caller writes the file.
func (b *bucketOp) dropTemporaryName(dir *Inode, name string, i *Inode) error {
	d, ok, err := b.find(dir, name)
	if err != nil || !ok || d.Inode != i.Attr.Inode {
		return cmp.Or(err, b.fail(ashlar.NotExist, name))
	}
	if err := b.mayDelete(dir, i); err != nil {
		return err
	}
	b.summaries().dropSummary(i)
	b.dropName(dir, name, d)
	b.detach(i, dir.Attr.Inode, d.Cookie)
	i.Attr.Nlink--
	if b.put(dir); dir.Attr.Inode == b.Root {
		b.root = dir
	}
	return nil
}

// restoreKey returns a file from the trash to a key of the bucket at root. If the key is free, the file becomes
// its current object. Otherwise a version takes its place in the order of version IDs. deleted has the
// directories of its path that stay in the trash, and that keep protecting it.
func (r *restorer) restoreKey(e *trashEntry, i *Inode, root ashlar.Inode, name string, deleted []*Inode) (wire.TrashResult, error) {
	b, err := r.bucketOf(root)
	if b == nil || !isKey(name) {
		return wire.TrashTaken, err
	}
	s, current, err := b.openKey(name)
	if err != nil || s.foreign {
		return wire.TrashTaken, err
	}
	record, own, err := r.buckets().loadRecord(i)
	if err != nil {
		return 0, err
	}
	latest := latestOf(current)
	if latest != nil && latest.at == inFolder && latest.record.Inode != latest.inode.Attr.Inode { // an empty directory, which S3 has not written
		latest = nil
	}
	switch {
	case latest == nil && !e.IsKey && (s.mappable || !own || i.Attr.Nlink > 0):
		return wire.TrashTaken, nil
	case latest != nil && (!own || !b.versioned() || i.Attr.Nlink > 0 || len(current) > 1 || record.Version == latest.id || b.hasOldVersion(name, record.Version)):
		return wire.TrashTaken, nil
	}
	r.takeOut(e, i, s.dir())
	if !e.IsKey {
		b.storeOrigin(&slot{names: s.names, dirs: slices.Concat(s.dirs, deleted)}, i)
	}
	r.trashWork.bytes += 2 * (trashEntryBytes + 6*len(name))
	if latest != nil && !b.yieldsTo(latest, i, &record) {
		b.addOldFile(name, positionOf(record.Version, i), &oldVersion{ID: record.Version, Time: r.env.Now}, i, &record)
		b.put(i)
	} else if err := b.restoreCurrent(s, latest, i, &record); err != nil {
		return 0, err
	}
	b.store()
	return wire.TrashDone, nil
}

// yieldsTo reports whether a current object is older than a version, and can become an old version without a copy.
func (b *bucketOp) yieldsTo(v *version, i *Inode, r *objectRecord) bool {
	older := v.id < r.Version
	if !isOrdered(v.id) || !isOrdered(r.Version) {
		order := cmp.Or(cmp.Compare(v.record.Arrived, r.Arrived), cmp.Compare(positionOf(v.id, v.inode), positionOf(r.Version, i)))
		older = order < 0 && v.record.Inode == v.inode.Attr.Inode
	}
	return older && v.id == v.record.Version && (v.at != atPath || v.inode.Attr.Nlink == 1)
}

// positionOf returns the position of a version that returns to the index. IDs and inode numbers come from the
// same counter as positions, so it lies between the versions that were written before and after it.
func positionOf(id wire.VersionID, i *Inode) uint64 {
	if !isOrdered(id) {
		return uint64(i.Attr.Inode)
	}
	return uint64(id)
}

// restoreCurrent makes a file the current object of a slot. older, unless nil, becomes an old version.
func (b *bucketOp) restoreCurrent(s *slot, older *version, i *Inode, r *objectRecord) error {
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
		b.release(i)
	}
	return nil
}

// trashFolder puts the metadata of a folder object that is about to be deleted into the trash.
func (b *bucketOp) trashFolder(s *slot, v *version) error {
	if v.record.Inode != v.inode.Attr.Inode || !b.trash().admits(v.inode) {
		return nil
	}
	defer func(done bool) { b.done = done }(b.done)
	b.done = true // the trash counts towards no quota
	file := *v
	i, err := b.folderFile(&file)
	if err != nil {
		return err
	}
	b.trashKey(s.key, i)
	b.release(i)
	return nil
}
