package rpc

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// Pending is a call that has been sent and whose answer is not awaited yet.
type Pending struct {
	conn *clientConn
	id   uint64
	call *call
	f    *frame
	lent bool
}

// Begin sends req on a connection there is, without blocking, and leaves
// waiting for the answer to Pending.Wait, which must follow: until it has
// returned neither req nor reply may be touched. It returns nil if Call must be
// used instead, because there is no connection yet or the server is in this
// process.
func (c *Client) Begin(addr string, req, reply wire.Message) *Pending {
	conn := c.open(addr, func(t *target) *clientConn { return t.existing(req) })
	if conn == nil {
		return nil
	}
	p, err := conn.begin(header{}, req, reply, nil)
	if err != nil {
		return nil
	}
	return &p
}

// Answered tells whether Wait would not block.
func (p *Pending) Answered() bool { return len(p.call.done) > 0 }

// Wait waits for the answer, as Call does.
func (p *Pending) Wait(ctx context.Context) error { return p.wait(ctx) }

// begin sends a request, for which the caller has taken a slot. then, if it is not
// nil, is told of the answer instead of Pending.
func (c *clientConn) begin(h header, req, reply wire.Message, then func(error)) (Pending, error) {
	f, err := newFrame(h, req)
	if err != nil {
		<-c.slots
		return Pending{}, err
	}
	k := c.client.callPool.Get().(*call)
	k.reply, k.then, k.small = reply, then, isSmall(req)
	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		f.recycle()
		<-c.slots
		return Pending{}, errStale
	}
	c.nextID++
	id := c.nextID
	c.calls[id] = k
	c.countWaiting(k.small, 1)
	alone := len(c.calls) == 1
	c.mu.Unlock()
	f.number(id)
	p := Pending{conn: c, id: id, call: k, f: f, lent: f.lent}
	_ = c.w.send(f, alone || then != nil, 0) // if it fails, close fails the call
	return p, nil
}

func (p *Pending) wait(ctx context.Context) error {
	c, k := p.conn, p.call
	small := k.small // k returns to the pool
	defer func() {
		c.countWaiting(small, -1)
		<-c.slots
	}()
	select {
	case err := <-k.done:
		if p.lent {
			c.w.detach(p.f) // the answer may have come before all was sent
		}
		k.reply = nil
		k.abandoned.Store(false)
		c.client.callPool.Put(k)
		return err
	case <-ctx.Done():
		if p.lent {
			c.w.detach(p.f)
		}
		c.abandon(p.id, k)
		return contextError(ctx, c.addr)
	}
}
