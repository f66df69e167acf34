//go:build !portable

package socket

import (
	"io"
	"syscall"
)

const (
	// lowatMin is the least number of missing bytes for which a reader raises SO_RCVLOWAT.
	lowatMin = 128 << 10
	// lowatMax is the most bytes that collect in the socket before the reader wakes. With more, the
	// data has left the CPU's cache when the reader copies it.
	lowatMax = 256 << 10
)

// ExpectFull tells a reader from NewReader whether the peer is certain to send enough data to fill
// the buffers of large reads. Such a read waits for a batch of data instead of waking for each
// segment. A read deadline ends that wait, and the next read returns the data that has arrived.
// Only the reading goroutine may call ExpectFull.
func ExpectFull(r io.Reader, certain bool) {
	if s, ok := r.(*reader); ok {
		s.full = certain
	}
}

// setLowat sets the number of bytes that end the coming wait. It must precede every wait.
func (r *reader) setLowat(fd uintptr) {
	want := 0 // The kernel takes it for the default of 1.
	if r.full && len(r.p) >= lowatMin {
		want = min(len(r.p), lowatMax)
	}
	// The call fails only if the socket lacks the option, and then nothing waits longer.
	if want != r.lowat && syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVLOWAT, want) == nil {
		r.lowat = want
	}
}
