package rpc

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// StartMax is the largest payload of a request that Start takes, in bytes.
const StartMax = inlinePayload

// Started is a call whose answer a function takes.
type Started struct {
	conn *clientConn
	id   uint64
}

// Start is Begin, but then is called with what Wait would return, by the goroutine
// that reads the connection: it must not block. Such calls share a connection, so
// that requests and answers travel together. Until then, or until Cancel has
// returned true, neither req nor reply may be touched. Nil means that nothing was
// begun and then is not called. A payload of req is at most StartMax.
func (c *Client) Start(addr string, req, reply wire.Message, then func(error)) *Started {
	conn := c.open(addr, func(t *target) *clientConn { return t.first(classOf(req)) })
	if conn == nil {
		return nil
	}
	p, err := conn.begin(header{}, req, reply, then)
	if err != nil {
		return nil
	}
	return &Started{conn, p.id}
}

// Cancel gives the call up, unless its answer is being received or was: then it
// returns false.
func (s *Started) Cancel() bool {
	k := s.conn.take(s.id)
	if k == nil {
		return false
	}
	s.conn.release(k)
	return true
}

// open takes a slot on one of the connections to addr; nil if there is none, or the
// server is in this process.
func (c *Client) open(addr string, choose func(*target) *clientConn) *clientConn {
	if c.o.Local.find(addr) != nil {
		return nil
	}
	c.mu.Lock()
	t := c.targets[addr]
	c.mu.Unlock()
	if t == nil {
		return nil
	}
	conn := choose(t)
	if conn == nil {
		return nil
	}
	select {
	case conn.slots <- struct{}{}:
		return conn
	default:
		return nil
	}
}

// end tells whoever waits for a call how it went. The call was taken out of
// clientConn.calls.
func (c *clientConn) end(k *call, err error) {
	then := k.then
	if then == nil {
		k.done <- err
		return
	}
	c.release(k)
	then(err)
}

// release gives back what a call took for which nobody waits.
func (c *clientConn) release(k *call) {
	k.reply, k.then = nil, nil
	c.countWaiting(k.small, -1)
	c.client.callPool.Put(k)
	<-c.slots
}

// lost ends the calls of a connection that is closed.
func (c *clientConn) lost(calls map[uint64]*call, err error) {
	err = ashlar.E("call", ashlar.Unreachable, c.addr, err)
	for _, k := range calls {
		if k.then != nil {
			go c.end(k, err) // what it does next must not hold up who closes
			continue
		}
		k.done <- err
	}
}
