package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/ashlarfs/ashlar/test/bench/figures"
)

// This file has the mode -tier. Both systems use the code 2+1, because each of the three servers has one device.

const (
	// replicated is the column of an Ashlar cluster without a tier.
	replicated = "replicated"
	// overwrittenImage takes all writes, so that fullImage stays encoded for the reads.
	overwrittenImage = "overwritten"
	// sustainedTurns is the length of a turn of sustained writes.
	sustainedTurns = 10
	// firstWritesPerMiB changes an eighth of the blocks.
	firstWritesPerMiB = 32
)

var toReplicated = figures.Pair{Subject: self, Other: replicated}

// tierWorkload is a workload with a second target, as a multiple of the replicated rate. A target of 0 is none.
type tierWorkload struct {
	workload
	ofReplicated float64
}

// tierWorkloads run in this order. The loss of a server comes last, because it stays.
var tierWorkloads = []tierWorkload{
	{workload{name: "read_1m_encoded", target: 1, job: largeReads, beforeAll: (*guest).warmCaches}, 0.7},
	{workload{name: "read_1m_encoded_uncached", target: 1, job: largeReads, perMiB: 1, beforeTurn: (*guest).dropCaches}, 0.7},
	{workload{name: "write_4k_1_first", jobOf: firstOverwrites(0, 1)}, 0.4},
	{workload{name: "write_4k_32_first", jobOf: firstOverwrites(1, 32)}, 0.4},
	{workload{name: "write_4k_32_sustained", target: 2.5, jobOf: sustainedWrites}, 0},
	{workload{name: "read_1m_node_down", target: 1, job: largeReads, beforeAll: (*guest).failOver}, 0},
	{workload{name: "read_1m_node_down_uncached", target: 1, job: largeReads, perMiB: 1, beforeAll: (*guest).failOver, beforeTurn: (*guest).dropCaches}, 0},
}

// firstOverwrites returns jobs that write no block twice. Each round has its own part of one half of the image.
func firstOverwrites(half, depth int) func(*options, int) job {
	return func(o *options, round int) job {
		mib := o.mib / (2 * o.reps)
		j := smallWrites.on(overwrittenImage).with("--offset=%dm", (half*o.reps+round)*mib).with("--size=%dm", mib)
		j.depth = depth
		return j.times(firstWritesPerMiB * mib)
	}
}

// sustainedWrites starts on encoded data, and each round continues where the last one has ended.
func sustainedWrites(o *options, _ int) job {
	return smallWrites.on(overwrittenImage).lasting(sustainedTurns * o.turn)
}

// tierAfter is the tier's idle time. It is longer than the other systems' turns, so the image counts as
// busy throughout, and no encoding takes CPU time from those systems.
func (o *options) tierAfter() time.Duration { return time.Minute + 4*sustainedTurns*o.turn }

// runTier measures a pool with a cold tier, a pool without one, and an erasure-coded Ceph pool.
func (s *session) runTier(ctx context.Context) error {
	columns, pairs := s.withCeph([]string{self, replicated}, []figures.Pair{toReplicated})
	// A disk that is 70 % full would encode regardless of age.
	if err := s.prepareDisks(ctx, ashlarSpareMiB+3*s.mib); err != nil {
		return err
	}
	err := s.measureTier(ctx, columns)
	if s.results.Empty() {
		return err
	}
	s.results.Print(os.Stdout, columns, pairs) // After an error, the table has the finished rows.
	fmt.Printf("\nEach system stores %d MiB of data.\n", 2*s.mib)
	var bars []figures.Bar
	for _, w := range tierWorkloads {
		bars = append(bars, figures.Bar{Figure: w.name, Pair: toCeph, Least: w.target}, figures.Bar{Figure: w.name, Pair: toReplicated, Least: w.ofReplicated})
	}
	return errors.Join(err, figures.Verdict(os.Stdout, s.results.Missed(bars), s.bars))
}

func (s *session) measureTier(ctx context.Context, columns []string) (err error) {
	guests := map[string]*guest{}
	for _, column := range columns {
		if guests[column], err = s.startTiered(ctx, column); err != nil {
			return fmt.Errorf("cannot start %s: %w", column, err)
		}
	}
	if err := s.measureSpace(ctx, "space_encoded", guests); err != nil {
		return err
	}
	for _, w := range tierWorkloads {
		if !s.wants(w.name) {
			continue
		}
		s.progress(w.name)
		err = s.measureWorkload(ctx, w.workload, columns, guests)
		if err == nil && w.jobOf != nil {
			err = s.measureSpace(ctx, "space_after_"+w.name, guests)
		}
		if err != nil {
			return fmt.Errorf("cannot measure %s: %w", w.name, err)
		}
	}
	for _, g := range guests {
		err = errors.Join(err, g.stop())
	}
	return err
}

// startTiered starts the system of a column, and returns when its images are filled and encoded.
func (s *session) startTiered(ctx context.Context, column string) (g *guest, err error) {
	g = &guest{sizes: map[string]int{fullImage: s.mib, overwrittenImage: s.mib}}
	if column == ceph {
		g.system, err = s.startCeph(ctx, g.sizes)
	} else {
		g.system, err = s.startAshlar(ctx, column, g.sizes)
	}
	if err != nil {
		return nil, err
	}
	for image := range g.sizes {
		if _, err := g.run(ctx, largeWrites.on(image)); err != nil {
			return nil, err
		}
	}
	if column == self {
		err = g.system.(*ashlarCluster).encode(ctx, s.tierAfter(), uint64(2*s.mib)<<20)
	}
	return g, err
}

func (s *session) measureSpace(ctx context.Context, name string, guests map[string]*guest) error {
	for column, g := range guests {
		used, err := g.usedBytes(ctx)
		if err != nil {
			return fmt.Errorf("cannot measure the space of %s: %w", column, err)
		}
		s.results.Add(column, []figures.Figure{{Name: name, Unit: "MiB", Value: float64(used) / (1 << 20)}})
	}
	return nil
}
