// Command iscsi puts the same load on LUNs of Ashlar and of tgt, in turn, in
// one run, and prints tables of medians and ratios. `make test-long STAGE=bench-iscsi` runs it;
// docs/internals/benchmarks.md says what the figures mean. It fails on a regression from the previous
// commit. With -bars it also fails if a target is missed.
//
// tgt serves files on the local disk (bs-type rdwr), without a second copy, so only Ashlar with one
// replica is compared with it. test/bench/images has the targets for two replicas.
// Ashlar is a cluster of three nodes on this machine, each with a gateway; those that
// have an image are on a node that has one of its copies.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/test/bench/figures"
)

// Subjects of the measurement: the columns of the tables.
const (
	tgtCached = "tgt"
	one       = "ashlar-1" // one copy
	two       = "ashlar-2" // two

	// Two LUNs at once.
	tgtTwo      = "one tgt"
	oneGateway  = "one gateway"
	twoGateways = "two gateways"

	// Ways to the LUN of two copies.
	optimized = "optimized" // through the gateway that has the image
	other     = "non-optimized"
)

// load is one figure: what is asked of LUNs.
type load struct {
	name     string
	flags    []string // of iload.c
	subjects []string
}

// measures reports whether a figure comes from this load.
func (l load) measures(figure string) bool {
	suffix, ok := strings.CutPrefix(figure, l.name)
	return ok && slices.Contains([]string{"", "_p50", "_p99", "_cpu"}, suffix)
}

// table is what is compared with each other.
type table struct {
	subjects []string
	pairs    []figures.Pair
	loads    []load
	bars     []figures.Bar
	results  figures.Results
	rounds   int
}

var (
	all    = []string{tgtCached, one, two}
	shared = []string{tgtTwo, oneGateway, twoGateways}
	ways   = []string{optimized, other}
)

func tables() []*table {
	return []*table{
		{
			subjects: []string{tgtCached, one, two},
			pairs:    []figures.Pair{{Subject: one, Other: tgtCached}},
			loads: []load{
				{"read_4k_1", []string{"-q", "1"}, all},
				{"read_4k_32", []string{"-q", "32"}, all},
				{"read_4k_4x8", []string{"-q", "8", "-S", "4"}, all},
				{"read_64k", []string{"-q", "8", "-b", "65536", "-s"}, all},
				{"read_1m", []string{"-q", "4", "-b", "1048576", "-s"}, all},
				{"write_4k_1", []string{"-w", "-q", "1"}, all},
				{"write_4k_32", []string{"-w", "-q", "32"}, all},
				{"write_1m", []string{"-w", "-q", "4", "-b", "1048576", "-s"}, all},
				{"write_4k_1_fua", []string{"-w", "-f", "-q", "1"}, []string{two}},
			},
			bars: []figures.Bar{
				bar("read_4k_1", one, tgtCached, 1.3), bar("read_4k_32", one, tgtCached, 1.3), bar("read_4k_4x8", one, tgtCached, 1.5),
				bar("read_64k", one, tgtCached, 1), bar("read_1m", one, tgtCached, 1),
				bar("write_4k_1", one, tgtCached, 1.2), bar("write_4k_32", one, tgtCached, 1.2), bar("write_1m", one, tgtCached, 1),
				bar("read_4k_1_cpu", one, tgtCached, 1), bar("read_4k_32_cpu", one, tgtCached, 1),
			},
		},
		{
			subjects: shared,
			pairs:    []figures.Pair{{Subject: oneGateway, Other: tgtTwo}, {Subject: twoGateways, Other: oneGateway}},
			loads: []load{
				{"read_4k_2x32", []string{"-q", "32"}, shared},
				{"write_4k_2x32", []string{"-w", "-q", "32"}, shared},
			},
			bars: []figures.Bar{bar("read_4k_2x32", twoGateways, oneGateway, 1.5), bar("write_4k_2x32", twoGateways, oneGateway, 1.5)},
		},
		{
			subjects: ways,
			pairs:    []figures.Pair{{Subject: other, Other: optimized}},
			loads: []load{
				{"path_read_4k_1", []string{"-q", "1"}, ways},
				{"path_write_4k_1", []string{"-w", "-q", "1"}, ways},
			},
			bars: []figures.Bar{bar("path_read_4k_1_p50", other, optimized, 1/1.6), bar("path_write_4k_1_p50", other, optimized, 1/1.6)},
		},
	}
}

// bar is the least that a subject must be, as a multiple of another.
func bar(figure, subject, other string, least float64) figures.Bar {
	return figures.Bar{Figure: figure, Pair: figures.Pair{Subject: subject, Other: other}, Least: least}
}

type options struct {
	bin       string
	before    string
	dir       string
	reps      int
	run       time.Duration
	size      int64
	only      string
	takeovers int
	bars      bool
}

// wants tells whether a figure is to be measured.
func (o *options) wants(figure string) bool {
	return o.only == "" || slices.Contains(strings.Split(o.only, ","), figure)
}

