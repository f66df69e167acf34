package rpc

import (
	"cmp"
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Standing is a connection that carries one request and then stays open. Its end tells either side
// that the other may have restarted.
type Standing struct {
	conn  *clientConn
	ended chan struct{}
}

// ErrLocal is returned by Stand for a server of the same process. Its kind is
// Invalid.
var ErrLocal = ashlar.E("stand", ashlar.Invalid, "", errors.New("the server runs in this process, so there is no network connection"))

// Stand opens a standing connection to addr and sends the request, which is answered with Empty.
// Client.Close does not close the connection.
func (c *Client) Stand(ctx context.Context, addr string, request wire.Message) (*Standing, error) {
	if c.o.Local.find(addr) != nil {
		return nil, ErrLocal
	}
	conn, err := c.dial(ctx, addr, classControl)
	if err != nil {
		return nil, ashlar.E("stand", cmp.Or(ashlar.KindOf(err), ashlar.Unreachable), addr, &unsent{err})
	}
	giveUp(conn.conn)
	s := &Standing{conn: conn, ended: make(chan struct{})}
	stop := c.id.KeyRing.OnChange(conn.review)
	conn.review()
	go conn.w.run()
	go func() {
		defer close(s.ended)
		defer stop()
		conn.readLoop()
	}()
	if err := conn.call(ctx, request, nil); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// RemoteAddr returns the server's address, with its host name resolved.
func (s *Standing) RemoteAddr() string { return s.conn.peer.Addr }

// Outdated reports whether a new connection should replace this one.
func (s *Standing) Outdated() bool { return s.conn.outdated() }

// Ended is closed when the connection has failed or was closed.
func (s *Standing) Ended() <-chan struct{} { return s.ended }

// Close closes the connection.
func (s *Standing) Close() {
	s.conn.close(ErrClosed)
	<-s.ended
}

// Close closes the connection. Its peer dials anew if it keeps one.
func (c *ServerConn) Close() { c.close(ErrClosed) }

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
