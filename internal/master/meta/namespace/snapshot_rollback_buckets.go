package namespace

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file has the steps of a rollback that concern buckets. While the indexes are restored, the live
// copy of each bucket counts their entries.

// involvesBuckets reports whether a volume or the target of its rollback has a bucket.
func (o snapshotOp) involvesBuckets(id ashlar.VolumeID, v *Volume, target uint64) (found bool, err error) {
	found, err = hasBuckets(o.tx, id)
	switch {
	case err != nil || found && o.keepsBuckets(target):
		return found, err
	case found:
		return false, ashlar.E(o.name, ashlar.Busy, v.Name, errors.New("the volume holds an S3 bucket, and the snapshot lacks its versions and object locks, "+
			"because an earlier release took it; copy the files back with `ashlar snapshot restore`"))
	case !o.keepsBuckets(target):
		return false, nil
	}
	err = o.eachBucketAt(v, target, 0, func(*bucketCopy) bool {
		found = true
		return false
	})
	return found, err
}

// checkNoBucketRollback delays a request that takes the name of a bucket while a rollback may bring back that name.
func (o snapshotOp) checkNoBucketRollback() error {
	for _, volume := range Rollbacks(o.tx) {
		var r rollback
		if _, err := key.Load(o.tx, key.Rollback(volume), &r); err != nil || r.Buckets {
			return cmp.Or(err, o.reject(ashlar.NotReady, "a volume with buckets is being rolled back"))
		}
	}
	return nil
}

