package wire

import "github.com/ashlarfs/ashlar"

// Messages that read buckets in volume snapshots, and that restore them.

const (
	// BucketDocuments is the name prefix of the configuration records of buckets.
	BucketDocuments = "bucket/"
	// SavedObjectXattr holds a SavedObject in the copy of a bucket, until ImportObject or ImportEntry uses it.
	SavedObjectXattr = "trusted.ashlar.s3.saved"
	// SavedBucketXattr marks the directory that holds the BucketEntry files in the copy of a bucket.
	SavedBucketXattr = "trusted.ashlar.s3.bucket"
	// EntryNamesMax is the maximum number of file names that encode one BucketEntry.
	EntryNamesMax = 32
	// IndexCursorMax bounds a position in an index of a bucket. A byte of a key may be escaped.
	IndexCursorMax = 2*KeyMax + 64

	bucketDocumentMax = 1 << 20
)

// RestoresObjects reports whether an operation turns a client's own files into objects.
func RestoresObjects(m Message) bool {
	switch m.(type) {
	case *ImportEntry, *ImportObject, *RestoreObject:
		return true
	}
	return false
}

// BucketTraits are the properties of a bucket that the masters keep, and that a copy of the bucket gets too.
type BucketTraits struct {
	Created  int64
	Settings BucketSettings
	// Generation counts the imports that the bucket's versions have passed through. It is added to the
	// top bits of new version IDs, which therefore exceed all imported IDs.
	Generation uint16
	// OwnsDirectory means that the directory is removed with the bucket.
	OwnsDirectory bool
}

// SavedBucket is a bucket in a snapshot.
type SavedBucket struct {
	BucketTraits
	Name string `wire:"BucketNameMax"`
	ID   uint64
	Root ashlar.Inode // in the live volume
	// Number is the first of two inode numbers that no file has. Streams use them for the bucket's state.
	Number   ashlar.Inode
	Document []byte `wire:"bucketDocumentMax"` // the configuration record
}

// ListSavedBuckets lists the buckets of a snapshot in order of Root, beginning with From. Answer: SavedBucketList.
//
//wire:message 1260
type ListSavedBuckets struct {
	Volume   ashlar.VolumeID
	Snapshot uint64
	From     ashlar.Inode
}

// SavedBucketList is a page of the buckets of a snapshot.
//
//wire:message 1261
type SavedBucketList struct {
	// Complete is false if the snapshot was taken before the upgrade to 0.12.0 was finished. The list is then empty.
	Complete bool
	List     []SavedBucket `wire:"BucketListMax"`
	Next     ashlar.Inode  // 0 on the last page
}

// BucketEntry is an old version, a delete marker or an unmapped object.
type BucketEntry struct {
	Key string `wire:"KeyMax"`
	// Position orders the old versions and delete markers of a key. It is 0 for an unmapped object.
	Position uint64
	ID       VersionID
	Time     int64 // when the version was superseded, or the marker added
	Marker   bool
	// Inode is the file in the live volume. For a delete marker, it is a number that no file has.
	Inode ashlar.Inode
}

// ListBucketEntries lists the entries of a bucket that differ between two snapshots. If From is 0, it lists
// all entries of To. Answer: BucketEntryList.
//
//wire:message 1262
type ListBucketEntries struct {
	Volume   ashlar.VolumeID
	Root     ashlar.Inode
	From, To uint64
	After    []byte `wire:"IndexCursorMax"` // BucketEntryList.Next of the previous page
}

// BucketEntryList is a page of entries, in an order that depends only on the snapshots. A page can be
// empty although more follow.
//
//wire:message 1263
type BucketEntryList struct {
	Removed, Added []BucketEntry `wire:"ChangesMax"`
	Next           []byte        `wire:"IndexCursorMax"` // empty on the last page
}

// ListObjectChanges is ListChanges for a reader of buckets. The file of a BucketEntry counts as present,
// and a change of an object lock counts as a change of the inode.
//
//wire:message 1264
type ListObjectChanges struct{ ListChanges }

// GetSavedObject asks for the S3 state of a file or directory in a snapshot. Answer: SavedObject.
//
//wire:message 1265
type GetSavedObject struct {
	Inode ashlar.Inode
}

// SavedObject has the S3 state that an ordinary copy of a file or directory loses.
//
//wire:message 1266
type SavedObject struct {
	Value   []byte `wire:"ashlar.XattrValueMax"` // for SavedObjectXattr; empty outside buckets
	Entries uint32 // that refer to the file
}

// ImportBucket prepares a bucket for the objects of a saved bucket. It never weakens the settings. Answer: Empty.
//
//wire:message 1267 change
type ImportBucket struct {
	BucketRef
	Traits BucketTraits
}

// ImportEntry turns the names of a file into an entry of the bucket. They are in the directory Dir, which
// has SavedBucketXattr. It fails with Exist if the bucket has another entry in that place. Answer: Empty.
//
//wire:message 1268 change
type ImportEntry struct {
	BucketRef
	Entry BucketEntry // its Inode is ignored
	Dir   ashlar.Inode
	Names []string `wire:"EntryNamesMax,ashlar.NameMax"`
}

// ImportObject applies SavedObjectXattr to the file or directory at the path of a key, if it has one. Answer: Empty.
//
//wire:message 1269 change
type ImportObject struct {
	BucketRef
	Key string `wire:"KeyMax"`
}

// RestoreObject gives Target, which is a copy of Source in a snapshot, the S3 metadata of Source.
//
// If Name is set, Target is a file with the temporary name Temp in Dir. If Dir lies in a bucket, the file
// then becomes the newest version of the key that consists of Dir's path and Name. The answer, a BoolReply,
// reports that.
//
//wire:message 1270 change
type RestoreObject struct {
	Source, Target, Dir ashlar.Inode
	Temp                string `wire:"ashlar.NameMax"`
	Name                string `wire:"KeyMax"`
}

func (*RestoreObject) bucketMessage() {}

// HasBuckets asks whether a volume has a bucket. Answer: BoolReply.
//
//wire:message 1271
type HasBuckets struct {
	Volume ashlar.VolumeID
}

// BoolReply is the answer yes or no.
//
//wire:message 1272
type BoolReply struct {
	Yes bool
}
