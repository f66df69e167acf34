package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/lazyregexp"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// BucketDocuments is the name prefix of the documents bucket/NAME. Each of them holds a [Bucket].
const BucketDocuments = "bucket/"

// Limits of buckets.
const (
	BucketsMax      = 10000    // buckets in a cluster
	BucketRecordMax = 64 << 10 // bytes of a Bucket as JSON, including its policy and rules
)

// Bucket is the configuration record of a directory that the gateways serve over S3. The masters
// enforce versioning and object lock, so those settings are in [BucketInfo].
type Bucket struct {
	Name string `json:"name"` // see CheckBucketName
	// ID distinguishes the bucket from an earlier bucket with the same name.
	ID uint64 `json:"id"`
	// Volume and Path locate the directory. The record has the location at the bucket's creation.
	// A BucketInfo has the current location.
	Volume  string    `json:"volume"`
	Path    string    `json:"path"`    // absolute path in the volume
	Created time.Time `json:"created"` // time of creation
	// Owner is the name of the key that created the bucket through the S3 API, or empty.
	Owner string `json:"owner"`
	// PublicRead allows anonymous clients to read current objects, but not to list them.
	PublicRead bool              `json:"public_read"`
	Policy     string            `json:"policy,omitempty"`    // bucket policy, as JSON
	CORS       string            `json:"cors,omitempty"`      // CORS configuration, as XML
	Lifecycle  string            `json:"lifecycle,omitempty"` // lifecycle configuration, as XML
	Tags       map[string]string `json:"tags,omitempty"`      // tags of the bucket

	// Location is the region that the bucket reports. If it is empty, each client gets its own region.
	Location string `json:"location,omitempty"`
	// ACLs lets S3 keys publish objects and the listing with the ACL public-read. No S3 request changes it.
	ACLs bool `json:"acls,omitempty"`
	// PublicACL means that the bucket has the ACL public-read. With ACLs, anyone can then list it.
	PublicACL bool `json:"public_acl,omitempty"`
	// PublicAccessBlock is nil if the bucket has none.
	PublicAccessBlock *PublicAccessBlock `json:"public_access_block,omitempty"`
	// PolicyByOwner means that the key Owner has set the policy. The uploads and deletes that the policy
	// allows to everyone then act as that key's user.
	PolicyByOwner bool `json:"policy_by_owner,omitempty"`

	// OwnerID is the access key of the key Owner. If it is empty, the owner is the first key that had the name.
	OwnerID string `json:"owner_id,omitempty"`
	// PolicyKeys lists the access keys of the keys with ReusesName that the policy means. See [Bucket.SetPolicy].
	PolicyKeys []string `json:"policy_keys,omitempty"`
}

// Source returns the directory as VOLUME:/path.
func (b *Bucket) Source() string { return b.Volume + ":" + b.Path }

func (b *Bucket) ref() wire.BucketRef { return wire.BucketRef{Name: b.Name, ID: b.ID} }

// encode returns the value of the bucket's document.
func (b *Bucket) encode() ([]byte, error) {
	var buf bytes.Buffer
	enc := json.NewEncoder(&buf)
	enc.SetEscapeHTML(false) // escaping would double the size of XML
	if err := enc.Encode(b); err != nil {
		return nil, err
	}
	if buf.Len() > BucketRecordMax {
		return nil, ashlar.E("configure bucket", ashlar.TooBig, b.Name,
			fmt.Errorf("the policy, CORS rules, lifecycle rules and tags of a bucket must not exceed %d bytes together", BucketRecordMax))
	}
	return bytes.TrimSpace(buf.Bytes()), nil
}

var bucketName = lazyregexp.New(`^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$`)

