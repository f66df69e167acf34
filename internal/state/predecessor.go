package state

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// PredecessorDocuments is the prefix of the records of the clusters that this cluster has replaced. The
// rest of a name is the ID of that cluster's certificate authority.
const PredecessorDocuments = "predecessor/"

type predecessor struct {
	Encrypted []byte `json:"sealed"`
}

// AddSuccessorKey stores the successor key from the authority of a predecessor.
func AddSuccessorKey(ctx context.Context, docs ashlar.DocumentStore, secret []byte, authority wire.KeyID, key []byte) error {
	name := PredecessorDocuments + authority.String()
	return Edit(ctx, docs, name, func(p *predecessor, _ bool) error {
		p.Encrypted = vault.New(secret, vault.SuccessorKey).Seal(name, key)
		return nil
	})
}

// SuccessorKey returns the successor key from an authority, or nil if the cluster has none.
func SuccessorKey(ctx context.Context, docs ashlar.DocumentReader, secret []byte, authority wire.KeyID) ([]byte, error) {
	d, err := Find(ctx, docs, PredecessorDocuments+authority.String())
	if err != nil || d.Version == 0 {
		return nil, err
	}
	return OpenSuccessorKey(d, secret)
}

// OpenSuccessorKey decrypts the record of a predecessor.
func OpenSuccessorKey(d ashlar.Document, secret []byte) ([]byte, error) {
	var p predecessor
	if err := Decode(d, &p); err != nil {
		return nil, err
	}
	key, err := vault.New(secret, vault.SuccessorKey).Open(d.Name, p.Encrypted)
	if err != nil {
		return nil, ashlar.E("decrypt", ashlar.Corrupt, "configuration record "+d.Name, err)
	}
	return key, nil
}
