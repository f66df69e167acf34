package wire

import "github.com/ashlarfs/ashlar"

// Messages about the objects in a bucket.

// Limits of objects.
const (
	StageMax      = 64   // files in one StageFiles
	ObjectPageMax = 1000 // entries in one ObjectPage
	// PairsBytesMax bounds the names and values of all headers of an object, and of all its tags.
	PairsBytesMax = 16 << 10
	// PartTableMax bounds the part table of an object, in bytes.
	PartTableMax = 60 << 10

	pairsMax = 1024
	tokenMax = 128 // an ETag, or a field of a Checksum
)

// VersionID identifies a version of a key. The masters never reuse one.
type VersionID uint64

// The reserved version IDs.
const (
	// LatestVersion selects the newest version in a request.
	LatestVersion VersionID = 0
	// NullVersion is the ID of a version that was uploaded without versioning.
	NullVersion VersionID = 1
)

// Pair is a header or a tag of an object.
type Pair struct{ Name, Value string }

func codePairs(c *Codec, pairs *[]Pair) {
	size := 0
	List(c, pairs, pairsMax, func(c *Codec, p *Pair) {
		Text(c, &p.Name, PairsBytesMax)
		Text(c, &p.Value, PairsBytesMax)
		size += len(p.Name) + len(p.Value)
	})
	if size > PairsBytesMax {
		c.Fail("%d bytes of headers or tags, limit %d", size, PairsBytesMax)
	}
}

// Checksum is the checksum of an object in the words of the S3 API, such as
// {"CRC32", "FULL_OBJECT", "AAAAAA=="}. The masters do not interpret it.
type Checksum struct{ Algorithm, Type, Value string }

// ObjectInfo is the S3 metadata of an object.
//
// If another protocol changes the file, the masters report the ETag "INODE-VERSION" and clear
// Checksum, Parts, Upload and the ACL. The other Headers and the Tags remain.
type ObjectInfo struct {
	ETag     string // without quotes
	Checksum Checksum
	Parts    uint32       // the number of parts of a multipart upload, otherwise 0
	Upload   ashlar.Inode // the multipart upload that created the object, otherwise 0
	Headers  []Pair
	Tags     []Pair
}

// Fields codes the metadata of an object.
func (i *ObjectInfo) Fields(c *Codec) {
	Text(c, &i.ETag, tokenMax)
	Text(c, &i.Checksum.Algorithm, tokenMax)
	Text(c, &i.Checksum.Type, tokenMax)
	Text(c, &i.Checksum.Value, tokenMax)
	U32(c, &i.Parts)
	U64(c, &i.Upload)
	codePairs(c, &i.Headers)
	codePairs(c, &i.Tags)
}

// RetentionMode is the mode of a retention period.
type RetentionMode uint8

// The retention modes.
const (
	NoRetention RetentionMode = iota
	// Governance retention can be shortened or ignored by a request with Bypass.
	Governance
	// Compliance retention can only be extended.
	Compliance
)

// LegalHold is the legal hold status of a version.
type LegalHold uint8

// The legal hold states.
const (
	LegalHoldUnset LegalHold = iota
	LegalHoldOn
	LegalHoldOff
)

// ObjectLock is the retention period and the legal hold of a version.
type ObjectLock struct {
	Mode      RetentionMode
	Until     int64 // nanoseconds since 1970
	LegalHold LegalHold
}

// Condition is the precondition of a change. A change whose precondition is false fails with
// Conflict. If ETag or Modified is set and there is no such object, it fails with NotExist.
type Condition struct {
	Absent   bool   // the key has no current object
	ETag     string `wire:"tokenMax"` // unless empty, the object has this ETag; "*" matches any
	Modified int64  // unless 0, the object has this modification time
}

// BucketObject is one version of a key, a delete marker, or an unfinished upload.
//
//wire:message 430
type BucketObject struct {
	Key     string    `wire:"KeyMax"`
	Version VersionID // of an upload, its ID
	// Versioned reports that the bucket has or had versioning, so that clients are shown Version.
	Versioned bool
	Latest    bool
	Marker    bool // a delete marker
	Size      uint64
	Modified  int64
	// Arrived is set for a file that another protocol has written. It is the time of the last change
	// of the inode. Modified may be much earlier, because tools such as cp -p set it.
	Arrived int64
	// Superseded is the time at which an old version stopped being the current object.
	Superseded int64
	Info       ObjectInfo
	Lock       ObjectLock

	// The following fields are set only in the reply to GetObject.

	Inode     ashlar.Inode
	Content   uint64 // the content version of the inode
	Data      Object
	PartTable []byte `wire:"PartTableMax"`
}

func (m *BucketObject) summary(c *Codec) {
	Text(c, &m.Key, KeyMax)
	U64(c, &m.Version)
	Bool(c, &m.Versioned)
	Bool(c, &m.Latest)
	Bool(c, &m.Marker)
	U64(c, &m.Size)
	I64(c, &m.Modified)
	I64(c, &m.Arrived)
	I64(c, &m.Superseded)
	m.Info.Fields(c)
	m.Lock.Fields(c)
}

