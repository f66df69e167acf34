package client

import (
	"context"
	"errors"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// ImageChanges is the temporary image into which [Client.ReceiveImage] has changes written.
type ImageChanges struct {
	*Image
	// Checkpoint is the last value that an interrupted call passed to Save. It is empty otherwise.
	Checkpoint string
}

// Save syncs the image and records how far the transfer has come.
func (w *ImageChanges) Save(ctx context.Context, checkpoint string) error {
	if err := w.Sync(ctx); err != nil {
		return err
	}
	return w.change(ctx, func(ctx context.Context, r *imageRecord) error {
		r.Checkpoint = checkpoint
		return w.c.putImages(ctx, r)
	})
}

// change calls f with the record of the image, provided that this session still owns the image.
func (w *ImageChanges) change(ctx context.Context, f func(context.Context, *imageRecord) error) error {
	info := w.Info()
	return w.c.changeImage(ctx, imageName{pool: info.Pool, name: info.Name}, func(ctx context.Context, r *imageRecord) error {
		switch {
		case r.UUID != info.UUID:
			return otherImage(info.Path())
		case ctx.Value(inSession{}) != w.owner.session:
			return w.owner.wasLost()
		}
		return f(ctx, r)
	})
}

// ReceiveImage is like [Client.ImportImageDiff], but calls write to make the changes. If d.From has
// no name, it creates the image, and write starts from zeros. An interrupted call can be repeated.
// If the image already has the snapshot d.To, write is not called.
//
// If d.From has a UUID, the image must have that very snapshot, its original, or a received copy.
func (c *Client) ReceiveImage(ctx context.Context, name string, d *ImageDiff, write func(*ImageChanges) error) error {
	n, err := parseWhole(name)
	if err != nil {
		return err
	}
	if d.From.Name != "" && !imageWord(d.From.Name) || !imageWord(d.To.Name) || d.To.UUID == "" {
		return ashlar.E("receive image", ashlar.Invalid, name, errors.New("the source has an invalid snapshot name"))
	}
	apply := func(img *Image, _ bool) error {
		checkpoint, err := c.ReceiveCheckpoint(ctx, name)
		if err == nil {
			err = write(&ImageChanges{img, checkpoint})
		}
		if err != nil {
			return err
		}
		return img.Sync(ctx)
	}
	if d.From.Name != "" {
		return c.applyChanges(ctx, n, d, baseRule{local: d.From.UUID == ""}, apply)
	}
	if has, err := c.hasChanges(ctx, n, d); has || err != nil && !errors.Is(err, ashlar.NotExist) {
		return err
	} else if err == nil {
		return ashlar.E("receive image", ashlar.Exist, n.String(), errors.New("the image exists; use another name"))
	}
	resumed, err := c.beginImage(ctx, n.incoming(), d)
	if err != nil {
		return err
	}
	img, err := c.OpenIncoming(ctx, n.incoming().String(), resumed)
	if err != nil {
		return err
	}
	if err = apply(img, resumed); err == nil {
		err = (&ImageChanges{Image: img}).publish(ctx, n, d)
	}
	return errors.Join(err, img.Close(context.WithoutCancel(ctx)))
}

// ReceiveCheckpoint returns the checkpoint of an interrupted [Client.ReceiveImage], or "".
func (c *Client) ReceiveCheckpoint(ctx context.Context, name string) (string, error) {
	n, err := parseWhole(name)
	if err != nil {
		return "", err
	}
	r, err := c.imageRecord(ctx, n.incoming())
	if errors.Is(err, ashlar.NotExist) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	return r.Checkpoint, nil
}

// beginImage creates the temporary image for a whole snapshot, unless an interrupted call has left it.
func (c *Client) beginImage(ctx context.Context, tmp imageName, d *ImageDiff) (resumed bool, err error) {
	left, err := c.imageRecord(ctx, tmp)
	switch {
	case err == nil && left.Importing == d.To.UUID && left.ParentUUID == "" && left.Size == d.To.Size:
		return true, nil
	case err == nil:
		return false, ashlar.E("receive image", ashlar.Exist, tmp.String(), errors.New("the transfer needs this name for a temporary image; finish the transfer that uses it, or delete that image"))
	case !errors.Is(err, ashlar.NotExist):
		return false, err
	}
	_, err = c.createImage(ctx, tmp.String(), CreateImage{Size: d.To.Size, BlockSize: d.BlockSize}, d.To.UUID)
	return false, err
}

// publish gives the temporary image its name and its snapshot in one commit.
func (w *ImageChanges) publish(ctx context.Context, n imageName, d *ImageDiff) error {
	c := w.c
	return w.change(ctx, func(ctx context.Context, r *imageRecord) error {
		if err := errors.Join(c.imageFree(ctx, n), r.takesSnapshot("receive image", d.To.Name)); err != nil {
			return err
		}
		s := ImageSnapshot{Name: d.To.Name, UUID: newUUID(n.pool), Origin: d.To.origin(), Size: r.Size, Created: c.now()}
		a, err := c.cloneImageFile(ctx, n.pool, r.Inode, imageFileName(n.name+"@"+s.Name, s.UUID))
		if err != nil {
			return err
		}
		s.Inode = a.Inode
		old, gone := r.Path(), ashlar.Document{Name: ashlar.ImageDocument(r.Pool, r.Name), Version: r.version}
		r.Name, r.version, r.Importing, r.Checkpoint, r.Snapshots = n.name, 0, "", "", append(r.Snapshots, s)
		doc, err := r.document()
		if err != nil {
			return err
		}
		return c.putRenamed(ctx, old, r.Path(), gone, doc)
	})
}

// asImporter marks the context of the calls with which a transfer changes its own temporary image.
type asImporter struct{}

// checkNotIncoming refuses any other change of the temporary image of a transfer, because the
// change would become a part of the transferred snapshot.
func (r *imageRecord) checkNotIncoming(ctx context.Context, op string) error {
	if r.Importing == "" || !strings.HasSuffix(r.Name, ImageIncoming) || ctx.Value(asImporter{}) != nil {
		return nil
	}
	return ashlar.E(op, ashlar.ReadOnly, r.Path(), errors.New("the image belongs to an unfinished transfer; finish the transfer, or abandon it by renaming or deleting the image"))
}
