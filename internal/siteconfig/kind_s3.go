package siteconfig

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/cors"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/lifecycle"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/policy"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var s3Kind = &kind[schema.S3]{
	kindInfo: kindInfo{name: "s3", stage: Services},
	read: func(ctx context.Context, c *cluster) ([]schema.S3, error) {
		days, err := c.conn.MaxRetentionDays(ctx)
		if err != nil {
			return nil, err
		}
		proxies, err := c.conn.TrustedProxies(ctx)
		return []schema.S3{{MaxRetentionDays: days, TrustedProxies: proxies}}, err
	},
	check: func(ctx context.Context, r *review, want, have *schema.S3) error {
		if err := admin.CheckTrustedProxies(want.TrustedProxies); err != nil {
			return err
		}
		if want.MaxRetentionDays < 1 || want.MaxRetentionDays > wire.RetentionDaysMax {
			return fmt.Errorf("max_retention_days must be between 1 and %d", wire.RetentionDaysMax)
		}
		buckets, err := r.live.conn.Buckets(ctx)
		for _, b := range buckets {
			if retentionDays(b.Retention) > want.MaxRetentionDays {
				return fmt.Errorf("bucket %s has a longer default retention; shorten that first", b.Name)
			}
		}
		if err == nil {
			r.retentionDays = want.MaxRetentionDays
		}
		return err
	},
	put: func(ctx context.Context, c *cluster, want, have *schema.S3) error {
		if err := c.conn.SetTrustedProxies(ctx, want.TrustedProxies); err != nil || want.MaxRetentionDays == have.MaxRetentionDays {
			return err
		}
		return c.conn.SetMaxRetention(ctx, admin.Retention{Days: want.MaxRetentionDays})
	},
	weakens: func(ctx context.Context, r *review, want, have *schema.S3) (weakening.Effects, error) {
		e, err := weakening.Proxies(ctx, r.live.docs, have.TrustedProxies, want.TrustedProxies)
		return append(e, weakening.MaxRetention(have.MaxRetentionDays, want.MaxRetentionDays)...), err
	},
}

func retentionDays(r admin.Retention) uint32 { return 365*r.Years + r.Days }

type bucket struct{ admin.BucketInfo }

func (b *bucket) options() admin.BucketOptions {
	return admin.BucketOptions{
		Volume: b.Volume, Path: b.Path, Versioning: b.Versioning == admin.VersioningEnabled, ObjectLock: b.ObjectLock, Retention: b.Retention,
		Location: b.Location, PublicAccessBlock: b.PublicAccessBlock,
	}
}

var bucketKind = &kind[bucket]{
	kindInfo: kindInfo{name: "bucket", stage: Services},
	nameOf:   func(b *bucket) string { return b.Name },
	read: func(ctx context.Context, c *cluster) ([]bucket, error) {
		all, err := c.conn.Buckets(ctx)
		return convert(all, func(b *admin.BucketInfo) bucket { return bucket{*b} }), err
	},
	clean: func(_ context.Context, r *review, want, have *bucket) error {
		keepKeyBindings(r, want, have)
		if want.Path = rooted(want.Path); want.ObjectLock && !r.given("versioning") {
			want.Versioning = admin.VersioningEnabled
		}
		return nil
	},
	check: checkBucket,
	put:   putBucket,
	weakens: onUpdate(func(was, now *bucket) weakening.Effects {
		return weakening.Bucket(&was.BucketInfo, &now.BucketInfo)
	}),
}

// Buckets returns the buckets of the file.
func (f *File) Buckets() (all []admin.BucketInfo) {
	for _, raw := range f.items[bucketKind.name] {
		b, _ := bucketKind.decode(raw, nil) // Parse has checked the item
		all = append(all, b.BucketInfo)
	}
	return all
}

func checkBucket(ctx context.Context, r *review, want, have *bucket) error {
	switch {
	case want.ObjectLock && want.Versioning != admin.VersioningEnabled:
		return errors.New(`object_lock needs versioning = "enabled"`)
	case have != nil && have.ObjectLock && !want.ObjectLock:
		return errors.New("object lock cannot be turned off; write object_lock = true")
	case have != nil && have.Versioning != admin.VersioningOff && want.Versioning == admin.VersioningOff:
		return errors.New(`versioning cannot be turned off; write versioning = "suspended"`)
	}
	options := want.options()
	limit, err := r.live.conn.MaxRetentionDays(ctx)
	if err = cmp.Or(err, options.Check(want.Name), checkBucketRules(&want.Bucket)); err != nil {
		return err
	}
	if limit = cmp.Or(r.retentionDays, limit); retentionDays(want.Retention) > limit {
		return fmt.Errorf("the retention exceeds the cluster's maximum of %d days", limit)
	}
	if want.Lifecycle != "" && (have == nil || have.Lifecycle != want.Lifecycle) {
		used, err := r.hasFiles(ctx, directory{want.Volume, want.Path})
		if err == nil && (used || have != nil && have.Versions+have.Unmapped > 0) {
			err = r.risky("the new lifecycle rules may delete existing objects")
		}
		if err != nil {
			return err
		}
	}
	if have != nil {
		return nil
	}
	return r.claimBucketDirectory(ctx, want)
}

