package bucket

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Rollback has the steps of a volume's rollback that concern buckets. While the indexes are restored, the live
// copy of each bucket counts their entries.
type Rollback struct {
	ns *namespace.Op
	*namespace.Rollback
	id  ashlar.VolumeID
	vol *namespace.Volume // nil for a rollback without buckets
}

// OpenRollback returns the steps for one batch of a rollback. They advance r.Next.
func OpenRollback(o *namespace.Op, volume ashlar.VolumeID, r *namespace.Rollback) (steps Rollback, err error) {
	steps = Rollback{ns: o, Rollback: r, id: volume}
	if r.Buckets {
		steps.vol, err = o.Volume(volume)
	}
	return steps, err
}

// InvolvedInRollback reports whether a volume or the target of its rollback has a bucket.
func InvolvedInRollback(o *namespace.Op, id ashlar.VolumeID, v *namespace.Volume, target uint64) (found bool, err error) {
	found, err = hasBuckets(o.Tx, id)
	switch {
	case err != nil || found && o.Snapshots().KeepsBuckets(target):
		return found, err
	case found:
		return false, ashlar.E(o.Name, ashlar.Busy, v.Name, errors.New("the volume holds an S3 bucket, and the snapshot lacks its versions and object locks, "+
			"because an earlier release took it; copy the files back with `ashlar snapshot restore`"))
	case !o.Snapshots().KeepsBuckets(target):
		return false, nil
	}
	err = eachBucketAt(o, v, target, 0, func(*bucketCopy) bool {
		found = true
		return false
	})
	return found, err
}

// CheckNoRollback delays a request that takes the name of a bucket while a rollback may bring back that name.
func CheckNoRollback(o *namespace.Op) error {
	for _, volume := range namespace.Rollbacks(o.Tx) {
		var r namespace.Rollback
		if _, err := key.Load(o.Tx, key.Rollback(volume), &r); err != nil || r.Buckets {
			return cmp.Or(err, o.Reject(ashlar.NotReady, "a volume with buckets is being rolled back"))
		}
	}
	return nil
}

// eachBucketAt calls fn for the buckets of a snapshot from a root on, until fn returns false.
func eachBucketAt(o *namespace.Op, v *namespace.Volume, snapshot uint64, from ashlar.Inode, fn func(*bucketCopy) bool) error {
	for {
		list, next, err := bucketsAt(o, v, snapshot, from)
		if err != nil {
			return err
		}
		for _, b := range list {
			if !fn(b) {
				return nil
			}
		}
		if from = next; next == 0 {
			return nil
		}
	}
}

// CheckNames refuses to bring back a bucket whose name is now used in another volume.
func (o Rollback) CheckNames() (refusal error) {
	err := eachBucketAt(o.ns, o.vol, o.Target, 0, func(past *bucketCopy) bool {
		var live Bucket
		found, err := key.Load(o.ns.Tx, key.Bucket(past.Name), &live)
		if refusal = err; err == nil && found && live.Volume != past.Volume {
			refusal = ashlar.E(o.ns.Name, ashlar.Exist, o.vol.Name, fmt.Errorf("the rollback would bring back the bucket %s, but another volume now has a bucket with that name; "+
				"remove that bucket, or copy the files back with `ashlar snapshot restore`", past.Name))
		}
		return refusal == nil
	})
	return cmp.Or(err, refusal)
}

// RemoveBuckets removes some of the buckets that the target snapshot lacks. Next is the name to continue from.
func (o Rollback) RemoveBuckets() (done bool, failed error) {
	budget := namespace.BatchBytes
	err := eachBucket(o.ns.Tx, o.id, string(o.Next), func(name string, b *Bucket) bool {
		o.Next = []byte(name)
		budget -= copyBucket(o.ns, o.vol, name, b) // RetireLocked may have changed the counts
		var past bucketCopy
		if known := o.ns.Snapshots().LoadAt(key.BucketCopy(o.vol.Root, b.Root), o.Target, &past); !known || past.ID != b.ID || past.Name != name {
			failed, budget = o.removeBucket(b, known), 0
		}
		return budget > 0
	})
	return budget > 0, cmp.Or(err, failed)
}

// removeBucket aborts some uploads of a bucket, or removes its records if it has none. Its versions go with the saved keys.
func (o Rollback) removeBucket(record *Bucket, keepCopy bool) error {
	b, err := bucketOf(o.ns, record.Root)
	if b == nil {
		return err
	}
	if b.Uploads > 0 {
		err := b.purge()
		b.store()
		return err
	}
	o.ns.Tx.Delete(key.Bucket(b.name))
	if !keepCopy {
		err = dropBucketCopy(o.ns, record)
	}
	return cmp.Or(err, o.setBucketDocument(b.name, nil))
}

func (o Rollback) setBucketDocument(name string, value []byte) error {
	var d key.DocumentRecord
	if _, err := key.Load(o.ns.Tx, key.Document(wire.BucketDocuments+name), &d); err != nil || bytes.Equal(d.Value, value) {
		return err
	}
	return o.ns.Env.PutDocument(wire.Document{Name: wire.BucketDocuments + name, Version: d.Version, Value: value, Delete: value == nil})
}

