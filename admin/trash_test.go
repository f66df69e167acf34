package admin_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
	"github.com/ashlarfs/ashlar/test/harness"
)

// testObjectsInTheTrash checks that the listed path of an object selects that object, even if the
// cleaned path belongs to another one.
func (c cluster) testObjectsInTheTrash(t *testing.T) {
	ctx, conn := c.Ctx, c.conn
	c.Check(conn.CreateVolume(ctx, "objects", admin.VolumeOptions{}))
	c.Check(conn.SetTrashRetention(ctx, "objects", time.Hour))
	one, err := conn.CreateBucket(ctx, "one", admin.BucketOptions{Volume: "objects", Path: "/one"})
	c.Check(err)
	_, err = conn.CreateBucket(ctx, "two", admin.BucketOptions{Volume: "objects", Path: "/two"})
	c.Check(err)
	access := c.DevStatus().S3
	key := admin.S3Key{Name: "deleter", Buckets: []string{admin.AllBuckets}}
	secret, err := conn.CreateS3Key(ctx, &key, "")
	c.Check(err)
	s3 := &s3test.Client{Endpoint: access.Endpoint, AccessKey: key.AccessKey, Secret: secret}
	for _, name := range []string{"one/a/b", "one/a//b", "one/../two", "one/c//d", "one/e//f", "one/g//", "one/g//h", "two/kept"} {
		bucket, object, _ := strings.Cut(name, "/")
		harness.EventuallySucceeds(t, "the gateway knows the key and the bucket", func() error {
			_, err := s3.Bucket(bucket).Put(ctx, object, []byte(name))
			return err
		})
		_, err = s3.Bucket(bucket).Delete(ctx, object)
		c.Check(err)
	}
	at := func(path string) admin.TrashFilter { return admin.TrashFilter{Volume: "objects", Path: path} }
	wantFiles := func(path string, want ...string) {
		t.Helper()
		entries, err := conn.Trash(ctx, at(path), 0)
		c.Check(err)
		var got []string
		for _, e := range entries {
			if e.Type == "file" {
				got = append(got, e.Path)
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Fatalf("the trash has %q at %q, want %q", got, path, want)
		}
	}

	for range 2 { // the second time, the trash has no such entry
		for _, path := range []string{"/one/a//b", "/one/../two", "/one/g//"} {
			_, err := conn.EmptyTrash(ctx, at(path), nil)
			c.Check(err)
		}
		wantFiles("", "/one/a/b", "/one/c//d", "/one/e//f", "/two/kept")
	}
	_, err = conn.RestoreTrash(ctx, at("/one/a//b"), admin.RestoreOptions{})
	wantKind(t, "restore an object that has left the trash", err, ashlar.NotExist)
	wantFiles("two/", "/two/kept")
	wantFiles("//elsewhere/../two", "/two/kept") // outside a bucket, the path is cleaned

	_, err = conn.RestoreTrash(ctx, at("/one/c//d"), admin.RestoreOptions{})
	c.Check(err)
	if r, err := s3.Bucket("one").Get(ctx, "c//d"); err != nil || string(r.Body) != "one/c//d" {
		t.Errorf("the restored object is %+v: %v", r, err)
	}

	c.Check(conn.RemoveBucket(ctx, &one.Bucket, admin.RemoveBucketOptions{KeepFiles: true, Purge: true}))
	entries, err := conn.Trash(ctx, at("/one/e//f"), 0)
	c.Check(err)
	_, err = conn.RestoreTrash(ctx, at("/one/e//f"), admin.RestoreOptions{To: "/file"})
	c.Check(err)
	// With the ID of an entry that has left the trash, the cleaned path selects nothing.
	_, err = conn.EmptyTrash(ctx, admin.TrashFilter{Volume: "objects", Path: "/one/../two", ID: entries[0].ID}, nil)
	c.Check(err)
	_, err = conn.EmptyTrash(ctx, at("/one/../two"), nil)
	wantKind(t, "empty a key that has left the trash", err, ashlar.NotExist)
	wantFiles("/two", "/two/kept")
	if got := c.Ashlar("fs", "cat", "objects:/file"); got != "one/e//f" {
		t.Errorf("the object of the removed bucket is restored as %q", got)
	}
}
