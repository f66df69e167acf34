//go:build linux

package address

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// servers are those who listen at each address that is here.
type servers struct {
	mu   sync.Mutex
	all  map[*server]bool
	here map[netip.Addr]context.Context // which ends when the address is gone
}

// server is a call of Service.At.
type server struct {
	ctx    context.Context
	listen func(context.Context, netip.Addr)
}

// At calls listen for every floating address that is here, and for each that comes before it is added,
// until ctx ends. listen must not wait. Its context ends with ctx, or when the address has been removed.
func (s *Service) At(ctx context.Context, listen func(context.Context, netip.Addr)) {
	v, o := &s.servers, &server{ctx, listen}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.all[o] = true
	context.AfterFunc(ctx, func() {
		v.mu.Lock()
		defer v.mu.Unlock()
		delete(v.all, o)
	})
	for addr, here := range v.here {
		o.begin(here, addr)
	}
}

func (o *server) begin(here context.Context, addr netip.Addr) {
	if o.ctx.Err() != nil {
		return
	}
	ctx, cancel := context.WithCancel(o.ctx)
	stop := context.AfterFunc(here, cancel)
	context.AfterFunc(ctx, func() { stop() })
	o.listen(ctx, addr)
}

// open has all listen at an address until gone is called.
func (v *servers) open(addr netip.Addr) (gone func()) {
	here, cancel := context.WithCancel(context.Background())
	v.mu.Lock()
	defer v.mu.Unlock()
	v.here[addr] = here
	for o := range v.all {
		o.begin(here, addr)
	}
	return func() {
		v.mu.Lock()
		defer v.mu.Unlock()
		delete(v.here, addr)
		cancel()
	}
}

// floats tells whether an address is one of those that move.
func (s *Service) floats(addr netip.Addr) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all != nil && s.all.Find(addr) != nil
}

// binder binds a floating address although it is not there yet.
func (s *Service) binder(addr string) *net.ListenConfig {
	lc := new(net.ListenConfig)
	lc.SetMultipathTCP(false) // whose sockets can not be abandoned
	if at, err := netip.ParseAddrPort(addr); err == nil && s.floats(at.Addr()) {
		lc.Control = func(_, _ string, c syscall.RawConn) (err error) {
			cerr := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_FREEBIND, 1) })
			return errors.Join(cerr, err)
		}
	}
	return lc
}

// ListenPacket listens for UDP at host:port, which may be a floating address that is yet to come.
func (s *Service) ListenPacket(ctx context.Context, addr string) (net.PacketConn, error) {
	return s.binder(addr).ListenPacket(ctx, "udp", addr)
}

// Listen is ListenPacket for TCP. If a socket.Acceptor serves the listener, who came by a floating
// address hears nothing of its move, or of the end of this process, until the next owner can serve him.
func (s *Service) Listen(ctx context.Context, addr string) (net.Listener, error) {
	ln, err := s.binder(addr).Listen(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	raw, err := ln.(*net.TCPListener).SyscallConn()
	if err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	return &listener{ln, s, raw, s.watchdog.hold(heldSocket{RawConn: raw})}, nil
}

// listener is a listener whose socket the watchdog also holds.
type listener struct {
	net.Listener
	s    *Service
	raw  syscall.RawConn
	free func()
}

func (l *listener) Close() error {
	defer l.free()
	// Free the port now, before the watchdog has read the message.
	_ = l.raw.Control(func(fd uintptr) { _ = unix.Shutdown(int(fd), unix.SHUT_RD) })
	return l.Listener.Close()
}

func (l *listener) Hold(c net.Conn) (free func()) {
	by := c.LocalAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err != nil || !l.s.floats(by) {
		return func() {}
	}
	l.s.came(by)
	return l.s.watchdog.hold(heldSocket{raw, by})
}
