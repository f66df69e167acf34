package scsi

import (
	"math/bits"
	"sync"
)

// buffer is memory that is used again. Its sizes are powers of two from
// bufferMin to bufferMax.
type buffer struct {
	b     []byte
	class int
}

const (
	bufferMin     = 4 << 10
	bufferClasses = 13 // up to transferMax
)

var buffers [bufferClasses]sync.Pool

// newBuffer returns a buffer of n bytes, whose content is anything.
func newBuffer(n int) *buffer {
	class := 0
	if n > bufferMin {
		class = bits.Len(uint(n-1) / bufferMin)
	}
	if b, ok := buffers[class].Get().(*buffer); ok {
		b.b = b.b[:n]
		return b
	}
	return &buffer{b: make([]byte, n, bufferMin<<class), class: class}
}

// release gives the buffer back; nil has nothing to give.
func (b *buffer) release() {
	if b != nil {
		buffers[b.class].Put(b)
	}
}
