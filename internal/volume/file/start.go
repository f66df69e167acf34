package file

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// StartRead begins ReadAt of data that is known to be in the object alone and takes
// one request, and tells whether it did: nothing is waited for, neither for a lease
// nor for the leader. then is called with how much was read, or with false if ReadAt
// must be used after all; it must not block, and may be called before StartRead
// returns. Up to the next block of p's capacity may be written to.
func (h *Handle) StartRead(p []byte, off uint64, then func(n int, ok bool)) bool {
	i := h.i
	if h.flags&Read == 0 || len(p) == 0 || h.intact() != nil || i.patches.any() {
		return false
	}
	if h.flags&Direct == 0 && h.regular(off, uint64(len(p))) { // it was read ahead
		return false
	}
	t := i.fs.term.Load()
	x := i.fs.UseNow(i.id, wire.LeaseShared)
	if x == nil {
		return false
	}
	from := i.source(t)
	right := func() bool { return i.source(i.fs.term.Load()) == from }
	part := metacache.Span{Off: off, End: off + uint64(len(p))}
	i.caches.reads.begin(part)
	if h.flags&Direct == 0 {
		if off == 0 {
			defer i.fs.ReadFollowers(x)
		}
		if i.fs.Followed(x, off, len(p), func(data []byte) {
			n := 0
			if data != nil {
				n = copy(p, data[off:])
			}
			i.caches.reads.end(part)
			i.fs.EndUse(x)
			then(n, data != nil && right())
		}) {
			return true
		}
	}
	ref, n := i.plainly(off, uint64(len(p)))
	whole := (n + ashlar.BlockSize - 1) / ashlar.BlockSize * ashlar.BlockSize
	if n == 0 || whole > uint64(cap(p)) || !i.fs.o.Data.StartRead(ref, p[:whole], off, func(err error) {
		i.caches.reads.end(part)
		i.fs.EndUse(x)
		then(int(n), err == nil && right())
	}) {
		i.caches.reads.end(part)
		i.fs.EndUse(x)
		return false
	}
	return true
}

// plainly returns how much of [off, off+n) there is, and where, if nothing written
// here may be above it; 0 if so.
func (i *inode) plainly(off, n uint64) (*Ref, uint64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	size := i.size()
	if off >= size || i.known.ref == nil || i.writebacks.left > 0 || i.dirty.bytes > 0 {
		return nil, 0
	}
	return i.known.ref, min(n, size-off)
}
