package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/test/bench/figures"
)

const (
	// snapshots names the target that shows what periodic volume snapshots cost.
	snapshots = "snapshots"
	// snapshotsBar is the least share of its speed that a volume with snapshots must keep.
	snapshotsBar = 0.9
)

// snapshotTarget is a cluster whose volume gets a snapshot before the first round, and then one at each interval.
type snapshotTarget struct {
	ashlarTarget
	interval time.Duration
	cancel   context.CancelCauseFunc
	taking   context.Context // its cause is the error of a failed snapshot
	ended    chan struct{}
}

func (s *snapshotTarget) start(ctx context.Context) error {
	if err := s.ashlarTarget.start(ctx); err != nil {
		return err
	}
	if err := s.takeSnapshot(ctx); err != nil {
		return err
	}
	s.taking, s.cancel = context.WithCancelCause(ctx)
	s.ended = make(chan struct{})
	go func() {
		defer close(s.ended)
		for tick := time.Tick(s.interval); s.taking.Err() == nil; {
			select {
			case <-s.taking.Done():
			case <-tick:
				if err := s.takeSnapshot(s.taking); err != nil {
					s.cancel(err)
				}
			}
		}
	}()
	return nil
}

func (s *snapshotTarget) takeSnapshot(ctx context.Context) error {
	c, err := client.Dial(ctx, s.up.ClientFile())
	if err != nil {
		return err
	}
	v, err := c.Volume(ctx, volume)
	began := time.Now()
	if err == nil {
		_, err = v.WithContext(ctx).CreateSnapshot(client.SnapshotOptions{})
	}
	if err == nil {
		fmt.Fprintf(os.Stderr, "bench: a snapshot took %.0f ms\n", time.Since(began).Seconds()*1000)
	}
	return errors.Join(err, c.Close(ctx))
}

// remount also ends the benchmark if a snapshot has failed.
func (s *snapshotTarget) remount(ctx context.Context) error {
	if err := context.Cause(s.taking); err != nil {
		return fmt.Errorf("take a snapshot: %w", err)
	}
	return s.ashlarTarget.remount(ctx)
}

func (s *snapshotTarget) stop() {
	if s.cancel != nil {
		s.cancel(nil)
		<-s.ended
	}
	s.ashlarTarget.stop()
}

// costOfSnapshots prints the share of its speed that the volume keeps with snapshots, and returns the
// target if it was missed. Single figures vary too much between rounds to be judged.
func (s *session) costOfSnapshots() (missed []string) {
	var logs []float64
	for _, figure := range slices.Sorted(maps.Keys(s.origin)) {
		if ratio, ok := s.results.Ratio(figure, snapshots, self); ok && ratio > 0 {
			logs = append(logs, math.Log(ratio))
		}
	}
	if len(logs) == 0 {
		return nil
	}
	sum := 0.0
	for _, l := range logs {
		sum += l
	}
	mean := math.Exp(sum / float64(len(logs)))
	fmt.Printf("With a snapshot every %v, the volume keeps %.2f of its speed (geometric mean of %d figures; median %.2f).\n\n",
		s.snapshotEvery, mean, len(logs), math.Exp(figures.Median(logs)))
	if mean < snapshotsBar {
		return []string{fmt.Sprintf("%s/%s: %.2f, want at least %.2f", snapshots, self, mean, snapshotsBar)}
	}
	return nil
}
