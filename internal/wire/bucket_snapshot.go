package wire

import "github.com/ashlarfs/ashlar"

// Messages that read buckets in volume snapshots, and that restore them. All exist since 0.12.0.

const (
	kindListSavedBuckets  Kind = 1260
	kindSavedBucketList   Kind = 1261
	kindListBucketEntries Kind = 1262
	kindBucketEntryList   Kind = 1263
	kindListObjectChanges Kind = 1264
	kindGetSavedObject    Kind = 1265
	kindSavedObject       Kind = 1266
	kindImportBucket      Kind = 1267
	kindImportEntry       Kind = 1268
	kindImportObject      Kind = 1269
	kindRestoreObject     Kind = 1270
	kindHasBuckets        Kind = 1271
	kindBoolReply         Kind = 1272
)

var (
	_ = register[ListSavedBuckets]()
	_ = register[SavedBucketList]()
	_ = register[ListBucketEntries]()
	_ = register[BucketEntryList]()
	_ = register[ListObjectChanges]()
	_ = register[GetSavedObject]()
	_ = register[SavedObject]()
	_ = registerChange[ImportBucket]()
	_ = registerChange[ImportEntry]()
	_ = registerChange[ImportObject]()
	_ = registerChange[RestoreObject]()
	_ = register[HasBuckets]()
	_ = register[BoolReply]()
)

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

// CodeBucketTraits codes the traits of a bucket.
func CodeBucketTraits(c *Codec, t *BucketTraits) {
	I64(c, &t.Created)
	CodeBucketSettings(c, &t.Settings)
	U16(c, &t.Generation)
	Bool(c, &t.OwnsDirectory)
}

// SavedBucket is a bucket in a snapshot.
type SavedBucket struct {
	BucketTraits
	Name string
	ID   uint64
	Root ashlar.Inode // in the live volume
	// Number is the first of two inode numbers that no file has. Streams use them for the bucket's state.
	Number   ashlar.Inode
	Document []byte // the configuration record
}

// ListSavedBuckets lists the buckets of a snapshot in order of Root, beginning with From. Answer: SavedBucketList.
type ListSavedBuckets struct {
	Volume   ashlar.VolumeID
	Snapshot uint64
	From     ashlar.Inode
}

// Kind implements Message.
func (*ListSavedBuckets) Kind() Kind { return kindListSavedBuckets }

// Fields implements Message.
func (m *ListSavedBuckets) Fields(c *Codec) {
	U32(c, &m.Volume)
	U64(c, &m.Snapshot)
	U64(c, &m.From)
}

// SavedBucketList is a page of the buckets of a snapshot.
type SavedBucketList struct {
	// Complete is false if the snapshot was taken before the upgrade to 0.12.0 was finished. The list is then empty.
	Complete bool
	List     []SavedBucket
	Next     ashlar.Inode // 0 on the last page
}

// Kind implements Message.
func (*SavedBucketList) Kind() Kind { return kindSavedBucketList }

// Fields implements Message.
func (m *SavedBucketList) Fields(c *Codec) {
	Bool(c, &m.Complete)
	List(c, &m.List, BucketListMax, func(c *Codec, b *SavedBucket) {
		CodeBucketTraits(c, &b.BucketTraits)
		Text(c, &b.Name, BucketNameMax)
		U64(c, &b.ID)
		U64(c, &b.Root)
		U64(c, &b.Number)
		Blob(c, &b.Document, bucketDocumentMax)
	})
	U64(c, &m.Next)
}

// BucketEntry is an old version, a delete marker or an unmapped object.
type BucketEntry struct {
	Key string
	// Position orders the old versions and delete markers of a key. It is 0 for an unmapped object.
	Position uint64
	ID       VersionID
	Time     int64 // when the version was superseded, or the marker added
	Marker   bool
	// Inode is the file in the live volume. For a delete marker, it is a number that no file has.
	Inode ashlar.Inode
}

func codeBucketEntry(c *Codec, e *BucketEntry) {
	Text(c, &e.Key, KeyMax)
	U64(c, &e.Position)
	U64(c, &e.ID)
	I64(c, &e.Time)
	Bool(c, &e.Marker)
	U64(c, &e.Inode)
}

// ListBucketEntries lists the entries of a bucket that differ between two snapshots. If From is 0, it lists
// all entries of To. Answer: BucketEntryList.
type ListBucketEntries struct {
	Volume   ashlar.VolumeID
	Root     ashlar.Inode
	From, To uint64
	After    []byte // BucketEntryList.Next of the previous page
}

// Kind implements Message.
func (*ListBucketEntries) Kind() Kind { return kindListBucketEntries }

// Fields implements Message.
func (m *ListBucketEntries) Fields(c *Codec) {
	U32(c, &m.Volume)
	U64(c, &m.Root)
	U64(c, &m.From)
	U64(c, &m.To)
	Blob(c, &m.After, IndexCursorMax)
}

