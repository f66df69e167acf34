package metacache

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Giving a lease back takes rounds: data is written, caches above are told to
// drop what they hold, and if anything was read or written under the lease
// meanwhile, again. After some rounds uses that begin wait at a gate until the
// lease is gone, and get it anew.
//
// Whoever waits, there or for a lease that is not here yet, may hold pages of
// the kernel locked, and to drop those the kernel waits. They hold nothing yet:
// what is around them is dropped, and of their pages what can be.
const (
	// gateAfter is how many rounds come before the gate.
	gateAfter = 2
	// DropLook is how long dropping all is waited for before it is looked who
	// may hold pages.
	DropLook = time.Millisecond
	// DropMax is how long dropping caches is waited for before that is logged; a
	// lease that others wait for is given back only when it is done.
	DropMax = 3 * time.Second
	// truncateTimeout is how long it is waited for a size that is being set here.
	truncateTimeout = 200 * time.Millisecond
	// LeasePause is the pause before a lease is asked for again.
	LeasePause = 5 * time.Millisecond
	// DropsMax is how many inodes are dropped at a time when all are.
	DropsMax = 16
	// leaseMargin is how long before the session's lease is over that begins, and
	// dropTime how much earlier for each lease held.
	leaseMargin = 200 * time.Millisecond
	dropTime    = 5 * time.Microsecond
	// firstUseMax is how long a lease that was waited for is kept for that use.
	firstUseMax = 20 * time.Millisecond
)

// Recall gives a lease back but for what may be kept, and returns what the
// leader is to be told; Returned must be called when it was. Nothing is learnt
// of a lease in between, one that is not known here included: the answer that
// gives it may be on its way.
func (t *Tree) Recall(ino ashlar.Inode, keep wire.LeaseMode) wire.HeldLease {
	l := &t.leases
	for waited := false; ; {
		l.mu.Lock()
		x := l.m[ino]
		if x == nil {
			x = &Lease{ino: ino}
			l.m[ino] = x
		}
		if g := x.giving; g != nil { // the same recall again, or another
			l.mu.Unlock()
			<-g.over
			continue
		}
		if x.mode <= keep {
			x.giving = &giving{keep: keep, done: true, over: make(chan struct{})}
			mode := x.mode
			l.mu.Unlock()
			t.files.ReturnLocks(ino) // what it is asked for, perhaps
			return t.open1(wire.HeldLease{Inode: ino, Mode: mode})
		}
		if x.first != nil && !waited { // somebody has waited for it
			first := x.first
			l.mu.Unlock()
			_ = t.work.WaitAtMost(t.work.Base, first, firstUseMax)
			waited = true
			continue
		}
		g := &giving{keep: keep, over: make(chan struct{})}
		x.giving = g
		l.mu.Unlock()
		t.flushAndDrop(x, g)
		if keep == wire.LeaseNone {
			t.files.ReturnLocks(ino)
		}
		return t.open1(wire.HeldLease{Inode: ino, Mode: keep})
	}
}

// open1 notes in a returned lease that the file is open here, which the leader
// knows from then on.
func (t *Tree) open1(h wire.HeldLease) wire.HeldLease {
	if f := t.onReturn.Load(); f != nil && h.Mode == wire.LeaseNone {
		(*f)(h.Inode)
	}
	h.Open = t.files.Registers(h.Inode)
	return h
}

