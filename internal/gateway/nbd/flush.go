package nbd

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar/internal/volume/object"
)

// lossReport passes a loss of unsynced writes, which a device reports only once, to every open connection.
// New connections get it too, until a writer has received it: they may resend a flush whose reply was lost.
type lossReport struct {
	mu        sync.Mutex // held during a flush
	last      error
	losses    atomic.Uint64 // changed under mu
	confirmed atomic.Uint64 // the losses that a writer has received; changed under mu
}

// flush syncs the device. It fails once after each loss.
func (c *conn) flush() error {
	r := c.open.loss
	r.mu.Lock()
	defer r.mu.Unlock()
	c.confirmLosses()
	err := c.syncSince(c.reported)
	if errors.Is(err, object.ErrUnsyncedLost) {
		c.reported = r.losses.Load()
	}
	return err
}

// zeroDurably zeroes a range and syncs the device. It fails if the zeros may be lost. The next flush
// then fails too, because guests ignore the error of a discard.
func (c *conn) zeroDurably(off, n uint64) error {
	r := c.open.loss
	known := r.losses.Load()
	if err := c.dev.Zero(c.ctx, off, n); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return c.syncSince(known)
}

// syncSince syncs the device, and fails if it has had more than the known losses. open.loss.mu must be held.
func (c *conn) syncSince(known uint64) error {
	r := c.open.loss
	if err := c.dev.Sync(c.ctx); errors.Is(err, object.ErrUnsyncedLost) {
		r.last = err
		r.losses.Add(1)
	} else if err != nil {
		return err
	}
	if r.losses.Load() == known {
		return nil
	}
	return r.last
}

// confirmLosses is called when the client has shown that the connection still works. open.loss.mu must be held.
func (c *conn) confirmLosses() {
	if r := c.open.loss; c.wrote.Load() {
		r.confirmed.Store(max(r.confirmed.Load(), c.reported))
	}
}