// BucketEntryList is a page of entries, in an order that depends only on the snapshots. A page can be
// empty although more follow.
type BucketEntryList struct {
	Removed, Added []BucketEntry
	Next           []byte // empty on the last page
}

// Kind implements Message.
func (*BucketEntryList) Kind() Kind { return kindBucketEntryList }

// Fields implements Message.
func (m *BucketEntryList) Fields(c *Codec) {
	List(c, &m.Removed, ChangesMax, codeBucketEntry)
	List(c, &m.Added, ChangesMax, codeBucketEntry)
	Blob(c, &m.Next, IndexCursorMax)
}

// ListObjectChanges is ListChanges for a reader of buckets. The file of a BucketEntry counts as present,
// and a change of an object lock counts as a change of the inode.
type ListObjectChanges struct{ ListChanges }

// Kind implements Message.
func (*ListObjectChanges) Kind() Kind { return kindListObjectChanges }

// GetSavedObject asks for the S3 state of a file or directory in a snapshot. Answer: SavedObject.
type GetSavedObject struct {
	Inode ashlar.Inode
}

// Kind implements Message.
func (*GetSavedObject) Kind() Kind { return kindGetSavedObject }

// Fields implements Message.
func (m *GetSavedObject) Fields(c *Codec) { U64(c, &m.Inode) }

// SavedObject has the S3 state that an ordinary copy of a file or directory loses.
type SavedObject struct {
	Value   []byte // for SavedObjectXattr; empty outside buckets
	Entries uint32 // that refer to the file
}

// Kind implements Message.
func (*SavedObject) Kind() Kind { return kindSavedObject }

// Fields implements Message.
func (m *SavedObject) Fields(c *Codec) {
	Blob(c, &m.Value, ashlar.XattrValueMax)
	U32(c, &m.Entries)
}

// ImportBucket prepares a bucket for the objects of a saved bucket. It never weakens the settings. Answer: Empty.
type ImportBucket struct {
	BucketRef
	Traits BucketTraits
}

// Kind implements Message.
func (*ImportBucket) Kind() Kind { return kindImportBucket }

// Fields implements Message.
func (m *ImportBucket) Fields(c *Codec) {
	m.BucketRef.fields(c)
	CodeBucketTraits(c, &m.Traits)
}

// ImportEntry turns the names of a file into an entry of the bucket. They are in the directory Dir, which
// has SavedBucketXattr. It fails with Exist if the bucket has another entry in that place. Answer: Empty.
type ImportEntry struct {
	BucketRef
	Entry BucketEntry // its Inode is ignored
	Dir   ashlar.Inode
	Names []string
}

// Kind implements Message.
func (*ImportEntry) Kind() Kind { return kindImportEntry }

// Fields implements Message.
func (m *ImportEntry) Fields(c *Codec) {
	m.BucketRef.fields(c)
	codeBucketEntry(c, &m.Entry)
	U64(c, &m.Dir)
	List(c, &m.Names, EntryNamesMax, func(c *Codec, name *string) { Text(c, name, ashlar.NameMax) })
}

// ImportObject applies SavedObjectXattr to the file or directory at the path of a key, if it has one. Answer: Empty.
type ImportObject struct {
	BucketRef
	Key string
}

// Kind implements Message.
func (*ImportObject) Kind() Kind { return kindImportObject }

// Fields implements Message.
func (m *ImportObject) Fields(c *Codec) {
	m.BucketRef.fields(c)
	Text(c, &m.Key, KeyMax)
}

// RestoreObject gives Target, which is a copy of Source in a snapshot, the S3 metadata of Source.
//
// If Name is set, Target is a file with the temporary name Temp in Dir. If Dir lies in a bucket, the file
// then becomes the newest version of the key that consists of Dir's path and Name. The answer, a BoolReply,
// reports that.
type RestoreObject struct {
	Source, Target, Dir ashlar.Inode
	Temp, Name          string
}

func (*RestoreObject) bucketMessage() {}

// Kind implements Message.
func (*RestoreObject) Kind() Kind { return kindRestoreObject }

// Fields implements Message.
func (m *RestoreObject) Fields(c *Codec) {
	U64(c, &m.Source)
	U64(c, &m.Target)
	U64(c, &m.Dir)
	Text(c, &m.Temp, ashlar.NameMax)
	Text(c, &m.Name, KeyMax)
}

// HasBuckets asks whether a volume has a bucket. Answer: BoolReply.
type HasBuckets struct {
	Volume ashlar.VolumeID
}

// Kind implements Message.
func (*HasBuckets) Kind() Kind { return kindHasBuckets }

// Fields implements Message.
func (m *HasBuckets) Fields(c *Codec) { U32(c, &m.Volume) }

// BoolReply is the answer yes or no.
type BoolReply struct {
	Yes bool
}

// Kind implements Message.
func (*BoolReply) Kind() Kind { return kindBoolReply }

// Fields implements Message.
func (m *BoolReply) Fields(c *Codec) { Bool(c, &m.Yes) }
