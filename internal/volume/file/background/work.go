// Package background keeps the work of one client that nobody waits for: how long it may
// take, how it pauses, and that it has ended when the client has.
package background

import (
	"context"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// PauseMin and pauseMax bound the pause before a request is repeated that
// another client's change of the file keeps refusing.
const (
	PauseMin = time.Millisecond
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

// Pause pauses, longer each time.
func (w *Work) Pause(ctx context.Context, pause *time.Duration) error {
	ch := make(chan struct{})
	stop := w.clock.AfterFunc(*pause, func() { close(ch) })
	defer stop()
	*pause = min(2**pause, pauseMax)
	select {
	case <-ch:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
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
