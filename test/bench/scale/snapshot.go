package main

import (
	"context"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/client"
)

// snapshotBar is how long a snapshot of an idle volume may take.
const snapshotBar = 100 * time.Millisecond

// measureSnapshot times volume snapshots. The session that created the files stays open, with its leases.
func measureSnapshot(ctx context.Context, r *report, o *options) error {
	return with(ctx, o, "snapshot", func(_ *cluster, v *client.Volume) error {
		rate, err := createFiles(v, "files", o.files)
		if err != nil {
			return err
		}
		if err := v.Sync(); err != nil {
			return err
		}
		var took []float64
		for range o.rounds {
			began := time.Now()
			if _, err := v.CreateSnapshot(client.SnapshotOptions{}); err != nil {
				return err
			}
			took = append(took, ms(time.Since(began)))
		}
		r.title("snapshots of an idle volume with %d files, made at %.0f a second", o.files, rate)
		r.say("each snapshot, in order: %.1f ms", took)
		r.atMost("slowest volume snapshot", slices.Max(took), ms(snapshotBar), "ms")
		return nil
	})
}
