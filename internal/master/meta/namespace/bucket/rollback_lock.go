package bucket

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A rollback never removes or unlocks a locked version (I-13). A locked version that the target snapshot
// has keeps its lock. A newer one stays as an old version. CheckRollback refuses every other case.

// retains reports whether a retention period was running when the rollback was requested. All steps
// use that time, so that they agree with each other.
func (o Rollback) retains(h namespace.Protection) bool { return h.RetainedAt(o.Now, o.Uptime) }

func (o Rollback) locks(h namespace.Protection) bool {
	return h.Lock.LegalHold == wire.LegalHoldOn || o.retains(h)
}

// IsLocked reports whether a live file was locked when the rollback was requested.
func (o Rollback) IsLocked(ino ashlar.Inode) bool {
	return o.locks(o.ns.Snapshots().ProtectionAt(ino, 0))
}

// lockedVersion is a locked version in the live volume.
type lockedVersion struct {
	root  ashlar.Inode
	key   string
	id    wire.VersionID
	inode *namespace.Inode
	etag  string
	old   bool
}

// lockedVersionOf returns the locked version that a changed key leads to, or nil. The protection record of a file
// stands for the version at its path.
func (o Rollback) lockedVersionOf(v key.Versioned) *lockedVersion {
	var e wire.BucketEntry
	switch v.Kind() {
	case key.KindProtection:
		e.Inode = v.Owner()
	case key.KindUnmapped, key.KindVersion:
		e = EntryAt(o.ns, v, 0)
	}
	if e.Inode == 0 || e.Marker || !o.IsLocked(e.Inode) {
		return nil
	}
	i := o.ns.InodeIfAny(e.Inode)
	if i == nil || v.Kind() == key.KindProtection && !namespace.HasName(i) {
		return nil
	}
	r, _ := recordAt(o.ns, i, 0)
	l := &lockedVersion{root: v.Owner(), key: e.Key, id: cmp.Or(e.ID, r.Version), inode: i, etag: r.Info.ETag, old: e.Position != 0}
	if v.Kind() == key.KindProtection {
		l.root, l.key = KeyAt(o.ns, i, 0)
	}
	return l
}

// oldFileAtTarget returns the file of an old version in the target snapshot. ok is also true for a delete marker.
func (o Rollback) oldFileAtTarget(l *lockedVersion) (ino ashlar.Inode, ok bool) {
	var position key.Number
	var old oldVersion
	if ok = o.ns.Snapshots().LoadAt(key.Indexed(key.KindVersionID, l.root, l.key, uint64(l.id)), o.Target, &position); ok {
		o.ns.Snapshots().LoadAt(key.Indexed(key.KindVersion, l.root, l.key, ^uint64(position)), o.Target, &old)
	}
	return old.Inode, ok
}

// obstacle returns the reason why the rollback cannot keep a locked version, or "".
func (o Rollback) obstacle(l *lockedVersion) (string, error) {
	ino := l.inode.Attr.Inode
	past, err := o.ns.Snapshots().InodeAt(ino, o.Target)
	if err != nil {
		return "", err
	}
	live, was := o.ns.Snapshots().ProtectionAt(ino, 0), o.ns.Snapshots().ProtectionAt(ino, o.Target)
	alwaysLocked := was.Lock.Mode == wire.Compliance && o.retains(was)
	oldFile, wasOld := o.oldFileAtTarget(l)
	var bucket, pastBucket bucketCopy
	copyKey := key.BucketCopy(o.vol.Root, live.LockedIn)
	switch {
	case !o.ns.Snapshots().LoadAt(copyKey, 0, &bucket) || !o.ns.Snapshots().LoadAt(copyKey, o.Target, &pastBucket) || bucket.ID != pastBucket.ID:
		return "its bucket is newer than the snapshot", nil
	case l.inode.Attr.Nlink+live.Entries > 1 || past.Inode != nil && past.Attr.Nlink+was.Entries > 1:
		if alwaysLocked {
			return "", nil
		}
		return "its file has several hard links", nil
	case past.Inode == nil && wasOld:
		return "the snapshot has another version with its ID", nil
	case past.Inode == nil:
		return "", nil
	}
	r, _ := recordAt(o.ns, past.Inode, o.Target)
	root, name := KeyAt(o.ns, past.Inode, o.Target)
	unmapped := EntryAt(o.ns, key.VersionedOf(key.Indexed(key.KindUnmapped, l.root, l.key, 0)), o.Target)
	wasCurrent := !wasOld && r.Version == l.id && (root == l.root && name == l.key || unmapped.Inode == ino)
	if r.Info.ETag != l.etag || !wasCurrent && oldFile != ino || !alwaysLocked && !keepsContent(o.ns, ino, o.Target) {
		return "its file was changed or renamed after the snapshot, and before it was locked", nil
	}
	return "", nil
}

