// Package hostcheck finds the faults of a machine that would keep a node or a client from working.
// `ashlar doctor` runs all checks, and `ashlar install` runs those that concern a new configuration.
//
// The checks change nothing and open no port. Each has a time limit, so a hung disk or name server
// produces a finding instead of a hang.
package hostcheck

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/config"
)

// Timeout limits each check. All checks run at the same time.
const Timeout = 10 * time.Second

// Level says how serious a finding is.
type Level string

// The levels.
const (
	OK      Level = "ok"
	Note    Level = "note"    // matters only for some uses
	Warning Level = "warning" // Ashlar works, but is less safe or lacks a feature
	Error   Level = "error"   // Ashlar cannot work correctly
)

// Finding is one result of a check.
type Finding struct {
	Check string `json:"check"` // such as "ports"; the names never change
	Level Level  `json:"level"`
	What  string `json:"what"`
	Next  string `json:"next,omitempty"` // the next step; empty only for OK
}

// Findings collects the results of one check.
type Findings []Finding

// OKf adds a good result.
func (f *Findings) OKf(format string, a ...any) { f.Addf(OK, "", format, a...) }

// Addf adds a result with its next step.
func (f *Findings) Addf(level Level, next, format string, a ...any) {
	*f = append(*f, Finding{Level: level, What: fmt.Sprintf(format, a...), Next: next})
}

// Check examines one aspect of a machine.
type Check struct {
	Name    string
	Subject string // what Run examines, for the finding that reports a timeout
	Run     func(context.Context, *Findings)
}

// Host describes the intended use of a machine.
type Host struct {
	Node *config.Serve // nil on a client
	// New is set if Node has never run, so that its ports must be free and its directories may be missing.
	New bool
	// Masters has the addresses from the client file, if the machine is a client.
	Masters []string
}

// Checks returns all checks of the machine.
func (h Host) Checks() []Check {
	return slices.Concat([]Check{
		{"kernel", "the kernel", h.checkKernel},
		{"fuse", "the FUSE device", h.checkFUSE},
		{"clock", "the clock", checkClock},
		{"encryption", "the encryption at rest", h.checkEncryption},
	}, h.configurationChecks(), h.driveChecks(), h.sambaChecks())
}

// configurationChecks returns the checks that compare the configuration with the machine.
func (h Host) configurationChecks() []Check {
	return slices.Concat(h.nameChecks(), h.portChecks(), h.directoryChecks())
}

// NewNode returns the warnings and errors of a configuration that has just been written.
func NewNode(ctx context.Context, node *config.Serve) []Finding {
	all := Run(ctx, Host{Node: node, New: true}.configurationChecks())
	return slices.DeleteFunc(all, func(f Finding) bool { return f.Level == OK || f.Level == Note })
}

// Run runs checks in parallel, and returns their findings in order.
func Run(ctx context.Context, checks []Check) []Finding {
	results := make([][]Finding, len(checks))
	var wg sync.WaitGroup
	for i, c := range checks {
		wg.Go(func() { results[i] = c.run(ctx) })
	}
	wg.Wait()
	return slices.Concat(results...)
}

func (c Check) run(ctx context.Context) []Finding {
	found, err := Bounded(ctx, func(ctx context.Context) (f Findings, _ error) {
		c.Run(ctx, &f)
		return f, nil
	})
	if err != nil {
		found.Addf(Error, "look for a hung disk or network mount in the kernel log: journalctl -k", "cannot check %s: %v", c.Subject, err)
	}
	for i := range found {
		found[i].Check = c.Name
	}
	return found
}

// Bounded calls f, and abandons it if it does not return within Timeout. A system call on a hung disk
// cannot be canceled.
func Bounded[T any](ctx context.Context, f func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, Timeout, fmt.Errorf("no response within %v", Timeout))
	defer cancel()
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := f(ctx)
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		var zero T
		return zero, context.Cause(ctx)
	}
}
