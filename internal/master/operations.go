package master

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// groupsWait is how long GetGroups with After waits at most.
const groupsWait = 500 * time.Millisecond

// operation serves wire.Operation: changes and opens in the evaluator, reads
// from committed state beside it.
func (l *leaderCore) operation(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	o := r.Msg.(*wire.Operation)
	err := l.admit(o)
	if errors.Is(err, errUndecided) {
		err = l.awaitOlderChanges(ctx, o.Session)
	}
	if err != nil {
		return nil, err
	}
	if err := l.features.nfs.RemoveConflicting(ctx, o); err != nil {
		return nil, err
	}
	if op := l.table[o.Body.Kind()]; op != nil {
		return l.serveInSession(ctx, op, r.Peer, o)
	}
	switch body := o.Body.(type) {
	case *wire.Release:
		return l.release(o, body)
	case *wire.WaitLock:
		if !body.Cancel {
			return l.waitLock(ctx, o, body.ID)
		}
		return l.evaluated(ctx, o)
	case *wire.ReturnLeases:
		return l.returnLeases(o)
	case *wire.AcquireLease:
		return l.acquire(ctx, o)
	case *wire.InheritLeases:
		return l.inheritLeases(ctx, o, body)
	case *wire.RaiseLeases:
		return l.raiseLeases(ctx, o, body)
	case *wire.WatchLock:
		return l.waitLock(ctx, o, body.ID)
	case *wire.WaitName:
		if !body.Cancel {
			return l.waitLock(ctx, o, body.ID)
		}
		return l.evaluated(ctx, o)
	case *wire.WatchName:
		return l.watchName(ctx, o, body)
	case *wire.GetObject, *wire.ListObjects, *wire.ListParts, *wire.ListTrash, *wire.ListRemovals:
		return l.readBucket(ctx, o)
	case *wire.Open, *wire.TestLock, *wire.RecallDelegations:
		return l.evaluated(ctx, o)
	}
	if wire.Changes(o.Body) || o.Leases && leasable(o.Body) {
		return l.evaluated(ctx, o)
	}
	return l.read(ctx, o)
}

// leasable tells whether leases can come with the answer to a read.
func leasable(body wire.Message) bool {
	switch body.(type) {
	case *wire.Lookup, *wire.GetAttr, *wire.Readdir:
		return true
	}
	return false
}

// admit refuses operations of sessions that have expired, that speak through an
// old connection, or whose hello this leader still waits for (I-3).
func (l *leaderCore) admit(o *wire.Operation) error { return l.admitted(o, func() {}) }

// admitted is admit, and calls f before anything changes of what it has looked
// at: what was sent once more through a newer connection has no effect any more.
func (l *leaderCore) admitted(o *wire.Operation, f func()) error {
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	s, err := l.live(o.Session)
	switch {
	case err != nil:
		return err
	case o.Generation < s.generation:
		return noSession(o.Session)
	case !s.hello:
		return ashlar.E("operation", ashlar.NotReady, "", errors.New("the client's session has not reconnected to the current leader yet"))
	case o.Seq != 0 && o.Generation > s.generation:
		// The last hello was a delayed one, and the client may have abandoned this change in an
		// earlier term (I-7). A client that still waits sends a new hello.
		return noSession(o.Session)
	case s.undecided && o.Seq == 0: // the evaluator already orders a change after the older ones
		return errUndecided
	}
	f()
	return nil
}

// release serves wire.Release.
func (l *leaderCore) release(o *wire.Operation, m *wire.Release) (wire.Message, error) {
	release := func() {
		l.opens.pending.release(o.Session, m.Inodes)
		l.opens.release(o.Session, m.Inodes)
	}
	if err := l.admitted(o, release); err != nil {
		return nil, err
	}
	l.wakeups.Closed.Notify()
	return &wire.Empty{}, nil
}

// evaluated has an operation evaluated in order with all changes. If it needs
// a layer change, that is made first, and the operation evaluated again (I-10); so it is
// when it had to wait for leases.
func (l *leaderCore) evaluated(ctx context.Context, o *wire.Operation) (wire.Message, error) {
	if m, ok := o.Body.(*wire.Open); ok && !wire.Changes(m) {
		return serveOpen(ctx, l, o, m.Inode)
	}
	return l.evaluatedAs(ctx, o, l.request)
}