func checkBucketRules(b *admin.Bucket) (err error) {
	if b.Policy != "" {
		if _, err := policy.Parse([]byte(b.Policy), b.Name); err != nil {
			return fmt.Errorf("invalid policy: %w", err)
		}
	}
	if b.CORS != "" {
		if _, err := cors.Parse([]byte(b.CORS)); err != nil {
			return fmt.Errorf("invalid cors: %w", err)
		}
	}
	if rules, _ := lifecycle.Split(b.Lifecycle); b.Lifecycle != "" {
		if _, err := lifecycle.Parse(rules); err != nil {
			return fmt.Errorf("invalid lifecycle: %w", err)
		}
	}
	var record strings.Builder
	encoder := json.NewEncoder(&record)
	encoder.SetEscapeHTML(false)
	if err = encoder.Encode(b); err == nil && record.Len() > admin.BucketRecordMax {
		err = fmt.Errorf("policy, cors, lifecycle and tags must not exceed %d bytes together", admin.BucketRecordMax)
	}
	return err
}

// claimBucketDirectory fails if the directory of a new bucket is unusable, or belongs to another bucket.
func (r *review) claimBucketDirectory(ctx context.Context, b *bucket) error {
	if r.bucketDirs == nil {
		all, err := r.live.conn.Buckets(ctx)
		if err != nil {
			return err
		}
		r.liveBuckets, r.bucketDirs = all, map[string]string{}
		for _, other := range all {
			r.bucketDirs[other.Source()] = other.Name
		}
	}
	if other := r.bucketDirs[b.Source()]; other != "" {
		return errors.New("the directory belongs to bucket " + other)
	}
	if err := r.live.conn.CheckBucketDirectory(ctx, b.Volume, b.Path); err != nil {
		return err
	}
	for _, hidden := range weakening.NestedBucket(r.liveBuckets, b.Volume, b.Path, true) {
		used, err := r.hasFiles(ctx, directory{b.Volume, b.Path})
		if err == nil && used {
			err = r.risky(hidden.Text)
		}
		if err != nil {
			return err
		}
	}
	_, err := r.claimDirectory(ctx, directory{b.Volume, b.Path})
	if err == nil {
		r.bucketDirs[b.Source()] = b.Name
		r.live.newBuckets[directory{b.Volume, b.Path}] = true
	}
	return err
}

func putBucket(ctx context.Context, c *cluster, want, have *bucket) error {
	if have == nil {
		created, err := c.conn.CreateBucket(ctx, want.Name, want.options())
		if err != nil {
			return err
		}
		have = &bucket{*created}
	}
	change := admin.BucketChange{Versioning: ifChanged(want.Versioning, have.Versioning)}
	if want.ObjectLock != have.ObjectLock || want.Retention != have.Retention {
		change.Lock = &want.Retention
	}
	if change != (admin.BucketChange{}) {
		if _, err := c.conn.UpdateBucket(ctx, &have.Bucket, change); err != nil {
			return err
		}
	}
	_, err := admin.ChangeBucket(ctx, c.docs, &have.Bucket, func(b *admin.Bucket) {
		was := *b
		*b = want.Bucket
		b.ID, b.Created, b.Volume, b.Path = was.ID, was.Created, was.Volume, was.Path
	})
	return err
}

var s3KeyKind = &kind[schema.S3Key]{
	kindInfo: kindInfo{name: "s3_key", stage: Services},
	nameOf:   func(k *schema.S3Key) string { return k.Name },
	read:     readS3Keys,
	clean: func(ctx context.Context, r *review, want, have *schema.S3Key) error {
		if have != nil {
			want.ReusesName = have.ReusesName
		}
		return cmp.Or(want.Check(), r.skipEndedKey(ctx, want.AccessKey, want.Expires, have != nil))
	},
	check: checkS3Key,
	put: func(ctx context.Context, c *cluster, want, have *schema.S3Key) error {
		if have == nil {
			return c.createS3Key(ctx, want)
		}
		return c.conn.ChangeS3Key(ctx, want.Name, func(k *admin.S3Key) error {
			was := *k
			*k = want.S3Key
			k.Created, k.By = was.Created, was.By
			return nil
		})
	},
}

