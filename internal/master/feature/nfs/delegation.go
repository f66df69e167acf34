package nfs

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// delegate serves wire.Delegate.
func (f *Manager) delegate(ctx context.Context, by *rpc.Peer, o *wire.Operation) (wire.Message, error) {
	if f.delegations.Contended(o.Body.(*wire.Delegate).Entry.Delegated()) {
		return nil, meta.ErrNotDelegable
	}
	return f.l.Evaluate(ctx, by, o, nil)
}

// RecallDelegations recalls the delegations of files, and waits briefly for their return.
func (f *Manager) RecallDelegations(ctx context.Context, inos []ashlar.Inode) error {
	return f.delegations.Await(ctx, f.l, inos)
}

// putEntries serves wire.PutNFSEntries, which may return delegations.
func (f *Manager) putEntries(ctx context.Context, by *rpc.Peer, o *wire.Operation) (wire.Message, error) {
	reply, err := f.l.Evaluate(ctx, by, o, nil)
	if err == nil {
		f.delegations.Returned()
	}
	return reply, err
}

// watchDelegations serves wire.WatchDelegations.
func (f *Manager) watchDelegations(ctx context.Context, _ *rpc.Peer, o *wire.Operation) (wire.Message, error) {
	ctx, end := f.term.WithTimeout(ctx, watchWait)
	defer end()
	return f.delegations.Watch(ctx, o.Session), nil
}

// countDelegations serves wire.CountDelegations.
func (f *Manager) countDelegations(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (wire.Message, error) {
		return meta.CountDelegations(tx, r.Msg.(*wire.CountDelegations))
	})
}