// CheckBucketName fails with [ashlar.Invalid] unless a name follows the rules of Amazon S3. A name
// has 3 to 63 lowercase letters, digits, dots and hyphens, and is a valid DNS name.
func CheckBucketName(name string) error {
	hasPrefix := func(p string) bool { return strings.HasPrefix(name, p) }
	hasSuffix := func(s string) bool { return strings.HasSuffix(name, s) }
	_, notIP := netip.ParseAddr(name)
	var rule string
	switch {
	case !bucketName.MatchString(name):
		rule = "a bucket name must have 3 to 63 lowercase letters, digits, dots or hyphens, and begin and end with a letter or digit"
	case strings.Contains(name, "..") || strings.Contains(name, ".-") || strings.Contains(name, "-."):
		rule = "a dot in a bucket name must not be next to a dot or a hyphen"
	case notIP == nil:
		rule = "a bucket name must not be an IP address"
	case slices.ContainsFunc([]string{"xn--", "sthree-", "amzn-s3-demo-"}, hasPrefix),
		slices.ContainsFunc([]string{"-s3alias", "--ol-s3", ".mrap", "--x-s3", "--table-s3"}, hasSuffix):
		rule = "the name begins or ends with a text that S3 reserves"
	default:
		return nil
	}
	return ashlar.E("bucket", ashlar.Invalid, strconv.Quote(name), errors.New(rule))
}

// ReadBuckets lists the records of the buckets by name. It also returns the revision from which to
// watch [BucketDocuments].
func ReadBuckets(ctx context.Context, docs ashlar.DocumentReader) ([]Bucket, uint64, error) {
	return readRecords[Bucket](ctx, docs, BucketDocuments)
}

// readRecords decodes the documents whose names start with prefix, and returns their revision.
func readRecords[T any](ctx context.Context, docs ashlar.DocumentReader, prefix string) ([]T, uint64, error) {
	snapshot, err := state.TakeSnapshot(ctx, docs, prefix)
	if err != nil {
		return nil, 0, err
	}
	all, err := state.ReadAll[T](ctx, snapshot, prefix)
	return all, snapshot.Revision(), err
}

// ReadBucket returns the record of a bucket. It fails with [ashlar.NotExist] if there is no such
// bucket.
func ReadBucket(ctx context.Context, docs ashlar.DocumentReader, name string) (*Bucket, error) {
	b, _, err := findBucket(ctx, docs, name)
	return b, err
}

// findBucket returns the record of a bucket and its document.
func findBucket(ctx context.Context, docs ashlar.DocumentReader, name string) (*Bucket, ashlar.Document, error) {
	if len(name) > wire.BucketNameMax {
		return nil, ashlar.Document{}, noSuchBucket(name)
	}
	d, err := state.Find(ctx, docs, BucketDocuments+name)
	if err != nil {
		return nil, d, err
	}
	if d.Version == 0 {
		return nil, d, noSuchBucket(name)
	}
	b := new(Bucket)
	return b, d, state.Decode(d, b)
}

func noSuchBucket(name string) error {
	return cmderr.Hintf(ashlar.E("bucket", ashlar.NotExist, name, nil), "run `ashlar bucket list` to see the buckets")
}

// ChangeBucket edits the record of the bucket b by compare-and-swap, and returns the new record. It
// may call change more than once. change may set all fields but Name, ID, Volume, Path and Created, and
// is responsible for their syntax.
//
// ChangeBucket fails with [ashlar.NotExist] if the bucket was removed, even if its name is in use
// again. It fails with [ashlar.TooBig] if the record would exceed [BucketRecordMax].
func ChangeBucket(ctx context.Context, docs ashlar.DocumentStore, b *Bucket, change func(*Bucket)) (*Bucket, error) {
	for range state.ChangeTries {
		current, d, err := findBucket(ctx, docs, b.Name)
		if err != nil {
			return nil, err
		}
		if current.ID != b.ID {
			return nil, noSuchBucket(b.Name)
		}
		change(current)
		was := d.Value
		if d.Value, err = current.encode(); err != nil {
			return nil, err
		}
		if bytes.Equal(d.Value, was) {
			return current, nil
		}
		if err := docs.PutDocuments(ctx, d); !errors.Is(err, ashlar.Conflict) {
			return current, err
		}
	}
	return nil, bucketContended("configure bucket", b.Name)
}

func bucketContended(op, name string) error {
	return ashlar.E(op, ashlar.Busy, name, errors.New("other clients keep modifying the bucket's configuration; try again"))
}
