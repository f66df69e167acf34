package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ImageSnapshotsMax is the maximum number of snapshots of an image.
const ImageSnapshotsMax = 250

// parseSnapshot is parseImage for a snapshot.
func parseSnapshot(s string) (imageName, error) {
	n, err := parseImage(s)
	if err == nil && n.snapshot == "" {
		err = ashlar.E("image", ashlar.Invalid, s, errors.New("expected a snapshot name in the form [POOL/]NAME@SNAPSHOT"))
	}
	return n, err
}

// cloneImageFile makes a file of the hidden volume with the data that another has
// at one moment until this returns; nothing is copied.
func (c *Client) cloneImageFile(ctx context.Context, pool string, from ashlar.Inode, name string) (*ashlar.Attr, error) {
	v, err := c.imageVolume(ctx, pool)
	if err != nil {
		return nil, err
	}
	var e wire.Entry
	if err := c.do(ctx, &wire.Clone{Source: from, Parent: v.Root, Name: name}, &e); errors.Is(err, ashlar.TooManyLinks) {
		return nil, cmderr.Hintf(err, "deleted clones count while they are in the trash: see `ashlar trash list --images`, and remove those that you no longer need with `ashlar trash empty --image`")
	} else if err != nil {
		return nil, err
	}
	return &e.Attr, nil
}

// SnapshotImage creates a point-in-time snapshot of an image. The name is "[POOL/]NAME@SNAPSHOT".
// The image may be in use. The snapshot contains every write that was acknowledged before the call,
// and no write that was started after the call returned.
func (c *Client) SnapshotImage(ctx context.Context, name string) error {
	return c.snapshotImage(ctx, name, "", func() error { return nil })
}

// snapshotImage is SnapshotImage for a schedule, unless wanted fails when the turn has come.
func (c *Client) snapshotImage(ctx context.Context, name, schedule string, wanted func() error) error {
	n, err := parseSnapshot(name)
	if err != nil {
		return err
	}
	return c.changeImage(ctx, n, func(ctx context.Context, r *imageRecord) error {
		if err := cmp.Or(wanted(), r.takesSnapshot("snapshot image", n.snapshot)); err != nil {
			return err
		}
		s := ImageSnapshot{Name: n.snapshot, UUID: newUUID(n.pool), Size: r.Size, Created: c.now(), Schedule: schedule}
		a, err := c.cloneImageFile(ctx, n.pool, r.Inode, imageFileName(n.name+"@"+n.snapshot, s.UUID))
		if err != nil {
			return err
		}
		s.Inode = a.Inode
		r.Snapshots = append(r.Snapshots, s)
		return c.putImages(ctx, r)
	})
}

// takesSnapshot refuses another snapshot if there is one of that name, or too many.
func (r *imageRecord) takesSnapshot(op, name string) error {
	switch {
	case r.Snapshot(name) != nil:
		return ashlar.E(op, ashlar.Exist, r.Path()+"@"+name, errors.New("delete the existing snapshot first, or use another name"))
	case len(r.Snapshots) >= ImageSnapshotsMax:
		return ashlar.E(op, ashlar.TooBig, r.Path(), fmt.Errorf("the image has reached the limit of %d snapshots; delete a snapshot first", len(r.Snapshots)))
	}
	return nil
}

// DeleteImageSnapshot deletes a snapshot. It fails if the snapshot backs an iSCSI logical unit.
// Clones of the snapshot are not affected.
func (c *Client) DeleteImageSnapshot(ctx context.Context, name string) error {
	return c.deleteImageSnapshot(ctx, name, "")
}

// deleteImageSnapshot sees only the snapshots of a schedule, if one is named.
func (c *Client) deleteImageSnapshot(ctx context.Context, name, schedule string) error {
	n, err := parseSnapshot(name)
	if err != nil {
		return err
	}
	return c.discardFromImage(ctx, n, func(ctx context.Context, r *imageRecord) error {
		i := slices.IndexFunc(r.Snapshots, func(s ImageSnapshot) bool { return s.Name == n.snapshot })
		if i < 0 || schedule != "" && r.Snapshots[i].Schedule != schedule {
			return ashlar.E("delete snapshot", ashlar.NotExist, n.String(), nil)
		}
		if err := c.notServed(ctx, "delete snapshot", n); err != nil {
			return err
		}
		s := r.Snapshots[i]
		gone, err := c.unitStates(ctx, s.UUID)
		if err != nil {
			return err
		}
		r.Snapshots = slices.Delete(r.Snapshots, i, i+1)
		d, err := r.document()
		if err != nil {
			return err
		}
		if err := c.PutDocuments(ctx, append(gone, d)...); err != nil {
			return err
		}
		return cmp.Or(c.removeImageFiles(ctx, n.pool, s.Inode), c.forgetOwnersOf(ctx, s.UUID))
	})
}

