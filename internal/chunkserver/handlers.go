package chunkserver

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardset"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// registerHandlers sets every handler of the chunkserver.
func (s *Server) registerHandlers() {
	h := func(k wire.Kind, f rpc.Handler) {
		s.cfg.Server.Handle(k, func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
			m, err := f(ctx, r)
			return m, retryIfCanceled(err)
		})
	}
	batches := &syncBatcher{s: s}
	h((*wire.Attach)(nil).Kind(), s.handleAttach)
	h((*wire.Write)(nil).Kind(), s.handleWrite)
	h((*wire.Read)(nil).Kind(), s.handleRead)
	s.cfg.Server.HandleQuick((*wire.Read)(nil).Kind(), s.quickRead)
	s.cfg.Server.HandleDirect((*wire.Read)(nil).Kind(), s.directRead)
	s.cfg.Server.HandleDirect((*wire.Write)(nil).Kind(), s.directWrite)
	s.cfg.Server.HandleHere((*wire.Write)(nil).Kind(), func(m wire.Message) bool { return isSmallWrite(m.(*wire.Write)) })
	h((*wire.ReadDirect)(nil).Kind(), s.handleReadBeside)
	h((*wire.ReportReads)(nil).Kind(), rpc.CountReads)
	h((*wire.Sync)(nil).Kind(), s.handleSync)
	h((*wire.SyncBatch)(nil).Kind(), batches.handleSyncBatch)
	h((*wire.LastLoss)(nil).Kind(), s.handleLastLoss)
	h((*wire.Runs)(nil).Kind(), s.handleRuns)
	h((*wire.CopyRange)(nil).Kind(), s.handleCopyRange)
	h((*wire.Scrub)(nil).Kind(), s.handleScrub) // an administrator's command asks each node
	h((*wire.ListBackupFiles)(nil).Kind(), s.handleListBackupFiles)
	h((*wire.WriteBackupFile)(nil).Kind(), s.handleWriteBackupFile)
	h((*wire.ReadBackupFile)(nil).Kind(), s.handleReadBackupFile)
	node := func(k wire.Kind, f rpc.Handler) {
		h(k, func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
			if r.Peer.Role != wire.RoleNode {
				return nil, ashlar.E("request", ashlar.Auth, r.Peer.Name, errors.New("only cluster nodes may send this request"))
			}
			return f(ctx, r)
		})
	}
	node((*wire.Replicate)(nil).Kind(), s.handleReplicate)
	s.cfg.Server.HandleHere((*wire.Replicate)(nil).Kind(), func(m wire.Message) bool { return isSmallWrite(&m.(*wire.Replicate).Write) })
	node((*wire.ReplicaSync)(nil).Kind(), s.handleReplicaSync)
	node((*wire.ReplicaSyncBatch)(nil).Kind(), batches.handleReplicaSyncBatch)
	node((*wire.ReplicaCommit)(nil).Kind(), s.handleReplicaCommit)
	node((*wire.MemberProgress)(nil).Kind(), s.handleMemberProgress)
	node((*wire.MemberRoom)(nil).Kind(), s.handleMemberRoom)
	node((*wire.CheckSpare)(nil).Kind(), s.handleCheckSpare)
	node((*wire.Ping)(nil).Kind(), handlePing)
	tierMember{s}.register(node)
	node((*wire.Adopt)(nil).Kind(), s.handleAdopt)
	node((*wire.Catchup)(nil).Kind(), s.handleCatchup)
	node((*wire.ChunkList)(nil).Kind(), s.handleChunkList)
	node((*wire.Copy)(nil).Kind(), s.handleCopy)
	node((*wire.SyncCopies)(nil).Kind(), s.handleSyncCopies)
	node((*wire.GetChunkTotals)(nil).Kind(), s.handleGetChunkTotals)
	node((*wire.FindChunks)(nil).Kind(), s.handleFindChunks)
	node((*wire.GetWrittenRegions)(nil).Kind(), s.handleGetWrittenRegions)
	node((*wire.FindOverlaps)(nil).Kind(), s.handleFindOverlaps)
	node((*wire.RemoveChunks)(nil).Kind(), s.handleRemoveChunks)
	node((*wire.CopyBatch)(nil).Kind(), s.handleCopyBatch)
	node((*wire.DigestLayers)(nil).Kind(), s.handleDigestLayers)
	node((*wire.ListLayersIn)(nil).Kind(), s.handleListLayersIn)
	node((*wire.RemoveLayerRecords)(nil).Kind(), s.handleRemoveLayerRecords)
	node((*wire.CatchupEnd)(nil).Kind(), s.handleCatchupEnd)
	node((*wire.ReadBlocks)(nil).Kind(), s.handleReadBlocks)
	node((*wire.FindMovedBlocks)(nil).Kind(), s.handleFindMovedBlocks)
	node((*wire.ReadPowerLoss)(nil).Kind(), s.handleReadPowerLoss)
	node((*wire.InheritRebuild)(nil).Kind(), s.handleInheritRebuild)
	node((*wire.ReadTruncation)(nil).Kind(), s.handleReadTruncation)
	node((*wire.ReadContentDigests)(nil).Kind(), s.handleReadContentDigests)
	node((*wire.ReadStack)(nil).Kind(), s.handleReadStack)
	node((*wire.StoreBlocks)(nil).Kind(), s.handleStoreBlocks)
	node((*wire.OfferReplica)(nil).Kind(), s.handleOfferReplica)
	node((*wire.AuditReplica)(nil).Kind(), s.handleAuditReplica)
	node((*wire.SalvageLayers)(nil).Kind(), s.handleSalvageLayers)
	node((*wire.Fetch)(nil).Kind(), s.handleFetch)
	node((*wire.FetchIntact)(nil).Kind(), s.handleFetchIntact)
	node((*wire.ChunkSums)(nil).Kind(), s.handleChunkSums)
	node((*wire.ChunkDigests)(nil).Kind(), s.handleChunkDigests)
	node((*wire.ChunkKeys)(nil).Kind(), s.handleChunkKeys)
	node((*wire.ContinueScrub)(nil).Kind(), s.handleContinueScrub)
	node((*wire.Cut)(nil).Kind(), s.afterPosition(s.handleCut))
	node((*wire.DeleteLayers)(nil).Kind(), s.afterPosition(s.handleDeleteLayers))
	node((*wire.Merge)(nil).Kind(), s.afterPosition(s.handleMerge))
	node((*wire.MergeDown)(nil).Kind(), s.afterPosition(s.handleMergeDown))
	node((*wire.MeasureLayer)(nil).Kind(), s.handleMeasureLayer)
	node((*wire.MeasureSpace)(nil).Kind(), s.handleMeasureSpace)
	node((*wire.SetHidden)(nil).Kind(), s.handleSetHidden)
	node((*wire.CheckReplica)(nil).Kind(), s.handleCheckReplica)
	node((*wire.DescribeReplica)(nil).Kind(), s.handleDescribeReplica)
	node((*wire.OpenDisk)(nil).Kind(), s.handleOpenDisk)
	node((*wire.GetDiskPositions)(nil).Kind(), s.handleGetDiskPositions)
	node((*wire.RemoveBackupFile)(nil).Kind(), s.handleRemoveBackupFile)
	node((*wire.AppendLog)(nil).Kind(), s.handleAppendLog)
	node((*wire.ListLogs)(nil).Kind(), s.handleListLogs)
	node((*wire.ReadLog)(nil).Kind(), s.handleReadLog)
	node((*wire.TrimLogs)(nil).Kind(), s.handleTrimLogs)
	node((*wire.GetContentEnd)(nil).Kind(), s.handleGetContentEnd)
	node((*wire.GetContentEpoch)(nil).Kind(), s.handleGetContentEpoch)
	node((*wire.GetNodeContents)(nil).Kind(), s.handleGetNodeContents)
	node((*wire.ListLayers)(nil).Kind(), s.handleListLayers)
	node((*wire.ListChunks)(nil).Kind(), s.handleListChunks)
	node((*wire.ListRebuiltGroups)(nil).Kind(), s.handleListRebuiltGroups)
	node((*wire.ListStacks)(nil).Kind(), s.handleListStacks)
	node((*wire.RestoreStacks)(nil).Kind(), s.handleRestoreStacks)
	node((*wire.Yield)(nil).Kind(), s.handleYield)
	node((*wire.SealGroups)(nil).Kind(), s.handleSealGroups)
	node((*wire.SyncReplicas)(nil).Kind(), s.handleSyncReplicas)
	for _, k := range shardset.Requests() {
		node(k, shardHandler(s))
	}
}

// retryIfCanceled makes the caller retry a request that the end of an epoch, an incarnation or the
// process has canceled.
func retryIfCanceled(err error) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, ashlar.Canceled) {
		return ashlar.E("request", ashlar.NotReady, "", err)
	}
	return err
}
