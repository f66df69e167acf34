package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// Limits of a key.
const (
	KeyVolumesMax = 256 // entries of KeyOptions.Volumes and KeyOptions.Images together
	KeyRangesMax  = 64  // entries of KeyOptions.From
)

// KeyOptions holds the rights of a new key. You can change only Owner and Expires later. A key needs a
// scope: set Volumes, Images, AllVolumes or Admin.
type KeyOptions struct {
	Admin    bool // the key is an administrator key, which has all rights
	ReadOnly bool // the key cannot modify data
	Squash   bool // root is mapped to nobody, and the masters check permissions
	Encrypt  bool // the key's data is encrypted on the network, whatever the cluster's setting

	// AllVolumes lets the key use all present and future volumes and images.
	AllVolumes bool
	// Volumes lets the key use these volumes. The first one becomes the default volume of the
	// client file.
	Volumes []string
	// Images lets the key use the images of these pools, which must already contain images.
	Images []string
	// From restricts the key to clients in these networks.
	From []netip.Prefix
	// Provision also lets the key manage the images of the pools in Images, with their snapshots and
	// iSCSI targets, and the directory quotas in Volumes. The pools may be empty.
	Provision bool

	Owner   string    // the person or team that is responsible for the key
	Expires time.Time // when the masters revoke the key; zero means never
}

// Key describes the key of a client or node.
type Key struct {
	Name  string `json:"name"`  // "node:NAME" for a node
	ID    string `json:"id"`    // 16 hexadecimal digits
	Admin bool   `json:"admin"` // the key is an administrator key
	// Volumes lists the allowed volumes, and "images:POOL" for images. Empty allows all.
	Volumes   []string       `json:"volumes"`
	ReadOnly  bool           `json:"read_only"`        // see KeyOptions
	Squash    bool           `json:"squash"`           // see KeyOptions
	Encrypt   bool           `json:"encrypt"`          // see KeyOptions
	From      []netip.Prefix `json:"from"`             // allowed networks; empty allows all
	Created   time.Time      `json:"created"`          // zero in the result of Conn.CreateKey
	By        string         `json:"created_by"`       // name of the creator's key, or "secret"
	Revoked   time.Time      `json:"revoked,omitzero"` // zero while the key is valid
	Provision bool           `json:"provision"`        // see KeyOptions
	Owner     string         `json:"owner"`            // see KeyOptions
	Expires   time.Time      `json:"expires,omitzero"` // see KeyOptions
	// LastUsed is the time of the key's last request or open connection. It is zero if no use is recorded.
	// After a change of leader, it can be up to 15 minutes too early.
	LastUsed time.Time `json:"last_used,omitzero"`
}

func describeKey(k *wire.Key, st *report.Status) Key {
	h := &k.Principal
	key := Key{
		Name: h.String(), ID: h.ID.String(), Admin: h.Administers(), Volumes: []string{}, ReadOnly: h.ReadOnly, Squash: h.Squash,
		Encrypt: h.Encrypt, From: append([]netip.Prefix{}, h.From...), By: k.By, Provision: h.Provision,
	}
	for _, id := range h.Volumes {
		key.Volumes = append(key.Volumes, volumeName(st, id))
	}
	key.Revoked = timeOrZero(k.Revoked)
	return key
}

// volumeName returns the entry of Key.Volumes for a volume.
func volumeName(st *report.Status, id ashlar.VolumeID) string {
	for _, i := range st.Images {
		if i.Volume == uint32(id) {
			return "images:" + i.Pool
		}
	}
	for _, v := range st.Volumes {
		if v.ID == uint32(id) {
			return v.Name
		}
	}
	return "(deleted)"
}

// Keys lists the keys of clients and then of nodes, by name and age. It includes revoked keys.
// [ReadS3Keys] lists the S3 keys.
func (c *Conn) Keys(ctx context.Context) ([]Key, error) {
	list, err := c.listKeys(ctx)
	if err != nil {
		return nil, err
	}
	st, err := c.Summary(ctx)
	if err != nil {
		return nil, err
	}
	details, err := c.keyDetails(ctx)
	if err != nil {
		return nil, err
	}
	keys := make([]Key, len(list.Keys))
	for i := range list.Keys {
		k, d := &keys[i], details[list.Keys[i].Principal.ID.Ref()]
		*k = describeKey(&list.Keys[i], st)
		k.Created, k.Owner, k.Expires, k.LastUsed = time.Unix(0, list.Keys[i].Created), d.Owner, timeOrZero(d.Expires), timeOrZero(d.LastUsed)
	}
	return keys, nil
}

