package client

import (
	"context"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
)

// targetsOf returns the configuration of targets, for changes that go with those
// of images.
func (c *Client) targetsOf(ctx context.Context) (*admin.Targets, error) {
	s, err := c.Admin().TargetStore(ctx)
	if err != nil {
		return nil, err
	}
	return s.Read(ctx)
}

// notServed refuses what would take an image with its snapshots, or one of those, from
// the logical units that it is behind.
func (c *Client) notServed(ctx context.Context, op string, n imageName) error {
	if n.snapshot == "" {
		if err := c.notPublished(ctx, op, n.pool+"/"+n.name); err != nil {
			return err
		}
	}
	t, err := c.targetsOf(ctx)
	if err != nil {
		return err
	}
	for _, x := range t.List {
		for i := range x.LUNs {
			source, snapshot := admin.CutSnapshot(x.LUNs[i].Source)
			if source == n.pool+"/"+n.name && (n.snapshot == "" || n.snapshot == snapshot) {
				return ashlar.E(op, ashlar.Busy, n.String(), fmt.Errorf("the image is in use as LUN %d of %s", x.LUNs[i].Number, x.Name))
			}
		}
	}
	return nil
}

// notPublished fails with ashlar.Busy if the image POOL/NAME is published to an initiator. The image's
// lock is not enough, because it is free while the initiator fails over.
func (c *Client) notPublished(ctx context.Context, op, image string) error {
	p, err := state.FindPublication(ctx, c, image)
	if err != nil || p.Version == 0 {
		return err
	}
	return ashlar.E(op, ashlar.Busy, image, fmt.Errorf("the image is published to %s; detach it there, or see `ashlar target published remove --help`", p.Initiator))
}

// unitStates returns the documents that delete what logical units of images and
// snapshots had to remember.
func (c *Client) unitStates(ctx context.Context, uuids ...string) (gone []ashlar.Document, err error) {
	for _, u := range uuids {
		d, err := c.Document(ctx, state.UnitDocuments+u)
		if err != nil {
			return nil, err
		}
		if d.Version != 0 {
			gone = append(gone, ashlar.Document{Name: d.Name, Version: d.Version})
		}
	}
	return gone, nil
}

// SourceInfo describes the backing store of a logical unit, in the format of [admin.ParseSource].
// For a snapshot, it returns the snapshot's UUID and size.
func (c *Client) SourceInfo(ctx context.Context, s string) (*ImageInfo, error) {
	src, err := admin.ParseSource(s)
	if err != nil {
		return nil, err
	}
	if src.Path != "" {
		i, err := c.OpenImage(ctx, s, OpenImage{ReadOnly: true})
		if err != nil {
			return nil, err
		}
		info := i.Info()
		return &info, i.Close(ctx)
	}
	info, err := c.Image(ctx, s)
	if _, name := admin.CutSnapshot(s); err == nil && name != "" {
		if o := info.Snapshot(name); o != nil {
			info.UUID, info.Size = o.UUID, o.Size
		}
	}
	return info, err
}

// putRenamed writes the documents of a renamed image, in one commit with its logical units.
func (c *Client) putRenamed(ctx context.Context, from, to string, docs ...ashlar.Document) error {
	if err := c.notPublished(ctx, "rename image", from); err != nil {
		return err
	}
	s, err := c.Admin().TargetStore(ctx)
	if err != nil {
		return err
	}
	return s.RenameImage(ctx, from, to, docs...)
}
