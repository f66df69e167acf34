package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// scheduledVolumeMax is the number of snapshots of a volume at which schedules take no more. The rest
// are left for administrators, backups and rollbacks.
const scheduledVolumeMax = wire.SnapshotsMax - 100

// volumeSeries is the snapshots of a schedule on a volume, or on a path in it. They are volume snapshots.
// It includes the cloned trees that the schedule made before 0.10.0, and makes such a tree whenever it
// cannot take a volume snapshot.
type volumeSeries struct{ treeSeries }

func (t volumeSeries) owner() string { return "schedule/" + t.s.ID }

func (t volumeSeries) list(ctx context.Context) ([]ScheduledSnapshot, error) {
	have, err := t.treeSeries.list(ctx)
	if err != nil {
		return nil, err
	}
	all, err := t.v.WithContext(ctx).Snapshots()
	for _, s := range all {
		if s.Owner == t.owner() {
			name := t.s.Volume + ":" + path.Join("/", SnapshotsDir, s.Directory, t.s.Path)
			have = append(have, ScheduledSnapshot{Name: name, Taken: s.Created, id: s.ID})
		}
	}
	return have, err
}

// take asks for the snapshot in the session that holds the schedule's lock, so the masters refuse it
// once another process has taken the schedule over.
func (t volumeSeries) take(ctx context.Context, now time.Time, held func() error) error {
	if err := t.usable(ctx); err != nil { // snapshots without the source must not replace those that have it
		return err
	}
	v := t.v.WithContext(ctx)
	all, err := v.Snapshots()
	if err != nil {
		return err
	}
	if len(all) >= scheduledVolumeMax {
		err = fmt.Errorf("volume %s has %d snapshots, and schedules stop at %d; delete snapshots, or shorten the retention of its schedules",
			t.s.Volume, len(all), scheduledVolumeMax)
	} else if _, err = v.CreateSnapshot(SnapshotOptions{Owner: t.owner()}); !errors.Is(err, ashlar.Unsupported) {
		return err
	}
	return cmp.Or(t.treeSeries.take(ctx, now, held), error(clonedInstead{err}))
}

// clonedInstead is the result of a take that has made a cloned tree, because it could not take a volume snapshot.
type clonedInstead struct{ cause error }

// clonedText begins the text of a clonedInstead.
const clonedText = "its newest snapshot is only a clone, which is not write-protected: "

func (c clonedInstead) Error() string { return clonedText + c.cause.Error() }

func (t volumeSeries) remove(ctx context.Context, s ScheduledSnapshot) error {
	if s.id == 0 {
		return t.treeSeries.remove(ctx, s)
	}
	return t.v.WithContext(ctx).DeleteSnapshot(VolumeSnapshot{ID: s.id})
}
