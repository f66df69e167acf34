package socket

import (
	"context"
	"net"
	"net/http"
)

// ServeHTTP has s serve the connections of ln. One is let in for each request: between two
// it makes room like any that is half-open.
func (a *Acceptor) ServeHTTP(ctx context.Context, ln net.Listener, s *http.Server) error {
	s.ConnState = func(c net.Conn, state http.ConnState) {
		slot := c.(*httpConn).slot
		switch state {
		case http.StateActive:
			if !slot.Admit() {
				_ = c.Close()
			}
		case http.StateIdle:
			slot.rest()
		case http.StateClosed, http.StateHijacked:
			slot.Release()
		}
	}
	return s.Serve(&httpListener{ln, ctx, a})
}

type httpListener struct {
	net.Listener
	ctx context.Context
	a   *Acceptor
}

func (l *httpListener) Accept() (net.Conn, error) {
	c, slot, err := l.a.accept(l.ctx, l.Listener)
	if err != nil {
		return nil, err
	}
	return &httpConn{c, slot}, nil
}

type httpConn struct {
	net.Conn
	slot *Slot
}
