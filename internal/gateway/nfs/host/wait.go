package host

import (
	"context"
)

// gate lets in as many at a time as it has room for.
type gate chan struct{}

// enter tells whether there was room before ctx ended. Then leave must follow.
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

// await tells whether something came before ctx ended.
func await[T any](ctx context.Context, ch <-chan T) bool {
	select {
	case <-ch:
		return true
	case <-ctx.Done():
		return false
	}
}
