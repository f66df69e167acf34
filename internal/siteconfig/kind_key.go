package siteconfig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/report"
)

func isNodeKey(k *admin.Key) bool { return strings.HasPrefix(k.Name, "node:") }

func normalizeKey(k *schema.ClientKey) {
	k.Volumes, k.Images = slices.Compact(slices.Sorted(slices.Values(k.Volumes))), slices.Compact(slices.Sorted(slices.Values(k.Images)))
	k.From = convert(k.From, func(p *netip.Prefix) netip.Prefix { return p.Masked() })
	k.AllVolumes, k.Expires = k.AllVolumes && !k.Admin, k.Expires.UTC()
}

func (c *cluster) keyFile(k *schema.ClientKey) string { return filepath.Join(c.keyDir, k.Name+".toml") }

var keyKind = &kind[schema.ClientKey]{
	kindInfo: kindInfo{name: "key", stage: Services},
	nameOf:   func(k *schema.ClientKey) string { return k.Name },
	read:     readKeys,
	clean: func(ctx context.Context, r *review, want, have *schema.ClientKey) error {
		if err := r.skipEndedKey(ctx, want.ID, want.Expires, have != nil); err != nil {
			return err
		}
		if normalizeKey(want); have != nil { // an earlier run may have given the key a new client file
			want.ID = have.ID
		}
		if !want.Admin && !want.AllVolumes && len(want.Volumes)+len(want.Images) == 0 {
			return errors.New("a key needs a scope; add volumes, images, all_volumes = true or admin = true")
		}
		return want.Options().Check(want.Name)
	},
	check: checkKey,
	put: func(ctx context.Context, c *cluster, want, have *schema.ClientKey) error {
		if have != nil {
			return c.conn.SetKeyDetails(ctx, have.ID, want.Owner, want.Expires)
		}
		if want.ID != "" {
			return c.conn.ImportKey(ctx, want.Name, want.ID, *want.Options())
		}
		return createKey(ctx, c, want)
	},
}

func readKeys(ctx context.Context, c *cluster) (all []schema.ClientKey, _ error) {
	keys, err := c.conn.Keys(ctx)
	for _, listed := range keys {
		if !listed.Revoked.IsZero() || isNodeKey(&listed) {
			continue
		}
		k := schema.ClientKey{Name: listed.Name, ID: listed.ID, Admin: listed.Admin, Provision: listed.Provision, ReadOnly: listed.ReadOnly, Squash: listed.Squash, Encrypt: listed.Encrypt, From: listed.From}
		k.AllVolumes, k.Owner, k.Expires = len(listed.Volumes) == 0, listed.Owner, listed.Expires
		for _, name := range listed.Volumes {
			if pool, ok := strings.CutPrefix(name, "images:"); ok {
				k.Images = append(k.Images, pool)
			} else if c.volumeStatus(name) != nil {
				k.Volumes = append(k.Volumes, name)
			}
		}
		switch normalizeKey(&k); {
		case len(listed.Volumes) > 0 && len(k.Volumes)+len(k.Images) == 0:
			c.warnf("key %s is left out, because all its volumes were deleted", k.Name)
		case len(all) > 0 && all[len(all)-1].Name == k.Name: // possible after a metadata restore
			c.warnf("a second key with the name %s is left out", k.Name)
		default:
			all = append(all, k)
		}
	}
	return all, err
}

