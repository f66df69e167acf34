package sim

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	sdk "github.com/ashlarfs/ashlar/client"
	snapshotschedule "github.com/ashlarfs/ashlar/internal/schedule"
)

// Every client runs the snapshot scheduler, as two masters do while both believe that they lead. A schedule
// must keep its newest snapshots, take one for each time at most, and leave manual snapshots alone.

const (
	withSchedules = "schedules"

	scheduledName  = "scheduled" // of a volume and of an image
	manualSnapshot = "manual"
	scheduleEvery  = 4 // seconds
	scheduleKept   = 2
	// scheduleSkew is how far the cluster time, which dates a snapshot, may lag a client's clock. A leader
	// with a wrong clock gets it over the network. A node's own scheduler uses the cluster time itself.
	scheduleSkew = 500 * time.Millisecond
)

var schedules = []admin.Schedule{
	{Name: "volume", Volume: scheduledName, Path: "/", Every: scheduleEvery, Keep: scheduleKept * scheduleEvery},
	{Name: "image", Image: "default/" + scheduledName, Every: scheduleEvery, Keep: scheduleKept * scheduleEvery},
}

// withService runs a service in its own session, and repeats step until the worker is to finish.
func (w *worker) withService(name string, serve func(context.Context, *sdk.Client), step func()) {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	c, err := w.dial(ctx, name)
	if cancel(); tolerate(err) {
		return
	}
	defer disconnect(c)
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	wg.Go(func() { serve(ctx, c) })
	for !isClosed(w.stop) {
		step()
	}
}

func (r *run) makeSchedules(ctx context.Context) error {
	return r.admin.command(ctx, func(ctx context.Context, c *sdk.Client, _ *sdk.Volume) error {
		if err := c.Admin().CreateVolume(ctx, scheduledName, admin.VolumeOptions{}); err != nil {
			return err
		}
		if _, err := c.CreateImage(ctx, scheduledName, sdk.CreateImage{Size: 1 << 20}); err != nil {
			return err
		}
		for _, s := range schedules {
			if _, err := c.AddSchedule(ctx, s, false); err != nil {
				return err
			}
		}
		return c.SnapshotImage(ctx, scheduledName+"@"+manualSnapshot)
	})
}

// leadingMaster implements schedule.Master.
type leadingMaster struct{ *sdk.Client }

func (leadingMaster) Leads() bool { return true }

func (w *worker) runSchedules() {
	w.withService("schedules", func(ctx context.Context, c *sdk.Client) {
		snapshotschedule.Run(ctx, snapshotschedule.Config{
			Master: leadingMaster{c}, Now: func() time.Time { return time.Unix(0, w.clock.Wall()) }, Logger: w.c.logger(w.name),
			Run: func(ctx context.Context, name string) error {
				return w.command(ctx, func(ctx context.Context, c *sdk.Client, _ *sdk.Volume) error { return c.RunSchedule(ctx, name) })
			},
		})
	}, func() {
		w.linger(2 * scheduleEvery * time.Second)
		ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
		defer cancel()
		tolerate(w.command(ctx, w.checkSchedules))
	})
}

func (w *worker) checkSchedules(ctx context.Context, c *sdk.Client, _ *sdk.Volume) error {
	all, _, err := admin.ReadSchedules(ctx, c)
	if err != nil {
		return err
	}
	for _, s := range all {
		have, err := c.ScheduledSnapshots(ctx, s)
		if err != nil {
			return err
		}
		w.c.trace.add("schedule %s has %d snapshots", s.Name, len(have))
		if len(have) < min(s.Kept, scheduleKept) || len(have) > 0 && have[len(have)-1].Taken.Before(s.Last.Add(-scheduleSkew)) {
			w.wrong("schedule %s reported %d snapshots up to %v, and has %v", s.Name, s.Kept, s.Last, have)
		}
		if len(slices.CompactFunc(slices.Clone(have), func(a, b sdk.ScheduledSnapshot) bool { return a.Taken.Equal(b.Taken) })) < len(have) {
			w.wrong("schedule %s has two snapshots of one time: %v", s.Name, have)
		}
	}
	image, err := c.Image(ctx, scheduledName)
	if err != nil {
		return err
	}
	if image.Snapshot(manualSnapshot) == nil {
		w.wrong("a schedule has deleted a manual snapshot")
	}
	v, err := c.Volume(ctx, scheduledName)
	if err != nil {
		return err
	}
	return v.WithContext(ctx).MkdirAll(fmt.Sprint("d", w.value()), 0o755)
}
