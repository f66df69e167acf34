package master

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// handle registers all handlers.
func (m *Master) handle(s registry) {
	all := func(msg wire.Message, h rpc.Handler) { s.Handle(msg.Kind(), h) }
	all(&wire.FindLeader{}, m.findLeader)
	all(&wire.GetMasterState{}, m.getState)
	all(&wire.GetRack{}, m.getRack)
	all(&wire.RequestCheckpoint{}, m.sendRequested)
	all(&wire.ListMetadataBackups{}, m.listMetadataBackups)
	all(&wire.GetClock{}, m.getClock)
	all(&wire.Witness{}, m.witness)
	all(&wire.Raft{}, m.raft)
	s.HandleQuick((&wire.Raft{}).Kind(), m.quickRaft)
	all(&wire.SnapshotBegin{}, m.receiveCheckpoint)
	all(&wire.SnapshotData{}, m.receiveCheckpoint)
	all(&wire.SnapshotEnd{}, m.receiveCheckpoint)

	led := func(msg wire.Message, h func(*lead, context.Context, *rpc.Request) (wire.Message, error)) {
		s.Handle(msg.Kind(), func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
			l, err := m.leader()
			if err != nil {
				return nil, err
			}
			if !m.initialised.Load() {
				return nil, ashlar.E("", ashlar.NotReady, "", errors.New("the cluster is still being initialized"))
			}
			return l.serve(ctx, r, h)
		})
	}
	led(&wire.SessionOpen{}, (*lead).sessionOpen)
	led(&wire.SessionRenew{}, (*lead).sessionRenew)
	led(&wire.SessionHello{}, (*lead).sessionHello)
	led(&wire.SessionClose{}, (*lead).sessionClose)
	led(&wire.Operation{}, (*lead).operation)
	s.HandleQuick((&wire.Operation{}).Kind(), m.quickOperation)
	led(&wire.Register{}, (*lead).register)
	led(&wire.CheckPositions{}, (*lead).checkPositions)
	led(&wire.CheckDisks{}, (*lead).checkDisks)
	led(&wire.ServerRenew{}, (*lead).serverRenew)
	led(&wire.Watch{}, (*lead).watch)
	led(&wire.WatchLeases{}, (*lead).watchLeases)
	led(&wire.WatchRecalls{}, (*lead).watchRecalls)
	led(&wire.Fenced{}, (*lead).fenced)
	led(&wire.ReportMember{}, (*lead).reportMember)
	led(&wire.ReportSynced{}, (*lead).reportSynced)
	led(&wire.TrackChanges{}, (*lead).trackChanges)
	led(&wire.ReportChange{}, (*lead).reportChange)
	led(&wire.CheckWrite{}, (*lead).checkWrite)
	led(&wire.RenewEpoch{}, (*lead).renewEpoch)
	led(&wire.ReportLatency{}, (*lead).reportLatency)
	led(&wire.ReportDisk{}, (*lead).reportDisk)
	led(&wire.ReportReserve{}, (*lead).reportReserve)
	led(&wire.ReportSpace{}, (*lead).reportSpace)
	led(&wire.ReportCatalogs{}, (*lead).reportCatalogs)
	led(&wire.ReportDevices{}, (*lead).reportDevices)
	led(&wire.ReportEvent{}, (*lead).reportEvent)
	led(&wire.ListEvents{}, (*lead).listEvents)
	led(&wire.Origins{}, (*lead).origins)
	led(&wire.NextScrub{}, (*lead).nextScrub)
	led(&wire.ReportScrub{}, (*lead).reportScrub)
	led(&wire.PlanLoss{}, (*lead).planLoss)
	led(&wire.BeginLoss{}, (*lead).beginLoss)
	led(&wire.ContinueLoss{}, (*lead).continueLoss)
	led(&wire.NextLoss{}, (*lead).nextLoss)
	led(&wire.ListAffected{}, (*lead).listAffected)
	led(&wire.GetStatus{}, (*lead).serveStatus)
	led(&wire.GetStatusPage{}, (*lead).serveStatus)
	led(&wire.Explain{}, func(l *lead, ctx context.Context, r *rpc.Request) (wire.Message, error) {
		return l.explain(ctx, r.Msg.(*wire.Explain))
	})
	led(&wire.GetGroups{}, func(l *lead, ctx context.Context, r *rpc.Request) (wire.Message, error) {
		return l.getGroups(ctx, r.Msg.(*wire.GetGroups))
	})
	led(&wire.GetQuotas{}, (*lead).getQuotas)
	led(&wire.CountDelegations{}, (*lead).countDelegations)
	led(&wire.ListSnapshots{}, (*lead).listSnapshots)
	led(&wire.ListLocks{}, (*lead).listLocks)
	led(&wire.ListDocuments{}, (*lead).listDocuments)
	led(&wire.ListBuckets{}, (*lead).listBuckets)
	led(&wire.WatchDocuments{}, func(l *lead, ctx context.Context, r *rpc.Request) (wire.Message, error) {
		return l.watchDocuments(ctx, r.Msg.(*wire.WatchDocuments))
	})
	led(&wire.TakeMetadataBackup{}, (*lead).takeMetadataBackup)
	led(&wire.SetMetadataBackup{}, (*lead).setMetadataBackup)
	led(&wire.ListChangedFiles{}, (*lead).listChangedFiles)
	led(&wire.WatchTrust{}, (*lead).watchTrust)
	led(&wire.SetTrust{}, (*lead).setTrust)
	led(&wire.Certify{}, (*lead).certify)
	led(&wire.Revoke{}, (*lead).revoke)
	led(&wire.ListKeys{}, (*lead).listKeys)
	led(&wire.Activate{}, (*lead).activate)
	led(&wire.GetSecret{}, (*lead).getSecret)
	led(&wire.AddMaster{}, func(l *lead, ctx context.Context, r *rpc.Request) (wire.Message, error) {
		return &wire.Empty{}, m.addMaster(ctx, l, r.Peer, r.Msg.(*wire.AddMaster))
	})
	led(&wire.RemoveMaster{}, func(l *lead, ctx context.Context, r *rpc.Request) (wire.Message, error) {
		return &wire.Empty{}, m.removeMaster(ctx, l, r.Peer, r.Msg.(*wire.RemoveMaster))
	})
	led(&wire.TransferLeader{}, func(l *lead, ctx context.Context, r *rpc.Request) (wire.Message, error) {
		return &wire.Empty{}, m.transferLeader(ctx, l, r.Peer, r.Msg.(*wire.TransferLeader))
	})
}

// wrap tells a caller where the leader is when the reason of a failure is that
// this is not it.
func (m *Master) wrap(err error) error {
	if errors.Is(err, consensus.ErrNotLeader) || errors.Is(err, consensus.ErrStopped) {
		return m.notLeader()
	}
	return err
}
