package metacache

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Span is a part of a file, up to end; up to the end of the file if that is 0.
type Span struct{ Off, End uint64 }

// PageSize is the unit in which the kernel locks and invalidates its page cache, in bytes. It is
// 16 KiB or 64 KiB on some arm64 and ppc64 kernels. Only tests change it.
var PageSize = uint64(os.Getpagesize())

// Demand is what a read or write needs of a file's data.
type Demand struct {
	Mode wire.LeaseMode // that it needs
	Span
	// Paged: the kernel may hold pages of the span locked meanwhile. Of a write
	// that is the last page.
	Paged bool
	// Cached: what is written comes out of the kernel's cache, which waits for
	// it when it is told to drop that. It goes with the session.
	Cached bool
}

// locked is what the kernel may hold locked while it waits.
func (a *Demand) locked() Span {
	s := Span{a.Off &^ (PageSize - 1), (a.End + PageSize - 1) &^ (PageSize - 1)}
	if a.Mode == wire.LeaseExclusive && !a.Cached {
		s.Off = max(s.Off, s.End-PageSize)
	}
	return s
}

// ErrSessionExpired is reported by files whose unwritten data went with the
// session.
var ErrSessionExpired = ashlar.E("write", ashlar.IO, "", errors.New("the session expired before buffered data was written"))

// uses is accesses to a file's data that rely on its lease. leases.mu guards it.
type uses struct {
	using int           // under way
	pins  int           // of those, the ones that wait for further uses: see KeepGateOpen
	begun uint64        // so far
	clean bool          // when caches above dropped it, none was under way nor has begun since
	idle  chan struct{} // closed when there are none
	first chan struct{} // closed with the first use of a lease that somebody waits for
}

// Use relies on a lease for one read or write of a file, and gets it if need be. end
// must follow.
func (t *Tree) Use(ctx context.Context, ino ashlar.Inode, a Demand) (end func(), err error) {
	l := &t.leases
	for {
		left := t.left()
		if a.Cached {
			left = t.Accepted()
		}
		l.mu.Lock()
		if a.Cached && l.hasExpiredPages(ino) {
			l.mu.Unlock()
			return nil, ErrSessionExpired
		}
		x := l.m[ino]
		if x != nil && x.mode >= a.Mode && left > 0 && x.open(a.Cached) {
			x.begin()
			if a.Mode == wire.LeaseExclusive {
				l.unfollow(x) // it may be written to
			}
			l.mu.Unlock()
			return func() { t.EndUse(x) }, nil
		}
		var over <-chan struct{}
		enough := x != nil && x.mode >= a.Mode
		if x != nil && x.giving != nil {
			over = x.giving.over
		} else if x != nil && x.suspended != nil {
			over = x.suspended
		}
		leave := l.wait(ino, &a)
		l.mu.Unlock()
		switch {
		case over != nil:
			err = t.work.WaitAtMost(ctx, over, -1)
		case enough: // the session's lease is over, or about to be renewed
			err = t.work.WaitAtMost(ctx, nil, LeasePause)
		default:
			err = t.acquire(ctx, ino, a.Mode)
		}
		leave()
		if err != nil {
			return nil, err
		}
	}
}

// open tells whether a use may begin. leases.mu must be held.
func (x *Lease) open(cached bool) bool {
	g := x.giving
	return g == nil || g.done || !g.gate || cached || x.pins > 0
}

// KeepGateOpen lets uses of a lease begin until shut is called, even if the lease is being given back.
// The caller holds a use that ends only after further uses, which would otherwise wait for it.
func (t *Tree) KeepGateOpen(ino ashlar.Inode) (shut func()) {
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	x := l.m[ino]
	if x == nil { // the session had expired
		return func() {}
	}
	x.pins++
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		x.pins--
	}
}

// begin counts a use. leases.mu must be held.
func (x *Lease) begin() {
	x.using++
	x.begun++
	x.used, x.clean, x.unchanged = true, false, false
	if x.first != nil {
		close(x.first)
		x.first = nil
	}
}

// EndUse ends a use.
func (t *Tree) EndUse(x *Lease) {
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	if x.using--; x.using == 0 && x.idle != nil {
		close(x.idle)
		x.idle = nil
	}
}

// wait notes who waits for a lease on an inode. mu must be held, and not when
// leave is called.
func (l *leases) wait(ino ashlar.Inode, a *Demand) (leave func()) {
	l.waiting[ino] = append(l.waiting[ino], a)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		all := l.waiting[ino]
		if k := slices.Index(all, a); k >= 0 {
			all = slices.Delete(all, k, k+1)
		}
		if l.waiting[ino] = all; len(all) == 0 {
			delete(l.waiting, ino)
		}
	}
}

// around returns the parts of a file of which nobody who waits may hold pages
// locked; none if nobody does.
func (l *leases) around(ino ashlar.Inode) []Span {
	l.mu.Lock()
	defer l.mu.Unlock()
	var held, out []Span
	for _, a := range l.waiting[ino] {
		if a.Paged {
			held = append(held, a.locked())
		}
	}
	if len(held) == 0 {
		return nil
	}
	slices.SortFunc(held, func(a, b Span) int { return cmp.Compare(a.Off, b.Off) })
	at := uint64(0)
	for _, h := range held {
		if h.Off > at {
			out = append(out, Span{at, h.Off})
		}
		at = max(at, h.End)
	}
	return append(out, Span{at, ashlar.FileSizeMax})
}

// written returns the pages that writers who wait may hold locked.
func (l *leases) written(ino ashlar.Inode) (out []Span) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range l.waiting[ino] {
		if s := a.locked(); a.Paged && a.Mode == wire.LeaseExclusive && !slices.Contains(out, s) {
			out = append(out, s)
		}
	}
	return out
}

// acquire asks for a lease.
func (t *Tree) acquire(ctx context.Context, ino ashlar.Inode, mode wire.LeaseMode) error {
	var e wire.Entry
	if err := t.Do(ctx, ashlar.Cred{Checked: true}, &wire.AcquireLease{Inode: ino, Mode: mode}, &e); err != nil {
		return err
	}
	t.files.Take(&e, false)
	if t.Holds(ino) >= mode {
		return nil
	}
	t.kickEvict()
	return t.work.WaitAtMost(ctx, nil, LeasePause)
}

// UseNow is use for who can not wait: nil if the lease is not there.
func (t *Tree) UseNow(ino ashlar.Inode, mode wire.LeaseMode) *Lease {
	if t.left() == 0 {
		return nil
	}
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	x := l.m[ino]
	if x == nil || x.mode < mode || !x.open(false) {
		return nil
	}
	x.begin()
	return x
}

// UseShared begins a use of a shared lease for the write-back of cached pages, if there is such a
// lease and the pages were read under it. The lease stays until end is called.
func (t *Tree) UseShared(ino ashlar.Inode) (end func(), ok bool) {
	if t.Accepted() == 0 {
		return nil, false
	}
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	x := l.m[ino]
	if x == nil || x.mode != wire.LeaseShared || l.hasExpiredPages(ino) {
		return nil, false
	}
	x.begin()
	return func() { t.EndUse(x) }, true
}

// IsWanted tells whether a lease is being given back.
func (t *Tree) IsWanted(ino ashlar.Inode) bool {
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	x := l.m[ino]
	return x == nil || x.giving != nil
}

// Keeps tells whether there is a lease on an inode of which nobody wants anything back.
func (t *Tree) Keeps(ino ashlar.Inode) bool {
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	x := l.m[ino]
	return x != nil && x.mode > wire.LeaseNone && x.giving == nil
}
