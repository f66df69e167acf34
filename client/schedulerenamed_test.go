package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func (x *scheduling) renameVolume(from, to string) {
	x.t.Helper()
	ok(x.t, x.c.do(x.t.Context(), &wire.SetVolume{Name: from, Update: true, Rename: to, Policy: ashlar.DefaultPolicy}, &wire.VolumeReply{}))
}

func TestAScheduleWithClonesInARenamedVolumeIsRefusedBeforeAnyDeletion(t *testing.T) {
	withSchedule(t, hourlyTree, func(t *testing.T, x *scheduling) {
		x.storeClone()
		x.runAfter(time.Hour)
		x.renameVolume("main", "renamed")
		want(t, "removing the schedule", x.c.RemoveSchedule(t.Context(), "hourly", true), ashlar.Conflict)
		x.renameVolume("renamed", "main")
		x.has("00:00 01:00")

		x.runAfter(time.Hour + time.Minute) // the clone expires
		_, err := x.v.CreateSnapshot(SnapshotOptions{Name: "mine"})
		ok(t, err)
		x.hasVolumeSnapshots(3)
		x.renameVolume("main", "renamed")
		ok(t, x.c.RemoveSchedule(t.Context(), "hourly", true))
		x.hasVolumeSnapshots(1)
	})
}

func TestRemovingAScheduleKeepsASnapshotThatTakesAListedName(t *testing.T) {
	withSchedule(t, hourlyImage, func(t *testing.T, x *scheduling) {
		const name = "renamed@hourly-20000101T000000Z"
		ctx := t.Context()
		x.runAfter(0, time.Hour)
		ok(t, x.c.RenameImage(ctx, "disk", "renamed"))
		other, _ := x.another()
		// The removal lists the snapshots, and then waits for the lock that this change holds.
		removed := make(chan error)
		n, err := parseSnapshot(name)
		ok(t, err)
		ok(t, other.discardFromImage(ctx, n, func(ctx context.Context, r *imageRecord) error {
			go func() { removed <- x.c.RemoveSchedule(t.Context(), "hourly", true) }()
			synctest.Wait()
			r.Snapshots[0].Schedule = ""
			d, err := r.document()
			ok(t, err)
			return other.PutDocuments(ctx, d)
		}))
		ok(t, <-removed)
		info, err := x.c.Image(ctx, "renamed")
		if ok(t, err); len(info.Snapshots) != 1 || info.Snapshots[0].Name != n.snapshot {
			t.Errorf("the image has the snapshots %v, want only %s", info.Snapshots, name)
		}
	})
}
