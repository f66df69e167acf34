package socket

import (
	"net"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// Reservation keeps a TCP port for servers that come and go: nobody listens at it, so that
// connections are refused, and nobody else is given it, not even for a connection of theirs.
type Reservation struct {
	Addr string // host:port
	f    *os.File
}

// Reserve reserves a port; port 0 is any that is free. If the port may have been in use
// before, by the same servers, again is true: what is left of their connections
// (TIME_WAIT) does not matter then, and who else reserves it is not noticed.
//
// It is a socket that is bound and does not listen. The kernel gives its port to another
// one only if both have SO_REUSEADDR and neither listens (inet_csk_bind_conflict in
// net/ipv4/inet_connection_sock.c). Listeners of Go have it; this one gets it once it is
// bound, so that no two can reserve the same.
func Reserve(addr string, again bool) (*Reservation, error) {
	a, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	family, sa := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Port: int(a.Port()), Addr: a.Addr().As16()})
	if a.Addr().Is4() {
		family, sa = unix.AF_INET, &unix.SockaddrInet4{Port: int(a.Port()), Addr: a.Addr().As4()}
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	r := &Reservation{f: os.NewFile(uintptr(fd), "reservation")}
	reuse := func() error {
		return os.NewSyscallError("setsockopt", unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1))
	}
	if again {
		err = reuse()
	}
	if err == nil {
		err = os.NewSyscallError("bind", unix.Bind(fd, sa))
	}
	if err == nil {
		err = reuse()
	}
	if err == nil {
		sa, err = unix.Getsockname(fd)
	}
	if err != nil {
		r.Release()
		return nil, &net.OpError{Op: "reserve", Net: "tcp", Addr: net.TCPAddrFromAddrPort(a), Err: err}
	}
	switch sa := sa.(type) {
	case *unix.SockaddrInet4:
		a = netip.AddrPortFrom(a.Addr(), uint16(sa.Port))
	case *unix.SockaddrInet6:
		a = netip.AddrPortFrom(a.Addr(), uint16(sa.Port))
	}
	r.Addr = a.String()
	return r, nil
}

// Release gives the port back. Whoever listens at it goes on.
func (r *Reservation) Release() { _ = r.f.Close() }
