package enrol

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// leaderWait is how long a client of a predecessor waits for the leader, before it is told to try again.
const leaderWait = rpc.HandshakeTimeout / 2

// ServePredecessors has a node's server give certificates to the imported keys of the cluster's predecessors.
func ServePredecessors(s *rpc.Server, node *config.Serve, keyRing *trust.KeyRing, leader Leader, docs ashlar.DocumentReader) {
	keyRing.AcceptPredecessors(func(authority wire.KeyID) ([]byte, error) {
		ctx, cancel := context.WithTimeout(context.Background(), leaderWait)
		defer cancel()
		return state.SuccessorKey(ctx, docs, keyRing.Secret(), authority)
	})
	s.Handle((*wire.Recertify)(nil).Kind(), func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
		ctx, cancel := context.WithTimeout(ctx, leaderWait)
		defer cancel()
		c, err := recertify(ctx, leader, &r.Peer.Principal, r.Msg.(*wire.Recertify).PublicKey)
		if ctx.Err() != nil {
			return nil, ashlar.E("recertify", ashlar.NotReady, "", err)
		} else if err != nil {
			return nil, err
		}
		return &wire.Recertified{Cluster: node.Cluster, Certificate: c.Certificate, Authority: c.Trust.Authority}, nil
	})
}

// recertify returns a certificate with the rights that this cluster has recorded for a key.
func recertify(ctx context.Context, leader Leader, peer *wire.Principal, publicKey []byte) (*wire.Certified, error) {
	if peer.ID != trust.IDOf(publicKey) {
		return nil, ashlar.E("recertify", ashlar.Auth, "", errors.New("the public key is not the key of the connection"))
	}
	h, err := importedKey(ctx, leader, peer)
	if err != nil {
		return nil, err
	}
	c := new(wire.Certified)
	return c, leader.Call(ctx, &wire.Certify{Principal: h, PublicKey: publicKey}, c) // refuses a revoked key
}

// IdentifyPredecessorKey returns the rights that this cluster has recorded for the client certificate of a
// predecessor. The caller must check the result with [trust.KeyRing.Admits], because the key may be revoked.
func IdentifyPredecessorKey(certificate, secret []byte, leader Leader, docs ashlar.DocumentReader) (wire.Principal, error) {
	ctx, cancel := context.WithTimeout(context.Background(), leaderWait)
	defer cancel()
	predecessors, _, err := docs.Documents(ctx, state.PredecessorDocuments)
	if err != nil {
		return wire.Principal{}, err
	}
	for _, d := range predecessors {
		key, err := state.OpenSuccessorKey(d, secret)
		if err != nil {
			continue // "config export" reports the record
		}
		if id, err := trust.PredecessorKeyID(key, certificate); err == nil {
			return importedKey(ctx, leader, &wire.Principal{ID: id, Name: id.String()})
		}
	}
	return wire.Principal{}, ashlar.E("", ashlar.Auth, "", errors.New("the certificate is not a client key of this cluster, or of a cluster that it has replaced"))
}

// importedKey returns this cluster's record of a predecessor's key.
func importedKey(ctx context.Context, leader Leader, peer *wire.Principal) (wire.Principal, error) {
	var page wire.Keys
	if err := leader.Call(ctx, &wire.ListKeys{After: peer.ID - 1}, &page); err != nil {
		return wire.Principal{}, err
	}
	if len(page.Keys) == 0 || page.Keys[0].Principal.ID != peer.ID || page.Keys[0].Principal.Kind != wire.PrincipalKey {
		return wire.Principal{}, ashlar.E("", ashlar.Auth, "", fmt.Errorf("the cluster of key %s was restored without this key; "+
			"finish the restore, or create a new key with `ashlar key create`", ashlar.Printable(peer.Name)))
	}
	return page.Keys[0].Principal, nil
}
