// Command store compares the packages store and chunkstore on one disk. It needs root.
//
// Each figure includes the work that a store has put off, such as its checkpoints.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime/pprof"
	"strings"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/test/bench/figures"
	"github.com/ashlarfs/ashlar/test/bench/loop"
	"github.com/ashlarfs/ashlar/test/harness"
)

// session is one run of the benchmark.
type session struct {
	size     uint64 // of the image
	duration time.Duration
	only     *regexp.Regexp
	device   loop.Device

	results figures.Results
	bars    []figures.Bar
	limits  []figures.Limit
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "store:", err)
		os.Exit(1)
	}
}

func run() error {
	var s session
	var strict bool
	imageMiB := flag.Int("mib", 2048, "size of the image in MiB, which is 80 % of the disk")
	reps := flag.Int("reps", 3, "number of repetitions")
	only := flag.String("only", "", "run only the scenarios that match this regular expression")
	names := flag.String("subjects", "old,new", "the stores to measure")
	profile := flag.String("cpuprofile", "", "write a CPU profile to this file")
	flag.DurationVar(&s.duration, "time", 5*time.Second, "duration of each load; six times as long on the modelled hard disk")
	figures.TargetsFlag(&strict)
	flag.Parse()
	ctx := context.Background()
	if isolated, err := harness.Isolated(); err != nil {
		return err
	} else if !isolated {
		cmd := harness.Isolate(ctx, os.Args[1:]...)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		return cmd.Run()
	}
	dir, err := os.MkdirTemp("", "ashlar-bench-store")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if s.only, err = regexp.Compile(*only); err != nil {
		return err
	}
	s.size, s.device.Dir = uint64(*imageMiB)*mib, filepath.Join(dir, "disk")
	if *profile != "" {
		f, err := os.Create(*profile)
		if err != nil {
			return err
		}
		if err := pprof.StartCPUProfile(f); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	for round := range *reps {
		for _, sc := range scenarios {
			for _, name := range figures.Order(strings.Split(*names, ","), round) {
				if err := s.run(ctx, sc, name); err != nil {
					return fmt.Errorf("%s of the %s store: %w", sc.name, name, err)
				}
			}
		}
	}
	s.results.Print(os.Stdout, []string{"old", "new"}, []figures.Pair{newToOld})
	return figures.Verdict(os.Stdout, append(s.results.Missed(s.bars), s.results.Exceeded(s.limits)...), strict)
}

var newToOld = figures.Pair{Subject: "new", Other: "old"}

// run runs a scenario on a new file system.
func (s *session) run(ctx context.Context, sc scenario, name string) (err error) {
	if !s.only.MatchString(sc.name) || sc.onlyNew && name != "new" {
		return nil
	}
	fmt.Fprintf(os.Stderr, "%s: %s\n", sc.name, name)
	t := &trial{session: s, name: name, disk: disk{fs: vfs.OS, dir: filepath.Join(s.device.Dir, "store"), smallCaches: sc.smallCaches}}
	if sc.hardDisk {
		t.useHardDisk()
	} else {
		if s.device.Path == "" {
			// The journals of the store and of ext4 come on top.
			if s.device, err = loop.New(ctx, s.device.Dir, int(s.size/mib*5/4)+400); err != nil {
				return err
			}
		}
		if err := s.device.Mount(ctx); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, syscall.Unmount(s.device.Dir, 0)) }()
	}
	if t.subject, err = subjects[name](t.disk, true); err != nil {
		return err
	}
	sc.run(t)
	if t.subject != nil {
		t.check(t.close())
	}
	return t.err
}
