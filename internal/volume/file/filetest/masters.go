package filetest

import (
	"context"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/lease"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// tx is the state. Every operation is committed before the next begins.
type tx struct{ metatest.Mem }

func (t *tx) Get(k []byte) ([]byte, bool) { return t.withSnapshots().Get(k) }

func (t *tx) Scan(lo, hi []byte, fn func(k, v []byte) bool) { t.withSnapshots().Scan(lo, hi, fn) }

func (t *tx) withSnapshots() key.Tx {
	return namespace.WithSnapshots(&t.Mem, func(err error) { panic(err) })
}

func (t *tx) Rollback() { t.Discard() }

func (t *tx) Touched() (inos []ashlar.Inode) {
	for _, w := range t.Batch() {
		if ino, ok := key.InodeOf(w.Key); ok {
			inos = append(inos, ino)
		}
	}
	return inos
}

// tick returns the time of an operation. c.mu must be held.
func (c *Cluster) tick() int64 {
	c.now = max(c.now+1, time.Now().UnixNano())
	return c.now
}

func (c *Cluster) Space(uint32) (total, free uint64) { return 1 << 40, 1 << 39 }

func (c *Cluster) FreeInodes(uint32) uint64 { return ^uint64(0) }

func (c *Cluster) Allow(uint32, ashlar.SessionID) (uint64, time.Duration) {
	return c.Reservation, time.Second
}

// operation answers an operation as the leader does.
func (c *Cluster) operation(ctx context.Context, o *wire.Operation) (wire.Message, error) {
	switch m := o.Body.(type) {
	case *wire.Release:
		return &wire.Empty{}, c.back(o.Session, nil, m.Inodes)
	case *wire.ReturnLeases:
		return &wire.Empty{}, c.back(o.Session, m.Leases, nil)
	case *wire.WaitLock:
		if !m.Cancel {
			return c.waitLock(ctx, o, m)
		}
	case *wire.WatchLock:
		return c.waitLock(ctx, o, &m.WaitLock)
	case *wire.WatchDelegations:
		return c.delegations.Watch(ctx, o.Session), nil
	case *wire.Delegate:
		if c.delegations.Contended(m.Entry.Delegated()) {
			return nil, meta.ErrNotDelegable
		}
	case *wire.FindNFSClient:
		if m.Want {
			return c.wanted.Await(ctx, o.Session, func() (wire.Message, error) { return c.evaluate(o) })
		}
	case *wire.WatchNFSClients:
		return c.wanted.Watch(ctx, o.Session, m.Known.Clients), nil
	case *wire.LeaveNFSClient, *wire.ClearNFSClient, *wire.PutNFSEntries:
		defer c.delegations.Returned()
		defer c.wanted.Left(o.Session, o.For.ID)
		defer func() { _ = c.back(o.Session, nil, nil) }() // for files that were closed
	case *wire.InheritLeases:
		c.leases.Bequeath(m.Session, o.Session, m.Inodes)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.fence(m.Session)
		return &wire.InheritedLeases{Inodes: c.leases.ExclusiveAmong(o.Session, m.Inodes)}, nil
	case *wire.RaiseLeases:
		r := &wire.RaiseLeasesReply{}
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, ino := range c.leasing.Raisable(&c.tx, m.Inodes) {
			if c.leases.Raise(o.Session, ino) {
				r.Inodes = append(r.Inodes, ino)
			}
		}
		return r, nil
	case *wire.AcquireLease:
		for {
			_, changed := c.leases.Busy(o.Session, m.Inode)
			r, err := c.evaluated(ctx, o)
			if err != nil {
				return nil, err
			}
			if busy, _ := c.leases.Busy(o.Session, m.Inode); r.(*wire.Entry).Lease >= m.Mode || !busy {
				return r, nil
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
	}
	return c.evaluated(ctx, o)
}

// back takes leases and open files back.
func (c *Cluster) back(s ashlar.SessionID, leases []wire.HeldLease, closed []ashlar.Inode) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, err := session.Live(&c.tx, s); err != nil {
		return err
	}
	for _, h := range leases {
		if h.Open {
			c.opens.Open(h.Inode, s)
		}
	}
	c.leases.Return(s, leases)
	for _, ino := range closed {
		c.opens.Close(ino, s)
	}
	for _, ino := range namespace.Orphans(&c.tx, 0, 1<<20) {
		if !c.leasing.OpenFiles().IsOpen(ino) {
			if err := namespace.Reap(&c.tx, ino); err != nil {
				return err
			}
		}
	}
	c.commit()
	return nil
}

// retryPause is the pause before an operation that a delegation has refused is tried again.
const retryPause = 10 * time.Millisecond

// evaluated evaluates an operation until no lease stands against it.
func (c *Cluster) evaluated(ctx context.Context, o *wire.Operation) (wire.Message, error) {
	for {
		r, err := c.evaluate(o)
		n := leasing.AsRecall(err)
		if n == nil {
			return r, err
		}
		if n.Delegated != nil { // as masterconn does, only an NFS client's operation gives up
			if err := c.delegations.Await(ctx, state{c}, n.Delegated); wire.IsDelegated(err) && masterconn.ActingIn(ctx) == nil {
				if !clock.Sleep(ctx, clock.Real, retryPause) {
					return nil, ctx.Err()
				}
			} else if err != nil {
				return nil, err
			}
			continue
		}
		defer c.leases.Moving(n.Moving)()
		w := c.leasing.Recall(o.Session, n)
		defer w.End()
		for free, changed := w.Free(); !free; free, changed = w.Free() {
			c.recall()
			select {
			case <-changed:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
	}
}

// recall tells holders what is recalled from them and they have not heard.
func (c *Cluster) recall() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, cl := range c.clients {
		recalls, _ := c.leases.Recalls(cl.session, cl.heard)
		moving := c.leases.MovingOf(recalls)
		for _, r := range recalls {
			cl.heard = r.Number
			go func(s ashlar.SessionID, h Holder) {
				for _, d := range moving {
					if d.Inode == r.Inode {
						h.Moving(d)
					}
				}
				_ = c.back(s, []wire.HeldLease{h.Recall(r.Inode, r.Keep)}, nil) // or the session is over
				h.Returned([]ashlar.Inode{r.Inode})
			}(cl.session, cl.holder)
		}
	}
}

// evaluate evaluates an operation once, and makes the cut that it needs.
func (c *Cluster) evaluate(o *wire.Operation) (wire.Message, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.commit()
	env := &meta.Env{Now: c.tick(), Placer: metatest.Groups(8), Space: c, Locks: c.waits.q}
	if wire.Changes(o.Body) {
		c.seq++
		o.Seq, o.Lowest = c.seq, c.seq
	}
	r, err := c.evaluatePastExpired(env, o)
	if need, ok := errors.AsType[*snapshot.NeedSnapshot](err); ok {
		r, err = c.snapshot(need, env, o)
	}
	for n := meta.AsNeedLayerChange(err); n != nil; n = meta.AsNeedLayerChange(err) {
		if inos, _ := leasing.AsksOf(o.Body); c.leases.Blocked(o.Session, inos, wire.LeaseNone) {
			return nil, &leasing.Recall{Inodes: inos} // here nothing can wait once the cut has begun
		}
		if err := c.cut(n, env, o); err != nil {
			return nil, err
		}
		r, _, err = c.leasing.Evaluate(&c.tx, env, o)
	}
	if c.waits.apply(err); err != nil {
		return nil, err
	}
	for _, ino := range leasing.Opened(o.Body, r) {
		c.opens.Open(ino, o.Session)
	}
	if !wire.Changes(o.Body) || len(c.tx.Touched()) > 0 {
		c.leasing.Grant(&c.tx, o, r)
	}
	return r, nil
}

// evaluatePastExpired evaluates an operation, and removes the expired NFS clients in its way. c.mu must be held.
func (c *Cluster) evaluatePastExpired(env *meta.Env, o *wire.Operation) (wire.Message, error) {
	expired, err := meta.NFSClients(&c.tx).ExpiredRivals(o.For.ID, meta.OpensOf(o.Body))
	for err == nil {
		if len(expired) == 0 {
			r, _, err := c.leasing.Evaluate(&c.tx, env, o)
			h := meta.AsExpiredHolder(err)
			if h == nil {
				return r, err
			}
			expired = append(expired, h.ClientEpoch)
		}
		var more bool
		if _, more, _, err = meta.RemoveExpiredClient(&c.tx, env, expired[0]); !more {
			expired = expired[1:]
		}
		c.waits.apply(err)
		c.commit()
	}
	return nil, err
}

// snapshot takes a volume snapshot, once no client has an exclusive lease. c.mu must be held.
func (c *Cluster) snapshot(need *snapshot.NeedSnapshot, env *meta.Env, o *wire.Operation) (wire.Message, error) {
	writers := lease.Selection{Volume: need.Volume, Keep: wire.LeaseShared}
	if inos, _ := c.leases.Select(writers, func(ashlar.Inode) ashlar.VolumeID { return need.Volume }); len(inos) > 0 {
		sweep := c.leases.Sweep(inos, writers.Keep)
		c.mu.Unlock()
		for done, changed := sweep.Done(); !done; done, changed = sweep.Done() {
			c.recall()
			<-changed
		}
		c.mu.Lock()
		return c.snapshot(need, env, o)
	}
	c.seq++ // other operations may have run meanwhile
	o.Seq, o.Lowest, env.Now = c.seq, c.seq, c.tick()
	if err := snapshot.Prepare(&c.tx, env.Now, need); err != nil {
		return nil, err
	}
	s, err := snapshot.Begin(&c.tx, env.Now, need)
	if err != nil {
		return nil, err
	}
	c.tx.Commit()
	sealed := *env
	sealed.Sealed = s.ID
	r, _, err := c.leasing.Evaluate(&c.tx, &sealed, o)
	return r, err
}

// cut makes a cut, and the change that needs it (I-10). c.mu must be held.
func (c *Cluster) cut(n *meta.NeedLayerChange, env *meta.Env, o *wire.Operation) error {
	n.Op = o
	if err := meta.BeginLayerChange(&c.tx, n); err != nil {
		return err
	}
	c.tx.Commit()
	if delayed := c.delayedCut; delayed != nil {
		c.delayedCut = nil
		delayed <- func() error { return c.finishCut(n, env) }
		return e(ashlar.OutcomeUnknown, "cut")
	}
	return c.finishCut(n, env)
}

// DelayNextCut leaves the next cut pending until finish is called. The outcome of its operation is unknown.
func (c *Cluster) DelayNextCut() (finish func() error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delayed := make(chan func() error, 1)
	c.delayedCut = delayed
	return func() error {
		rest := <-delayed
		c.mu.Lock()
		defer c.mu.Unlock()
		return rest()
	}
}

// finishLayerChange makes a logged cut and its change. c.mu must be held.
func (c *Cluster) finishCut(n *meta.NeedLayerChange, env *meta.Env) error {
	c.cutObject(n)
	done := *env
	done.LayerChangeDone = func(ashlar.LayerID, ashlar.Generation) bool { return true }
	_, _, err := c.leasing.Evaluate(&c.tx, &done, n.Op)
	if leasing.AsRecall(err) != nil {
		panic(err)
	}
	err = meta.FinishLayerChange(&c.tx, &done, n)
	c.commit()
	return err
}

// commit ends an operation, and deletes the layers that it has left. c.mu must be held.
func (c *Cluster) commit() {
	for _, w := range c.tx.Batch() {
		if layer, ok := key.DeletionOf(w.Key); ok {
			delete(c.objects, layer)
			c.tx.Delete(w.Key)
		}
	}
	c.tx.Commit()
}
