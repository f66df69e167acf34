package file

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Who has a lease on a file, and of whose locks nobody else has any, grants them by itself
// (wire.DelegateLocks). The masters keep the whole file locked for this session meanwhile, so
// whatever becomes of leases and leaders, no lock is given to two. Whoever asks for one that
// this is in the way of waits until they have asked for the locks back (FS.Recall).
//
// Under an exclusive lease what was stored through mappings under a lock is shown to others then,
// and not when the lock is given up: until then nobody can look.

// locksIdle is how long a file's locks are granted here without any being held or asked for;
// up to twice that.
const locksIdle = 5 * time.Second

// grants is who grants the locks of files that were lately locked here.
type grants struct {
	fs    *FS
	mu    sync.Mutex // guards what follows
	files map[ashlar.Inode]*fileLocks
	// expiries counts expired sessions.
	expiries uint64
	// session ends with the session that locks are waited for under; nil while nobody has
	// waited.
	session    context.Context
	endSession context.CancelFunc
}

// set sets, changes or clears a lock, or says that somebody is in the way.
func (g *grants) set(ctx context.Context, l *wire.Lock) (*wire.LockReply, error) {
	r := new(wire.LockReply)
	return r, g.answer(ctx, l, true, func(f *fileLocks) (fits bool) {
		if o := (locker{l.Class, l.Owner}); len(f.held[o]) > 0 && g.fs.Accepted() == 0 {
			f.late = addLocker(f.late, o)
		}
		r.Granted, fits = f.set(l, g.fs.Now())
		return fits
	}, func(in ashlar.SessionID) (*wire.LockReply, error) {
		return r, g.fs.o.Meta.DoIn(ctx, in, ashlar.Cred{Checked: true}, &wire.SetLock{Lock: *l}, r)
	})
}

// wait sets a lock as soon as nobody is in the way. Who has to wait does so at the masters:
// they see who waits for whom.
func (g *grants) wait(ctx context.Context, l *wire.Lock) (r *wire.LockReply, err error) {
	r = new(wire.LockReply)
	err = g.answer(ctx, l, true, func(f *fileLocks) bool {
		r.Granted, _ = f.set(l, g.fs.Now())
		return r.Granted
	}, func(in ashlar.SessionID) (_ *wire.LockReply, err error) {
		r, err = g.waitThere(ctx, in, &wire.WaitLock{ID: NextWait(), Lock: *l})
		return r, err
	})
	return r, err
}

// test tells what is in the way of a lock. Of one that was granted here it names no client.
func (g *grants) test(ctx context.Context, l *wire.Lock) (*wire.TestLockReply, error) {
	r := new(wire.TestLockReply)
	if g.neverLocked(l.Inode) {
		return r, nil
	}
	g.mu.Lock()
	again := g.files[l.Inode] != nil // Samba asks once for each small file, which is not worth two commits
	g.mu.Unlock()
	return r, g.answer(ctx, l, again, func(f *fileLocks) bool {
		r.Lock, r.Found = f.conflict(l)
		return true
	}, func(in ashlar.SessionID) (*wire.LockReply, error) {
		return nil, g.fs.o.Meta.DoIn(ctx, in, ashlar.Cred{Checked: true}, &wire.TestLock{Lock: *l}, r)
	})
}

// neverLocked reports whether a file certainly has no locks: this client has none, and no other
// client has seen the file.
func (g *grants) neverLocked(ino ashlar.Inode) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.files[ino] == nil && g.fs.Unshared(ino)
}

