package main

import (
	"context"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
)

// snapshotBar is how long a snapshot of an idle volume may take.
const snapshotBar = 100 * time.Millisecond

// idleAfter is the time without changes after which a volume counts as idle. Its clients have then downgraded their leases.
const idleAfter = 3 * metacache.DowngradeEvery

// measureSnapshot times volume snapshots. The session that created the files stays open, with its leases.
func measureSnapshot(ctx context.Context, r *printer, o *options) error {
	return with(ctx, o, "snapshot", func(_ *cluster, v *client.Volume) error {
		rate, err := createFiles(v, "files", o.files)
		if err != nil {
			return err
		}
		if err := v.Sync(); err != nil {
			return err
		}
		if !clock.Sleep(ctx, clock.Real, idleAfter) {
			return ctx.Err()
		}
		took := make([]float64, o.rounds)
		for i := range took {
			if took[i], err = timeSnapshot(v); err != nil {
				return err
			}
		}
		r.title("snapshots of an idle volume with %d files, made at %.0f a second", o.files, rate)
		r.say("each snapshot, in order: %.1f ms", took)
		r.atMost("slowest volume snapshot", slices.Max(took), ms(snapshotBar), "ms")

		if _, err := createFiles(v, "more", metacache.LeasesMax); err != nil {
			return err
		}
		busy, err := timeSnapshot(v)
		if err == nil {
			r.say("a snapshot directly after a client has created %d more files: %.1f ms", metacache.LeasesMax, busy)
		}
		return err
	})
}

// timeSnapshot takes a snapshot, and returns the milliseconds that it took.
func timeSnapshot(v *client.Volume) (float64, error) {
	began := time.Now()
	_, err := v.CreateSnapshot(client.SnapshotOptions{})
	return ms(time.Since(began)), err
}
