package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/bench/figures"
	"github.com/ashlarfs/ashlar/test/harness"
)

// The states of the cluster in which the guest's latency is measured. The flag -only takes the workloads.
const (
	idle            = "idle"
	scrubWorkload   = "scrub"        // the automatic scrub, at its default bandwidth
	manualScrub     = "manual_scrub" // `ashlar disk scrub`, at full speed
	rebuildWorkload = "rebuild"
)

const (
	rebuildTime = "rebuild_time"
	// slowdownMax is the target for the 99th percentile, as a multiple of its idle value.
	slowdownMax = 3
	// latencyTurns is the length of a latency measurement. A percentile needs more requests than a rate.
	latencyTurns = 3
	// statusPause keeps `ashlar status` from occupying a core during a wait.
	statusPause = 500 * time.Millisecond
)

// mixedLoad has equally many reads and writes. It runs until it is interrupted.
var mixedLoad = job{image: fullImage, pattern: "randrw", kib: 4, depth: 2}.lasting(time.Hour)

func latencyFigure(state, request string) string { return state + "_" + request + "_p99" }

// maintenance is one turn of one version. It has a new cluster, so every rebuild starts from the same state.
type maintenance struct {
	cluster  *ashlarCluster
	guest    guest
	window   time.Duration
	measured []figures.Figure
}

// measureMaintenance measures how scrubs and a rebuild delay a guest. No target for them involves Ceph.
func (s *session) measureMaintenance(ctx context.Context) error {
	if !s.wants(scrubWorkload) && !s.wants(rebuildWorkload) {
		return nil
	}
	s.progress("scrub and rebuild")
	sizes := map[string]int{fullImage: 2 * s.mib} // One cluster has the space of both versions.
	return s.alternate(s.versions, func(column string, _ int) ([]figures.Figure, error) {
		cluster, err := s.startAshlar(ctx, column, sizes)
		if err != nil {
			return nil, err
		}
		m := &maintenance{cluster: cluster, guest: guest{system: cluster, sizes: sizes}, window: latencyTurns * s.turn}
		steps := []func(context.Context) error{m.guest.fill, m.guest.warmCaches, m.measureIdle}
		if s.wants(scrubWorkload) {
			steps = append(steps, m.measureAutomaticScrub, m.measureManualScrub)
		}
		if s.wants(rebuildWorkload) {
			steps = append(steps, m.measureRebuild)
		}
		for _, step := range steps {
			if err := step(ctx); err != nil {
				return nil, fmt.Errorf("%w\n%s", err, cluster.Logs())
			}
		}
		return m.measured, cluster.stop()
	})
}

// measure records the guest's latency for as long as an action takes.
func (m *maintenance) measure(ctx context.Context, state string, action func(context.Context) error) error {
	r, err := m.guest.runDuring(ctx, mixedLoad, action)
	m.measured = append(m.measured,
		figures.Figure{Name: latencyFigure(state, "read"), Unit: "us", Value: r.Read.p99()},
		figures.Figure{Name: latencyFigure(state, "write"), Unit: "us", Value: r.Write.p99()})
	return err
}

func (m *maintenance) wait(ctx context.Context) error {
	harness.Elapse(ctx, m.window)
	return ctx.Err()
}

func (m *maintenance) measureIdle(ctx context.Context) error { return m.measure(ctx, idle, m.wait) }

// measureAutomaticScrub sets so short a period that the scrub never ends. The disks notice the new
// period at different times, so the measurement follows the first complete pass.
func (m *maintenance) measureAutomaticScrub(ctx context.Context) error {
	if err := m.cluster.exec(ctx, "scrub", "set", "--every", "1s"); err != nil {
		return err
	}
	err := m.cluster.awaitStatus(ctx, "the first scrub of all disks", func(s report.Status) bool {
		return !slices.ContainsFunc(s.Disks, func(d report.DiskStatus) bool { return d.LastScrub.IsZero() })
	})
	if err != nil {
		return err
	}
	if err := m.measure(ctx, scrubWorkload, m.wait); err != nil {
		return err
	}
	return m.cluster.exec(ctx, "scrub", "set", "--every", "off")
}

func (m *maintenance) measureManualScrub(ctx context.Context) error {
	return m.measure(ctx, manualScrub, func(ctx context.Context) (err error) {
		for began := time.Now(); err == nil && time.Since(began) < m.window; {
			err = m.cluster.exec(ctx, "disk", "scrub", "--wait")
		}
		return err
	})
}

// measureRebuild kills a node other than the leader, and has the other nodes recreate its replicas.
// The measurement starts after the failover, which test/bench/stall measures.
func (m *maintenance) measureRebuild(ctx context.Context) error {
	if err := m.guest.failOver(ctx); err != nil {
		return err
	}
	err := m.measure(ctx, rebuildWorkload, func(ctx context.Context) error {
		began := time.Now()
		err := m.cluster.exec(ctx, "node", "drain", m.cluster.lost.Name, "--wait")
		m.measured = append(m.measured, figures.Figure{Name: rebuildTime, Unit: "s", Value: time.Since(began).Seconds()})
		return err
	})
	if err != nil {
		return err
	}
	status, err := m.cluster.Status(ctx)
	if err == nil && !status.Redundant {
		return errors.New("cannot time the rebuild: the drain ended before all replicas were in sync")
	}
	return err
}

// reportSlowdowns prints each latency as a multiple of the idle latency in the same turn, and returns
// the missed targets. It uses the median of the rounds.
func (s *session) reportSlowdowns(w io.Writer) (missed []string) {
	for _, state := range []string{scrubWorkload, manualScrub, rebuildWorkload} {
		for _, request := range []string{"read", "write"} {
			for _, column := range s.versions {
				name := latencyFigure(state, request)
				var factors []float64
				for round, value := range s.results.Values(name, column) {
					factors = append(factors, value/s.results.Values(latencyFigure(idle, request), column)[round])
				}
				if len(factors) == 0 {
					continue
				}
				factor := figures.Median(factors)
				line := fmt.Sprintf("%s: %s has %.2f times its idle latency", name, column, factor)
				fmt.Fprintln(w, line)
				if column == self && factor > slowdownMax {
					missed = append(missed, fmt.Sprintf("%s, want %d at most", line, slowdownMax))
				}
			}
		}
	}
	return missed
}
