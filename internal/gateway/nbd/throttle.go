package nbd

import (
	"bytes"
	"math"
	"time"
)

// A write must never wait for a limit, not even unread in the socket. Its client could be replaced
// meanwhile, and the write would overwrite newer data. So only reads and replies wait, and they hold
// neither a worker nor a buffer.

// connDelayedMax is how many requests of a connection can be delayed. Further ones ignore the limits.
const connDelayedMax = 8 * connRequestsMax

// serve carries out and answers a request within the device's limits.
func (c *conn) serve(t *task) {
	isRead := t.cmd == cmdRead
	if isRead && c.throttle(t) {
		return
	}
	if c.carryOut(t); isRead || !c.throttle(t) {
		c.answer(t)
	}
}

// throttle counts a request against the device's limits. If the request must wait, throttle frees the
// task, finishes the request in the background, and returns true.
func (c *conn) throttle(t *task) bool {
	if t.code != 0 || t.hangUp || t.cmd == cmdFlush || t.cmd == cmdBlockStatus {
		return false
	}
	n := int(min(t.n, math.MaxInt32))
	if t.cmd == cmdTrim || t.cmd == cmdWriteZeroes && t.flags&(cmdFlagNoHole|cmdFlagFastZero) != cmdFlagNoHole {
		n = 0 // no data is transferred
	}
	changed := c.dev.LimitsChanged()
	wait := c.dev.Throttle(n)
	// The channel is compared, because a nil channel cannot report new limits.
	if wait <= 0 || changed != c.dev.LimitsChanged() || !c.delayed.TryAcquire(1) {
		return false
	}
	r, reply := t.request, bytes.Clone(t.out)
	c.free(t)
	c.workers.Go(func() {
		defer c.delayed.Release(1)
		select {
		case <-time.After(wait):
		case <-changed:
		case <-c.lastRead:
		}
		c.resume(r, reply)
	})
	return true
}

// resume carries out a delayed read, or sends the reply of any other request.
func (c *conn) resume(r request, reply []byte) {
	size := 0
	if r.cmd == cmdRead {
		size = r.buffer()
	}
	t, err := c.newTask(size)
	if err != nil { // the server has stopped
		return
	}
	if t.request, t.out = r, reply; r.cmd == cmdRead {
		c.carryOut(t)
	}
	c.answer(t)
}
