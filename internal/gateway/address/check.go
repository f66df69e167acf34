//go:build linux

package address

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/program"
)

const (
	// checkEvery is how often the administrator's programs are run.
	checkEvery = 5 * time.Second
	// serviceEvery is how often the gateway's services are checked, and serviceMax how long that may take.
	serviceEvery = time.Second
	serviceMax   = 2 * time.Second
	// checkFalls is how often in a row a check fails until that counts.
	checkFalls = 3
)

// Check tells whether a service works. It returns when ctx ends.
type Check func(ctx context.Context) error

// checks knows whether this machine serves as it should.
type checks struct {
	dir string // of programs
	own map[string]Check

	mu  sync.Mutex
	why string
}

// failed returns what is wrong, "" if nothing is.
func (c *checks) failed() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.why
}

// run checks again and again until ctx ends, as long as that is needed. next is closed when it may have become so.
func (c *checks) run(ctx context.Context, every time.Duration, needed func() bool, next func() <-chan struct{}) {
	falls := map[string]int{}
	// A gateway that starts is not given the benefit of the doubt: it would have addresses before the third look.
	programs, _ := program.List(c.dir) // look says what is wrong
	for _, name := range programs {
		falls[name] = checkFalls - 1
	}
	for ctx.Err() == nil {
		changed := next()
		if needed() {
			if why := c.look(ctx, falls); ctx.Err() == nil {
				c.say(why)
			}
			pause(ctx, every)
			continue
		}
		c.say("")
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (c *checks) say(why string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.why = why
}

// look runs all checks once. falls counts how often each has failed in a row.
func (c *checks) look(ctx context.Context, falls map[string]int) (why string) {
	all, err := program.List(c.dir)
	if err != nil {
		return strings.ReplaceAll(err.Error(), "\n", ", ")
	}
	all = append(all, slices.Sorted(maps.Keys(c.own))...)
	errs := make([]error, len(all))
	var running sync.WaitGroup
	for i, name := range all {
		running.Go(func() { errs[i] = c.check(ctx, name) })
	}
	running.Wait()
	for i, name := range all {
		if errs[i] == nil {
			delete(falls, name)
		} else if falls[name]++; falls[name] >= checkFalls && why == "" {
			why = errs[i].Error()
		}
	}
	return why
}

// check runs the check of a service, or a program.
func (c *checks) check(ctx context.Context, name string) error {
	check := c.own[name]
	if check == nil {
		return program.Run(ctx, programMax, nil, name)
	}
	ctx, cancel := context.WithTimeout(ctx, serviceMax)
	defer cancel()
	if err := check(ctx); err != nil {
		return fmt.Errorf("%s: %.*s", name, program.LineMax, strings.ReplaceAll(err.Error(), "\n", ", "))
	}
	return nil
}
