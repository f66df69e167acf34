// Command chaos lets a cluster of real processes suffer while client processes
// work on it, and checks afterwards that nothing was lost and nothing lied.
// `make test-long STAGE=chaos` runs it.
//
//	chaos -bin bin/ashlar -for 20m             rounds of faults, seeds in order
//	chaos -bin bin/ashlar -short -rounds 100   many short ones, a line each
//	chaos -bin bin/ashlar -seed 7 -rounds 1    one round
//	chaos -bin bin/ashlar -schedule FILE       the faults in a file, once
//	chaos -bin bin/ashlar -iscsi               initiators at three gateways (stage chaos-iscsi)
//	chaos -bin bin/ashlar -nfs                 clients of NFS at addresses that move (stage chaos-nfs)
//	chaos -bin bin/ashlar -disks -clusters 4   disks that fail, under several clusters (stage chaos-disks)
//
// Three nodes, each master, chunkserver and gateway in one process, run in network
// namespaces of their own on a bridge; clients and a mount are beside it, and
// all of it is in namespaces of the command, so that nothing outside is touched. It needs root, ip and iptables. Processes
// are killed and stopped by signals, links are cut and refused by iptables and
// made slow by a relay of frames, disks and clocks fail by the rules of
// internal/node/faults.
//
// A round draws a schedule from its seed, prints it, writes it beside the
// histories and carries it out; what was hit when, which a schedule leaves open
// where it says "leader" or "owner", is written beside it as a schedule that hits the same
// again. A fault counts if it met something: a process that ran, a packet that
// was stopped. Then all faults are lifted, and within
// repairTimeout every copy must be there; a scrub must find no difference;
// everything is read once more; the histories of all clients must be
// linearizable (test/model/history); applications on a mount may have seen no error
// that the failure model does not allow; descriptors, goroutines and memory of
// every process must not have grown beyond a bound; no master may have taken a
// process for dead, by proof of death, that lived. What went wrong keeps its
// directory, which is named. The cluster goes on into the next round; in the
// short form a failed round does not end the run: its cluster is kept as it is
// and the next round begins with a new one.
//
// The driver is one goroutine, and relays have four each; recorders, relays and
// what watches processes have mutexes that are leaves, but for relay.mu, which
// is taken before pipe.mu and let go. Nothing survives a crash but the directory.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

// options say what is done and for how long.
type options struct {
	bin      string
	dir      string
	length   time.Duration
	seed     uint64
	rounds   int
	schedule string
	faults   time.Duration
	clients  int
	short    bool
	iscsi    bool
	nfs      bool
	silent   bool
	disks    bool
	clusters int
	// number of this process, from 0, among the clusters that run side by side.
	number int
}

// shortFaults is how long faults begin in a round of the short form; they last
// some seconds longer.
const shortFaults = 14 * time.Second

// numberEnv passes options.number to the process of a cluster.
const numberEnv = "ASHLAR_CHAOS_NUMBER"

