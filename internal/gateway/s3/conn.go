package s3

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/bufpool"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
)

const (
	// sessionTimeout bounds how long a new connection waits for a session with the masters.
	sessionTimeout = 10 * time.Second
	// batchBytesMax is the largest body that is sent in one write with its headers.
	batchBytesMax = 60 << 10
)

var batches = bufpool.New(bufpool.Size(batchBytesMax), 0)

// conn is a client's connection, below TLS. It belongs to the session in which it was accepted, and
// is closed when that expires. So a request that a paused gateway finds in its socket buffers cannot
// take effect after the client has repeated it elsewhere (I-7).
type conn struct {
	net.Conn
	server  *Server
	slot    *socket.Slot
	session *bucket.Session // nil if there was none: the only request gets a 503
	remote  netip.Addr
	ctx     context.Context // has the conn as the value of connKey
	served  chan struct{}   // closed when net/http is done with the connection

	// The requests of a connection run one after another, and share these fields.
	admitted  bool
	anonymous bool   // it counts towards Server.anonymous
	batch     []byte // the writes since beginBatch, or nil
}

type connKey struct{}

func connOf(c net.Conn) *conn {
	if t, ok := c.(*tls.Conn); ok {
		c = t.NetConn()
	}
	return c.(*conn)
}

// serveConn passes a connection to net/http, and returns when it is closed.
func (s *Server) serveConn(ctx context.Context, raw net.Conn, slot *socket.Slot, secure *tls.Config, queue *connQueue) {
	defer slot.Release()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = raw.Close() })

	c := &conn{Conn: raw, server: s, slot: slot, served: make(chan struct{})}
	c.ctx = context.WithValue(ctx, connKey{}, c)
	if addr, err := netip.ParseAddrPort(raw.RemoteAddr().String()); err == nil {
		c.remote = addr.Addr().Unmap().WithZone("")
	}
	wait, stop := context.WithTimeout(ctx, sessionTimeout)
	session, err := s.conf.Store.Session(wait)
	stop()
	if err == nil {
		c.session = session
		defer context.AfterFunc(session.Context(), cancel)()
	}

	outer := net.Conn(c)
	if secure != nil {
		outer = tls.Server(c, secure)
	}
	select {
	case queue.conns <- outer:
		<-c.served
	case <-ctx.Done():
	}
	if c.anonymous {
		s.anonymous.Add(-1)
	}
}

// admit protects the connection from eviction by new connections. It reports false at the connection limit. Anonymous
// clients get only a part of the connections.
func (c *conn) admit(anonymous bool) bool {
	if c.admitted {
		return true
	}
	if anonymous && c.server.anonymous.Add(1) > c.server.anonymousMax {
		c.server.anonymous.Add(-1)
		return false
	}
	c.admitted = c.slot.Admit()
	if c.anonymous = anonymous && c.admitted; anonymous && !c.admitted {
		c.server.anonymous.Add(-1)
	}
	return c.admitted
}

// Write implements net.Conn. It fails if the client accepts nothing for clientTimeout.
func (c *conn) Write(p []byte) (total int, err error) {
	if c.batch != nil {
		c.batch = append(c.batch, p...)
		return len(p), nil
	}
	for {
		if err := c.SetWriteDeadline(time.Now().Add(clientTimeout)); err != nil {
			return total, err
		}
		n, err := c.Conn.Write(p[total:])
		total += n
		if n == 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return total, err
		}
	}
}

// beginBatch holds back all writes until endBatch. Otherwise net/http needs two system calls for a
// reply above 4 KiB. It is not for TLS, which may write from another goroutine.
func (c *conn) beginBatch() { c.batch = batches.Get(batchBytesMax)[:0] }

func (c *conn) endBatch() error {
	batch := c.batch
	c.batch = nil
	defer batches.Put(batch)
	_, err := c.Write(batch)
	return err
}

// expectData makes reads fail after d.
func (c *conn) expectData(d time.Duration) {
	_ = c.SetReadDeadline(time.Now().Add(d)) // it fails only on a closed connection, as the read will
}

// CloseWrite lets net/http deliver an error reply before it closes a connection with unread data.
func (c *conn) CloseWrite() error {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		return tcp.CloseWrite()
	}
	return nil
}

// reset aborts the connection, so that the client cannot take a partial reply for a complete one.
func (c *conn) reset() {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // without it the client still sees a short body
	}
	_ = c.Close()
}

// connQueue is the listener from which net/http takes prepared connections.
type connQueue struct {
	ctx   context.Context
	addr  net.Addr
	conns chan net.Conn
}

func (q *connQueue) Accept() (net.Conn, error) {
	select {
	case c := <-q.conns:
		return c, nil
	case <-q.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. The queue ends with its context.
func (q *connQueue) Close() error { return nil }

func (q *connQueue) Addr() net.Addr { return q.addr }
