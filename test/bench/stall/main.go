// Command stall measures how long applications on a mounted volume wait when a node fails, and
// prints each figure with its target. It fails if an application sees an error or the masters judge
// a process wrongly. With -bars it also fails if a target is missed. `make test-long STAGE=stall` runs all cases.
//
//	kill-chunkserver    kill -9 of a node that does not lead
//	kill-leader         kill -9 of the node that leads
//	stop-chunkserver    SIGSTOP of a node that does not lead
//	stop-leader         SIGSTOP of the node that leads
//	silent-chunkserver  every packet of a node that does not lead is dropped
//	silent-leader       every packet of the node that leads is dropped
//	reject-chunkserver  every packet of one of them is answered for it with
//	reject-leader       resets and ICMP errors in turn, which proves nothing
//	return              a node is back after a time of writes: until it is
//	                    in-sync again
//	repair              every group makes another copy: how much slower
//	                    applications are meanwhile, and how true the estimate is
//
// Three nodes, each master and chunkserver in one process, run in network
// namespaces of their own on a bridge; everything, the mount too, is inside
// another namespace, so that nothing outside is touched. It needs root, ip and
// iptables. Applications open a file, write or read 4 KiB and close it, and
// write 4 KiB and sync it, about every 2 ms, at a mount's default settings; an
// operation's time is from open to close. Each figure is the longest operation
// that ran in the seconds after the fault, of several faults the median and the
// worst. Each run also prints the longest sync on the local file system in the same seconds.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/test/bench/figures"
	"github.com/ashlarfs/ashlar/test/harness"
)

// options say what is measured and how often.
type options struct {
	cases string
	runs  int
	bin   string
	dir   string
	away  time.Duration
	bars  bool
	fill  int
	limit string
	trace bool
}

func main() {
	var o options
	flag.StringVar(&o.cases, "cases", "all", "what to measure, separated by commas")
	flag.IntVar(&o.runs, "runs", 10, "faults of each sort")
	flag.StringVar(&o.bin, "bin", "bin/ashlar", "the ashlar binary")
	flag.StringVar(&o.dir, "dir", "", "where everything is kept (default: a new temporary directory, removed)")
	flag.DurationVar(&o.away, "away", time.Minute, "how long the node that returns is away")
	figures.TargetsFlag(&o.bars)
	flag.IntVar(&o.fill, "fill", 512, "MiB that are copied in the case repair")
	flag.StringVar(&o.limit, "limit", "default", "repair bandwidth of each node in the case repair")
	flag.BoolVar(&o.trace, "trace", false, "print how far the copying is at every look, in the case repair")
	flag.Parse()
	inside, err := harness.Isolated()
	if err != nil {
		fmt.Fprintln(os.Stderr, "stall:", err)
		os.Exit(1)
	}
	if !inside {
		os.Exit(enter())
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, &o); err != nil {
		fmt.Fprintln(os.Stderr, "stall:", err)
		stop()
		os.Exit(1) //nolint:gocritic // stop was called
	}
}

// enter runs this command again in a network namespace of its own.
func enter() int {
	signal.Ignore(os.Interrupt) // The whole process group receives it.
	status, err := harness.ExitStatus(harness.Isolate(context.Background(), os.Args[1:]...).Run())
	if err != nil {
		fmt.Fprintln(os.Stderr, "stall: cannot run in a new network namespace, which needs root:", err)
		return 1
	}
	return status
}

// cases are what is measured, by name, in order.
var cases = []struct {
	name  string
	fault fault
	lead  bool // of the node that leads
	watch time.Duration
	bar   time.Duration
	alive bool // nobody may take the node's process for dead
}{
	{"kill-chunkserver", kill, false, killTime, 200 * time.Millisecond, false},
	{"kill-leader", kill, true, killTime, 200 * time.Millisecond, false},
	{"stop-chunkserver", pause, false, silentTime, 7 * time.Second, true},
	{"stop-leader", pause, true, silentTime, 7 * time.Second, true},
	{"silent-chunkserver", silence, false, silentTime, 7 * time.Second, true},
	{"silent-leader", silence, true, silentTime, 7 * time.Second, true},
	{"reject-chunkserver", reject, false, silentTime, 7 * time.Second, true},
	{"reject-leader", reject, true, silentTime, 7 * time.Second, true},
}

const returnCase = "return"

func run(ctx context.Context, o *options) error {
	if o.dir == "" {
		d, err := os.MkdirTemp("", "ashlar-stall-")
		if err != nil {
			return err
		}
		o.dir = d
		defer os.RemoveAll(d)
	} else if err := os.MkdirAll(o.dir, 0o755); err != nil {
		return err
	}
	wanted := map[string]bool{}
	for _, n := range strings.Split(o.cases, ",") {
		wanted[n] = true
	}
	c, err := newCluster(ctx, o)
	if err != nil {
		return err
	}
	defer c.stop()
	for _, k := range cases {
		if !wanted["all"] && !wanted[k.name] {
			continue
		}
		proofs := c.proofs()
		r, err := c.measure(ctx, k.fault, k.lead, k.watch, o.runs)
		if err != nil {
			return fmt.Errorf("%s: %w", k.name, err)
		}
		if n := c.proofs() - proofs; k.alive == (n > 0) {
			c.failures = append(c.failures, fmt.Errorf("%s: a process was declared dead %d times", k.name, n))
		}
		r.print(k.name, c.judge(k.name, slices.Max(r.stall) < k.bar), k.bar)
		c.noteErrors(k.name, r.errors)
	}
	if wanted["all"] || wanted[returnCase] {
		if err := c.measureReturn(ctx, o.away, o.runs); err != nil {
			return fmt.Errorf("%s: %w", returnCase, err)
		}
	}
	if wanted["all"] || wanted[repairCase] {
		if err := c.measureRepair(ctx, o.fill<<20, o.limit); err != nil {
			return fmt.Errorf("%s: %w", repairCase, err)
		}
	}
	return errors.Join(append(c.failures, figures.Verdict(os.Stdout, c.missed, o.bars))...)
}
