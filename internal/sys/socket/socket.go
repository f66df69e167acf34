// Package socket reads, writes and accepts stream connections, whatever protocol they carry.
//
// On Linux, small reads and writes that cannot block bypass Go's scheduler. An ordinary system
// call wakes the scheduler's monitor thread, which costs a sixth of the CPU time of a process
// that does little else. Other systems, and connections that are not sockets, use package net.
package socket

import (
	"errors"
	"io"
	"net"
)

// ErrGuard is returned by a reader whose guard said no.
var ErrGuard = errors.New("the read from the network connection was stopped by the caller's own check (an internal signal, not a network failure)")

// NewReader returns a reader of c, which is used by one goroutine at a time. If
// guard is not nil it is asked whenever bytes have arrived, before they are handed
// out: once it says no there are none any more. It is not asked before they are
// taken from the socket, too: the peer can not tell, and it costs a system call
// where the guard is a lease.
func NewReader(c net.Conn, guard func() bool) io.Reader {
	if r := newRawReader(c, guard); r != nil {
		return r
	}
	if guard == nil {
		return c
	}
	return guarded{c, guard}
}

// guarded reads from what is not a socket.
type guarded struct {
	r     io.Reader
	guard func() bool
}

func (g guarded) Read(p []byte) (int, error) {
	n, err := g.r.Read(p)
	if !g.guard() {
		return 0, ErrGuard
	}
	return n, err
}

// BuffersMax is how many buffers are written at once.
const BuffersMax = 64

// Beyond returns what is left of buffers after n bytes. It changes them.
func Beyond(bufs net.Buffers, n int) net.Buffers {
	for len(bufs) > 0 && n >= len(bufs[0]) {
		n -= len(bufs[0])
		bufs = bufs[1:]
	}
	if len(bufs) > 0 {
		bufs[0] = bufs[0][n:]
	}
	return bufs
}
