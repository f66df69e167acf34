package siteconfig

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile/agefile"
)

var encryptionKind = &kind[schema.Encryption]{
	kindInfo: kindInfo{name: "encryption", stage: Services},
	read: func(ctx context.Context, c *cluster) ([]schema.Encryption, error) {
		s, err := state.ReadEncryption(ctx, c.docs)
		return []schema.Encryption{schema.Encryption(s)}, err
	},
	clean: func(_ context.Context, _ *review, want, _ *schema.Encryption) (err error) {
		want.RecoveryKeys, err = agefile.CleanKeys(want.RecoveryKeys)
		return err
	},
	check: checkEncryption,
	put: func(ctx context.Context, c *cluster, want, have *schema.Encryption) error {
		if !slices.Equal(want.RecoveryKeys, have.RecoveryKeys) {
			if err := c.conn.SetRecoveryKeys(ctx, want.RecoveryKeys); err != nil {
				return err
			}
		}
		if want.Required == have.Required {
			return nil
		}
		return c.conn.RequireEncryption(ctx, want.Required)
	},
	weakens: onUpdate(func(was, now *schema.Encryption) weakening.Effects {
		return weakening.EncryptionAtRest(weakening.Encryption(*was), weakening.Encryption(*now))
	}),
}

func checkEncryption(ctx context.Context, r *review, want, have *schema.Encryption) error {
	if have.Required || !want.Required {
		return nil
	}
	return r.live.conn.CheckEncryption(ctx)
}

// CheckEncryption fails if the file requires encryption at rest, and the cluster has unencrypted storage.
func (f *File) CheckEncryption(ctx context.Context, a *admin.Conn) error {
	if !slices.ContainsFunc(f.items[encryptionKind.name], func(raw rawItem) bool { return raw["required"] == true }) {
		return nil
	}
	return a.CheckEncryption(ctx)
}
