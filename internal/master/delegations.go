package master

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/delegation"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// delegateWait is how long a new delegation waits for an exclusive lease. An OPEN waits for it.
	delegateWait = 250 * time.Millisecond
	// gatewayCheckEvery is how often the leader looks for gateways without support for delegations.
	gatewayCheckEvery = 250 * time.Millisecond
	// gatewayGrace is how long a gateway that supports delegations may take to show it.
	gatewayGrace = 2 * time.Second
	// masterProbeEvery is how often the leader asks the other masters whether they support delegations.
	masterProbeEvery = 5 * time.Second
)

// delegations is the leader's state for NFS read delegations. The leader grants them only while
// every master and every NFS gateway supports them, because an older one would not enforce them.
type delegations struct {
	*delegation.Table
	checks          sync.Once // they start when the first gateway watches
	mastersSupport  atomic.Bool
	oldMaster       atomic.Bool
	gatewaysSupport atomic.Bool
}

// delegate serves wire.Delegate.
func (l *lead) delegate(ctx context.Context, o *wire.Operation, m *wire.Delegate) (wire.Message, error) {
	if d := &l.delegations; !d.mastersSupport.Load() || !d.gatewaysSupport.Load() || d.Contended(m.Note.Delegated()) {
		return nil, meta.ErrNotDelegable
	}
	return l.evaluated(ctx, o)
}

// awaitDelegations recalls the delegations of files and waits briefly for their return.
func (l *lead) awaitDelegations(ctx context.Context, inos []ashlar.Inode) error {
	return l.delegations.Await(ctx, leaderState{l}, inos)
}

// leaderState implements delegation.State.
type leaderState struct{ l *lead }

// Read implements delegation.State.
func (s leaderState) Read(f func(meta.Tx) error) error { return s.l.view(f) }

// Change implements delegation.State.
func (s leaderState) Change(ctx context.Context, f func(meta.Tx) (string, error)) error {
	return s.l.change(ctx, func(tx meta.Tx, _ int64) (string, error) { return f(tx) })
}

// watchDelegations serves wire.WatchDelegations.
func (l *lead) watchDelegations(ctx context.Context, o *wire.Operation, m *wire.WatchDelegations) (wire.Message, error) {
	if err := l.admitted(o, func() { l.sessions[o.Session].recalls = true }); err != nil {
		return nil, err
	}
	l.delegations.checks.Do(func() {
		l.spawn(l.probeMasters)
		l.spawn(func() { l.checkGateways(m.Gateways) })
	})
	ctx, end := l.atMost(ctx, tenantsWait)
	defer end()
	return l.delegations.Watch(ctx, o.Session, m), nil
}

// countDelegations serves wire.CountDelegations.
func (l *lead) countDelegations(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return queryConfirmed(ctx, l, func(tx meta.Tx) (wire.Message, error) {
		return meta.CountDelegations(tx, r.Msg.(*wire.CountDelegations))
	})
}

// checkGateways stops new delegations while an NFS gateway has not shown that it supports them. If
// that lasts, it has all delegations recalled, before an address can move to that gateway.
func (l *lead) checkGateways(prefix string) {
	d := &l.delegations
	for supported := l.m.clk.Now(); ; {
		all, now := l.gatewaysRecall(prefix), l.m.clk.Now()
		if d.gatewaysSupport.Store(all); all {
			supported = now
		}
		d.SetOff(d.oldMaster.Load() || now.Sub(supported) > gatewayGrace)
		if l.await(l.ctx, nil, gatewayCheckEvery) != nil {
			return
		}
	}
}

// gatewaysRecall reports whether every connected NFS gateway watches for recalls.
func (l *lead) gatewaysRecall(prefix string) bool {
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	for _, s := range l.sessions {
		if s.key == 0 && s.hello && !s.losing && !s.recalls && strings.HasPrefix(s.name, prefix) {
			return false
		}
	}
	return true
}

// probeMasters finds out whether all masters support delegations. The result is stored, so that a
// master that is down later does not stop delegations.
func (l *lead) probeMasters() {
	for {
		l.logged("cannot record whether all masters support NFS delegations", l.probeMastersOnce())
		if l.await(l.ctx, nil, masterProbeEvery) != nil {
			return
		}
	}
}

func (l *lead) probeMastersOnce() error {
	stored, err := exists(l, key.Delegating())
	if err != nil {
		return err
	}
	d := &l.delegations
	old, unknown := l.askMasters(&wire.CountDelegations{}, &wire.DelegationCounts{})
	support := !old && (stored || !unknown)
	d.oldMaster.Store(old)
	d.mastersSupport.Store(support)
	if support == stored {
		return nil
	}
	return l.change(l.ctx, func(tx meta.Tx, _ int64) (string, error) {
		if support {
			key.StoreMark(tx, key.Delegating())
			return "all masters support NFS delegations", nil
		}
		tx.Delete(key.Delegating())
		return "a master does not support NFS delegations", nil
	})
}

// askMasters reports whether another master is too old to know a request, and whether one did not answer.
func (l *lead) askMasters(m, reply wire.Message) (old, unknown bool) {
	st, err := l.m.node.Load().Status(l.ctx)
	if err != nil {
		return false, true
	}
	for _, member := range st.Members {
		if member.Name == l.m.cfg.Name {
			continue
		}
		ctx, cancel := l.atMost(l.ctx, joinAsk)
		err := l.m.cfg.RPC.Call(ctx, member.Addr, m, reply)
		cancel()
		old = old || errors.Is(err, ashlar.Unsupported)
		unknown = unknown || err != nil && !errors.Is(err, ashlar.NotLeader)
	}
	return old, unknown
}
