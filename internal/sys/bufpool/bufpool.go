// Package bufpool reuses byte buffers. It keeps them in size classes that are powers of two.
package bufpool

import (
	"math/bits"
	"sync"
	"unsafe"
)

const (
	minBits = 12
	// MinSize is the smallest size class.
	MinSize = 1 << minBits
)

// Pool is a set of free buffers. Its methods may be called concurrently.
type Pool struct {
	headroom int
	// classes holds pointers to the first byte of each buffer. A slice would cost an
	// allocation for each Put.
	classes []sync.Pool
}

// New returns a pool for sizes up to maxSize. Each buffer has headroom extra bytes, so that a
// header does not push its payload into the next size class.
func New(maxSize, headroom int) *Pool {
	return &Pool{headroom: headroom, classes: make([]sync.Pool, class(maxSize)+1)}
}

func class(n int) int { return bits.Len(uint(max(n, MinSize)-1)) - minBits }

// Size returns the size class of n: the smallest power of two that is at least n and MinSize.
func Size(n int) int { return MinSize << class(n) }

// Get returns a buffer of length headroom+n with arbitrary content. Its capacity is
// headroom+Size(n). Above the pool's largest size class, Get allocates the exact length.
func (p *Pool) Get(n int) []byte {
	k := class(n)
	if k >= len(p.classes) {
		return make([]byte, p.headroom+n)
	}
	size := p.headroom + MinSize<<k
	if first, ok := p.classes[k].Get().(*byte); ok {
		return unsafe.Slice(first, size)[:p.headroom+n]
	}
	return make([]byte, p.headroom+n, size)
}

// Put returns a buffer to the pool. The caller must not use it afterwards. Put ignores a buffer
// whose capacity matches no size class, such as nil.
func (p *Pool) Put(b []byte) {
	n := cap(b) - p.headroom
	if k := class(n); k < len(p.classes) && n == MinSize<<k {
		p.classes[k].Put(unsafe.SliceData(b))
	}
}
