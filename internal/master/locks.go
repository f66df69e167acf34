package master

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/lease"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/lock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// releaseMax is how many files' locks are released in one batch.
const releaseMax = 256

// waits is who waits for locks, and the requests that are to be answered when
// they get them. The evaluator alone uses it, and what is evaluated.
type waits struct {
	q       *lock.Queue
	parked  map[lock.WaitID]*request
	watches map[watched]*request
	swept   ashlar.Inode // where sweepExpiredLocks continues
}

// watched is a lock that its holder wants to hear of.
type watched struct {
	session ashlar.SessionID
	name    string
	holder  uint64
}

func (w *waits) init() {
	w.q = lock.NewQueue()
	w.parked = map[lock.WaitID]*request{}
	w.watches = map[watched]*request{}
}

// commit carries out what an evaluation noted of waiters, or forgets it if the
// evaluation was undone. It returns those that are to be answered with it, and
// whether r itself waits now.
func (w *waits) commit(r *request, undone bool) (others []waiter, parked bool) {
	if undone {
		w.q.Discard()
		return nil, false
	}
	p, outcomes, notices := w.q.Commit()
	for _, o := range outcomes {
		if waiting := w.parked[o.Waiter.WaitID]; waiting != nil {
			delete(w.parked, o.Waiter.WaitID)
			a := answer{err: o.Err}
			switch {
			case o.Reply != nil:
				a.reply = o.Reply
			case o.NameReply != nil:
				a.reply = o.NameReply
			}
			others = append(others, waiter{r: waiting, a: a})
		}
	}
	for _, n := range notices {
		k := watched{n.Session, n.Name, n.Holder}
		if r := w.watches[k]; r != nil {
			delete(w.watches, k)
			others = append(others, waiter{r: r, a: answer{reply: &wire.WatchNameReply{Held: n.Held, Wanted: n.Wanted}}})
		}
	}
	if r.watch != nil {
		if old := w.watches[*r.watch]; old != nil {
			old.answer(nil, errAskedAgain)
		}
		w.watches[*r.watch] = r
		return others, true
	}
	if p == nil {
		return others, false
	}
	if old := w.parked[p.WaitID]; old != nil { // asked again through another connection
		old.answer(nil, errAskedAgain)
	}
	w.parked[p.WaitID] = r
	return others, true
}

var errAskedAgain error = ashlar.E("lock", ashlar.NotReady, "", errors.New("the client sent the same lock request again, and the newer request replaces this one"))

// withdraw removes a waiter if it is r that waits.
func (w *waits) withdraw(id lock.WaitID, r *request) {
	if w.parked[id] == r {
		delete(w.parked, id)
		w.q.Remove(id)
	}
}

// end removes the waiters of a session that has ended, and tells them.
func (w *waits) end(s ashlar.SessionID) {
	for _, id := range w.q.End(s) {
		if r := w.parked[id]; r != nil {
			delete(w.parked, id)
			r.answer(nil, noSession(s))
		}
	}
	var gone []watched
	for k := range w.watches {
		if k.session == s {
			gone = append(gone, k)
		}
	}
	slices.SortFunc(gone, func(a, b watched) int { return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.holder, b.holder)) })
	for _, k := range gone {
		w.watches[k].answer(nil, noSession(s))
		delete(w.watches, k)
	}
}

// waitLock serves a request that may wait: it is answered when it is granted.
// Whoever does not wait any more, because its connection is lost, gets nothing.
func (l *leaderCore) waitLock(ctx context.Context, o *wire.Operation, id uint64) (wire.Message, error) {
	var req *request
	var reply wire.Message
	var err error
	for end := func() {}; ; {
		req = l.request(o)
		evaluate, evaluated := req.eval, end
		req.eval = func(tx *layered, env *meta.Env) (wire.Message, string, error) {
			defer evaluated() // leases may be given again, however long it waits for the lock
			return evaluate(tx, env)
		}
		reply, err = l.do(ctx, req)
		if h := meta.AsExpiredHolder(err); h != nil {
			if err := l.features.nfs.RemoveBlocker(ctx, h.ClientEpoch); err != nil {
				return nil, err
			}
			continue
		}
		n := leasing.AsRecall(err)
		if n == nil {
			break
		}
		if end, err = l.awaitLeases(ctx, o.Session, n); err != nil {
			return nil, err
		}
		end = sync.OnceFunc(end)
		defer end()
	}
	wait := lock.WaitID{Session: o.Session, ID: id}
	switch {
	case ctx.Err() != nil:
		l.inEvaluator(func() { l.locks.withdraw(wait, req) })
	case errors.Is(err, ashlar.NotReady): // its batch was dropped: it is asked again
		l.inEvaluator(func() { l.locks.q.Reopen(wait) })
	}
	return reply, err
}

