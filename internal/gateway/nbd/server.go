package nbd

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// Server serves exports on any number of listeners.
type Server struct {
	shares      []*share
	tls         *tls.Config
	tlsRequired bool
	log         *slog.Logger
	refused     *socket.Log // what anybody can cause
	acceptor    *socket.Acceptor
	memory      *semaphore.Weighted // memoryMax bytes of buffers
}

// New checks a configuration and makes a server of it. Nothing is opened yet.
func New(c Config) (*Server, error) {
	s := &Server{
		tls: c.TLS, tlsRequired: c.TLSRequired, log: c.Logger, memory: semaphore.NewWeighted(memoryMax),
	}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	s.refused = socket.NewLog(s.log)
	s.acceptor = socket.NewAcceptor(min(cmp.Or(c.ConnectionsMax, connectionsMax), connectionsMax), handshakesMax, s.refused)
	if len(c.Exports) == 0 || c.TLSRequired && c.TLS == nil {
		return nil, ashlar.E("nbd", ashlar.Invalid, "", errors.New("the NBD server needs at least one export, and a certificate if TLS is required"))
	}
	for _, e := range c.Exports {
		if e.Name == "" || !validString(e.Name) || !validString(e.Description) || s.named(e.Name) != nil {
			return nil, ashlar.E("nbd", ashlar.Invalid, e.Name, errors.New("the export name is empty or duplicated, or the name or description is too long or not valid text"))
		}
		s.shares = append(s.shares, newShare(e))
	}
	return s, nil
}

func (s *Server) named(name string) *share {
	for _, x := range s.shares {
		if x.Name == name {
			return x
		}
	}
	return nil
}

// find returns what a client means by a name, nil if there is no such export.
func (s *Server) find(name string) *share {
	if name == "" && len(s.shares) == 1 {
		return s.shares[0]
	}
	return s.named(name)
}

func noExport(name string) error {
	if name == "" {
		return ashlar.E("open", ashlar.NotExist, "the default export", errors.New("the NBD server has several exports; specify one by name"))
	}
	return ashlar.E("open", ashlar.NotExist, fmt.Sprintf("export %q", name), nil)
}

// Serve serves clients of a listener until ctx ends, and closes it. Then
// requests that were read are finished and answered, connections closed, and
// devices given up, all of it within stopMax. Clients that connect again repeat
// what was not answered: nothing is answered with an error because of the end.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	defer func() { _ = l.Close() }()
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	work, abandon := context.WithCancel(context.WithoutCancel(ctx))
	defer abandon()
	var clients sync.WaitGroup
	err := s.acceptor.Serve(ctx, l, func(c net.Conn, slot *socket.Slot) {
		clients.Go(func() {
			defer slot.Release()
			s.serve(ctx, work, c, slot)
		})
	})
	if ctx.Err() != nil {
		err = nil
	}
	defer time.AfterFunc(stopMax, abandon).Stop()
	clients.Wait()
	return err
}

// serve serves a connection until it ends. Its requests run under work, which outlives ctx for a while.
func (s *Server) serve(ctx, work context.Context, raw net.Conn, slot *socket.Slot) {
	keepAlive(raw)
	defer context.AfterFunc(work, func() { _ = raw.Close() })()
	// The end of ctx ends reading, and nothing else.
	defer context.AfterFunc(ctx, func() { _ = raw.SetReadDeadline(time.Unix(1, 0)) })()
	_ = raw.SetDeadline(time.Now().Add(handshakeMax))
	hctx, cancel := context.WithTimeout(ctx, handshakeMax)
	h := newHandshake(hctx, s, raw, slot.Admit)
	err := h.run()
	cancel()
	defer h.leave()
	defer func() { _ = h.net.Close() }() // says goodbye under TLS
	if err != nil {
		if !errors.Is(err, errBye) && !errors.Is(err, io.EOF) && !slot.Evicted() {
			s.refused.Info("nbd: handshake failed", "client", raw.RemoteAddr(), "err", err)
		}
		return
	}
	_ = raw.SetDeadline(time.Time{})
	if ctx.Err() != nil { // its end may have come before that
		return
	}
	log := s.log.With("client", raw.RemoteAddr().String(), "export", h.share.Name)
	log.Info("nbd: export opened", "tls", h.secure)
	err = newConn(work, h).run()
	log.Info("nbd: export closed", "err", err)
}

// keepAlive finds out within 20 seconds that a client's machine is gone.
func keepAlive(c net.Conn) {
	if t, ok := c.(*net.TCPConn); ok {
		_ = t.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 10 * time.Second, Interval: 2 * time.Second, Count: 5})
	}
}

// Listen listens on a Unix socket that only this user may connect to. One that
// a server left behind, which nobody answers at, is taken over.
func Listen(ctx context.Context, path string) (net.Listener, error) {
	if c, err := new(net.Dialer).DialContext(ctx, "unix", path); err == nil {
		_ = c.Close()
		return nil, ashlar.E("listen", ashlar.Busy, path, errors.New("another server is listening on this socket"))
	} else if errors.Is(err, syscall.ECONNREFUSED) {
		// Every other type of file refuses connections too.
		if st, err := os.Lstat(path); err != nil {
			return nil, err
		} else if st.Mode().Type() != os.ModeSocket {
			return nil, ashlar.E("listen", ashlar.Exist, path, errors.New("the file is not a socket; choose another path"))
		}
		if err := os.Remove(path); err != nil {
			return nil, err
		}
	}
	lc := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		var err error
		// The mode of a socket's file is taken from the socket.
		if cerr := c.Control(func(fd uintptr) { err = syscall.Fchmod(int(fd), 0o600) }); cerr != nil {
			return cerr
		}
		return err
	}}
	return lc.Listen(ctx, "unix", path)
}
