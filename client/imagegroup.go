package client

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ImageGroupMax is the maximum number of images in a call of [Client.SnapshotImages].
const ImageGroupMax = 64

// SnapshotImages takes snapshots of several images at one instant, such as the disks of a virtual
// machine. Each name is "[POOL/]NAME@SNAPSHOT". The images may be in use, and in different pools.
//
// If a snapshot contains a write, the snapshots contain every write to any of the images that was
// acknowledged before that write began. The call creates all snapshots or none.
func (c *Client) SnapshotImages(ctx context.Context, names ...string) error {
	const op = "snapshot images"
	if len(names) == 1 {
		return c.SnapshotImage(ctx, names[0])
	}
	if len(names) == 0 || len(names) > ImageGroupMax {
		return ashlar.E(op, ashlar.Invalid, "", fmt.Errorf("%d images were named, but the number must be between 1 and %d", len(names), ImageGroupMax))
	}
	var group []imageName
	var pools []string
	for _, name := range names {
		n, err := parseSnapshot(name)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(group, func(x imageName) bool { return x.pool == n.pool && x.name == n.name }) {
			return ashlar.E(op, ashlar.Invalid, name, errors.New("the image is named twice"))
		}
		group, pools = append(group, n), append(pools, n.pool)
	}
	slices.Sort(pools)
	return c.changePools(ctx, slices.Compact(pools), func(ctx context.Context) error { return c.snapshotGroup(ctx, group) })
}

// changePools is changeImages for several pools. They must be sorted, so that two callers cannot deadlock.
func (c *Client) changePools(ctx context.Context, pools []string, f func(context.Context) error) error {
	if len(pools) == 0 {
		return f(ctx)
	}
	return c.changeImages(ctx, pools[0], func(ctx context.Context) error {
		return c.changePools(ctx, pools[1:], f)
	})
}

// snapshotGroup clones the files of the images, and then describes all snapshots in one commit. Until
// then the clones belong to no image, so sweepImages removes them after a crash.
func (c *Client) snapshotGroup(ctx context.Context, group []imageName) error {
	var records []*imageRecord
	var clones wire.CloneTogether
	created := c.now()
	for _, n := range group {
		r, err := c.imageRecord(ctx, n)
		if err != nil {
			return err
		}
		if err := r.takesSnapshot("snapshot image", n.snapshot); err != nil {
			return err
		}
		v, err := c.imageVolume(ctx, n.pool)
		if err != nil {
			return err
		}
		s := ImageSnapshot{Name: n.snapshot, UUID: newUUID(n.pool), Size: r.Size, Created: created}
		r.Snapshots, records = append(r.Snapshots, s), append(records, r)
		clones.List = append(clones.List, wire.Clone{Source: r.Inode, Parent: v.Root, Name: imageFileName(n.name+"@"+n.snapshot, s.UUID)})
	}
	if err := c.do(ctx, &clones, nil); err != nil {
		return err
	}
	for i, r := range records {
		var e wire.Entry
		if err := c.do(ctx, &wire.Lookup{Parent: clones.List[i].Parent, Name: clones.List[i].Name}, &e); err != nil {
			return err
		}
		r.Snapshots[len(r.Snapshots)-1].Inode = e.Attr.Inode
	}
	return c.putImages(ctx, records...)
}
