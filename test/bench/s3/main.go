// Command s3 runs one load generator against Ashlar's S3 gateway, MinIO and SeaweedFS in turn, and
// prints a table of medians and ratios. It also compares a cluster with two replicas with a mount of
// the same cluster, and reports which servers sync a PUT. `make test-long STAGE=bench-s3` runs it, and
// docs/internals/benchmarks.md explains the figures. It fails on a regression from the previous
// commit. With -bars it also fails if a target is missed.
//
// It needs root. All servers run in a private network namespace that has only a loopback interface.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/ashlarfs/ashlar/test/bench/figures"
	"github.com/ashlarfs/ashlar/test/harness"
)

type options struct {
	bin, before, dir string
	targets, phases  string
	reps, callers    int
	largeMiB         int64
	hugeMiB          int64
	small            int
	fewKeys, keys    int
	bars             bool
}

func (o *options) wants(phase string) bool {
	return slices.Contains(strings.Split(o.phases, ","), phase)
}

func main() {
	var o options
	flag.StringVar(&o.bin, "bin", "bin/ashlar", "the ashlar binary")
	flag.StringVar(&o.dir, "dir", "", "directory for all data (default: a temporary directory)")
	flag.StringVar(&o.targets, "targets", strings.Join(allTargets, ","), "the systems to measure")
	flag.StringVar(&o.phases, "phases", strings.Join(phaseNames(), ","), "the parts of the work")
	flag.IntVar(&o.reps, "reps", 3, "rounds")
	flag.IntVar(&o.callers, "callers", 16, "concurrent requests in the phase small")
	flag.Int64Var(&o.largeMiB, "mib", 1024, "MiB of the object in the phase large")
	flag.Int64Var(&o.hugeMiB, "huge-mib", 2048, "MiB of the object in the phases complete and memory")
	flag.IntVar(&o.small, "small", 4000, "objects of 16 KiB")
	flag.IntVar(&o.fewKeys, "few-keys", 10_000, "keys in the small directory of the list phases")
	flag.IntVar(&o.keys, "keys", 1_000_000, "keys in the large directory of the list phases, which only the target ashlar gets")
	figures.BeforeFlag(&o.before)
	figures.TargetsFlag(&o.bars)
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	inside, err := harness.Isolated()
	switch {
	case !inside:
		err = enter(ctx, &o)
	case err == nil:
		err = run(ctx, &o)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench-s3:", err)
		os.Exit(1)
	}
}

// enter checks the options, and runs this program again in private namespaces.
func enter(ctx context.Context, o *options) (err error) {
	for name := range strings.SplitSeq(o.phases, ",") {
		if !slices.Contains(phaseNames(), name) {
			return fmt.Errorf("unknown phase %q; choose from %s", name, strings.Join(phaseNames(), ", "))
		}
	}
	if min(o.reps, o.callers, o.small, int(o.largeMiB), int(o.hugeMiB)) < 1 || o.fewKeys <= pageKeys+1 || o.keys <= o.fewKeys {
		return fmt.Errorf("all counts must be positive, -few-keys must exceed %d, and -keys must exceed -few-keys", pageKeys+1)
	}
	if err := harness.Missing(harness.Root, "ip"); err != nil {
		return err
	}
	before, err := figures.PreviousBinary(ctx, o.before)
	if err != nil {
		return err
	}
	if o.dir == "" {
		if o.dir, err = os.MkdirTemp("", "ashlar-bench-s3-"); err != nil {
			return err
		}
		defer os.RemoveAll(o.dir)
	}
	return harness.Isolate(ctx, append(os.Args[1:], "-dir", o.dir, "-before", cmp.Or(before, figures.NoPrevious))...).Run()
}

func run(ctx context.Context, o *options) error {
	all, err := startTargets(ctx, o)
	defer func() {
		for _, t := range slices.Backward(all) {
			t.stop()
		}
	}()
	if err != nil {
		return err
	}
	s := &session{options: o, origin: map[string]string{}, rounds: map[string]int{}}
	for _, p := range phases {
		if !o.wants(p.name) {
			continue
		}
		rounds := o.reps
		if p.once {
			rounds = 1
		}
		for range rounds {
			if err := s.round(ctx, p, all); err != nil {
				return err
			}
		}
	}
	report(all, &s.results)
	verdict := figures.Verdict(os.Stdout, missed(o, &s.results), o.bars)
	compared := slices.DeleteFunc(slices.Clone(all), func(t *target) bool { return t.cluster == nil })
	return errors.Join(verdict, s.results.CheckRegressions(os.Stdout, versusPrevious, func(suspects []string) error {
		for _, p := range phases {
			if slices.ContainsFunc(suspects, func(f string) bool { return s.origin[f] == p.name }) {
				if err := s.round(ctx, p, compared); err != nil {
					return err
				}
			}
		}
		return nil
	}))
}

