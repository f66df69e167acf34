package filetest

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/lock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// waits is who waits for locks. Cluster.mu guards it.
type waits struct {
	q      *lock.Queue
	answer map[lock.WaitID]chan lock.Outcome
}

// apply carries out what an evaluation has noted of those who wait.
func (w *waits) apply(err error) {
	if err != nil {
		w.q.Discard()
		return
	}
	parked, outcomes, _ := w.q.Commit()
	if parked != nil {
		w.answer[parked.WaitID] = make(chan lock.Outcome, 1)
	}
	for _, o := range outcomes {
		w.answer[o.Waiter.WaitID] <- o
	}
}

// waitLock answers when a lock is granted.
func (c *Cluster) waitLock(ctx context.Context, o *wire.Operation, m *wire.WaitLock) (wire.Message, error) {
	if r, err := c.evaluated(ctx, o); r != nil || err != nil {
		return r, err
	}
	c.mu.Lock()
	granted := c.waits.answer[lock.WaitID{Session: o.Session, ID: m.ID}]
	c.mu.Unlock()
	select {
	case a := <-granted:
		if a.Err != nil {
			return nil, a.Err
		}
		return a.Reply, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// release gives up the locks of a session that has ended. mu must be held.
func (c *Cluster) release(s ashlar.SessionID) {
	c.waits.q.End(s)
	env := &lock.Env{Now: c.tick(), Queue: c.waits.q, Live: func(of ashlar.SessionID) bool { return of != s }}
	env.Expired = func(ashlar.SessionID) bool { return true }
	_, _, err := lock.Release(&c.tx, env, s, 1<<20)
	c.waits.apply(err)
	c.commit()
}
