// Package nfs manages the records of NFS clients and their read delegations.
package nfs

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/delegation"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/wanted"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// LeaseTime is how long a client record may have no gateway before its lease ends. It exceeds the
	// NFS lease, within which a running client contacts some gateway.
	LeaseTime = 90 * time.Second
	// SweepEvery is how often the leader checks for expired client records.
	SweepEvery = 5 * time.Second
	// findWait limits FindNFSClient, and watchWait limits the watch requests.
	findWait  = time.Second
	watchWait = 30 * time.Second
)

// Manager tracks NFS clients during one term.
type Manager struct {
	l           leader.Leader
	term        *leader.Term
	wanted      wanted.Table
	delegations *delegation.Table

	// Only expireClients uses these fields.
	swept    clock.Time
	unhosted map[wire.ClientEpoch]clock.Time // since when each record has had no gateway
	expired  map[wire.NFSExpiry]expiredClient
}

// New returns the Manager of a term.
func New(l leader.Leader) *Manager {
	t := l.Term()
	return &Manager{l: l, term: t, delegations: delegation.New(t.Clock)}
}

// Feature declares the operations on client records and delegations, and their expiry.
func (f *Manager) Feature() leader.Feature {
	return leader.Feature{
		Operations: []leader.Operation{
			{Request: &wire.FindNFSClient{}, InSession: f.findClient},
			{Request: &wire.WatchNFSClients{}, InSession: f.watchClients},
			{Request: &wire.LeaveNFSClient{}, InSession: f.releaseClient, Audit: audit.None},
			{Request: &wire.ClearNFSClient{}, InSession: f.releaseClient, Audit: audit.Evicted},
			{Request: &wire.LabelNFSClient{}, Audit: audit.Displaced},
			{Request: &wire.PutNFSEntries{}, InSession: f.putEntries, Audit: audit.None, Wakes: &f.term.Wakeups.Closed},
			{Request: &wire.Delegate{}, InSession: f.delegate, Audit: audit.None},
			{Request: &wire.WatchDelegations{}, InSession: f.watchDelegations},
			{Request: &wire.CountDelegations{}, Serve: f.countDelegations},
		},
		Tasks: []leader.Task{
			{Name: "remove expired NFS clients", Every: SweepEvery, Step: leader.Pass(f.expireClients)},
		},
	}
}

// findClient serves wire.FindNFSClient. With Want, it asks the record's gateway to release it, and waits briefly.
func (f *Manager) findClient(ctx context.Context, by *rpc.Peer, o *wire.Operation) (wire.Message, error) {
	find := func() (wire.Message, error) { return f.l.Evaluate(ctx, by, o, nil) }
	if !o.Body.(*wire.FindNFSClient).Want {
		return find()
	}
	wait, cancel := f.term.WithTimeout(ctx, findWait)
	defer cancel()
	return f.wanted.Await(wait, o.Session, find)
}

// watchClients tells a gateway which of its records other gateways want.
func (f *Manager) watchClients(ctx context.Context, _ *rpc.Peer, o *wire.Operation) (wire.Message, error) {
	ctx, cancel := f.term.WithTimeout(ctx, watchWait)
	defer cancel()
	return f.wanted.Watch(ctx, o.Session, o.Body.(*wire.WatchNFSClients).Known.Clients), nil
}

// releaseClient releases or clears a record, and wakes the gateways that wait for it.
func (f *Manager) releaseClient(ctx context.Context, by *rpc.Peer, o *wire.Operation) (wire.Message, error) {
	reply, err := f.l.Evaluate(ctx, by, o, nil)
	if err == nil {
		f.wanted.Left(o.Session, o.For.ID)
	}
	return reply, err
}

// SessionEnded wakes the gateways that wait for the records of a session.
func (f *Manager) SessionEnded(id ashlar.SessionID) { f.wanted.Left(id, 0) }

// expireClients ends the leases of records that have had no gateway for LeaseTime, and sweeps the expired records.
func (f *Manager) expireClients(ctx context.Context) error {
	now, before := f.term.Clock.Now(), f.unhosted
	if now.Sub(f.swept) > 3*SweepEvery { // the leader was stalled, so gateways may have been unable to take records
		before = nil
	}
	all, err := leader.Query(f.l, func(tx meta.Tx) ([]*wire.NFSClient, error) { return meta.NFSClients(tx).List(0, math.MaxInt) })
	if err != nil {
		return err
	}
	f.swept, f.unhosted = now, map[wire.ClientEpoch]clock.Time{}
	expired := map[wire.ClientEpoch]bool{}
	for expiry := range f.expired {
		expired[expiry.ClientEpoch] = true
	}
	var first error
	for _, x := range all {
		switch since, seen := before[x.ClientEpoch]; {
		case x.Gateway != 0 || expired[x.ClientEpoch]:
		case !seen:
			f.unhosted[x.ClientEpoch] = now
		case now.Sub(since) < LeaseTime:
			f.unhosted[x.ClientEpoch] = since
		default: // the transaction does nothing if a gateway has taken the record meanwhile
			first = cmp.Or(first, leader.ChangeUntilDone(ctx, f.l, func(tx meta.Tx, env *meta.Env) (bool, string, error) {
				return meta.ExpireNFSClient(tx, env, x.ClientEpoch)
			}))
		}
	}
	f.expired, err = f.sweepExpired(ctx, f.expired)
	return cmp.Or(first, err)
}