func main() {
	if len(os.Args) > 1 && os.Args[1] == clientVerb {
		os.Exit(clientMain(os.Args[2:]))
	}
	if len(os.Args) > 1 && os.Args[1] == appVerb {
		os.Exit(appMain(os.Args[2:]))
	}
	var o options
	flag.StringVar(&o.bin, "bin", "bin/ashlar", "the ashlar binary")
	flag.StringVar(&o.dir, "dir", "", "where everything is kept (default: a new temporary directory, removed if all went well)")
	flag.DurationVar(&o.length, "for", 20*time.Minute, "rounds are begun for so long")
	flag.Uint64Var(&o.seed, "seed", uint64(time.Now().Unix()), "seed of the first round; the next have the next")
	flag.IntVar(&o.rounds, "rounds", 0, "rounds at most (0: as many as fit)")
	flag.StringVar(&o.schedule, "schedule", "", "a file with the faults of the only round")
	flag.DurationVar(&o.faults, "faults", 45*time.Second, "how long faults begin in a round")
	flag.IntVar(&o.clients, "clients", 3, "client processes")
	flag.BoolVar(&o.short, "short", false, fmt.Sprintf("many schedules: faults begin for %v in a round, which prints one line; a failed one does not end the run", shortFaults))
	flag.BoolVar(&o.iscsi, "iscsi", false, "every node is a gateway, and clients are initiators that share an image through all of them")
	flag.BoolVar(&o.nfs, "nfs", false, "every node is a gateway, and clients also use NFS at floating addresses")
	flag.BoolVar(&o.silent, "silent", false, "with -nfs: two more clients hold locks and let their leases expire, so a round takes up to 3 minutes")
	flag.BoolVar(&o.disks, "disks", false, "every node has file systems of its own, on disks that fail, hang and lose power, in turn")
	flag.IntVar(&o.clusters, "clusters", 1, "clusters that run side by side, and share the rounds")
	flag.Parse()
	if o.short {
		o.shorten()
	}
	inside, err := harness.Isolated()
	if !inside {
		os.Exit(enter(&o))
	}
	if err == nil {
		o.number, err = strconv.Atoi(os.Getenv(numberEnv))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		os.Exit(1)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, &o); err != nil {
		fmt.Fprintf(os.Stderr, "chaos: %v\n", err)
		stop()
		os.Exit(1) //nolint:gocritic // stop was called
	}
}

// sort is the flags that say what sort of cluster it is.
func (o *options) sort() (flags string) {
	if o.iscsi {
		flags += " -iscsi"
	}
	if o.nfs {
		flags += " -nfs"
	}
	if o.silent {
		flags += " -silent"
	}
	if o.disks {
		flags += " -disks"
	}
	return flags
}

// s3 reports whether the clients use S3.
func (o *options) s3() bool { return !o.gateways() }

// gateways reports whether the clients use iSCSI or NFS, whose gateways have an owner that faults can name.
func (o *options) gateways() bool { return o.iscsi || o.nfs }

// shorten sets what the short form has by itself and was not asked for
// otherwise.
func (o *options) shorten() {
	given := map[string]bool{}
	flag.Visit(func(f *flag.Flag) { given[f.Name] = true })
	if !given["faults"] {
		o.faults = shortFaults
	}
	if o.rounds > 0 && !given["for"] {
		o.length = math.MaxInt64 // all of them
	}
}

// enter runs this command again, once for each cluster, with a network and mounts of
// its own.
func enter(o *options) int {
	err := o.inDir(func() error {
		signal.Ignore(os.Interrupt) // it goes to the whole group
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		defer stop()
		var all []*exec.Cmd
		var errs []error
		for i := range o.clusters {
			c := harness.Isolate(ctx, append(slices.Clip(os.Args[1:]), "-dir", o.dir, "-seed", strconv.FormatUint(o.seed, 10))...)
			c.Env = append(c.Env, fmt.Sprintf("%s=%d", numberEnv, i))
			if err := c.Start(); err != nil {
				errs = append(errs, fmt.Errorf("namespaces need root: %w", err))
				break
			}
			all = append(all, c)
		}
		for _, c := range all {
			errs = append(errs, c.Wait())
		}
		if o.disks {
			errs = append(errs, printDisks(os.Stdout, o.dir))
		}
		return errors.Join(errs...)
	})
	if err != nil {
		fmt.Fprintf(os.Stderr, "chaos: %v\nchaos: everything is kept in %s\n", err, o.dir)
		return 1
	}
	return 0
}

// inDir does something with the directory where everything is kept. One that was not
// named is removed if all went well.
func (o *options) inDir(do func() error) (err error) {
	if o.dir != "" {
		if o.dir, err = filepath.Abs(o.dir); err != nil {
			return err
		}
		return errors.Join(os.MkdirAll(o.dir, 0o755), do())
	}
	if o.dir, err = os.MkdirTemp("", "ashlar-chaos-"); err != nil {
		return err
	}
	if err := do(); err != nil {
		return err
	}
	return os.RemoveAll(o.dir)
}
