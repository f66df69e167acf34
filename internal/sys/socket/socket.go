// Package socket reads and writes stream sockets by system calls that Go's
// scheduler is not told of where they can not block: it would wake its monitor
// for each, and that takes a sixth of the processor time of a process that does
// little else. A connection that is not a socket works, too. It knows nothing of
// what is carried.
package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"unsafe"
)

// rawMax is the most bytes that are read or written by a system call of which
// Go's scheduler is not told: 64 KiB of data with the headers of what carries it.
// Copying them takes a few microseconds.
const rawMax = 68 << 10

// ErrGuard is returned by a reader whose guard said no.
var ErrGuard = errors.New("the guard of the connection refuses")

// reader reads from a connection.
type reader struct {
	raw   syscall.RawConn
	guard func() bool
	fn    func(fd uintptr) bool
	p     []byte
	n     int
	err   syscall.Errno
	// waited: nothing was there when it was last asked for bytes.
	waited bool
}

// Waited tells whether the last Read of a reader of this package found nothing and had
// to wait. It is the reader's goroutine that asks. Of what is no socket it is not known:
// true.
func Waited(r io.Reader) bool {
	s, ok := r.(*reader)
	return !ok || s.waited
}

// NewReader returns a reader of c, which is used by one goroutine at a time. If
// guard is not nil it is asked whenever bytes have arrived, before they are handed
// out: once it says no there are none any more. It is not asked before they are
// taken from the socket, too: the peer can not tell, and it costs a system call
// where the guard is a lease.
func NewReader(c net.Conn, guard func() bool) io.Reader {
	if sc, ok := c.(syscall.Conn); ok {
		if raw, err := sc.SyscallConn(); err == nil {
			r := &reader{raw: raw, guard: guard}
			r.fn = r.try
			return r
		}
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

// Read implements io.Reader.
func (g guarded) Read(p []byte) (int, error) {
	n, err := g.r.Read(p)
	if !g.guard() {
		return 0, ErrGuard
	}
	return n, err
}

// Read implements io.Reader.
func (r *reader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	r.p, r.n, r.err, r.waited = p, 0, 0, false
	err := r.raw.Read(r.fn)
	r.p = nil
	switch {
	case err != nil:
		return 0, err
	case r.err != 0:
		return 0, os.NewSyscallError("read", r.err)
	case r.n == 0:
		return 0, io.EOF
	case r.guard != nil && !r.guard():
		return 0, ErrGuard
	}
	return r.n, nil
}

// try reads once and tells whether that is to be waited for.
func (r *reader) try(fd uintptr) bool {
	for {
		var n uintptr
		var err syscall.Errno
		if len(r.p) > rawMax {
			n, _, err = syscall.Syscall(syscall.SYS_READ, fd, uintptr(unsafe.Pointer(&r.p[0])), uintptr(len(r.p)))
		} else {
			n, _, err = syscall.RawSyscall(syscall.SYS_READ, fd, uintptr(unsafe.Pointer(&r.p[0])), uintptr(len(r.p)))
		}
		switch err {
		case syscall.EINTR:
			continue
		case syscall.EAGAIN:
			r.waited = true
			return false
		case 0:
			r.n = int(n)
		default:
			r.err = err
		}
		return true
	}
}

// BuffersMax is how many buffers are written at once.
const BuffersMax = 64

// Writer writes to a socket without waiting. It is used by one goroutine at a
// time.
type Writer struct {
	raw  syscall.RawConn
	fn   func(fd uintptr) bool
	bufs [][]byte
	n    int
	iov  [BuffersMax]syscall.Iovec
}

// NewWriter returns a writer to c, nil if c is not a socket.
func NewWriter(c net.Conn) *Writer {
	sc, ok := c.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return nil
	}
	w := &Writer{raw: raw}
	w.fn = w.try
	return w
}

// Write writes buffers, none of them empty and at most BuffersMax, as far as the
// socket takes them at once, and returns how many bytes it took. What went wrong
// shows at the next write that waits.
func (w *Writer) Write(bufs [][]byte) int {
	w.bufs, w.n = bufs, 0
	_ = w.raw.Write(w.fn)
	w.bufs = nil
	return w.n
}

func (w *Writer) try(fd uintptr) bool {
	size := 0
	for i, b := range w.bufs {
		w.iov[i].Base = &b[0]
		w.iov[i].SetLen(len(b))
		size += len(b)
	}
	var n uintptr
	var err syscall.Errno
	if size > rawMax {
		n, _, err = syscall.Syscall(syscall.SYS_WRITEV, fd, uintptr(unsafe.Pointer(&w.iov)), uintptr(len(w.bufs)))
	} else {
		n, _, err = syscall.RawSyscall(syscall.SYS_WRITEV, fd, uintptr(unsafe.Pointer(&w.iov)), uintptr(len(w.bufs)))
	}
	clear(w.iov[:len(w.bufs)])
	if err == 0 {
		w.n = int(n)
	}
	return true
}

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
