package rpc

import (
	"cmp"
	"context"
	"errors"
	"net"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Standing is a connection that is kept for its own sake: one request is
// answered on it, and nothing else is ever sent either way. Neither its Client
// nor its Server closes it because of anything but its failure, so that on the
// other side a clean end of it says that the process at this one has ended.
type Standing struct {
	raw   net.Conn
	conn  *clientConn
	ended chan struct{}
}

// abortConn is a connection whose Close resets it. A process that gives up a
// standing connection, for whatever was wrong with it, must not look as if it
// had ended.
type abortConn struct{ net.Conn }

// Close implements net.Conn.
func (c abortConn) Close() error {
	if t, ok := c.Conn.(*net.TCPConn); ok {
		_ = t.SetLinger(0) // it may be closed already
	}
	return c.Conn.Close()
}

// ErrLocal is returned by Stand for a server of the same process. Its kind is
// Invalid.
var ErrLocal = ashlar.E("stand", ashlar.Invalid, "", errors.New("the server runs in this process, so there is no network connection"))

// Stand opens a standing connection to addr. request makes the one request
// from the address that the connection has here; it is answered with Empty.
// Only Close ends the connection cleanly from this side: Client.Close leaves it,
// and one that fails is reset.
func (c *Client) Stand(ctx context.Context, addr string, request func(local net.Addr) wire.Message) (*Standing, error) {
	if c.o.Local.find(addr) != nil {
		return nil, ErrLocal
	}
	conn, err := c.dial(ctx, addr, classControl)
	if err != nil {
		return nil, ashlar.E("stand", cmp.Or(ashlar.KindOf(err), ashlar.Unreachable), addr, &unsent{err})
	}
	nc := conn.conn
	giveUp(nc)
	conn.conn = abortConn{nc}
	s := &Standing{raw: nc, conn: conn, ended: make(chan struct{})}
	stop := c.id.Ring.OnChange(conn.review)
	conn.review()
	go conn.w.run()
	go func() {
		defer close(s.ended)
		defer stop()
		conn.readLoop()
	}()
	if err := s.conn.call(ctx, request(nc.LocalAddr()), nil); err != nil {
		s.conn.close(err)
		<-s.ended
		return nil, err
	}
	return s, nil
}

// Refused tells whether a connection to addr is refused: on the machine that
// answers for it, or by something that speaks in its name, nobody listens
// there.
func (c *Client) Refused(ctx context.Context, addr string) bool {
	nc, err := c.o.Dial(ctx, addr)
	if err == nil {
		_ = nc.Close()
	}
	return socket.Refused(err)
}

// Outdated tells whether another connection should take the place of this one, which rests
// on the secret.
func (s *Standing) Outdated() bool { return s.conn.outdated() }

// Reset gives the connection up in a way that says nothing of the process.
func (s *Standing) Reset() { s.conn.close(errReplaced) }

// Ended is closed when the connection has failed or was closed.
func (s *Standing) Ended() <-chan struct{} { return s.ended }

// Close closes the connection. A process that must be known to live does not.
func (s *Standing) Close() {
	_ = s.raw.Close()
	s.conn.close(ErrClosed)
	<-s.ended
}

// Close closes the connection. Its peer dials anew if it keeps one.
func (c *ServerConn) Close() { c.close(ErrClosed) }

// EndedCleanly tells of a connection that is closed whether its peer had ended
// it, with nothing missing before the end: not that it was reset, timed out or
// closed here.
func (c *ServerConn) EndedCleanly() bool { return c.clean.Load() }

// Stands tells whether the peer of the connection is still there, as far as this
// machine has heard: neither an end nor a reset has arrived, though there may be
// requests to be read before it.
func (c *ServerConn) Stands() bool {
	if c.ctx.Err() != nil {
		return false
	}
	if s, ok := c.conn.(interface{ Stands() bool }); ok { // of a simulated kernel
		return s.Stands()
	}
	return socket.Established(c.conn)
}