// RollbackImage reverts an image to the snapshot "[POOL/]NAME@SNAPSHOT". All snapshots are kept.
// The image must not be in use. The replaced contents go to the trash of the pool, unless that is off, as
// the deleted image [BeforeRollback].
func (c *Client) RollbackImage(ctx context.Context, name string) error {
	n, err := parseSnapshot(name)
	if err != nil {
		return err
	}
	return c.discardFromImage(ctx, n, func(ctx context.Context, r *imageRecord) error {
		s := r.Snapshot(n.snapshot)
		if s == nil {
			return ashlar.E("roll back image", ashlar.NotExist, n.String(), nil)
		}
		if err := r.checkNotIncoming(ctx, "roll back image"); err != nil {
			return err
		}
		if err := c.notPublished(ctx, "roll back image", r.Path()); err != nil {
			return err
		}
		l, err := c.ownIdleImage(ctx, r)
		if err != nil {
			return err
		}
		defer func() { _ = unlock(l) }() // it goes with the session otherwise
		if err := c.outlastReaders(ctx, r.UUID); err != nil {
			return err
		}
		// Chunks record the file's name. The image's UUID in it tells a metadata restore about the rollback.
		a, err := c.cloneImageFile(ctx, n.pool, s.Inode, imageFileName(n.name, r.UUID+"+"+newUUID(n.pool)))
		if errors.Is(err, ashlar.TooManyLinks) {
			return cmderr.Hintf(err, "earlier rollbacks count as clones: run `ashlar trash empty --image %s/%s --force`", n.pool, BeforeRollback(n.name))
		} else if err != nil {
			return err
		}
		replaced := r.Inode
		kept := &imageRecord{ImageInfo: ImageInfo{
			Pool: n.pool, Name: BeforeRollback(n.name), UUID: newUUID(n.pool), Size: r.Size, BlockSize: r.BlockSize, Created: c.now(), Inode: replaced,
		}}
		if err := c.markForTrash(ctx, kept); err != nil {
			return err
		}
		r.Inode, r.Size = a.Inode, s.Size
		if err := c.putImages(ctx, r); err != nil {
			return err
		}
		return c.removeImageFiles(ctx, n.pool, replaced)
	})
}

// BeforeRollback returns the name under which the trash keeps the contents that a rollback has replaced.
// The name of the image must not include its pool.
func BeforeRollback(image string) string {
	const suffix = ".before-rollback"
	return image[:min(len(image), imageWordMax-len(suffix))] + suffix
}

// CloneImage creates a writable copy-on-write clone of a snapshot, or of the current state of an
// image. The clone must be in the same pool as its source. The two share all data that neither has
// modified.
func (c *Client) CloneImage(ctx context.Context, from, to string) (*ImageInfo, error) {
	return c.cloneImage(ctx, from, to, "")
}

// cloneImage is CloneImage of one that changes are to be made to (imageRecord).
func (c *Client) cloneImage(ctx context.Context, from, to, importing string) (*ImageInfo, error) {
	src, err := parseImage(from)
	if err != nil {
		return nil, err
	}
	n, err := parseWhole(to)
	if err != nil {
		return nil, err
	}
	if n.pool != src.pool {
		return nil, ashlar.E("clone image", ashlar.CrossVolume, to, fmt.Errorf("a clone must be in the same pool as its parent, %s; to copy the image to another pool, export it and import it", src.pool))
	}
	var r *imageRecord
	err = c.changeClone(ctx, src, n, c.withRecord(src, func(ctx context.Context, parent *imageRecord) error {
		if err := c.imageFree(ctx, n); err != nil {
			return err
		}
		r = &imageRecord{ImageInfo: ImageInfo{
			Pool: n.pool, Name: n.name, UUID: newUUID(n.pool), Size: parent.Size, BlockSize: parent.BlockSize,
			Created: time.Now().UTC(), Parent: src.String(), ParentUUID: parent.UUID,
		}, Importing: importing}
		ino := parent.Inode
		if src.snapshot != "" {
			s := parent.Snapshot(src.snapshot)
			if s == nil {
				return ashlar.E("clone image", ashlar.NotExist, src.String(), nil)
			}
			ino, r.Size, r.ParentUUID = s.Inode, s.Size, s.UUID
		}
		a, err := c.cloneImageFile(ctx, n.pool, ino, imageFileName(n.name, r.UUID))
		if err != nil {
			return err
		}
		r.Inode = a.Inode
		return c.putImages(ctx, r)
	}))
	if err != nil {
		return nil, err
	}
	return &r.ImageInfo, nil
}

// FlattenImage copies all data that a clone shares with its parent into the clone. The clone must
// not be in use. An interrupted call leaves the clone intact.
//
// If progress is not nil, it is called with the current position in the image, in bytes.
func (c *Client) FlattenImage(ctx context.Context, name string, progress func(done uint64)) error {
	n, err := parseWhole(name)
	if err != nil {
		return err
	}
	img, err := c.OpenImage(ctx, name, OpenImage{})
	if err != nil {
		return err
	}
	err = img.durably(ctx, func() error { return img.rewrite(ctx, progress) })
	if err = errors.Join(err, img.Close(context.WithoutCancel(ctx))); err != nil {
		return err
	}
	return c.changeImage(ctx, n, func(ctx context.Context, r *imageRecord) error {
		if r.UUID != img.Info().UUID || r.Parent == "" {
			return nil
		}
		r.Parent, r.ParentUUID = "", ""
		return c.putImages(ctx, r)
	})
}

// rewrite writes every piece of data over itself: it is in the image's own layer
// then.
func (i *Image) rewrite(ctx context.Context, progress func(uint64)) error {
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(transferParallel)
	for at := uint64(0); at < i.Size() && gctx.Err() == nil; at += transferLook {
		runs, err := i.Data(gctx, at, min(transferLook, i.Size()-at))
		if err != nil {
			return errors.Join(err, g.Wait())
		}
		for _, r := range runs {
			for off := r[0]; off < r[1]; off += transferPiece {
				g.Go(func() error {
					p := make([]byte, min(transferPiece, r[1]-off))
					if err := i.ReadAt(gctx, p, off); err != nil {
						return err
					}
					return i.WriteAt(gctx, p, off, false)
				})
			}
			if progress != nil {
				progress(r[1])
			}
		}
	}
	return cmp.Or(g.Wait(), ctx.Err()) // a cancellation ends the loop early
}
