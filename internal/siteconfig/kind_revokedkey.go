package siteconfig

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/admin"
)

// revokedKeyKind carries the revocations to a restored site, where an older file could otherwise bring a key back.
var revokedKeyKind = &kind[admin.RevokedKey]{
	kindInfo: kindInfo{name: "revoked_key", stage: Services},
	nameOf:   func(k *admin.RevokedKey) string { return k.ID },
	read:     readRevokedKeys,
	external: func(*admin.RevokedKey) bool { return true },
	clean: func(_ context.Context, _ *review, want, have *admin.RevokedKey) error {
		if have != nil { // the record never changes
			*want = *have
		}
		return want.Check()
	},
	check: func(ctx context.Context, r *review, want, _ *admin.RevokedKey) error {
		all, err := r.knownKeys(ctx)
		if err != nil {
			return err
		}
		if name := all.valid[want.ID]; name != "" {
			if err := r.risky("the key " + name + " would be revoked permanently"); err != nil {
				return err
			}
			want.Name = name
		}
		all.revoked[want.ID] = true
		return nil
	},
	put: func(ctx context.Context, c *cluster, want, _ *admin.RevokedKey) error {
		if c.keys.valid[want.ID] == "" {
			return c.conn.RecordRevocation(ctx, *want)
		}
		_, err := c.conn.RevokeKey(ctx, want.ID, false)
		return err
	},
}

func readRevokedKeys(ctx context.Context, c *cluster) ([]admin.RevokedKey, error) {
	all, err := admin.ReadRevokedKeys(ctx, c.docs)
	if err != nil {
		return nil, err
	}
	keys, err := c.conn.Keys(ctx)
	for _, k := range keys {
		if !k.Revoked.IsZero() && !isNodeKey(&k) {
			all = append(all, admin.RevokedKey{ID: k.ID, Name: k.Name, Revoked: k.Revoked})
		}
	}
	for i := range all {
		all[i].Revoked = all[i].Revoked.UTC().Truncate(time.Second)
	}
	slices.SortStableFunc(all, func(a, b admin.RevokedKey) int { return cmp.Compare(a.ID, b.ID) })
	return slices.CompactFunc(all, func(a, b admin.RevokedKey) bool { return a.ID == b.ID }), err
}

// keyIndex has the keys of all kinds, as they were before the first change.
type keyIndex struct {
	valid        map[string]string // names by ID
	revoked      map[string]bool   // by ID; includes the revocations of the file
	revokedNames map[string]bool   // of the client keys that this cluster has revoked
}

// knownKeys reads the keys at its first call.
func (r *review) knownKeys(ctx context.Context) (*keyIndex, error) {
	if r.live.keys != nil {
		return r.live.keys, nil
	}
	clientKeys, err := r.live.conn.Keys(ctx)
	if err != nil {
		return nil, err
	}
	s3Keys, _, err := admin.ReadS3Keys(ctx, r.live.docs)
	if err != nil {
		return nil, err
	}
	records, err := admin.ReadRevokedKeys(ctx, r.live.docs)
	if err != nil {
		return nil, err
	}
	all := &keyIndex{valid: map[string]string{}, revoked: map[string]bool{}, revokedNames: map[string]bool{}}
	for _, k := range clientKeys {
		if k.Revoked.IsZero() {
			all.valid[k.ID] = k.Name
		} else {
			all.revoked[k.ID], all.revokedNames[k.Name] = true, true
		}
	}
	for _, k := range s3Keys {
		all.valid[k.AccessKey] = k.Name
	}
	for _, k := range records {
		all.revoked[k.ID] = true
	}
	r.live.keys = all
	return all, nil
}

// skipEndedKey ends the review of a key that was revoked, or that expired before the cluster got it. No option overrides that.
func (r *review) skipEndedKey(ctx context.Context, id string, expires time.Time, exists bool) error {
	all, err := r.knownKeys(ctx)
	switch {
	case err != nil:
		return err
	case all.revoked[id]:
		r.manual("the key was revoked, so it is left out; remove it from the file, and use `ashlar key create` if you need a new key")
	case !exists && !expires.IsZero() && !expires.After(time.Now()):
		r.manual("the key has expired, so it is left out; remove it from the file, and use `ashlar key create` if you need a new key")
	default:
		return nil
	}
	return errManual
}
