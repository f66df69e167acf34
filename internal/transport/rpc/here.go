package rpc

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A connection's reader serves a request itself if nothing else was received, since
// handing it to another goroutine mostly wakes a thread. If it takes long all the same,
// another goroutine reads on:
//
//	role  even: the reader reads   odd: it serves a request
//
// Whoever raises an odd role is the reader from then on.

// relieveEvery is how often requests that readers serve are looked at; one that is seen
// twice takes long. After relieveIdle looks at nothing it is not looked any more until
// there is one again.
const (
	relieveEvery = 5 * time.Millisecond
	relieveIdle  = 2 // a node that is asked now and then is not woken for nothing
)

// A reader that finds more requests when it has served one has kept them waiting. It
// hands the next over, crowdFirst of them, and twice as many each time that it is found
// again, up to crowdMax.
const (
	crowdFirst = 16
	crowdMax   = 4096
)

// HandleHere lets requests of a kind be served by the goroutine that reads their
// connection. They may wait for each other: whoever is served for long is not read
// after by the same goroutine. Those that short tells of, if it is not nil, mostly take no longer
// than waking a thread: they are served so even if more were received. It must not be
// called once Serve was.
func (s *Server) HandleHere(k wire.Kind, short func(wire.Message) bool) {
	if short == nil {
		short = func(wire.Message) bool { return false }
	}
	s.here[k] = short
}

// crowd is how many requests are handed over before one is served by the reader again.
type crowd struct {
	served bool // the last request was served by the reader
	left   int
	next   int
}

// met notes a request that the reader might serve, and tells whether it should. waited:
// it was not there yet when the reader came for it.
func (w *crowd) met(waited bool) bool {
	switch {
	case w.served && !waited:
		w.next = min(max(2*w.next, crowdFirst), crowdMax)
		w.left = w.next
	case w.served:
		w.next /= 2
	}
	w.served = w.left == 0
	w.left = max(w.left-1, 0)
	return w.served
}

// shortMax is how long requests may last that the reader serves although more were
// received, and relievedLast what is taken for one that was so long that another reads on.
const (
	shortMax     = 200 * time.Microsecond
	relievedLast = 10 * shortMax
)

// lasting is how long requests last that are short mostly: they may write to a disk that
// is slow now.
type lasting time.Duration

// short tells whether they are. If not, it is tried again after some.
func (l *lasting) short() bool {
	if *l <= lasting(shortMax) {
		return true
	}
	*l -= *l / 32
	return false
}

func (l *lasting) learn(took time.Duration) { *l += (lasting(min(took, relievedLast)) - *l) / 8 }

// herePayloadMax is the largest payload of a request that the reader serves. A larger request is
// likely part of a stream, which would stall while the reader serves it.
const herePayloadMax = 128 << 10

// serves tells whether the reader should serve the request that it has just read.
func (c *ServerConn) serves(r *Request) bool {
	short := c.server.here[r.Msg.Kind()]
	if short == nil || c.w.direct == nil { // without a socket nothing is gained
		return false
	}
	if r.held > herePayloadMax {
		return false
	}
	if short(r.Msg) && c.lasts.short() {
		return true
	}
	if !c.drained() || !c.crowd.met(socket.Waited(c.link.socket)) {
		return false
	}
	if c.held > 0 {
		c.flush()
	}
	return true
}

// errRelieved ends a reader in whose place another one reads.
var errRelieved = errors.New("another goroutine has taken over reading from the connection (an internal signal, not a failure)")

// serveHere serves a request in the goroutine of the reader.
func (c *ServerConn) serveHere(r *Request) error {
	s := c.server
	s.running.Add(1)
	defer s.running.Done()
	s.relief.serving.Add(1)
	if !s.relief.on.Load() && s.relief.on.CompareAndSwap(false, true) {
		s.running.Go(s.relieve)
	}
	role := c.role.Add(1)
	began := time.Now()
	m, err := r.handle()
	s.relief.serving.Add(-1)
	kept := c.role.CompareAndSwap(role, role+1)
	if kept {
		c.lasts.learn(time.Since(began))
	}
	switch {
	case err == ErrLater: //nolint:errorlint // it is this very one, and r may be over
	case kept:
		c.hold(r, m, err)
	default:
		r.answer(m, err)
	}
	if !kept {
		return errRelieved
	}
	return nil
}

// relief is the state of Server.relieve.
type relief struct {
	on      atomic.Bool
	serving atomic.Int32 // requests that readers serve
}

// relieve reads on in place of readers whose request takes long.
func (s *Server) relieve() {
	t := time.NewTicker(relieveEvery)
	defer t.Stop()
	for idle := 0; ; {
		select {
		case <-s.ctx.Done():
			return
		case <-t.C:
		}
		if s.relief.serving.Load() > 0 {
			idle = 0
			s.relieveLate()
			continue
		}
		if idle++; idle < relieveIdle {
			continue
		}
		s.relief.on.Store(false)
		if s.relief.serving.Load() == 0 || !s.relief.on.CompareAndSwap(false, true) {
			return // whoever serves one from now on finds that it is off
		}
	}
}

func (s *Server) relieveLate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.conns {
		role := c.role.Load()
		if role == c.roleSeen && role&1 == 1 && !s.closed && c.role.CompareAndSwap(role, role+1) {
			s.running.Go(func() {
				c.lasts = lasting(relievedLast)
				s.read(c)
			})
		}
		c.roleSeen = role
	}
}