// liveCopy returns the copy that counts the entries of a bucket of the target snapshot, or nil.
func (o Rollback) liveCopy(root ashlar.Inode) *bucketCopy {
	k, c := key.BucketCopy(o.vol.Root, root), new(bucketCopy)
	if !o.ns.Snapshots().LoadAt(k, o.Target, c) {
		return nil
	}
	c.Unmapped, c.Versions = 0, 0
	o.ns.Snapshots().LoadAt(k, 0, c)
	return c
}

// RestoreKey gives a protection record or a key of an index its value in the target snapshot.
func (o Rollback) RestoreKey(v key.Versioned, budget *int) error {
	*budget -= 512 + 4*len(v)
	if v.Kind() == key.KindBucketCopy || !o.Buckets {
		return nil
	}
	if v.Kind() == key.KindProtection { // restoreInode and removeNewer handle an inode that only one side has
		past, err := o.ns.Snapshots().InodeAt(v.Owner(), o.Target)
		if i := o.ns.InodeIfAny(v.Owner()); past.Inode != nil && o.ns.Snapshots().Contains(0, i) {
			o.RestoreProtection(i)
			o.ns.Put(i)
		}
		return err
	}
	past, err := o.ns.Snapshots().ValueAt(v, o.Target)
	if err != nil || o.keepsEntry(v) {
		return err
	}
	_, present := o.ns.Tx.Get(v.Key())
	o.ns.SetBucketKey(o.id, v.Key(), past)
	c := o.liveCopy(v.Owner())
	if c == nil || present == (past != nil) || v.Kind() != key.KindUnmapped && v.Kind() != key.KindVersion {
		return nil
	}
	count := &c.Versions
	if v.Kind() == key.KindUnmapped {
		count = &c.Unmapped
	}
	if present {
		*count--
	} else {
		*count++
	}
	o.ns.SetBucketKey(o.id, key.BucketCopy(o.vol.Root, c.Root), key.Encode(c))
	return nil
}

// RepairObject restores the state of an object that depends on several keys. It runs once all keys are restored.
func (o Rollback) RepairObject(v key.Versioned, budget *int) (complete bool, err error) {
	switch v.Kind() {
	case key.KindInode:
		err = o.restoreETag(v.Owner(), budget)
	case key.KindProtection:
		if i := o.ns.InodeIfAny(v.Owner()); namespace.HasName(i) {
			o.pinPath(i)
			*budget -= 1024
		}
	case key.KindUnmapped, key.KindVersion: // no directory leads to the file, so no recount finds it
		if e := EntryAt(o.ns, v, 0); e.Key != "" && !e.Marker {
			if i, root := o.ns.InodeIfAny(e.Inode), o.ns.InodeIfAny(v.Owner()); i != nil && root != nil && !namespace.HasName(i) && i.Attr.Project == 0 && root.Attr.Project != 0 {
				o.ns.UseVolumeOf(i)
				err = o.ns.ChargeTo(i, root)
				o.ns.Put(i)
				*budget -= 1024 + namespace.VariableBytes(i)
			}
		}
	}
	return err == nil, err
}

// restoreETag binds the S3 metadata of a restored file to its new content version.
func (o Rollback) restoreETag(ino ashlar.Inode, budget *int) error {
	past, err := o.ns.Snapshots().InodeAt(ino, o.Target)
	if past.Inode == nil || past.Attr.Type != ashlar.TypeFile {
		return err
	}
	s, i := objectAt(o.ns, past.Inode, o.Target), o.ns.InodeIfAny(ino)
	if s == nil || i == nil {
		return nil
	}
	if r, _ := recordAt(o.ns, i, 0); r.Info.ETag != s.Record.Info.ETag {
		storeRecord(o.ns, i, &s.Record)
		o.ns.Put(i)
		*budget -= 1024 + namespace.VariableBytes(i) + 2*len(key.Encode(&s.Record))
	}
	return nil
}

// RestoreBuckets restores the records of some buckets. Next is the key of the copy to continue from.
func (o Rollback) RestoreBuckets() (done bool, failed error) {
	var from ashlar.Inode
	if len(o.Next) > 0 {
		from = key.BucketCopyRoot(o.Next)
	}
	budget := namespace.BatchBytes
	err := eachBucketAt(o.ns, o.vol, o.Target, from, func(past *bucketCopy) bool {
		document := documentAt(o.ns, o.vol, o.Target, past.Root)
		failed = o.restoreBucket(past, document)
		o.Next, budget = key.BucketCopy(o.vol.Root, past.Root+1), budget-1024-len(document)
		return failed == nil && budget > 0
	})
	return budget > 0, cmp.Or(err, failed)
}

func (o Rollback) restoreBucket(past *bucketCopy, document []byte) error {
	var live Bucket
	_, err := key.Load(o.ns.Tx, key.Bucket(past.Name), &live)
	counted := o.liveCopy(past.Root)
	if err != nil || counted == nil {
		return cmp.Or(err, o.ns.Damage)
	}
	b := past.Bucket
	b.Unmapped, b.Versions, b.Uploads, b.Generation = counted.Unmapped, counted.Versions, live.Uploads, max(b.Generation, counted.Generation)
	if live.Settings.ObjectLock { // it cannot be turned off
		b.Settings.ObjectLock, b.Settings.Versioning = true, wire.VersioningEnabled
	}
	key.Store(o.ns.Tx, key.Bucket(past.Name), &b)
	o.ns.SetBucketKey(o.id, key.BucketCopy(o.vol.Root, b.Root), key.Encode(&bucketCopy{b, past.Name, counted.Number}))
	return o.setBucketDocument(past.Name, document)
}
