//go:build integration

package s3

import (
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
)

func TestRootOnAMountCannotChangeALockedVersion(t *testing.T) {
	c := startCluster(t)
	top := c.MountVolume("main").Dir
	c.Ashlar("bucket", "remove", c.demo.Name) // It would keep the volume from being deleted.
	c.Ashlar("bucket", "create", "vault", "main:/vault", "--object-lock", "--retention", "compliance:1d")
	vault := c.gateways[0].Bucket("vault")
	version := c.must(vault.Put(c.Ctx, "dir/record", []byte("original"))).Version()
	dir, other := filepath.Join(top, "vault/dir"), filepath.Join(top, "other")
	file := filepath.Join(dir, "record")
	c.Check(os.WriteFile(other, []byte("other"), 0o644))

	write := func(flag int) error {
		f, err := os.OpenFile(file, os.O_WRONLY|flag, 0)
		if err != nil {
			return err
		}
		_, err = f.WriteString("changed")
		return errors.Join(err, f.Close())
	}
	for name, err := range map[string]error{
		"overwrite":            write(0),
		"append":               write(os.O_APPEND),
		"open with O_TRUNC":    write(os.O_TRUNC),
		"truncate":             os.Truncate(file, 1),
		"remove":               syscall.Unlink(file),
		"rename":               os.Rename(file, file+".moved"),
		"rename over":          os.Rename(other, file),
		"rename its directory": os.Rename(dir, dir+".moved"),
		"chmod":                os.Chmod(file, 0),
	} {
		if !errors.Is(err, syscall.EPERM) {
			t.Errorf("%s: got %v, want EPERM", name, err)
		}
	}
	if got := code(vault.DeleteVersion(c.Ctx, "dir/record", version, "X-Amz-Bypass-Governance-Retention", "true")); got != "AccessDenied" {
		t.Errorf("deleting the version gives %q, want AccessDenied", got)
	}
	for _, args := range [][]string{{"bucket", "remove", "vault", "--force"}, {"volume", "delete", "main", "--force"}} {
		if _, err := c.Try(args...); err == nil {
			t.Errorf("ashlar %v succeeded", args)
		} else {
			t.Log(err)
		}
	}

	onMount, err := os.ReadFile(file)
	c.Check(err)
	if got := c.must(vault.GetVersion(c.Ctx, "dir/record", version)).Body; string(got) != "original" || string(onMount) != "original" {
		t.Errorf("the version has %q and the file has %q", got, onMount)
	}
}

func TestKeysAndSymbolicLinksStayInTheirBucket(t *testing.T) {
	c := startCluster(t)
	buckets := filepath.Join(c.MountVolume("main").Dir, "buckets")
	outside := filepath.Join(buckets, "outside")
	c.Check(errors.Join(
		os.Mkdir(outside, 0o777), os.WriteFile(filepath.Join(outside, "file"), []byte("outside"), 0o666),
		os.Symlink("../outside", filepath.Join(buckets, "demo/dir")),
		os.Symlink("../outside/file", filepath.Join(buckets, "demo/link")),
		os.Symlink("/buckets/outside/file", filepath.Join(buckets, "demo/absolute"))))
	if objects, err := c.demo.List(c.Ctx, ""); err != nil || len(objects) != 0 {
		t.Errorf("a bucket with only symbolic links lists %v, %v", objects, err)
	}

	for _, key := range []string{"dir/file", "link", "absolute", "../outside/file", "a/../../outside/file", "/buckets/outside/file"} {
		if got := code(c.demo.Get(c.Ctx, key)); got != "NoSuchKey" {
			t.Errorf("GET %s gives %q, want NoSuchKey", key, got)
		}
		if got := code(c.demo.Copy(c.Ctx, "copy", c.demo.Name, key)); got != "NoSuchKey" {
			t.Errorf("copying %s gives %q, want NoSuchKey", key, got)
		}
		c.must(c.demo.Delete(c.Ctx, key))
		c.must(c.demo.Put(c.Ctx, key, []byte(key)))
		if got := c.must(c.demo.Get(c.Ctx, key)).Body; string(got) != key {
			t.Errorf("the object %s has %q", key, got)
		}
		if got, err := os.ReadFile(filepath.Join(outside, "file")); string(got) != "outside" {
			t.Fatalf("after the requests for %s, the file outside the bucket has %q, %v", key, got, err)
		}
	}
}

func TestEveryGatewayRefusesARevokedKey(t *testing.T) {
	c := startCluster(t)
	var k key
	c.JSON(&k, "key", "create", "job", "--s3", "--bucket", c.demo.Name+"/job/")
	c.must(c.demo.Put(c.Ctx, "job/result", []byte("result")))
	presigned := func(g *s3test.Client) (status int) {
		resp, err := http.Get(g.Presign(s3test.Request{Method: http.MethodGet, Bucket: c.demo.Name, Key: "job/result"}, time.Hour))
		c.Check(err)
		_, err = io.Copy(io.Discard, resp.Body)
		c.Check(errors.Join(err, resp.Body.Close()))
		return resp.StatusCode
	}
	var gateways []*s3test.Client
	for _, g := range c.gateways {
		g = &s3test.Client{Endpoint: g.Endpoint, AccessKey: k.AccessKey, Secret: k.SecretKey}
		gateways = append(gateways, g)
		bucket := g.Bucket(c.demo.Name)
		if got := []string{code(bucket.Get(c.Ctx, "job/result")), code(bucket.Put(c.Ctx, "other", nil))}; !slices.Equal(got, []string{"", "AccessDenied"}) {
			t.Fatalf("at %s, requests inside and outside the key's prefix give %q", g.Endpoint, got)
		}
		if status := presigned(g); status != http.StatusOK {
			t.Fatalf("at %s, a presigned URL gives the status %d", g.Endpoint, status)
		}
	}

	c.Ashlar("key", "revoke", "job")
	for _, g := range gateways {
		c.Eventually(g.Endpoint+" refuses the key", func() bool {
			return code(g.Bucket(c.demo.Name).Get(c.Ctx, "job/result")) == "InvalidAccessKeyId"
		})
		if status := presigned(g); status != http.StatusForbidden {
			t.Errorf("at %s, a presigned URL of the revoked key gives the status %d", g.Endpoint, status)
		}
	}
}
