// Command runner runs the stages of `make test`, `make test-full`, `make test-long` and
// `make stress`. It ends with a summary of all failed, flaky and skipped tests.
//
//	go run ./test/runner [FLAG...] [STAGE or TIER...] [-- FLAG OF THE STAGE...]
//
// Run it at the top of the repository. docs/internals/testing.md describes its rules.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

var (
	tierFlag   = flag.String("tier", tierQuick, "the stages to run if none is named: quick, ci or full")
	areaFlag   = flag.String("area", "", "run the tests of these areas, separated by spaces")
	longFlag   = flag.Bool("long", false, "run the stages at their full size, and print all their output")
	forFlag    = flag.Duration("for", 0, "start only the stages that fit in this time: failed stages first, then those that ran longest ago")
	cloneFlag  = flag.Bool("clone", false, "test a clean clone of HEAD instead of the working tree")
	jobsFlag   = flag.Int("jobs", 2, "number of stages that run at the same time")
	listFlag   = flag.Bool("list", false, "list the stages and their last results")
	namesFlag  = flag.Bool("names", false, "print the names of the selected stages")
	stressFlag = flag.Bool("stress", false, "repeat new and changed tests under CPU load, for the time of -for")
	baseFlag   = flag.String("base", "", "the commit that -stress compares with (default: the upstream branch, or else main)")
)

// errFailed means that the summary has reported a failure.
var errFailed = errors.New("tests failed")

func main() {
	superviseIfAsked()
	own, extra := os.Args[1:], []string(nil)
	if i := slices.Index(own, "--"); i >= 0 {
		own, extra = own[:i], own[i+1:]
	}
	_ = flag.CommandLine.Parse(own) // It exits on an error.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, flag.Args(), extra)
	stop()
	if errors.Is(err, errFailed) {
		os.Exit(1)
	} else if err != nil {
		fmt.Fprintln(os.Stderr, "runner:", err)
		os.Exit(2)
	}
}

func run(ctx context.Context, names, extra []string) error {
	if *jobsFlag < 1 || *forFlag < 0 {
		return errors.New("-jobs and -for must be positive")
	}
	if *longFlag && *forFlag > 0 {
		return errors.New(`cannot use FOR at full size: pass a flag of the stage instead, as in ARGS="-for 5m"`)
	}
	areas := strings.Fields(*areaFlag)
	if len(names)+len(areas) == 0 {
		names = []string{*tierFlag}
	}
	selected, err := selectStages(allStages(), names, areas)
	if err != nil {
		return err
	}
	if len(extra) > 0 && len(selected) > 1 {
		return errors.New("cannot pass ARGS to several stages: select one with STAGE")
	}
	for i, s := range selected {
		selected[i] = s.sized(*longFlag, extra)
	}
	h, err := openHistory()
	if err != nil {
		return err
	}
	switch {
	case *listFlag:
		listStages(os.Stdout, allStages(), h)
		return nil
	case *namesFlag:
		for _, s := range selected {
			fmt.Println(s.name)
		}
		return nil
	case os.Geteuid() != 0 && slices.ContainsFunc(selected, func(s stage) bool { return s.setup != nil }):
		return errors.New("these stages need root, to install packages, mount volumes and create network namespaces; make test does not")
	case *cloneFlag:
		return runInClone(ctx, slices.DeleteFunc(slices.Clone(os.Args[1:]), func(a string) bool { return a == "-clone" }))
	}
	return test(ctx, selected, h)
}

// test runs the stages, or the stress test, and prints the summary.
func test(ctx context.Context, stages []stage, h *history) error {
	began := time.Now()
	remove, err := buildBinary(ctx)
	if err != nil {
		return err
	}
	defer remove()
	var results []*result
	if *stressFlag {
		if results, err = stress(ctx, *baseFlag, cmp.Or(*forFlag, stressTime), os.Stdout); len(results) == 0 {
			return err
		}
	} else {
		s := scheduler{jobs: int64(*jobsFlag), history: h, out: os.Stdout}
		if *forFlag > 0 {
			s.deadline = began.Add(*forFlag)
			h.sortByUrgency(stages)
		}
		if results = s.run(ctx, stages); len(results) == 0 && ctx.Err() == nil {
			return fmt.Errorf("no stage fits in %s: `make stages` lists their budgets", *forFlag)
		}
	}
	h.printEarlierFlaky(os.Stdout, began)
	if !summarize(os.Stdout, results, time.Since(began), ctx.Err() != nil) {
		return errFailed
	}
	return nil
}

// buildBinary builds the binary that all stages test, and names it in ASHLAR_BIN. Each run has its
// own binary, so that a second run cannot replace it.
func buildBinary(ctx context.Context) (remove func(), err error) {
	dir, err := os.MkdirTemp("", "ashlar-bin-")
	if err != nil {
		return nil, err
	}
	remove = func() { os.RemoveAll(dir) }
	err = errors.Join(os.Chmod(dir, 0o755), os.Setenv("ASHLAR_BIN", dir+"/ashlar"))
	if err == nil {
		err = shell(ctx, `go build -o "$ASHLAR_BIN" ./cmd/ashlar`, os.Stdout)
	}
	if err != nil {
		remove()
		return nil, err
	}
	return remove, nil
}

// runInClone runs the runner of HEAD in a temporary clone. After a failure the clone is kept,
// because a fuzz target saves its failing input there.
func runInClone(ctx context.Context, args []string) error {
	dir, err := os.MkdirTemp("", "ashlar-clone-")
	if err != nil {
		return err
	}
	if _, err := git("clone", "--quiet", ".", dir); err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	fmt.Println("=== testing a clean clone of HEAD in", dir)
	cmd := command(ctx, os.Stdout, append([]string{"sh", "-c", `chmod 755 . && go build -o bin/runner ./test/runner && exec bin/runner "$@"`, "sh"}, args...)...)
	cmd.Dir = dir
	err = cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 && ctx.Err() == nil {
		fmt.Println("The clone is kept in", dir)
		return errFailed
	}
	return errors.Join(err, os.RemoveAll(dir))
}
