package iscsi

import (
	"sync/atomic"

	"github.com/ashlarfs/ashlar/internal/sys/bufpool"
)

// buffers holds the buffers for the data of requests. Those above 1 MiB are not reused.
var buffers = bufpool.New(1<<20, 0)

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
	s, size := r.sess, int64(max(n, bufpool.MinSize))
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
