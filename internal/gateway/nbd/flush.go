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
	losses    uint64
	confirmed atomic.Uint64 // the losses that a writer has received; changed under mu
}

// flush syncs the device. It fails once after each loss.
func (c *conn) flush() error {
	r := c.open.loss
	r.mu.Lock()
	defer r.mu.Unlock()
	c.confirmLosses()
	if err := c.dev.Sync(c.ctx); errors.Is(err, object.ErrUnsyncedLost) {
		r.last = err
		r.losses++
	} else if err != nil {
		return err
	}
	if c.reported == r.losses {
		return nil
	}
	c.reported = r.losses
	return r.last
}

// confirmLosses is called when the client has shown that the connection still works. open.loss.mu must be held.
func (c *conn) confirmLosses() {
	if r := c.open.loss; c.wrote.Load() {
		r.confirmed.Store(max(r.confirmed.Load(), c.reported))
	}
}
