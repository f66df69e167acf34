//go:build integration

package released

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
)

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
