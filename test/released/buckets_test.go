//go:build integration

package released

import (
	"bytes"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
	"github.com/ashlarfs/ashlar/test/harness"
)

// lastWithoutS3 is the last released commit that does not know buckets.
const lastWithoutS3 = "2b1f72a"

// bucketsStillWork checks that a stored lock is enforced, and that a stored upload can be completed.
func bucketsStillWork(t *testing.T, c *Cluster) {
	t.Helper()
	s3, err := c.S3(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	cannotChange(t, c.MountDir, s3)
	b := s3.Bucket(PlainBucket)
	all, err := Uploads(t.Context(), b)
	if err != nil || len(all) != 1 {
		t.Fatalf("unfinished uploads: %v, %v", all, err)
	}
	u := all[0]
	for i := range u.Part {
		u.Part[i].ETag = strings.Trim(u.Part[i].ETag, `"`)
	}
	if _, err := b.CompleteUpload(t.Context(), u.Key, u.ID, u.Part); err != nil {
		t.Fatal(err)
	}
	if got := read(t, filepath.Join(c.MountDir, PlainBucket, u.Key)); !bytes.Equal([]byte(got), slices.Concat(UploadParts()...)) {
		t.Errorf("the completed upload has %d bytes that differ from its parts", len(got))
	}
}

// cannotChange checks that root on a mount can read the locked object, and cannot change it.
func cannotChange(t *testing.T, mount string, s3 *s3test.Client) {
	t.Helper()
	dir := filepath.Join(mount, LockedBucket)
	name := filepath.Join(dir, LockedKey)
	// A mount may buffer a change. It then reports the refusal at the next sync.
	sync := func(f *os.File, err error) error {
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close())
	}
	for way, change := range map[string]func() error{
		"overwrite": func() error {
			f, err := os.OpenFile(name, os.O_WRONLY, 0)
			if err != nil {
				return err
			}
			_, err = f.WriteString("changed")
			return errors.Join(err, sync(f, nil))
		},
		"truncate": func() error { return os.Truncate(name, 0) },
		"unlink":   func() error { return os.Remove(name) },
		"rename":   func() error { return os.Rename(name, name+".moved") },
		"replace":  func() error { return errors.Join(os.WriteFile(name+".new", nil, 0o644), os.Rename(name+".new", name)) },
	} {
		if got := read(t, name); got != LockedKey {
			t.Fatalf("the mount reads %q", got)
		}
		err := errors.Join(change(), sync(os.Open(dir)))
		if t.Logf("%s: %v", way, err); err == nil {
			t.Errorf("the mount could %s the locked object", way)
		}
		if r, err := s3.Bucket(LockedBucket).Get(t.Context(), LockedKey); err != nil || string(r.Body) != LockedKey {
			t.Fatalf("the locked object after an attempt to %s it: %v, %v", way, r, err)
		}
	}
}

// TestOldReleaseBesideBuckets runs a mount, and then a leader, of a release that does not know buckets.
func TestOldReleaseBesideBuckets(t *testing.T) {
	t.Parallel()
	old, err := Binary(t.Context(), lastWithoutS3)
	if err != nil {
		withoutHistory(t, err)
	}
	harness.Require(t, harness.FUSE)
	if !harness.IsolateTest(t) {
		return
	}
	// The old release creates the cluster, because a new cluster refuses older nodes.
	home := t.TempDir()
	c, err := Open(t.Context(), old, home, "--gateways", "1")
	if err == nil {
		c.Stop()
		c, err = Open(t.Context(), harness.Binary(), home)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer c.Stop()
	s3, err := c.MakeBuckets(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	oldSide := *c.Cluster
	oldSide.Binary = old
	dir := t.TempDir()
	mount, err := oldSide.Mount(t.Context(), "main", dir)
	if err != nil {
		t.Fatal(err)
	}
	defer mount.Unmount()
	cannotChange(t, dir, s3)

	// The gateway n1 restarts last, so one of the old masters leads.
	for _, name := range []string{"n3", "n2", "n1"} {
		if c.Binary = old; name == "n1" {
			c.Binary = harness.Binary()
		}
		if err := c.restart(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	var r *s3test.Response
	if late := harness.Await(t.Context(), "the gateway responds", func() bool {
		r, err = s3.Bucket(PlainBucket).Put(t.Context(), "refused", []byte("data"))
		return r != nil
	}); late != nil {
		t.Fatal(late, err)
	}
	if r.Status < http.StatusInternalServerError || !strings.Contains(string(r.Body), "older release") {
		t.Errorf("a PUT under an old leader got status %d: %s", r.Status, r.Body)
	}
}
