package admin

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// DeletedImage describes an image in the trash. client.Client.RestoreImage restores it.
type DeletedImage struct {
	ID        uint64    `json:"id"`        // tells deleted images of one name apart
	Pool      string    `json:"pool"`      // pool that stores the data
	Name      string    `json:"name"`      // name at the time of deletion
	UUID      string    `json:"uuid"`      // identifies the image
	Size      uint64    `json:"size"`      // in bytes
	Snapshots int       `json:"snapshots"` // snapshots that are in the trash with it
	Deleted   time.Time `json:"deleted"`   // time of deletion
	// Damaged is set if part of the image was in a placement group that was given up as lost.
	Damaged bool `json:"damaged,omitempty"`
	// Entries are the trash entries of the image and of its snapshots in the pool's image volume, by inode.
	Entries map[ashlar.Inode]uint64 `json:"-"`
	// Record is the document that described the image.
	Record []byte `json:"-"`

	volume ashlar.VolumeID
}

// Path returns "POOL/NAME".
func (i *DeletedImage) Path() string { return i.Pool + "/" + i.Name }

// SetImageTrashRetention sets how long a pool keeps deleted images. 0 turns its trash off.
func (c *Conn) SetImageTrashRetention(ctx context.Context, pool string, retention time.Duration) error {
	if err := c.ensureImageVolume(ctx, pool); err != nil {
		return err
	}
	return c.SetTrashRetention(ctx, ashlar.ImageVolume(pool), retention)
}

// ensureImageVolume creates the hidden volume of a pool, unless it exists.
func (c *Conn) ensureImageVolume(ctx context.Context, pool string) error {
	m := &wire.SetVolume{Name: ashlar.ImageVolume(pool), Pool: pool, Policy: ashlar.ImagePolicy, Mode: 0o700}
	err := c.trashDo(ctx, &wire.FindVolume{Name: m.Name}, &wire.VolumeReply{})
	if errors.Is(err, ashlar.NotExist) { // the pool has had no image yet
		err = c.wire().Do(ctx, m, &wire.VolumeReply{})
	}
	if err != nil && !errors.Is(err, ashlar.Exist) {
		return err
	}
	return nil
}

// DeletedImages lists the images in the trash of all pools, the most recently deleted first.
func (c *Conn) DeletedImages(ctx context.Context) ([]DeletedImage, error) {
	st, err := c.Summary(ctx)
	if err != nil {
		return nil, err
	}
	list := []DeletedImage{}
	for _, pool := range st.Images {
		if pool.Trash.Entries == 0 {
			continue
		}
		volume := ashlar.VolumeID(pool.Volume)
		var images []DeletedImage
		snapshots := map[string][]*wire.Removal{} // by the UUID of their image
		for e, err := range c.trashEntries(ctx, volume, TrashFilter{}) {
			if err != nil {
				return nil, err
			}
			var doc struct {
				Name, UUID string
				Size       uint64
				Inode      ashlar.Inode
			}
			if json.Unmarshal(e.Image, &doc) != nil || doc.Inode != e.Inode {
				snapshots[string(e.Image)] = append(snapshots[string(e.Image)], e)
				continue
			}
			images = append(images, DeletedImage{
				ID: e.ID, Pool: pool.Pool, Name: doc.Name, UUID: doc.UUID, Size: doc.Size, Deleted: time.Unix(0, e.Deleted).UTC(), Damaged: e.Damaged,
				Entries: map[ashlar.Inode]uint64{e.Inode: e.ID}, Record: e.Image, volume: volume,
			})
		}
		for _, i := range images {
			for _, e := range snapshots[i.UUID] {
				i.Entries[e.Inode] = e.ID
				i.Snapshots++
			}
			list = append(list, i)
		}
	}
	slices.SortStableFunc(list, func(a, b DeletedImage) int { return b.Deleted.Compare(a.Deleted) })
	return list, nil
}

// DeletedImagesNamed returns the images in the trash that were named [POOL/]NAME, the most recently
// deleted first. It fails with [ashlar.NotExist] if there is none.
func (c *Conn) DeletedImagesNamed(ctx context.Context, name string) ([]DeletedImage, error) {
	return c.DeletedImagesByID(ctx, name, 0)
}

// DeletedImagesByID is [Conn.DeletedImagesNamed] for the image with an ID. The ID 0 matches all images of the name.
func (c *Conn) DeletedImagesByID(ctx context.Context, name string, id uint64) ([]DeletedImage, error) {
	if !strings.Contains(name, "/") {
		name = state.DefaultPool + "/" + name
	}
	list, err := c.DeletedImages(ctx)
	if list = slices.DeleteFunc(list, func(i DeletedImage) bool { return i.Path() != name || id != 0 && i.ID != id }); err == nil && len(list) == 0 {
		err = ashlar.E("image", ashlar.NotExist, name, notInTrash("image", id))
		err = cmderr.Hintf(err, "`ashlar trash list --images` lists the deleted images")
	}
	return list, err
}

// EraseDeletedImage permanently deletes all images in the trash that were named [POOL/]NAME.
func (c *Conn) EraseDeletedImage(ctx context.Context, name string) error {
	return c.EraseDeletedImageByID(ctx, name, 0)
}

// EraseDeletedImageByID is [Conn.EraseDeletedImage] for the image with an ID. The ID 0 matches all images of the name.
func (c *Conn) EraseDeletedImageByID(ctx context.Context, name string, id uint64) error {
	list, err := c.DeletedImagesByID(ctx, name, id)
	if err != nil {
		return err
	}
	job := &trashJob{volume: list[0].volume, subject: "image " + list[0].Path()}
	for _, i := range list {
		for _, entry := range i.Entries {
			job.entries = append(job.entries, &wire.Removal{TrashEntry: wire.TrashEntry{ID: entry}})
		}
	}
	_, err = c.emptyTrash(ctx, job, nil)
	return err
}
