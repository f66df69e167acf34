package bucket

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Snapshots save the protection records and the indexes of buckets like directory entries, and an index entry counts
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

// CopyForSnapshot updates some of the copies of a volume's buckets, so that Begin has little left to write.
// It reports whether more remain.
func CopyForSnapshot(tx key.Tx, volume ashlar.VolumeID) (more bool, err error) {
	o := &namespace.Op{Tx: tx, Name: "create snapshot"}
	if o.Snapshots().RollingBack(volume) {
		return false, nil
	}
	v, err := o.Volume(volume)
	if err != nil {
		return false, err
	}
	budget := namespace.BatchBytes
	err = eachBucket(tx, volume, "", func(name string, b *Bucket) bool {
		budget -= copyBucket(o, v, name, b)
		return budget > 0
	})
	return budget <= 0, cmp.Or(err, o.Damage)
}

// IncludeInSnapshot makes the snapshot that is about to begin include the buckets of its volume.
func IncludeInSnapshot(o *namespace.Op, v *namespace.Volume, s *namespace.Snapshot) error {
	if !o.Snapshots().KeepsBuckets(s.ID) {
		key.StoreNumber(o.Tx, key.BucketSnapshots(), s.ID)
	}
	return eachBucket(o.Tx, s.Volume, "", func(name string, b *Bucket) bool {
		copyBucket(o, v, name, b)
		return true
	})
}

// copyBucket updates the copy of a bucket, and returns the bytes written.
func copyBucket(o *namespace.Op, v *namespace.Volume, name string, b *Bucket) (written int) {
	var c bucketCopy
	if !o.Snapshots().LoadAt(key.BucketCopy(v.Root, b.Root), 0, &c) {
		id, err := key.NextN(o.Tx, key.VolumePartition, key.CounterID, 2)
		c.Number, o.Damage = key.Live(ashlar.Inode(id)), cmp.Or(o.Damage, err)
	}
	c.Bucket, c.Name = *b, name
	c.Uploads = 0
	update := func(k, value []byte) {
		if old, _ := o.Tx.Get(k); !bytes.Equal(old, value) {
			written += 256 + len(old) + len(value)
			o.SetBucketKey(b.Volume, k, value)
		}
	}
	update(key.BucketCopy(v.Root, b.Root), key.Encode(&c))
	document, _ := o.Tx.Get(key.Document(wire.BucketDocuments + name))
	update(key.BucketDocumentCopy(v.Root, b.Root), slices.Clone(document))
	return written
}

// dropBucketCopy deletes the copy of a bucket that is removed.
func dropBucketCopy(o *namespace.Op, b *Bucket) error {
	v, err := o.Volume(b.Volume)
	if err != nil {
		return err
	}
	for _, k := range [][]byte{key.BucketCopy(v.Root, b.Root), key.BucketDocumentCopy(v.Root, b.Root)} {
		if _, ok := o.Tx.Get(k); ok {
			o.SetBucketKey(b.Volume, k, nil)
		}
	}
	return nil
}

// bucketsAt returns a page of the buckets of a snapshot, from a root on. next is 0 on the last page.
func bucketsAt(o *namespace.Op, v *namespace.Volume, snapshot uint64, from ashlar.Inode) (list []*bucketCopy, next ashlar.Inode, err error) {
	page, after, err := namespace.PageAt(o.Tx, key.BucketCopy(v.Root, from), snapshot, 8)
	for _, k := range slices.Sorted(maps.Keys(page)) {
		if root := key.BucketCopyRoot([]byte(k)); k == string(key.BucketCopy(v.Root, root)) {
			c := new(bucketCopy)
			list, err = append(list, c), cmp.Or(err, key.Decode(page[k], c))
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
func documentAt(o *namespace.Op, v *namespace.Volume, snapshot uint64, root ashlar.Inode) []byte {
	var d key.DocumentRecord
	o.Snapshots().LoadAt(key.BucketDocumentCopy(v.Root, root), snapshot, &d)
	return d.Value
}

// EntryAt returns an unmapped object, an old version or a delete marker as of a snapshot, or the zero value.
func EntryAt(o *namespace.Op, v key.Versioned, snapshot uint64) wire.BucketEntry {
	k := v.Key()
	name, number := key.IndexedParts(k)
	var ino key.Number
	var old oldVersion
	switch {
	case v.Kind() == key.KindUnmapped && o.Snapshots().LoadAt(k, snapshot, &ino):
		return wire.BucketEntry{Key: name, Inode: ashlar.Inode(ino)}
	case v.Kind() == key.KindVersion && o.Snapshots().LoadAt(k, snapshot, &old):
		return wire.BucketEntry{
			Key: name, Position: ^number, ID: old.ID, Time: old.Time, Marker: old.Inode == 0,
			Inode: cmp.Or(old.Inode, old.Number, key.Live(ashlar.Inode(^number))),
		}
	}
	return wire.BucketEntry{}
}

// ListSaved returns a page of the buckets of a snapshot, which must exist.
func ListSaved(o *namespace.Op, m *wire.ListSavedBuckets) (wire.Message, error) {
	v, err := o.Volume(m.Volume)
	if err != nil || !o.Snapshots().KeepsBuckets(m.Snapshot) {
		return &wire.SavedBucketList{}, cmp.Or(err, o.Damage)
	}
	list, next, err := bucketsAt(o, v, m.Snapshot, m.From)
	reply := &wire.SavedBucketList{Complete: true, Next: next}
	for _, b := range list {
		reply.List = append(reply.List, wire.SavedBucket{
			BucketTraits: wire.BucketTraits{Created: b.Created, Settings: b.Settings, Generation: b.Generation, OwnsDirectory: b.OwnsDirectory},
			Name:         b.Name, ID: b.ID, Root: b.Root, Number: b.Number, Document: documentAt(o, v, m.Snapshot, b.Root),
		})
	}
	return reply, cmp.Or(err, o.Damage)
}
