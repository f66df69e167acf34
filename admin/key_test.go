package admin_test

import (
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
	c.Check(img.WriteAt(ctx, make([]byte, 512), 0, true))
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

	conn := plumbing.Wire(host.Admin())
	sealed, err := conn.SealTargetSecret(ctx, "image-target/default/a/", []byte("secret"))
	c.Check(err)
	if text, err := conn.OpenTargetSecret(ctx, "image-target/default/a/", sealed); string(text) != "secret" {
		t.Errorf("the secret is %q: %v", text, err)
	}
	_, err = conn.OpenTargetSecret(ctx, "image-target/default/b/", sealed)
	wantKind(t, "decrypt the secret of another record", err, ashlar.Invalid)

	v, err := host.Volume(ctx, "claims")
	c.Check(err)
	c.Check(v.Mkdir("a", 0o755))
	c.Check(v.SetQuota("a", client.Limits{Bytes: new(uint64(1 << 20))}))
	c.Check(v.SnapshotTree("a", "b", client.TreeOptions{NotAtomic: func(err error) { t.Error(err) }}))
	c.Check(v.Rename("a", "c"))
	c.Check(v.RemoveAll("c"))
}
