package wire

import "bytes"

// BridgesMax limits [Rotation.Bridges].
const BridgesMax = 8

// RenewsCertificates reports whether the clients of a release follow a rotation.
func (b Build) RenewsCertificates() bool { return b.Major > 0 || b.Minor >= 16 }

// RotationPhase is the progress of a replacement of the certificate authority (CA).
type RotationPhase uint8

// The phases, in order.
const (
	RotationNone    RotationPhase = iota
	RotationNodes                 // the nodes store the new secret, and certificates from the new CA
	RotationClients               // the new CA and secret are in use, and the clients renew their certificates
)

// Rotation is the part of [Trust] that concerns the replacement of the CA.
//
//wire:struct
type Rotation struct {
	Phase RotationPhase
	// Other is the certificate of a second CA that the nodes accept: the new CA in RotationNodes, and the
	// old CA in RotationClients.
	Other []byte `wire:"CertificateMax"`
	// OtherGrantKey is empty if the masters lack the private key of Other.
	OtherGrantKey []byte `wire:"KeyBytesMax"`
	// Bridges lead from the CA to its predecessors, newest first. Each is the certificate of a CA, signed by
	// the CA before it. Only clients of other protocols use them.
	Bridges [][]byte `wire:"BridgesMax,CertificateMax"`
}

// AllFields is Fields followed by the rotation and the expired keys.
func (m *Trust) AllFields(c *Codec) {
	m.Fields(c)
	m.Rotation.Fields(c)
	U64s(c, &m.Expired, KeysMax)
}

// Accepts reports whether the certificates of a CA are valid.
func (m *Trust) Accepts(authority []byte) bool {
	return bytes.Equal(authority, m.Authority) || m.Phase != RotationNone && bytes.Equal(authority, m.Other)
}

// Newest returns the CA that remains when the rotation has finished.
func (m *Trust) Newest() []byte {
	if m.Phase == RotationNodes {
		return m.Other
	}
	return m.Authority
}

// Issuers returns the CAs from which the masters can issue certificates.
func (m *Trust) Issuers() [][]byte {
	if len(m.OtherGrantKey) > 0 {
		return [][]byte{m.Authority, m.Other}
	}
	return [][]byte{m.Authority}
}

// SyncTrust reports the sender's credentials. It is answered when Trust is not of Version, or after a
// while, and immediately for Version 0. Answer: TrustUpdate.
//
//wire:message 1900
type SyncTrust struct {
	Version uint64
	// Stored is the newest CA whose certificate the sender would still have after a restart, or empty.
	Stored []byte `wire:"CertificateMax"`

	// Only nodes set the remaining fields.

	KeepSecret      bool   // the node's configuration forbids retiring the secret automatically
	SecretFileError string `wire:"EventTextMax"` // why the node's secret file lacks the newest secret
	// Invited names the nodes that have joined through this node before the cluster had a CA. They have only the secret.
	Invited []string `wire:"KeysPageMax,ashlar.NameMax"`
}

// TrustUpdate has the trust settings. A client gets no secret, no grant key, and only the revocations of nodes.
//
//wire:message 1901
type TrustUpdate struct {
	Trust       Trust
	Now         int64 // the cluster time, by which certificates are dated
	Secret      []byte
	Certificate []byte // only in the answer to RenewCertificate
	// EarlyTokens says that the join tokens from before the CA existed are valid. It can change while
	// Trust keeps its version.
	EarlyTokens bool
}

func (m *TrustUpdate) Fields(c *Codec) {
	m.Trust.AllFields(c)
	I64(c, &m.Now)
	Blob(c, &m.Secret, KeyBytesMax)
	Blob(c, &m.Certificate, CertificateMax)
	Bool(c, &m.EarlyTokens)
}

// RenewCertificate asks one of [Trust.Issuers] for a certificate of the sender. A client must send the
// public key of its connection. A node may send a new one. Answer: TrustUpdate.
//
//wire:message 1902
type RenewCertificate struct {
	Authority []byte   `wire:"CertificateMax"`
	PublicKey []byte   `wire:"KeyBytesMax"`             // PKIX, DER
	Hosts     []string `wire:"HostsMax,ashlar.NameMax"` // names and addresses of a node, for clients of its services
}

// StartRotation begins to replace a CA. It does nothing during a rotation, or if that CA has been
// replaced. Answer: Empty.
//
//wire:message 1903
type StartRotation struct {
	Authority []byte `wire:"CertificateMax"`
}

// GetRotation asks for the progress of the rotation. Answer: RotationState.
//
//wire:message 1904
type GetRotation struct{}

// PendingCause says why a rotation waits for a node or client.
type PendingCause uint8

// The causes.
const (
	PendingNode       PendingCause = iota + 1 // a node has not stored its new credentials
	PendingAbsent                             // a key has not been used since the rotation began
	PendingUnstored                           // a client cannot write the new certificate into its key file
	PendingOldRelease                         // a connected client cannot renew its certificate
	PendingConnection                         // a process is still connected with an old certificate
)

// Pending is a node or client for which a rotation waits.
type Pending struct {
	Cause     PendingCause
	Principal string `wire:"textMax"`   // as in Principal.String
	Process   string `wire:"2*textMax"` // "NAME at ADDRESS", if it is connected
	// Survives says that the end of the rotation would not cut it off, because it has a certificate from
	// the new CA, or can read one from its file.
	Survives bool
}

// RotationState is the progress of a rotation.
//
//wire:message 1905
type RotationState struct {
	Phase   RotationPhase
	Newest  []byte    `wire:"CertificateMax"` // see Trust.Newest
	Pending []Pending `wire:"KeysPageMax"`    // at most KeysPageMax
	Omitted uint32    // the number of further entries
	// Settled says that running nodes and clients have had enough time for this phase under this leader.
	Settled bool
	// StaleSecretFiles has "NODE: ERROR" for each node that cannot update its secret file.
	StaleSecretFiles []string `wire:"KeysPageMax,textMax+EventTextMax"`
	// SecretUnused says that the secret is retired, or that the leader is about to retire it automatically.
	SecretUnused bool
}

// ForceRotation ends a phase of the rotation to Newest, although nodes or clients are pending. It does
// nothing in another phase. Answer: Empty.
//
//wire:message 1906
type ForceRotation struct {
	Newest []byte `wire:"CertificateMax"`
	Phase  RotationPhase
}

// Messages of encryption at rest.

// EncryptionDocument is the document that holds [EncryptionSettings] as JSON.
const EncryptionDocument = "encryption"

// EncryptionSettings are the cluster's settings for encryption at rest.
type EncryptionSettings struct {
	// Required makes the nodes refuse locations that are not encrypted.
	Required bool `json:"required"`
	// RecoveryKeys are the age public keys for metadata backups that leave the cluster.
	RecoveryKeys []string `json:"recovery_keys,omitempty"`
}

// GetEncryption asks any node to examine its storage. Answer: EncryptionReport.
//
//wire:message 1410
type GetEncryption struct{}

// EncryptionReport describes the storage of one node.
//
//wire:message 1411
type EncryptionReport struct {
	Locations []byte `wire:"reportMax"`   // a list of report.StorageLocation as JSON
	Settings  []byte `wire:"DocumentMax"` // the node's copy of the EncryptionSettings as JSON
}

// GetJoinRules asks any node for the requirements of new nodes. A join token may send it. Answer: JoinRules.
//
//wire:message 1412
type GetJoinRules struct{}

// JoinRules has the requirements that a machine must check before it stores the cluster's secret.
//
//wire:message 1413
type JoinRules struct {
	EncryptionRequired bool
}
