package sockettest

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

const (
	window    = 1 << 20 // the number of unread bytes at which a writer blocks
	firstPort = 10000   // of those that the network assigns
)

// Network is an in-memory TCP network without latency. Its operations block durably, so it
// works in a testing/synctest bubble. Addresses have the form IP:port. The zero value is
// ready for use.
type Network struct {
	mu        sync.Mutex // also guards all listeners and connections
	ports     uint16
	listeners map[string]*listener
}

// Addr returns a new loopback address. It refuses connections while it has no listener.
func (n *Network) Addr() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.newAddr().String()
}

func (n *Network) newAddr() *net.TCPAddr {
	n.ports++
	return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: int(firstPort + n.ports)}
}

// Listen listens at addr. Port 0 selects a new port.
func (n *Network) Listen(addr string) (net.Listener, error) {
	parsed, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, opError("listen", nil, err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	l := &listener{n: n, addr: net.TCPAddrFromAddrPort(parsed), changed: sync.NewCond(&n.mu)}
	if l.addr.Port == 0 {
		l.addr.Port = n.newAddr().Port
	}
	if n.listeners[l.addr.String()] != nil {
		return nil, opError("listen", l.addr, syscall.EADDRINUSE)
	}
	if n.listeners == nil {
		n.listeners = map[string]*listener{}
	}
	n.listeners[l.addr.String()] = l
	return l, nil
}

// Dial connects to addr. It does not wait for the listener to accept the connection.
func (n *Network) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if err := ctx.Err(); err != nil {
		return nil, opError("dial", nil, err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[addr]
	if l == nil {
		return nil, opError("dial "+addr, nil, syscall.ECONNREFUSED)
	}
	client := &conn{n: n, addr: n.newAddr(), changed: sync.NewCond(&n.mu)}
	client.peer = &conn{n: n, addr: l.addr, changed: sync.NewCond(&n.mu), peer: client}
	l.backlog = append(l.backlog, client.peer)
	l.changed.Broadcast()
	return client, nil
}

func opError(op string, addr net.Addr, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: addr, Err: err}
}

type listener struct {
	n       *Network
	addr    *net.TCPAddr
	changed *sync.Cond
	backlog []*conn
	closed  bool
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Accept() (net.Conn, error) {
	l.n.mu.Lock()
	defer l.n.mu.Unlock()
	for len(l.backlog) == 0 {
		if l.closed {
			return nil, opError("accept", l.addr, net.ErrClosed)
		}
		l.changed.Wait()
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

// Close resets the connections that have not been accepted.
func (l *listener) Close() error {
	l.n.mu.Lock()
	defer l.n.mu.Unlock()
	if l.closed {
		return opError("close", l.addr, net.ErrClosed)
	}
	for _, c := range l.backlog {
		c.peer.reset = true
		c.wakeBoth()
	}
	l.closed, l.backlog = true, nil
	delete(l.n.listeners, l.addr.String())
	l.changed.Broadcast()
	return nil
}

// conn is one end of a connection.
type conn struct {
	n    *Network
	addr *net.TCPAddr
	peer *conn

	changed            *sync.Cond // wakes the readers of received, and the peer's writers
	received           bytes.Buffer
	readBy, writeBy    time.Time
	writing            bool // a Write is in progress, and others must not interleave with it
	eof, reset, closed bool
}

func (c *conn) LocalAddr() net.Addr  { return c.addr }
func (c *conn) RemoteAddr() net.Addr { return c.peer.addr }

func (c *conn) Read(p []byte) (int, error) {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	for {
		switch {
		case c.closed:
			return 0, opError("read", c.peer.addr, net.ErrClosed)
		case expired(c.readBy):
			return 0, opError("read", c.peer.addr, os.ErrDeadlineExceeded)
		case c.received.Len() > 0 || len(p) == 0:
			c.changed.Broadcast()
			return c.received.Read(p)
		case c.reset:
			return 0, opError("read", c.peer.addr, syscall.ECONNRESET)
		case c.eof:
			return 0, io.EOF
		}
		c.wait(c.readBy)
	}
}

func (c *conn) Write(p []byte) (int, error) {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	for c.writing {
		c.peer.changed.Wait()
	}
	c.writing = true
	defer func() {
		c.writing = false
		c.peer.changed.Broadcast()
	}()
	for sent := 0; ; {
		switch {
		case c.closed:
			return sent, opError("write", c.peer.addr, net.ErrClosed)
		case expired(c.writeBy):
			return sent, opError("write", c.peer.addr, os.ErrDeadlineExceeded)
		case c.reset:
			return sent, opError("write", c.peer.addr, syscall.ECONNRESET)
		case c.peer.eof:
			return sent, opError("write", c.peer.addr, syscall.EPIPE)
		case c.peer.closed: // as in TCP, only the next write fails
			c.peer.eof = true
			return len(p), nil
		}
		n := min(len(p)-sent, window-c.peer.received.Len())
		c.peer.received.Write(p[sent : sent+n])
		if sent += n; sent == len(p) {
			return sent, nil
		}
		c.peer.changed.Broadcast()
		c.peer.wait(c.writeBy)
	}
}

func expired(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }

// wait releases the lock until c changes or the deadline passes.
func (c *conn) wait(deadline time.Time) {
	if !deadline.IsZero() {
		defer time.AfterFunc(time.Until(deadline), func() {
			c.n.mu.Lock()
			defer c.n.mu.Unlock()
			c.changed.Broadcast()
		}).Stop()
	}
	c.changed.Wait()
}

func (c *conn) wakeBoth() {
	c.changed.Broadcast()
	c.peer.changed.Broadcast()
}

// update changes an open connection and wakes its blocked operations.
func (c *conn) update(op string, change func()) error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	if c.closed {
		return opError(op, c.peer.addr, net.ErrClosed)
	}
	change()
	c.wakeBoth()
	return nil
}

// Close ends the peer's stream, with a reset if this end has unread data.
func (c *conn) Close() error {
	return c.update("close", func() {
		c.closed, c.peer.eof, c.peer.reset = true, true, c.received.Len() > 0
		c.received = bytes.Buffer{}
	})
}

// CloseWrite ends the peer's stream. This end can still read.
func (c *conn) CloseWrite() error {
	return c.update("close", func() { c.peer.eof = true })
}

func (c *conn) SetDeadline(t time.Time) error {
	return c.update("set", func() { c.readBy, c.writeBy = t, t })
}

func (c *conn) SetReadDeadline(t time.Time) error {
	return c.update("set", func() { c.readBy = t })
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	return c.update("set", func() { c.writeBy = t })
}

// Reset aborts a connection of a Network. The peer gets ECONNRESET instead of io.EOF.
func Reset(nc net.Conn) error {
	c := nc.(*conn)
	return c.update("close", func() { c.closed, c.peer.reset = true, true })
}
