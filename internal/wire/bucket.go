package wire

import "github.com/ashlarfs/ashlar"

// Messages about buckets as a whole. docs/internals/protocol/buckets.md describes the rules.

const (
	kindCreateBucket Kind = 420
	kindSetBucket    Kind = 421
	kindDeleteBucket Kind = 422
	kindListBuckets  Kind = 423
	kindBucketList   Kind = 424
	kindDeleteReply  Kind = 425

	kindSetBucketUser Kind = 1930
)

var (
	_ = registerChange[CreateBucket]()
	_ = registerChange[SetBucket]()
	_ = registerChange[SetBucketUser]()
	_ = registerChange[DeleteBucket]()
	_ = register[ListBuckets]()
	_ = register[BucketList]()
	_ = register[DeleteBucketReply]()
)

// Limits of buckets.
const (
	BucketNameMax = 63   // bytes
	BucketListMax = 500  // buckets in one BucketList
	KeyMax        = 1024 // bytes in the key of an object
)

// The subjects of a NotExist error from a bucket operation.
const (
	SubjectBucket  = "bucket"
	SubjectKey     = "key"
	SubjectVersion = "version"
	SubjectUpload  = "upload"
)

// BucketACLXattr holds the POSIX ACL that S3 requests see on the private directory of a bucket.
const BucketACLXattr = "trusted.ashlar.s3.acl"

// BucketMessage is the body of an operation on a bucket or its objects.
type BucketMessage interface {
	Message
	bucketMessage()
}

// BucketRef names a bucket. The ID tells it from an earlier bucket with the same name.
type BucketRef struct {
	Name string
	ID   uint64
	// AsOwner replaces the credential of the operation with the owner and the group of the
	// bucket's directory.
	AsOwner bool
	// Time is the sender's time of day in a request that may begin a retention period, otherwise 0.
	Time int64
}

func (*BucketRef) bucketMessage() {}

func (r *BucketRef) fields(c *Codec) {
	Text(c, &r.Name, BucketNameMax)
	U64(c, &r.ID)
	Bool(c, &r.AsOwner)
	I64(c, &r.Time)
}

// Versioning is the versioning state of a bucket.
type Versioning uint8

// The versioning states. A bucket never returns to VersioningOff.
const (
	VersioningOff Versioning = iota
	VersioningEnabled
	VersioningSuspended
)

// BucketSettings are the settings that the masters enforce.
type BucketSettings struct {
	Versioning Versioning
	// ObjectLock requires VersioningEnabled, and cannot be turned off.
	ObjectLock bool
	// DefaultMode is the retention mode of a new version that names none. Its period is
	// DefaultDays or DefaultYears.
	DefaultMode  RetentionMode
	DefaultDays  uint32
	DefaultYears uint32
}

// CodeBucketSettings codes the settings of a bucket.
func CodeBucketSettings(c *Codec, s *BucketSettings) {
	U8(c, &s.Versioning)
	Bool(c, &s.ObjectLock)
	U8(c, &s.DefaultMode)
	U32(c, &s.DefaultDays)
	U32(c, &s.DefaultYears)
}

// CreateBucket makes a directory a bucket, and writes Documents in the same commit. It creates
// the missing directories of Path and follows no symbolic link. The reply is a BucketList with
// the new bucket.
type CreateBucket struct {
	BucketRef
	Volume string
	Path   string
	// NewDirectory refuses an existing directory. DeleteBucket then removes the directory again.
	NewDirectory bool
	Settings     BucketSettings
	Documents    PutDocuments
}

// Kind implements Message.
func (*CreateBucket) Kind() Kind { return kindCreateBucket }

// Fields implements Message.
func (m *CreateBucket) Fields(c *Codec) {
	m.BucketRef.fields(c)
	Text(c, &m.Volume, nameMax)
	Text(c, &m.Path, ashlar.PathMax)
	Bool(c, &m.NewDirectory)
	CodeBucketSettings(c, &m.Settings)
	m.Documents.Fields(c)
}

// SetBucketUser adds a user to the ACL of a bucket's private directory, or removes the user. It does not
// change any other directory. The reply is Empty.
type SetBucketUser struct {
	BucketRef
	UID, GID uint32
	Admit    bool
}

// Kind implements Message.
func (*SetBucketUser) Kind() Kind { return kindSetBucketUser }

