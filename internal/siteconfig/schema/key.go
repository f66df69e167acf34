package schema

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
)

// ClientKey has the rights of a client key.
type ClientKey struct {
	Name       string         `json:"name"`
	Admin      bool           `json:"admin"`
	Provision  bool           `json:"provision"`
	AllVolumes bool           `json:"all_volumes"`
	Volumes    []string       `json:"volumes"`
	Images     []string       `json:"images"`
	ReadOnly   bool           `json:"read_only"`
	Squash     bool           `json:"squash"`
	Encrypt    bool           `json:"encrypt"`
	From       []netip.Prefix `json:"from"`
	Owner      string         `json:"owner"`
	Expires    time.Time      `json:"expires"`
	// ID tells the key from others with its name. It lets a successor of the cluster accept the existing client file.
	ID string `json:"id"`
}

// Options returns the options that create the key.
func (k *ClientKey) Options() *admin.KeyOptions {
	return &admin.KeyOptions{
		Admin: k.Admin, Provision: k.Provision, ReadOnly: k.ReadOnly, Squash: k.Squash, Encrypt: k.Encrypt,
		AllVolumes: k.AllVolumes, Volumes: k.Volumes, Images: k.Images, From: k.From, Owner: k.Owner, Expires: k.Expires,
	}
}

// ClientKeys describes a client key.
var ClientKeys = field.NewTable(func(k *ClientKey) field.Fields {
	return append(field.Fields{
		{Var: &k.Name, Is: field.Required, Help: "name of the key"},
		{Var: &k.ID, Is: field.Kept, Help: "identity of the key"},
		{Var: &k.Volumes, Flag: "volume", Help: "allow the key to use this volume; may be repeated"},
		{Var: &k.Images, Flag: "images", Help: "allow the key to use the images of this pool; may be repeated"},
		{Var: &k.AllVolumes, Flag: "all-volumes", Help: "allow the key to use all present and future volumes and images"},
		{Var: &k.Provision, Flag: "provision", Help: "also allow managing images and directory quotas, in only the listed pools and volumes"},
		{Var: &k.Squash, Flag: "squash", Help: "map root to nobody, like root_squash in NFS, and have the masters enforce file permissions"},
		{Var: &k.Admin, Flag: "admin", Help: "allow everything, including administration"},
		{Var: &k.Encrypt, Flag: "encrypt", Help: `always encrypt this client's data in transit, regardless of "ashlar trust encrypt"`},
	}, commonKeyRows(field.CreateOnly, &k.ReadOnly, &k.From, &k.Owner, &k.Expires)...)
})

// S3Key is an S3 key with its secret in plain text.
type S3Key struct {
	admin.S3Key
	SecretKey string `json:"secret_key"`
}

// S3Keys describes an S3 key.
var S3Keys = field.NewTable(func(k *S3Key) field.Fields {
	unixID := field.Custom(formatUnixID, parseUnixID)
	return append(commonKeyRows(field.SetOnly, &k.ReadOnly, &k.From, &k.Owner, &k.Expires), field.Fields{
		{Var: &k.Name, Is: field.Required, Help: "name of the key"},
		{Var: &k.Buckets, Flag: "bucket", Type: field.Repeated, Help: "allow `BUCKET[/PREFIX]`, or '*' for all buckets; may be repeated"},
		{
			Var: &k.DataOnly, Flag: "data-only", Is: field.Kept, Default: true, Omitted: "on, unless you give --configure",
			Help: "allow using objects, but not configuring buckets",
		},
		{Var: &k.UID, Flag: "uid", Syntax: unixID, Omitted: "the owner of the bucket's directory", Help: "act as this numeric user `ID`"},
		{Var: &k.GID, Flag: "gid", Syntax: unixID, Help: "act as this numeric group `ID`; required with --uid"},
		{Var: &k.CreateIn, Flag: "create-in", Help: "allow creating buckets, as directories in `VOLUME:/PATH`"},
		{Var: &k.BypassGovernance, Flag: "bypass-governance", Help: "allow deleting objects that are under governance retention"},
		{Var: &k.AccessKey, Flag: "access-key", Is: field.Required | field.Fixed | field.CreateOnly, Help: "use this existing access key `ID` and its secret"},
		{Var: &k.SecretKey, Is: field.Secret | field.Fixed, Help: "secret access key"},
		{Var: &k.ReusesName, Help: "an earlier key may have had the name"},
		{Var: &k.Encrypted, Is: field.State, Help: "the encrypted secret"},
		{Var: &k.BucketIDs, Is: field.State, Help: "identities of the listed buckets"},
		{Var: &k.Created, Is: field.State, Help: "time of creation"},
		{Var: &k.By, Is: field.State, Help: "name of the creator's key"},
	}...)
})

// commonKeyRows returns the rows that both kinds of keys have. The kinds share their commands, so "key create"
// has these flags from ClientKeys, and "key set" from S3Keys.
func commonKeyRows(only field.Trait, readOnly *bool, from *[]netip.Prefix, owner *string, expires *time.Time) field.Fields {
	return field.Fields{
		{Var: readOnly, Flag: "read-only", Is: only, Help: "allow only reads"},
		{
			Var: from, Flag: "from", Type: field.List, Is: only, Omitted: "any address", Syntax: field.Custom(formatNetworks, parseNetworks),
			Help: "accept the key only from this address or network; may be repeated",
		},
		{Var: owner, Flag: "owner", Is: only | field.Kept, Omitted: "you", Help: "record this person or team as responsible for the key"},
		{
			Var: expires, Flag: "expires", Is: only, Zero: "never", Syntax: field.Custom(field.FormatTime, parseExpiry),
			Help: "end the key after a `TIME` such as 90d, at a time such as 2027-12-24, or never",
		},
	}
}

func formatNetworks(all []netip.Prefix) string {
	var lines []string
	for _, p := range all {
		lines = append(lines, p.String())
	}
	return strings.Join(lines, "\n")
}

func parseNetworks(text string) (all []netip.Prefix, _ error) {
	for line := range strings.SplitSeq(text, "\n") {
		p, ok := field.ParseNetwork(strings.TrimSpace(line))
		if !ok {
			return nil, errors.New("must be an IP address, or a network such as 10.0.0.0/8")
		}
		all = append(all, p)
	}
	return all, nil
}

func parseExpiry(text string) (time.Time, error) {
	now := time.Now()
	t, ok := field.ParseTime(text, now.Location())
	if span, err := config.ParseDuration(text); err == nil && span > 0 {
		t, ok = now.Add(span).Add(time.Second-1).Truncate(time.Second), true
	}
	if !ok || !t.After(now) {
		return t, errors.New(`use a duration such as 12h or 90d, a future time such as 2027-12-24 or "2027-12-24 18:00", or never`)
	}
	return t, nil
}

func formatUnixID(id *uint32) string {
	if id == nil {
		return ""
	}
	return fmt.Sprint(*id)
}

func parseUnixID(text string) (*uint32, error) {
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil || n == math.MaxUint32 {
		return nil, fmt.Errorf("must be a number from 0 to %d", uint32(math.MaxUint32-1))
	}
	return new(uint32(n)), nil
}

// RevokedKeys describes the record of a revoked key.
var RevokedKeys = field.NewTable(func(k *admin.RevokedKey) field.Fields {
	return field.Fields{
		{Var: &k.ID, Is: field.Required, Help: "access key, or ID of a client key"},
		{Var: &k.Name, Is: field.Required, Help: "name that the key had"},
		{Var: &k.S3, Help: "the key was an S3 key"},
		{Var: &k.Revoked, Help: "time of the revocation"},
	}
})