// evaluatedAs is evaluated with the requests that as makes.
func (l *leaderCore) evaluatedAs(ctx context.Context, o *wire.Operation, as func(*wire.Operation) *request) (wire.Message, error) {
	l.prefetch(o)
	mayBeApplied := false // a layer change applies the operation that began it, whereas a recall applies nothing
	for {
		r := as(o)
		if o.Seq != 0 { // the withdrawal of a lock wait must run even if it is late
			r.abandoned = ctx.Done()
		}
		reply, err := l.do(ctx, r)
		if h := meta.AsExpiredHolder(err); h != nil {
			if err := l.features.nfs.RemoveBlocker(ctx, h.ClientEpoch); err != nil {
				return nil, err
			}
			continue
		}
		if n := leasing.AsRecall(err); n != nil {
			end, err := l.awaitLeases(ctx, o.Session, n)
			if err != nil {
				return nil, err
			}
			defer end() // until then nobody gets them back
			continue
		}
		if n := (*namespace.NeedFreezes)(nil); errors.As(err, &n) {
			if err := l.freezeTogether(ctx, n.List, o); err != nil {
				return nil, err
			}
			mayBeApplied = true
			continue
		}
		need := meta.AsNeedLayerChange(err)
		if need == nil {
			if mayBeApplied && errors.Is(err, ashlar.NoSession) && !wire.Outlives(o.Body) {
				// The session has expired meanwhile. A plain refusal would say that
				// nothing was done, and it would be done again under another.
				err = ashlar.E("operation", ashlar.OutcomeUnknown, "", errors.New("the session expired while the request was in progress"))
			}
			l.closePublished(o, err)
			return reply, err
		}
		if need.Enlarges && !l.canChangeLayer(need) {
			return nil, ashlar.E("resize", ashlar.NotReady, "", errors.New("a placement group of the image is unavailable"))
		}
		if err := l.changeLayer(ctx, need, o); err != nil {
			return nil, err
		}
		mayBeApplied = wire.Changes(o.Body) // a lease request can need a freeze too
	}
}

// request makes an operation one for the evaluator.
func (l *leaderCore) request(o *wire.Operation) *request {
	fresh := false // not answered from what is kept of an earlier try
	r := newRequest(func(tx *layered, env *meta.Env) (wire.Message, string, error) {
		if err := l.hear(o); err != nil {
			return nil, "", err
		}
		if err := permitted(tx, o); err != nil {
			return nil, "", err
		}
		env.Together = l.together(o)
		reply, note, err := l.preconditions.Evaluate(tx, env, o)
		fresh = !wire.Changes(o.Body) || len(tx.Touched()) > 0
		return reply, note, err
	})
	r.session, r.namesObject = o.Session, leasing.NamesObject(o)
	r.batched = func(reply wire.Message) {
		for _, ino := range leasing.Opened(o.Body, reply) {
			l.opens.add(o.Session, ino)
		}
		if fresh {
			l.leasing.Grant(&l.evaluator.tx, o, reply)
		}
	}
	return r
}

// closePublished closes the staged file that an S3 operation has published.
func (l *leaderCore) closePublished(o *wire.Operation, err error) {
	if err != nil {
		return
	}
	switch m := o.Body.(type) {
	case *wire.PutObject:
		l.opens.release(o.Session, []ashlar.Inode{m.Inode})
	case *wire.CommitPart:
		l.opens.release(o.Session, []ashlar.Inode{m.Part.Inode})
	}
}

