package master

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// delegateWait is how long a new NFS delegation waits for an exclusive lease. An OPEN waits for it.
const delegateWait = 250 * time.Millisecond

// raiseLeases serves wire.RaiseLeases.
func (l *leaderCore) raiseLeases(ctx context.Context, o *wire.Operation, m *wire.RaiseLeases) (wire.Message, error) {
	r := &wire.RaiseLeasesReply{}
	// The lease on a file that is locked after this read is recalled first, so its holder ignores the reply.
	writeOnce, err := l.writeOnceAmong(m.Inodes)
	if err != nil {
		return nil, err
	}
	inos := slices.DeleteFunc(slices.Clone(m.Inodes), func(ino ashlar.Inode) bool { return writeOnce[ino] })
	return l.do(ctx, newRequest(func(tx *layered, _ *meta.Env) (wire.Message, string, error) {
		inos = l.leasing.Raisable(tx, inos) // in the evaluator, which also grants delegations
		return r, "", l.admitted(o, func() {
			r.Inodes = slices.DeleteFunc(inos, func(ino ashlar.Inode) bool { return !l.leases.Raise(o.Session, ino) })
		})
	}))
}

// awaitLeases returns when others' leases do not stand against an operation any
// more. End must be called when it was evaluated again.
func (l *leaderCore) awaitLeases(ctx context.Context, s ashlar.SessionID, n *leasing.Recall) (end func(), err error) {
	if n.Delegated != nil {
		return func() {}, l.features.nfs.RecallDelegations(ctx, n.Delegated)
	}
	if n.Paused != nil {
		return func() {}, l.Wait(ctx, n.Paused, leader.Forever)
	}
	defer l.countRecall(meter.Now())
	if n.OnWait != nil {
		defer n.OnWait()()
	}
	if n.Optional { // a delegation is optional, and not worth a long wait
		var cancel func()
		ctx, cancel = l.info.WithTimeout(ctx, delegateWait)
		defer cancel()
	}
	defer l.leases.Moving(n.Moving)()
	w := l.leasing.Recall(s, n)
	for {
		free, changed := w.Free()
		if free {
			return w.End, nil
		}
		if err := l.Wait(ctx, changed, leader.Forever); err != nil {
			if w.End(); n.Optional {
				err = meta.ErrNotDelegable
			}
			return nil, err
		}
	}
}

// acquire serves wire.AcquireLease: it is evaluated until the lease is granted.
func (l *leaderCore) acquire(ctx context.Context, o *wire.Operation) (wire.Message, error) {
	m := o.Body.(*wire.AcquireLease)
	if m.Mode == wire.LeaseNone {
		return nil, ashlar.E("acquire lease", ashlar.Invalid, "", errors.New("the request does not specify a lease mode (a bug or version mismatch in the sender)"))
	}
	for {
		_, changed := l.leases.Busy(o.Session, m.Inode)
		reply, err := l.evaluated(ctx, o)
		if err != nil {
			return nil, err
		}
		e := reply.(*wire.Entry)
		busy, _ := l.leases.Busy(o.Session, m.Inode)
		if e.Lease >= m.Mode || !busy {
			return reply, nil
		}
		if err := l.Wait(ctx, changed, leader.Forever); err != nil {
			return nil, err
		}
	}
}

// returnLeases serves wire.ReturnLeases.
func (l *leaderCore) returnLeases(o *wire.Operation) (wire.Message, error) {
	m := o.Body.(*wire.ReturnLeases)
	err := l.admitted(o, func() {
		s := l.sessions[o.Session]
		s.lowest = max(s.lowest, o.Lowest) // no abandoned change may follow the next holder's writes (I-7)

		for _, h := range m.Leases { // before the lease that stood for it is gone
			if h.Open {
				l.opens.add(o.Session, h.Inode)
			}
		}
		l.leases.Return(o.Session, m.Leases)
	})
	if err != nil {
		return nil, err
	}
	l.wakeups.Closed.Notify()
	return &wire.Empty{}, nil
}

// inheritLeases serves wire.InheritLeases.
func (l *leaderCore) inheritLeases(ctx context.Context, o *wire.Operation, m *wire.InheritLeases) (wire.Message, error) {
	for {
		changed, ended := l.leases.Changed(), true
		err := l.admitted(o, func() {
			heir, dead := l.sessions[o.Session], l.sessions[m.Session]
			if ended = dead == nil || dead == heir || dead.key != heir.key; ended {
				return
			}
			l.leases.Bequeath(dead.id, heir.id, m.Inodes)
			if !dead.expiring {
				dead.expiring, dead.mayReturn = true, false
				l.wakeups.Failure.Notify()
			}
		})
		if err != nil {
			return nil, err
		}
		if ended {
			return &wire.InheritedLeases{Inodes: l.leases.ExclusiveAmong(o.Session, m.Inodes)}, nil
		}
		if err := l.Wait(ctx, changed, leader.Forever); err != nil {
			return nil, err
		}
	}
}

// watchRecalls serves wire.WatchRecalls.
func (l *leaderCore) watchRecalls(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	all, err := l.recalls(ctx, &r.Msg.(*wire.WatchRecalls).WatchLeases)
	if err != nil {
		return nil, err
	}
	return &wire.Recalls{LeaseRecalls: *all, Moving: l.leases.MovingOf(all.Recalls)}, nil
}

// recalls waits for recalls of a session's leases.
func (l *leaderCore) recalls(ctx context.Context, q *wire.WatchLeases) (*wire.LeaseRecalls, error) {
	deadline := l.m.clk.Now().Add(l.m.cfg.Lease / 2)
	for {
		l.sessMu.Lock()
		_, err := l.live(q.Session)
		l.sessMu.Unlock()
		if err != nil {
			return nil, err
		}
		recalls, news := l.leases.Recalls(q.Session, q.After)
		left := deadline.Sub(l.m.clk.Now())
		if len(recalls) > 0 || left <= 0 {
			return &wire.LeaseRecalls{Term: l.term, Recalls: recalls}, nil
		}
		if err := l.Wait(ctx, news, left); err != nil {
			return nil, err
		}
	}
}

func (l *leaderCore) ChangeCached(ctx context.Context, eval leader.Transaction) error {
	for {
		_, err := l.do(ctx, newRequest(func(tx *layered, env *meta.Env) (wire.Message, string, error) {
			env.Opens = l.leasing.OpenFiles() // see Change
			note, err := eval(tx, env)
			if err == nil {
				err = l.leasing.BeforeBackgroundChange(tx)
			}
			if err != nil {
				tx.Rollback()
			}
			return nil, note, err
		}))
		recall := leasing.AsRecall(err)
		if recall == nil {
			return err
		}
		end, err := l.awaitLeases(ctx, 0, recall)
		if err != nil {
			return err
		}
		defer end()
	}
}
