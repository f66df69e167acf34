package nbd

import (
	"errors"
	"sync"

	"github.com/ashlarfs/ashlar/internal/volume/object"
)

// lossReport keeps a loss of unsynced writes, which a device reports only once, until a client has
// received it. The connection may break before that, and the resent flush must then fail too.
type lossReport struct {
	mu   sync.Mutex // held during a flush
	lost error
}

// flush syncs the device. After a loss it fails once on each connection, until one of those flushes again.
func (c *conn) flush() error {
	r := &c.share.loss
	r.mu.Lock()
	defer r.mu.Unlock()
	c.confirmLoss()
	if err := c.dev.Sync(c.ctx); errors.Is(err, object.ErrUnsyncedLost) {
		r.lost = err
	} else if err != nil {
		return err
	}
	c.reported = r.lost
	return r.lost
}

// confirmLoss is called when the client has shown that the connection still works. share.loss.mu must be held.
func (c *conn) confirmLoss() {
	if r := &c.share.loss; errors.Is(r.lost, c.reported) {
		r.lost = nil
	}
}
