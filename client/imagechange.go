package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// CreateImage holds the options of [Client.CreateImage].
type CreateImage struct {
	// Size is in bytes. It must be a multiple of BlockSize.
	Size uint64
	// BlockSize is 512 or 4096. The default is 512.
	BlockSize uint32
}

// Check refuses a name and options that are wrong in every cluster.
func (o CreateImage) Check(name string) error {
	if _, err := parseWhole(name); err != nil {
		return err
	}
	return checkGeometry(name, o.Size, cmp.Or(o.BlockSize, 512))
}

// CreateImage creates an image. The name is "POOL/NAME", or "NAME" for the default pool. The image
// is thinly provisioned: it uses no space until you write to it.
func (c *Client) CreateImage(ctx context.Context, name string, o CreateImage) (*ImageInfo, error) {
	return c.createImage(ctx, name, o, "")
}

// createImage is CreateImage with a value for imageRecord.Importing.
func (c *Client) createImage(ctx context.Context, name string, o CreateImage, importing string) (*ImageInfo, error) {
	n, err := parseWhole(name)
	if err != nil {
		return nil, err
	}
	if o.BlockSize == 0 {
		o.BlockSize = 512
	}
	if err := checkGeometry(name, o.Size, o.BlockSize); err != nil {
		return nil, err
	}
	r := &imageRecord{ImageInfo: ImageInfo{
		Pool: n.pool, Name: n.name, UUID: newUUID(n.pool), Size: o.Size, BlockSize: o.BlockSize, Created: time.Now().UTC(),
	}, Importing: importing}
	err = c.changeName(ctx, n, EX, func(ctx context.Context) error {
		if err := c.imageFree(ctx, n); err != nil {
			return err
		}
		if r.Inode, err = c.makeImageFile(ctx, r); err != nil {
			return err
		}
		return c.putImages(ctx, r)
	})
	if err != nil {
		return nil, err
	}
	return &r.ImageInfo, nil
}

func checkGeometry(name string, size uint64, block uint32) error {
	switch {
	case block != 512 && block != 4096:
		return ashlar.E("image", ashlar.Invalid, name, fmt.Errorf("invalid block size %d: must be 512 or 4096", block))
	case size == 0:
		return ashlar.E("image", ashlar.Invalid, name, errors.New("the image size must be greater than 0"))
	case size%uint64(block) != 0:
		return ashlar.E("image", ashlar.Invalid, name, fmt.Errorf("the size of %d bytes is not a multiple of the block size %d", size, block))
	case size > ashlar.ImageSizeMax:
		return ashlar.E("image", ashlar.TooBig, name, fmt.Errorf("the maximum image size is %d TiB", uint64(ashlar.ImageSizeMax)>>40))
	}
	return nil
}

// imageFree tells with an error if there is an image of that name.
func (c *Client) imageFree(ctx context.Context, n imageName) error {
	d, err := c.Document(ctx, ashlar.ImageDocument(n.pool, n.name))
	if err == nil && d.Version != 0 {
		err = ashlar.E("image", ashlar.Exist, n.String(), nil)
	}
	return err
}

func (c *Client) putImages(ctx context.Context, all ...*imageRecord) error {
	var docs []ashlar.Document
	for _, r := range all {
		d, err := r.document()
		if err != nil {
			return err
		}
		docs = append(docs, d)
	}
	return c.PutDocuments(ctx, docs...)
}

// imageVolume finds the hidden volume of a pool, and makes it if there is none.
func (c *Client) imageVolume(ctx context.Context, pool string) (*wire.VolumeReply, error) {
	v, name := new(wire.VolumeReply), ashlar.ImageVolume(pool)
	err := c.do(ctx, &wire.FindVolume{Name: name}, v)
	if errors.Is(err, ashlar.NotExist) {
		err = c.do(ctx, &wire.SetVolume{Name: name, Pool: pool, Policy: ashlar.ImagePolicy, Mode: 0o700}, v)
		if errors.Is(err, ashlar.Exist) { // a concurrent change has created it
			err = c.do(ctx, &wire.FindVolume{Name: name}, v)
		}
		if errors.Is(err, ashlar.NotExist) {
			err = ashlar.E("pool", ashlar.NotExist, pool, nil)
		}
	}
	return v, err
}

// imageFileName is what the data of an image or snapshot is called in the hidden
// volume; chunks note it, for who finds them without the masters.
func imageFileName(name, uuid string) string { return name + "." + uuid }

// makeImageFile makes the file that holds an image's data.
func (c *Client) makeImageFile(ctx context.Context, r *imageRecord) (ashlar.Inode, error) {
	v, err := c.imageVolume(ctx, r.Pool)
	if err != nil {
		return 0, err
	}
	var e wire.Entry
	m := &wire.Make{Parent: v.Root, Name: imageFileName(r.Name, r.UUID), Type: ashlar.TypeFile, Mode: 0o600, Exclusive: true}
	if err := c.do(ctx, m, &e); err != nil {
		return 0, err
	}
	if err = c.sizeImageFile(ctx, e.Attr.Inode, r.Size); err == nil {
		// Its groups are chosen now: no write has to ask for them.
		err = c.do(ctx, &wire.Grow{Inode: e.Attr.Inode, Layer: e.Object.Layer, Chunk: 1}, &e)
	}
	if err != nil {
		return 0, errors.Join(err, c.removeImageFile(ctx, v.Root, m.Name, e.Attr.Inode))
	}
	return e.Attr.Inode, nil
}

