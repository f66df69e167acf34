package siteconfig

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/state"
)

var imageKind = &kind[schema.Image]{
	kindInfo: kindInfo{name: "image", stage: Images},
	nameOf:   func(i *schema.Image) string { return admin.FullSource(i.Name) },
	external: isKubernetesImage,
	read: func(ctx context.Context, c *cluster) ([]schema.Image, error) {
		all, err := c.client.Images(ctx, "")
		return convert(all, func(i *client.ImageInfo) schema.Image {
			return schema.Image{Name: i.Path(), Size: i.Size, BlockSize: i.BlockSize, Limits: i.Limits}
		}), err
	},
	clean: func(_ context.Context, r *review, want, have *schema.Image) error {
		want.Name, want.BlockSize = admin.FullSource(want.Name), cmp.Or(want.BlockSize, 512)
		if isKubernetesImage(want) {
			if have == nil {
				return errUnchanged
			}
			want.Size = have.Size
		}
		if have != nil && want.Size < have.Size {
			r.manual("the image has %s, and is never shrunk; correct the file, or run `ashlar image resize --shrink`", config.FormatSize(have.Size))
			want.Size = have.Size
		}
		return nil
	},
	check: func(ctx context.Context, r *review, want, have *schema.Image) error {
		pool, name, _ := strings.Cut(want.Name, "/")
		err := cmp.Or(client.CreateImage{Size: want.Size, BlockSize: want.BlockSize}.Check(want.Name), want.Limits.Check(), r.needPool(pool))
		if err == nil && have == nil {
			r.imagePools[pool] = true
			r.images[want.Name] = &client.ImageInfo{Pool: pool, Name: name, UUID: want.Name, Size: want.Size, BlockSize: want.BlockSize}
			return checkImageNotInTrash(ctx, r, want.Name)
		}
		return err
	},
	put: func(ctx context.Context, c *cluster, want, have *schema.Image) (err error) {
		if have == nil {
			have = &schema.Image{}
			_, err = c.client.CreateImage(ctx, want.Name, client.CreateImage{Size: want.Size, BlockSize: want.BlockSize})
		} else if want.Size != have.Size {
			err = c.client.ResizeImage(ctx, want.Name, want.Size, false)
		}
		if err != nil || want.Limits == have.Limits {
			return err
		}
		return c.client.SetImageLimits(ctx, want.Name, want.Limits)
	},
}

// checkImageNotInTrash keeps an empty image from taking the name, and thus the LUNs, of one that can still be restored.
func checkImageNotInTrash(ctx context.Context, r *review, name string) error {
	if r.deletedImages == nil {
		deleted, err := r.live.conn.DeletedImages(ctx)
		if err != nil {
			return err
		}
		r.deletedImages = map[string]bool{}
		for _, i := range deleted {
			r.deletedImages[i.Path()] = true
		}
	}
	if r.deletedImages[name] {
		return r.risky("an empty image would take the name of one in the trash, which `ashlar trash restore --image " + name + "` brings back")
	}
	return nil
}

// ImageLimits returns the limits of the images that have any, by POOL/NAME.
func (f *File) ImageLimits() map[string]admin.IOLimits {
	all := map[string]admin.IOLimits{}
	for _, raw := range f.items[imageKind.name] {
		if i, _ := imageKind.decode(raw, nil); i.Limits != (admin.IOLimits{}) { // Parse has checked the item
			all[admin.FullSource(i.Name)] = i.Limits
		}
	}
	return all
}

var imageOwnerKind = &kind[schema.ImageOwner]{
	kindInfo: kindInfo{name: "image_owner", stage: Services},
	nameOf:   func(o *schema.ImageOwner) string { return admin.FullSource(o.Source) },
	read:     readImageOwners,
	clean: func(_ context.Context, _ *review, want, _ *schema.ImageOwner) error {
		if want.Source = admin.FullSource(want.Source); want.Gateway == "" {
			return errors.New("gateway is empty; to let the gateways choose, run `ashlar image own --auto`")
		}
		return nil
	},
	check: func(ctx context.Context, r *review, want, _ *schema.ImageOwner) error {
		if err := r.needSource(ctx, want.Source); err != nil {
			return err
		}
		_, err := r.live.conn.Gateway(ctx, want.Gateway)
		if errors.Is(err, ashlar.NotExist) {
			r.manual("the cluster has no gateway %q; choose another with `ashlar image own`", want.Gateway)
			return errManual
		}
		return err
	},
	put: func(ctx context.Context, c *cluster, want, _ *schema.ImageOwner) error {
		return c.client.SetImageOwner(ctx, want.Source, want.Gateway)
	},
}

func readImageOwners(ctx context.Context, c *cluster) (all []schema.ImageOwner, _ error) {
	owners, _, err := state.ImageOwners(ctx, c.docs)
	if err != nil {
		return nil, err
	}
	images, err := c.client.Images(ctx, "")
	if err != nil {
		return nil, err
	}
	names := map[string]string{} // a record has the name from before a rename
	for _, i := range images {
		names[i.UUID] = i.Path()
	}
	for uuid, o := range owners {
		if o.Wanted == "" || o.Followed {
			continue
		}
		source := cmp.Or(names[uuid], o.Source)
		switch info, err := c.client.SourceInfo(ctx, source); {
		case err == nil && info.UUID == uuid:
			all = append(all, schema.ImageOwner{Source: source, Gateway: o.Wanted})
		case err != nil && !errors.Is(err, ashlar.NotExist):
			return nil, err
		}
	}
	slices.SortFunc(all, func(a, b schema.ImageOwner) int { return strings.Compare(a.Source, b.Source) })
	return all, nil
}
