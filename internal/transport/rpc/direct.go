package rpc

import (
	"sync"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// HandleDirect sets what answers requests of a kind from the same process in the
// goroutine that asks, see Client.Direct. It must never take one for Later, nor
// keep anything of it, and the payload of its answer is verified where the caller
// finds it. What it answers with an error may have happened, so it declines what it
// merely refuses. It must not be called once Serve was.
func (s *Server) HandleDirect(k wire.Kind, q Quick) { s.direct[k] = q }

// Direct makes a call to a server of this process that can be answered at once,
// without a goroutine taking turns with this one, and tells whether it was
// answered. If not, nothing was done: Call finds a way, also for what is refused.
// The payload of the answer is put straight where reply wants it; everything else is
// as with Call, the server's checks included.
func (c *Client) Direct(addr string, req, reply wire.Message) bool {
	answered, err := c.direct(addr, req, reply)
	return answered && err == nil
}

// DirectChange is Direct for a request that changes something and has no answer but
// that it was done: if done is true, err is what Call would return.
func (c *Client) DirectChange(addr string, req wire.Message) (done bool, err error) {
	return c.direct(addr, req, nil)
}

func (c *Client) direct(addr string, req, reply wire.Message) (answered bool, err error) {
	s := c.o.Local.find(addr)
	if s == nil {
		return false, nil
	}
	q := s.direct[req.Kind()]
	if q == nil {
		return false, nil
	}
	key := localKey{s, addr, classOf(req)}
	c.mu.Lock()
	sc := c.locals[key] // made by the first Call
	c.mu.Unlock()
	if sc == nil || !sc.peer.Principal.Administers() || !sc.takeNow() { // Call vets the others
		return false, nil
	}
	r := directPool.Get().(*Request)
	r.Peer, r.Conn, r.Msg = sc.peer, sc, req
	r.into, _ = reply.(wire.Payloader)
	r.arrived()
	m, err, what := q(r, false)
	if answered = what == Answered; answered {
		r.count(m, err)
	}
	if answered && err == nil && reply != nil {
		answered = m.Kind() == reply.Kind() && adopt(reply, m)
	}
	r.frameGone()
	*r = Request{}
	directPool.Put(r)
	if err != nil {
		err = remoteError(errorMessage(err))
	}
	return answered, err
}

var directPool = sync.Pool{New: func() any { return new(Request) }}

// takeNow is take for a request without a payload, if that need not wait.
func (c *ServerConn) takeNow() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended || c.inflight >= InflightMax {
		return false
	}
	c.inflight++
	return true
}

// adopt moves an answer into the caller's reply, whose payload is there already.
func adopt(reply, m wire.Message) bool {
	switch m := m.(type) {
	case *wire.ReadReply:
		r := reply.(*wire.ReadReply)
		r.Zero, r.Sums, r.Data = m.Zero, append(r.Sums[:0], m.Sums...), m.Data
		return true
	}
	return false
}
