package s3

import (
	"errors"
	"maps"
	"net/netip"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/cors"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/lifecycle"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/policy"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/sigv4"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// snapshot is the parsed configuration of all buckets and keys. It never changes.
type snapshot struct {
	began    clock.Time // it has every change from before this time
	revision uint64

	encrypted bool // the cluster requires encryption at rest

	buckets map[string]*bucketConfig // by name
	names   []string                 // of the buckets, in order
	keys    map[string]*accessKey    // by access key
	byName  map[string]*accessKey
	proxies []netip.Prefix // that are trusted

	// The same records by document name. A damaged record has no other entry.
	bucketRecords map[string]parsed[bucketConfig]
	keyRecords    map[string]parsed[accessKey]
}

// parsed is the result of parsing a version of a document. The value is nil if that failed.
type parsed[T any] struct {
	version uint64
	value   *T
}

// bucketConfig is the record of a bucket with its parsed rules, which are nil if it has none.
type bucketConfig struct {
	admin.Bucket
	policy    *policy.Policy
	cors      *cors.Config
	lifecycle *lifecycle.Config
	// badPolicy means that the policy cannot be parsed. Any request may be one that it denies.
	badPolicy bool
}

func (c *bucketConfig) ref(asOwner bool) wire.BucketRef {
	return wire.BucketRef{Name: c.Name, ID: c.ID, AsOwner: asOwner}
}

// accessKey is the record of a key with its decrypted secret.
type accessKey struct {
	admin.S3Key
	secret *sigv4.Secret
	ref    wire.KeyRef
}

// update returns the snapshot of the given documents. It parses only those that have changed.
func (s *snapshot) update(conf *Config, buckets, keys []ashlar.Document) *snapshot {
	next := &snapshot{
		buckets: map[string]*bucketConfig{}, keys: map[string]*accessKey{}, byName: map[string]*accessKey{},
		bucketRecords: parseChanged(conf, s.bucketRecords, buckets, parseBucket),
		keyRecords:    parseChanged(conf, s.keyRecords, keys, parseKey),
	}
	for _, p := range next.bucketRecords {
		if p.value != nil {
			next.buckets[p.value.Name] = p.value
		}
	}
	next.names = slices.Sorted(maps.Keys(next.buckets))
	for _, d := range keys {
		if k := next.keyRecords[d.Name].value; k != nil {
			next.keys[k.AccessKey], next.byName[k.Name] = k, k
		}
	}
	return next
}

func parseChanged[T any](conf *Config, old map[string]parsed[T], docs []ashlar.Document, parse func(*Config, ashlar.Document) (*T, error)) map[string]parsed[T] {
	all := make(map[string]parsed[T], len(docs))
	for _, d := range docs {
		p := old[d.Name]
		if p.version != d.Version {
			value, err := parse(conf, d)
			if err != nil {
				conf.Logger.Warn("the stored configuration of an S3 bucket or key is partly or wholly unusable; set it again", "record", d.Name, "err", err)
			}
			p = parsed[T]{d.Version, value}
		}
		all[d.Name] = p
	}
	return all
}

// parseBucket returns both a result and an error if only some rules are damaged.
func parseBucket(_ *Config, d ashlar.Document) (*bucketConfig, error) {
	c := new(bucketConfig)
	if err := state.Decode(d, &c.Bucket); err != nil {
		return nil, err
	}
	var policyErr, corsErr, lifecycleErr error
	if c.Policy != "" {
		c.policy, policyErr = policy.Parse([]byte(c.Policy), c.Name)
		c.badPolicy = policyErr != nil
	}
	if c.CORS != "" {
		c.cors, corsErr = cors.Parse([]byte(c.CORS))
	}
	if c.Lifecycle != "" {
		rules, _ := lifecycle.Split(c.Lifecycle)
		c.lifecycle, lifecycleErr = lifecycle.Parse(rules)
	}
	return c, errors.Join(policyErr, corsErr, lifecycleErr)
}

func parseKey(conf *Config, d ashlar.Document) (*accessKey, error) {
	k := new(accessKey)
	if err := state.Decode(d, &k.S3Key); err != nil {
		return nil, err
	}
	secret, err := k.Secret(conf.Secret())
	if err != nil {
		return nil, err
	}
	k.secret, k.ref = sigv4.NewSecret(secret), wire.S3KeyRef(k.AccessKey)
	return k, nil
}

// owner is an account as replies show it. The ID of a key is its access key.
type owner struct{ id, name string }

// clusterOwner owns the buckets that an administrator has created, or whose key is revoked.
var clusterOwner = owner{"ashlar", "ashlar"}

func (s *snapshot) ownerOf(c *bucketConfig) owner {
	if k := s.byName[c.Owner]; k != nil && k.IsOwner(&c.Bucket) {
		return owner{k.AccessKey, k.Name}
	}
	return clusterOwner
}
