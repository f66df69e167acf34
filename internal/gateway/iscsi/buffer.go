package iscsi

import (
	"math/bits"
	"sync"
	"sync/atomic"
)

// Buffers for the data of requests go by powers of two; larger ones are not kept.
const (
	bufferMinBits = 12
	bufferMaxBits = 20
)

var bufferPools [bufferMaxBits - bufferMinBits + 1]sync.Pool

// buffer is memory for the data of one request.
type buffer struct {
	b    []byte
	pool *sync.Pool // nil if it is not kept
}

// newBuffer returns n bytes with unspecified content.
func newBuffer(n int) *buffer {
	k := max(bits.Len(uint(max(n, 1)-1)), bufferMinBits) - bufferMinBits
	if k >= len(bufferPools) {
		return &buffer{b: make([]byte, n)}
	}
	p := &bufferPools[k]
	if b, _ := p.Get().(*buffer); b != nil {
		b.b = b.b[:n]
		return b
	}
	return &buffer{b: make([]byte, n, 1<<(k+bufferMinBits)), pool: p}
}

// release gives a buffer back.
func (b *buffer) release() {
	if b.pool != nil {
		b.pool.Put(b)
	}
}

// sessionShare is which part of Options.MemoryMax one iSCSI session may take.
const sessionShare = 4

// pool returns what the iSCSI session takes its memory from. Anybody may have one for
// discovery, and takes nothing by that from who has logged in to a target.
func (s *session) pool() (taken *atomic.Int64, most int64) {
	if s.target == "" {
		return &s.server.discoveryMemory, discoveryMemoryMax
	}
	return &s.server.memory, s.server.o.MemoryMax
}

// reserve takes n bytes of data that the request holds, here or in the device
// server, into account until it is dropped; false if that is too much.
func (r *request) reserve(n int) bool {
	s, size := r.sess, int64(max(n, 1<<bufferMinBits))
	all, most := s.pool()
	if s.memory.Add(size) > most/sessionShare {
		s.memory.Add(-size)
		return false
	}
	if all.Add(size) > most {
		all.Add(-size)
		s.memory.Add(-size)
		return false
	}
	r.reserved += size
	return true
}

// unreserve gives back what reserve took.
func (r *request) unreserve() {
	if r.reserved > 0 {
		r.sess.memory.Add(-r.reserved)
		all, _ := r.sess.pool()
		all.Add(-r.reserved)
		r.reserved = 0
	}
}
