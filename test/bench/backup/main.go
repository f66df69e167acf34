// Command backup backs up one volume with Ashlar and with restic, to an S3 server that delays each request.
// It then takes increments, restores the last one, and prints a table of medians and ratios.
// `make test-long STAGE=bench-backup` runs it, and docs/internals/benchmarks.md explains the figures.
// It fails on a regression from the previous commit. With -bars it also fails if a target is missed.
//
// It needs root. Everything runs in a private network namespace that has only a loopback interface.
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
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/test/bench/figures"
	"github.com/ashlarfs/ashlar/test/harness"
)

type options struct {
	bin, before, dir     string
	reps, increments     int
	files, kib, largeMiB int
	nodes                int
	delay                time.Duration
	restic, bars         bool
}

// dataMiB is the size of all files.
func (o *options) dataMiB() float64 { return float64(o.largeMiB) + float64(o.files*o.kib)/1024 }

func main() {
	var o options
	flag.StringVar(&o.bin, "bin", "bin/ashlar", "the ashlar binary")
	flag.StringVar(&o.dir, "dir", "", "directory for all data (default: a temporary directory)")
	flag.IntVar(&o.reps, "reps", 3, "rounds")
	flag.IntVar(&o.increments, "increments", 5, "incremental backups in each round")
	flag.IntVar(&o.files, "files", 100_000, "small files")
	flag.IntVar(&o.kib, "kib", 4, "KiB of each small file")
	flag.IntVar(&o.largeMiB, "mib", 1024, "MiB in large files")
	flag.IntVar(&o.nodes, "nodes", 1, "nodes; with 2, the job runs on a node without a master and its metadata cache")
	flag.DurationVar(&o.delay, "delay", 50*time.Millisecond, "delay of each request to the store")
	flag.BoolVar(&o.restic, "restic", true, "also measure restic")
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
		fmt.Fprintln(os.Stderr, "bench-backup:", err)
		os.Exit(1)
	}
}

// enter checks the options, and runs this program again in private namespaces.
func enter(ctx context.Context, o *options) (err error) {
	if min(o.reps, o.increments, o.files) < 1 || min(o.kib, o.largeMiB) < 0 {
		return errors.New("-reps, -increments and -files must be positive, and the sizes must not be negative")
	}
	if err := harness.Missing(harness.Root, "ip", "diff"); err != nil {
		return err
	}
	if err := harness.Missing(restic); o.restic && err != nil {
		return fmt.Errorf("%w; install it with `scripts/deps.sh peers`, or add -restic=false", err)
	}
	before, err := figures.PreviousBinary(ctx, o.before)
	if err != nil {
		return err
	}
	if o.dir == "" {
		if o.dir, err = os.MkdirTemp("", "ashlar-bench-backup-"); err != nil {
			return err
		}
		defer os.RemoveAll(o.dir)
	}
	return harness.Isolate(ctx, append(os.Args[1:], "-dir", o.dir, "-before", cmp.Or(before, figures.NoPrevious))...).Run()
}

var (
	versusRestic   = figures.Pair{Subject: current, Other: restic}
	versusPrevious = figures.Pair{Subject: current, Other: previous}
)

func run(ctx context.Context, o *options) error {
	s, err := startStore(o.delay)
	if err != nil {
		return err
	}
	defer s.close()
	all, stop, err := startSubjects(ctx, o, s)
	defer stop()
	if err != nil {
		return err
	}
	var results figures.Results
	rounds := 0
	round := func(subjects []*subject) error {
		for _, t := range figures.Order(subjects, rounds) {
			fmt.Fprintf(os.Stderr, "bench-backup: round %d: %s\n", rounds+1, t.name)
			measured, err := measure(ctx, o, s, t)
			if err != nil {
				return fmt.Errorf("cannot measure %s: %w", t.name, err)
			}
			results.Add(t.name, measured)
		}
		rounds++
		return nil
	}
	for range o.reps {
		if err := round(all); err != nil {
			return err
		}
	}
	report(o, all, &results)
	verdict := figures.Verdict(os.Stdout, missed(o, &results), o.bars)
	compared := slices.DeleteFunc(slices.Clone(all), func(t *subject) bool { return t.name == restic })
	return errors.Join(verdict, results.CheckRegressions(os.Stdout, []figures.Pair{versusPrevious}, func([]string) error { return round(compared) }))
}

func report(o *options, all []*subject, results *figures.Results) {
	var names []string
	for _, t := range all {
		names = append(names, t.name)
	}
	pairs := slices.DeleteFunc([]figures.Pair{versusRestic, versusPrevious}, func(p figures.Pair) bool { return !slices.Contains(names, p.Other) })
	results.Print(os.Stdout, names, pairs)
	fmt.Printf("\nThe volume has %d small files, and %.0f MiB in all. The store delays each request by %v.\n", o.files, o.dataMiB(), o.delay)
	for _, t := range all {
		fmt.Printf("%s: %s\n", t.name, t.note)
	}
}

// Performance targets that are not comparisons with restic.
const (
	downloadMax = 1.5 // times the data
	memoryMax   = 512 // MiB
)

// missed lists the performance targets that were not reached.
func missed(o *options, r *figures.Results) []string {
	limits := []figures.Limit{{Figure: backupMemory, Subject: current, Most: memoryMax}, {Figure: restoreMemory, Subject: current, Most: memoryMax}}
	if o.kib > 0 { // otherwise most of the download is metadata
		limits = append(limits, figures.Limit{Figure: download, Subject: current, Most: downloadMax * o.dataMiB()})
	}
	return append(r.Missed([]figures.Bar{
		{Figure: fullBackup, Pair: versusRestic, Least: 1.2},
		{Figure: increment, Pair: versusRestic, Least: 10},
		{Figure: restore, Pair: versusRestic, Least: 1.2},
	}), r.Exceeded(limits)...)
}
