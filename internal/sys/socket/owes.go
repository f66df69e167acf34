package socket

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Owes tells whether the kernel of a connection's peer has yet to acknowledge something,
// and how long ago it acknowledged anything. A program that does not read has a kernel
// that does: TCP_USER_TIMEOUT can not tell it from a machine that is gone. Of what is no
// TCP socket it is not known: false.
func Owes(c net.Conn) (owes bool, last time.Duration) {
	t, ok := c.(*net.TCPConn)
	if !ok {
		return false, 0
	}
	raw, err := t.SyscallConn()
	if err != nil {
		return false, 0
	}
	_ = raw.Control(func(fd uintptr) {
		if i, err := unix.GetsockoptTCPInfo(int(fd), syscall.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			owes, last = i.Unacked > 0 || i.Probes > 0, time.Duration(i.Last_ack_recv)*time.Millisecond
		}
	})
	return owes, last
}

// HungUp tells whether a connection is closed, here or by its peer, be there something left to
// read or not. Of what is no socket it is not known: false.
func HungUp(c net.Conn) (yes bool) {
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

// Debt is since when the kernel of a connection's peer has acknowledged nothing of what it
// should; zero if it has all.
type Debt struct{ time.Time }

// Age returns how long that has been so now, from what Owes returned then.
func (d *Debt) Age(owes bool, last time.Duration, now time.Time) time.Duration {
	const exact = 10 * time.Millisecond // is how well last is known
	switch {
	case !owes:
		d.Time = time.Time{}
		return 0
	case d.IsZero() || now.Add(-last-exact).After(d.Time): // it lives, or did until now
		d.Time = now
	}
	return now.Sub(d.Time)
}