// watchName serves a holder's wish to hear when its lock is in the way.
func (l *leaderCore) watchName(ctx context.Context, o *wire.Operation, m *wire.WatchName) (wire.Message, error) {
	k := watched{o.Session, m.Name, m.Holder}
	req := l.request(o)
	evaluate := req.eval
	req.eval = func(tx *layered, env *meta.Env) (wire.Message, string, error) {
		reply, note, err := evaluate(tx, env)
		if reply == nil && err == nil {
			req.watch = &k
		}
		return reply, note, err
	}
	reply, err := l.do(ctx, req)
	if ctx.Err() != nil {
		l.inEvaluator(func() {
			if l.locks.watches[k] == req {
				delete(l.locks.watches, k)
			}
		})
	}
	return reply, err
}

// listLocks serves wire.ListLocks. It runs in the evaluator, which owns the queue of waiting requests.
func (l *leaderCore) listLocks(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ListLocks)
	if len(m.After) == 0 {
		l.recallLocks(ctx)
	}
	return l.do(ctx, newRequest(func(tx *layered, env *meta.Env) (wire.Message, string, error) {
		reply, err := meta.ListLocks(tx, env, m)
		if r, ok := reply.(*wire.ListLocksReply); ok {
			r.Locks = slices.DeleteFunc(r.Locks, l.standsForNone)
		}
		return reply, "", err
	}))
}

// getImageOwner serves wire.GetImageOwner.
func (l *leaderCore) getImageOwner(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return l.do(ctx, newRequest(func(tx *layered, env *meta.Env) (wire.Message, string, error) {
		reply, err := meta.ImageOwner(tx, env, r.Msg.(*wire.GetImageOwner))
		return reply, "", err
	}))
}

// standsForNone tells whether a lock is left of those that were delegated to a session, which holds
// none: it has returned them, or has no lease on the file any more, as when that was removed.
func (l *leaderCore) standsForNone(s wire.LockStatus) bool {
	return s.Lock.Owner == wire.LockDelegate && !l.leases.MayReturn(lease.Locks{Inode: s.Lock.Inode, Session: s.Session})
}

// recallLocks has sessions return the locks that they grant by themselves. Of one that does
// not soon it stays known that all of the file is locked for it.
func (l *leaderCore) recallLocks(ctx context.Context) {
	_, err := l.do(ctx, newRequest(func(tx *layered, _ *meta.Env) (wire.Message, string, error) {
		return nil, "", l.leasing.Undelegated(tx, 0)
	}))
	n := leasing.AsRecall(err)
	if n == nil {
		return
	}
	ctx, cancel := l.info.WithTimeout(ctx, l.m.cfg.Lease/4)
	defer cancel()
	if end, err := l.awaitLeases(ctx, 0, n); err == nil {
		end()
	}
}

// inEvaluator has f called where no evaluation is under way, after all that was
// asked before, and grants what can be then; not if the term has ended.
func (l *leaderCore) inEvaluator(f func()) {
	req := newRequest(func(tx *layered, env *meta.Env) (wire.Message, string, error) {
		f()
		note, err := meta.RegrantLocks(tx, env)
		if err != nil {
			tx.Rollback()
			env.Locks.Discard()
		}
		return nil, note, err
	})
	select {
	case l.queue <- req:
	case <-l.ctx.Done():
		return
	}
	select {
	case <-req.done:
	case <-l.ctx.Done():
	}
}

// releaseEnded gives up the locks of sessions that were closed, or expired and
// fenced.
func (l *leaderCore) releaseEnded(ctx context.Context) error {
	l.sessMu.Lock()
	ended := make([]ashlar.SessionID, 0, len(l.ended))
	for s := range l.ended {
		ended = append(ended, s)
	}
	l.sessMu.Unlock()
	for _, s := range ended {
		err := leader.ChangeUntilDone(ctx, l, func(tx meta.Tx, env *meta.Env) (bool, string, error) {
			l.locks.end(s)
			return meta.ReleaseLocks(tx, env, s, releaseMax)
		})
		if err != nil {
			return err
		}
		l.sessMu.Lock()
		delete(l.ended, s)
		l.sessMu.Unlock()
	}
	return nil
}

// sweepExpiredLocks deletes a batch of the records of locks that were not reclaimed in time.
func (l *leaderCore) sweepExpiredLocks(ctx context.Context) error {
	return l.Change(ctx, func(tx meta.Tx, env *meta.Env) (note string, err error) {
		l.locks.swept, note = lock.SweepExpired(tx, env.Now, l.locks.swept, releaseMax)
		return note, nil
	})
}
