package admin

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/lazyregexp"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// S3KeyDocuments is the name prefix of the documents s3key/NAME. Each of them holds an [S3Key].
const S3KeyDocuments = "s3key/"

// AllBuckets is the entry of S3Key.Buckets that covers every present and future bucket.
const AllBuckets = "*"

// Limits of S3 keys.
const (
	S3KeysMax       = 10000 // S3 keys in a cluster
	S3KeyBucketsMax = 256   // entries of S3Key.Buckets
)

var (
	s3AccessKey = lazyregexp.New(`^[A-Za-z0-9._@+-]{3,128}$`)
	s3Secret    = lazyregexp.New(`^[!-~]{8,128}$`)
)

// S3Key is an access key for the S3 API, with its rights.
type S3Key struct {
	Name      string `json:"name"`       // unique among the valid keys of all kinds
	AccessKey string `json:"access_key"` // access key ID that clients send
	Encrypted []byte `json:"sealed"`     // secret access key, encrypted with the cluster's secret
	// Buckets lists the buckets that the key may use, each as BUCKET, BUCKET/PREFIX or [AllBuckets].
	Buckets []string `json:"buckets"`
	// BucketIDs has the ID of each bucket that Buckets names. An entry of Buckets does not apply
	// to a later bucket with the same name.
	BucketIDs map[string]uint64 `json:"bucket_ids,omitempty"`
	ReadOnly  bool              `json:"read_only"` // the key cannot modify anything
	From      []netip.Prefix    `json:"from"`      // allowed networks; empty allows all
	// UID and GID are the identity for file permissions. Set both or neither. Without them, the
	// key acts as the owner of each bucket's directory.
	UID *uint32 `json:"uid,omitempty"`
	GID *uint32 `json:"gid,omitempty"` // see UID
	// CreateIn is a directory, as VOLUME:/path, in which the key may create buckets through the
	// S3 API. The key has all rights on those buckets, even with DataOnly.
	CreateIn string `json:"create_in,omitempty"`
	// DataOnly keeps the key from changing the configuration of the buckets that it does not own,
	// whatever a policy allows. A new key gets it unless you set Configure.
	DataOnly bool `json:"data_only,omitempty"`
	// BypassGovernance allows the key to delete objects under governance retention.
	BypassGovernance bool      `json:"bypass_governance"`
	Created          time.Time `json:"created"`    // time of creation
	By               string    `json:"created_by"` // name of the creator's key, or "secret"

	Owner   string    `json:"owner,omitempty"`  // the person or team that is responsible for the key
	Expires time.Time `json:"expires,omitzero"` // when the gateways begin to refuse the key; zero means never
	// ReusesName means that an earlier key may have had the name. The key does not get the rights that
	// buckets have given to that name. See [Conn.InheritS3Rights].
	ReusesName bool `json:"reuses_name,omitempty"`

	// Configure is an option of [Conn.CreateS3Key]. It lets the key change the policy, lifecycle rules,
	// versioning and object lock of the whole buckets in Buckets.
	Configure bool `json:"-"`
}

// Expired reports whether the key's expiry has passed at a time.
func (k *S3Key) Expired(now time.Time) bool { return !k.Expires.IsZero() && !now.Before(k.Expires) }

// Secret decrypts the secret access key with the cluster's secret from [Conn.Secret].
func (k *S3Key) Secret(clusterSecret []byte) (string, error) {
	secret, err := vault.New(clusterSecret, vault.S3Key).Open(k.Name, k.Encrypted)
	if err != nil {
		return "", ashlar.E("key", ashlar.Auth, k.Name, errors.New("the key was encrypted with a different cluster secret; revoke it and create it again"))
	}
	return string(secret), nil
}

// Owns reports whether the key has created or inherited b, and b is in the key's CreateIn.
func (k *S3Key) Owns(b *Bucket) bool {
	volume, parent, creates := strings.Cut(k.CreateIn, ":")
	return creates && k.IsOwner(b) && b.Volume == volume && path.Dir(b.Path) == parent
}

// Prefixes returns the prefixes of the objects in b that the key may use. The result contains ""
// if the key may use the whole bucket. Prefixes ignores the bucket's policy.
func (k *S3Key) Prefixes(b *Bucket) (prefixes []string) {
	if k.Owns(b) {
		return []string{""}
	}
	for _, entry := range k.Buckets {
		if name, prefix, _ := strings.Cut(entry, "/"); entry == AllBuckets || name == b.Name && k.BucketIDs[name] == b.ID {
			prefixes = append(prefixes, prefix)
		}
	}
	return prefixes
}

