package csi

import (
	"context"
	"strings"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
)

// images is the backend of block volumes.
type images struct{ client *client.Client }

func (h handle) image() string { return h.container + "/" + h.name }

func (b images) describe(ctx context.Context, h handle) (description, error) {
	i, err := b.client.Image(ctx, h.image())
	if err != nil {
		return description{}, err
	}
	return description{Size: int64(i.Size), Source: strings.TrimPrefix(i.Parent, h.container+"/"), Created: i.Created}, nil
}

func (b images) create(ctx context.Context, h handle, d description, c class) error {
	if d.Source == "" {
		_, err := b.client.CreateImage(ctx, h.image(), client.CreateImage{Size: uint64(d.Size), BlockSize: c.blockSize})
		return err
	}
	source, err := b.client.Image(ctx, h.sibling(d.Source).image())
	if err != nil {
		return err
	}
	if c.blockSize != 0 && c.blockSize != source.BlockSize {
		return invalidf(`the storage class parameter "blockSize" must be %d for a clone of %s`, source.BlockSize, source.Path())
	}
	_, err = b.client.CloneImage(ctx, source.Path(), h.image())
	return err
}

func (b images) configure(ctx context.Context, h handle, c class) error {
	i, err := b.client.Image(ctx, h.image())
	switch {
	case err != nil:
		return err
	case c.blockSize != 0 && c.blockSize != i.BlockSize:
		return errorf(codes.AlreadyExists, `%s already exists with the "blockSize" %d`, h, i.BlockSize)
	case c.limits == i.Limits:
		return nil
	case i.Limits != admin.IOLimits{}:
		return errorf(codes.AlreadyExists, `%s already exists with other limits on "iops" or "bandwidth"`, h)
	}
	return b.client.SetImageLimits(ctx, h.image(), c.limits)
}

func (b images) grow(ctx context.Context, h handle, size int64) error {
	return b.client.ResizeImage(ctx, h.image(), uint64(size), false)
}

// remove takes the image's own snapshots to the trash with it, such as a backup job's snapshots.
// It fails while the image is published.
func (b images) remove(ctx context.Context, h handle) error {
	if !strings.HasPrefix(h.name, volumePrefix) && !h.isSnapshot() {
		if _, err := b.describe(ctx, h); err != nil {
			return ignore(err, ashlar.NotExist)
		}
		return errorf(codes.FailedPrecondition, "the driver has not created %s, so it will not delete it; run `ashlar image delete %[1]s`", h.image())
	}
	return ignore(b.client.DeleteImage(ctx, h.image(), true), ashlar.NotExist)
}

func (b images) publish(ctx context.Context, h handle, r *spec.ControllerPublishVolumeRequest, address string) (map[string]string, error) {
	l, err := b.client.Admin().PublishImage(ctx, h.image(), admin.PublishOptions{Initiator: r.NodeId})
	if err != nil {
		return nil, err
	}
	return map[string]string{keyPortal: address, keyTarget: l.Target, keyWWID: l.WWID, keyUser: l.User, keySecret: l.Secret}, nil
}

// unpublish returns only when no gateway can apply another write of the node.
func (b images) unpublish(ctx context.Context, h handle, node string) error {
	return b.client.Admin().UnpublishImage(ctx, h.image(), node)
}