// read evaluates a read on a view of the committed state: every change that
// was acknowledged is in it (I-2).
func (l *leaderCore) read(ctx context.Context, o *wire.Operation) (wire.Message, error) {
	if !l.m.node.Load().LeaseValid() {
		if err := l.m.node.Load().ReadIndex(ctx); err != nil {
			return nil, err
		}
	}
	named, _ := leasing.AsksOf(o.Body)
	var files []ashlar.Inode // that the answer has shown, in order
	for {
		// Before it is read: a change that comes into the state later may have been
		// made before this was asked.
		inos := slices.Concat(named, files)
		if l.leases.Blocked(o.Session, inos, wire.LeaseShared) {
			end, err := l.awaitLeases(ctx, o.Session, &leasing.Recall{Inodes: inos, Keep: wire.LeaseShared})
			if err != nil {
				return nil, err
			}
			end()
		}
		reply, err := l.readOnce(o, nil)
		if cerr := l.Confirm(ctx); cerr != nil {
			return nil, cerr
		}
		seen := leasing.Shown(reply)
		if err != nil || !slices.ContainsFunc(seen, func(ino ashlar.Inode) bool {
			_, known := slices.BinarySearch(files, ino)
			return !known
		}) {
			return reply, err
		}
		slices.Sort(seen)
		files = seen
	}
}

// readOnce evaluates a read on a snapshot. If visited is not nil, it receives the inodes that were read.
func (l *leaderCore) readOnce(o *wire.Operation, visited *leasing.Visited) (wire.Message, error) {
	pattern := pointReads
	if _, ok := o.Body.(*wire.ListObjects); ok {
		pattern = listingReads
	}
	var reply wire.Message
	err := l.m.viewWith(pattern, func(tx meta.Tx) (err error) {
		if err := permitted(tx, o); err != nil {
			return err
		}
		if visited != nil {
			visited.Tx, tx = tx, visited
		}
		reply, _, err = meta.Evaluate(tx, l.env(), o)
		return err
	})
	return reply, l.checkRead(err)
}

// env returns the environment for an evaluation that starts now.
func (l *leaderCore) env() *meta.Env {
	env := l.baseEnv
	env.Now, env.Ahead = l.times()
	env.Uptime, env.Opens = l.features.buckets.Uptime(), l.leasing.OpenFiles()
	return &env
}

// getGroups answers where groups are, after the first one's epoch has passed
// After or a while.
func (l *leaderCore) getGroups(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.GetGroups)
	deadline := l.m.clk.Now().Add(groupsWait)
	for {
		moved := l.PlacementChanged()
		v, err := l.Placement()
		if err != nil {
			return nil, err
		}
		if len(q.Groups) == 0 && len(v.Groups) > wire.GroupsMax {
			return nil, ashlar.E("list placement groups", ashlar.TooBig, "", fmt.Errorf("the cluster has more than %d groups; ask for them by number", wire.GroupsMax))
		}
		left := deadline.Sub(l.m.clk.Now())
		if q.After == 0 || len(q.Groups) == 0 || left <= 0 || newer(v, q) {
			return groupsReply(v, q), l.Confirm(ctx)
		}
		if err := l.Wait(ctx, moved, left); err != nil {
			return nil, err
		}
	}
}

func newer(v *placement.View, q *wire.GetGroups) bool {
	g := v.Group(q.Groups[0])
	return g == nil || g.Epoch > q.After
}

func groupsReply(v *placement.View, q *wire.GetGroups) *wire.GroupsReply {
	out := &wire.GroupsReply{}
	if len(q.Groups) == 0 {
		for _, g := range v.Groups {
			out.Groups = append(out.Groups, v.Resolved(g))
		}
		return out
	}
	for _, id := range q.Groups {
		if g := v.Group(id); g != nil {
			out.Groups = append(out.Groups, v.Resolved(g))
		}
	}
	return out
}

func (l *leaderCore) Wait(ctx context.Context, ch <-chan struct{}, d time.Duration) error {
	var timer timer // a nil channel is never ready
	if d != leader.Forever {
		timer = timeout(l.m.clk, d)
		defer timer.stop()
	}
	select {
	case <-ch:
	case <-timer.c:
	case <-ctx.Done():
		return ctx.Err()
	case <-l.ctx.Done():
		return l.m.notLeader()
	}
	return nil
}

type timer struct {
	c    chan struct{}
	stop func() bool
}

func timeout(clk clock.Clock, d time.Duration) timer {
	c := make(chan struct{})
	return timer{c, clk.AfterFunc(d, func() { close(c) })}
}
