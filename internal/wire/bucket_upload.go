package wire

import "github.com/ashlarfs/ashlar"

// Messages about multipart uploads.

const (
	kindBeginUpload Kind = 440
	kindClaimPart   Kind = 441
	kindCommitPart  Kind = 442
	kindListParts   Kind = 443
	kindAbortUpload Kind = 444
	kindUpload      Kind = 445
)

var (
	_ = registerChange[BeginUpload]()
	_ = registerChange[ClaimPart]()
	_ = registerChange[CommitPart]()
	_ = register[ListParts]()
	_ = registerChange[AbortUpload]()
	_ = register[Upload]()
)

// PartsMax is the highest part number.
const PartsMax = 10000

// UploadRef names a multipart upload. Its ID is the inode of its staging file.
type UploadRef struct {
	BucketRef
	Key    string
	Upload ashlar.Inode
}

func (r *UploadRef) fields(c *Codec) {
	r.BucketRef.fields(c)
	Text(c, &r.Key, KeyMax)
	U64(c, &r.Upload)
}

// BeginUpload starts a multipart upload. The reply is an Upload.
type BeginUpload struct {
	BucketRef
	Key  string
	Info ObjectInfo
	Lock ObjectLock
}

// Kind implements Message.
func (*BeginUpload) Kind() Kind { return kindBeginUpload }

// Fields implements Message.
func (m *BeginUpload) Fields(c *Codec) {
	m.BucketRef.fields(c)
	Text(c, &m.Key, KeyMax)
	CodeObjectInfo(c, &m.Info)
	CodeObjectLock(c, &m.Lock)
}

// Part is an uploaded part.
type Part struct {
	Number   uint32
	Size     uint64
	Modified int64
	ETag     string
	Checksum string // the value, in the algorithm of the upload
	// Inode is the file that holds the part. It is 0 if the part is in its slot of the staging file.
	Inode ashlar.Inode
}

// CodePart codes a part.
func CodePart(c *Codec, p *Part) {
	U32(c, &p.Number)
	U64(c, &p.Size)
	I64(c, &p.Modified)
	Text(c, &p.ETag, tokenMax)
	Text(c, &p.Checksum, tokenMax)
	U64(c, &p.Inode)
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
	Hint     string
	UID, GID uint32

	// Parts and More are set in the reply to ListParts.
	Parts []Part
	More  bool
}

// Kind implements Message.
func (*Upload) Kind() Kind { return kindUpload }

// Fields implements Message.
func (m *Upload) Fields(c *Codec) {
	U64(c, &m.ID)
	I64(c, &m.Began)
	CodeObjectInfo(c, &m.Info)
	CodeObjectLock(c, &m.Lock)
	U64(c, &m.SlotSize)
	U64(c, &m.Revision)
	U8(c, &m.Claim)
	CodeObject(c, &m.Data)
	Text(c, &m.Hint, HintMax)
	U32(c, &m.UID)
	U32(c, &m.GID)
	List(c, &m.Parts, PartsMax, CodePart)
	Bool(c, &m.More)
}

// ClaimPart asks for the slot of a part in the staging file. Each slot is granted once. The reply
// is an Upload without headers and tags.
type ClaimPart struct {
	UploadRef
	Number uint32
	Size   uint64
}

// Kind implements Message.
func (*ClaimPart) Kind() Kind { return kindClaimPart }

// Fields implements Message.
func (m *ClaimPart) Fields(c *Codec) {
	m.UploadRef.fields(c)
	U32(c, &m.Number)
	U64(c, &m.Size)
}

// CommitPart records a part whose data is on stable storage. It replaces an earlier part with the
// same number. The reply is Empty.
type CommitPart struct {
	UploadRef
	Part   Part
	Source ashlar.Inode // as in PutObject
}

// Kind implements Message.
func (*CommitPart) Kind() Kind { return kindCommitPart }

// Fields implements Message.
func (m *CommitPart) Fields(c *Codec) {
	m.UploadRef.fields(c)
	CodePart(c, &m.Part)
	U64(c, &m.Source)
}

// ListParts lists up to Limit parts whose numbers are above After. The reply is an Upload.
type ListParts struct {
	UploadRef
	After uint32
	Limit uint32
}

// Kind implements Message.
func (*ListParts) Kind() Kind { return kindListParts }

// Fields implements Message.
func (m *ListParts) Fields(c *Codec) {
	m.UploadRef.fields(c)
	U32(c, &m.After)
	U32(c, &m.Limit)
}

// AbortUpload ends an upload and deletes its parts. The reply is Empty.
type AbortUpload struct {
	UploadRef
}

// Kind implements Message.
func (*AbortUpload) Kind() Kind { return kindAbortUpload }

// Fields implements Message.
func (m *AbortUpload) Fields(c *Codec) { m.UploadRef.fields(c) }
