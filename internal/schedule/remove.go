package schedule

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// Remove is [client.Client.RemoveSchedule], but it also deletes the snapshots of a source that was renamed.
// They are marked with the schedule's ID. It removes the schedule last, so a failed call can be repeated.
func Remove(ctx context.Context, c *client.Client, name string, snapshots bool) error {
	if snapshots {
		s, err := admin.ReadSchedule(ctx, c, name)
		if err != nil {
			return err
		}
		deleteRenamed := deleteFromRenamedVolumes
		if s.Image != "" {
			deleteRenamed = deleteFromRenamedImages
		}
		if err := deleteRenamed(ctx, c, s); err != nil {
			return err
		}
	}
	return c.RemoveSchedule(ctx, name, snapshots)
}

func deleteFromRenamedImages(ctx context.Context, c *client.Client, s admin.Schedule) error {
	images, err := c.Images(ctx, "")
	for _, image := range images {
		for _, snapshot := range image.Snapshots {
			if snapshot.Schedule == s.ID && image.Path() != s.Image {
				err = errors.Join(err, c.DeleteImageSnapshot(ctx, image.Path()+"@"+snapshot.Name))
			}
		}
	}
	return err
}

func deleteFromRenamedVolumes(ctx context.Context, c *client.Client, s admin.Schedule) error {
	volumes, err := c.Admin().Volumes(ctx)
	if err != nil {
		return err
	}
	for _, v := range volumes {
		if v.Name == s.Volume {
			continue
		}
		// The volume may have been deleted meanwhile.
		if err := deleteFromVolume(ctx, c, s, v.Name); err != nil && !errors.Is(err, ashlar.NotExist) {
			return err
		}
	}
	return nil
}

// deleteFromVolume deletes the volume snapshots of a schedule. It fails if the schedule also has clones there.
func deleteFromVolume(ctx context.Context, c *client.Client, s admin.Schedule, volume string) error {
	v, err := c.Volume(ctx, volume)
	if err != nil {
		return err
	}
	v = v.WithContext(ctx)
	all, err := v.Snapshots()
	if err != nil {
		return err
	}
	for _, snapshot := range all {
		if snapshot.Owner != "schedule/"+s.ID {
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
	return cmderr.Hintf(ashlar.E("remove schedule", ashlar.Conflict, s.Name, fmt.Errorf("cannot delete the clone %s because its volume was renamed", left[0].Name)),
		"rename the volume back to %s with --inherit, or omit --delete-snapshots to keep the clones", s.Volume)
}
