package released

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/checksum"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
	"github.com/ashlarfs/ashlar/test/harness"
)

// A cluster of a commit that has S3 also has these buckets, which are directories of the volume "main".
const (
	PlainBucket  = "plain"
	LockedBucket = "locked" // with versions and object lock
	// LockedKey is an object in LockedBucket whose retention ends in the year 2100.
	LockedKey = "sealed"
)

// s3Endpoint is the default address of S3 on the first gateway.
const s3Endpoint = "http://127.0.0.1:9000"

// askedWithBuckets are more of asked.
var askedWithBuckets = []string{"bucket list"}

// s3KeyFile holds the JSON that `ashlar key create --s3` printed.
func (c *Cluster) s3KeyFile() string { return filepath.Join(c.Dir, "s3-key.json") }

// HasBuckets reports whether the cluster was stored with buckets.
func (c *Cluster) HasBuckets() bool {
	_, err := os.Stat(c.s3KeyFile())
	return err == nil
}

// MakeBuckets creates the buckets, a key for them, and the locked object.
func (c *Cluster) MakeBuckets(ctx context.Context) (*s3test.Client, error) {
	for _, args := range [][]string{{PlainBucket, "main:/" + PlainBucket}, {LockedBucket, "main:/" + LockedBucket, "--object-lock"}} {
		if _, err := c.Run(ctx, append([]string{"bucket", "create"}, args...)...); err != nil {
			return nil, err
		}
	}
	create := []string{"key", "create", "objects", "--s3", "--bucket", PlainBucket, "--bucket", LockedBucket, "-json"}
	help, err := c.Run(ctx, "key", "create", "--help")
	if err != nil {
		return nil, err
	}
	if strings.Contains(help, "--configure") { // implied before 0.16.0
		create = append(create, "--configure")
	}
	key, err := c.Run(ctx, create...)
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(c.s3KeyFile(), []byte(key), 0o600); err != nil {
		return nil, err
	}
	s3, err := c.S3(ctx)
	if err != nil {
		return nil, err
	}
	_, err = s3.Bucket(LockedBucket).Put(ctx, LockedKey, []byte(LockedKey), "Content-MD5", checksum.MD5.Sum([]byte(LockedKey)),
		"X-Amz-Object-Lock-Mode", "COMPLIANCE", "X-Amz-Object-Lock-Retain-Until-Date", "2100-01-01T00:00:00Z")
	return s3, err
}

type s3Key struct {
	AccessKey string `json:"access_key"`
	Secret    string `json:"secret_key"`
}

func (c *Cluster) s3Key() (key s3Key, err error) {
	text, err := os.ReadFile(c.s3KeyFile())
	if err == nil {
		err = json.Unmarshal(text, &key)
	}
	return key, err
}

// S3 returns a client for the buckets, once the gateway serves them.
func (c *Cluster) S3(ctx context.Context) (*s3test.Client, error) {
	key, err := c.s3Key()
	if err != nil {
		return nil, err
	}
	s3 := &s3test.Client{HTTP: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, Endpoint: s3Endpoint, AccessKey: key.AccessKey, Secret: key.Secret}
	return s3, harness.Poll(ctx, harness.HangTimeout, func() error {
		_, err := s3.Bucket(PlainBucket).List(ctx, "")
		return err
	})
}

// objects describes every version and unfinished upload of the buckets.
func (c *Cluster) objects(ctx context.Context) (lines []string, err error) {
	if !c.HasBuckets() {
		return nil, nil
	}
	s3, err := c.S3(ctx)
	if err != nil {
		return nil, err
	}
	names := []string{PlainBucket, LockedBucket}
	if c.HasSiteBackup() {
		names = append(names, importedBucket)
	}
	for _, name := range names {
		for _, describe := range []func(context.Context, s3test.Bucket) ([]string, error){versions, uploads} {
			more, err := describe(ctx, s3.Bucket(name))
			if err != nil {
				return nil, fmt.Errorf("bucket %s: %w", name, err)
			}
			lines = append(lines, more...)
		}
	}
	return lines, nil
}

// storedHeaders are the headers of a GET that show what is stored with an object.
var storedHeaders = []string{
	"ETag", "Content-Type", "X-Amz-Meta-Colour", "X-Amz-Tagging-Count", "X-Amz-Checksum-Crc32",
	"X-Amz-Object-Lock-Mode", "X-Amz-Object-Lock-Retain-Until-Date", "X-Amz-Object-Lock-Legal-Hold",
}

func versions(ctx context.Context, b s3test.Bucket) (lines []string, err error) {
	all, err := b.Versions(ctx, "")
	if err != nil {
		return nil, err
	}
	for _, o := range all {
		line := fmt.Sprintf("object %s %q version=%s latest=%v marker=%v modified=%d", b.Name, o.Key, o.VersionID, o.IsLatest, o.Marker, o.LastModified.Unix())
		if !o.Marker {
			r, err := b.GetVersion(ctx, o.Key, o.VersionID, "X-Amz-Checksum-Mode", "ENABLED")
			if err != nil {
				return nil, fmt.Errorf("%s: %w", line, err)
			}
			line += fmt.Sprintf(" sha256=%x", sha256.Sum256(r.Body))
			for _, name := range storedHeaders {
				if value := r.Header.Get(name); value != "" {
					line += fmt.Sprintf(" %s=%s", name, value)
				}
			}
		}
		lines = append(lines, line)
	}
	return lines, nil
}

// Upload is an unfinished multipart upload.
type Upload struct {
	Key  string
	ID   string `xml:"UploadId"`
	Part []s3test.Part
}

// Uploads returns the unfinished uploads of a bucket with their parts.
func Uploads(ctx context.Context, b s3test.Bucket) ([]Upload, error) {
	get := func(key string, query url.Values, out any) error {
		r, err := b.Client.Do(ctx, s3test.Request{Method: http.MethodGet, Bucket: b.Name, Key: key, Query: query})
		if err != nil {
			return err
		}
		return xml.Unmarshal(r.Body, out)
	}
	var list struct{ Upload []Upload }
	err := get("", url.Values{"uploads": {""}}, &list)
	for i := 0; i < len(list.Upload) && err == nil; i++ {
		u := &list.Upload[i]
		err = get(u.Key, url.Values{"uploadId": {u.ID}}, u)
	}
	return list.Upload, err
}

func uploads(ctx context.Context, b s3test.Bucket) (lines []string, err error) {
	all, err := Uploads(ctx, b)
	for _, u := range all {
		lines = append(lines, fmt.Sprintf("upload %s %q id=%s parts=%v", b.Name, u.Key, u.ID, u.Part))
	}
	return lines, err
}

// UploadParts returns the parts of the stored multipart uploads. They compress well.
func UploadParts() [][]byte {
	return [][]byte{append(make([]byte, 5<<20), "the end of the first part"...), []byte("the last part")}
}