// eachBucketAt calls fn for the buckets of a snapshot from a root on, until fn returns false.
func (o snapshotOp) eachBucketAt(v *Volume, snapshot uint64, from ashlar.Inode, fn func(*bucketCopy) bool) error {
	for {
		list, next, err := o.bucketsAt(v, snapshot, from)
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

// checkBucketNames refuses to bring back a bucket whose name is now used in another volume.
func (o rollbackOp) checkBucketNames() (refusal error) {
	err := o.eachBucketAt(o.vol, o.Target, 0, func(past *bucketCopy) bool {
		var live Bucket
		found, err := key.Load(o.tx, key.Bucket(past.Name), &live)
		if refusal = err; err == nil && found && live.Volume != past.Volume {
			refusal = ashlar.E(o.name, ashlar.Exist, o.vol.Name, fmt.Errorf("the rollback would bring back the bucket %s, but another volume now has a bucket with that name; "+
				"remove that bucket, or copy the files back with `ashlar snapshot restore`", past.Name))
		}
		return refusal == nil
	})
	return cmp.Or(err, refusal)
}

// removeBuckets removes some of the buckets that the target snapshot lacks. Next is the name to continue from.
func (o rollbackOp) removeBuckets() (done bool, failed error) {
	budget := batchBytes
	err := eachBucket(o.tx, o.id, string(o.Next), func(name string, b *Bucket) bool {
		o.Next = []byte(name)
		budget -= o.copyBucket(o.vol, name, b) // retireLocked may have changed the counts
		var past bucketCopy
		if known := o.loadAt(key.BucketCopy(o.vol.Root, b.Root), o.Target, &past); !known || past.ID != b.ID || past.Name != name {
			failed, budget = o.removeBucket(b, known), 0
		}
		return budget > 0
	})
	return budget > 0, cmp.Or(err, failed)
}

// removeBucket aborts some uploads of a bucket, or removes its records if it has none. Its versions go with the saved keys.
func (o rollbackOp) removeBucket(record *Bucket, keepCopy bool) error {
	b, err := o.bucketOf(record.Root)
	if b == nil {
		return err
	}
	if b.Uploads > 0 {
		err := b.purge()
		b.store()
		return err
	}
	o.tx.Delete(key.Bucket(b.bucketName))
	if !keepCopy {
		err = o.dropBucketCopy(record)
	}
	return cmp.Or(err, o.setBucketDocument(b.bucketName, nil))
}

func (o rollbackOp) setBucketDocument(name string, value []byte) error {
	var d key.DocumentRecord
	if _, err := key.Load(o.tx, key.Document(wire.BucketDocuments+name), &d); err != nil || bytes.Equal(d.Value, value) {
		return err
	}
	return o.env.PutDocument(wire.Document{Name: wire.BucketDocuments + name, Version: d.Version, Value: value, Delete: value == nil})
}

// liveCopy returns the copy that counts the entries of a bucket of the target snapshot, or nil.
func (o rollbackOp) liveCopy(root ashlar.Inode) *bucketCopy {
	k, c := key.BucketCopy(o.vol.Root, root), new(bucketCopy)
	if !o.loadAt(k, o.Target, c) {
		return nil
	}
	c.Unmapped, c.Versions = 0, 0
	o.loadAt(k, 0, c)
	return c
}

// restoreBucketKey gives a hold or a key of an index its value in the target snapshot.
func (o rollbackOp) restoreBucketKey(v key.Versioned, budget *int) error {
	*budget -= 512 + 4*len(v)
	if v.Kind() == key.KindBucketCopy || !o.Buckets {
		return nil
	}
	if v.Kind() == key.KindHold { // restoreInode and removeNewer handle an inode that only one side has
		past, err := o.inodeAt(v.Owner(), o.Target)
		if i := o.inodeIfAny(v.Owner()); past.Inode != nil && o.contains(0, i) {
			o.restoreHold(i)
			o.put(i)
		}
		return err
	}
	past, _, err := valueAt(o.tx, v, o.Target)
	if err != nil || o.keepsEntry(v) {
		return err
	}
	_, present := o.tx.Get(v.Key())
	if !past.Present {
		past.Value = nil
	}
	o.setBucketKey(o.id, v.Key(), past.Value)
	c := o.liveCopy(v.Owner())
	if c == nil || present == past.Present || v.Kind() != key.KindUnmapped && v.Kind() != key.KindVersion {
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
	o.setBucketKey(o.id, key.BucketCopy(o.vol.Root, c.Root), key.Encode(c))
	return nil
}

// repairObject restores the state of an object that depends on several keys. It runs once all keys are restored.
func (o rollbackOp) repairObject(v key.Versioned, budget *int) (complete bool, err error) {
	switch v.Kind() {
	case key.KindInode:
		err = o.restoreETag(v.Owner(), budget)
	case key.KindHold:
		if i := o.inodeIfAny(v.Owner()); hasName(i) {
			o.pinPath(i)
			*budget -= 1024
		}
	case key.KindUnmapped, key.KindVersion: // no directory leads to the file, so no recount finds it
		if e := o.entryAt(v, 0); e.Key != "" && !e.Marker {
			if i, root := o.inodeIfAny(e.Inode), o.inodeIfAny(v.Owner()); i != nil && root != nil && !hasName(i) && i.Attr.Project == 0 && root.Attr.Project != 0 {
				o.in(i)
				err = o.chargeTo(i, root)
				o.put(i)
				*budget -= 1024 + variableBytes(i)
			}
		}
	}
	return err == nil, err
}

// restoreETag binds the S3 metadata of a restored file to its new content version.
func (o rollbackOp) restoreETag(ino ashlar.Inode, budget *int) error {
	past, err := o.inodeAt(ino, o.Target)
	if past.Inode == nil || past.Attr.Type != ashlar.TypeFile {
		return err
	}
	s, i := o.objectAt(past.Inode, o.Target), o.inodeIfAny(ino)
	if s == nil || i == nil {
		return nil
	}
	if r, _ := o.recordAt(i, 0); r.Info.ETag != s.Record.Info.ETag {
		o.buckets().storeRecord(i, &s.Record)
		o.put(i)
		*budget -= 1024 + variableBytes(i) + 2*len(key.Encode(&s.Record))
	}
	return nil
}

// restoreBuckets restores the records of some buckets. Next is the key of the copy to continue from.
func (o rollbackOp) restoreBuckets() (done bool, failed error) {
	var from ashlar.Inode
	if len(o.Next) > 0 {
		from = key.BucketCopyRoot(o.Next)
	}
	budget := batchBytes
	err := o.eachBucketAt(o.vol, o.Target, from, func(past *bucketCopy) bool {
		document := o.documentAt(o.vol, o.Target, past.Root)
		failed = o.restoreBucket(past, document)
		o.Next, budget = key.BucketCopy(o.vol.Root, past.Root+1), budget-1024-len(document)
		return failed == nil && budget > 0
	})
	return budget > 0, cmp.Or(err, failed)
}

func (o rollbackOp) restoreBucket(past *bucketCopy, document []byte) error {
	var live Bucket
	_, err := key.Load(o.tx, key.Bucket(past.Name), &live)
	counted := o.liveCopy(past.Root)
	if err != nil || counted == nil {
		return cmp.Or(err, o.damage)
	}
	b := past.Bucket
	b.Unmapped, b.Versions, b.Uploads, b.Generation = counted.Unmapped, counted.Versions, live.Uploads, max(b.Generation, counted.Generation)
	if live.Settings.ObjectLock { // it cannot be turned off
		b.Settings.ObjectLock, b.Settings.Versioning = true, wire.VersioningEnabled
	}
	key.Store(o.tx, key.Bucket(past.Name), &b)
	o.setBucketKey(o.id, key.BucketCopy(o.vol.Root, b.Root), key.Encode(&bucketCopy{b, past.Name, counted.Number}))
	return o.setBucketDocument(past.Name, document)
}
