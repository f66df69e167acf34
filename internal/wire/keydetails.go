package wire

import (
	"crypto/sha256"
	"encoding/binary"
)

const (
	kindListKeyDetails  Kind = 1950
	kindKeyDetailsPage  Kind = 1951
	kindSetKeyDetails   Kind = 1952
	kindReportKeyUse    Kind = 1953
	kindRememberRevoked Kind = 1954
)

var (
	_ = register[ListKeyDetails]()
	_ = register[KeyDetailsPage]()
	_ = register[SetKeyDetails]()
	_ = register[ReportKeyUse]()
	_ = register[RememberRevoked]()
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

func (r *KeyRef) fields(c *Codec) { Text(c, (*string)(r), KeyRefMax) }

// KeyDetails has the facts about a key that can change. Times are nanoseconds since 1970, or 0 for never.
// The owner and the expiry of an S3 key are in its configuration record instead.
type KeyDetails struct {
	Key      KeyRef
	Owner    string
	Expires  int64
	LastUsed int64
}

// Fields codes the details.
func (d *KeyDetails) Fields(c *Codec) {
	d.Key.fields(c)
	Text(c, &d.Owner, KeyOwnerMax)
	I64(c, &d.Expires)
	I64(c, &d.LastUsed)
}

// ListKeyDetails asks for the details of the keys that sort after After. Answer: KeyDetailsPage.
type ListKeyDetails struct {
	After KeyRef
}

// Kind implements Message.
func (*ListKeyDetails) Kind() Kind { return kindListKeyDetails }

// Fields implements Message.
func (m *ListKeyDetails) Fields(c *Codec) { m.After.fields(c) }

// KeyDetailsPage has details in the order of their keys. More says that others follow.
type KeyDetailsPage struct {
	Keys []KeyDetails
	More bool
}

// Kind implements Message.
func (*KeyDetailsPage) Kind() Kind { return kindKeyDetailsPage }

// Fields implements Message.
func (m *KeyDetailsPage) Fields(c *Codec) {
	List(c, &m.Keys, KeysPageMax, func(c *Codec, d *KeyDetails) { d.Fields(c) })
	Bool(c, &m.More)
}

// SetKeyDetails sets the owner and the expiry of a client key, which need not be imported yet. Answer: Empty.
type SetKeyDetails struct {
	ID      KeyID
	Owner   string
	Expires int64
}

// Kind implements Message.
func (*SetKeyDetails) Kind() Kind { return kindSetKeyDetails }

// Fields implements Message.
func (m *SetKeyDetails) Fields(c *Codec) {
	U64(c, &m.ID)
	Text(c, &m.Owner, KeyOwnerMax)
	I64(c, &m.Expires)
}

// ReportKeyUse lists the keys that a gateway has just accepted. Answer: Empty.
type ReportKeyUse struct {
	Keys []KeyRef
}

// Kind implements Message.
func (*ReportKeyUse) Kind() Kind { return kindReportKeyUse }

// Fields implements Message.
func (m *ReportKeyUse) Fields(c *Codec) {
	List(c, &m.Keys, KeysPageMax, func(c *Codec, r *KeyRef) { r.fields(c) })
}

// RememberRevoked adds an S3KeyID to Trust.Revoked, so that the revocation survives a metadata restore. Answer: Empty.
type RememberRevoked struct {
	ID KeyID
}

// Kind implements Message.
func (*RememberRevoked) Kind() Kind { return kindRememberRevoked }

// Fields implements Message.
func (m *RememberRevoked) Fields(c *Codec) { U64(c, &m.ID) }
