package wire

import "github.com/ashlarfs/ashlar"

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
