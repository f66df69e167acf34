package siteconfig

import (
	"context"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var trustKind = &kind[schema.Trust]{
	kindInfo: kindInfo{name: "trust", stage: Storage},
	read: func(ctx context.Context, c *cluster) ([]schema.Trust, error) {
		t, err := c.conn.Trust(ctx)
		if err != nil {
			return nil, err
		}
		keys, err := c.successorKeys(ctx)
		return []schema.Trust{{EncryptData: t.EncryptData, SecretRetired: t.SecretRetired, SuccessorKeys: keys}}, err
	},
	clean: func(_ context.Context, r *review, want, have *schema.Trust) error {
		switch {
		case want.SecretRetired && !have.SecretRetired:
			r.manual("when every client has a key, run `ashlar trust retire-secret`")
		case !want.SecretRetired && have.SecretRetired:
			r.manual("the secret is retired permanently; write secret_retired = true")
		}
		want.SecretRetired = have.SecretRetired
		if len(vault.Parse(r.live.secret).All) > 1 { // the cluster has replaced its CA
			dropOwnSuccessorKeys(want, have)
		}
		return mergeSuccessorKeys(want, have)
	},
	check: func(_ context.Context, r *review, want, have *schema.Trust) error {
		r.hasPredecessor = len(want.SuccessorKeys) > len(have.SuccessorKeys)
		return nil
	},
	put: func(ctx context.Context, c *cluster, want, have *schema.Trust) error {
		for _, key := range want.SuccessorKeys[len(have.SuccessorKeys):] {
			authority, _ := trust.CheckSuccessorKey([]byte(key)) // clean has checked it
			if err := state.AddSuccessorKey(ctx, c.docs, c.secret, authority, []byte(key)); err != nil {
				return err
			}
		}
		return c.conn.SetDataEncryption(ctx, want.EncryptData)
	},
	weakens: onUpdate(func(was, now *schema.Trust) weakening.Effects {
		return weakening.DataEncryption(was.EncryptData, now.EncryptData)
	}),
}

// successorKeys returns the cluster's own successor key first.
func (c *cluster) successorKeys(ctx context.Context) ([]string, error) {
	var own wire.Secret
	if err := plumbing.Wire(c.conn).Call(ctx, &wire.GetSuccessorKey{}, &own); err != nil {
		return nil, err
	}
	keys := []string{string(own.Secret)}
	docs, _, err := c.docs.Documents(ctx, state.PredecessorDocuments)
	for _, d := range docs {
		key, err := state.OpenSuccessorKey(d, c.secret)
		if c.warnOfSecret(err); err == nil {
			keys = append(keys, string(key))
		}
	}
	return keys, err
}

// dropOwnSuccessorKeys keeps the cluster from becoming its own successor, which would accept the key files of a
// CA that a rotation has replaced.
func dropOwnSuccessorKeys(want, have *schema.Trust) {
	own := []byte(have.SuccessorKeys[0])
	want.SuccessorKeys = slices.DeleteFunc(slices.Clone(want.SuccessorKeys), func(key string) bool { return trust.SameCluster([]byte(key), own) })
}

// mergeSuccessorKeys gives want the keys of the cluster, followed by its own keys from other authorities.
func mergeSuccessorKeys(want, have *schema.Trust) error {
	merged, known := slices.Clone(have.SuccessorKeys), map[wire.KeyID]bool{}
	for i, key := range slices.Concat(have.SuccessorKeys, want.SuccessorKeys) {
		authority, err := trust.CheckSuccessorKey([]byte(key))
		if err != nil {
			return fmt.Errorf("successor_keys: %w; use a file from `ashlar config export --secrets`", err)
		}
		if i >= len(have.SuccessorKeys) && !known[authority] {
			merged = append(merged, key)
		}
		known[authority] = true
	}
	want.SuccessorKeys = merged
	return nil
}
