//go:build linux

package address

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/program"
)

// serviceTiming is the timing of the checks of the gateway's own services.
var serviceTiming = checkTiming{interval: time.Second, timeout: 2 * time.Second, fall: 3, rise: 1}

// timingBytesMax is how much of a program is searched for its timing.
const timingBytesMax = 4 << 10

// Check tells whether a service works. It returns when ctx ends.
type Check func(ctx context.Context) error

// checkState turns the results of one health check into a verdict.
type checkState struct {
	failures, successes int // in a row
	// unproven makes the first result count at once. Otherwise a gateway that starts broken would
	// get addresses before the check has failed often enough.
	unproven bool
	failure  string // empty while the check passes
}

func (s *checkState) record(t checkTiming, err error) {
	if err == nil {
		if s.failures, s.successes = 0, s.successes+1; s.successes >= t.rise {
			s.failure = ""
		}
	} else if s.failures, s.successes = s.failures+1, 0; s.failures >= t.fall || s.unproven || s.failure != "" {
		s.failure = err.Error()
	}
	s.unproven = false
}

// checks runs the health checks of a gateway. Each has its own goroutine, so that a slow check
// delays no other.
type checks struct {
	dir string // of programs
	own map[string]Check

	mu       sync.Mutex
	unlisted string // why the programs cannot be listed
	states   map[string]*checkState
}

// failed returns the failure of the first check that fails, or "".
func (c *checks) failed() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unlisted != "" {
		return c.unlisted
	}
	for _, name := range slices.Sorted(maps.Keys(c.states)) {
		if f := c.states[name].failure; f != "" {
			return f
		}
	}
	return ""
}

// run runs the checks while they are needed, until ctx ends. next is closed when they may have
// become needed.
func (c *checks) run(ctx context.Context, needed func() bool, next func() <-chan struct{}) {
	var running sync.WaitGroup
	defer running.Wait()
	stops := map[string]context.CancelFunc{}
	for starting := true; ctx.Err() == nil; {
		changed := next()
		active := needed()
		names, unlisted := c.list(active)
		c.mu.Lock()
		c.unlisted = unlisted
		states := map[string]*checkState{}
		for _, name := range names {
			if states[name] = c.states[name]; states[name] == nil {
				state := &checkState{unproven: starting && c.own[name] == nil}
				checkCtx, stop := context.WithCancel(ctx)
				states[name], stops[name] = state, stop
				running.Go(func() { c.repeat(checkCtx, name, state) })
			}
		}
		c.states = states
		c.mu.Unlock()
		for name, stop := range stops {
			if states[name] == nil {
				stop()
				delete(stops, name)
			}
		}
		if active {
			starting = false
			clock.Sleep(ctx, clock.Real, programTiming.interval)
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// list returns the names of the checks to run, and why programs are missing among them.
func (c *checks) list(active bool) (names []string, unlisted string) {
	if !active {
		return nil, ""
	}
	names, err := program.List(c.dir)
	if err != nil {
		unlisted = strings.ReplaceAll(err.Error(), "\n", ", ")
	}
	return slices.AppendSeq(names, maps.Keys(c.own)), unlisted
}

// repeat runs one check until ctx ends.
func (c *checks) repeat(ctx context.Context, name string, state *checkState) {
	for ctx.Err() == nil {
		timing, err := c.check(ctx, name)
		if ctx.Err() != nil {
			return
		}
		c.mu.Lock()
		state.record(timing, err)
		c.mu.Unlock()
		clock.Sleep(ctx, clock.Real, timing.interval)
	}
}

// check runs the check of a service, or a program, once.
func (c *checks) check(ctx context.Context, name string) (checkTiming, error) {
	check := c.own[name]
	if check == nil {
		timing, err := readTiming(name)
		if err != nil {
			return timing, fmt.Errorf("%s: %w", filepath.Base(name), err)
		}
		return timing, program.Run(ctx, timing.timeout, nil, name)
	}
	ctx, cancel := context.WithTimeout(ctx, serviceTiming.timeout)
	defer cancel()
	if err := check(ctx); err != nil {
		return serviceTiming, fmt.Errorf("%s: %.*s", name, program.LineMax, strings.ReplaceAll(err.Error(), "\n", ", "))
	}
	return serviceTiming, nil
}

// readTiming reads the timing of a program. It fails for a program that must not be run.
func readTiming(name string) (checkTiming, error) {
	if err := program.Guarded(name); err != nil {
		return programTiming, err
	}
	f, err := os.Open(name)
	if err != nil {
		return programTiming, nil //nolint:nilerr // a binary may be executable without being readable
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, timingBytesMax))
	if err != nil {
		return programTiming, err
	}
	return parseTiming(string(text))
}
