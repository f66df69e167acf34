package nfs

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A blocking LOCK first waits in the masters' queue, while the call is in progress. A program cannot
// be interrupted during that time, so the wait is short if the client can be called back. The call
// is then denied, and CB_NOTIFY_LOCK tells the client when to ask again (RFC 8881, 20.11).
const (
	// lockWait is the longest wait within a call. Clients without a back channel always get it.
	lockWait = 20 * time.Second
	// firstLockWait is the wait within a call for a client with a back channel. It doubles each time
	// that another waiter takes the lock first, so that queued waiters cannot starve the client.
	firstLockWait = 250 * time.Millisecond
	// waiterTimeout is how long a denied request is remembered. Linux repeats it every 30 s.
	waiterTimeout = 45 * time.Second
	// lockPoll is how soon a client is told to ask again if the masters cannot watch its lock.
	lockPoll = 500 * time.Millisecond
	// notifiedMax is how many denied requests of a client are remembered.
	notifiedMax = 1024
)

// lockWaiter is a denied request whose client is to be notified. caller.mu guards wait.
type lockWaiter struct {
	open   *open
	wait   time.Duration // within the next call
	cancel context.CancelFunc
}

// await waits for a lock that was denied. wait is the result of stopWaiting.
func (c *compound) await(l *locking, want wire.Lock, wait time.Duration) (granted bool, err error) {
	x := c.session.caller
	notify := l.name != "" && x.reachable()
	if !notify {
		wait = lockWait
	}
	if over, yes := c.session.mayWait(); yes {
		defer over()
		patience, cancel := context.WithTimeout(l.ended, wait)
		defer cancel()
		granted, err = c.record.WaitLock(c.ctx, patience, want)
	}
	if notify && !granted && err == nil {
		x.startWaiting(l, want, c.s.handle(&c.cur), wait)
	}
	return granted, err
}

// stopWaiting forgets an earlier request for a lock, and returns how long the new one may wait
// within its call.
func (x *caller) stopWaiting(want wire.Lock) time.Duration {
	x.mu.Lock()
	defer x.mu.Unlock()
	w := x.waiters[want]
	if w == nil {
		return firstLockWait
	}
	w.cancel()
	delete(x.waiters, want)
	return w.wait
}

// stopWaitersOf forgets the requests that were made through an open file. mu must be held.
func (x *caller) stopWaitersOf(o *open) {
	for _, w := range x.waiters {
		if w.open == o {
			w.cancel()
		}
	}
}

// startWaiting has the client notified when a lock is available.
func (x *caller) startWaiting(l *locking, want wire.Lock, handle []byte, wait time.Duration) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(x.waiters) >= notifiedMax || x.waiters[want] != nil || l.open.closed {
		return
	}
	ctx, cancel := context.WithTimeout(x.ended, waiterTimeout)
	w := &lockWaiter{open: l.open, wait: wait, cancel: cancel}
	x.waiters[want] = w
	context.AfterFunc(ctx, func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		if x.waiters[want] == w {
			delete(x.waiters, want)
		}
	})
	go func() {
		if x.record.WatchLock(ctx, want) {
			x.mu.Lock()
			w.wait = min(2*wait, lockWait)
			x.mu.Unlock()
		} else if clock.Sleep(x.record.Staying(), clock.Real, lockPoll); ctx.Err() != nil {
			return
		}
		x.notifyLock(ctx, handle, l.name) // if the client is moving, it then asks its next gateway
	}()
}

// notifyLock sends CB_NOTIFY_LOCK until the client has received it.
func (x *caller) notifyLock(ctx context.Context, handle []byte, owner string) {
	for ctx.Err() == nil {
		st, err := x.callBack(ctx, cbNotifyLock, func(w *xdr.Writer) {
			w.Opaque(handle)
			w.Uint64(x.id)
			w.Text(owner)
		})
		if err == nil && st != errDelay || !clock.Sleep(x.record.Staying(), clock.Real, callbackPause) {
			return
		}
	}
}