func (c *Client) sizeImageFile(ctx context.Context, ino ashlar.Inode, size uint64) error {
	return c.do(ctx, &wire.SetAttr{Inode: ino, Valid: wire.SetSize, Size: size}, &wire.Entry{})
}

// ResizeImage changes the size of an image, even while the image is in use. To make an image
// smaller you must set shrink, because the data beyond the new size is discarded.
func (c *Client) ResizeImage(ctx context.Context, name string, size uint64, shrink bool) error {
	n, err := parseWhole(name)
	if err != nil {
		return err
	}
	return c.changeImage(ctx, n, func(ctx context.Context, r *imageRecord) error {
		if err := errors.Join(r.checkNotIncoming(ctx, "resize image"), checkGeometry(name, size, r.BlockSize)); err != nil {
			return err
		}
		was := r.Size
		r.Size = size
		if size < was {
			if !shrink {
				return ashlar.E("resize image", ashlar.Invalid, n.String(), fmt.Errorf("the image has %d bytes, and shrinking it would discard all data after byte %d", was, size))
			}
			if err := c.notPublished(ctx, "shrink image", r.Path()); err != nil {
				return err
			}
			if err := c.putImages(ctx, r); err != nil {
				return err
			}
			return c.sizeImageFile(ctx, r.Inode, size)
		}
		// What an earlier change did not come to cut off must not come back.
		if err := c.sizeImageFile(ctx, r.Inode, was); err != nil {
			return err
		}
		if err := c.sizeImageFile(ctx, r.Inode, size); err != nil {
			return err
		}
		return c.putImages(ctx, r)
	})
}

// RenameImage renames an image within its pool. The image may be in use.
func (c *Client) RenameImage(ctx context.Context, from, to string) error {
	old, err := parseWhole(from)
	if err != nil {
		return err
	}
	n, err := parseWhole(to)
	if err != nil {
		return err
	}
	if n.pool != old.pool {
		return ashlar.E("rename image", ashlar.CrossVolume, from, errors.New("an image cannot be renamed into another pool; export it and import it instead"))
	}
	return c.changeImage(ctx, old, func(ctx context.Context, r *imageRecord) error {
		if err := c.imageFree(ctx, n); err != nil {
			return err
		}
		gone := ashlar.Document{Name: ashlar.ImageDocument(old.pool, old.name), Version: r.version}
		r.Name, r.version, r.Importing, r.Checkpoint = n.name, 0, "", "" // no transfer may resume in it
		d, err := r.document()
		if err != nil {
			return err
		}
		return c.putRenamed(ctx, old.pool+"/"+old.name, n.pool+"/"+n.name, gone, d)
	})
}

// DeleteImage deletes an image that is not in use. If the image has snapshots, DeleteImage fails
// with [ashlar.NotEmpty] unless snapshots is set, in which case it deletes them too. The image goes
// to the trash of its pool, unless that is off: see [Client.RestoreImage].
func (c *Client) DeleteImage(ctx context.Context, name string, snapshots bool) error {
	return c.deleteImage(ctx, name, snapshots, true)
}

// deleteImage is DeleteImage. Without trash, the deletion is permanent.
func (c *Client) deleteImage(ctx context.Context, name string, snapshots, trash bool) error {
	n, err := parseWhole(name)
	if err != nil {
		return err
	}
	return c.discardFromImage(ctx, n, func(ctx context.Context, r *imageRecord) error {
		if err := c.notServed(ctx, "delete image", n); err != nil {
			return err
		}
		if len(r.Snapshots) > 0 && !snapshots {
			return ashlar.E("delete image", ashlar.NotEmpty, n.String(), fmt.Errorf("the image has %d snapshots", len(r.Snapshots)))
		}
		l, err := c.ownImage(ctx, r.UUID, n.String(), false)
		if err != nil {
			return err
		}
		defer func() { _ = unlock(l) }() // it goes with the session otherwise
		if trash {
			if err := c.markForTrash(ctx, r); err != nil {
				return err
			}
		}
		uuids, files := []string{r.UUID}, []ashlar.Inode{r.Inode}
		for _, s := range r.Snapshots {
			uuids, files = append(uuids, s.UUID), append(files, s.Inode)
		}
		gone, err := c.unitStates(ctx, uuids...)
		if err != nil {
			return err
		}
		gone = append(gone, ashlar.Document{Name: ashlar.ImageDocument(n.pool, n.name), Version: r.version})
		if err := c.PutDocuments(ctx, gone...); err != nil {
			return err
		}
		return cmp.Or(c.removeImageFiles(ctx, n.pool, files...), c.forgetOwnersOf(ctx, uuids...))
	})
}
