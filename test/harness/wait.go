package harness

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
)

// HangTimeout limits every wait for an event that must happen. It detects hangs and is not a
// performance target, so it is long enough for an overloaded machine.
const HangTimeout = 3 * time.Minute

const pollInterval = 50 * time.Millisecond

// errFalse is the result of a condition that does not hold.
var errFalse = errors.New("the condition is still false")

// Poll calls try until it returns nil. When the limit passes or ctx ends first, Poll returns an
// error that wraps the last error of try.
func Poll(ctx context.Context, limit time.Duration, try func() error) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for deadline := time.Now().Add(limit); ; {
		err := try()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("timed out after %v: %w", limit, err)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}

// Await polls a condition for at most HangTimeout. The description appears in the error.
func Await(ctx context.Context, description string, condition func() bool) error {
	err := Poll(ctx, HangTimeout, func() error {
		if !condition() {
			return errFalse
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("waiting for %q failed: %w", description, err)
	}
	return nil
}

// Eventually fails the test unless a condition holds within HangTimeout.
func Eventually(t testing.TB, description string, condition func() bool) {
	t.Helper()
	if err := Await(t.Context(), description, condition); err != nil {
		t.Fatal(err)
	}
}

// EventuallySucceeds fails the test with the last error of try, unless try succeeds within
// HangTimeout.
func EventuallySucceeds(t testing.TB, description string, try func() error) {
	t.Helper()
	if err := Poll(t.Context(), HangTimeout, try); err != nil {
		t.Fatalf("waiting for %q failed: %v", description, err)
	}
}

// Elapse returns after a duration, or when ctx ends. Use it only where time itself is the subject,
// such as the length of a workload or of a fault. To wait for an event, poll.
func Elapse(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// WarnIfSlow logs a warning if an operation missed its performance target. It does not fail the
// test, because the machine may be busy.
func WarnIfSlow(t testing.TB, operation string, took, target time.Duration) {
	t.Helper()
	if took > target {
		t.Logf("warning: %s took %v, the target is %v", operation, took.Round(time.Millisecond), target)
	}
}
