// Command files runs a fixed set of work on mounted file systems in turn, and prints a table of
// medians and ratios. It compares Ashlar with its previous commit, and with MooseFS and GlusterFS
// where their packages are installed. Each system has three servers and two replicas, and the client
// reaches it through a switch that delays every frame. With -one-machine there is no such network.
//
// A regression fails the run. A missed target fails it only with -bars. `make bench` runs the
// command, and docs/internals/benchmarks.md explains the figures. It needs root.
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
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/test/bench/figures"
	"github.com/ashlarfs/ashlar/test/bench/network"
	"github.com/ashlarfs/ashlar/test/harness"
)

type options struct {
	bin        string
	before     string
	dir        string
	oneMachine bool
	delay      time.Duration
	reps       int
	size       int64
	files      int
	small      int
	tree       int
	run        time.Duration
	targets    []string
	phases     []string
	keep       bool
	bars       bool

	snapshotEvery time.Duration
}

func main() {
	network.RunSwitch()
	var err error
	if len(os.Args) == 4 && os.Args[1] == passthroughWord {
		err = servePassthrough(os.Args[2], os.Args[3])
	} else {
		err = benchmark()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func parseFlags() (*options, error) {
	o := new(options)
	flag.StringVar(&o.bin, "bin", "bin/ashlar", "the ashlar binary")
	figures.BeforeFlag(&o.before)
	flag.StringVar(&o.before, "baseline", "", "the same as -before")
	flag.StringVar(&o.dir, "dir", "", "directory for all data (default: a temporary directory)")
	flag.BoolVar(&o.oneMachine, "one-machine", false, "run the servers on the client's host, where a mount reads the chunk files directly")
	flag.DurationVar(&o.delay, "delay", 250*time.Microsecond, "time for which the switch holds each frame")
	flag.IntVar(&o.reps, "reps", 3, "rounds, each of which measures all targets")
	flag.Int64Var(&o.size, "size", 256<<20, "bytes of the data file")
	flag.IntVar(&o.files, "files", 2000, "most files of the phase meta")
	flag.IntVar(&o.small, "small", 2000, "most files of the phase small")
	flag.IntVar(&o.tree, "tree", 250, "files of the phase tree")
	flag.DurationVar(&o.run, "time", time.Second, "length of each random I/O figure. Creating files also stops after this time")
	targets := flag.String("targets", "", "the systems to measure, of "+strings.Join(targetNames, ",")+" (default: ashlar,moosefs,gluster, and with -one-machine also local,passthrough)")
	names := flag.String("phases", "", "parts of the work, of seq,rand,meta,small,tree,everyday (default: all, but everyday only with -one-machine)")
	flag.DurationVar(&o.snapshotEvery, "snapshot-every", time.Minute, "time between two volume snapshots of the target "+snapshots)
	flag.BoolVar(&o.keep, "keep", false, "keep the temporary directory")
	figures.TargetsFlag(&o.bars)
	flag.Parse()

	defaultTargets, defaultPhases := "ashlar,moosefs,gluster", "seq,rand,meta,small,tree"
	if o.oneMachine {
		defaultTargets, defaultPhases = "local,passthrough,"+defaultTargets, defaultPhases+",everyday"
	}
	o.targets, o.phases = strings.Split(cmp.Or(*targets, defaultTargets), ","), strings.Split(cmp.Or(*names, defaultPhases), ",")
	for _, name := range o.targets {
		if !slices.Contains(targetNames, name) {
			return nil, fmt.Errorf("unknown target %q; choose from %s", name, strings.Join(targetNames, ", "))
		}
	}
	for _, name := range o.phases {
		if !slices.ContainsFunc(phases, func(p phase) bool { return p.name == name }) {
			return nil, fmt.Errorf("unknown phase %q; -help lists the phases", name)
		}
	}
	if min(o.reps, o.files, o.small, o.tree) < 1 || min(o.run, o.snapshotEvery) <= 0 || o.size < mib || o.size%mib != 0 {
		return nil, errors.New("all counts and times must be positive, and -size must be a multiple of 1 MiB")
	}
	if !slices.Contains(o.targets, self) {
		o.before = figures.NoPrevious
	} else if o.before != figures.NoPrevious {
		o.targets = append(o.targets, previous)
	}
	var err error
	o.bin, err = filepath.Abs(o.bin)
	return o, err
}

func benchmark() error {
	o, err := parseFlags()
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if inside, err := network.Entered(); inside {
		if err != nil {
			return err
		}
		return run(ctx, o)
	}
	binary, err := figures.PreviousBinary(ctx, o.before)
	if err != nil {
		return err
	}
	o.before = cmp.Or(binary, figures.NoPrevious)
	if o.dir == "" {
		if o.dir, err = os.MkdirTemp("", "ashlar-bench"); err != nil {
			return err
		}
		if !o.keep {
			defer os.RemoveAll(o.dir)
		}
		if err := os.Chmod(o.dir, 0o755); err != nil { // PostgreSQL is not root.
			return err
		}
	}
	if o.dir, err = filepath.Abs(o.dir); err != nil {
		return err
	}
	if err := os.MkdirAll(o.dir, 0o755); err != nil {
		return err
	}
	if err := harness.Missing(harness.FUSE); err != nil {
		return err
	}
	return network.Enter(ctx, "-dir", o.dir, "-before", o.before)
}

// session is one run of the benchmark.
type session struct {
	*options
	tar     string
	results figures.Results
	origin  map[string]string // the phase of each figure
	rounds  int
}

func run(ctx context.Context, o *options) (err error) {
	// Without spare processors, the Go runtime would spend CPU time on each blocking call of the load.
	runtime.GOMAXPROCS(2 * threadsMax)
	// The data file passes through the page caches of the client and of two servers.
	if err := harness.KeepMemoryResident(10 * o.size); err != nil {
		return err
	}
	s := &session{options: o, origin: map[string]string{}}
	if s.tar, err = archive(o.dir, o.tree); err != nil {
		return err
	}
	var targets, compared []target
	var names []string
	var pairs []figures.Pair
	for i, name := range o.targets {
		t, err := newTarget(ctx, o, name, i)
		if t != nil {
			defer t.stop()
			err = t.start(ctx)
		}
		if err != nil {
			return fmt.Errorf("cannot start %s: %w", name, err)
		}
		if t == nil {
			continue
		}
		targets, names = append(targets, t), append(names, name)
		if name == self || name == previous {
			compared = append(compared, t)
		}
		if name == snapshots {
			pairs = append(pairs, figures.Pair{Subject: name, Other: self})
		} else if name != self {
			pairs = append(pairs, figures.Pair{Subject: self, Other: name})
		}
	}
	for range o.reps {
		if err := s.round(ctx, targets, o.phases); err != nil {
			return err
		}
	}
	fmt.Println()
	s.results.Print(os.Stdout, names, pairs)
	fmt.Println()
	verdict := figures.Verdict(os.Stdout, append(missed(&s.results, o.oneMachine), s.costOfSnapshots()...), o.bars)
	return errors.Join(verdict, s.results.CheckRegressions(os.Stdout, []figures.Pair{{Subject: self, Other: previous}}, func(suspects []string) error {
		return s.round(ctx, compared, s.phasesOf(suspects))
	}))
}

// phasesOf returns the phases that measure some figures.
func (s *session) phasesOf(figureNames []string) (names []string) {
	if slices.Contains(figureNames, memoryFigure) {
		return s.phases
	}
	for _, f := range figureNames {
		names = append(names, s.origin[f])
	}
	return names
}

// round runs some phases once on each target.
func (s *session) round(ctx context.Context, targets []target, names []string) error {
	s.rounds++
	for _, t := range figures.Order(targets, s.rounds-1) {
		began := time.Now()
		w := &workload{
			dir: t.dir(), client: t.client, size: s.size, files: s.files, small: s.small, run: s.run, tar: s.tar,
			cold: func() error {
				if err := ctx.Err(); err != nil {
					return err
				}
				syscall.Sync()
				if err := t.remount(ctx); err != nil {
					return err
				}
				return os.WriteFile("/proc/sys/vm/drop_caches", []byte("3"), 0)
			},
		}
		if err := w.do(names, s.origin); err != nil {
			return fmt.Errorf("%s: %w", t.name(), err)
		}
		if w.peak > 0 && slices.Equal(names, s.phases) {
			w.emit(memoryFigure, "MiB", w.peak)
		}
		s.results.Add(t.name(), w.out)
		fmt.Fprintf(os.Stderr, "bench: round %d of %s took %.0f s\n", s.rounds, t.name(), time.Since(began).Seconds())
	}
	return nil
}
