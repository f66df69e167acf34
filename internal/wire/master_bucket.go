package wire

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// Messages about buckets as a whole. docs/internals/protocol/buckets.md describes the rules.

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
	Name string `wire:"BucketNameMax"`
	ID   uint64
	// AsOwner replaces the credential of the operation with the owner and the group of the
	// bucket's directory.
	AsOwner bool
	// Time is the sender's time of day in a request that may begin a retention period, otherwise 0.
	Time int64
}

func (*BucketRef) bucketMessage() {}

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

// CreateBucket makes a directory a bucket, and writes Documents in the same commit. It creates
// the missing directories of Path and follows no symbolic link. The reply is a BucketList with
// the new bucket.
//
//wire:message 420 change
type CreateBucket struct {
	BucketRef
	Volume string `wire:"nameMax"`
	Path   string `wire:"ashlar.PathMax"`
	// NewDirectory refuses an existing directory. DeleteBucket then removes the directory again.
	NewDirectory bool
	Settings     BucketSettings
	Documents    PutDocuments
}

// SetBucketUser adds a user to the ACL of a bucket's private directory, or removes the user. It does not
// change any other directory. The reply is Empty.
//
//wire:message 1930 change
type SetBucketUser struct {
	BucketRef
	UID, GID uint32
	Admit    bool
}

// SetBucket changes the settings of a bucket. It fails with Conflict if the result would be
// object lock without versioning. The reply is a BucketList with the bucket.
//
//wire:message 421 change
type SetBucket struct {
	BucketRef
	// SetVersioning takes the versioning state from Settings. SetLock takes the other fields.
	SetVersioning bool
	SetLock       bool
	Settings      BucketSettings
}

// DeleteBucket removes a bucket, and writes Documents in the same commit. It aborts unfinished
// uploads. It fails with NotEmpty if the bucket has objects. The reply is a DeleteBucketReply.
//
//wire:message 422 change
type DeleteBucket struct {
	BucketRef
	// KeepFiles leaves the files in the directory. It is ignored for a bucket with object lock.
	KeepFiles bool
	// Purge deletes the old versions, and the objects whose keys are not paths. It fails with
	// NotOwner at the first locked version.
	Purge     bool
	Documents PutDocuments
}

// DeleteBucketReply reports whether the bucket is gone. If it is not, the operation has removed
// a bounded part of the uploads and versions, and the caller repeats it.
//
//wire:message 425
type DeleteBucketReply struct {
	Done bool
}

// ListBuckets lists buckets in order of name, beginning with From. A Limit of 0 means
// BucketListMax. The reply is a BucketList.
//
//wire:message 423
type ListBuckets struct {
	From  string `wire:"BucketNameMax+1"`
	Limit uint32
}

// BucketState is the masters' record of a bucket.
type BucketState struct {
	Name string `wire:"BucketNameMax"`
	ID   uint64
	// Volume and Path are the current location. A bucket follows its directory through renames.
	Volume   string `wire:"nameMax"`
	Path     string `wire:"ashlar.PathMax"`
	Created  int64
	Settings BucketSettings
	// Unmapped counts the current objects that are not files, because their keys are not paths.
	// Versions counts old versions and delete markers. Uploads counts unfinished uploads.
	Unmapped, Versions, Uploads uint64
}

// BucketList is a page of buckets. Next is the From of the following page, or empty at the end.
//
//wire:message 424
type BucketList struct {
	Buckets []BucketState `wire:"BucketListMax"`
	Next    string        `wire:"BucketNameMax"`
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

// Public access to buckets, and the clients of S3 gateways.

const (
	kindS3Client Kind = 1390 // not a message, see codeS3Client
)

// publicRead is the entry of ObjectInfo.Headers that marks a public object.
var publicRead = Pair{"x-amz-acl", "public-read"}

// Public reports whether the object has the ACL public-read. Its bucket decides whether the ACL counts.
func (i *ObjectInfo) Public() bool { return slices.Contains(i.Headers, publicRead) }

// SetPublic gives the object the ACL public-read or private. An object whose headers are at their
// limit stays private. SetPublic does not modify the array of Headers, which may be shared.
func (i *ObjectInfo) SetPublic(public bool) {
	switch {
	case public == i.Public():
	case public:
		headers, c := append(slices.Clone(i.Headers), publicRead), Encoder(nil)
		if codePairs(c, &headers); c.Err() == nil {
			i.Headers = headers
		}
	default:
		i.Headers = slices.DeleteFunc(slices.Clone(i.Headers), func(p Pair) bool { return p == publicRead })
	}
}

// SetObjectACL changes the ACL of a version. The reply is like that of SetObject.
//
//wire:message 1391 change
type SetObjectACL struct {
	BucketRef
	Key     string `wire:"KeyMax"`
	Version VersionID
	Public  bool
}

// ProxiesDocument is the document that holds [TrustedProxies] as JSON.
const ProxiesDocument = "s3proxies"

// TrustedProxies lists the HTTP proxies that may report the addresses of S3 clients.
type TrustedProxies struct {
	Networks []netip.Prefix `json:"networks,omitempty"`
}

// S3Client is the client for which a gateway sends an operation. It affects only the event log.
type S3Client struct {
	Key       string // the name of its S3 key, or "anonymous"
	Addr      string
	Operation string // such as "PutBucketPolicy"
}

// codeS3Client codes the optional client before the body of an Operation. kindS3Client tells it from a body.
func codeS3Client(c *Codec, client **S3Client) {
	if c.reading {
		var next Kind
		if U16(new(*c), &next); next == kindS3Client {
			*client = new(S3Client)
		}
	}
	if s := *client; s != nil {
		U16(c, new(kindS3Client))
		Text(c, &s.Key, EventTextMax)
		Text(c, &s.Addr, EventTextMax)
		Text(c, &s.Operation, EventTextMax)
	}
}

// BucketStateDir is the name of the directory with the state of a bucket in a stream, or its prefix if a file
// has that name. The directory has the extended attribute SavedBucketXattr, whose value is the name of the bucket.
const BucketStateDir = ".ashlar-bucket"

// BucketStateName returns the n-th name that a state directory can have. A stream uses the first free one.
func BucketStateName(n int) string {
	if n == 0 {
		return BucketStateDir
	}
	return fmt.Sprintf("%s.%d", BucketStateDir, n)
}

// BucketCopyDocuments returns the prefix of the records of a volume's bucket copies that wait for their restore.
func BucketCopyDocuments(volume ashlar.VolumeID) string {
	return fmt.Sprintf("bucket-copy/%d/", volume)
}

// RetentionDocument is the document that holds a [RetentionLimit] as JSON.
const RetentionDocument = "s3retention"

// RetentionDaysMax is the highest and the default limit: 100 years.
const RetentionDaysMax = 36525

// RetentionLimit bounds the retention period of new object locks. The masters enforce it.
type RetentionLimit struct {
	Days uint32 `json:"days"` // 0 means RetentionDaysMax
}

// RetentionDays returns the most days that a period of years and days can have.
func RetentionDays(years, days uint32) uint32 { return 365*years + (years+3)/4 + days }
