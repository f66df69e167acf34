package nfs

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// gatewayCheckEvery is how often the leader looks for gateways without support for delegations.
	gatewayCheckEvery = 250 * time.Millisecond
	// gatewayGrace is how long a gateway that supports delegations may take to show it.
	gatewayGrace = 2 * time.Second
)

// delegate serves wire.Delegate. It requires that every master and NFS gateway supports delegations,
// because an older one would not enforce them.
func (f *Manager) delegate(ctx context.Context, by *rpc.Peer, o *wire.Operation) (wire.Message, error) {
	if !f.mastersSupport.Load() || !f.gatewaysSupport.Load() || f.delegations.Contended(o.Body.(*wire.Delegate).Note.Delegated()) {
		return nil, meta.ErrNotDelegable
	}
	return f.l.Evaluate(ctx, by, o, nil)
}

// RecallDelegations recalls the delegations of files, and waits briefly for their return.
func (f *Manager) RecallDelegations(ctx context.Context, inos []ashlar.Inode) error {
	return f.delegations.Await(ctx, f.l, inos)
}

// putNotes serves wire.PutNotes, which may return delegations.
func (f *Manager) putNotes(ctx context.Context, by *rpc.Peer, o *wire.Operation) (wire.Message, error) {
	reply, err := f.l.Evaluate(ctx, by, o, nil)
	if err == nil {
		f.delegations.Returned()
	}
	return reply, err
}

// watchDelegations serves wire.WatchDelegations.
func (f *Manager) watchDelegations(ctx context.Context, _ *rpc.Peer, o *wire.Operation) (wire.Message, error) {
	if err := f.sessions.MarkRecalling(o); err != nil {
		return nil, err
	}
	m := o.Body.(*wire.WatchDelegations)
	if prefix := m.Gateways; f.gatewayPrefix.CompareAndSwap(nil, &prefix) {
		f.firstWatch.Notify()
	}
	ctx, end := f.term.WithTimeout(ctx, tenantsWait)
	defer end()
	return f.delegations.Watch(ctx, o.Session, m), nil
}

// countDelegations serves wire.CountDelegations.
func (f *Manager) countDelegations(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (wire.Message, error) {
		return meta.CountDelegations(tx, r.Msg.(*wire.CountDelegations))
	})
}

// checkGateways stops new delegations while an NFS gateway has not shown that it supports them. If
// that lasts, it has all delegations recalled, before an address can move to that gateway.
func (f *Manager) checkGateways(context.Context) error {
	prefix, now := f.gatewayPrefix.Load(), f.term.Clock.Now()
	all := prefix != nil && f.sessions.AllRecalling(*prefix)
	if f.gatewaysSupport.Store(all); all || prefix == nil {
		f.lastSupported = now
	}
	f.delegations.SetOff(f.oldMaster.Load() || now.Sub(f.lastSupported) > gatewayGrace)
	return nil
}

// probeMasters checks whether all masters support delegations. The result is stored, so that a
// master that is down later does not stop delegations.
func (f *Manager) probeMasters(ctx context.Context) error {
	if f.gatewayPrefix.Load() == nil {
		return nil
	}
	stored, err := leader.Exists(f.l, key.Delegating())
	if err != nil {
		return err
	}
	old, unknown := leader.ProbeMasters(ctx, f.l, &wire.CountDelegations{}, &wire.DelegationCounts{})
	support := !old && (stored || !unknown)
	f.oldMaster.Store(old)
	f.mastersSupport.Store(support)
	if support == stored {
		return nil
	}
	return f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		if support {
			key.StoreMark(tx, key.Delegating())
			return "all masters support NFS delegations", nil
		}
		tx.Delete(key.Delegating())
		return "a master does not support NFS delegations", nil
	})
}
