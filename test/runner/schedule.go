package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

// A scheduler starts stages in order, and records their results.
type scheduler struct {
	jobs     int64     // the number of stages that run at the same time
	deadline time.Time // if set, a stage starts only if its budget ends before this time
	history  *history
	out      io.Writer

	installed []string // the setup commands that have succeeded
}

// run returns the results of the stages that it started.
func (c *scheduler) run(ctx context.Context, stages []stage) (results []*result) {
	slots := semaphore.NewWeighted(c.jobs)
	var running sync.WaitGroup
	var postponed []string
	for _, s := range stages {
		weight := int64(1)
		if s.exclusive {
			weight = c.jobs
		}
		if slots.Acquire(ctx, weight) != nil {
			break
		}
		if !c.deadline.IsZero() && time.Until(c.deadline) < s.budget {
			postponed = append(postponed, s.name)
			slots.Release(weight)
			continue
		}
		r := &result{stage: s}
		results = append(results, r)
		ready := c.prepare(ctx, r)
		running.Go(func() {
			if ready {
				fmt.Fprintf(c.out, "=== stage %s started\n", s.name)
				*r = *runStage(ctx, s, c.out)
			}
			slots.Release(weight)
			if classifyFailures(r) && slots.Acquire(ctx, c.jobs) == nil { // A test is repeated alone.
				repeatFailures(ctx, r, c.out)
				slots.Release(c.jobs)
			}
			fmt.Fprintf(c.out, "=== stage %s: %s in %s\n", s.name, r.verdict(), r.elapsed.Round(time.Second))
			if ctx.Err() != nil {
				return
			}
			if err := c.history.record(r); err != nil {
				r.remarks = append(r.remarks, fmt.Sprintf("warning: cannot save the result of stage %s: %v", s.name, err))
			}
		})
	}
	running.Wait()
	if len(postponed) > 0 {
		fmt.Fprintln(c.out, "=== no time was left for these stages:", strings.Join(postponed, " "))
	}
	return results
}

// prepare runs the setup commands of a stage. If the stage cannot run, prepare enters the cause in
// its result and returns false.
func (c *scheduler) prepare(ctx context.Context, r *result) bool {
	if r.stage.unavailable != nil {
		if r.skipReason = r.stage.unavailable(); r.skipReason != "" {
			return false
		}
	}
	for _, line := range r.stage.setup {
		if slices.Contains(c.installed, line) {
			continue
		}
		if r.err = shell(ctx, line, c.out); r.err != nil {
			return false
		}
		c.installed = append(c.installed, line)
	}
	return true
}

// runStage runs the command of a stage once. It prints the progress and the output of failed tests.
func runStage(ctx context.Context, s stage, out io.Writer) *result {
	r := &result{stage: s}
	if s.packages == "" { // go test has its own timeout, which also prints the stacks.
		var cancel func()
		ctx, cancel = context.WithTimeoutCause(ctx, s.hangTimeout(), fmt.Errorf("did not end within %s", s.hangTimeout()))
		defer cancel()
	}
	began := time.Now()
	events := newEventLog(r, out)
	cmd := command(ctx, events, append([]string{"/proc/self/exe", supervisorArg}, s.commandLine()...)...)
	cmd.Env = append(os.Environ(), strings.Fields(s.env)...)
	if r.err = cmd.Run(); ctx.Err() != nil {
		r.err = context.Cause(ctx)
	}
	events.flush()
	r.elapsed = time.Since(began)
	if p := cmd.ProcessState; p != nil {
		r.cpu = p.UserTime() + p.SystemTime()
		if p.ExitCode() == 1 && len(r.failed) > 0 && ctx.Err() == nil {
			r.err = nil // The failed tests explain the exit status.
		}
	}
	if s.program != "" && r.err == nil {
		r.passed = append(r.passed, testID{pkg: s.name})
	}
	return r
}
