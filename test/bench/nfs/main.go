// Command nfs has one client of NFS 4.1 do the same work at a gateway and at other servers that
// export a mount of the same volume, in turn, in one run, and prints a table of medians and ratios.
// Then it measures the memory of a gateway with many clients. `make test-long STAGE=bench-nfs` runs it;
// docs/internals/benchmarks.md says what the figures mean. It fails on a regression from the
// previous commit, and with -bars also if a target is missed.
//
// It needs root: all of it runs in namespaces of its own, and ends with them.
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
	peers, only      string
	reps, callers    int
	mib, files       int
	clients, holds   int
	bars             bool
}

// wants tells whether a part of the work is to be done.
func (o *options) wants(part string) bool { return slices.Contains(strings.Split(o.only, ","), part) }

func main() {
	var o options
	flag.StringVar(&o.bin, "bin", "bin/ashlar", "the ashlar binary")
	flag.StringVar(&o.dir, "dir", "", "where everything is kept (default: a new temporary directory, removed afterwards)")
	flag.StringVar(&o.peers, "peers", "ganesha-sync,ganesha,knfsd", "other servers; knfsd is left out if the kernel has none")
	flag.StringVar(&o.only, "only", "large,names,small,memory", "parts of the work")
	flag.IntVar(&o.reps, "reps", 3, "repetitions of each figure, of all servers in turn")
	flag.IntVar(&o.callers, "callers", 16, "how many call at once, where that is not one")
	flag.IntVar(&o.mib, "mib", 128, "MiB of a large file")
	flag.IntVar(&o.files, "files", 1000, "empty files; half as many are small ones")
	flag.IntVar(&o.clients, "clients", 1000, "clients when memory is measured")
	flag.IntVar(&o.holds, "holds", 100, "files that each of them has open")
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
		fmt.Fprintln(os.Stderr, "benchnfs:", err)
		os.Exit(1)
	}
}

// enter runs this program again, with a network, mounts and processes of its own.
func enter(ctx context.Context, o *options) (err error) {
	if os.Geteuid() != 0 {
		return errors.New("namespaces and mounts need root")
	}
	if o.dir == "" {
		if o.dir, err = os.MkdirTemp("", "ashlar-benchnfs-"); err != nil {
			return err
		}
		defer os.RemoveAll(o.dir)
	}
	before, err := figures.PreviousBinary(ctx, o.before)
	if err != nil {
		return err
	}
	c := harness.Isolate(ctx, append(os.Args[1:], "-dir", o.dir, "-before", cmp.Or(before, figures.NoPrevious))...)
	// The servers end with the process namespace. Its first process cannot check its parent for Pdeathsig.
	c.SysProcAttr.Cloneflags |= syscall.CLONE_NEWPID
	c.SysProcAttr.Pdeathsig = 0
	return c.Run()
}

func run(ctx context.Context, o *options) error {
	// Servers find no rpcbind or D-Bus of the machine.
	if err := errors.Join(syscall.Mount("run", "/run", "tmpfs", 0, ""), syscall.Mount("proc", "/proc", "proc", 0, "")); err != nil {
		return err
	}
	missed, err := compare(ctx, o)
	if err == nil && o.wants("memory") {
		var over []string
		over, err = measureMemory(ctx, o)
		missed = append(missed, over...)
	}
	return errors.Join(err, figures.Verdict(os.Stdout, missed, o.bars))
}

// compare does every part of the work at all servers in turn, again and again, prints the table, and
// returns the bars that were missed.
func compare(ctx context.Context, o *options) (missed []string, err error) {
	wanted := slices.DeleteFunc(slices.Clone(parts), func(p part) bool { return !o.wants(p.name) })
	if len(wanted) == 0 {
		return nil, nil
	}
	all, stop, err := startServers(ctx, o)
	defer stop()
	if err != nil {
		return nil, err
	}
	t := tally{origin: map[string]string{}, rounds: map[string]int{}}
	for range o.reps {
		for _, p := range wanted {
			if err := t.round(ctx, o, p, all); err != nil {
				return nil, err
			}
		}
	}
	names, pairs := []string{native}, []figures.Pair{}
	for _, s := range all[1:] {
		names, pairs = append(names, s.name), append(pairs, figures.Pair{Subject: native, Other: s.name})
	}
	for _, r := range []*figures.Results{&t.rates, &t.cpu} {
		r.Print(os.Stdout, names, pairs)
		fmt.Println()
	}
	gateways := slices.DeleteFunc(slices.Clone(all), func(s *server) bool { return s.mount != "" })
	return t.rates.Missed(t.bars), t.rates.CheckRegressions(os.Stdout, []figures.Pair{{Subject: native, Other: previous}}, func(suspects []string) error {
		for _, p := range wanted {
			if !slices.ContainsFunc(suspects, func(f string) bool { return t.origin[f] == p.name }) {
				continue
			}
			if err := t.round(ctx, o, p, gateways); err != nil {
				return err
			}
		}
		return nil
	})
}

// round does a part once at each server.
func (t *tally) round(ctx context.Context, o *options, p part, all []*server) error {
	round := t.rounds[p.name]
	t.rounds[p.name]++
	fmt.Fprintf(os.Stderr, "benchnfs: round %d: %s\n", round+1, p.name)
	for _, callers := range slices.Compact([]int{1, o.callers}) {
		for _, s := range figures.Order(all, round) {
			w := &work{options: o, server: s, tally: t, part: p, callers: callers, path: fmt.Sprint(s.name, "-", p.name, round, "-", callers)}
			if err := w.do(ctx); err != nil {
				return fmt.Errorf("%s: %w", w.path, err)
			}
		}
	}
	return nil
}
