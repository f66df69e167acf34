package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// bucketIDMax keeps IDs exact in programs that read JSON numbers as floating point.
	bucketIDMax = 1<<53 - 1
)

// BucketOptions configure a new bucket. Either Volume or Creator is required.
type BucketOptions struct {
	// Volume and Path locate the directory, which may already contain files. A missing directory
	// is created with the owner and the group of its parent.
	Volume, Path string
	// Creator is the key that asks for the bucket through the S3 API, and becomes its owner. The
	// bucket gets a new directory in Creator.CreateIn, which is removed again with the bucket.
	Creator *S3Key

	Versioning bool              // keep old versions of objects
	ObjectLock bool              // allow locking objects; this implies Versioning and is permanent
	Retention  Retention         // default retention of new objects; this requires ObjectLock
	PublicRead bool              // see Bucket
	Tags       map[string]string // see Bucket

	Location          string             // see Bucket
	ACLs              bool               // see Bucket and ChangeBucket
	PublicAccessBlock *PublicAccessBlock // see Bucket and ChangeBucket
}

// CreateBucket makes a directory a bucket. It fails with:
//
//   - [ashlar.Exist] if the name is in use,
//   - [ashlar.Busy] if the directory belongs to another bucket, exists although Creator is set, or
//     overlaps the copy of a bucket (see [Conn.CheckBucketDirectory]),
//   - [ashlar.TooBig] if the cluster has [BucketsMax] buckets.
func (c *Conn) CreateBucket(ctx context.Context, name string, o BucketOptions) (*BucketInfo, error) {
	b, m, cred, err := o.request(name)
	if err != nil {
		return nil, err
	}
	existing, _, err := c.Documents(ctx, BucketDocuments)
	if err != nil {
		return nil, err
	}
	for _, d := range existing {
		if d.Name == BucketDocuments+name {
			return nil, ashlar.E("create bucket", ashlar.Exist, name, nil)
		}
	}
	if len(existing) >= BucketsMax {
		return nil, ashlar.E("create bucket", ashlar.TooBig, name, fmt.Errorf("the cluster can have at most %d buckets", BucketsMax))
	}
	if err := c.CheckBucketDirectory(ctx, b.Volume, b.Path); err != nil {
		return nil, err
	}
	ctx, cancel := c.wire().WithTimeout(ctx)
	defer cancel()
	var list wire.BucketList
	if err := c.wire().WithSession(ctx, func(s *masterconn.Conn) error { return s.Do(ctx, cred, m, &list) }); err != nil {
		return nil, err
	}
	return describeReply(b, &list)
}

// Check refuses a name and options that are wrong in every cluster.
func (o *BucketOptions) Check(name string) error {
	_, _, _, err := o.request(name)
	return err
}

// request returns the record of a new bucket, the operation that creates it, and its credential.
func (o *BucketOptions) request(name string) (b *Bucket, m *wire.CreateBucket, cred ashlar.Cred, err error) {
	if err := cmp.Or(CheckBucketName(name), CheckBucketLocation(o.Location)); err != nil {
		return nil, nil, cred, err
	}
	b = &Bucket{
		Name: name, ID: 1 + rand.Uint64N(bucketIDMax), Volume: o.Volume, Path: rooted(o.Path), Created: time.Now().UTC(),
		PublicRead: o.PublicRead, Tags: o.Tags, Location: o.Location, ACLs: o.ACLs, PublicAccessBlock: o.PublicAccessBlock,
	}
	m = &wire.CreateBucket{BucketRef: b.ref(), Settings: wire.BucketSettings{ObjectLock: o.ObjectLock}}
	m.AsOwner = true
	if k := o.Creator; k != nil {
		if k.CreateIn == "" || k.ReadOnly {
			return nil, nil, cred, ashlar.E("create bucket", ashlar.Permission, name, fmt.Errorf("the key %s may not create buckets", k.Name))
		}
		volume, parent, _ := strings.Cut(k.CreateIn, ":")
		b.Volume, b.Path, b.Owner, m.NewDirectory = volume, path.Join("/", parent, name), k.Name, true
		b.OwnerID = k.AccessKey
		cred, m.AsOwner = k.Cred()
	}
	if err := checkName("volume", b.Volume); err != nil {
		return nil, nil, cred, err
	}
	if len(b.Path) > ashlar.PathMax {
		return nil, nil, cred, ashlar.E("create bucket", ashlar.Invalid, name, fmt.Errorf("the path of the bucket's directory is longer than %d bytes", ashlar.PathMax))
	}
	if o.Versioning || o.ObjectLock {
		m.Settings.Versioning = wire.VersioningEnabled
	}
	if err := o.Retention.apply(name, &m.Settings); err != nil {
		return nil, nil, cred, err
	}
	value, err := b.encode()
	m.Volume, m.Path = b.Volume, b.Path
	m.Documents = *adminconn.PutMessage([]ashlar.Document{{Name: BucketDocuments + name, Value: value}})
	return b, m, cred, err
}

// RemoveBucketOptions permit the removal of a bucket that is not empty.
type RemoveBucketOptions struct {
	// KeepFiles leaves the files in the directory. A bucket with object lock must be empty anyway.
	KeepFiles bool
	// Purge deletes the old versions, and the objects whose keys are not valid paths.
	// It fails with [ashlar.NotOwner] at the first locked version.
	Purge bool
	// Progress, unless it is nil, is called after each step of a removal that takes several.
	Progress func(remaining *BucketInfo)
}

// RemoveBucket removes the bucket b and aborts its unfinished uploads. It fails with
// [ashlar.NotEmpty] if the bucket has objects that the options do not cover.
//
// The keys that name the bucket get no access to a later bucket with the same name.
func (c *Conn) RemoveBucket(ctx context.Context, b *Bucket, o RemoveBucketOptions) error {
	for conflicts := 0; conflicts < state.ChangeTries; {
		_, d, err := findBucket(ctx, c, b.Name)
		if err != nil {
			return err
		}
		d.Value = nil
		m := &wire.DeleteBucket{BucketRef: b.ref(), KeepFiles: o.KeepFiles, Purge: o.Purge, Documents: *adminconn.PutMessage([]ashlar.Document{d})}
		var r wire.DeleteBucketReply
		switch err := c.wire().Do(ctx, m, &r); {
		case errors.Is(err, ashlar.Conflict):
			conflicts++
		case err != nil || r.Done:
			return err
		case o.Progress != nil:
			remaining, err := c.doBucket(ctx, b, &wire.ListBuckets{From: b.Name, Limit: 1})
			if err != nil {
				return err
			}
			o.Progress(remaining)
		}
	}
	return bucketContended("remove bucket", b.Name)
}