// StageFiles creates files without names, which the session has open until it passes them to
// PutObject or CommitPart, or releases them. The reply is StageFilesReply.
//
//wire:message 1366 change
type StageFiles struct {
	BucketRef
	// Count is the most files to create. A quota may allow fewer.
	Count uint32
	// Size is the expected size of each file. It is checked against quotas, but not charged.
	Size uint64
	// Wide extends the layout beyond the first chunk, whatever Size is.
	Wide bool
	// Source, unless 0, makes the only file a clone. The operation fails with Conflict if the
	// content version of the source is not Content. With OfUpload the source is an upload.
	Source   ashlar.Inode
	Content  uint64
	OfUpload bool
	// Directory selects the pool of the files. It is an object key up to and including its last slash,
	// and need not exist.
	Directory string `wire:"KeyMax"`
}

// StageFilesReply is the reply to StageFiles.
//
//wire:message 1367
type StageFilesReply struct {
	StagedFiles
	// SeveralPools says that other directories may have another pool.
	SeveralPools bool
}

// StagedFile is a file without a name.
type StagedFile struct {
	Inode ashlar.Inode
	Data  Object
}

// StagedFiles lists staged files. Hint, UID and GID are for the headers of chunks. It has a kind
// because the stored result of a session may consist of it alone.
//
//wire:message 432
type StagedFiles struct {
	Files    []StagedFile `wire:"StageMax"`
	Hint     string       `wire:"HintMax"` // "volume:/path" of the bucket
	UID, GID uint32
}

// PutObject makes a staged file the current object of a key, in one commit. The data must be on
// stable storage. The reply is a BucketObject without headers and tags.
//
// If Info.Upload is set, the same commit ends that upload. The operation fails with Busy if the
// upload has changed since Revision.
//
//wire:message 433 change
type PutObject struct {
	BucketRef
	Key       string       `wire:"KeyMax"`
	Inode     ashlar.Inode // 0 for an empty object
	Size      uint64
	Info      ObjectInfo
	PartTable []byte `wire:"PartTableMax"` // not interpreted by the masters
	Lock      ObjectLock
	If        Condition
	Revision  uint64
	Source    ashlar.Inode // the file that was copied, or 0. The object gets no further readers
}

// GetObject looks up a version of a key. The reply is a BucketObject, which may be a delete marker.
//
//wire:message 434
type GetObject struct {
	BucketRef
	Key       string `wire:"KeyMax"`
	Version   VersionID
	PartTable bool
}

// DeleteObject deletes a version permanently. With LatestVersion it deletes the current object,
// or adds a delete marker if the bucket is versioned. Deleting a missing key or version succeeds.
// A locked version is refused with NotOwner. The reply is a BucketObject with Version and Marker
// of the version that was deleted or added.
//
//wire:message 435 change
type DeleteObject struct {
	BucketRef
	Key     string `wire:"KeyMax"`
	Version VersionID
	If      Condition
	Bypass  bool // ignore governance retention
	// OnlyVersion fails with Conflict unless the version is the only one of its key.
	OnlyVersion bool
	// Noncurrent fails with Conflict if the version is the latest of its key.
	Noncurrent bool
}

// ExpireObject is the deletion by a lifecycle rule. It fails with Conflict unless all facts
// on which the rule has decided still hold. The reply is Empty.
//
//wire:message 1030 change
type ExpireObject struct {
	DeleteObject
	// Upload means that Version is an unfinished upload.
	Upload bool
	// RulesDocument and RulesVersion identify the configuration record that has the rule.
	RulesDocument string
	RulesVersion  uint64
	// Tags must be the tags of the version if HasTags is set.
	HasTags bool
	Tags    []Pair
	// Superseded must equal BucketObject.Superseded.
	Superseded int64
	// Newer is the least number of newer noncurrent versions, without delete markers.
	Newer uint32
}

func (m *ExpireObject) Fields(c *Codec) {
	m.DeleteObject.Fields(c)
	Bool(c, &m.Upload)
	Text(c, &m.RulesDocument, nameMax)
	U64(c, &m.RulesVersion)
	Bool(c, &m.HasTags)
	codePairs(c, &m.Tags)
	I64(c, &m.Superseded)
	U32(c, &m.Newer)
}

// SetObject changes the tags, the retention or the legal hold of a version. A change that would
// weaken a retention is refused with NotOwner. The reply is a BucketObject. If that is a delete
// marker, nothing was changed.
//
//wire:message 436 change
type SetObject struct {
	BucketRef
	Key          string
	Version      VersionID
	SetTags      bool
	SetRetention bool
	SetLegalHold bool
	Tags         []Pair
	Lock         ObjectLock
	Bypass       bool // allow weakening governance retention
}

func (m *SetObject) Fields(c *Codec) {
	m.BucketRef.Fields(c)
	Text(c, &m.Key, KeyMax)
	U64(c, &m.Version)
	Bool(c, &m.SetTags)
	Bool(c, &m.SetRetention)
	Bool(c, &m.SetLegalHold)
	codePairs(c, &m.Tags)
	m.Lock.Fields(c)
	Bool(c, &m.Bypass)
}

