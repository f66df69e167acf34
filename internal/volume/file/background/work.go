// Package background keeps the work of one client that nobody waits for: how long it may
// take, how it pauses, and that it has ended when the client has.
package background

import (
	"context"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// pauseMin and pauseMax bound the pause before a request is repeated that
// another client's change of the file keeps refusing.
const (
	pauseMin = time.Millisecond
	pauseMax = 100 * time.Millisecond
)

// Work is the background work of one client. What is added to the group is waited for by End.
type Work struct {
	sync.WaitGroup
	Base    context.Context // ends with the client
	end     context.CancelFunc
	clock   clock.Clock
	timeout time.Duration // of one piece of work; 0 for none
}

// New returns work of which each piece may take as long as timeout, or for ever if that is 0.
func New(c clock.Clock, timeout time.Duration) *Work {
	w := &Work{clock: c, timeout: timeout}
	w.Base, w.end = context.WithCancel(context.Background())
	return w
}

// End has all work end, and waits until it has.
func (w *Work) End() {
	w.end()
	w.Wait()
}

// Context returns the context of one piece of work.
func (w *Work) Context() (context.Context, context.CancelFunc) { return w.Bounded(w.Base) }

// Bounded adds the timeout of a piece of work to a context.
func (w *Work) Bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if w.timeout > 0 {
		return context.WithTimeout(ctx, w.timeout)
	}
	return ctx, func() {}
}

// NewBackoff returns the pauses between the attempts of one request.
func NewBackoff() backoff.Backoff { return backoff.Backoff{Min: pauseMin, Max: pauseMax} }

// Pause waits for the next pause of b. It returns the error of ctx.
func (w *Work) Pause(ctx context.Context, b *backoff.Backoff) error {
	b.Wait(ctx, w.clock)
	return ctx.Err()
}

// WaitAtMost waits until ch is closed, for at most d if that is not negative.
func (w *Work) WaitAtMost(ctx context.Context, ch <-chan struct{}, d time.Duration) error {
	var timer chan struct{}
	if d >= 0 {
		timer = make(chan struct{})
		stop := w.clock.AfterFunc(d, func() { close(timer) })
		defer stop()
	}
	select {
	case <-ch:
	case <-timer:
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// IsClosed tells whether ch is closed.
func IsClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}
