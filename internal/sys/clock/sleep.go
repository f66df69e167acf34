package clock

import (
	"context"
	"time"
)

// Sleep waits for d, or until ctx ends. It reports whether ctx is still live.
func Sleep(ctx context.Context, clk Clock, d time.Duration) bool { return SleepOr(ctx, clk, d, nil) }

// SleepOr is like Sleep, but also returns when wake is closed.
func SleepOr(ctx context.Context, clk Clock, d time.Duration, wake <-chan struct{}) bool {
	timer := make(chan struct{})
	stop := clk.AfterFunc(d, func() { close(timer) })
	defer stop()
	select {
	case <-timer:
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
