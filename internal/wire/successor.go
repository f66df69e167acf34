package wire

import "github.com/ashlarfs/ashlar"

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
	Holder Holder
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
