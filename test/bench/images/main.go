// Command images measures disks for virtual machines. It compares Ashlar with an earlier binary, and
// with Ceph RBD if Ceph is installed. `make test-long STAGE=bench-images` runs it. It needs root.
// A regression fails the run. A missed target fails it only with -bars.
//
// Every system has three servers behind a switch that delays each frame, two replicas, and
// authentication. The client is fio, which connects as QEMU would: with librbd, or through the Unix
// socket of `ashlar nbd serve`. Ceph acknowledges only durable writes, because librbd's cache is off.
// Writes to Ashlar therefore have the flag FUA (force unit access), or a flush follows each of them.
//
// With -tier, it measures erasure-coded images instead, beside replicated ones and a Ceph pool with the
// same code. `make test-long STAGE=bench-tier` runs that.
//
// The speed of a shared machine drifts. So all systems stay up, and take short turns on one workload
// before the next workload begins.
package main

import (
	"cmp"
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
	"github.com/ashlarfs/ashlar/test/bench/network"
	"github.com/ashlarfs/ashlar/test/harness"
)

// The columns of the table.
const (
	self     = "ashlar"
	previous = "previous"
	ceph     = "ceph"
)

const serverCount = 3

var (
	toCeph     = figures.Pair{Subject: self, Other: ceph}
	toPrevious = figures.Pair{Subject: self, Other: previous}
)

type options struct {
	bin, before, dir string
	delay, turn      time.Duration
	reps, snapshots  int
	mib, wideGiB     int
	only             []string
	ceph, bars, tier bool
}

func main() {
	network.RunSwitch()
	if err := benchmark(); err != nil {
		fmt.Fprintln(os.Stderr, "bench-images:", err)
		os.Exit(1)
	}
}

func workloadNames(tier bool) (names []string) {
	if tier {
		for _, w := range tierWorkloads {
			names = append(names, w.name)
		}
		return names
	}
	for _, w := range workloads {
		names = append(names, w.name)
	}
	return append(names, scrubWorkload, rebuildWorkload)
}

func parseFlags() (o options, err error) {
	flag.StringVar(&o.bin, "bin", "bin/ashlar", "the ashlar binary")
	figures.BeforeFlag(&o.before)
	flag.BoolVar(&o.ceph, "ceph", harness.Missing(cephPrograms...) == nil, "compare with Ceph, which is the default if it is installed")
	flag.StringVar(&o.dir, "dir", os.TempDir(), "where to create the temporary directory for all data")
	flag.DurationVar(&o.delay, "delay", 250*time.Microsecond, "time for which the switch holds each frame")
	flag.DurationVar(&o.turn, "time", time.Second, "length of one system's turn, unless the workload has a fixed number of requests")
	flag.IntVar(&o.reps, "reps", 5, "rounds of each workload")
	flag.IntVar(&o.mib, "mib", 256, "size of the image. A run with Ceph needs 3 GiB of disk space, plus 12 times this size")
	flag.IntVar(&o.wideGiB, "wide-gib", 32, "size of the sparse image of write_4k_32_wide")
	flag.IntVar(&o.snapshots, "snapshots", 30, "number of snapshots for read_4k_32_snapshots")
	flag.BoolVar(&o.tier, "tier", false, "measure erasure-coded images. This ignores -before, and needs 9 times -mib of further disk space")
	only := flag.String("only", "", "the workloads to measure, separated by commas (default: all)")
	figures.TargetsFlag(&o.bars)
	flag.Parse()
	if flag.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q; -help lists the flags", flag.Arg(0))
	}
	names := workloadNames(o.tier)
	o.only = strings.Split(cmp.Or(*only, strings.Join(names, ",")), ",")
	for _, name := range o.only {
		if !slices.Contains(names, name) {
			return o, fmt.Errorf("unknown workload %q; choose from %s", name, strings.Join(names, ", "))
		}
	}
	if min(o.reps, o.wideGiB, o.snapshots) < 1 || o.turn < time.Millisecond || o.mib < 16 {
		return o, errors.New("all counts and times must be positive, and -mib must be at least 16")
	}
	if o.tier {
		o.before = figures.NoPrevious
		if o.mib < 2*o.reps {
			return o, errors.New("with -tier, -mib must be at least twice -reps")
		}
	}
	if o.dir, err = filepath.Abs(o.dir); err != nil {
		return o, err
	}
	o.bin, err = filepath.Abs(o.bin)
	return o, err
}

func (o *options) wants(workload string) bool { return slices.Contains(o.only, workload) }

