package rpc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Handler answers one request in its own goroutine. ctx ends at the caller's
// deadline and when the connection is lost; work that must be finished once
// begun detaches from it (context.WithoutCancel). A nil message without an
// error is answered with Empty. An error is sent as its ashlar.Kind with its
// text.
type Handler func(ctx context.Context, r *Request) (wire.Message, error)

// Quick may answer a request at once, in the goroutine that reads the
// connection: it must not block, and alone tells whether nothing else waits to
// be read there, so that work which takes a while delays nobody. A request
// that it declines goes to the Handler of its kind; one that it takes for
// Later is answered by Request.Answer.
type Quick func(r *Request, alone bool) (m wire.Message, err error, what Outcome)

// Outcome is what a Quick did with a request.
type Outcome uint8

// The outcomes.
const (
	Declined Outcome = iota
	Answered
	Later
)

// ServerOptions are a Server's options; the zero value is good.
type ServerOptions struct {
	Local  *Local   // makes the server callable within the process
	Addrs  []string // further addresses to be known by in Local
	Clock  clock.Clock
	Logger *slog.Logger
	Meter  *meter.Node // nil: nothing is counted
	// ConnectionsMax and HalfOpenMax are how many connections there may be at once, 0 for
	// the constants of these names.
	ConnectionsMax, HalfOpenMax int
	// OnGarbage is told of every connection that was refused or broken off
	// because of what it sent; nil for the rate-limited log.
	OnGarbage func(addr string, err error)
}

// Server answers requests.
type Server struct {
	id       Identity
	o        ServerOptions
	log      *socket.Log
	acceptor *socket.Acceptor
	handlers map[wire.Kind]Handler
	quick    map[wire.Kind]Quick
	direct   map[wire.Kind]Quick
	here     map[wire.Kind]func(wire.Message) bool
	allowed  map[wire.Kind]func(*Request) error
	ledger   *ledger
	ctx      context.Context
	cancel   context.CancelFunc
	unwatch  func() // the key ring
	running  sync.WaitGroup
	work     chan *Request // to workers that wait
	idle     atomic.Int32  // how many of them there are
	relief   relief

	onDeathNotice func(*wire.DeathNotice)

	mu        sync.Mutex
	closed    bool
	listeners map[net.Listener]string
	accepted  uint64 // connections; the next one's number
	conns     map[uint64]*ServerConn
	shaking   map[uint64]net.Conn
}

// NewServer returns a server without handlers.
func NewServer(id Identity, o ServerOptions) *Server {
	if o.Clock == nil {
		o.Clock = clock.Real
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.ConnectionsMax == 0 {
		o.ConnectionsMax = ConnectionsMax
	}
	if o.HalfOpenMax == 0 {
		o.HalfOpenMax = HalfOpenMax
	}
	s := &Server{
		o: o, handlers: map[wire.Kind]Handler{}, quick: map[wire.Kind]Quick{}, direct: map[wire.Kind]Quick{}, here: map[wire.Kind]func(wire.Message) bool{}, listeners: map[net.Listener]string{},
		conns: map[uint64]*ServerConn{}, shaking: map[uint64]net.Conn{}, work: make(chan *Request),
		id: id.withKeyRing(), allowed: map[wire.Kind]func(*Request) error{}, ledger: newLedger(o.ConnectionsMax),
	}
	s.log = socket.NewLog(o.Logger)
	s.acceptor = socket.NewAcceptor(o.ConnectionsMax, o.HalfOpenMax, s.log)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.unwatch = s.id.KeyRing.OnChange(func() {
		for _, c := range s.standing() {
			c.review()
		}
	})
	s.running.Go(s.watch)
	return s
}

// Handle sets the handler for requests of a kind: (*wire.Read)(nil).Kind().
// It must not be called once Serve was.
func (s *Server) Handle(k wire.Kind, h Handler) {
	if s.handlers[k] != nil {
		panic(fmt.Sprintf("rpc: two handlers for kind %d", k))
	}
	s.handlers[k] = h
}

// HandleQuick sets what tries requests of a kind before their Handler. It is
// not asked for requests with a payload of their own memory, nor for those of
// the same process (HandleDirect). It must not be called once Serve was.
func (s *Server) HandleQuick(k wire.Kind, q Quick) { s.quick[k] = q }

// Serve accepts connections until Close, or until the listener fails.
func (s *Server) Serve(ln net.Listener) error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return errors.Join(errServerClosed, ln.Close())
	}
	s.listeners[ln] = ln.Addr().String()
	s.mu.Unlock()
	s.o.Local.add(s, slices.Concat(s.o.Addrs, []string{ln.Addr().String()}))
	if err := s.acceptor.Serve(s.ctx, ln, s.begin); s.ctx.Err() == nil {
		return err
	}
	return nil
}