// flushAndDrop writes and drops what is held under a lease, in rounds, and lowers it.
func (t *Tree) flushAndDrop(x *Lease, g *giving) {
	l := &t.leases
	t.files.Wanted(x.ino) // with g in x nobody begins to wait
	for round := 0; ; round++ {
		l.mu.Lock()
		var idle chan struct{}
		if g.gate = round >= gateAfter; g.gate && x.using > 0 {
			if x.idle == nil {
				x.idle = make(chan struct{})
			}
			idle = x.idle
		}
		l.mu.Unlock()
		if idle != nil {
			_ = t.work.WaitAtMost(t.work.Base, idle, -1)
		}
		l.mu.Lock()
		// A use that is under way now may end, and leave data, after it was looked
		// for that: only a round without any is the last.
		begun, mode, calm := x.begun, x.mode, x.using == 0
		l.mu.Unlock()
		wrote := mode == wire.LeaseExclusive      // otherwise there is nothing to write, and whoever holds the file's locks may wait for us
		_, _ = t.FlushChanges(t.work.Base, x.ino) // which may rely on what others are about to change
		if wrote {
			t.files.WriteOut(x.ino)
		}
		if g.keep == wire.LeaseNone && mode != wire.LeaseNone || wrote && t.files.IsMapped(x.ino) {
			for !t.Drop(x.ino) && t.work.Base.Err() == nil && l.gives(x, g) { // the lease stays until it is dropped
			}
		}
		dirty := wrote && !t.files.IsWritten(x.ino)
		l.mu.Lock()
		if x.giving != g { // the session had expired
			l.mu.Unlock()
			return
		}
		if wait := t.keptFor(x); wait > 0 && t.work.Base.Err() == nil {
			l.mu.Unlock()
			t.o.Logger.Warn("other clients must wait for a file, because a write that timed out may still be applied", "inode", x.ino, "wait", wait.Round(time.Second))
			_ = t.work.WaitAtMost(t.work.Base, g.over, wait)
			continue
		}
		if calm && x.begun == begun && !dirty || t.work.Base.Err() != nil {
			x.mode, x.announced, x.unshared, g.done = min(x.mode, g.keep), false, false, true
			if x.mode == wire.LeaseNone {
				x.forget(l.asks)
				l.clearNames(x)
			}
			l.mu.Unlock()
			if g.keep == wire.LeaseNone {
				t.files.Left(x.ino)
			}
			return
		}
		l.mu.Unlock()
	}
}

// KeepExclusive delays the return of an exclusive lease by d, or until the session is fenced. A write that
// was abandoned under the lease then cannot change the data of another client or of a snapshot (I-7).
func (t *Tree) KeepExclusive(ino ashlar.Inode, write Span, d time.Duration) {
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	if x := l.m[ino]; x != nil && x.mode == wire.LeaseExclusive {
		if t.keptFor(x) == 0 {
			x.lateWrites = map[Span]clock.Time{}
		}
		x.keepUntil = t.o.Clock.Now().Add(d)
		x.lateWrites[write] = x.keepUntil
	}
}

// LateWrites returns the parts of [off, end) in which a write that was passed to KeepExclusive may still arrive.
func (t *Tree) LateWrites(ino ashlar.Inode, off, end uint64) (parts []Span) {
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	if x := l.m[ino]; x != nil && t.keptFor(x) > 0 {
		for w, until := range x.lateWrites {
			if w.Off < end && off < w.End && t.o.Clock.Now().Before(until) {
				parts = append(parts, Span{max(w.Off, off), min(w.End, end)})
			}
		}
	}
	return parts
}

// keptFor returns the rest of the delay of KeepExclusive. leases.mu must be held.
func (t *Tree) keptFor(x *Lease) time.Duration {
	if x.keepUntil == 0 {
		return 0
	}
	return max(0, x.keepUntil.Sub(t.o.Clock.Now()))
}

// gives tells whether a lease is still being given back, and was not lost.
func (l *leases) gives(x *Lease, g *giving) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return x.giving == g
}

// Drop invalidates the kernel's cache of an inode, and reports whether that succeeded in time.
func (t *Tree) Drop(ino ashlar.Inode) bool {
	_, ok := t.drop(ino)
	return ok
}

// drop is Drop. It does not wait for pages that the kernel may hold for an operation that needs the
// lease. rest is closed when those are invalidated too, and is nil if none are left.
func (t *Tree) drop(ino ashlar.Inode) (rest <-chan struct{}, ok bool) {
	if t.o.Drop == nil {
		return nil, true
	}
	defer t.files.Dropped(ino)
	all, begun := t.Dropping(ino, Span{}), around{}
	for since := t.o.Clock.Now(); t.o.Clock.Now().Sub(since) < DropMax; {
		if _ = t.work.WaitAtMost(context.Background(), all, DropLook); background.IsClosed(all) {
			return nil, true
		}
		if free := t.leases.around(ino); len(free) > 0 && begun.dropped(t, ino, free) {
			// The kernel does not hold the page of a write that it had whole before:
			// it can be read, and dropped. One that it holds can be neither.
			begun.dropped(t, ino, t.leases.written(ino))
			return all, true
		}
		if t.files.IsSizing(ino) && t.o.Clock.Now().Sub(since) > truncateTimeout {
			return all, true // the kernel holds dirty pages back until the truncation ends, which may need the lease
		}
	}
	t.o.Logger.Warn("cannot invalidate the kernel's cache of a file or directory", "inode", ino)
	return all, false
}

