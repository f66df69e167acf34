//go:build !portable

package socket

import (
	"io"
	"net"
	"os"
	"syscall"
	"unsafe"
)

// rawMax is the largest read or write that bypasses the scheduler: 1 MiB of data plus
// headers. These calls never block, and the copy takes about as long as the data's checksum. A call
// through the scheduler would start another thread, which only competes for the CPU.
const rawMax = 1<<20 + 68<<10

// reader reads from a socket with raw system calls.
type reader struct {
	raw   syscall.RawConn
	guard func() bool
	fn    func(fd uintptr) bool
	p     []byte
	n     int
	err   syscall.Errno
	// waited is set if the last Read found no data at first.
	waited bool
	full   bool // see ExpectFull
	lowat  int  // the socket's SO_RCVLOWAT, or 0 for the default
}

// newRawReader returns a reader of c, or nil if c is not a socket.
func newRawReader(c net.Conn, guard func() bool) io.Reader {
	sc, ok := c.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return nil
	}
	r := &reader{raw: raw, guard: guard}
	r.fn = r.try
	return r
}

// Waited reports whether the last Read of a reader from NewReader had to wait for data. Only the
// reading goroutine may call it. It reports true for a connection that is not a socket.
func Waited(r io.Reader) bool {
	s, ok := r.(*reader)
	return !ok || s.waited
}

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

// try reads once. It returns false if the caller must wait for data.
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
			r.setLowat(fd)
			return false
		case 0:
			r.n = int(n)
		default:
			r.err = err
		}
		return true
	}
}

// Writer writes to a socket without blocking. One goroutine at a time may use it.
type Writer struct {
	raw  syscall.RawConn
	fn   func(fd uintptr) bool
	bufs [][]byte
	n    int
	iov  [BuffersMax]syscall.Iovec
}

// NewWriter returns a writer to c, or nil if c is not a socket.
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

// Write writes as much of bufs as the socket accepts immediately, and returns the number of
// bytes. It takes at most BuffersMax buffers, none of them empty. The next blocking write
// reports any error.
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
