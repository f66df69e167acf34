package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

// deleteFromRenamed deletes the snapshots of a schedule whose source was renamed. They are marked with its ID.
func (c *Client) deleteFromRenamed(ctx context.Context, s admin.Schedule) error {
	if s.Image != "" {
		return c.deleteFromRenamedImages(ctx, s)
	}
	return c.deleteFromRenamedVolumes(ctx, s)
}

func (c *Client) deleteFromRenamedImages(ctx context.Context, s admin.Schedule) error {
	images, err := c.Images(ctx, "")
	for _, image := range images {
		for _, snapshot := range image.Snapshots {
			if snapshot.Schedule != s.ID || image.Path() == s.Image {
				continue
			}
			if failure := c.deleteImageSnapshot(ctx, image.Path()+"@"+snapshot.Name, s.ID); !errors.Is(failure, ashlar.NotExist) {
				err = errors.Join(err, failure)
			}
		}
	}
	return err
}

func (c *Client) deleteFromRenamedVolumes(ctx context.Context, s admin.Schedule) error {
	volumes, err := c.Admin().Volumes(ctx)
	if err != nil {
		return err
	}
	for _, v := range volumes {
		if v.Name == s.Volume {
			continue
		}
		// The volume may have been deleted meanwhile.
		if err := c.deleteFromVolume(ctx, s, v.Name); err != nil && !errors.Is(err, ashlar.NotExist) {
			return err
		}
	}
	return nil
}

// deleteFromVolume deletes the volume snapshots of a schedule. It fails if the schedule also has clones there.
func (c *Client) deleteFromVolume(ctx context.Context, s admin.Schedule, volume string) error {
	v, err := c.Volume(ctx, volume)
	if err != nil {
		return err
	}
	v = v.WithContext(ctx)
	all, err := v.Snapshots()
	if err != nil {
		return err
	}
	owner := volumeSeries{treeSeries{v, &s}}.owner()
	for _, snapshot := range all {
		if snapshot.Owner != owner {
			continue
		}
		if err := v.DeleteSnapshot(snapshot); err != nil && !errors.Is(err, ashlar.NotExist) {
			return err
		}
	}
	renamed := s
	renamed.Volume = volume
	left, err := c.ScheduledSnapshots(ctx, renamed)
	if errors.Is(err, ashlar.NotOwner) { // a schedule manages no clones in a /.snapshots that users can change
		return nil
	} else if err != nil || len(left) == 0 {
		return err
	}
	return ashlar.E("remove schedule", ashlar.Conflict, s.Name,
		fmt.Errorf("deleted any volume snapshots, but not the clone %s, because its volume was renamed; "+
			"rename the volume back to %s, or remove only the schedule", left[0].Name, s.Volume))
}