// listKeys returns the last page of the leader's list, with the keys of all pages.
func (c *Conn) listKeys(ctx context.Context) (*wire.Keys, error) {
	var all []wire.Key
	for q := new(wire.ListKeys); ; q.After = all[len(all)-1].Principal.ID {
		page := new(wire.Keys)
		if err := c.wire().Call(ctx, q, page); err != nil {
			return nil, err
		}
		if all = append(all, page.Keys...); page.More {
			continue
		}
		slices.SortFunc(all, func(a, b wire.Key) int {
			return cmp.Or(cmp.Compare(b.Principal.Kind, a.Principal.Kind), config.CompareNames(a.Principal.Name, b.Principal.Name), cmp.Compare(a.Created, b.Created))
		})
		page.Keys = all
		return page, nil
	}
}

// CreateKey creates a key and returns the text of its client file. The file has the only copy of
// the private key, so store it with mode 0600. CreateKey fails with [ashlar.Exist] if a valid key has
// the name.
func (c *Conn) CreateKey(ctx context.Context, name string, o KeyOptions) (_ Key, clientFile []byte, err error) {
	holder, st, err := c.newKeyPrincipal(ctx, name, o)
	if err != nil {
		return Key{}, nil, err
	}
	cluster, err := ashlar.ParseClusterID(st.Cluster)
	if err != nil {
		return Key{}, nil, err
	}
	cred, err := c.certify(ctx, holder)
	if err != nil {
		return Key{}, nil, err
	}
	key := describeKey(&wire.Key{Principal: cred.Principal}, st)
	key.Owner, key.Expires = o.Owner, o.Expires
	if err := c.setFirstDetails(ctx, key.ID, &o); err != nil { // the private key is discarded, so this only frees the name
		return Key{}, nil, errors.Join(err, c.wire().Call(ctx, &wire.Revoke{ID: cred.Principal.ID}, nil))
	}
	text, err := cred.Text(nil)
	if err != nil {
		return Key{}, nil, err
	}
	var masters []config.Master
	for _, m := range st.Masters {
		masters = append(masters, config.Master{Name: m.Name, Addr: m.Addr})
	}
	volume := c.wire().DefaultVolume()
	if len(o.Volumes) > 0 {
		volume = strings.TrimSpace(o.Volumes[0])
	}
	return key, config.KeyText(cluster, masters, volume, text), nil
}

// setFirstDetails stores the owner and the expiry of a new key, if it has any.
func (c *Conn) setFirstDetails(ctx context.Context, id string, o *KeyOptions) error {
	if o.Owner == "" && o.Expires.IsZero() {
		return nil
	}
	return c.SetKeyDetails(ctx, id, o.Owner, o.Expires)
}

// ImportKey gives rights in this cluster to a key of a cluster that it has replaced. id is the [Key.ID] in
// that cluster. The key's client file works once "ashlar config apply" has added that cluster's successor key.
func (c *Conn) ImportKey(ctx context.Context, name, id string, o KeyOptions) error {
	number, err := parseKeyID("import key", name, id)
	if err != nil {
		return err
	}
	switch revoked, err := state.Find(ctx, c, revokedKeyDocuments+number.String()); {
	case err != nil:
		return err
	case revoked.Version != 0:
		return ashlar.E("import key", ashlar.Auth, name, errors.New("this key was revoked"))
	}
	holder, _, err := c.newKeyPrincipal(ctx, name, o)
	if err != nil {
		return err
	}
	if err := c.setFirstDetails(ctx, id, &o); err != nil { // first, so that the key never lacks its expiry
		return err
	}
	holder.ID = number
	return c.wire().Call(ctx, &wire.ImportKey{Principal: holder}, nil)
}

// newKeyPrincipal validates a new key, and resolves its rights.
func (c *Conn) newKeyPrincipal(ctx context.Context, name string, o KeyOptions) (h wire.Principal, _ *report.Status, _ error) {
	if err := cmp.Or(o.Check(name), checkNotExpired(name, o.Expires)); err != nil {
		return h, nil, err
	}
	st, err := c.Summary(ctx)
	if err != nil {
		return h, nil, err
	}
	s3, err := state.Find(ctx, c, S3KeyDocuments+name)
	if err != nil {
		return h, nil, err
	}
	if s3.Version != 0 {
		return h, nil, keyNameTaken(name)
	}
	if o.Provision {
		if st, err = c.prepareProvisioning(ctx, &o, st); err != nil {
			return h, nil, err
		}
	}
	h = wire.Principal{Kind: wire.PrincipalKey, Name: name}
	h.Rights, err = o.rights(st)
	return h, st, err
}

