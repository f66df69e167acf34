package key

import (
	"encoding/binary"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Kinds of volume snapshots in partition 0, since 0.10.0.
const (
	KindSnapshotSupport Kind = 0x80 // obsolete; a migration deletes it
	KindSnapshotting    Kind = 0x81 // present once any volume has had a snapshot
	KindSnapshotState   Kind = 0x82 // volume -> the snapshot that changes are saved for
	KindSnapshot        Kind = 0x83 // volume, slot -> a snapshot
	KindRollback        Kind = 0x84 // volume -> a rollback in progress
	KindSnapshotWork    Kind = 0x85 // volume, slot: a snapshot that is temporary, pending or being deleted
)

// KindSnapdirVisible is in partition 0, since 0.12.0: volume whose /.snapshots an administrator has made visible.
const KindSnapdirVisible Kind = 0x86

// KindVolumeWatch is in partition 0, since 0.16.0: volume -> its only writer during a transfer.
const KindVolumeWatch Kind = 0x8d

// Kinds of volume snapshots in a volume's partition, since 0.10.0.
const (
	KindSaved      Kind = 0x88 // versioned key, snapshot -> its value in that snapshot
	KindSavedIndex Kind = 0x89 // volume, snapshot, versioned key: it has a saved value
	KindRetained   Kind = 0x8a // data version -> number of saved inodes that have it
	KindSharedData Kind = 0x8b // inode -> the data version that it shares with snapshots
	KindLeftXattrs Kind = 0x8c // deleted inode whose extended attributes are still to be deleted
)

// Kinds for the buckets in volume snapshots, since 0.12.0.
const (
	KindBucketSnapshots Kind = 0x87 // in partition 0: the ID of the first snapshot that includes buckets
	KindBucketCopy      Kind = 0x8f // root of a volume, root of a bucket, part -> the bucket as of the newest snapshot
)

// BucketSnapshots is the ID of the first snapshot that includes buckets.
func BucketSnapshots() []byte { return make0(KindBucketSnapshots, 0) }

// BucketCopy is the copy of a bucket's record in its volume.
func BucketCopy(volumeRoot, root ashlar.Inode) []byte { return bucketCopy(volumeRoot, root, 0) }

// BucketDocumentCopy is the copy of a bucket's configuration record in its volume.
func BucketDocumentCopy(volumeRoot, root ashlar.Inode) []byte { return bucketCopy(volumeRoot, root, 1) }

func bucketCopy(volumeRoot, root ashlar.Inode, part uint8) []byte {
	return append(binary.BigEndian.AppendUint64(u64key(KindBucketCopy, volumeRoot, 9), uint64(root)), part)
}

// BucketCopyRoot returns the root of the bucket in a BucketCopy or BucketDocumentCopy key.
func BucketCopyRoot(k []byte) ashlar.Inode { return ashlar.Inode(Tail64(k, 1)) }

// Snapshotting is present once any volume has had a snapshot.
func Snapshotting() []byte { return make0(KindSnapshotting, 0) }

// SnapshotState is the record that every change of a volume with snapshots reads.
func SnapshotState(v ashlar.VolumeID) []byte { return u32key(KindSnapshotState, v) }

// Snapshot is the record of a volume snapshot.
func Snapshot(v ashlar.VolumeID, slot ashlar.Partition) []byte {
	return pair32(KindSnapshot, v, uint32(slot))
}

// SnapshotWork marks a snapshot that the leader has to watch.
func SnapshotWork(v ashlar.VolumeID, slot ashlar.Partition) []byte {
	return pair32(KindSnapshotWork, v, uint32(slot))
}

// VolumeWatch records whether a volume has had only one writer.
func VolumeWatch(v ashlar.VolumeID) []byte { return u32key(KindVolumeWatch, v) }

// SnapdirVisible marks a volume whose /.snapshots an administrator has made visible.
func SnapdirVisible(v ashlar.VolumeID) []byte { return u32key(KindSnapdirVisible, v) }

// Rollback is the record of a rollback in progress.
func Rollback(v ashlar.VolumeID) []byte { return u32key(KindRollback, v) }

// Retained counts the references to a data version.
func Retained(data ashlar.Inode) []byte { return u64key(KindRetained, data, 0) }

// SharedData is present while a file shares its data with a saved inode.
func SharedData(ino ashlar.Inode) []byte { return u64key(KindSharedData, ino, 0) }

// LeftXattrs marks a deleted inode that still has extended attributes.
func LeftXattrs(ino ashlar.Inode) []byte { return u64key(KindLeftXattrs, ino, 0) }

// Versioned is a key whose old values snapshots keep: an inode, or a dentry, cookie, link or extended
// attribute of one, or a hold, an index entry or the copy of a bucket. It is encoded so that it sorts by inode:
//
//	| inode u64 | kind u8 | the rest of the key |
type Versioned []byte

const versionedHead = 9

// VersionedOf converts a key of one of those kinds.
func VersionedOf(k []byte) Versioned {
	return slices.Concat(k[head:head+8], k[head-1:head], k[head+8:])
}

// IsVersioned reports whether a key is one of the versioned keys that clients read in a snapshot.
func IsVersioned(k []byte) bool {
	return len(k) >= head+8 && KindOf(k) >= KindInode && KindOf(k) <= KindXattr
}

// InSnapshot reports whether a key is a versioned key of an inode in a snapshot. No such key is stored.
func InSnapshot(k []byte) bool { return IsVersioned(k) && wire.InSnapshot(Owner(k)) }

// Owner returns the inode that a key of a versioned kind belongs to.
func Owner(k []byte) ashlar.Inode { return ashlar.Inode(Tail64(k, 0)) }

// WithOwner returns the same key of another inode.
func WithOwner(k []byte, ino ashlar.Inode) []byte {
	return append(u64key(KindOf(k), ino, len(k)), k[head+8:]...)
}

// Valid reports whether v is long enough for its methods.
func (v Versioned) Valid() bool { return len(v) >= versionedHead }

// Owner returns the inode that the key belongs to.
func (v Versioned) Owner() ashlar.Inode { return ashlar.Inode(binary.BigEndian.Uint64(v)) }

// Kind returns the kind of the key.
func (v Versioned) Kind() Kind { return Kind(v[8]) }

// Name returns the name in the key of a dentry or an extended attribute.
func (v Versioned) Name() string { return string(v[versionedHead:]) }

// Key returns the key of the live value.
func (v Versioned) Key() []byte {
	return append(u64key(v.Kind(), v.Owner(), len(v)), v[versionedHead:]...)
}

// Saved is the value of a key in a snapshot. A NUL byte, which no name contains, separates the two.
func Saved(v Versioned, snapshot uint64) []byte {
	k := append(makeIn(VolumePartition, KindSaved, len(v)+9), v...)
	return binary.BigEndian.AppendUint64(append(k, 0), snapshot)
}

// SavedParts returns the arguments of Saved. The result aliases k.
func SavedParts(k []byte) (Versioned, uint64) {
	return k[head : len(k)-9], binary.BigEndian.Uint64(k[len(k)-8:])
}

// SavedFrom returns the bounds of the saved values of a key from a snapshot on.
func SavedFrom(v Versioned, snapshot uint64) (lo, hi []byte) {
	lo = Saved(v, snapshot)
	return lo, after(lo[:len(lo)-8])
}

// SavedOnward returns the bounds of the saved values of v and of all later keys of its inode and kind.
func SavedOnward(v Versioned) (lo, hi []byte) {
	lo = append(makeIn(VolumePartition, KindSaved, len(v)), v...)
	return lo, after(lo[:head+versionedHead])
}

// SavedIndex marks a key that has a saved value for a snapshot. An empty v gives the lower bound
// of the snapshot's marks.
func SavedIndex(volume ashlar.VolumeID, snapshot uint64, v Versioned) []byte {
	k := binary.BigEndian.AppendUint32(makeIn(VolumePartition, KindSavedIndex, 12+len(v)), uint32(volume))
	return append(binary.BigEndian.AppendUint64(k, snapshot), v...)
}

// SavedIndexKey returns a copy of the versioned key in a SavedIndex key.
func SavedIndexKey(k []byte) Versioned { return slices.Clone(k[head+12:]) }

// Live returns the number that an inode of a snapshot has in the live volume.
func Live(ino ashlar.Inode) ashlar.Inode {
	return ashlar.InPartition[ashlar.Inode](VolumePartition, uint64(ino))
}
