package wire

import "github.com/ashlarfs/ashlar"

const (
	kindTrust      Kind = 300
	kindWatchTrust Kind = 301
	kindSetTrust   Kind = 302
	kindCertify    Kind = 303
	kindCertified  Kind = 304
	kindRevoke     Kind = 305
	kindListKeys   Kind = 306
	kindKeys       Kind = 307
	kindGetSecret  Kind = 308
	kindSecret     Kind = 309
	kindMakeToken  Kind = 310
	kindToken      Kind = 311
	kindJoin       Kind = 312
	kindJoined     Kind = 313
	kindTrustNow   Kind = 314
)

var (
	_ = register[Trust]()
	_ = register[WatchTrust]()
	_ = register[TrustNow]()
	_ = register[SetTrust]()
	_ = register[Certify]()
	_ = register[Certified]()
	_ = register[Revoke]()
	_ = register[ListKeys]()
	_ = register[Keys]()
	_ = register[GetSecret]()
	_ = register[Secret]()
	_ = register[MakeToken]()
	_ = register[Token]()
	_ = register[Join]()
	_ = register[Joined]()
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
type Trust struct {
	Version       uint64  // rises with every change
	Authority     []byte  // its certificate, DER
	Revoked       []KeyID // in order
	SecretRetired bool    // the secret lets nobody in
	EncryptData   bool
	GrantKey      []byte // signs what confines keys; only those who administer learn it
	// Expired is the sorted list of the revoked keys that have expired. Only AllFields encodes it, and no file stores it.
	Expired  []KeyID
	Rotation // coded by AllFields, but not by Fields
}

// Kind implements Message.
func (*Trust) Kind() Kind { return kindTrust }

// Fields implements Message.
func (m *Trust) Fields(c *Codec) {
	U64(c, &m.Version)
	Blob(c, &m.Authority, CertificateMax)
	U64s(c, &m.Revoked, KeysMax)
	Bool(c, &m.SecretRetired)
	Bool(c, &m.EncryptData)
	Blob(c, &m.GrantKey, KeyBytesMax)
}

// WatchTrust is answered when Trust is not of Version, or after a while; at once for
// Version 0. Answer: TrustNow.
type WatchTrust struct {
	Version uint64
}

// Kind implements Message.
func (*WatchTrust) Kind() Kind { return kindWatchTrust }

// Fields implements Message.
func (m *WatchTrust) Fields(c *Codec) { U64(c, &m.Version) }

// TrustNow is Trust with the leader's time of day, by which certificates are dated.
type TrustNow struct {
	Trust Trust
	Now   int64
}

// Kind implements Message.
func (*TrustNow) Kind() Kind { return kindTrustNow }

// Fields implements Message.
func (m *TrustNow) Fields(c *Codec) {
	m.Trust.Fields(c)
	I64(c, &m.Now)
}

// TrustChange is a switch of Trust.
type TrustChange uint8

// The changes.
const (
	EncryptData TrustChange = iota + 1
	AuthenticateData
	RetireSecret
	// RevokeUnlisted revokes the client keys of which the masters have no record. It exists since 0.8.0.
	RevokeUnlisted
)

// SetTrust changes Trust if that is of Version, or is as asked already; otherwise the
// answer is ashlar.Conflict. Answer: Empty.
type SetTrust struct {
	Version uint64
	Change  TrustChange
}

// Kind implements Message.
func (*SetTrust) Kind() Kind { return kindSetTrust }

// Fields implements Message.
func (m *SetTrust) Fields(c *Codec) {
	U64(c, &m.Version)
	U8(c, &m.Change)
}

// Certify asks for a certificate of a node or a key. Asked again for the same public key
// it renews the certificate. Answer: Certified.
type Certify struct {
	Holder    Holder   // its ID is not looked at
	PublicKey []byte   // PKIX, DER
	Hosts     []string // names and addresses of a node, for clients of its services
	Inviter   string   // whose token a node has come with
}

// Kind implements Message.
func (*Certify) Kind() Kind { return kindCertify }

// Fields implements Message.
func (m *Certify) Fields(c *Codec) {
	m.Holder.Fields(c)
	Blob(c, &m.PublicKey, KeyBytesMax)
	List(c, &m.Hosts, HostsMax, func(c *Codec, s *string) { Text(c, s, ashlar.NameMax) })
	Text(c, &m.Inviter, textMax)
}

// Certified is a certificate, DER, and Trust as it was when that was signed.
type Certified struct {
	Certificate []byte
	Trust       Trust
}

// Kind implements Message.
func (*Certified) Kind() Kind { return kindCertified }

// Fields implements Message.
func (m *Certified) Fields(c *Codec) {
	Blob(c, &m.Certificate, CertificateMax)
	m.Trust.Fields(c)
}

// Revoke withdraws a key for good. Answer: Empty.
type Revoke struct {
	ID KeyID
}

// Kind implements Message.
func (*Revoke) Kind() Kind { return kindRevoke }

// Fields implements Message.
func (m *Revoke) Fields(c *Codec) { U64(c, &m.ID) }

// Key is what the masters know of the key of a client or a node. Times are nanoseconds
// since 1970.
type Key struct {
	Holder  Holder
	Created int64
	By      string // the holder who asked for it
	Revoked int64  // 0 if it is not
}

// Fields codes a key.
func (k *Key) Fields(c *Codec) {
	k.Holder.Fields(c)
	I64(c, &k.Created)
	Text(c, &k.By, textMax)
	I64(c, &k.Revoked)
}

// ListKeys asks for the keys whose IDs are above After. Answer: Keys.
type ListKeys struct {
	After KeyID
}

// Kind implements Message.
func (*ListKeys) Kind() Kind { return kindListKeys }

// Fields implements Message.
func (m *ListKeys) Fields(c *Codec) { U64(c, &m.After) }

// Keys are keys in order of ID. More says that others follow the last.
type Keys struct {
	Keys []Key
	More bool
	// Caller is who has asked, and BySecret who else is connected to the leader by the secret.
	Caller   Holder
	BySecret []SecretUser
}

// SecretUser is a process that has come in by the secret.
type SecretUser struct {
	Name, Addr string
}

// Kind implements Message.
func (*Keys) Kind() Kind { return kindKeys }

// Fields implements Message.
func (m *Keys) Fields(c *Codec) {
	List(c, &m.Keys, KeysPageMax, func(c *Codec, k *Key) { k.Fields(c) })
	Bool(c, &m.More)
	m.Caller.Fields(c)
	List(c, &m.BySecret, KeysPageMax, func(c *Codec, u *SecretUser) {
		Text(c, &u.Name, ashlar.NameMax)
		Text(c, &u.Addr, textMax)
	})
}

// GetSecret asks for the cluster's secret, under which accounts are sealed. Answer: Secret.
type GetSecret struct{}

// Kind implements Message.
func (*GetSecret) Kind() Kind { return kindGetSecret }

// Fields implements Message.
func (*GetSecret) Fields(*Codec) {}

// Secret is the cluster's secret.
type Secret struct {
	Secret []byte
}

// Kind implements Message.
func (*Secret) Kind() Kind { return kindSecret }

// Fields implements Message.
func (m *Secret) Fields(c *Codec) { Blob(c, &m.Secret, KeyBytesMax) }

// MakeToken asks a node for a token by which one other joins, within Valid nanoseconds.
// Answer: Token.
type MakeToken struct {
	Valid int64
}

// Kind implements Message.
func (*MakeToken) Kind() Kind { return kindMakeToken }

// Fields implements Message.
func (m *MakeToken) Fields(c *Codec) { I64(c, &m.Valid) }

// Token is where to send Join, and what both sides prove there that they know.
type Token struct {
	Addr   string
	Secret [16]byte
}

// Kind implements Message.
func (*Token) Kind() Kind { return kindToken }

// Fields implements Message.
func (m *Token) Fields(c *Codec) {
	Fixed(c, m.Secret[:])
	Text(c, &m.Addr, textMax)
}

// Join uses a token up for what a node needs. Without a PublicKey it asks for the cluster
// and its masters alone, and the token stays good. Answer: Joined.
type Join struct {
	Name      string
	PublicKey []byte // PKIX, DER
}

// Kind implements Message.
func (*Join) Kind() Kind { return kindJoin }

// Fields implements Message.
func (m *Join) Fields(c *Codec) {
	Text(c, &m.Name, ashlar.NameMax)
	Blob(c, &m.PublicKey, KeyBytesMax)
}

// Joined is what a node needs. Certified is empty while the masters have no authority. Without a
// leader, Certified has a provisional certificate, and Voucher is the certificate of its signer.
type Joined struct {
	Cluster   ashlar.ClusterID
	Masters   []string // name=host:port
	Secret    []byte
	Certified Certified
	Voucher   []byte
}

// Kind implements Message.
func (*Joined) Kind() Kind { return kindJoined }

// Fields implements Message.
func (m *Joined) Fields(c *Codec) {
	Fixed(c, m.Cluster[:])
	List(c, &m.Masters, MastersMax, func(c *Codec, s *string) { Text(c, s, textMax) })
	Blob(c, &m.Secret, KeyBytesMax)
	m.Certified.Fields(c)
	m.Certified.Trust.Rotation.Fields(c)
	Blob(c, &m.Voucher, CertificateMax)
}
