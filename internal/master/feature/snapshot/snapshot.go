// Package snapshot creates, deletes and rolls back volume snapshots. See docs/internals/protocol/snapshots.md.
package snapshot

import (
	"context"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

type manager struct {
	l       leader.Leader
	term    *leader.Term
	leasing *leasing.Tables
	changed leader.Signal // a request has left work for the tasks

	// A client that does not return a lease delays only its own volume.
	deletions, rollbacks leader.Workers[ashlar.VolumeID]

	mu     sync.Mutex
	taking map[ashlar.VolumeID]chan struct{} // closed when the snapshot is ready or abandoned
}

// New returns the feature for one term.
func New(l leader.Leader, leases *leasing.Tables) leader.Feature {
	f := &manager{l: l, term: l.Term(), leasing: leases, taking: map[ashlar.VolumeID]chan struct{}{}}
	return leader.Feature{
		Operations: []leader.Operation{
			{Request: &wire.CreateSnapshot{}, InSession: f.create, Audit: audit.Snapshot},
			{Request: &wire.RollbackSnapshot{}, InSession: f.beginRollback, Audit: audit.Snapshot},
			{Request: &wire.DeleteSnapshot{}, Audit: audit.Snapshot, Wakes: &f.changed},
			{Request: &wire.ReportRestore{}, Audit: audit.Event(restoreEvent)},
			{Request: &wire.ListSnapshots{}, Serve: f.listSnapshots},
			{Request: &wire.CheckWrite{}, Serve: f.checkWrite, NodesOnly: true},
		},
		Tasks: []leader.Task{
			{Name: "free the space of deleted snapshots", Wake: f.changed.Subscribe(), Step: leader.Pass(f.cleanUp)},
			{Name: "continue a rollback", Wake: f.changed.Subscribe(), Step: leader.Pass(f.continueRollbacks)},
			{Name: "delete the extended attributes of deleted files", Step: leader.Batches(l, key.KindLeftXattrs, "extended attributes deleted",
				func(tx meta.Tx, _ *meta.Env) (bool, error) { return namespace.DeleteLeftXattrs(tx) })},
		},
	}
}

func (f *manager) create(ctx context.Context, by *rpc.Peer, o *wire.Operation) (wire.Message, error) {
	return f.takeSnapshot(ctx, by, o, o.Body.(*wire.CreateSnapshot).Volume)
}

// beginRollback saves the current state in a snapshot. A task then restores the older one.
func (f *manager) beginRollback(ctx context.Context, by *rpc.Peer, o *wire.Operation) (wire.Message, error) {
	return f.takeSnapshot(ctx, by, o, o.Body.(*wire.RollbackSnapshot).Volume)
}

// listSnapshots serves wire.ListSnapshots outside of a session.
func (f *manager) listSnapshots(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (wire.Message, error) {
		return snapshot.List(tx, r.Msg.(*wire.ListSnapshots))
	})
}

// checkWrite serves wire.CheckWrite.
func (f *manager) checkWrite(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (wire.Message, error) {
		return namespace.CheckWrite(tx, r.Msg.(*wire.CheckWrite))
	})
}

func restoreEvent(_ meta.Tx, m *wire.ReportRestore) wire.Event {
	e := wire.Event{Kind: wire.EventSnapshot, Subject: m.Source, What: "restore started: to " + m.Target}
	if m.Stream {
		e.Kind = wire.EventBackup
	}
	return e
}
