package client

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The trash takes a file of a pool's hidden volume only if the file has wire.TrashImageXattr. Deleted
// snapshots and temporary images lack it, so their space is freed at once.

// markForTrash prepares the files of an image that is about to be deleted.
func (c *Client) markForTrash(ctx context.Context, r *imageRecord) error {
	d, err := r.document()
	if err == nil {
		err = c.do(ctx, &wire.SetXattr{Inode: r.Inode, Name: wire.TrashImageXattr, Value: d.Value}, nil)
	}
	for k := 0; k < len(r.Snapshots) && err == nil; k++ {
		err = c.do(ctx, &wire.SetXattr{Inode: r.Snapshots[k].Inode, Name: wire.TrashImageXattr, Value: []byte(r.UUID)}, nil)
	}
	if errors.Is(err, ashlar.Stale) { // an image whose file is missing can still be deleted
		return nil
	}
	return err
}

// RestoreImage restores the most recently deleted image of a name from the trash, with its snapshots.
// If to is not empty, the image gets that name in the same pool. It fails with [ashlar.Exist] if the
// name is in use.
func (c *Client) RestoreImage(ctx context.Context, name, to string) (*ImageInfo, error) {
	return c.RestoreImageByID(ctx, name, 0, to)
}

// RestoreImageByID is [Client.RestoreImage] for the deleted image with an ID. The ID 0 means the most
// recently deleted image.
func (c *Client) RestoreImageByID(ctx context.Context, name string, id uint64, to string) (*ImageInfo, error) {
	old, err := parseWhole(name)
	if err != nil {
		return nil, err
	}
	if to = cmp.Or(to, old.name); !strings.Contains(to, "/") {
		to = old.pool + "/" + to
	}
	n, err := parseWhole(to)
	if err != nil {
		return nil, err
	}
	if n.pool != old.pool {
		return nil, ashlar.E("restore image", ashlar.CrossVolume, name, errors.New("an image can be restored only in its own pool"))
	}
	var r *imageRecord
	err = c.changeImages(ctx, n.pool, func(ctx context.Context) error {
		if err := c.sweepImages(ctx, n.pool); err != nil { // the files of an interrupted restore return to the trash
			return err
		}
		if r, err = c.restoreImageFiles(ctx, old, n, id); err != nil {
			return err
		}
		r.Name = n.name
		if err := c.putImages(ctx, r); err != nil {
			return err
		}
		err := c.do(ctx, &wire.RemoveXattr{Inode: r.Inode, Name: wire.TrashImageXattr}, nil)
		for k := 0; k < len(r.Snapshots) && err == nil; k++ {
			err = c.do(ctx, &wire.RemoveXattr{Inode: r.Snapshots[k].Inode, Name: wire.TrashImageXattr}, nil)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return &r.ImageInfo, nil
}

// restoreImageFiles takes the files of an image out of the trash, and returns the image's record.
func (c *Client) restoreImageFiles(ctx context.Context, old, n imageName, id uint64) (*imageRecord, error) {
	deleted, err := c.Admin().DeletedImagesByID(ctx, old.String(), id)
	if err != nil {
		return nil, err
	}
	if err := c.imageFree(ctx, n); err != nil {
		return nil, err
	}
	r, err := decodeImage(&ashlar.Document{Name: old.String(), Value: deleted[0].Record})
	if err != nil {
		return nil, err
	}
	v, err := c.imageVolume(ctx, n.pool)
	if err != nil {
		return nil, err
	}
	entries, restored := deleted[0].Entries, map[ashlar.Inode]bool{}
	for files := slices.Sorted(maps.Keys(entries)); len(files) > 0; {
		m := &wire.RestoreTrash{TrashBatch: wire.TrashBatch{Volume: v.ID}}
		if len(files) == len(entries) {
			m.Path, m.Total = "image "+old.String(), uint64(len(files))
		}
		for _, ino := range files[:min(len(files), wire.TrashBatchMax)] {
			m.IDs = append(m.IDs, entries[ino])
		}
		var reply wire.TrashResults
		if err := c.do(ctx, m, &reply); err != nil {
			return nil, err
		}
		for _, result := range reply.Results {
			restored[files[0]], files = result == wire.TrashDone, files[1:]
		}
	}
	if !restored[r.Inode] {
		return nil, ashlar.E("restore image", ashlar.NotExist, old.String(), errors.New("the image has just been purged from the trash"))
	}
	r.Snapshots = slices.DeleteFunc(r.Snapshots, func(s ImageSnapshot) bool { return !restored[s.Inode] })
	return r, nil
}
