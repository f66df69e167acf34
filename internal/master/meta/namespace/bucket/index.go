package bucket

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// setIndexed writes a key of an index that snapshots keep, or deletes it if r is nil.
func (b *bucketOp) setIndexed(kind key.Kind, name string, number uint64, r key.Record) {
	var value []byte
	if r != nil {
		value = key.EncodeSize(r, 160)
	}
	b.ns.SetBucketKey(b.Volume, key.Indexed(kind, b.Root, name, number), value)
}

// storeVersion adds an entry to the index of versions. It moves to the next free position if its own is taken.
func (b *bucketOp) storeVersion(name string, position uint64, v *oldVersion) uint64 {
	for ; b.Versions > 0; position++ {
		if _, taken := b.ns.Tx.Get(key.Indexed(key.KindVersion, b.Root, name, ^position)); !taken {
			break
		}
	}
	b.setIndexed(key.KindVersion, name, ^position, v)
	b.setIndexed(key.KindVersionID, name, uint64(v.ID), new(key.Number(position)))
	b.Versions++
	return position
}

// addMarker adds a delete marker as the newest entry of a key.
func (b *bucketOp) addMarker(name string, id wire.VersionID) error {
	position, err := b.nextID()
	if err == nil {
		b.storeVersion(name, position, &oldVersion{ID: id, Time: b.ns.Env.Now})
	}
	return err
}

// addOldFile adds a file to the index of versions, with a summary unless r is nil. The caller writes the inode.
func (b *bucketOp) addOldFile(name string, position uint64, v *oldVersion, i *namespace.Inode, r *objectRecord) {
	h := b.ns.ProtectionOf(i)
	h.Entries++
	if !i.Attr.IsWriteOnce() { // a program may still have the file open
		h.Frozen, i.Attr.Flags = true, i.Attr.Flags|ashlar.WriteOnce
	}
	b.ns.SetProtection(i, h)
	v.Inode = i.Attr.Inode
	position = b.storeVersion(name, position, v)
	if r != nil && h.Entries == 1 { // through another entry, the file could become writable again
		b.setIndexed(key.KindVersionSummary, name, ^position, newSummary(b.ID, i, r))
	}
}

// IndexedFile returns the bucket's root and the file in a record of the kind key.KindVersion or
// key.KindUnmapped. The file is 0 for a delete marker.
func IndexedFile(k, v []byte) (root, file ashlar.Inode, err error) {
	if key.KindOf(k) == key.KindUnmapped {
		var ino key.Number
		err = key.Decode(v, &ino)
		return key.Owner(k), ashlar.Inode(ino), err
	}
	file, _, err = DecodeOldVersion(v)
	return key.Owner(k), file, err
}

// DecodeOldVersion returns the file and the ID in a record of the kind key.KindVersion. The file is 0 for a delete marker.
func DecodeOldVersion(value []byte) (file ashlar.Inode, id wire.VersionID, err error) {
	var old oldVersion
	err = key.Decode(value, &old)
	return old.Inode, old.ID, err
}
