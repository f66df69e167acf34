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
	"github.com/ashlarfs/ashlar/internal/state"
)

type image struct {
	Name      string         `json:"name"`
	Size      uint64         `json:"size"`
	BlockSize uint32         `json:"block_size"`
	Limits    admin.IOLimits `json:"limits,omitzero"`
}

var imageKind = &kind[image]{
	kindInfo: kindInfo{
		name: "image", stage: Images,
		required: []string{"name", "size"}, kept: []string{"block_size"}, fixed: []string{"block_size"},
	},
	nameOf:   func(i *image) string { return admin.FullSource(i.Name) },
	external: (*image).ownedByKubernetes,
	read: func(ctx context.Context, c *cluster) ([]image, error) {
		all, err := c.client.Images(ctx, "")
		return convert(all, func(i *client.ImageInfo) image { return image{i.Path(), i.Size, i.BlockSize, i.Limits} }), err
	},
	clean: func(_ context.Context, r *review, want, have *image) error {
		want.Name, want.BlockSize = admin.FullSource(want.Name), cmp.Or(want.BlockSize, 512)
		if want.ownedByKubernetes() {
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
	check: func(ctx context.Context, r *review, want, have *image) error {
		pool, name, _ := strings.Cut(want.Name, "/")
		err := cmp.Or(client.CreateImage{Size: want.Size, BlockSize: want.BlockSize}.Check(want.Name), want.Limits.Check(), r.needPool(pool))
		if err == nil && have == nil {
			r.imagePools[pool] = true
			r.images[want.Name] = &client.ImageInfo{Pool: pool, Name: name, UUID: want.Name, Size: want.Size, BlockSize: want.BlockSize}
			return checkImageNotInTrash(ctx, r, want.Name)
		}
		return err
	},
	put: func(ctx context.Context, c *cluster, want, have *image) (err error) {
		if have == nil {
			have = &image{}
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

// imageOwner is the preferred gateway of an image or file.
type imageOwner struct {
	Source  string `json:"source"`
	Gateway string `json:"gateway"`
}

var imageOwnerKind = &kind[imageOwner]{
	kindInfo: kindInfo{name: "image_owner", stage: Services, required: []string{"source", "gateway"}},
	nameOf:   func(o *imageOwner) string { return admin.FullSource(o.Source) },
	read:     readImageOwners,
	clean: func(_ context.Context, _ *review, want, _ *imageOwner) error {
		if want.Source = admin.FullSource(want.Source); want.Gateway == "" {
			return errors.New("gateway is empty; to let the gateways choose, run `ashlar image own --auto`")
		}
		return nil
	},
	check: func(ctx context.Context, r *review, want, _ *imageOwner) error {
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
	put: func(ctx context.Context, c *cluster, want, _ *imageOwner) error {
		return c.client.SetImageOwner(ctx, want.Source, want.Gateway)
	},
}

func readImageOwners(ctx context.Context, c *cluster) (all []imageOwner, _ error) {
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
			all = append(all, imageOwner{source, o.Wanted})
		case err != nil && !errors.Is(err, ashlar.NotExist):
			return nil, err
		}
	}
	slices.SortFunc(all, func(a, b imageOwner) int { return strings.Compare(a.Source, b.Source) })
	return all, nil
}
