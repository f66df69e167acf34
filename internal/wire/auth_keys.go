package wire

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/ashlarfs/ashlar"
)

// Limits of keys and certificates.
const (
	// KeysMax is the most keys of clients and nodes that a cluster ever has: one that was
	// revoked is remembered.
	KeysMax = 1 << 16
	// KeysPageMax is the most keys in one page of a list, and the most users of the secret.
	KeysPageMax = 1024
	// HostsMax is the most names and addresses in a node's certificate.
	HostsMax = 1280
	// CertificateMax is the largest certificate, in bytes.
	CertificateMax = 64 << 10
	// KeyBytesMax is the largest public key, sealed key or secret, in bytes.
	KeyBytesMax = 64 << 10
)

// Trust is what nodes have to know to let others in. The zero Trust is that of a cluster
// without an authority.
//
//wire:message 300
type Trust struct {
	Version       uint64  // rises with every change
	Authority     []byte  `wire:"CertificateMax"` // its certificate, DER
	Revoked       []KeyID `wire:"KeysMax"`        // in order
	SecretRetired bool    // the secret lets nobody in
	EncryptData   bool
	GrantKey      []byte `wire:"KeyBytesMax"` // signs what confines keys; only those who administer learn it
	// Expired is the sorted list of the revoked keys that have expired. Only AllFields encodes it, and no file stores it.
	Expired  []KeyID    `wire:"-"`
	Rotation `wire:"-"` // coded by AllFields, but not by Fields
}

// WatchTrust is answered when Trust is not of Version, or after a while; at once for
// Version 0. Answer: TrustNow.
//
//wire:message 301
type WatchTrust struct {
	Version uint64
}

// TrustNow is Trust with the leader's time of day, by which certificates are dated.
//
//wire:message 314
type TrustNow struct {
	Trust Trust
	Now   int64
}

// TrustChange is a switch of Trust.
type TrustChange uint8

// The changes.
const (
	EncryptData TrustChange = iota + 1
	AuthenticateData
	RetireSecret
	// RevokeUnlisted revokes the client keys of which the masters have no record.
	RevokeUnlisted
)

// SetTrust changes Trust if that is of Version, or is as asked already; otherwise the
// answer is ashlar.Conflict. Answer: Empty.
//
//wire:message 302
type SetTrust struct {
	Version uint64
	Change  TrustChange
}

// Certify asks for a certificate of a node or a key. Asked again for the same public key
// it renews the certificate. Answer: Certified.
//
//wire:message 303
type Certify struct {
	Principal Principal // its ID is not looked at
	PublicKey []byte    `wire:"KeyBytesMax"`             // PKIX, DER
	Hosts     []string  `wire:"HostsMax,ashlar.NameMax"` // names and addresses of a node, for clients of its services
	Inviter   string    `wire:"textMax"`                 // whose token a node has come with
}

// Certified is a certificate, DER, and Trust as it was when that was signed.
//
//wire:message 304
type Certified struct {
	Certificate []byte `wire:"CertificateMax"`
	Trust       Trust
}

// Revoke withdraws a key for good. Answer: Empty.
//
//wire:message 305
type Revoke struct {
	ID KeyID
}

// Key is what the masters know of the key of a client or a node. Times are nanoseconds
// since 1970.
type Key struct {
	Principal Principal
	Created   int64
	By        string `wire:"textMax"` // the principal that asked for it
	Revoked   int64  // 0 if it is not
}

// ListKeys asks for the keys whose IDs are above After. Answer: Keys.
//
//wire:message 306
type ListKeys struct {
	After KeyID
}

// Keys are keys in order of ID. More says that others follow the last.
//
//wire:message 307
type Keys struct {
	Keys []Key `wire:"KeysPageMax"`
	More bool
	// Caller is who has asked, and BySecret who else is connected to the leader by the secret.
	Caller   Principal
	BySecret []SecretUser `wire:"KeysPageMax"`
}

// SecretUser is a process that has come in by the secret.
type SecretUser struct {
	Name string `wire:"ashlar.NameMax"`
	Addr string `wire:"textMax"`
}

// GetSecret asks for the cluster's secret, under which accounts are sealed. Answer: Secret.
//
//wire:message 308
type GetSecret struct{}

// Secret is the cluster's secret.
//
//wire:message 309
type Secret struct {
	Secret []byte `wire:"KeyBytesMax"`
}

// MakeToken asks a node for a token by which one other joins, within Valid nanoseconds.
// Answer: Token.
//
//wire:message 310
type MakeToken struct {
	Valid int64
}

// Token is where to send Join, and what both sides prove there that they know.
//
//wire:message 311
type Token struct {
	Secret [16]byte
	Addr   string `wire:"textMax"`
}

// Join uses a token up for what a node needs. Without a PublicKey it asks for the cluster
// and its masters alone, and the token stays good. Answer: Joined.
//
//wire:message 312
type Join struct {
	Name      string `wire:"ashlar.NameMax"`
	PublicKey []byte `wire:"KeyBytesMax"` // PKIX, DER
}

// Joined is what a node needs. Certified is empty while the masters have no authority. Without a
// leader, Certified has a provisional certificate, and Voucher is the certificate of its signer.
//
//wire:message 313
type Joined struct {
	Cluster   ashlar.ClusterID
	Masters   []string // name=host:port
	Secret    []byte
	Certified Certified
	Voucher   []byte
}

func (m *Joined) Fields(c *Codec) {
	Fixed(c, m.Cluster[:])
	List(c, &m.Masters, MastersMax, func(c *Codec, s *string) { Text(c, s, textMax) })
	Blob(c, &m.Secret, KeyBytesMax)
	m.Certified.Fields(c)
	m.Certified.Trust.Rotation.Fields(c)
	Blob(c, &m.Voucher, CertificateMax)
}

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

// A cluster that was restored from the configuration of another cluster is the successor of that
// cluster, its predecessor. These messages let client keys move to it. See docs/internals/protocol/trust.md.

// GetSuccessorKey asks for the credential with which a successor authenticates to this cluster's clients. Answer: Secret.
//
//wire:message 315
type GetSuccessorKey struct{}

// ImportKey records a client key of a predecessor, with its ID. Answer: Empty.
//
//wire:message 316
type ImportKey struct {
	Principal Principal
}

// Recertify asks a node for this cluster's certificate of an imported key. Answer: Recertified.
//
//wire:message 317
type Recertify struct {
	PublicKey []byte `wire:"KeyBytesMax"` // PKIX, DER
}

// Recertified has the certificates of the key and of the CA, in DER.
//
//wire:message 318
type Recertified struct {
	Cluster                ashlar.ClusterID
	Certificate, Authority []byte `wire:"CertificateMax"`
}
