package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/blockdev"
)

// Changed returns the byte ranges within [off, off+n) in which the image may differ from since. The
// image since is a snapshot of the image, or the source from which it was cloned. The ranges have
// the same format as in [Image.Data].
func (i *Image) Changed(ctx context.Context, since *Image, off, n uint64) ([][2]uint64, error) {
	a, ok1 := i.d.(*blockdev.Device)
	b, ok2 := since.d.(*blockdev.Device)
	if !ok1 || !ok2 {
		return nil, ashlar.E("diff", ashlar.Unsupported, "", errors.New("the image is a file in a volume, so it has no image snapshots to compare"))
	}
	return a.Changed(ctx, b, off, n)
}

// openSnapshots opens two snapshots of one image for reading.
func (c *Client) openSnapshots(ctx context.Context, from, to string) (older, newer *Image, d *ImageDiff, err error) {
	f, err := parseSnapshot(from)
	if err != nil {
		return nil, nil, nil, err
	}
	t, err := parseSnapshot(to)
	if err != nil {
		return nil, nil, nil, err
	}
	if f.pool != t.pool || f.name != t.name {
		return nil, nil, nil, ashlar.E("diff", ashlar.Invalid, to, fmt.Errorf("both snapshots must belong to image %s/%s", f.pool, f.name))
	}
	r, err := c.imageRecord(ctx, t)
	if err != nil {
		return nil, nil, nil, err
	}
	d = &ImageDiff{Image: r.Path(), BlockSize: r.BlockSize}
	for _, x := range []struct {
		n    imageName
		into *ImageSnapshot
	}{{f, &d.From}, {t, &d.To}} {
		s := r.Snapshot(x.n.snapshot)
		if s == nil {
			return nil, nil, nil, ashlar.E("diff", ashlar.NotExist, x.n.String(), nil)
		}
		*x.into = *s
	}
	if older, err = c.OpenImage(ctx, from, OpenImage{ReadOnly: true}); err != nil {
		return nil, nil, nil, err
	}
	if newer, err = c.OpenImage(ctx, to, OpenImage{ReadOnly: true}); err != nil {
		return nil, nil, nil, errors.Join(err, older.Close(ctx))
	}
	return older, newer, d, nil
}

// DiffImage calls f for each byte range that may differ between two snapshots of an image, in
// ascending order.
func (c *Client) DiffImage(ctx context.Context, from, to string, f func(start, end uint64) error) error {
	older, newer, _, err := c.openSnapshots(ctx, from, to)
	if err != nil {
		return err
	}
	err = newer.changes(ctx, older, f)
	return errors.Join(err, newer.Close(ctx), older.Close(ctx))
}

// changes calls f with each range that may differ from an older snapshot.
func (i *Image) changes(ctx context.Context, older *Image, f func(start, end uint64) error) error {
	common := min(i.Size(), older.Size())
	for off := uint64(0); off < common; off += transferLook {
		runs, err := i.Changed(ctx, older, off, min(transferLook, common-off))
		if err != nil {
			return err
		}
		for _, r := range runs {
			if err := f(r[0], r[1]); err != nil {
				return err
			}
		}
	}
	for off := common; off < i.Size(); off += transferLook { // zeros before
		runs, err := i.Data(ctx, off, min(transferLook, i.Size()-off))
		if err != nil {
			return err
		}
		for _, r := range runs {
			if err := f(r[0], r[1]); err != nil {
				return err
			}
		}
	}
	return nil
}