// CheckLocked fails if a changed key leads to a locked version that the rollback cannot keep.
func (o Rollback) CheckLocked(v key.Versioned) error {
	l := o.lockedVersionOf(v)
	if l == nil {
		return nil
	}
	reason, err := o.obstacle(l)
	if reason == "" {
		return err
	}
	var b bucketCopy
	o.ns.Snapshots().LoadAt(key.BucketCopy(o.vol.Root, l.root), 0, &b)
	return ashlar.E(o.ns.Name, ashlar.NotOwner, o.vol.Name, fmt.Errorf("object lock protects version %s of %q, which the rollback cannot keep, because %s; "+
		"choose a newer snapshot, or copy the files back with `ashlar snapshot restore`", l.id.Text(), b.Name+"/"+l.key, reason))
}

// RetireLocked turns a locked current object that the target snapshot lacks into an old version.
func (o Rollback) RetireLocked(v key.Versioned, budget *int) (complete bool, err error) {
	l := o.lockedVersionOf(v)
	if l == nil || l.old || !o.Survives(l.inode.Attr.Inode) {
		return true, nil
	}
	b, err := bucketOf(o.ns, l.root)
	if b == nil {
		return false, cmp.Or(err, o.ns.Fail(ashlar.Corrupt, key.String(v.Key())))
	}
	s, current, err := b.openKey(l.key)
	for n := 0; n < len(current) && err == nil; n++ {
		if current[n].inode.Attr.Inode == l.inode.Attr.Inode {
			err = b.retire(s, current[n])
		}
	}
	b.store()
	*budget -= 4096 + 16*len(l.key)
	return err == nil, err
}

// PromoteLockedFolder makes a surviving old version current, if the restored directory is the same version.
// The lock had moved that folder object into a file.
func (o Rollback) PromoteLockedFolder(v key.Versioned, budget *int) (complete bool, err error) {
	l := o.lockedVersionOf(v)
	if l == nil || !l.old || !strings.HasSuffix(l.key, "/") || !o.Survives(l.inode.Attr.Inode) {
		return true, nil
	}
	b, err := bucketOf(o.ns, l.root)
	if b == nil {
		return false, cmp.Or(err, o.ns.Fail(ashlar.Corrupt, key.String(v.Key())))
	}
	*budget -= 4096 + 16*len(l.key)
	s, current, err := b.openKey(l.key)
	if err != nil || len(current) != 1 || current[0].at != inFolder || current[0].record.Version != l.id {
		return err == nil, err
	}
	folder := current[0]
	locked, err := b.oldVersion(l.key, l.id)
	if locked == nil || locked.record.Modified != folder.record.Modified {
		return err == nil, err
	}
	s.mappable = false
	err = cmp.Or(b.vacate(s, folder), b.place(s, locked.inode, &folder.record), b.vacate(s, locked))
	b.store()
	return err == nil, err
}

// Survives reports whether a file is locked, and newer than the target snapshot.
func (o Rollback) Survives(ino ashlar.Inode) bool {
	if !o.Buckets || !o.IsLocked(ino) {
		return false
	}
	past, err := o.ns.Snapshots().InodeAt(ino, o.Target)
	o.ns.Damage = cmp.Or(o.ns.Damage, err)
	return past.Inode == nil
}

// keepsEntry reports whether a key of an index belongs to a version that survives.
func (o Rollback) keepsEntry(v key.Versioned) bool {
	name, number := key.IndexedParts(v.Key())
	var position key.Number
	switch v.Kind() {
	case key.KindUnmapped:
		return false
	case key.KindVersionID:
		if !o.ns.Snapshots().LoadAt(v.Key(), 0, &position) {
			return false
		}
		number = ^uint64(position)
	}
	var old oldVersion
	return o.ns.Snapshots().LoadAt(key.Indexed(key.KindVersion, v.Owner(), name, number), 0, &old) && old.Inode != 0 && o.Survives(old.Inode)
}

// RestoreProtection gives an inode the protection record of the target snapshot, but leaves a running lock in place. The caller writes the inode.
func (o Rollback) RestoreProtection(i *namespace.Inode) {
	h, live := o.ns.Snapshots().ProtectionAt(i.Attr.Inode, o.Target), o.ns.Snapshots().ProtectionAt(i.Attr.Inode, 0)
	if live.Lock.LegalHold == wire.LegalHoldOn {
		h.Lock.LegalHold = wire.LegalHoldOn
	}
	if o.retains(live) {
		h.Lock.Mode, h.Lock.Until, h.Deadline = live.Lock.Mode, live.Lock.Until, live.Deadline
	}
	if o.locks(live) {
		h.LockedIn, h.Frozen = live.LockedIn, false
	}
	o.ns.SetProtection(i, h)
	if i.Attr.Type != ashlar.TypeFile {
		return
	}
	if i.Attr.Flags &^= ashlar.WriteOnce; h.Frozen || protects(h.Lock) || h.Entries > 0 && h.LockedIn != 0 {
		i.Attr.Flags |= ashlar.WriteOnce
	}
}

// pinPath pins the directories between a locked file and its bucket.
func (o Rollback) pinPath(i *namespace.Inode) {
	if root, _ := KeyAt(o.ns, i, 0); root == 0 || !protects(o.ns.ProtectionOf(i).Lock) {
		return
	}
	for dir := o.ns.InodeIfAny(i.Parent); dir != nil && !o.ns.ProtectionOf(dir).BucketRoot; dir = o.ns.InodeIfAny(dir.Parent) {
		pinDirectory(o.ns, dir)
	}
}