// answer has a request for a lock answered: by here, which tells whether it can be, or by the
// masters. With fetch they are asked first to leave the file's locks to this client. there returns
// the masters' reply if the request sets a lock. After an expired session the error is errAskAgain.
func (g *grants) answer(ctx context.Context, l *wire.Lock, fetch bool, here func(*fileLocks) bool,
	there func(ashlar.SessionID) (*wire.LockReply, error),
) error {
	g.mu.Lock()
	expiries, owner := g.expiries, locker{l.Class, l.Owner}
	g.mu.Unlock()
	for {
		g.mu.Lock()
		f := g.of(l.Inode)
		f.used = true
		wait, pause := f.moving, time.Duration(-1)
		switch {
		case f.claim != nil:
			wait = f.claim.decided
			g.mu.Unlock()
			return cmp.Or(g.fs.work.WaitAtMost(ctx, wait, -1), errAskAgain)
		case g.expiries != expiries:
			g.mu.Unlock()
			return errAskAgain
		case wait != nil:
		case f.requests[owner] != nil && f.requests[owner].restoring:
			wait = f.requests[owner].answered
		case f.owed > 0 && l.Type != wire.Unlocked:
			pause = metacache.LeasePause
		case f.here && l.Type != wire.Unlocked && g.fs.Accepted() == 0:
			pause = metacache.LeasePause // it is renewed, or the session has expired
		case f.here:
			done := here(f)
			g.mu.Unlock()
			if done {
				return nil
			}
			g.giveBack(g.fs.work.Base, l.Inode, metacache.ContendedFor)
			continue
		case fetch && l.Type != wire.Unlocked && f.asked == 0 && g.mayHave(l.Inode, f):
			wait = f.move()
			in := g.fs.o.Meta.Session()
			g.fs.work.Go(func() { g.ask(in, l.Inode, f, wait) })
		default:
			f.beginRequest(owner)
			in := g.fs.o.Meta.Session()
			g.mu.Unlock()
			r, err := there(in)
			g.mu.Lock()
			f.endRequest(owner)
			expired := g.expiries != expiries
			if !expired && err == nil && r != nil {
				f.record(in, l, r.Granted, g.fs.Now())
			}
			if !expired && !errors.Is(err, ashlar.NoSession) && !errors.Is(err, ashlar.OutcomeUnknown) {
				g.mu.Unlock()
				return err
			}
			wait, pause = nil, metacache.LeasePause // to set a lock twice does no harm
		}
		g.mu.Unlock()
		if err := g.fs.work.WaitAtMost(ctx, wait, pause); err != nil {
			return err
		}
	}
}

// owe has locks of a file released behind. None is set meanwhile: it might go with them.
func (g *grants) owe(ino ashlar.Inode, release func(context.Context)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f := g.of(ino)
	f.owed++
	g.fs.work.Go(func() {
		release(g.fs.work.Base)
		g.mu.Lock()
		defer g.mu.Unlock()
		f.owed--
	})
}

// of returns a file's locks. grants.mu must be held.
func (g *grants) of(ino ashlar.Inode) *fileLocks {
	f := g.files[ino]
	if f == nil {
		if len(g.files) == 0 {
			g.files = map[ashlar.Inode]*fileLocks{}
			g.fs.o.Clock.AfterFunc(locksIdle, g.sweep)
		}
		f = &fileLocks{held: map[locker]wire.LockRanges{}}
		g.files[ino] = f
	}
	return f
}

// mayHave tells whether a file's locks may be had. grants.mu must be held.
func (g *grants) mayHave(ino ashlar.Inode, f *fileLocks) bool {
	return g.fs.View().Keep(ino) > 0 && (f.notYet == 0 || f.notYet.Before(g.fs.o.Clock.Now()))
}

// ask asks that a file's locks be granted here, after move.
func (g *grants) ask(in ashlar.SessionID, ino ashlar.Inode, f *fileLocks, move chan struct{}) {
	r := new(wire.DelegatedLocks)
	if err := g.fs.o.Meta.DoIn(g.fs.work.Base, in, ashlar.Cred{Checked: true}, &wire.DelegateLocks{Inode: ino}, r); err != nil {
		r.Granted = false
	}
	g.mu.Lock()
	if f.moving != move { // the session had expired
		g.mu.Unlock()
		return
	}
	here := r.Granted && g.fs.o.Meta.Session() == in
	if f.endMove(); here {
		f.delegate(in, r.Held)
	} else {
		f.notYet = g.fs.o.Clock.Now().Add(metacache.ContendedFor)
	}
	g.mu.Unlock()
	if here && !g.fs.Keeps(ino) { // others may have asked meanwhile
		g.giveBack(g.fs.work.Base, ino, metacache.ContendedFor)
	}
}

