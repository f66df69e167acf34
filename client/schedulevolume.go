package client

import (
	"context"
	"fmt"
	"path"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

// volumeSeries is the snapshots of a schedule on a volume, or on a path in it. They are volume snapshots.
// It also lists and removes the schedule's cloned trees.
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
func (t volumeSeries) take(ctx context.Context, _ time.Time, _ func() error) error {
	if err := t.usable(ctx); err != nil { // snapshots without the source must not replace those that have it
		return err
	}
	v := t.v.WithContext(ctx)
	all, err := v.Snapshots()
	if err != nil {
		return err
	}
	if len(all) >= admin.ScheduledVolumeMax {
		return ashlar.E("snapshot", ashlar.TooBig, t.s.Source(), fmt.Errorf(
			"volume %s has %d snapshots, and schedules stop at %d; delete snapshots, or shorten the retention of its schedules",
			t.s.Volume, len(all), admin.ScheduledVolumeMax))
	}
	_, err = v.CreateSnapshot(SnapshotOptions{Owner: t.owner()})
	return err
}

func (t volumeSeries) remove(ctx context.Context, s ScheduledSnapshot) error {
	if s.id == 0 {
		return t.treeSeries.remove(ctx, s)
	}
	return t.v.WithContext(ctx).DeleteSnapshot(VolumeSnapshot{ID: s.id})
}