func main() {
	var o options
	flag.StringVar(&o.bin, "bin", "bin/ashlar", "the ashlar binary")
	flag.StringVar(&o.dir, "dir", "", "where everything is kept (default: a new temporary directory, removed afterwards)")
	flag.IntVar(&o.reps, "reps", 3, "repetitions of each figure, of all subjects in turn")
	flag.DurationVar(&o.run, "time", 4*time.Second, "length of each")
	flag.Int64Var(&o.size, "size", 512<<20, "bytes of each LUN, all of them written first")
	flag.StringVar(&o.only, "only", "", "figures to measure, separated by commas (default: all)")
	flag.IntVar(&o.takeovers, "takeovers", 10, "gateways that are killed, and as many that are stopped")
	figures.BeforeFlag(&o.before)
	figures.TargetsFlag(&o.bars)
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, &o); err != nil {
		fmt.Fprintln(os.Stderr, "benchiscsi:", err)
		stop()
		os.Exit(1) //nolint:gocritic // stop was called
	}
}

func run(ctx context.Context, o *options) error {
	if o.dir == "" {
		d, err := os.MkdirTemp("", "ashlar-benchiscsi-")
		if err != nil {
			return err
		}
		o.dir = d
		defer os.RemoveAll(d)
	} else if err := os.MkdirAll(o.dir, 0o755); err != nil {
		return err
	}
	bin, err := filepath.Abs(o.bin)
	if err != nil {
		return err
	}
	before, err := figures.PreviousBinary(ctx, o.before)
	if err != nil {
		return err
	}
	iload, err := compile(ctx, o.dir)
	if err != nil {
		return err
	}
	luns := map[string][]lun{}
	t, err := startTgt(ctx, o, luns)
	if err != nil {
		return err
	}
	defer t.stop()
	c, err := startCluster(ctx, bin, filepath.Join(o.dir, "cluster"), o, luns)
	if err != nil {
		return err
	}
	defer c.Stop()
	all := tables()
	var compared []figures.Pair
	if before != "" {
		old := map[string][]lun{}
		oldCluster, err := startCluster(ctx, before, filepath.Join(o.dir, "previous"), o, old)
		if err != nil {
			return fmt.Errorf("cannot start the previous version: %w", err)
		}
		defer oldCluster.Stop()
		for _, s := range []string{one, two} {
			pair := figures.Pair{Subject: s, Other: "previous-" + strings.TrimPrefix(s, "ashlar-")}
			luns[pair.Other], compared = old[s], append(compared, pair)
			all[0].add(pair)
		}
	}
	if err := measure(ctx, o, iload, luns, all); err != nil {
		return err
	}
	var missed []string
	for _, t := range all {
		missed = append(missed, t.judge()...)
	}
	regressions := all[0].results.CheckRegressions(os.Stdout, compared, func(suspects []string) error {
		return all[0].round(ctx, o, iload, luns, func(l load) bool {
			return slices.ContainsFunc(suspects, l.measures)
		})
	})
	if o.takeovers > 0 && o.wants(takeoverFigure) {
		late, err := c.takeovers(ctx, o.takeovers)
		if err != nil {
			return err
		}
		missed = append(missed, late...)
	}
	return errors.Join(regressions, figures.Verdict(os.Stdout, missed, o.bars))
}

// add makes the other of a pair a subject of all loads that the pair's subject has.
func (t *table) add(p figures.Pair) {
	t.subjects, t.pairs = append(t.subjects, p.Other), append(t.pairs, p)
	for i, l := range t.loads {
		if slices.Contains(l.subjects, p.Subject) {
			t.loads[i].subjects = append(slices.Clone(l.subjects), p.Other)
		}
	}
}

// measure puts every load on all its subjects in turn, again and again.
func measure(ctx context.Context, o *options, iload string, luns map[string][]lun, all []*table) error {
	for _, t := range all {
		t.loads = slices.DeleteFunc(t.loads, func(l load) bool { return !o.wants(l.name) })
		for _, l := range t.loads {
			for _, s := range l.subjects {
				if err := fill(ctx, luns[s], o.size); err != nil {
					return err
				}
			}
		}
	}
	for rep := range o.reps {
		fmt.Fprintf(os.Stderr, "benchiscsi: round %d of %d\n", rep+1, o.reps)
		for _, t := range all {
			if err := t.round(ctx, o, iload, luns, func(load) bool { return true }); err != nil {
				return err
			}
		}
	}
	return nil
}

// round puts the wanted loads once on each of their subjects.
func (t *table) round(ctx context.Context, o *options, iload string, luns map[string][]lun, wanted func(load) bool) error {
	t.rounds++
	for _, l := range t.loads {
		if !wanted(l) {
			continue
		}
		fmt.Fprintln(os.Stderr, "benchiscsi:", l.name)
		for _, s := range figures.Order(l.subjects, t.rounds-1) {
			figs, err := l.measure(ctx, iload, luns[s], o.run)
			if err != nil {
				return fmt.Errorf("%s on %s: %w", l.name, s, err)
			}
			t.results.Add(s, figs)
		}
	}
	return nil
}

// judge prints the table and returns the bars that were missed. A machine whose
// processors had nothing left to give can not do more with another gateway: then that
// is said instead.
func (t *table) judge() []string {
	if t.results.Empty() {
		return nil
	}
	t.results.Print(os.Stdout, t.subjects, t.pairs)
	var bars []figures.Bar
	for _, b := range t.bars {
		if busy := t.results.Values(b.Figure+busySuffix, b.Other); len(busy) > 0 {
			if room := 100 / figures.Median(busy); room < b.Least {
				fmt.Printf("%s: with %s the processors are %.0f%% busy, so that %s can be at most %.2f times as fast: %.1f can not be asked for\n",
					b.Figure, b.Other, figures.Median(busy), b.Subject, room, b.Least)
				continue
			}
		}
		bars = append(bars, b)
	}
	fmt.Println()
	return t.results.Missed(bars)
}
