// Package backoff computes and waits for the pauses of a retry loop (truncated exponential
// backoff). It adds no jitter.
package backoff

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// Backoff is a sequence of pauses. The first is Min, and each further one is twice as long, up
// to Max. One goroutine at a time may use it.
type Backoff struct {
	Min, Max time.Duration

	last time.Duration
}

// Next returns the next pause.
func (b *Backoff) Next() time.Duration {
	b.last = min(max(2*b.last, b.Min), b.Max)
	return b.last
}

// Reset starts the sequence again at Min.
func (b *Backoff) Reset() { b.last = 0 }

// Wait sleeps for the next pause, or until ctx ends. It reports whether ctx is still live.
func (b *Backoff) Wait(ctx context.Context, clk clock.Clock) bool {
	return clock.Sleep(ctx, clk, b.Next())
}

// WaitOr is like Wait, but also returns when wake is closed.
func (b *Backoff) WaitOr(ctx context.Context, clk clock.Clock, wake <-chan struct{}) bool {
	return clock.SleepOr(ctx, clk, b.Next(), wake)
}
