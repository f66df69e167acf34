package wire

import "github.com/ashlarfs/ashlar"

// A cluster that was restored from the configuration of another cluster is the successor of that
// cluster, its predecessor. These messages let client keys move to it. See docs/internals/protocol/trust.md.

const (
	kindGetSuccessorKey Kind = 315
	kindImportKey       Kind = 316
	kindRecertify       Kind = 317
	kindRecertified     Kind = 318
)

var (
	_ = register[GetSuccessorKey]()
	_ = register[ImportKey]()
	_ = register[Recertify]()
	_ = register[Recertified]()
)

// GetSuccessorKey asks for the credential with which a successor authenticates to this cluster's clients. Answer: Secret.
type GetSuccessorKey struct{}

// Kind implements Message.
func (*GetSuccessorKey) Kind() Kind { return kindGetSuccessorKey }

// Fields implements Message.
func (*GetSuccessorKey) Fields(*Codec) {}

// ImportKey records a client key of a predecessor, with its ID. Answer: Empty.
type ImportKey struct {
	Holder Holder
}

// Kind implements Message.
func (*ImportKey) Kind() Kind { return kindImportKey }

// Fields implements Message.
func (m *ImportKey) Fields(c *Codec) { m.Holder.Fields(c) }

// Recertify asks a node for this cluster's certificate of an imported key. Answer: Recertified.
type Recertify struct {
	PublicKey []byte // PKIX, DER
}

// Kind implements Message.
func (*Recertify) Kind() Kind { return kindRecertify }

// Fields implements Message.
func (m *Recertify) Fields(c *Codec) { Blob(c, &m.PublicKey, KeyBytesMax) }

// Recertified has the certificates of the key and of the CA, in DER.
type Recertified struct {
	Cluster                ashlar.ClusterID
	Certificate, Authority []byte
}

// Kind implements Message.
func (*Recertified) Kind() Kind { return kindRecertified }

// Fields implements Message.
func (m *Recertified) Fields(c *Codec) {
	Fixed(c, m.Cluster[:])
	Blob(c, &m.Certificate, CertificateMax)
	Blob(c, &m.Authority, CertificateMax)
}