// Returned is called when the leader knows what is left of leases.
func (t *Tree) Returned(inos []ashlar.Inode) {
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, ino := range inos {
		l.outdatedGrants.add(ino, l.asks)
		x := l.m[ino]
		if x == nil {
			continue
		}
		if g := x.giving; g != nil && g.done {
			x.giving = nil
			close(g.over)
		}
		if x.mode == wire.LeaseNone && x.giving == nil {
			l.remove(x)
		}
	}
}

// WaitReturned waits until none of these inodes' leases is being given back.
func (t *Tree) WaitReturned(ctx context.Context, inos []ashlar.Inode) {
	l := &t.leases
	for _, ino := range inos {
		l.mu.Lock()
		var over chan struct{}
		if x := l.m[ino]; x != nil && x.giving != nil {
			over = x.giving.over
		}
		l.mu.Unlock()
		if over != nil {
			select {
			case <-over:
			case <-ctx.Done():
				return
			}
		}
	}
}

// remove forgets a lease. mu must be held.
func (l *leases) remove(x *Lease) {
	l.clearNames(x)
	if l.m[x.ino] == x && x.suspended == nil {
		delete(l.m, x.ino)
	}
}

// GiveBack returns leases that nobody asked for, each as soon as it is ready:
// whoever uses one that is not may be waiting for another of them.
func (t *Tree) GiveBack(inos []ashlar.Inode) { t.lower(inos, wire.LeaseNone) }

// lower is GiveBack, but keeps the leases in the mode keep.
func (t *Tree) lower(inos []ashlar.Inode, keep wire.LeaseMode) {
	if len(inos) == 0 {
		return
	}
	in := t.o.Meta.Session()
	ready := make(chan wire.HeldLease, len(inos))
	go func() {
		defer close(ready)
		var g errgroup.Group
		g.SetLimit(DropsMax)
		for _, ino := range inos {
			g.Go(func() error {
				h := t.Recall(ino, keep)
				if keep != wire.LeaseNone { // the leader may take this return for the answer to a recall of the locks
					t.files.ReturnLocks(ino)
				}
				ready <- h
				return nil
			})
		}
		_ = g.Wait()
	}()
	for h := range ready {
		m := &wire.ReturnLeases{Leases: []wire.HeldLease{h}}
		for more := true; more && len(m.Leases) < wire.ReturnsMax; {
			select {
			case h, ok := <-ready:
				if more = ok; ok {
					m.Leases = append(m.Leases, h)
				}
			default:
				more = false
			}
		}
		// Tried until the leader has it: what comes late would take a lease that was
		// got anew.
		if err := t.o.Meta.DoIn(t.work.Base, in, ashlar.Cred{Checked: true}, m, nil); err != nil {
			t.o.Logger.Debug("cannot return leases to the masters", "err", err) // the session is over
		}
		back := make([]ashlar.Inode, 0, len(m.Leases))
		for _, h := range m.Leases {
			back = append(back, h.Inode)
		}
		t.Returned(back)
	}
}

func (t *Tree) kickEvict() {
	t.leases.mu.Lock()
	defer t.leases.mu.Unlock()
	t.startEvict()
}

// startEvict is kickEvict with leases.mu held.
func (t *Tree) startEvict() {
	if t.leases.evicting {
		return
	}
	t.leases.evicting = true
	t.work.Go(t.evict)
}

// evict gives back leases that were not used for a while, of what is not open; if
// that is not enough, of files that are open and not being used.
func (t *Tree) evict() {
	l := &t.leases
	var inos []ashlar.Inode
	t.files.Lock()
	l.mu.Lock()
	looked, full := 0, len(l.m) >= l.limit+evictBatch
	for ino, x := range l.m { // any
		if looked++; looked > evictLook || len(inos) >= evictBatch {
			break
		}
		if x.used && !full {
			x.used = false
			continue
		}
		if (!t.files.IsOpen(ino) || full && x.using == 0) && x.giving == nil && x.mode != wire.LeaseNone && t.keptFor(x) == 0 {
			inos = append(inos, ino)
		}
	}
	l.mu.Unlock()
	t.files.Unlock()
	t.GiveBack(inos)
	l.mu.Lock()
	l.evicting = false
	l.mu.Unlock()
}