// prepareProvisioning creates the image volumes of a provisioning key, and returns a status that has them.
func (c *Conn) prepareProvisioning(ctx context.Context, o *KeyOptions, st *report.Status) (*report.Status, error) {
	if _, err := (&KeyOptions{Volumes: o.Volumes}).rights(st); err != nil { // a wrong name must create no volume
		return nil, err
	}
	for _, pool := range o.Images {
		err := c.ensureImageVolume(ctx, strings.TrimSpace(pool))
		if errors.Is(err, ashlar.NotExist) {
			err = cmderr.Hintf(ashlar.E("pool", ashlar.NotExist, pool, nil), "`ashlar pool list` lists the pools")
		}
		if err != nil {
			return nil, err
		}
	}
	return c.Summary(ctx)
}

// Check refuses a name and options that are wrong in every cluster.
func (o *KeyOptions) Check(name string) error {
	switch scope := len(o.Volumes) + len(o.Images); {
	case o.Provision && (o.Admin || o.ReadOnly || o.Squash):
		return ashlar.E("key", ashlar.Invalid, name, errors.New("a provisioning key cannot be an administrator key, read-only or squashed"))
	case o.Provision && (scope == 0 || scope >= KeyVolumesMax):
		return ashlar.E("key", ashlar.Invalid, name, fmt.Errorf("a provisioning key must name 1 to %d image pools and volumes", KeyVolumesMax-1))
	case len(o.Images) > 0 && o.Squash:
		return ashlar.E("key", ashlar.Invalid, name, errors.New("a key that squashes root cannot use images, because root owns them"))
	case scope == 0 && !o.AllVolumes && !o.Admin:
		return ashlar.E("key", ashlar.Invalid, name, errors.New("a key needs a scope: list its volumes or image pools, or allow all volumes explicitly"))
	case scope > 0 && o.AllVolumes:
		return ashlar.E("key", ashlar.Invalid, name, errors.New("a key for all volumes cannot also list volumes or image pools"))
	case scope > KeyVolumesMax:
		return ashlar.E("key", ashlar.TooBig, name, fmt.Errorf("a key can be restricted to at most %d volumes", KeyVolumesMax))
	}
	return cmp.Or(checkKeyRanges(name, o.From), checkName("key", name), checkKeyDetails(name, o.Owner, o.Expires))
}

func checkKeyRanges(name string, from []netip.Prefix) error {
	switch {
	case len(from) > KeyRangesMax:
		return ashlar.E("key", ashlar.TooBig, name, fmt.Errorf("a key can be restricted to at most %d address ranges", KeyRangesMax))
	case slices.ContainsFunc(from, func(p netip.Prefix) bool { return !p.IsValid() || p.Addr().Is4In6() }):
		return ashlar.E("key", ashlar.Invalid, name, errors.New("one of the key's address ranges is not a valid IPv4 or IPv6 network"))
	}
	return nil
}

// rights resolves the names of volumes and pools.
func (o *KeyOptions) rights(st *report.Status) (wire.Rights, error) {
	r := wire.Rights{Admin: o.Admin, ReadOnly: o.ReadOnly, Squash: o.Squash, Encrypt: o.Encrypt, Provision: o.Provision}
	for _, p := range o.From {
		r.From = append(r.From, p.Masked())
	}
	for _, name := range o.Volumes {
		v, err := findVolume(st, strings.TrimSpace(name))
		if err != nil {
			return r, err
		}
		r.Volumes = append(r.Volumes, ashlar.VolumeID(v.ID))
	}
	for _, pool := range o.Images {
		i := slices.IndexFunc(st.Images, func(i report.ImagesStatus) bool { return i.Pool == strings.TrimSpace(pool) })
		if i < 0 {
			return r, cmderr.Hintf(ashlar.E("find images in pool", ashlar.NotExist, pool, nil), "the pool has no images yet; create one with `ashlar image create` first")
		}
		r.Volumes = append(r.Volumes, ashlar.VolumeID(st.Images[i].Volume))
	}
	slices.Sort(r.Volumes)
	r.Volumes = slices.Compact(r.Volumes)
	return r, nil
}

// certify generates a key pair and has the masters sign its certificate.
func (c *Conn) certify(ctx context.Context, h wire.Principal) (*trust.Credential, error) {
	key, err := trust.NewKeyPair()
	if err != nil {
		return nil, err
	}
	var r wire.Certified
	err = c.wire().Call(ctx, &wire.Certify{Principal: h, PublicKey: key.Public}, &r)
	if errors.Is(err, ashlar.Exist) {
		err = cmderr.Hintf(err, "choose another name, or revoke the existing key first with `ashlar key revoke %v`", h)
	}
	if err != nil {
		return nil, err
	}
	return trust.NewCredential(key, r.Certificate, r.Trust.Authority)
}

