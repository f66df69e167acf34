package wire

import (
	"crypto/sha256"
	"encoding/binary"
)

// Limits of KeyDetails, in bytes.
const (
	KeyRefMax   = 160
	KeyOwnerMax = 128
)

// The name prefixes of the configuration records of keys.
const (
	S3KeyDocuments      = "s3key/"
	RevokedKeyDocuments = "revoked-key/"
)

// S3KeyID returns the ID that stands for an S3 key in Trust.Revoked.
func S3KeyID(accessKey string) KeyID {
	digest := sha256.Sum256([]byte(S3KeyRef(accessKey)))
	return KeyID(binary.BigEndian.Uint64(digest[:]))
}

// KeyRef identifies a key of any kind.
type KeyRef string

// Ref returns the reference to the key of a client or node.
func (id KeyID) Ref() KeyRef { return KeyRef(id.String()) }

// S3KeyRef returns the reference to an S3 key.
func S3KeyRef(accessKey string) KeyRef { return KeyRef("s3:" + accessKey) }

func (r *KeyRef) Fields(c *Codec) { Text(c, (*string)(r), KeyRefMax) }

// KeyDetails has the facts about a key that can change. Times are nanoseconds since 1970, or 0 for never.
// The owner and the expiry of an S3 key are in its configuration record instead.
type KeyDetails struct {
	Key      KeyRef
	Owner    string `wire:"KeyOwnerMax"`
	Expires  int64
	LastUsed int64
}

// ListKeyDetails asks for the details of the keys that sort after After. Answer: KeyDetailsPage.
//
//wire:message 1950
type ListKeyDetails struct {
	After KeyRef
}

// KeyDetailsPage has details in the order of their keys. More says that others follow.
//
//wire:message 1951
type KeyDetailsPage struct {
	Keys []KeyDetails `wire:"KeysPageMax"`
	More bool
}

// SetKeyDetails sets the owner and the expiry of a client key, which need not be imported yet. Answer: Empty.
//
//wire:message 1952
type SetKeyDetails struct {
	ID      KeyID
	Owner   string `wire:"KeyOwnerMax"`
	Expires int64
}

// ReportKeyUse lists the keys that a gateway has just accepted. Answer: Empty.
//
//wire:message 1953
type ReportKeyUse struct {
	Keys []KeyRef `wire:"KeysPageMax"`
}

// RememberRevoked adds an S3KeyID to Trust.Revoked, so that the revocation survives a metadata restore. Answer: Empty.
//
//wire:message 1954
type RememberRevoked struct {
	ID KeyID
}
