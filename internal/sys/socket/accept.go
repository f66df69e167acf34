package socket

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// acceptPause is how long accepting rests when the process is out of something.
const acceptPause = 10 * time.Millisecond

// Acceptor accepts the connections of a server, from any number of listeners. A
// connection is half-open until its server has let it in: whoever has yet to say who
// they are keeps nobody out. If there are too many of them, or no descriptors, one
// goes for each that comes: of the address that has most, the oldest of which nothing was
// heard, or else the oldest.
type Acceptor struct {
	max, halfMax int
	log          *Log

	mu   sync.Mutex
	in   int                // that were let in
	half []*Slot            // in the order in which they came
	from map[netip.Addr]int // how many of half
}

// Slot is the place that a connection has at its Acceptor until Release.
type Slot struct {
	a     *Acceptor
	c     net.Conn
	from  netip.Addr
	free  func() // of a Holder, or nil
	heard bool   // something was received; guarded by Acceptor.mu, as is what follows
	idle  bool   // all that was heard is answered
	state slotState
}

// Holder is a listener that keeps its connections open beyond the end of the process. A peer hears that
// one was closed when its Slot is released, too.
type Holder interface {
	Hold(net.Conn) (free func())
}

type slotState uint8

const (
	halfOpen slotState = iota
	admitted
	evicted
	released
)

// NewAcceptor returns an Acceptor that lets in at most so many connections at once, any
// number for 0, and has at most halfMax half-open ones.
func NewAcceptor(most, halfMax int, log *Log) *Acceptor {
	return &Acceptor{max: most, halfMax: max(halfMax, 1), log: log, from: map[netip.Addr]int{}}
}

// Serve hands connections to begin until ctx ends or the listener fails. begin must not
// wait, and has to see to it that the Slot is released.
func (a *Acceptor) Serve(ctx context.Context, ln net.Listener, begin func(net.Conn, *Slot)) error {
	for {
		c, slot, err := a.accept(ctx, ln)
		if err != nil {
			return err
		}
		begin(c, slot)
	}
}

// accept waits for a connection.
func (a *Acceptor) accept(ctx context.Context, ln net.Listener) (net.Conn, *Slot, error) {
	for {
		c, err := ln.Accept()
		switch {
		case err == nil:
			slot := a.Take(c)
			if h, ok := ln.(Holder); ok {
				slot.free = h.Hold(c)
			}
			return c, slot, nil
		case ctx.Err() != nil:
			return nil, nil, err
		case Short(err):
			a.mu.Lock()
			n := len(a.half)
			a.makeRoom(n - 1)
			a.mu.Unlock()
			a.log.Warn("cannot accept a connection", "err", err, "half-open", n)
			select {
			case <-time.After(acceptPause):
			case <-ctx.Done():
			}
		case !isAny(err, acceptErrors):
			return nil, nil, err
		}
	}
}

// Take gives a connection a place among the half-open ones.
func (a *Acceptor) Take(c net.Conn) *Slot {
	s := &Slot{a: a, c: c}
	if t, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		s.from = t.AddrPort().Addr().Unmap()
	}
	a.mu.Lock()
	n := s.queue()
	a.mu.Unlock()
	if n > 0 {
		a.log.Warn("too many unauthenticated connections; closed the oldest to accept new ones", "limit", a.halfMax, "closed", n, "addr", c.RemoteAddr())
	}
	return s
}

// queue makes a connection the newest half-open one, and returns how many made room for it.
// mu must be held.
func (s *Slot) queue() (closed int) {
	a := s.a
	a.from[s.from]++
	closed = a.makeRoom(a.halfMax - 1)
	a.half, s.state = append(a.half, s), halfOpen
	return closed
}

// rest makes a connection half-open again that was let in, and has nothing to do.
func (s *Slot) rest() {
	s.a.mu.Lock()
	defer s.a.mu.Unlock()
	if s.state == admitted {
		s.a.in--
		s.idle = true
		s.queue()
	}
}

// victim returns the half-open connection that is to go first. mu must be held.
func (a *Acceptor) victim() (oldest *Slot) {
	most := 0
	for _, s := range a.half {
		if n := a.from[s.from]; n > most {
			most, oldest = n, s
		}
	}
	for _, s := range a.half {
		if a.from[s.from] < most {
			continue
		}
		if s.heard = s.heard || heard(s.c); !s.heard || s.idle {
			return s
		}
	}
	return oldest
}

// makeRoom closes half-open connections until there are no more than limit, and returns
// how many. mu must be held.
func (a *Acceptor) makeRoom(limit int) (closed int) {
	for len(a.half) > max(limit, 0) {
		s := a.victim()
		s.become(evicted)
		_ = s.c.Close()
		closed++
	}
	return closed
}

// become takes a half-open connection from among these. mu must be held.
func (s *Slot) become(state slotState) {
	a := s.a
	i := slices.Index(a.half, s)
	a.half = slices.Delete(a.half, i, i+1)
	if a.from[s.from]--; a.from[s.from] == 0 {
		delete(a.from, s.from)
	}
	s.state = state
}

// Admit lets a connection in that has said who it is. It returns false if the connection
// was closed to make room, or if as many as there may be are in.
func (s *Slot) Admit() bool {
	a := s.a
	a.mu.Lock()
	full := s.state == halfOpen && a.max > 0 && a.in >= a.max
	if s.state == halfOpen && !full {
		s.become(admitted)
		a.in++
	}
	ok := s.state == admitted
	a.mu.Unlock()
	if full {
		a.log.Warn("rejected a connection because the connection limit is reached", "limit", a.max, "addr", s.c.RemoteAddr())
	}
	return ok
}

// Release gives the place back: the connection is closed, or will be at once.
func (s *Slot) Release() {
	if s.free != nil {
		s.free()
	}
	s.a.mu.Lock()
	defer s.a.mu.Unlock()
	switch s.state {
	case halfOpen:
		s.become(released)
	case admitted:
		s.a.in--
		s.state = released
	}
}

// Evicted tells whether the connection was closed to make room: nobody needs to hear
// that it failed.
func (s *Slot) Evicted() bool {
	s.a.mu.Lock()
	defer s.a.mu.Unlock()
	return s.state == evicted
}