// begin serves a connection that was accepted.
func (s *Server) begin(c net.Conn, slot *socket.Slot) {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		_ = c.Close()
		slot.Release()
		return
	}
	s.accepted++
	number := s.accepted
	s.shaking[number] = c
	s.running.Add(1)
	s.mu.Unlock()
	go func() {
		defer s.running.Done()
		s.serveConn(c, number, slot)
	}()
}

var errServerClosed = ashlar.E("serve", ashlar.Canceled, "", errors.New("the node's RPC server is closed and accepts no more requests"))

// errTooManyConnections has no kind, and is not told: such a server is as one that is down.
var errTooManyConnections = errors.New("the server has too many connections to accept another")

func (s *Server) serveConn(c net.Conn, number uint64, slot *socket.Slot) {
	tune(c)
	giveUp(c)
	l := newLink(c)
	var share *share
	peer, notice, err := accept(l, &s.id, func(p *Peer) (err error) {
		if !slot.Admit() {
			return errTooManyConnections
		}
		share, err = s.ledger.open(p)
		return err
	})
	if notice != nil && s.onDeathNotice != nil {
		s.onDeathNotice(notice)
	}
	s.mu.Lock()
	delete(s.shaking, number)
	if err != nil || notice != nil || s.closed {
		s.mu.Unlock()
		share.close()
		_ = c.Close()
		if err != nil && !slot.Evicted() && !hungUp(err) {
			s.garbage(c.RemoteAddr().String(), "rejected an incoming connection because its handshake failed", err)
		}
		slot.Release()
		return
	}
	sc := newServerConn(s, peer, l)
	sc.number, sc.slot, sc.share = number, slot, share
	s.conns[number] = sc
	s.mu.Unlock()
	s.running.Go(sc.w.run)
	sc.review() // the key ring may have changed since the handshake
	s.read(sc)
}

// read is the reader of a connection.
func (s *Server) read(sc *ServerConn) {
	if !sc.readLoop() {
		return
	}
	s.mu.Lock()
	delete(s.conns, sc.number)
	s.mu.Unlock()
	sc.slot.Release()
}

func (s *Server) garbage(addr, what string, err error) {
	if s.o.OnGarbage != nil {
		s.o.OnGarbage(addr, err)
		return
	}
	s.log.Warn(what, "addr", addr, "err", err)
}

// watch tells clients that the server is alive while it works for them, and
// closes connections whose peer takes nothing.
func (s *Server) watch() {
	t := s.o.Clock.NewTicker(aliveEvery)
	defer t.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-t.C():
		}
		for _, c := range s.standing() {
			c.alive()
		}
	}
}

// standing returns the connections whose handshake is over.
func (s *Server) standing() []*ServerConn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return inOrder(s.conns)
}

// inOrder returns connections as they were accepted: in the order of a map it
// would depend on where in memory they are, and a simulation would not repeat.
func inOrder[C any](m map[uint64]C) []C {
	out := make([]C, 0, len(m))
	for _, n := range slices.Sorted(maps.Keys(m)) {
		out = append(out, m[n])
	}
	return out
}

// idleWorkers is how many goroutines wait for the next request instead of
// ending: their stacks have grown to what handlers need.
const idleWorkers = 16

// run serves a request in a goroutine that is waiting for one, or in a new one.
func (s *Server) run(r *Request) {
	s.running.Add(1)
	s.hand(r)
}

// hand is run of a request that is counted in running.
func (s *Server) hand(r *Request) {
	select {
	case s.work <- r:
	default:
		go s.worker(r)
	}
}

func (s *Server) worker(r *Request) {
	for {
		r.serve()
		r = nil
		if s.idle.Add(1) > idleWorkers {
			s.idle.Add(-1)
			return
		}
		select {
		case r = <-s.work:
			s.idle.Add(-1)
		case <-s.ctx.Done():
			return
		}
	}
}

func (s *Server) handler(k wire.Kind) Handler { return s.handlers[k] }

// Close stops accepting, closes every connection and waits until all handlers
// have returned.
func (s *Server) Close() {
	s.unwatch()
	s.mu.Lock()
	s.closed = true
	conns := inOrder(s.conns)
	for _, c := range inOrder(s.shaking) {
		_ = c.Close()
	}
	s.cancel()
	for ln := range s.listeners {
		_ = ln.Close()
	}
	s.mu.Unlock()
	s.o.Local.remove(s)
	for _, c := range conns {
		c.close(errServerClosed)
	}
	s.running.Wait()
}
