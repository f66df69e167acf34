package console

import (
	"bufio"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// The limits of a port.
const (
	requestTimeout = 10 * time.Second
	replyTimeout   = 2 * time.Minute
	idleTimeout    = 2 * time.Minute
	headerMax      = 32 << 10
	listenAgain    = 5 * time.Second // at an address that could not be had
)

// recordHandshake is the first byte that a client of TLS sends (RFC 8446, 5.1); no request of HTTP begins with it.
const recordHandshake = 22

// Port serves HTTP at one address, with TLS or without, as each client begins.
type Port struct {
	Addr        string
	Handler     http.Handler
	Certificate func() (*tls.Certificate, error)
	// Connections is how many there may be of people who have signed in. As many others
	// make room for each other.
	Connections int
	Logger      *slog.Logger

	mu  sync.Mutex
	err error
}

// Err tells why the port is not open.
func (p *Port) Err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

// Run serves until ctx ends. An address that is taken, as by the monitor of MooseFS, is waited for.
func (p *Port) Run(ctx context.Context) {
	for said := false; ctx.Err() == nil; {
		ln, err := net.Listen("tcp", p.Addr)
		p.mu.Lock()
		p.err = err
		p.mu.Unlock()
		if err == nil {
			p.Logger.Info("serving the console", "listen", p.Addr)
			said, err = false, p.serve(ctx, ln)
		}
		if !said && ctx.Err() == nil {
			said = true
			p.Logger.Warn("cannot open the console's port: the console and metrics are unavailable until it is free, or until you change listen in [console]", "err", err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(listenAgain):
		}
	}
}

func (p *Port) serve(ctx context.Context, ln net.Listener) error {
	ctx, cancel := context.WithCancel(ctx)
	begun := &begun{Listener: ln, conns: make(chan net.Conn), done: ctx.Done()}
	s := &http.Server{
		Handler: http.HandlerFunc(p.handle), ReadTimeout: requestTimeout, WriteTimeout: replyTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: headerMax,
		ErrorLog:    slog.NewLogLogger(p.Logger.Handler(), slog.LevelDebug), // of every browser that doubts the certificate
		BaseContext: func(net.Listener) context.Context { return ctx },
		ConnContext: withSlot,
	}
	secure := &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return p.Certificate() }}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		_ = s.Serve(begun) // until ctx ends; it closes ln
		_ = s.Close()
	})
	return socket.NewAcceptor(p.Connections, p.Connections, socket.NewLog(p.Logger)).Serve(ctx, ln, func(c net.Conn, slot *socket.Slot) {
		wg.Go(func() { begun.await(ctx, &conn{Conn: c, r: bufio.NewReaderSize(c, 1), slot: slot}, secure) })
	})
}

// handle keeps a fault of the handler from being lost among what the server logs of its clients.
func (p *Port) handle(w http.ResponseWriter, r *http.Request) {
	if err := contain(func() error { p.Handler.ServeHTTP(w, r); return nil }); err != nil {
		p.Logger.Error("a console request failed", "path", r.URL.Path, "err", err)
		panic(http.ErrAbortHandler)
	}
}

// begun is a listener of connections whose first byte has come.
type begun struct {
	net.Listener
	conns chan net.Conn
	done  <-chan struct{}
}

func (l *begun) await(ctx context.Context, c *conn, secure *tls.Config) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	keep := context.AfterFunc(ctx, func() { _ = c.Close() })
	first, err := c.r.Peek(1)
	if err != nil {
		return
	}
	var next net.Conn = c
	if first[0] == recordHandshake {
		next = tls.Server(c, secure)
	}
	select {
	case l.conns <- next:
		keep()
	case <-ctx.Done():
	}
}

func (l *begun) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// conn is a connection that can be looked into, and has a place until it is closed.
type conn struct {
	net.Conn
	r    *bufio.Reader
	slot *socket.Slot
}

func (c *conn) Read(b []byte) (int, error) { return c.r.Read(b) }

func (c *conn) Close() error {
	c.slot.Release()
	return c.Conn.Close()
}

type slotKey struct{}

func withSlot(ctx context.Context, c net.Conn) context.Context {
	if t, ok := c.(*tls.Conn); ok {
		c = t.NetConn()
	}
	return context.WithValue(ctx, slotKey{}, c.(*conn).slot)
}

// admit has the connection of a request make room for nobody, if there is a place for it.
func admit(r *http.Request) {
	if slot, ok := r.Context().Value(slotKey{}).(*socket.Slot); ok {
		slot.Admit()
	}
}
