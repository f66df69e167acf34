package admin_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
)

func (c cluster) testProvisioningKey(t *testing.T) {
	ctx := c.Ctx
	_, _, err := c.conn.CreateKey(ctx, "host", admin.KeyOptions{Provision: true})
	wantKind(t, "create a key without a scope", err, ashlar.Invalid)
	c.Check(c.conn.CreateVolume(ctx, "claims", admin.VolumeOptions{}))
	c.Ashlar("key", "create", "host", "--provision", "--images", "default", "--volume", "claims")
	keys, err := c.conn.Keys(ctx)
	c.Check(err)
	if !slices.ContainsFunc(keys, func(k admin.Key) bool { return k.Provision && len(k.Volumes) == 2 }) {
		t.Errorf("keys: %+v", keys)
	}
	host, err := client.Dial(ctx, "host.toml")
	c.Check(err)
	defer host.Close(ctx)

	info, err := host.CreateImage(ctx, "template", client.CreateImage{Size: 1 << 20})
	c.Check(err)
	img, err := host.OpenImage(ctx, "template", client.OpenImage{})
	c.Check(err)
	c.Check(img.WriteAt(ctx, bytes.Repeat([]byte("t"), 512), 0, true))
	if owner, err := host.ImageOwner(ctx, info.UUID); owner == "" || err != nil {
		t.Errorf("the owner is %q: %v", owner, err)
	}
	c.Check(img.Close(ctx))
	var clones errgroup.Group
	for i := range 8 {
		clones.Go(func() error {
			name := fmt.Sprint("clone", i)
			if _, err := host.CloneImage(ctx, "template", name); err != nil {
				return err
			}
			return host.DeleteImage(ctx, name, false)
		})
	}
	c.Check(clones.Wait())
	_, err = host.CreateImage(ctx, "other/disk", client.CreateImage{Size: 512})
	wantKind(t, "create an image in another pool", err, ashlar.Permission)

	c.testTrashWithoutSweep(t, host)

	conn := plumbing.Wire(host.Admin())
	sealed, err := conn.EncryptTargetSecret(ctx, "image-target/default/a/", []byte("secret"))
	c.Check(err)
	if text, err := conn.DecryptTargetSecret(ctx, "image-target/default/a/", sealed); string(text) != "secret" {
		t.Errorf("the secret is %q: %v", text, err)
	}
	_, err = conn.DecryptTargetSecret(ctx, "image-target/default/b/", sealed)
	wantKind(t, "decrypt the secret of another record", err, ashlar.Invalid)

	v, err := host.Volume(ctx, "claims")
	c.Check(err)
	c.Check(v.Mkdir("a", 0o755))
	c.Check(v.SetQuota("a", client.Limits{Bytes: new(uint64(1 << 20))}))
	c.Check(v.Snapshot("a", "b", nil))
	c.Check(v.Rename("a", "c"))
	c.Check(v.RemoveAll("c"))
}

// In a large or busy pool no sweep follows a deletion, which must find all its files by itself.
func (c cluster) testTrashWithoutSweep(t *testing.T, host *client.Client) {
	ctx := c.Ctx
	busy, err := host.Lock(ctx, "images/default", client.CW)
	c.Check(err)
	before, err := host.ImageSpace(ctx, "default")
	c.Check(err)
	_, err = host.CloneImage(ctx, "template", "first")
	c.Check(err)
	c.Check(host.SnapshotImage(ctx, "first@one"))
	c.Check(host.RenameImage(ctx, "first", "second"))
	c.Check(host.SnapshotImage(ctx, "second@two"))
	c.Check(host.RollbackImage(ctx, "second@one"))
	c.Check(host.DeleteImage(ctx, "second", true))
	if after, err := host.ImageSpace(ctx, "default"); err != nil || after.Size != before.Size {
		t.Errorf("the pool has %+v, and had %+v: %v", after, before, err)
	}
	c.Check(busy.Unlock(ctx))

	c.Ashlar("trash", "restore", "--image", "second")
	for _, name := range []string{"second", "second@one", "second@two"} {
		img, err := host.OpenImage(ctx, name, client.OpenImage{ReadOnly: true})
		c.Check(err)
		data := make([]byte, 512)
		if err := img.ReadAt(ctx, data, 0); err != nil || data[0] != 't' {
			t.Errorf("%s starts with %q: %v", name, data[0], err)
		}
		c.Check(img.Close(ctx))
	}
}