// ExpireLeases drops all that is known under leases: their session is gone. What
// is used meanwhile waits until caches above are dropped too. The files in suspended keep their
// caches until Reclaim or Forfeit.
func (t *Tree) ExpireLeases(suspended ...ashlar.Inode) {
	l := &t.leases
	l.mu.Lock()
	for _, ino := range suspended {
		l.suspend(ino)
	}
	expired, end := make([]*Lease, 0, len(l.m)), make(chan struct{})
	for _, x := range l.m {
		if l.expire(x, end); x.suspended == nil {
			expired = append(expired, x)
		}
	}
	l.outdatedGrants.addAll(l.asks)
	l.buffered.replay.upTo = l.buffered.made
	l.mu.Unlock()
	t.work.Go(func() {
		t.Drop(everyName)
		t.each(expired, func(x *Lease) { t.dropExpired(x, end) })
	})
}

// expire ends a lease with its session. mu must be held.
func (l *leases) expire(x *Lease, end chan struct{}) {
	x.forget(l.asks)
	l.clearNames(x)
	if g := x.giving; g != nil {
		close(g.over)
	}
	x.mode, x.announced, x.unshared, x.giving = wire.LeaseNone, false, false, nil
	x.keepUntil = 0
	if x.suspended == nil {
		x.giving = &giving{over: make(chan struct{}), expired: end}
	}
}

// dropExpired has caches above drop an inode whose lease was lost.
func (t *Tree) dropExpired(x *Lease, end chan struct{}) {
	l := &t.leases
	rest, ok := t.drop(x.ino)
	if rest == nil {
		l.forgotten(x, end, nil)
		return
	}
	t.work.Go(func() { // what it waits for may be the drop of another
		for !ok && t.work.Base.Err() == nil && l.loses(x, end) {
			rest, ok = t.drop(x.ino)
		}
		if l.forgotten(x, end, rest); rest == nil {
			return
		}
		_ = t.work.WaitAtMost(t.work.Base, rest, -1)
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.invalidating[x.ino] == rest {
			delete(l.invalidating, x.ino)
		}
	})
}

// hasExpiredPages reports whether the kernel may still hold dirty pages of a file from an expired session.
// They must not be written (I-7). mu must be held.
func (l *leases) hasExpiredPages(ino ashlar.Inode) bool {
	if x := l.m[ino]; x != nil && x.giving != nil && x.giving.expired != nil {
		return true
	}
	rest := l.invalidating[ino]
	return rest != nil && !background.IsClosed(rest)
}

// loses tells whether caches above may still hold something of a lease that went with a
// session.
func (l *leases) loses(x *Lease, end chan struct{}) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return x.giving != nil && x.giving.expired == end // otherwise the next session had expired, too
}

// forgotten ends the loss of a lease, so that it can be acquired again. rest is the result of drop.
func (l *leases) forgotten(x *Lease, end chan struct{}, rest <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if g := x.giving; g != nil && g.expired == end {
		if rest != nil {
			l.invalidating[x.ino] = rest
		}
		x.giving = nil
		close(g.over)
		l.remove(x)
	}
}

// each calls f for many leases, some at a time.
func (t *Tree) each(all []*Lease, f func(*Lease)) {
	var g errgroup.Group
	g.SetLimit(DropsMax)
	for _, x := range all {
		g.Go(func() error {
			f(x)
			return nil
		})
	}
	_ = g.Wait()
}

// watchLease has caches above drop everything when the session's lease is about
// to be over, which they know nothing of (I-6). If it is renewed after all, the
// leases on inodes hold still.
func (t *Tree) watchLease() {
	expired := false
	for t.work.Base.Err() == nil {
		if left := t.left(); left > 0 {
			expired = false
			_ = t.work.WaitAtMost(t.work.Base, nil, left)
			continue
		}
		if !expired {
			t.dropSoon(everyName)
		}
		t.each(t.mayBeCached(expired), func(x *Lease) { t.dropSoon(x.ino) })
		expired = true
		_ = t.work.WaitAtMost(t.work.Base, nil, leaseMargin/4)
	}
}

// mayBeCached returns what caches above may hold something of: first that of
// which they may hold pages, which have no end of their own. With again it is
// only what was read or written since, or was being when it was dropped last.
func (t *Tree) mayBeCached(again bool) []*Lease {
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	var pages, rest []*Lease
	for _, x := range l.m {
		switch {
		case x.begun > 0 && !x.clean:
			pages = append(pages, x)
		case !again:
			rest = append(rest, x)
		}
		x.clean = x.using == 0
	}
	return append(pages, rest...)
}