func benchmark() error {
	o, err := parseFlags()
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if inside, err := network.Entered(); err != nil {
		return err
	} else if inside {
		return (&session{options: o, began: time.Now()}).run(ctx)
	}
	if err := harness.Missing(loopControl, "fio", "cc", "mke2fs"); err != nil {
		return err
	}
	before, err := figures.PreviousBinary(ctx, o.before)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(o.dir, "ashlar-bench-images-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	return network.Enter(ctx, "-dir", dir, "-before", cmp.Or(before, figures.NoPrevious))
}

// session is one run of the benchmark.
type session struct {
	options
	began       time.Time
	versions    []string // the columns of Ashlar
	disks       devices  // shared by all versions
	subnets     int      // used so far
	results     figures.Results
	regressions error
}

func (s *session) run(ctx context.Context) (err error) {
	if s.tier {
		return s.runTier(ctx)
	}
	s.versions = []string{self}
	var pairs []figures.Pair
	if s.before != figures.NoPrevious {
		s.versions, pairs = append(s.versions, previous), append(pairs, toPrevious)
	}
	columns, pairs := s.withCeph(slices.Clone(s.versions), pairs)
	if err := s.prepareDisks(ctx, ashlarSpareMiB); err != nil {
		return err
	}
	if err = s.measureWorkloads(ctx, columns); err == nil {
		err = s.measureMaintenance(ctx)
	}
	if s.results.Empty() {
		return err
	}
	s.results.Print(os.Stdout, columns, pairs) // After an error, the table has the finished rows.
	fmt.Println()
	bars := []figures.Bar{{Figure: rebuildTime, Pair: toPrevious, Least: 1}}
	for _, w := range workloads {
		bars = append(bars, figures.Bar{Figure: w.name, Pair: toCeph, Least: w.target})
	}
	missed := append(s.results.Missed(bars), s.reportSlowdowns(os.Stdout)...)
	return errors.Join(err, s.regressions, figures.Verdict(os.Stdout, missed, s.bars))
}

// withCeph adds Ceph to the table, if it takes part.
func (s *session) withCeph(columns []string, pairs []figures.Pair) ([]string, []figures.Pair) {
	if !s.ceph {
		fmt.Println("Ceph is left out, so the targets relative to it are not checked. `scripts/deps.sh ceph` installs it.")
		return columns, pairs
	}
	return append(columns, ceph), append(pairs, toCeph)
}

// prepareDisks creates the disks of the Ashlar clusters, and the library that makes fio's writes to them durable.
func (s *session) prepareDisks(ctx context.Context, spareMiB int) (err error) {
	if err := cmp.Or(harness.KeepMemoryResident(int64(10*s.mib)<<20), s.buildFUALibrary(ctx)); err != nil {
		return err
	}
	if s.disks, err = s.newDevices(ctx, "disk", spareMiB); err != nil {
		return err
	}
	return s.disks.mount(ctx)
}

func (s *session) progress(text string) {
	fmt.Fprintf(os.Stderr, "bench-images: %3.0f s: %s\n", time.Since(s.began).Seconds(), text)
}

// alternate measures the columns in turn for all rounds. It adds the rounds for a suspected regression
// at once, because later workloads change the images.
func (s *session) alternate(columns []string, measure func(column string, round int) ([]figures.Figure, error)) error {
	var own figures.Results
	rounds := 0
	round := func([]string) error {
		for _, column := range figures.Order(columns, rounds) {
			measured, err := measure(column, rounds)
			if err != nil {
				return fmt.Errorf("%s: %w", column, err)
			}
			own.Add(column, measured)
			s.results.Add(column, measured)
		}
		rounds++
		return nil
	}
	for range s.reps {
		if err := round(nil); err != nil {
			return err
		}
	}
	s.regressions = errors.Join(s.regressions, own.CheckRegressions(os.Stderr, []figures.Pair{toPrevious}, round))
	return nil
}

// newNetwork creates the servers of one cluster.
func (s *session) newNetwork(ctx context.Context, column string) (*network.Network, error) {
	s.subnets++
	lan, err := network.New(filepath.Join(s.dir, column), s.subnets, serverCount, s.delay)
	if err != nil {
		return nil, err
	}
	roundTrip, err := lan.RoundTrip(ctx)
	if err != nil {
		return nil, err
	}
	s.progress(fmt.Sprintf("starting %s, with a round trip of %.2f ms", column, roundTrip.Seconds()*1000))
	return lan, nil
}
