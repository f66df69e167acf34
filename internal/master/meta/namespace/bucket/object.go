package bucket

import (
	"cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// openKey returns the slot of a key and its current objects.
func (b *bucketOp) openKey(name string) (*slot, []*version, error) {
	s, err := b.resolve(name)
	if err != nil {
		return nil, nil, err
	}
	current, err := b.current(s)
	return s, current, err
}

// openVersion returns a version that must exist.
func (b *bucketOp) openVersion(name string, id wire.VersionID) (*slot, *version, error) {
	s, current, err := b.openKey(name)
	if err != nil {
		return nil, nil, err
	}
	v, err := b.findVersion(s, current, id)
	switch {
	case err != nil || v != nil:
		return s, v, cmp.Or(err, b.checkVersion(s, v, 0))
	case id == wire.LatestVersion:
		return nil, nil, b.ns.Fail(ashlar.NotExist, wire.SubjectKey)
	}
	return nil, nil, b.ns.Fail(ashlar.NotExist, wire.SubjectVersion)
}

// getObject evaluates wire.GetObject.
func (b *bucketOp) getObject(m *wire.GetObject) (*wire.BucketObject, error) {
	s, v, err := b.openVersion(m.Key, m.Version)
	if err != nil {
		return nil, err
	}
	out := b.describe(m.Key, v)
	i := v.inode
	if i == nil || v.at == inFolder {
		return &out, nil
	}
	if err := b.ns.CheckAccess(i, namespace.MayRead); err != nil {
		return nil, err
	}
	if v.at == inVersions {
		if err := b.checkLaterFiles(s, v); err != nil {
			return nil, err
		}
	}
	out.Inode, out.Content, out.Data = i.Attr.Inode, i.Attr.Version, i.Object
	if m.PartTable && out.Info.Parts > 0 {
		x, _, err := b.ns.FindXattr(i, partTableXattr)
		if err != nil {
			return nil, err
		}
		if len(x.Value) <= wire.PartTableMax {
			out.PartTable = x.Value
		}
	}
	return &out, nil
}

// checkCondition tests a precondition against a version, which is nil if there is none.
func (b *bucketOp) checkCondition(c *wire.Condition, v *version) error {
	exists := v != nil && v.inode != nil
	switch {
	case !exists && (c.ETag != "" || c.Modified != 0):
		return b.ns.Fail(ashlar.NotExist, wire.SubjectKey)
	case !exists:
	case c.Absent, c.ETag != "" && c.ETag != "*" && c.ETag != v.record.Info.ETag, c.Modified != 0 && c.Modified != v.record.Modified:
		return b.ns.Reject(ashlar.Conflict, "the existing object does not meet the request's condition, such as If-Match or If-None-Match")
	}
	return nil
}

func latestOf(current []*version) *version {
	if len(current) == 0 {
		return nil
	}
	return current[0]
}

// putObject evaluates wire.PutObject.
func (b *bucketOp) putObject(m *wire.PutObject) (*wire.BucketObject, error) {
	s, current, err := b.openKey(m.Key)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(b.checkOwnKey(s), b.ns.CheckCreate(s.dir())); err != nil {
		return nil, err
	}
	inherited, err := b.inheritanceOf(m, s, current)
	if err != nil {
		return nil, err
	}
	if m.Info.Upload != 0 {
		err = cmp.Or(b.checkPeriod(m.Lock), b.completeUpload(m)) // the rest of the lock was checked when the upload began
	} else {
		err = b.checkNewLock(m.Lock)
	}
	if err != nil {
		return nil, err
	}
	if err := b.checkCondition(&m.If, latestOf(current)); err != nil {
		return nil, err
	}
	if err := b.trimStaged(m); err != nil {
		return nil, err
	}
	b.discarded().creates(s)
	b.ns.Trash().MarkReplaced()
	id, err := b.supersede(s, current) // first, so that the quota counts only the difference
	if err != nil {
		return nil, err
	}
	lock := b.newLock(m.Lock)
	if err := b.fit(s, m.Size, protects(lock)); err != nil {
		return nil, err
	}
	i, err := b.adopt(m, s.dir(), inherited)
	if err != nil {
		return nil, err
	}
	if lock != (wire.ObjectLock{}) {
		b.storeLock(i, namespace.Protection{Lock: lock, Deadline: b.deadline(lock)})
	}
	b.ns.ReplaceXattr(i, partTableXattr, m.PartTable)
	if b.Versions > 0 {
		startHistory(b.ns, i, b.Root, s.key)
	}
	v := &version{id: id, inode: i, latest: true, record: objectRecord{Version: id, Modified: i.Attr.Mtime, Info: m.Info}}
	if err := b.place(s, i, &v.record); err != nil {
		return nil, err
	}
	out := b.describe(m.Key, v)
	out.Info.Headers, out.Info.Tags = nil, nil
	if i.Attr.Nlink == 0 {
		b.ns.Release(i)
	}
	if !s.mappable && len(current) > 0 {
		if err := b.tidyPath(s); err != nil {
			return nil, err
		}
	}
	b.logKey(m.Key).Text("inode").Inode(i.Attr.Inode)
	return &out, nil
}

func (b *bucketOp) logKey(name string) *namespace.LogLine {
	return b.ns.Log(b.ns.Name).Name(b.Root, name)
}

// trimStaged truncates a staged clone that is longer than its object. This comes before the freeze that
// supersede may need: a finished truncation remains if the operation has to wait again, but a freeze does not.
func (b *bucketOp) trimStaged(m *wire.PutObject) error {
	if m.Info.Upload == 0 || m.Inode == 0 {
		return nil
	}
	i, err := b.staged(m.Inode)
	if err != nil || i.Attr.Size <= m.Size {
		return err
	}
	if err := b.ns.Resize(i, m.Size); err != nil {
		return err
	}
	b.ns.Put(i)
	return nil
}

// adopt returns the file of a new object, with the size and the permissions that it has in dir.
func (b *bucketOp) adopt(m *wire.PutObject, dir *namespace.Inode, inherited inheritance) (i *namespace.Inode, err error) {
	switch {
	case m.Inode != 0:
		i, err = b.takeStaged(m.Inode)
	case m.Size == 0:
		i, err = b.ns.NewUnnamedFile(dir, dir)
	default:
		err = b.ns.Reject(ashlar.Invalid, "the request gives a nonzero object size, but names no file with the uploaded data; this is a bug in the client")
	}
	if err != nil {
		return nil, err
	}
	if err := b.ns.CheckSize(i, m.Size); err != nil {
		return nil, err
	}
	if err := b.ns.ChargeTo(i, dir); err != nil {
		return nil, err
	}
	if err := b.inherit(i, dir, inherited); err != nil {
		return nil, err
	}
	if err := b.ns.Resize(i, m.Size); err != nil {
		return nil, err
	}
	a := &i.Attr
	a.Flags &^= ashlar.WriteOnce
	a.Atime, a.Btime = a.Mtime, a.Mtime
	return i, nil
}

// deleteObject evaluates wire.DeleteObject.
func (b *bucketOp) deleteObject(m *wire.DeleteObject) (*wire.BucketObject, error) {
	s, current, err := b.openKey(m.Key)
	if err != nil {
		return nil, err
	}
	if err := b.ns.CheckAccess(s.dir(), namespace.MayWrite); err != nil {
		return nil, err
	}
	b.discarded().deletes(b.Root, m.Key)
	b.ns.IgnoreQuotas = true // no quota refuses a deletion
	out := &wire.BucketObject{Key: m.Key, Version: m.Version, Versioned: b.versioned()}
	if m.Version == wire.LatestVersion {
		err = b.deleteCurrent(s, current, m, out)
	} else {
		err = b.deleteVersion(s, current, m, out)
	}
	if err != nil {
		return nil, err
	}
	b.logKey(m.Key)
	return out, nil
}

// deleteCurrent deletes the current object of a key, or hides it behind a delete marker.
func (b *bucketOp) deleteCurrent(s *slot, current []*version, m *wire.DeleteObject, out *wire.BucketObject) (err error) {
	if err := cmp.Or(b.checkOwnKey(s), b.checkCondition(&m.If, latestOf(current))); err != nil {
		return err
	}
	if out.Version, err = b.supersede(s, current); err != nil {
		return err
	}
	if out.Marker = b.versioned(); out.Marker {
		if err := b.addMarker(s.key, out.Version); err != nil {
			return err
		}
	}
	if len(current) == 0 {
		return nil
	}
	return b.tidyPath(s)
}

// deleteVersion deletes one version permanently.
func (b *bucketOp) deleteVersion(s *slot, current []*version, m *wire.DeleteObject, out *wire.BucketObject) error {
	v, err := b.findVersion(s, current, m.Version)
	if err != nil {
		return err
	}
	if err := cmp.Or(b.checkVersion(s, v, namespace.MayWrite), b.checkCondition(&m.If, v)); err != nil || v == nil {
		return err
	}
	if m.Noncurrent && v.latest || m.OnlyVersion && len(current)+len(b.newestEntries(s.key, 2)) > 1 {
		return b.ns.Reject(ashlar.Conflict, "the request applies only to a noncurrent version or to an object's only version, and this version no longer qualifies")
	}
	if out.Marker = v.inode == nil; out.Marker && v.id == wire.NullVersion { // a later marker has the same ID
		b.discarded().creates(s)
	}
	b.discarded().addVersions(s, v)
	if err := b.eraseVersion(s, v, m.Bypass); err != nil {
		return err
	}
	if v.latest && len(current) <= 1 {
		if err := b.promote(s); err != nil {
			return err
		}
	}
	if v.at == inVersions {
		return nil
	}
	return b.tidyPath(s)
}

// tidyPath removes the directories that existed only for the former current object of a slot. The
// directory of a folder key goes with its last entry, because an empty directory is an object.
func (b *bucketOp) tidyPath(s *slot) error {
	switch {
	case s.folder != nil:
		s.folder.Attr.Flags |= namespace.ImplicitDir
		b.ns.Put(s.folder)
	case s.file == nil:
		return nil
	}
	return b.prune(s)
}

// setObject evaluates wire.SetObject.
func (b *bucketOp) setObject(m *wire.SetObject) (*wire.BucketObject, error) {
	return b.changeVersion(m.Key, m.Version, func(s *slot, v *version) (bool, error) {
		if m.SetRetention || m.SetLegalHold {
			if err := b.changeLock(s, v, m); err != nil {
				return false, err
			}
		}
		if m.SetTags {
			v.record.Info.Tags = m.Tags
		}
		return m.SetTags, nil
	})
}

// setObjectACL evaluates wire.SetObjectACL.
func (b *bucketOp) setObjectACL(m *wire.SetObjectACL) (*wire.BucketObject, error) {
	return b.changeVersion(m.Key, m.Version, func(_ *slot, v *version) (bool, error) {
		if v.record.Info.SetPublic(m.Public); v.record.Info.Public() != m.Public {
			return false, b.ns.Reject(ashlar.Invalid, "the metadata of the object is too large to add an ACL")
		}
		return true, nil
	})
}

// changeVersion calls change for a version, unless it is a delete marker. change reports whether it has
// changed the version's record.
func (b *bucketOp) changeVersion(name string, id wire.VersionID, change func(*slot, *version) (bool, error)) (*wire.BucketObject, error) {
	s, v, err := b.openVersion(name, id)
	if err != nil {
		return nil, err
	}
	if v.inode != nil {
		if err := b.ns.CheckAccess(v.inode, namespace.MayWrite); err != nil {
			return nil, err
		}
		b.discarded().addVersions(s, v)
		changed, err := change(s, v)
		if err != nil {
			return nil, err
		}
		if changed {
			storeRecord(b.ns, v.inode, &v.record)
		}
		b.ns.Stamp(v.inode)
		b.ns.Put(v.inode)
		if v.at == atPath && changed {
			b.storeSummary(s, v.inode, &v.record)
		}
		b.logKey(name)
	}
	out := b.describe(name, v)
	out.Info.Headers, out.Info.Tags = nil, nil
	return &out, nil
}
