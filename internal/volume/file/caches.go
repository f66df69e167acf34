package file

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// rewriteFor is how long after that a write may reach this process that was in the
// pages of a cache above before.
const rewriteFor = time.Second

// caches is what caches above do with a file.
type caches struct {
	begun, ended atomic.Uint64 // drops
	recalled     atomic.Int64  // when the file's lease was last taken back, a clock.Time; 0 for never
	reads        reads
	sizing       atomic.Int32 // SetAttr of its size under way
}

// dropCached has them drop a part of an inode.
func (fs *FS) dropCached(ino ashlar.Inode, off, n uint64) {
	i := fs.files.state(ino)
	if i != nil {
		i.caches.begun.Add(1)
	}
	fs.o.Drop(ino, off, n)
	if i != nil {
		i.caches.ended.Add(1)
	}
}

// recalledLately tells whether that was just now.
func (c *caches) recalledLately(now clock.Time) bool {
	at := c.recalled.Load()
	return at != 0 && now.Sub(clock.Time(at)) < rewriteFor
}

// Drops is how often caches above have dropped something of the file so far.
func (h *Handle) Drops() uint64 { return h.i.caches.ended.Load() }

// DroppedSince reports whether a cache above may have dropped the pages of a write that is in
// progress. before is the result of Drops when the write arrived. The cache changes its pages
// before it sends the write, so a drop shortly before that time counts too.
func (h *Handle) DroppedSince(before uint64) bool {
	c := &h.i.caches
	return c.begun.Load() != before || c.recalledLately(h.i.fs.o.Clock.Now())
}

// IsFilling reports whether a cache above is reading any of n bytes at off into its pages. A read
// that still waits for the lease does not count.
func (h *Handle) IsFilling(off, n uint64) bool {
	return h.i.caches.reads.touch(metacache.Span{Off: off, End: off + n})
}

// PinLease gets the exclusive lease for a write of n bytes at off, and keeps it until unpin is called.
// No other client can write between the writes of that time.
func (h *Handle) PinLease(ctx context.Context, off, n uint64) (unpin func(), err error) {
	end, err := h.use(ctx, wire.LeaseExclusive, off, n)
	if err != nil {
		return nil, err
	}
	shut := h.i.fs.KeepGateOpen(h.i.id)
	return func() {
		shut()
		end()
	}, nil
}

// reads is the parts of a file that are being read through caches above, under a
// lease.
type reads struct {
	mu    sync.Mutex
	parts []metacache.Span
}

func (r *reads) begin(s metacache.Span) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.parts = append(r.parts, s)
}

func (r *reads) end(s metacache.Span) {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := len(r.parts) - 1
	r.parts[slices.Index(r.parts, s)] = r.parts[last]
	r.parts = r.parts[:last]
}

// touch tells whether some of s is being read.
func (r *reads) touch(s metacache.Span) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.parts, func(o metacache.Span) bool { return o.Off < s.End && s.Off < o.End })
}
