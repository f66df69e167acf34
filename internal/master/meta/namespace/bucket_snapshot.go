package namespace

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Snapshots save the holds and the indexes of buckets like directory entries, and an index entry counts
// as a name of its file. The record and the configuration of a bucket lie outside its volume. Each
// snapshot therefore begins by updating a copy of them in the volume, which is saved in the same way.

// bucketCopy is the copy of a bucket's record.
type bucketCopy struct {
	Bucket
	Name   string
	Number ashlar.Inode // see wire.SavedBucket
}

func (b *bucketCopy) Fields(c *wire.Codec) {
	key.Version(c, 1)
	b.Bucket.Fields(c)
	wire.Text(c, &b.Name, wire.BucketNameMax)
	wire.U64(c, &b.Number)
}

// keepsBuckets reports whether a snapshot has the buckets of its volume. Snapshot 0 is the live volume.
func (o snapshotOp) keepsBuckets(snapshot uint64) bool {
	if snapshot == 0 {
		return true
	}
	first, ok, err := key.LoadNumber(o.tx, key.BucketSnapshots())
	o.damage = cmp.Or(o.damage, err)
	return ok && snapshot >= first
}

// setBucketKey writes a hold, an index entry or the copy of a bucket, or deletes it if value is nil.
func (o *op) setBucketKey(volume ashlar.VolumeID, k, value []byte) {
	if epoch := o.snapshots().snapshotsOf(volume).state.Epoch; epoch != 0 && o.snapshots().keepsBuckets(epoch) {
		o.damage = cmp.Or(o.damage, o.snapshots().saveValue(volume, k, value))
	}
	if value == nil {
		o.tx.Delete(k)
	} else {
		o.tx.Set(k, value)
	}
}

// loadAt reads a record as of a snapshot. A damaged record fails the operation.
func (o snapshotOp) loadAt(k []byte, snapshot uint64, r key.Record) bool {
	s, _, err := valueAt(o.tx, key.VersionedOf(k), snapshot)
	if err == nil && s.Present {
		if err = key.Decode(s.Value, r); err != nil {
			err = ashlar.E("read metadata", ashlar.Corrupt, key.String(k), err)
		}
	}
	o.damage = cmp.Or(o.damage, err)
	return err == nil && s.Present
}

func (o snapshotOp) holdAt(ino ashlar.Inode, snapshot uint64) (h hold) {
	o.loadAt(key.Hold(ino), snapshot, &h)
	return h
}

// contains reports whether a snapshot, or the live volume for 0, has a name or an index entry for a stored inode.
// The inode must not have been saved for the snapshot.
func (o snapshotOp) contains(snapshot uint64, i *Inode) bool {
	return hasName(i) || i != nil && i.Attr.Flags&ashlar.Held != 0 && o.keepsBuckets(snapshot) && o.holdAt(i.Attr.Inode, snapshot).Entries > 0
}

// eachBucket calls fn for the buckets of a volume from a name on, until fn returns false. fn may use the transaction.
func eachBucket(tx key.Tx, volume ashlar.VolumeID, from string, fn func(name string, b *Bucket) bool) error {
	var list []bucketCopy
	err := scanBuckets(tx, from, func(name string, b *Bucket) bool {
		if b.Volume == volume {
			list = append(list, bucketCopy{Bucket: *b, Name: name})
		}
		return true
	})
	for n := 0; n < len(list) && err == nil; n++ {
		if !fn(list[n].Name, &list[n].Bucket) {
			break
		}
	}
	return err
}

// CopyBuckets updates some of the copies of a volume's buckets, so that BeginSnapshot has little left to write.
// It reports whether more remain.
func CopyBuckets(tx key.Tx, volume ashlar.VolumeID) (more bool, err error) {
	o := &op{tx: tx, name: "create snapshot"}
	if o.snapshots().snapshotsOf(volume).rollingBack {
		return false, nil
	}
	v, err := o.volumeOf(&Inode{Volume: volume})
	if err != nil {
		return false, err
	}
	budget := batchBytes
	err = eachBucket(tx, volume, "", func(name string, b *Bucket) bool {
		budget -= o.snapshots().copyBucket(v, name, b)
		return budget > 0
	})
	return budget <= 0, cmp.Or(err, o.damage)
}

