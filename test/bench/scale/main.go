// Command scale measures a large or busy cluster and prints each figure with its target. With -bars
// it fails if a target is missed. `make test-long STAGE=scale-speed` runs all of it. The tests of this package run two of
// the measurements with fewer inodes.
//
//	inodes      10 million inodes in a process capped at 1 GiB
//	checkpoint  how long a checkpoint delays a request
//	restart     an idle leader with 1 million files: memory, and time to serve
//	snapshot    a volume snapshot of 1 million idle files
//	usage       `ashlar usage` on generated stores of 100,000 and 1 million files
//	commit      one metadata commit alone on three nodes against fdatasync
//	serial      the CPU time and thread wake-ups of one commit on three nodes
//	creates     64 creates at once through the SDK
//	nodes       what small files cost all nodes, 60 of them beside 3
//
// inodes and checkpoint drive meta and kv as a leader does, without a cluster.
// inodes and usage start a master on a generated store. The others run bin/ashlar, every node a process of its own.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/ashlarfs/ashlar/test/bench/figures"
)

// options say what is measured and how much of it.
type options struct {
	run     string
	dir     string
	bin     string
	inodes  int
	inTree  int
	files   int
	creates int
	commits int
	rounds  int
	bars    bool
}

func main() {
	if dir := os.Getenv(childEnv); dir != "" {
		if err := child(os.Stdout, dir); err != nil {
			fmt.Fprintln(os.Stderr, "scale:", err)
			os.Exit(1)
		}
		return
	}
	var o options
	flag.StringVar(&o.run, "run", "inodes,checkpoint,restart,snapshot,usage,commit,serial,creates,nodes", "what to measure, in this order")
	flag.StringVar(&o.dir, "dir", "", "where everything is kept (default: a new temporary directory, removed)")
	flag.StringVar(&o.bin, "bin", "bin/ashlar", "the ashlar binary")
	flag.IntVar(&o.inodes, "inodes", 10_000_000, "inodes of the capped process")
	flag.IntVar(&o.inTree, "tree", 1_000_000, "inodes under the checkpoints")
	flag.IntVar(&o.files, "files", 1_000_000, "files of the leader that restarts, of the volume with snapshots, and of the store for usage")
	flag.IntVar(&o.creates, "creates", 100_000, "files created at once, per round")
	flag.IntVar(&o.commits, "commits", 5000, "files created one after another")
	flag.IntVar(&o.rounds, "rounds", 5, "rounds of which the median counts")
	figures.TargetsFlag(&o.bars)
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Stdout, o); err != nil {
		fmt.Fprintln(os.Stderr, "scale:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, out io.Writer, o options) error {
	if o.dir == "" {
		d, err := os.MkdirTemp("", "ashlar-scale")
		if err != nil {
			return err
		}
		o.dir = d
		defer os.RemoveAll(d)
	}
	r := &printer{out: out}
	for _, what := range strings.Split(o.run, ",") {
		measure, ok := measures[what]
		if !ok {
			return fmt.Errorf("unknown figure %q; there are inodes, checkpoint, restart, snapshot, usage, commit, serial, creates and nodes", what)
		}
		if err := measure(ctx, r, &o); err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
	}
	return figures.Verdict(out, r.missed, o.bars)
}

// measures are the figures by name.
var measures = map[string]func(context.Context, *printer, *options) error{
	"inodes":     measureInodes,
	"checkpoint": measureCheckpoint,
	"restart":    measureRestart,
	"snapshot":   measureSnapshot,
	"usage":      measureUsage,
	"commit":     measureCommit,
	"serial":     measureSerial,
	"creates":    measureCreates,
	"nodes":      measureNodes,
}
