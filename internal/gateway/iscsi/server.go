package iscsi

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// Server is an iSCSI target node with any number of targets and portals.
//
// Lock order: Server.mu, session.mu, sender.mu. None is held while a command
// runs, or while the Directory is asked.
type Server struct {
	dir      Directory
	o        Options
	log      *socket.Log // of what anybody can cause
	acceptor *socket.Acceptor
	jobs     chan job
	idle     atomic.Int32
	// memory is what the data of all requests takes, but for those of discovery sessions.
	memory, discoveryMemory atomic.Int64
	// lastTag is the last target transfer tag.
	lastTag atomic.Uint32
	// challenges are those that logins wait to see answered.
	challenges sync.Map
	guesses    socket.Guesses

	done    chan struct{} // closed by Close
	running sync.WaitGroup

	mu        sync.Mutex
	closed    bool
	listeners map[net.Listener]bool
	conns     map[*conn]bool
	sessions  map[uint16]*session
	lastTSIH  uint16
	watching  bool
}

// NewServer returns a server that asks dir. Close ends it.
func NewServer(dir Directory, o Options) *Server {
	o.defaults()
	s := &Server{
		dir: dir, o: o, jobs: make(chan job), done: make(chan struct{}),
		listeners: map[net.Listener]bool{}, conns: map[*conn]bool{}, sessions: map[uint16]*session{},
	}
	s.log = socket.NewLog(o.Log)
	s.acceptor = socket.NewAcceptor(0, o.LoginsMax, s.log)
	return s
}

var errServerClosed = errors.New("the gateway has stopped accepting iSCSI connections on this portal")

// Serve accepts connections from ln until ctx ends or the server is closed. It closes ln, but not the connections.
func (s *Server) Serve(ctx context.Context, ln net.Listener) error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		_ = ln.Close()
		return errServerClosed
	}
	s.listeners[ln] = true
	if !s.watching {
		s.watching = true
		s.running.Go(s.watch)
		s.running.Go(s.relieve)
	}
	s.mu.Unlock()
	stop := context.AfterFunc(ctx, func() { _ = ln.Close() })
	defer stop()
	defer func() {
		_ = ln.Close()
		s.mu.Lock()
		delete(s.listeners, ln)
		s.mu.Unlock()
	}()
	err := s.acceptor.Serve(ctx, ln, func(nc net.Conn, slot *socket.Slot) { s.accept(ln, nc, slot) })
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case s.isClosed(), errors.Is(err, net.ErrClosed):
		return errServerClosed
	}
	return err
}

// accept serves a connection.
func (s *Server) accept(ln net.Listener, nc net.Conn, slot *socket.Slot) {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		_ = nc.Close()
		slot.Release()
		return
	}
	c := newConn(s, ln, nc)
	c.slot = slot
	s.conns[c] = true
	s.running.Add(1)
	s.mu.Unlock()
	go func() {
		defer s.running.Done()
		c.run()
	}()
}

// setPhase records that a connection is in full feature phase, or gone.
func (s *Server) setPhase(c *conn, to phase) {
	s.mu.Lock()
	c.phase = to
	if to == gone {
		delete(s.conns, c)
	}
	s.mu.Unlock()
	if to == gone {
		c.slot.Release()
	}
}

// Close closes every listener and connection and returns when every command has
// ended.
func (s *Server) Close() {
	s.mu.Lock()
	if !s.closed {
		s.closed = true
		close(s.done)
	}
	for ln := range s.listeners {
		_ = ln.Close()
	}
	conns := s.connections(nil)
	sessions := slices.Collect(maps.Values(s.sessions))
	s.mu.Unlock()
	for _, c := range conns {
		c.fail(errServerClosed)
	}
	for _, o := range sessions { // also those that wait for their initiator
		o.end(errServerClosed)
	}
	s.running.Wait()
}

func (s *Server) isClosed() bool {
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

// connections returns those that match. mu must be held.
func (s *Server) connections(match func(*conn) bool) []*conn {
	var out []*conn
	for c := range s.conns {
		if match == nil || match(c) {
			out = append(out, c)
		}
	}
	return out
}