// includeBuckets makes the snapshot that is about to begin include the buckets of its volume.
func (o snapshotOp) includeBuckets(v *Volume, s *Snapshot) error {
	if !o.keepsBuckets(s.ID) {
		key.StoreNumber(o.tx, key.BucketSnapshots(), s.ID)
	}
	return eachBucket(o.tx, s.Volume, "", func(name string, b *Bucket) bool {
		o.copyBucket(v, name, b)
		return true
	})
}

// copyBucket updates the copy of a bucket, and returns the bytes written.
func (o snapshotOp) copyBucket(v *Volume, name string, b *Bucket) (written int) {
	var c bucketCopy
	if !o.loadAt(key.BucketCopy(v.Root, b.Root), 0, &c) {
		id, err := key.NextN(o.tx, key.VolumePartition, key.CounterID, 2)
		c.Number, o.damage = key.Live(ashlar.Inode(id)), cmp.Or(o.damage, err)
	}
	c.Bucket, c.Name = *b, name
	c.Uploads = 0
	update := func(k, value []byte) {
		if old, _ := o.tx.Get(k); !bytes.Equal(old, value) {
			written += 256 + len(old) + len(value)
			o.setBucketKey(b.Volume, k, value)
		}
	}
	update(key.BucketCopy(v.Root, b.Root), key.Encode(&c))
	document, _ := o.tx.Get(key.Document(wire.BucketDocuments + name))
	update(key.BucketDocumentCopy(v.Root, b.Root), slices.Clone(document))
	return written
}

// dropBucketCopy deletes the copy of a bucket that is removed.
func (o *op) dropBucketCopy(b *Bucket) error {
	v, err := o.volumeOf(&Inode{Volume: b.Volume})
	if err != nil {
		return err
	}
	for _, k := range [][]byte{key.BucketCopy(v.Root, b.Root), key.BucketDocumentCopy(v.Root, b.Root)} {
		if _, ok := o.tx.Get(k); ok {
			o.setBucketKey(b.Volume, k, nil)
		}
	}
	return nil
}

// bucketsAt returns a page of the buckets of a snapshot, from a root on. next is 0 on the last page.
func (o snapshotOp) bucketsAt(v *Volume, snapshot uint64, from ashlar.Inode) (list []*bucketCopy, next ashlar.Inode, err error) {
	page, after, err := pageAt(o.tx, key.BucketCopy(v.Root, from), snapshot, 8)
	for _, k := range slices.Sorted(maps.Keys(page)) {
		if root := key.BucketCopyRoot([]byte(k)); k == string(key.BucketCopy(v.Root, root)) {
			c := new(bucketCopy)
			list, err = append(list, c), cmp.Or(err, key.Decode(page[k].Value, c))
		}
	}
	if after != nil {
		if next = key.BucketCopyRoot(after); !bytes.Equal(after, key.BucketCopy(v.Root, next)) {
			next++
		}
	}
	return list, next, err
}

// documentAt returns the configuration record that a bucket has in a snapshot.
func (o snapshotOp) documentAt(v *Volume, snapshot uint64, root ashlar.Inode) []byte {
	var d key.DocumentRecord
	o.loadAt(key.BucketDocumentCopy(v.Root, root), snapshot, &d)
	return d.Value
}

// listSavedBuckets evaluates wire.ListSavedBuckets.
func (o snapshotOp) listSavedBuckets(m *wire.ListSavedBuckets) (wire.Message, error) {
	o.name = "list buckets"
	if _, err := o.snapshotsBetween(m.Volume, m.Snapshot, 0); err != nil {
		return nil, err
	}
	v, err := o.volumeOf(&Inode{Volume: m.Volume})
	if err != nil || !o.keepsBuckets(m.Snapshot) {
		return &wire.SavedBucketList{}, cmp.Or(err, o.damage)
	}
	list, next, err := o.bucketsAt(v, m.Snapshot, m.From)
	reply := &wire.SavedBucketList{Complete: true, Next: next}
	for _, b := range list {
		reply.List = append(reply.List, wire.SavedBucket{
			BucketTraits: wire.BucketTraits{Created: b.Created, Settings: b.Settings, Generation: b.Generation, OwnsDirectory: b.OwnsDirectory},
			Name:         b.Name, ID: b.ID, Root: b.Root, Number: b.Number, Document: o.documentAt(v, m.Snapshot, b.Root),
		})
	}
	return reply, cmp.Or(err, o.damage)
}

