package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// renamedSources finds the snapshots of a schedule whose source was renamed. They are marked with its ID.
type renamedSources struct {
	c *Client
	s admin.Schedule
}

func (r renamedSources) deleteSnapshots(ctx context.Context) error {
	if r.s.Image != "" {
		return r.deleteFromImages(ctx)
	}
	return r.deleteFromVolumes(ctx)
}

func (r renamedSources) deleteFromImages(ctx context.Context) error {
	images, err := r.c.Images(ctx, "")
	for _, image := range images {
		for _, snapshot := range image.Snapshots {
			if snapshot.Schedule != r.s.ID || image.Path() == r.s.Image {
				continue
			}
			if failure := r.c.deleteImageSnapshot(ctx, image.Path()+"@"+snapshot.Name, r.s.ID); !errors.Is(failure, ashlar.NotExist) {
				err = errors.Join(err, failure)
			}
		}
	}
	return err
}

// deleteFromVolumes checks every volume before it deletes a snapshot. It ignores volumes and snapshots
// that are deleted meanwhile.
func (r renamedSources) deleteFromVolumes(ctx context.Context) error {
	volumes, err := r.c.Admin().Volumes(ctx)
	if err != nil {
		return err
	}
	var deletions []wire.DeleteSnapshot
	for _, v := range volumes {
		if v.Name == r.s.Volume {
			continue
		}
		found, err := r.planDeletions(ctx, v.Name)
		if err != nil && !errors.Is(err, ashlar.NotExist) {
			return err
		}
		deletions = append(deletions, found...)
	}
	for _, m := range deletions {
		if err := r.c.do(ctx, &m, nil); err != nil && !errors.Is(err, ashlar.NotExist) {
			return err
		}
	}
	return nil
}

// planDeletions returns the requests that delete the schedule's snapshots of a volume. It fails if the
// schedule has clones there.
func (r renamedSources) planDeletions(ctx context.Context, volume string) (deletions []wire.DeleteSnapshot, err error) {
	v, err := r.c.Volume(ctx, volume)
	if err != nil {
		return nil, err
	}
	renamed := r.s
	renamed.Volume = volume
	trees := treeSeries{v.WithCred(ashlar.Cred{}), &renamed}
	clones, err := trees.list(ctx)
	if err != nil && !errors.Is(err, ashlar.NotOwner) { // a schedule manages no clones in a /.snapshots that users can change
		return nil, err
	}
	if len(clones) > 0 {
		return nil, ashlar.E("remove schedule", ashlar.Conflict, r.s.Name,
			fmt.Errorf("cannot delete the clone %s, because its volume was renamed; "+
				"rename the volume back to %s, or remove only the schedule", clones[0].Name, r.s.Volume))
	}
	all, err := v.WithContext(ctx).Snapshots()
	owner := volumeSeries{trees}.owner()
	for _, snapshot := range all {
		if snapshot.Owner == owner {
			deletions = append(deletions, wire.DeleteSnapshot{Volume: v.fs.Volume().ID, ID: snapshot.ID})
		}
	}
	return deletions, err
}