// Listing selects the entries of a ListObjects.
type Listing uint8

// The kinds of listing.
const (
	ListCurrent  Listing = iota // current objects
	ListVersions                // all versions and delete markers, the newest of each key first
	ListUploads                 // unfinished uploads, the oldest of each key first
)

// ListObjects lists a bucket in byte order of the keys. The reply is an ObjectPage.
//
//wire:message 437
type ListObjects struct {
	BucketRef
	Of        Listing
	Prefix    string `wire:"KeyMax"`
	Delimiter string `wire:"KeyMax"`
	// After is the last key or common prefix of the previous page. If AfterVersion is not 0, the
	// listing continues within that key, after that version or upload.
	After        string `wire:"KeyMax"`
	AfterVersion VersionID
	// From is the Next of the previous reply, if it had one.
	From  string `wire:"2*KeyMax"`
	Limit uint32 // of objects and prefixes together, 1 to ObjectPageMax
	Tags  bool   // include the tags. A listing never includes headers
	// Brief makes a listing faster. Only Key, Size, Modified and Info of its objects are reliable, and
	// Info has no tags. A listing of versions also has Version, Latest and Marker.
	Brief bool
}

// ObjectPage is a part of a listing.
//
//wire:message 438
type ObjectPage struct {
	Objects  []BucketObject
	Prefixes []string
	// More reports that the listing may continue after the last object or prefix.
	More bool
	// Next is set if the masters stopped at their limit of work. The caller repeats the request
	// with it as From.
	Next string
	Now  int64 // the leader's time
}

func (m *ObjectPage) Fields(c *Codec) {
	List(c, &m.Objects, ObjectPageMax, func(c *Codec, o *BucketObject) { o.summary(c) })
	List(c, &m.Prefixes, ObjectPageMax, func(c *Codec, p *string) { Text(c, p, KeyMax) })
	Bool(c, &m.More)
	Text(c, &m.Next, 2*KeyMax)
	I64(c, &m.Now)
}

// Messages about multipart uploads.

// PartsMax is the highest part number.
const PartsMax = 10000

// UploadRef names a multipart upload. Its ID is the inode of its staging file.
type UploadRef struct {
	BucketRef
	Key    string `wire:"KeyMax"`
	Upload ashlar.Inode
}

// BeginUpload starts a multipart upload. The reply is an Upload.
//
//wire:message 440 change
type BeginUpload struct {
	BucketRef
	Key  string `wire:"KeyMax"`
	Info ObjectInfo
	Lock ObjectLock
}

// Part is an uploaded part.
type Part struct {
	Number   uint32
	Size     uint64
	Modified int64
	ETag     string `wire:"tokenMax"`
	Checksum string `wire:"tokenMax"` // the value, in the algorithm of the upload
	// Inode is the file that holds the part. It is 0 if the part is in its slot of the staging file.
	Inode ashlar.Inode
}

// Claim is the result of a ClaimPart.
type Claim uint8

// The results of a ClaimPart.
const (
	// ClaimRefused means that the caller stages a separate file for the part.
	ClaimRefused Claim = iota
	// ClaimGranted means that only the caller will ever write to the slot.
	ClaimGranted
	// ClaimEarly means that the slot size is not known yet.
	ClaimEarly
)

// Upload is the state of a multipart upload.
//
//wire:message 445
type Upload struct {
	ID    ashlar.Inode
	Began int64
	// Info has the headers and tags for the object, and the algorithm and type of its checksum.
	Info ObjectInfo
	Lock ObjectLock
	// SlotSize is the distance between parts in the staging file, or 0 while it is unknown.
	SlotSize uint64
	// Revision rises with every CommitPart.
	Revision uint64

	// Claim, Data, Hint, UID and GID are set in the reply to ClaimPart.
	Claim    Claim
	Data     Object
	Hint     string `wire:"HintMax"`
	UID, GID uint32

	// Parts and More are set in the reply to ListParts.
	Parts []Part `wire:"PartsMax"`
	More  bool
}

// ClaimPart asks for the slot of a part in the staging file. Each slot is granted once. The reply
// is an Upload without headers and tags.
//
//wire:message 441 change
type ClaimPart struct {
	UploadRef
	Number uint32
	Size   uint64
}

// CommitPart records a part whose data is on stable storage. It replaces an earlier part with the
// same number. The reply is Empty.
//
//wire:message 442 change
type CommitPart struct {
	UploadRef
	Part   Part
	Source ashlar.Inode // as in PutObject
}

// ListParts lists up to Limit parts whose numbers are above After. The reply is an Upload.
//
//wire:message 443
type ListParts struct {
	UploadRef
	After uint32
	Limit uint32
}

// AbortUpload ends an upload and deletes its parts. The reply is Empty.
//
//wire:message 444 change
type AbortUpload struct {
	UploadRef
}