// Configures reports whether the key can change the settings, policy and rules of a bucket without the
// help of a policy.
func (k *S3Key) Configures() bool {
	whole := func(entry string) bool { return !strings.Contains(entry, "/") }
	return !k.ReadOnly && (k.CreateIn != "" || !k.DataOnly && slices.ContainsFunc(k.Buckets, whole))
}

// Admits reports whether a client at addr may use the key.
func (k *S3Key) Admits(addr netip.Addr) bool {
	addr = addr.Unmap().WithZone("")
	return len(k.From) == 0 || slices.ContainsFunc(k.From, func(p netip.Prefix) bool { return p.Contains(addr) })
}

// Cred returns the identity for file permissions. If asOwner is true, the key has no identity and
// acts as the owner of the bucket's directory.
func (k *S3Key) Cred() (cred ashlar.Cred, asOwner bool) {
	if k.UID == nil || k.GID == nil {
		return ashlar.Cred{}, true
	}
	return ashlar.Cred{UID: *k.UID, GID: *k.GID}, false
}

// ReadS3Keys lists the S3 keys by name. It also returns the revision from which to watch
// [S3KeyDocuments].
func ReadS3Keys(ctx context.Context, docs ashlar.DocumentReader) ([]S3Key, uint64, error) {
	return readRecords[S3Key](ctx, docs, S3KeyDocuments)
}

// CreateS3Key stores the key k and returns its secret access key. It generates the access key and
// the secret, unless you pass both to keep the credentials of another S3 server. It also sets
// Encrypted, BucketIDs, DataOnly, ReusesName, Created and By. The named buckets must exist. [Conn.RevokeKey] revokes the key.
//
// CreateS3Key fails with [ashlar.Exist] if a valid key has the same name, or if any key has or had the access key.
func (c *Conn) CreateS3Key(ctx context.Context, k *S3Key, secret string) (string, error) {
	if err := cmp.Or(k.Check(), k.CheckCredentials(secret)); err != nil {
		return "", err
	}
	creator, err := c.S3KeyCreator(ctx)
	if err != nil {
		return "", err
	}
	return creator.Create(ctx, k, secret)
}

// S3KeyCreator creates many S3 keys, and reads the existing keys only once. It is not safe for concurrent use.
type S3KeyCreator struct {
	// Trusted has the names of the buckets whose owner and policy already mean the new keys.
	Trusted map[string]bool

	conn          *Conn
	caller        string
	clusterSecret []byte
	names         map[string]bool   // of the valid keys of all kinds
	accessKeys    map[string]string // the names of the S3 keys
	revokedIDs    map[string]bool
	revokedNames  map[string]bool     // of S3 keys
	referrers     map[string][]string // see namesInBuckets
}

// S3KeyCreator reads the existing keys. The result does not notice keys that others create later.
func (c *Conn) S3KeyCreator(ctx context.Context) (*S3KeyCreator, error) {
	certified, err := c.listKeys(ctx)
	if err != nil {
		return nil, err
	}
	others, _, err := ReadS3Keys(ctx, c)
	if err != nil {
		return nil, err
	}
	s := &S3KeyCreator{conn: c, caller: certified.Caller.String(), names: map[string]bool{}, accessKeys: map[string]string{}}
	for _, o := range certified.Keys {
		if o.Revoked == 0 {
			s.names[o.Principal.String()] = true
		}
	}
	for _, o := range others {
		s.names[o.Name], s.accessKeys[o.AccessKey] = true, o.Name
	}
	revoked, err := ReadRevokedKeys(ctx, c)
	if err != nil {
		return nil, err
	}
	s.revokedIDs, s.revokedNames = map[string]bool{}, map[string]bool{}
	for _, o := range revoked {
		s.revokedIDs[o.ID], s.revokedNames[o.Name] = true, s.revokedNames[o.Name] || o.S3
	}
	buckets, _, err := ReadBuckets(ctx, c)
	if err != nil {
		return nil, err
	}
	s.referrers = namesInBuckets(buckets)
	s.clusterSecret, err = c.Secret(ctx)
	return s, err
}

