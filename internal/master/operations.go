package master

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/audit"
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
func (l *lead) operation(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	o := r.Msg.(*wire.Operation)
	if err := l.admit(o); err != nil {
		return nil, err
	}
	if err := l.removeLapsedRivals(ctx, o); err != nil {
		return nil, err
	}
	switch body := o.Body.(type) {
	case *wire.GetGroups:
		return l.getGroups(ctx, body)
	case *wire.GetStatus:
		return l.getStatus(ctx, wholeStatus)
	case *wire.GetStatusPage:
		return l.getStatus(ctx, boundedPage(body))
	case *wire.Explain:
		return l.explain(ctx, body)
	case *wire.AddMaster:
		return &wire.Empty{}, l.m.addMaster(ctx, l, r.Peer, body)
	case *wire.RemoveMaster:
		return &wire.Empty{}, l.m.removeMaster(ctx, l, r.Peer, body)
	case *wire.TransferLeader:
		return &wire.Empty{}, l.m.transferLeader(ctx, l, r.Peer, body)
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
	case *wire.RaiseLeases:
		return l.raiseLeases(ctx, o, body, r.Peer)
	case *wire.CreateSnapshot:
		return l.takeSnapshot(ctx, r.Peer, o, body.Volume)
	case *wire.RollbackSnapshot:
		return l.takeSnapshot(ctx, r.Peer, o, body.Volume)
	case *wire.WatchLock:
		return l.waitLock(ctx, o, body.ID)
	case *wire.Delegate:
		return l.delegate(ctx, o, body)
	case *wire.WatchDelegations:
		return l.watchDelegations(ctx, o, body)
	case *wire.WaitName:
		if !body.Cancel {
			return l.waitLock(ctx, o, body.ID)
		}
		return l.evaluated(ctx, o)
	case *wire.WatchName:
		return l.watchName(ctx, o, body)
	case *wire.WatchDocuments:
		return l.watchDocuments(ctx, body)
	case *wire.FindTenant:
		if body.Want {
			return l.wantTenant(ctx, o)
		}
	case *wire.WatchTenants:
		return l.watchTenants(ctx, o, body)
	case *wire.ListLocks:
		return l.allLocks(ctx, body)
	case *wire.GetObject, *wire.ListObjects, *wire.ListParts, *wire.ListTrash:
		return l.readBucket(ctx, o)
	case *wire.Open, *wire.TestLock, *wire.RecallDelegations:
		return l.evaluated(ctx, o)
	}
	if audit.Concerns(o.Body) {
		return l.evaluatedAs(ctx, o, func(o *wire.Operation) *request { return l.audited(l.request(o), r.Peer, o) })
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

// admit refuses operations of sessions that are lost, that speak through an
// old connection, or whose hello this leader still waits for (I-3).
func (l *lead) admit(o *wire.Operation) error { return l.admitted(o, func() {}) }

// admitted is admit, and calls f before anything changes of what it has looked
// at: what was sent once more through a newer connection has no effect any more.
func (l *lead) admitted(o *wire.Operation, f func()) error {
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
	}
	f()
	return nil
}

// release serves wire.Release.
func (l *lead) release(o *wire.Operation, m *wire.Release) (wire.Message, error) {
	if err := l.admitted(o, func() { l.opens.release(o.Session, m.Inodes) }); err != nil {
		return nil, err
	}
	l.kickReaping()
	return &wire.Empty{}, nil
}

// evaluated has an operation evaluated in order with all changes. If it needs
// a cut, that is made first, and the operation evaluated again (I-10); so it is
// when it had to wait for leases.
func (l *lead) evaluated(ctx context.Context, o *wire.Operation) (wire.Message, error) {
	return l.evaluatedAs(ctx, o, l.request)
}

// evaluatedAs is evaluated with the requests that as makes.
func (l *lead) evaluatedAs(ctx context.Context, o *wire.Operation, as func(*wire.Operation) *request) (wire.Message, error) {
	l.prefetch(o)
	for begun := false; ; begun = true {
		reply, err := l.do(ctx, as(o))
		if h := meta.AsLapsedHolder(err); h != nil {
			if err := l.removeLapsed(ctx, h.Turn, lapsedInTheWay); err != nil {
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
			continue
		}
		need := meta.AsNeedCut(err)
		if need == nil {
			if begun && errors.Is(err, ashlar.NoSession) && !wire.Outlives(o.Body) {
				// The session was lost meanwhile. A plain refusal would say that
				// nothing was done, and it would be done again under another.
				err = ashlar.E("operation", ashlar.OutcomeUnknown, "", errors.New("the session expired while the request was in progress"))
			}
			l.after(o, err)
			return reply, err
		}
		if need.Enlarges && !l.canCut(need) {
			return nil, ashlar.E("resize", ashlar.NotReady, "", errors.New("a placement group of the image is unavailable"))
		}
		if err := l.cut(ctx, need, o); err != nil {
			return nil, err
		}
	}
}

// request makes an operation one for the evaluator.
func (l *lead) request(o *wire.Operation) *request {
	fresh := false // not answered from what is kept of an earlier try
	r := newRequest(func(tx *layered, env *meta.Env) (wire.Message, string, error) {
		if err := l.hear(o); err != nil {
			return nil, "", err
		}
		if err := permitted(tx, o); err != nil {
			return nil, "", err
		}
		env.Together = l.together(o)
		reply, note, err := l.leasing.Evaluate(tx, env, o)
		fresh = !wire.Changes(o.Body) || len(tx.Touched()) > 0
		return reply, note, err
	})
	r.settled = func(reply wire.Message) {
		for _, ino := range leasing.Opened(o.Body, reply) {
			l.opens.add(o.Session, ino)
		}
		if fresh {
			l.leasing.Grant(&l.evaluator.tx, o, reply)
		}
	}
	return r
}

// after makes background work look at once for what an operation may have
// left to do.
func (l *lead) after(o *wire.Operation, err error) {
	if err != nil {
		return
	}
	switch m := o.Body.(type) {
	case *wire.PutObject:
		l.opens.release(o.Session, []ashlar.Inode{m.Inode})
	case *wire.CommitPart:
		l.opens.release(o.Session, []ashlar.Inode{m.Part.Inode})
	case *wire.SetPool, *wire.SetDisk, *wire.SetNode, *wire.DeletePool:
		l.kickBackground()
	case *wire.DeleteVolume, *wire.EraseVolume, *wire.SetQuota:
		l.tidy()
	case *wire.DeleteSnapshot:
		l.snapshots.wake()
	case *wire.LeaveTenant, *wire.ClearTenant:
		l.wanted.Left(o.Session, o.For.ID)
	case *wire.PutNotes:
		l.delegations.Returned()
		l.kickReaping()
	}
}

// read evaluates a read on a view of the committed state: every change that
// was acknowledged is in it (I-2).
func (l *lead) read(ctx context.Context, o *wire.Operation) (wire.Message, error) {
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
		if l.leases.Blocked(o.Session, inos, ashlar.LeaseShared) {
			end, err := l.awaitLeases(ctx, o.Session, &leasing.Recall{Inodes: inos, Keep: ashlar.LeaseShared})
			if err != nil {
				return nil, err
			}
			end()
		}
		reply, err := l.readOnce(o, nil)
		if cerr := l.confirm(ctx); cerr != nil {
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
func (l *lead) readOnce(o *wire.Operation, visited *leasing.Visited) (wire.Message, error) {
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

// env is what an evaluation knows beyond the state.
func (l *lead) env() *meta.Env {
	now, ahead := l.times()
	return &meta.Env{
		Now: now, Ahead: ahead, Uptime: l.uptime(), Term: l.term, Opens: l.leasing.OpenFiles(), Placer: placer{l}, Space: spaceOf{l},
		Cluster: evaluateCluster, Quotas: quotaEvents{l}, Summarize: l.requestSummaries, StepsMax: l.m.cfg.BucketStepsMax,
		Spreader: placer{l}, Outgrown: l.noteOutgrown, TrashRetention: int64(max(0, l.m.cfg.Trash.Retention)),
	}
}

// placer chooses groups by a table that is built anew when groups or their
// space change, not per choice.
type placer struct{ l *lead }

// Choose implements meta.Placer.
func (p placer) Choose(pool uint32, n int, seed uint64) ([]ashlar.PGID, error) {
	t := p.l.table.Load()
	if t == nil {
		return nil, ashlar.E("choose placement groups", ashlar.NotReady, "", nil)
	}
	return t.Choose(pool, n, seed)
}

// evaluateCluster evaluates what an operation changes of the cluster itself.
func evaluateCluster(tx meta.Tx, now int64, body wire.Message) (reply wire.Message, note string, err error) {
	switch b := body.(type) {
	case *wire.SetPool:
		note, err = "set pool "+b.Name, placement.SetPool(tx, b)
	case *wire.DeletePool:
		note, err = "delete pool "+b.Name, meta.DeletePool(tx, now, b.Name)
	case *wire.SetDisk:
		note, err = "set disk", placement.SetDisk(tx, now, b)
	case *wire.SetScrub:
		note, err = "set scrub", placement.SetScrub(tx, now, b)
	case *wire.SetNode:
		note, err = "set node "+b.Name, placement.SetNode(tx, b)
	default:
		err = ashlar.E("operation", ashlar.Unsupported, "", nil)
	}
	if err != nil {
		return nil, "", err
	}
	return &wire.Empty{}, note, nil
}

// getGroups answers where groups are, after the first one's epoch has passed
// After or a while.
func (l *lead) getGroups(ctx context.Context, q *wire.GetGroups) (wire.Message, error) {
	deadline := l.m.clk.Now().Add(groupsWait)
	for {
		_, moved := l.m.revision()
		v, err := l.current()
		if err != nil {
			return nil, err
		}
		if len(q.Groups) == 0 && len(v.Groups) > wire.GroupsMax {
			return nil, ashlar.E("list placement groups", ashlar.TooBig, "", fmt.Errorf("the cluster has more than %d groups; ask for them by number", wire.GroupsMax))
		}
		left := deadline.Sub(l.m.clk.Now())
		if q.After == 0 || len(q.Groups) == 0 || left <= 0 || newer(v, q) {
			return groupsReply(v, q), l.confirm(ctx)
		}
		if err := l.await(ctx, moved, left); err != nil {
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

// await returns when ch is closed or d has passed, with an error when nobody
// waits any more or this master no longer leads.
func (l *lead) await(ctx context.Context, ch <-chan struct{}, d time.Duration) error {
	timer := timeout(l.m.clk, d)
	defer timer.stop()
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