// Fields implements Message.
func (m *SetBucketUser) Fields(c *Codec) {
	m.BucketRef.fields(c)
	U32(c, &m.UID)
	U32(c, &m.GID)
	Bool(c, &m.Admit)
}

// SetBucket changes the settings of a bucket. It fails with Conflict if the result would be
// object lock without versioning. The reply is a BucketList with the bucket.
type SetBucket struct {
	BucketRef
	// SetVersioning takes the versioning state from Settings. SetLock takes the other fields.
	SetVersioning bool
	SetLock       bool
	Settings      BucketSettings
}

// Kind implements Message.
func (*SetBucket) Kind() Kind { return kindSetBucket }

// Fields implements Message.
func (m *SetBucket) Fields(c *Codec) {
	m.BucketRef.fields(c)
	Bool(c, &m.SetVersioning)
	Bool(c, &m.SetLock)
	CodeBucketSettings(c, &m.Settings)
}

// DeleteBucket removes a bucket, and writes Documents in the same commit. It aborts unfinished
// uploads. It fails with NotEmpty if the bucket has objects. The reply is a DeleteBucketReply.
type DeleteBucket struct {
	BucketRef
	// KeepFiles leaves the files in the directory. It is ignored for a bucket with object lock.
	KeepFiles bool
	// Purge deletes the old versions, and the objects whose keys are not paths. It fails with
	// NotOwner at the first locked version.
	Purge     bool
	Documents PutDocuments
}

// Kind implements Message.
func (*DeleteBucket) Kind() Kind { return kindDeleteBucket }

// Fields implements Message.
func (m *DeleteBucket) Fields(c *Codec) {
	m.BucketRef.fields(c)
	Bool(c, &m.KeepFiles)
	Bool(c, &m.Purge)
	m.Documents.Fields(c)
}

// DeleteBucketReply reports whether the bucket is gone. If it is not, the operation has removed
// a bounded part of the uploads and versions, and the caller repeats it.
type DeleteBucketReply struct {
	Done bool
}

// Kind implements Message.
func (*DeleteBucketReply) Kind() Kind { return kindDeleteReply }

// Fields implements Message.
func (m *DeleteBucketReply) Fields(c *Codec) { Bool(c, &m.Done) }

// ListBuckets lists buckets in order of name, beginning with From. A Limit of 0 means
// BucketListMax. The reply is a BucketList.
type ListBuckets struct {
	From  string
	Limit uint32
}

// Kind implements Message.
func (*ListBuckets) Kind() Kind { return kindListBuckets }

// Fields implements Message.
func (m *ListBuckets) Fields(c *Codec) {
	Text(c, &m.From, BucketNameMax+1)
	U32(c, &m.Limit)
}

// BucketState is the masters' record of a bucket.
type BucketState struct {
	Name string
	ID   uint64
	// Volume and Path are the current location. A bucket follows its directory through renames.
	Volume   string
	Path     string
	Created  int64
	Settings BucketSettings
	// Unmapped counts the current objects that are not files, because their keys are not paths.
	// Versions counts old versions and delete markers. Uploads counts unfinished uploads.
	Unmapped, Versions, Uploads uint64
}

// BucketList is a page of buckets. Next is the From of the following page, or empty at the end.
type BucketList struct {
	Buckets []BucketState
	Next    string
}

// Kind implements Message.
func (*BucketList) Kind() Kind { return kindBucketList }

// Fields implements Message.
func (m *BucketList) Fields(c *Codec) {
	List(c, &m.Buckets, BucketListMax, func(c *Codec, b *BucketState) {
		Text(c, &b.Name, BucketNameMax)
		U64(c, &b.ID)
		Text(c, &b.Volume, nameMax)
		Text(c, &b.Path, ashlar.PathMax)
		I64(c, &b.Created)
		CodeBucketSettings(c, &b.Settings)
		U64(c, &b.Unmapped)
		U64(c, &b.Versions)
		U64(c, &b.Uploads)
	})
	Text(c, &m.Next, BucketNameMax)
}

// DocumentsOf returns the documents that an operation writes if it ends with reply, or nil.
func DocumentsOf(body, reply Message) *PutDocuments {
	switch m := body.(type) {
	case *CreateBucket:
		return &m.Documents
	case *DeleteBucket:
		if r, ok := reply.(*DeleteBucketReply); ok && r.Done {
			return &m.Documents
		}
	}
	return nil
}
