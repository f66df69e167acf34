package file

import (
	"context"
	"sync"

	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Reading ahead of streams that leave parts out: so many bytes, then as many so much
// further on, forwards or backwards. Streams without gaps are the kernel's to read
// ahead, which asks for more at a time.
const (
	// aheadAfter is how many reads have to be the same distance apart.
	aheadAfter = 3
	// aheadReads is how many reads are made ahead of a handle's, and aheadMax how
	// much those of all handles may hold, in bytes.
	aheadReads = 8
	aheadMax   = 32 << 20
)

// stream is how a handle is read, and what was read ahead. mu is a leaf.
type stream struct {
	mu    sync.Mutex
	last  uint64 // where the last read began
	size  uint64 // of it
	step  uint64 // from the one before; it may go round
	same  int    // reads so far that were step apart
	ahead []*early
}

// early is one read made ahead.
type early struct {
	off  uint64
	size int64
	seen seen
	done chan struct{}
	data []byte // nil if it was not read; set before done is closed
}

// seen is the state of a file's data: while that is the same, so is what was read. The
// lease is a part of it, as others may change data and end before they tell the leader of
// a new version. It has not been away since if it is the same: a leased is never leased
// again.
type seen struct {
	lease           *metacache.Lease
	version, writes uint64
}

// seen is the present state, under a lease that is in use.
func (i *inode) seen(x *metacache.Lease) (s seen, size uint64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	return seen{x, i.known.attr.Version, i.unsaved.seq}, i.size()
}

// regular notes a read, once, and tells whether it is one of a stream with gaps.
func (h *Handle) regular(off, n uint64) bool {
	s := &h.stream
	s.mu.Lock()
	defer s.mu.Unlock()
	if off != s.last || n != s.size {
		step := off - s.last
		if step == s.step && n == s.size && step != n {
			s.same++
		} else {
			s.same = 0
			h.dropAhead(len(s.ahead))
		}
		s.last, s.size, s.step = off, n, step
	}
	return s.same >= aheadAfter
}

// dropAhead forgets the first k reads made ahead. stream.mu must be held.
func (h *Handle) dropAhead(k int) {
	for _, a := range h.stream.ahead[:k] {
		h.i.fs.early.Add(-a.size)
	}
	h.stream.ahead = h.stream.ahead[k:]
}

// endStream forgets all that was read ahead.
func (h *Handle) endStream() {
	h.stream.mu.Lock()
	defer h.stream.mu.Unlock()
	h.dropAhead(len(h.stream.ahead))
	h.stream.same = 0
}

// fromAhead answers a read of a stream with gaps from what was read ahead, if that
// is right still, and has more read.
func (h *Handle) fromAhead(ctx context.Context, p []byte, off uint64) (n int, ok bool) {
	if h.flags&Direct != 0 || !h.regular(off, uint64(len(p))) {
		return 0, false
	}
	x := h.i.fs.UseNow(h.i.id, wire.LeaseShared)
	if x == nil {
		return 0, false
	}
	defer h.i.fs.EndUse(x)
	have := h.goAhead(x, off, int64(len(p)))
	if have == nil {
		return 0, false
	}
	select {
	case <-have.done:
	case <-ctx.Done():
		return 0, false
	}
	if now, _ := h.i.seen(x); have.data == nil || have.seen != now {
		return 0, false
	}
	return copy(p, have.data), true
}

// goAhead begins to read what a stream will ask for after off, and returns what was
// read ahead there, nil if nothing was. The lease x must be in use.
func (h *Handle) goAhead(x *metacache.Lease, off uint64, n int64) (have *early) {
	i, fs, s := h.i, h.i.fs, &h.stream
	now, size := i.seen(x)
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.ahead) > 0 && have == nil {
		if s.ahead[0].off == off {
			have = s.ahead[0]
		}
		h.dropAhead(1)
	}
	if k := len(s.ahead); k > 0 {
		off = s.ahead[k-1].off
	}
	for len(s.ahead) < aheadReads {
		if off += s.step; off >= size || fs.work.Base.Err() != nil {
			break
		}
		if fs.early.Add(n) > aheadMax {
			fs.early.Add(-n)
			break
		}
		a := &early{off: off, size: n, seen: now, done: make(chan struct{})}
		s.ahead = append(s.ahead, a)
		fs.work.Go(func() { i.readAhead(a) })
	}
	return have
}

// readAhead reads what nobody has asked for yet. It waits for no lease.
func (i *inode) readAhead(a *early) {
	defer close(a.done)
	x := i.fs.UseNow(i.id, wire.LeaseShared)
	if x == nil {
		return
	}
	defer i.fs.EndUse(x)
	if x != a.seen.lease {
		return
	}
	ctx, cancel := i.fs.work.Context()
	defer cancel()
	p := make([]byte, a.size)
	if n, err := i.read(ctx, p, a.off); err == nil {
		a.data = p[:n]
	}
}
