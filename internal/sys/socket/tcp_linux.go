//go:build !portable

package socket

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// control calls f with the descriptor of an open TCP connection. It ignores other connections.
func control(c net.Conn, f func(fd int)) {
	if t, ok := c.(*net.TCPConn); ok {
		if raw, err := t.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { f(int(fd)) }) // it fails if c is closed
		}
	}
}

// tcpInfo returns the kernel's state of an open TCP connection.
func tcpInfo(c net.Conn) (info unix.TCPInfo, ok bool) {
	control(c, func(fd int) {
		if i, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			info, ok = *i, true
		}
	})
	return info, ok
}

// Owes reports whether the peer's kernel has yet to acknowledge data, and how long ago it sent
// its last acknowledgement. Unlike TCP_USER_TIMEOUT, this distinguishes a dead machine from a
// program that does not read. It reports false for a connection that is not TCP.
func Owes(c net.Conn) (owes bool, last time.Duration) {
	i, ok := tcpInfo(c)
	if !ok {
		return false, 0
	}
	return i.Unacked > 0 || i.Probes > 0, time.Duration(i.Last_ack_recv) * time.Millisecond
}

// heard reports whether the kernel has received any data on a TCP connection, read or not.
func heard(c net.Conn) bool {
	i, ok := tcpInfo(c)
	return ok && i.Bytes_received > 0
}

// Established reports whether a connection is open and has received neither a FIN nor a reset.
// It reports true for a connection that is not TCP.
func Established(c net.Conn) bool {
	const tcpEstablished = 1 // TCP_ESTABLISHED
	if _, ok := c.(*net.TCPConn); !ok {
		return true
	}
	i, ok := tcpInfo(c)
	return ok && i.State == tcpEstablished
}

// SetUserTimeout makes the kernel close a TCP connection whose data stays unacknowledged or
// unsent for d (TCP_USER_TIMEOUT).
func SetUserTimeout(c net.Conn, d time.Duration) {
	control(c, func(fd int) {
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
	})
}

// HungUp reports whether either end has closed a connection, even if unread data remains. It
// reports false for a connection that is not a socket.
func HungUp(c net.Conn) (yes bool) {
	if s, ok := c.(interface{ Stands() bool }); ok { // a connection of the simulation
		return !s.Stands()
	}
	sc, ok := c.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := sc.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
			yes = n > 0
		})
	}
	return yes || err != nil
}
