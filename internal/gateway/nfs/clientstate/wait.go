package clientstate

import (
	"context"
)

// gate is a counting semaphore.
type gate chan struct{}

// enter acquires the gate, and reports whether it did before ctx ended. If so, leave must follow.
func (g gate) enter(ctx context.Context) bool {
	select {
	case g <- struct{}{}:
		return true
	default:
	}
	select {
	case g <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (g gate) leave() { <-g }

// await reports whether ch delivered before ctx ended.
func await[T any](ctx context.Context, ch <-chan T) bool {
	select {
	case <-ch:
		return true
	case <-ctx.Done():
		return false
	}
}
