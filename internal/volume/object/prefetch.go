package object

import (
	"context"

	"github.com/ashlarfs/ashlar"
)

// A stream stalls at its first read of a chunk. The client may have to look up the placement group
// and connect to its primary, and the chunkserver has to open the chunk's file. So one block of the
// next chunk is read early, and discarded.
const (
	// prefetchLead is how many bytes before the end of a stripe unit that block is read.
	prefetchLead = 16 << 20
	// prefetchReadMin is the smallest read that is taken for a part of a stream, in bytes.
	prefetchReadMin = 128 << 10
)

// prefetchOffset returns where the next stripe unit begins, if a read of n bytes at off is the one
// that should prefetch it.
func prefetchOffset(l *ashlar.Layout, off, n uint64) (next uint64, ok bool) {
	if n < prefetchReadMin {
		return 0, false
	}
	e, err := l.Locate(off, prefetchLead+n+1)
	left := uint64(e.Len)
	return off + left, err == nil && left > prefetchLead && left <= prefetchLead+n
}

// prefetch prepares the next chunk of a stream in the background.
func (s *Store) prefetch(ref *Ref, off, n uint64) {
	next, ok := prefetchOffset(&ref.Layout, off, n)
	if !ok {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	s.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(s.ctx, fetchTimeout)
		defer cancel()
		_ = s.ReadAt(ctx, ref, make([]byte, ashlar.BlockSize), next) // The stream's own read reports any error.
	})
}