// session is one run of the benchmark.
type session struct {
	*options
	results figures.Results
	origin  map[string]string // the phase of each figure
	rounds  map[string]int    // by phase
}

// round runs a phase once on each of its targets.
func (s *session) round(ctx context.Context, p phase, all []*target) error {
	round := s.rounds[p.name]
	s.rounds[p.name]++
	for _, t := range figures.Order(all, round) {
		if !slices.Contains(p.targets, t.kind) {
			continue
		}
		fmt.Fprintf(os.Stderr, "bench-s3: %s, round %d: %s\n", p.name, round+1, t.name)
		syscall.Sync()
		w := &work{options: s.options, target: t, round: round}
		if err := p.run(w, ctx); err != nil {
			return fmt.Errorf("phase %s failed on %s: %w", p.name, t.name, err)
		}
		for _, f := range w.figures {
			s.origin[f.Name] = p.name
		}
		s.results.Add(t.name, w.figures)
	}
	return nil
}

func report(all []*target, results *figures.Results) {
	var names []string
	for _, t := range all {
		names = append(names, t.name)
	}
	pairs := slices.DeleteFunc(append([]figures.Pair{versusMinIO, versusSeaweedFS, versusMount}, versusPrevious...), func(p figures.Pair) bool {
		return !slices.Contains(names, p.Subject) || !slices.Contains(names, p.Other)
	})
	if !results.Empty() {
		results.Print(os.Stdout, names, pairs)
		fmt.Println()
	}
	for _, t := range all {
		fmt.Printf("%s: %s\n", t.name, strings.Join(t.notes, " "))
	}
}

var (
	versusMinIO     = figures.Pair{Subject: oneReplica, Other: minio}
	versusSeaweedFS = figures.Pair{Subject: oneReplica, Other: seaweedfs}
	versusMount     = figures.Pair{Subject: twoReplicas, Other: mount}
	versusPrevious  = []figures.Pair{{Subject: oneReplica, Other: "previous"}, {Subject: twoReplicas, Other: "previous-2"}}
)

// Performance targets that are not comparisons with another system.
const (
	pageGrowthMax   = 1.5     // times the duration of a page in the small directory
	completeMax     = 500_000 // microseconds
	memoryGrowthMax = 64      // MiB
)

// missed lists the performance targets that were not reached.
func missed(o *options, r *figures.Results) []string {
	var bars []figures.Bar
	for _, name := range []string{largePut, largeGet} {
		bars = append(bars,
			figures.Bar{Figure: name, Pair: versusMinIO, Least: 1},
			figures.Bar{Figure: name, Pair: versusSeaweedFS, Least: 1},
			figures.Bar{Figure: name, Pair: versusMount, Least: 0.7})
	}
	for _, name := range []string{smallPut, smallGet} {
		bars = append(bars, figures.Bar{Figure: name, Pair: versusMinIO, Least: 1.2})
	}
	text := append(r.Missed(bars), r.Exceeded([]figures.Limit{{Figure: completeName(o.hugeMiB), Subject: oneReplica, Most: completeMax}})...)
	for _, l := range []listing{ofObjects, ofFiles, ofVersions} {
		if few := r.Values(l.figure(o.fewKeys), oneReplica); len(few) > 0 {
			if times := figures.Median(r.Values(l.figure(o.keys), oneReplica)) / figures.Median(few); times > pageGrowthMax {
				text = append(text, fmt.Sprintf("%s: %.2f times as long as among %d, want %v at most", l.figure(o.keys), times, o.fewKeys, pageGrowthMax))
			}
		}
	}
	if before := r.Values(memoryName(memorySizes(o)[0]), oneReplica); len(before) > 0 {
		text = append(text, r.Exceeded([]figures.Limit{{Figure: memoryName(o.hugeMiB), Subject: oneReplica, Most: before[0] + memoryGrowthMax}})...)
	}
	return text
}