func (c *cluster) createS3Key(ctx context.Context, k *schema.S3Key) error {
	if c.s3Keys == nil {
		creator, err := c.conn.S3KeyCreator(ctx)
		if err != nil {
			return err
		}
		c.s3Keys, creator.Trusted = creator, c.fileBuckets
	}
	k.Configure = !k.DataOnly
	_, err := c.s3Keys.Create(ctx, &k.S3Key, k.SecretKey)
	return err
}

// keepKeyBindings keeps the keys that an unchanged owner or policy means, unless the file names their IDs.
func keepKeyBindings(r *review, want, have *bucket) {
	if have != nil && want.Owner == have.Owner && !r.given("owner_id") {
		want.OwnerID = have.OwnerID
	}
	if have != nil && want.Policy == have.Policy && !r.given("policy_keys") {
		want.PolicyKeys = have.PolicyKeys
	}
}

func readS3Keys(ctx context.Context, c *cluster) (all []schema.S3Key, _ error) {
	buckets, _, err := admin.ReadBuckets(ctx, c.docs)
	if err != nil {
		return nil, err
	}
	ids := map[string]uint64{}
	for _, b := range buckets {
		ids[b.Name] = b.ID
	}
	keys, _, err := admin.ReadS3Keys(ctx, c.docs)
	for _, k := range keys {
		// An entry for a removed bucket must not give access to a later bucket with the same name.
		k.Buckets = slices.DeleteFunc(k.Buckets, func(entry string) bool {
			name, _, _ := strings.Cut(entry, "/")
			return entry != admin.AllBuckets && (ids[name] == 0 || ids[name] != k.BucketIDs[name])
		})
		if len(k.Buckets) == 0 && k.CreateIn == "" {
			c.warnf("S3 key %s is left out, because all its buckets were removed", k.Name)
			continue
		}
		secret, err := k.Secret(c.secret)
		c.warnOfSecret(err)
		all = append(all, schema.S3Key{S3Key: k, SecretKey: secret})
	}
	return all, err
}

func checkS3Key(ctx context.Context, r *review, want, have *schema.S3Key) (err error) {
	for _, entry := range want.Buckets {
		if name, _, _ := strings.Cut(entry, "/"); entry != admin.AllBuckets {
			_, err := admin.ReadBucket(ctx, r.live.docs, name)
			if errors.Is(err, ashlar.NotExist) {
				err = r.need("bucket", name, false)
			}
			if err != nil {
				return err
			}
		}
	}
	if volume, _, creates := strings.Cut(want.CreateIn, ":"); creates {
		err = r.needVolume(volume)
	}
	switch {
	case err != nil:
		return err
	case have != nil:
		if gains := want.Gains(&have.S3Key); len(gains) > 0 {
			return r.risky(strings.Join(gains, ", and "))
		}
		return nil
	case want.SecretKey == "":
		return missingSecret("secret_key")
	}
	if err := want.CheckCredentials(want.SecretKey); err != nil {
		return err
	}
	if err := r.claimKey(ctx, want); err != nil {
		return err
	}
	return r.confirmOldS3Key()
}

// claimKey fails if another key has the name or the access key of a new S3 key.
func (r *review) claimKey(ctx context.Context, k *schema.S3Key) error {
	if r.keyNames == nil {
		s3Keys, _, err := admin.ReadS3Keys(ctx, r.live.docs)
		if err != nil {
			return err
		}
		clientKeys, err := r.live.conn.Keys(ctx)
		if err != nil {
			return err
		}
		r.keyNames, r.accessKeys = map[string]bool{}, map[string]string{}
		for _, other := range s3Keys {
			r.keyNames[other.Name], r.accessKeys[other.AccessKey] = true, other.Name
		}
		for _, other := range clientKeys {
			r.keyNames[other.Name] = r.keyNames[other.Name] || other.Revoked.IsZero()
		}
	}
	if r.keyNames[k.Name] {
		return errors.New("another key has the same name; revoke it first")
	}
	if other := r.accessKeys[k.AccessKey]; other != "" {
		return fmt.Errorf("the key %s has the same access key", other)
	}
	r.accessKeys[k.AccessKey] = k.Name
	return nil
}