// Create is like [Conn.CreateS3Key].
func (s *S3KeyCreator) Create(ctx context.Context, k *S3Key, secret string) (_ string, err error) {
	if err := cmp.Or(k.Check(), k.CheckCredentials(secret), checkNotExpired(k.Name, k.Expires)); err != nil {
		return "", err
	}
	k.DataOnly, k.ReusesName = k.DataOnly || !k.Configure, k.ReusesName || s.reuses(k.Name)
	if secret == "" {
		k.AccessKey, secret = "ASH"+rand.Text()[:17], (rand.Text() + rand.Text())[:40]
	}
	if err := s.resolve(ctx, k); err != nil {
		return "", err
	}
	k.Encrypted = vault.New(s.clusterSecret, vault.S3Key).Seal(k.Name, []byte(secret))
	k.Created = time.Now().UTC()
	value, err := json.Marshal(k)
	if err != nil {
		return "", err
	}
	if len(value) > wire.DocumentMax {
		return "", ashlar.E("key", ashlar.TooBig, k.Name, fmt.Errorf("the buckets and prefixes of a key must fit into %d bytes", wire.DocumentMax))
	}
	if err = s.conn.PutDocuments(ctx, ashlar.Document{Name: S3KeyDocuments + k.Name, Value: value}); err == nil {
		s.names[k.Name], s.accessKeys[k.AccessKey] = true, k.Name
		err = s.conn.updateBucketUsers(ctx, nil, k)
	}
	return secret, err
}

// ChangeS3Key edits the rights of the S3 key with a name or access key. It may call change more than once.
// The name and the credentials stay the same. A bucket that is missing from BucketIDs gets its current ID.
// ChangeS3Key fails with [ashlar.NotExist] if there is no such S3 key.
func (c *Conn) ChangeS3Key(ctx context.Context, key string, change func(*S3Key) error) error {
	all, err := s3KeyCandidates(ctx, c, key)
	if err != nil {
		return err
	}
	missing := cmderr.Hintf(ashlar.E("S3 key", ashlar.NotExist, key, nil),
		"`ashlar key list --all` lists all keys; if a client key has expired or needs other rights, replace it with a new one")
	found := findS3Key(all, key)
	if found == nil {
		return missing
	}
	var was S3Key
	var now *S3Key
	err = state.Edit(ctx, c, S3KeyDocuments+found.Name, func(k *S3Key, _ bool) error {
		was, now = *k, k
		was.Buckets, was.BucketIDs = slices.Clone(k.Buckets), maps.Clone(k.BucketIDs)
		if was.AccessKey != found.AccessKey { // it was revoked in the meantime
			return missing
		}
		if err := change(k); err != nil {
			return err
		}
		k.Name, k.AccessKey, k.Encrypted, k.ReusesName = was.Name, was.AccessKey, was.Encrypted, was.ReusesName
		if err := k.Check(); err != nil {
			return err
		}
		if !k.Expires.Equal(was.Expires) {
			if err := checkNotExpired(k.Name, k.Expires); err != nil {
				return err
			}
		}
		if k.CreateIn != was.CreateIn {
			if err := c.checkCreateIn(ctx, k); err != nil {
				return err
			}
		}
		return c.resolveBuckets(ctx, k)
	})
	if err != nil {
		return err
	}
	return c.updateBucketUsers(ctx, &was, now)
}

// s3KeyCandidates returns the S3 key with a name, or all S3 keys if there is none.
func s3KeyCandidates(ctx context.Context, docs ashlar.DocumentReader, name string) ([]S3Key, error) {
	var k S3Key
	if d, err := state.Find(ctx, docs, S3KeyDocuments+name); err == nil && state.Decode(d, &k) == nil {
		return []S3Key{k}, nil
	}
	all, _, err := ReadS3Keys(ctx, docs)
	return all, err
}

// CheckCredentials validates the access key and its secret. Both may be empty.
func (k *S3Key) CheckCredentials(secret string) error {
	switch {
	case k.AccessKey == "" && secret == "":
	case !s3AccessKey.MatchString(k.AccessKey):
		return ashlar.E("key", ashlar.Invalid, k.Name, errors.New("an access key must have 3 to 128 letters, digits and characters of ._@+-"))
	case !s3Secret.MatchString(secret):
		return ashlar.E("key", ashlar.Invalid, k.Name, errors.New("a secret access key must have 8 to 128 printable ASCII characters, without spaces"))
	}
	return nil
}

