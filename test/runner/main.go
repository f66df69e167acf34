// Command runner runs the stages of `make test` and `make test-full`, and prints a summary with
// every failure and every skipped test.
//
//	go run ./test/runner [-full] [-jobs N] [STAGE or AREA...]
//	go run ./test/runner -list
//
// Run it at the top of the repository. A stage that exceeds its time budget gets a warning. Only a
// hang fails by the clock, and go test then prints the stacks of all goroutines.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

func main() {
	full := flag.Bool("full", false, "run the stages of make test-full, and install the packages that they need")
	jobs := flag.Int("jobs", 2, "number of stages that run at the same time")
	list := flag.Bool("list", false, "list the stages")
	flag.Parse()
	if *list {
		listStages(os.Stdout)
		return
	}
	if *jobs < 1 {
		exit(2, fmt.Errorf("-jobs is %d; it must be at least 1", *jobs))
	}
	tier := quickStages
	if *full {
		tier = fullStages
	}
	selected, err := selectStages(tier, flag.Args())
	if err != nil {
		exit(2, err)
	}
	if *full && os.Geteuid() != 0 {
		exit(2, fmt.Errorf("make test-full needs root, to mount volumes and create network namespaces; make test does not"))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	began := time.Now()
	if err := prepare(ctx, selected); err != nil {
		exit(1, err)
	}
	if !summarize(os.Stdout, runStages(ctx, selected, *jobs), time.Since(began)) {
		os.Exit(1)
	}
}

func exit(status int, err error) {
	fmt.Fprintln(os.Stderr, "runner:", err)
	os.Exit(status)
}

// prepare runs the setup commands of the stages, and builds the binary that all of them test.
func prepare(ctx context.Context, stages []stage) error {
	var commands []string
	for _, s := range stages {
		for _, c := range s.setup {
			if !slices.Contains(commands, c) {
				commands = append(commands, c)
			}
		}
	}
	binary, err := filepath.Abs("bin/test/ashlar")
	if err != nil {
		return err
	}
	if err := os.Setenv("ASHLAR_BIN", binary); err != nil {
		return err
	}
	for _, c := range append(commands, `go build -o "$ASHLAR_BIN" ./cmd/ashlar`) {
		fmt.Println("===", c)
		cmd := exec.CommandContext(ctx, "sh", "-c", c)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("%s: %w", c, err)
		}
	}
	return nil
}

// runStages starts the stages in order, at most jobs at a time.
func runStages(ctx context.Context, stages []stage, jobs int) []*result {
	results := make([]*result, len(stages))
	var running errgroup.Group
	running.SetLimit(jobs)
	for i, s := range stages {
		if s.exclusive {
			_ = running.Wait() // errors are in the results
			results[i] = runStage(ctx, s, os.Stdout)
			continue
		}
		running.Go(func() error {
			results[i] = runStage(ctx, s, os.Stdout)
			return nil
		})
	}
	_ = running.Wait()
	return results
}

// runStage runs one stage and prints its progress and the output of its failed tests.
func runStage(ctx context.Context, s stage, out io.Writer) *result {
	r := &result{stage: s}
	if s.unavailable != nil {
		if r.skipReason = s.unavailable(); r.skipReason != "" {
			return r
		}
	}
	fmt.Fprintf(out, "=== stage %s started\n", s.name)
	began := time.Now()
	args := s.commandLine()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = time.Minute // for processes that a test left with its output open
	events := newEventLog(r, out)
	cmd.Stdout, cmd.Stderr = events, events
	r.err = cmd.Run()
	events.flush()
	r.elapsed = time.Since(began)
	fmt.Fprintf(out, "=== stage %s: %s in %s\n", s.name, r.verdict(), r.elapsed.Round(time.Second))
	return r
}
