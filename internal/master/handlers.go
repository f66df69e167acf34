package master

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// handle registers all handlers.
func (m *Master) handle(s registry) {
	all := func(msg wire.Message, h rpc.Handler) { s.Handle(msg.Kind(), h) }
	all(&wire.FindLeader{}, m.findLeader)
	all(&wire.GetMasterState{}, m.getState)
	all(&wire.GetRack{}, m.getRack)
	all(&wire.GetInitialReplicas{}, m.getInitialReplicas)
	all(&wire.RequestCheckpoint{}, m.sendRequested)
	all(&wire.ListMetadataBackups{}, m.listMetadataBackups)
	all(&wire.GetClock{}, m.getClock)
	all(&wire.AnnounceProcess{}, m.acceptLiveness)
	all(&wire.Raft{}, m.raft)
	s.HandleQuick((&wire.Raft{}).Kind(), m.quickRaft)
	all(&wire.SnapshotBegin{}, m.receiveCheckpoint)
	all(&wire.SnapshotData{}, m.receiveCheckpoint)
	all(&wire.SnapshotEnd{}, m.receiveCheckpoint)

	s.HandleQuick((&wire.Operation{}).Kind(), m.quickOperation)

	// All terms have the same rows, so the table of an empty term names the requests.
	empty := &leaderCore{m: &Master{cfg: Config{recovery: newRecovery()}}, info: &leader.Term{Clock: clock.Real, Wakeups: new(leader.Wakeups)}}
	for kind, op := range newTable(newFeatures(empty).all) {
		if op.Serve != nil {
			s.Handle(kind, m.serveAsLeader)
		}
	}
}

// serveAsLeader passes a request to the current term, or names the leader.
func (m *Master) serveAsLeader(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	l, err := m.leader()
	if err != nil {
		return nil, err
	}
	if !m.initialised.Load() {
		return nil, ashlar.E("", ashlar.NotReady, "", errors.New("the cluster is still being initialized"))
	}
	return l.serve(ctx, r)
}

// coreOperations returns the core's rows of the operation table.
func (l *leaderCore) coreOperations() []leader.Operation {
	return []leader.Operation{
		// Clients.
		{Request: &wire.SessionOpen{}, Serve: l.sessionOpen},
		{Request: &wire.SessionRenew{}, Serve: l.sessionRenew},
		{Request: &wire.SessionHello{}, Serve: l.sessionHello},
		{Request: &wire.SessionClose{}, Serve: l.sessionClose},
		{Request: &wire.Operation{}, Serve: l.operation},
		{Request: &wire.WatchRecalls{}, Serve: l.watchRecalls},
		leader.Anywhere(&wire.GetGroups{}, l.getGroups),

		// Chunkservers.
		{Request: &wire.Register{}, Serve: l.register, NodesOnly: true},
		{Request: &wire.ExchangePositions{}, Serve: l.exchangePositions, NodesOnly: true},
		{Request: &wire.CheckDisks{}, Serve: l.checkDisks, NodesOnly: true},
		{Request: &wire.ServerRenew{}, Serve: l.serverRenew, NodesOnly: true},
		{Request: &wire.Watch{}, Serve: l.watch, NodesOnly: true},
		{Request: &wire.Fenced{}, Serve: l.fenced, NodesOnly: true},
		{Request: &wire.ReportMember{}, Serve: l.reportMember, NodesOnly: true},
		{Request: &wire.ReportSynced{}, Serve: l.reportSynced, NodesOnly: true},
		{Request: &wire.TrackChanges{}, Serve: l.trackChanges, NodesOnly: true},
		{Request: &wire.TrackRebuilds{}, Serve: l.trackRebuilds, NodesOnly: true},
		{Request: &wire.ReportChange{}, Serve: l.reportChange, NodesOnly: true},
		{Request: &wire.RenewEpoch{}, Serve: l.renewEpoch, NodesOnly: true},
		{Request: &wire.ReportDisk{}, Serve: l.reportDisk, NodesOnly: true},
		{Request: &wire.ReportReserve{}, Serve: l.reportReserve, NodesOnly: true},
		{Request: &wire.ReportSpace{}, Serve: l.reportSpace, NodesOnly: true},
		{Request: &wire.ReportCatalogs{}, Serve: l.reportCatalogs, NodesOnly: true},
		{Request: &wire.ReportMissingFiles{}, Serve: l.reportMissingFiles, NodesOnly: true},

		// Administrators.
		leader.Anywhere(&wire.GetStatusPage{}, l.serveStatus),
		leader.Anywhere(&wire.Explain{}, l.explain),
		leader.Anywhere(&wire.ListLocks{}, l.listLocks),
		leader.Anywhere(&wire.GetImageOwner{}, l.getImageOwner),
		leader.Anywhere(&wire.AddMaster{}, func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
			return &wire.Empty{}, l.m.addMaster(ctx, l, r.Peer, r.Msg.(*wire.AddMaster))
		}),
		leader.Anywhere(&wire.RemoveMaster{}, func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
			return &wire.Empty{}, l.m.removeMaster(ctx, l, r.Peer, r.Msg.(*wire.RemoveMaster))
		}),
		leader.Anywhere(&wire.TransferLeader{}, func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
			return &wire.Empty{}, l.m.transferLeader(ctx, l, r.Peer, r.Msg.(*wire.TransferLeader))
		}),
	}
}

// wrap tells a caller where the leader is when the reason of a failure is that
// this is not it.
func (m *Master) wrap(err error) error {
	if errors.Is(err, consensus.ErrNotLeader) || errors.Is(err, consensus.ErrStopped) {
		return m.notLeader()
	}
	return err
}
