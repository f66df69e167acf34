package namespace

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A rollback never removes or unlocks a locked version (I-13). A locked version that the target snapshot
// has keeps its lock. A newer one stays as an old version. CheckRollback refuses every other case.

// retains reports whether a retention period was running when the rollback was requested. All steps
// use that time, so that they agree with each other.
func (r *rollback) retains(h hold) bool { return h.retainedAt(r.Now, r.Uptime) }

func (r *rollback) locks(h hold) bool { return h.Lock.LegalHold == wire.LegalHoldOn || r.retains(h) }

// lockedVersion is a locked version in the live volume.
type lockedVersion struct {
	root  ashlar.Inode
	key   string
	id    wire.VersionID
	inode *Inode
	etag  string
	old   bool
}

// lockedVersionOf returns the locked version that a changed key leads to, or nil. The hold of a file
// stands for the version at its path.
func (o rollbackOp) lockedVersionOf(v key.Versioned) *lockedVersion {
	var e wire.BucketEntry
	switch v.Kind() {
	case key.KindHold:
		e.Inode = v.Owner()
	case key.KindUnmapped, key.KindVersion:
		e = o.entryAt(v, 0)
	}
	if e.Inode == 0 || e.Marker || !o.locks(o.holdAt(e.Inode, 0)) {
		return nil
	}
	i := o.inodeIfAny(e.Inode)
	if i == nil || v.Kind() == key.KindHold && !hasName(i) {
		return nil
	}
	r, _ := o.recordAt(i, 0)
	l := &lockedVersion{root: v.Owner(), key: e.Key, id: cmp.Or(e.ID, r.Version), inode: i, etag: r.Info.ETag, old: e.Position != 0}
	if v.Kind() == key.KindHold {
		l.root, l.key = o.keyAt(i, 0)
	}
	return l
}

// oldFileAtTarget returns the file of an old version in the target snapshot. ok is also true for a delete marker.
func (o rollbackOp) oldFileAtTarget(l *lockedVersion) (ino ashlar.Inode, ok bool) {
	var position key.Number
	var old oldVersion
	if ok = o.loadAt(key.Indexed(key.KindVersionID, l.root, l.key, uint64(l.id)), o.Target, &position); ok {
		o.loadAt(key.Indexed(key.KindVersion, l.root, l.key, ^uint64(position)), o.Target, &old)
	}
	return old.Inode, ok
}

