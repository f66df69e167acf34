package nfs

import (
	"context"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
)

// A command that changes the exports waits until each gateway has reloaded them or its session has expired. So a
// gateway may use its exports only during the session in which it has read them.

const (
	// reloadTimeout is how long a call waits for current exports before its connection is closed.
	reloadTimeout = 10 * time.Second
	// reloadPause is the least time between a failed load and the next.
	reloadPause = 50 * time.Millisecond
)

// Lease is the state of a session with the masters.
type Lease interface {
	Session() ashlar.SessionID
	LeaseLeft() time.Duration
}

// Reloader passes requests for a reload to [Run]. Concurrent requests share one load. The zero value is ready to use.
type Reloader struct {
	mu   sync.Mutex
	next *load  // has not begun yet
	wake func() // ends the wait of Run
}

// load is one reading of the configuration.
type load struct {
	done chan struct{}
	err  error
}

// Reload returns when the gateway has applied all changes from before the call.
func (r *Reloader) Reload(ctx context.Context) error {
	r.mu.Lock()
	if r.next == nil {
		r.next = &load{done: make(chan struct{})}
	}
	l := r.next
	if r.wake != nil {
		r.wake()
	}
	r.mu.Unlock()
	select {
	case <-l.done:
		return l.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// begin returns the function that answers the requests so far. A later request calls wake.
func (r *Reloader) begin(wake func()) (finish func(error)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	l := r.next
	r.next, r.wake = nil, wake
	return func(err error) {
		if l != nil {
			l.err = err
			close(l.done)
		}
	}
}

// awaitCurrent waits until the server has every change of the exports that a command has confirmed.
// It returns false after a timeout.
func (r *service) awaitCurrent(ctx context.Context) bool {
	current := func() bool { return r.Lease.LeaseLeft() > 0 && uint64(r.Lease.Session()) == r.loadedIn.Load() }
	if r.Lease == nil || current() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, reloadTimeout)
	defer cancel()
	for ctx.Err() == nil {
		if r.Reloader.Reload(ctx) == nil || current() {
			return true
		}
	}
	return false
}