// listBucketEntries evaluates wire.ListBucketEntries.
func (o snapshotOp) listBucketEntries(m *wire.ListBucketEntries) (wire.Message, error) {
	o.name = "list versions"
	between, err := o.snapshotsBetween(m.Volume, cmp.Or(m.From, m.To), m.To)
	if err != nil {
		return nil, err
	}
	root := key.Live(m.Root)
	isEntry := func(v key.Versioned) bool {
		return v.Valid() && v.Owner() == root && (v.Kind() == key.KindUnmapped || v.Kind() == key.KindVersion)
	}
	from := key.Versioned(m.After)
	if len(from) == 0 {
		from = key.VersionedOf(key.IndexFrom(key.KindUnmapped, root, ""))
	}
	if !isEntry(from) || m.To == 0 || !o.keepsBuckets(cmp.Or(m.From, m.To)) {
		return nil, o.reject(ashlar.Invalid, "the snapshot has no buckets, or the position in the listing is invalid")
	}
	var keys []key.Versioned
	var next key.Versioned
	if m.From != 0 {
		keys, next = o.changedKeys(between, from, o.steps(entryPageMax))
	} else if keys, next, err = o.entryKeys(from, m.To); err != nil {
		return nil, err
	}
	list := &wire.BucketEntryList{}
	if isEntry(next) {
		list.Next = next
	}
	for _, v := range slices.DeleteFunc(keys, func(v key.Versioned) bool { return !isEntry(v) }) {
		var before wire.BucketEntry
		if m.From != 0 {
			before = o.entryAt(v, m.From)
		}
		after := o.entryAt(v, m.To)
		if before != after && before.Key != "" {
			list.Removed = append(list.Removed, before)
		}
		if before != after && after.Key != "" {
			list.Added = append(list.Added, after)
		}
	}
	return list, o.damage
}

// entryPageMax keeps a page of entries with long keys below the size of a message.
const entryPageMax = 512

// entryKeys returns the next keys that a snapshot has in the index of unmapped objects or of versions.
func (o snapshotOp) entryKeys(from key.Versioned, snapshot uint64) (keys []key.Versioned, next key.Versioned, err error) {
	page, after, err := pageAt(o.tx, from.Key(), snapshot, o.steps(entryPageMax))
	for _, k := range slices.Sorted(maps.Keys(page)) {
		keys = append(keys, key.VersionedOf([]byte(k)))
	}
	switch {
	case after != nil:
		next = key.VersionedOf(after)
	case from.Kind() == key.KindUnmapped:
		next = key.VersionedOf(key.IndexFrom(key.KindVersion, from.Owner(), ""))
	}
	return keys, next, err
}

// entryAt returns an unmapped object, an old version or a delete marker as of a snapshot, or the zero value.
func (o snapshotOp) entryAt(v key.Versioned, snapshot uint64) wire.BucketEntry {
	k := v.Key()
	name, number := key.IndexedParts(k)
	var ino key.Number
	var old oldVersion
	switch {
	case v.Kind() == key.KindUnmapped && o.loadAt(k, snapshot, &ino):
		return wire.BucketEntry{Key: name, Inode: ashlar.Inode(ino)}
	case v.Kind() == key.KindVersion && o.loadAt(k, snapshot, &old):
		return wire.BucketEntry{
			Key: name, Position: ^number, ID: old.ID, Time: old.Time, Marker: old.Inode == 0,
			Inode: cmp.Or(old.Inode, old.Number, key.Live(ashlar.Inode(^number))),
		}
	}
	return wire.BucketEntry{}
}