// giveBack has the masters grant a file's locks, for some time at least, and tells them
// which are held.
func (g *grants) giveBack(ctx context.Context, ino ashlar.Inode, least time.Duration) {
	g.mu.Lock()
	f := g.files[ino]
	for f != nil && f.moving != nil {
		over := f.moving
		g.mu.Unlock()
		if g.fs.work.WaitAtMost(ctx, over, -1) != nil {
			return
		}
		g.mu.Lock()
		f = g.files[ino]
	}
	if f == nil || !f.here {
		g.mu.Unlock()
		return
	}
	over := f.move()
	m, in, gaveUp := &wire.ReturnLocks{Inode: ino, Held: f.list()}, g.fs.o.Meta.Session(), f.gaveUp
	g.mu.Unlock()
	if gaveUp && g.fs.Holds(ino) == wire.LeaseExclusive {
		g.showWritten(ctx, ino)
	}
	err := g.fs.o.Meta.DoIn(ctx, in, ashlar.Cred{Checked: true}, m, nil)
	if err != nil && ctx.Err() == nil && in != 0 && g.fs.o.Meta.Session() == in {
		g.loseLocks(m)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if f.moving != over { // the session had expired
		return
	}
	f.undelegate()
	f.endMove()
	if err == nil || in != 0 && g.fs.o.Meta.Session() == in {
		f.gaveUp, f.late = false, nil
	}
	f.notYet = g.fs.o.Clock.Now().Add(least)
}

// showWritten puts what was written under locks that were given up where others find it: what
// the kernel has of shared mappings, too.
func (g *grants) showWritten(ctx context.Context, ino ashlar.Inode) {
	for g.fs.files.IsMapped(ino) && !g.fs.Drop(ino) && ctx.Err() == nil {
	}
	if !g.fs.files.IsWritten(ino) {
		g.fs.files.WriteOut(ino)
	}
}

// loseLocks fails the handles that hold locks which the masters have refused to take back.
func (g *grants) loseLocks(m *wire.ReturnLocks) {
	if i := g.fs.files.state(m.Inode); i != nil {
		for _, o := range m.Held {
			i.loseLocksOf(locker{o.Class, o.Owner})
		}
	}
}

// granted returns the files whose locks are granted here, or are about to be.
func (g *grants) granted() (inos []ashlar.Inode) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for ino, f := range g.files {
		if f.here || f.moving != nil {
			inos = append(inos, ino)
		}
	}
	return inos
}

// giveBackAll returns the locks of many files.
func (g *grants) giveBackAll(ctx context.Context, inos []ashlar.Inode) {
	var all errgroup.Group
	all.SetLimit(metacache.DropsMax)
	for _, ino := range inos {
		all.Go(func() error {
			g.giveBack(ctx, ino, 0)
			return nil
		})
	}
	_ = all.Wait()
}

// sweep returns the locks of files that are not locked any more.
func (g *grants) sweep() {
	if g.fs.work.Base.Err() != nil {
		return
	}
	g.mu.Lock()
	var idle []ashlar.Inode
	for ino, f := range g.files {
		switch {
		case f.used || f.asked > 0 || f.owed > 0 || f.moving != nil || f.claim != nil || len(f.held) > 0:
		case f.here:
			idle = append(idle, ino)
		default:
			delete(g.files, ino)
		}
		f.used = false
	}
	if len(g.files) > 0 {
		g.fs.o.Clock.AfterFunc(locksIdle, g.sweep)
	}
	g.mu.Unlock()
	for _, ino := range idle {
		g.giveBack(g.fs.work.Base, ino, 0)
	}
}

// givesUp tells, of a file whose locks are granted here, whether to set one gives up an
// exclusive one.
func (g *grants) givesUp(ino ashlar.Inode, l *wire.Lock) (gives, here bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f := g.files[ino]
	if f == nil || !f.here || f.moving != nil {
		return false, false
	}
	return f.held[locker{l.Class, l.Owner}].Exclusive(l.Start, l.End), true
}

// here tells whether a file's locks are granted here now.
func (g *grants) here(ino ashlar.Inode) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	f := g.files[ino]
	return f != nil && f.here && f.moving == nil && f.owed == 0 && g.fs.Accepted() > 0
}

// waitThere asks, and withdraws the request when ctx or the session ends.
func (g *grants) waitThere(ctx context.Context, in ashlar.SessionID, m *wire.WaitLock) (*wire.LockReply, error) {
	asking, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(g.context(), cancel)()
	r := new(wire.LockReply)
	err := g.fs.o.Meta.DoIn(asking, in, ashlar.Cred{Checked: true}, m, r)
	if err == nil || asking.Err() == nil {
		return r, err
	}
	withdraw := *m
	withdraw.Cancel = true
	bg, done := g.fs.work.Context()
	defer done()
	if cerr := g.fs.o.Meta.DoIn(bg, in, ashlar.Cred{Checked: true}, &withdraw, r); cerr == nil && r.Granted {
		return r, nil
	} else if cerr != nil && errors.Is(bg.Err(), context.DeadlineExceeded) {
		g.withdrawInBackground(in, &withdraw)
	}
	return nil, err
}

// context ends when the present session has expired.
func (g *grants) context() context.Context {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.session == nil {
		g.session, g.endSession = context.WithCancel(g.fs.work.Base)
	}
	return g.session
}
