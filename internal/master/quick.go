package master

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The quick ways serve what a client that does one thing at a time asks for,
// with as few goroutines taking turns as possible: every turn costs more than
// the work. Whatever is not simple is declined and goes the usual way.

// quickRaft receives a packet.
func (m *Master) quickRaft(r *rpc.Request, _ bool) (wire.Message, error, rpc.Outcome) {
	reply, err := m.raft(m.ctx, r)
	return reply, err, rpc.Answered
}

// quickOperation answers a read, or evaluates and proposes a change whose
// answer follows when it is applied.
func (m *Master) quickOperation(r *rpc.Request, alone bool) (wire.Message, error, rpc.Outcome) {
	l, n := m.core.Load(), m.node.Load()
	if !alone || l == nil || n == nil || !m.initialised.Load() || !n.LeaseValid() {
		return nil, nil, rpc.Declined
	}
	o := r.Msg.(*wire.Operation)
	switch o.Body.(type) {
	case *wire.Lookup, *wire.GetAttr, *wire.GetXattr, *wire.Readlink, *wire.Access:
		if l.admit(o) != nil || l.permit(r) != nil {
			return nil, nil, rpc.Declined
		}
		if o.Leases && leasable(o.Body) {
			if l.changeNow(r, o) {
				return nil, nil, rpc.Later
			}
			return nil, nil, rpc.Declined
		}
		named, _ := leasing.AsksOf(o.Body)
		if l.leases.Blocked(o.Session, named, wire.LeaseShared) {
			return nil, nil, rpc.Declined
		}
		reply, err := l.readOnce(o, nil)
		if !l.confirmed() || slices.ContainsFunc(leasing.Shown(reply), func(ino ashlar.Inode) bool { return !slices.Contains(named, ino) }) {
			return nil, nil, rpc.Declined // what was read may be old: read it again (I-2)
		}
		reply, err = l.show(r, reply, err)
		return reply, err, rpc.Answered
	case *wire.GetObject:
		if l.admit(o) != nil || l.permit(r) != nil {
			return nil, nil, rpc.Declined
		}
		if reply, current, err := l.readSnapshot(o); current && l.confirmed() {
			reply, err = l.show(r, reply, err)
			return reply, err, rpc.Answered
		}
	case *wire.Open, *wire.Make, *wire.Remove, *wire.Rename, *wire.Link, *wire.SetAttr, *wire.Commit, *wire.Commits, *wire.SetLock, *wire.SetName,
		*wire.DelegateLocks, *wire.ReturnLocks, *wire.Journal, *wire.JournalCommit:
		if j := wire.JournalOf(o.Body); j != nil && len(j.List) > quickJournalMax {
			break
		}
		if l.admit(o) == nil && l.permit(r) == nil && l.changeNow(r, o) {
			return nil, nil, rpc.Later
		}
	}
	return nil, nil, rpc.Declined
}

// quickJournalMax is the length of the longest journal that is evaluated on the goroutine that
// reads the connection. A longer one would delay the client's other requests.
const quickJournalMax = 8

// confirmed is confirm for who cannot wait.
func (l *leaderCore) confirmed() bool { return l.m.node.Load().LeaseValid() && l.m.core.Load() == l }

// changeNow is evaluated without a goroutine of its own.
func (l *leaderCore) changeNow(r *rpc.Request, o *wire.Operation) bool {
	if l.prefetching.Load() {
		return false // it may have to wait for the disk
	}
	q := l.request(o)
	q.then = func(a answer) {
		if meta.AsNeedLayerChange(a.err) == nil && leasing.AsRecall(a.err) == nil && meta.AsExpiredHolder(a.err) == nil && (!a.bare || l.confirmed()) {
			r.Answer(l.show(r, a.reply, a.err))
			return
		}
		again := l.Go(func() { // nothing was written: evaluated again it is the same
			ctx, release := r.Context() // the change must not wait longer than its client (I-7)
			defer release()
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			defer context.AfterFunc(l.ctx, cancel)()
			reply, err := l.evaluated(ctx, o)
			r.Answer(l.show(r, reply, err))
		})
		if !again {
			r.Answer(nil, l.m.notLeader())
		}
	}
	return l.evaluateNow(q)
}