// Check refuses a key that is wrong in every cluster, and normalizes the others.
func (k *S3Key) Check() error {
	if err := cmp.Or(checkKeyRanges(k.Name, k.From), checkName("key", k.Name), checkKeyDetails(k.Name, k.Owner, k.Expires)); err != nil {
		return err
	}
	volume, dir, _ := strings.Cut(k.CreateIn, ":")
	var rule string
	switch {
	case len(k.Buckets) == 0 && k.CreateIn == "":
		rule = "an S3 key needs a bucket, or a directory in which to create buckets"
	case len(k.Buckets) > S3KeyBucketsMax:
		rule = fmt.Sprintf("an S3 key can name at most %d buckets and prefixes", S3KeyBucketsMax)
	case slices.ContainsFunc(k.Buckets, func(entry string) bool { return !utf8.ValidString(entry) || len(entry) > wire.KeyMax }):
		rule = fmt.Sprintf("a bucket with its prefix must be at most %d bytes of UTF-8", wire.KeyMax)
	case slices.ContainsFunc(k.Buckets, hasEmptyPrefix):
		rule = "a prefix is empty; to allow a whole bucket, write its name without a slash"
	case k.ReadOnly && (k.CreateIn != "" || k.BypassGovernance):
		rule = "a read-only key can neither create buckets nor bypass governance retention"
	case (k.UID == nil) != (k.GID == nil):
		rule = "the user ID and the group ID must be set together"
	case k.CreateIn != "" && (volume == "" || !strings.HasPrefix(dir, "/") || !utf8.ValidString(dir)):
		rule = "the directory for new buckets must have the form VOLUME:/PATH"
	}
	if rule != "" {
		return ashlar.E("key", ashlar.Invalid, k.Name, errors.New(rule))
	}
	if k.CreateIn != "" {
		k.CreateIn = volume + ":" + rooted(dir)
	}
	k.Expires = k.Expires.UTC()
	k.Buckets, k.From = append([]string{}, k.Buckets...), append([]netip.Prefix{}, k.From...)
	for i, p := range k.From {
		k.From[i] = p.Masked()
	}
	return nil
}

// hasEmptyPrefix reports whether an entry has the form "BUCKET/", which is usually the result of an
// unset shell variable.
func hasEmptyPrefix(entry string) bool {
	_, prefix, ok := strings.Cut(entry, "/")
	return ok && prefix == ""
}

// resolve checks a new key against the cluster, and sets BucketIDs and By.
func (s *S3KeyCreator) resolve(ctx context.Context, k *S3Key) error {
	switch other := s.accessKeys[k.AccessKey]; {
	case s.names[k.Name]:
		return keyNameTaken(k.Name)
	case other != "":
		return ashlar.E("key", ashlar.Exist, k.Name, fmt.Errorf("the key %s has the same access key", other))
	case s.revokedIDs[k.AccessKey] || s.revokedNames[k.AccessKey]: // a policy can name a key in both ways
		return cmderr.Hintf(ashlar.E("key", ashlar.Exist, k.Name, fmt.Errorf("the key %s was revoked, and cannot be used again", k.AccessKey)),
			"choose another access key, or have one generated")
	case len(s.accessKeys) >= S3KeysMax:
		return ashlar.E("key", ashlar.TooBig, k.Name, fmt.Errorf("the cluster can have at most %d S3 keys", S3KeysMax))
	}
	k.BucketIDs, k.By = nil, s.caller
	return cmp.Or(s.conn.checkCreateIn(ctx, k), s.conn.resolveBuckets(ctx, k))
}

func (c *Conn) checkCreateIn(ctx context.Context, k *S3Key) (err error) {
	if volume, _, ok := strings.Cut(k.CreateIn, ":"); ok {
		_, err = c.Volume(ctx, volume)
	}
	return err
}

// resolveBuckets adds the missing entries of BucketIDs.
func (c *Conn) resolveBuckets(ctx context.Context, k *S3Key) error {
	if k.BucketIDs == nil {
		k.BucketIDs = map[string]uint64{}
	}
	for _, entry := range k.Buckets {
		name, _, _ := strings.Cut(entry, "/")
		if _, known := k.BucketIDs[name]; known || entry == AllBuckets {
			continue
		}
		if err := CheckBucketName(name); err != nil {
			return err
		}
		b, err := ReadBucket(ctx, c, name)
		if err != nil {
			return err
		}
		k.BucketIDs[name] = b.ID
	}
	return nil
}

func keyNameTaken(name string) error {
	return cmderr.Hintf(ashlar.E("key", ashlar.Exist, name, nil), "choose another name, or revoke the existing key first with `ashlar key revoke %s`", name)
}

// findS3Key returns the key with a name, or else the key with that access key, or nil.
func findS3Key(keys []S3Key, key string) (found *S3Key) {
	for i := range keys {
		switch key {
		case keys[i].Name:
			return &keys[i]
		case keys[i].AccessKey:
			found = &keys[i]
		}
	}
	return found
}