// obstacle returns the reason why the rollback cannot keep a locked version, or "".
func (o rollbackOp) obstacle(l *lockedVersion) (string, error) {
	ino := l.inode.Attr.Inode
	past, err := o.inodeAt(ino, o.Target)
	if err != nil {
		return "", err
	}
	live, was := o.holdAt(ino, 0), o.holdAt(ino, o.Target)
	alwaysLocked := was.Lock.Mode == wire.Compliance && o.retains(was)
	oldFile, wasOld := o.oldFileAtTarget(l)
	var bucket, pastBucket bucketCopy
	copyKey := key.BucketCopy(o.vol.Root, live.LockedIn)
	switch {
	case !o.loadAt(copyKey, 0, &bucket) || !o.loadAt(copyKey, o.Target, &pastBucket) || bucket.ID != pastBucket.ID:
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
	r, _ := o.recordAt(past.Inode, o.Target)
	root, name := o.keyAt(past.Inode, o.Target)
	unmapped := o.entryAt(key.VersionedOf(key.Indexed(key.KindUnmapped, l.root, l.key, 0)), o.Target)
	wasCurrent := !wasOld && r.Version == l.id && (root == l.root && name == l.key || unmapped.Inode == ino)
	if r.Info.ETag != l.etag || !wasCurrent && oldFile != ino || !alwaysLocked && !o.keepsContent(ino, o.Target) {
		return "its file was changed or renamed after the snapshot, and before it was locked", nil
	}
	return "", nil
}

// CheckRollback refuses a rollback that has begun, if it would remove a locked version or take the name of
// another volume's bucket. It reads all changes since the target snapshot, and so runs outside the evaluator.
func CheckRollback(tx key.Tx, volume ashlar.VolumeID) error {
	o, err := openRollback(tx, &Env{}, volume)
	if o.rollback == nil || !o.Buckets {
		return err
	}
	for keys := o.nextKeys(scanPageMax); len(keys) > 0; keys = o.nextKeys(scanPageMax) {
		for _, k := range keys {
			if err := o.checkLocked(o.lockedVersionOf(key.SavedIndexKey(k))); err != nil {
				return err
			}
			o.Next = append(k, 0)
		}
	}
	return cmp.Or(o.checkBucketNames(), o.damage)
}

func (o rollbackOp) checkLocked(l *lockedVersion) error {
	if l == nil {
		return nil
	}
	reason, err := o.obstacle(l)
	if reason == "" {
		return err
	}
	var b bucketCopy
	o.loadAt(key.BucketCopy(o.vol.Root, l.root), 0, &b)
	return ashlar.E(o.name, ashlar.NotOwner, o.vol.Name, fmt.Errorf("object lock protects version %s of %q, which the rollback cannot keep, because %s; "+
		"choose a newer snapshot, or copy the files back with `ashlar snapshot restore`", l.id.Text(), b.Name+"/"+l.key, reason))
}

// retireLocked turns a locked current object that the target snapshot lacks into an old version.
func (o rollbackOp) retireLocked(v key.Versioned, budget *int) (complete bool, err error) {
	l := o.lockedVersionOf(v)
	if l == nil || l.old || !o.survives(l.inode.Attr.Inode) {
		return true, nil
	}
	b, err := o.bucketOf(l.root)
	if b == nil {
		return false, cmp.Or(err, o.fail(ashlar.Corrupt, key.String(v.Key())))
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

// promoteLockedFolder makes a surviving old version current, if the restored directory is the same version.
// The lock had moved that folder object into a file.
func (o rollbackOp) promoteLockedFolder(v key.Versioned, budget *int) (complete bool, err error) {
	l := o.lockedVersionOf(v)
	if l == nil || !l.old || !strings.HasSuffix(l.key, "/") || !o.survives(l.inode.Attr.Inode) {
		return true, nil
	}
	b, err := o.bucketOf(l.root)
	if b == nil {
		return false, cmp.Or(err, o.fail(ashlar.Corrupt, key.String(v.Key())))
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

// survives reports whether a file is locked, and newer than the target snapshot.
func (o rollbackOp) survives(ino ashlar.Inode) bool {
	if !o.Buckets || !o.locks(o.holdAt(ino, 0)) {
		return false
	}
	past, err := o.inodeAt(ino, o.Target)
	o.damage = cmp.Or(o.damage, err)
	return past.Inode == nil
}

// keepsEntry reports whether a key of an index belongs to a version that survives.
func (o rollbackOp) keepsEntry(v key.Versioned) bool {
	name, number := key.IndexedParts(v.Key())
	var position key.Number
	switch v.Kind() {
	case key.KindUnmapped:
		return false
	case key.KindVersionID:
		if !o.loadAt(v.Key(), 0, &position) {
			return false
		}
		number = ^uint64(position)
	}
	var old oldVersion
	return o.loadAt(key.Indexed(key.KindVersion, v.Owner(), name, number), 0, &old) && old.Inode != 0 && o.survives(old.Inode)
}

var errLockedRemoval = errors.New("the rollback would remove a locked object")

// restoreHold gives an inode the hold of the target snapshot, but leaves a running lock in place. The caller writes the inode.
func (o rollbackOp) restoreHold(i *Inode) {
	h, live := o.holdAt(i.Attr.Inode, o.Target), o.holdAt(i.Attr.Inode, 0)
	if live.Lock.LegalHold == wire.LegalHoldOn {
		h.Lock.LegalHold = wire.LegalHoldOn
	}
	if o.retains(live) {
		h.Lock.Mode, h.Lock.Until, h.Deadline = live.Lock.Mode, live.Lock.Until, live.Deadline
	}
	if o.locks(live) {
		h.LockedIn, h.Frozen = live.LockedIn, false
	}
	o.setHold(i, h)
	if i.Attr.Type != ashlar.TypeFile {
		return
	}
	if i.Attr.Flags &^= ashlar.WriteOnce; h.Frozen || protects(h.Lock) || h.Entries > 0 && h.LockedIn != 0 {
		i.Attr.Flags |= ashlar.WriteOnce
	}
}

// pinPath pins the directories between a locked file and its bucket.
func (o rollbackOp) pinPath(i *Inode) {
	if root, _ := o.keyAt(i, 0); root == 0 || !protects(o.holdOf(i).Lock) {
		return
	}
	for dir := o.inodeIfAny(i.Parent); dir != nil && !o.holdOf(dir).BucketRoot; dir = o.inodeIfAny(dir.Parent) {
		o.pinDirectory(dir)
	}
}