// Revocation is the result of [Conn.RevokeKey].
type Revocation struct {
	Name string   // name of the revoked key
	IDs  []string // IDs of all keys that had the name
	// Created lists the keys that were created with the revoked key and are still valid.
	Created []string
	// KnowsSecret is set if the key could read the cluster secret and the cluster still accepts
	// that secret. See [Conn.RetireSecret].
	KnowsSecret bool
}

// RevokeKey permanently revokes a key, given by name or ID. Within a second the cluster closes its
// connections and ends its sessions. The name becomes free. The ID of an S3 key is its access key.
// The gateways refuse the further requests of an S3 key, and no key can get its access key again.
//
// RevokeKey refuses the caller's own key. It fails with [ashlar.Busy] for a master that the quorum
// needs and, unless force is set, for any node that is still part of the cluster.
func (c *Conn) RevokeKey(ctx context.Context, key string, force bool) (*Revocation, error) {
	if key == (wire.Principal{}).String() {
		return nil, cmderr.Hintf(cmderr.Usagef("the cluster secret is not a key and cannot be revoked"), "to stop accepting the secret, run `ashlar trust retire-secret`")
	}
	t, err := c.Trust(ctx)
	if err != nil {
		return nil, err
	}
	named := slices.DeleteFunc(slices.Clone(t.keys.Keys), func(k wire.Key) bool {
		return k.Principal.String() != key && k.Principal.ID.String() != strings.ToLower(key)
	})
	s3Keys, _, err := ReadS3Keys(ctx, c)
	if err != nil {
		return nil, err
	}
	valid := slices.ContainsFunc(named, func(k wire.Key) bool { return k.Revoked == 0 })
	if k := findS3Key(s3Keys, key); k != nil && !valid {
		if err := c.RecordRevocation(ctx, RevokedKey{ID: k.AccessKey, Name: k.Name, S3: true, Revoked: time.Now().UTC()}); err != nil {
			return nil, err
		}
		return &Revocation{Name: k.Name, IDs: []string{k.AccessKey}}, nil
	}
	if len(named) == 0 {
		return nil, cmderr.Hintf(ashlar.E("key", ashlar.NotExist, key, nil), "`ashlar key list` lists all keys")
	}
	h := named[len(named)-1].Principal
	switch {
	case slices.ContainsFunc(named, func(k wire.Key) bool { return k.Principal.ID == t.keys.Caller.ID }):
		return nil, cmderr.Hintf(cmderr.Usagef("cannot revoke %v because this command is authenticated with it", h), "use another administrator key, or run the command as root on another node")
	case h.Kind == wire.PrincipalNode && !t.quorumWithout(h.Name):
		return nil, cmderr.Hintf(ashlar.E("revoke", ashlar.Busy, h.String(), errors.New(noQuorum)),
			"first start the masters that are down, or add masters with `ashlar node add`")
	case h.Kind == wire.PrincipalNode && slices.Contains(t.Nodes, h.Name) && !force:
		return nil, cmderr.NeedsForcef(ashlar.E("revoke", ashlar.Busy, h.String(), errors.New("the node is still a member of the cluster, and revoking its certificate would disconnect it")),
			"check the effect with `ashlar why --if-lost %s`", h.Name)
	}
	r := &Revocation{Name: h.String(), KnowsSecret: h.Administers() && !t.SecretRetired}
	for _, k := range named {
		if err := c.wire().Call(ctx, &wire.Revoke{ID: k.Principal.ID}, nil); err != nil {
			return nil, err
		}
		r.IDs = append(r.IDs, k.Principal.ID.String())
	}
	for _, k := range t.keys.Keys {
		if k.By == r.Name && k.Principal.String() != r.Name && k.Revoked == 0 {
			r.Created = append(r.Created, k.Principal.String())
		}
	}
	for i := range s3Keys {
		if s3Keys[i].By == r.Name {
			r.Created = append(r.Created, s3Keys[i].Name)
		}
	}
	return r, nil
}

// RevokeUnlistedKeys permanently revokes the client keys that [Conn.Keys] does not return. These were
// created after the backup that a restore has used, and have not been used since that restore.
func (c *Conn) RevokeUnlistedKeys(ctx context.Context) error {
	return c.wire().Call(ctx, &wire.SetTrust{Change: wire.RevokeUnlisted}, nil)
}