func checkKey(ctx context.Context, r *review, want, have *schema.ClientKey) error {
	if have != nil {
		return checkKeyChange(r, want, have)
	}
	if err := r.claimKeyID(ctx, want); err != nil {
		return err
	}
	switch {
	case want.ID == "" && r.live.keys.revokedNames[want.Name]: // the file may be older than the revocation
		r.manual("a key with this name was revoked, so it is left out; remove it from the file, or create the new key with `ashlar key create`")
		return errManual
	case want.Admin && (want.ReadOnly || want.Squash || len(want.Volumes)+len(want.Images) > 0):
		return errors.New("an administrator key cannot be read-only, squashed or restricted to volumes")
	case want.Name == "secret" || want.Name == "token":
		return errors.New("this name is reserved")
	case want.ID == "" && r.live.keyDir == "":
		r.manual("a client key needs a new client file; to write it, apply the file with --key-dir")
		return errManual
	}
	s3, err := state.Find(ctx, r.live.docs, admin.S3KeyDocuments+want.Name)
	if err == nil && r.need("s3_key", want.Name, s3.Version != 0) == nil {
		err = errors.New("an S3 key has the same name")
	}
	for _, name := range want.Volumes {
		err = cmp.Or(err, r.needVolume(name))
	}
	for _, name := range want.Images {
		if want.Provision {
			err = cmp.Or(err, r.needPool(name))
		} else if !r.imagePools[name] && !slices.ContainsFunc(r.live.status.Images, func(i report.ImagesStatus) bool { return i.Pool == name }) {
			return fmt.Errorf("pool %q has no images; create one first", name)
		}
	}
	if err != nil || want.ID != "" {
		return err
	}
	file := r.live.keyFile(want)
	if _, err := os.Lstat(file); !errors.Is(err, fs.ErrNotExist) {
		return cmp.Or(err, fmt.Errorf("%s already exists; choose another --key-dir", file))
	}
	r.change.Notes = append(r.change.Notes, "give the client its new file "+file)
	return nil
}

func checkKeyChange(r *review, want, have *schema.ClientKey) error {
	switch {
	case slices.ContainsFunc(r.change.Settings, func(d Difference) bool { return d.Key != "owner" && d.Key != "expires" }):
		return errors.New("the rights of a key cannot be changed; choose another name, or replace the key with `ashlar key revoke` and `ashlar key create`")
	case !want.Expires.IsZero() && !want.Expires.After(time.Now()):
		return errors.New("the expiry must be in the future")
	case admin.ExtendsExpiry(want.Expires, have.Expires):
		return r.risky("the key would stay valid for longer")
	}
	return nil
}

// claimKeyID removes the ID of a key whose client file cannot work in this cluster. That is the case if the
// cluster has no predecessor, or already knows the ID.
func (r *review) claimKeyID(ctx context.Context, k *schema.ClientKey) error {
	if k.ID == "" {
		return nil
	}
	if !keyIDPattern.MatchString(k.ID) {
		return errors.New("the id must have 16 hexadecimal digits in lower case; copy it from `ashlar key list`")
	}
	if r.keyIDs == nil {
		predecessors, _, err := r.live.docs.Documents(ctx, state.PredecessorDocuments)
		if err != nil {
			return err
		}
		keys, err := r.live.conn.Keys(ctx)
		if err != nil {
			return err
		}
		r.keyIDs, r.hasPredecessor = map[string]bool{}, r.hasPredecessor || len(predecessors) > 0
		for _, known := range keys {
			r.keyIDs[known.ID] = true
		}
	}
	if !r.hasPredecessor || r.keyIDs[k.ID] {
		k.ID = ""
		return nil
	}
	r.keyIDs[k.ID] = true
	return nil
}

var keyIDPattern = regexp.MustCompile(`^[0-9a-f]{16}$`)

// createKey creates the file first, so that it rarely has to revoke a key that it cannot save.
func createKey(ctx context.Context, c *cluster, want *schema.ClientKey) error {
	if err := os.MkdirAll(c.keyDir, 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(c.keyFile(want), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	created, text, err := c.conn.CreateKey(ctx, want.Name, *want.Options())
	if err != nil {
		return errors.Join(err, f.Close(), os.Remove(f.Name()))
	}
	_, err = f.Write(text)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		_, revokeErr := c.conn.RevokeKey(ctx, created.ID, false)
		return errors.Join(err, revokeErr, os.Remove(f.Name()))
	}
	return nil
}
