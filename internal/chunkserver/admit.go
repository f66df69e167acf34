package chunkserver

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// handlers sets every handler of the chunkserver.
func (s *Server) handlers() {
	h := func(k wire.Kind, f rpc.Handler) {
		s.cfg.Server.Handle(k, func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
			m, err := f(ctx, r)
			return m, again(err)
		})
	}
	batches := &syncBatcher{s: s}
	h((*wire.Attach)(nil).Kind(), s.handleAttach)
	h((*wire.Write)(nil).Kind(), s.handleWrite)
	h((*wire.Read)(nil).Kind(), s.handleRead)
	s.cfg.Server.HandleQuick((*wire.Read)(nil).Kind(), s.quickRead)
	s.cfg.Server.HandleDirect((*wire.Read)(nil).Kind(), s.directRead)
	s.cfg.Server.HandleDirect((*wire.Write)(nil).Kind(), s.directWrite)
	s.cfg.Server.HandleHere((*wire.Write)(nil).Kind(), func(m wire.Message) bool { return small(m.(*wire.Write)) })
	h((*wire.ReadBeside)(nil).Kind(), s.handleReadBeside)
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
	s.cfg.Server.HandleHere((*wire.Replicate)(nil).Kind(), func(m wire.Message) bool { return small(&m.(*wire.Replicate).Write) })
	node((*wire.ReplicaSync)(nil).Kind(), s.handleReplicaSync)
	node((*wire.ReplicaSyncBatch)(nil).Kind(), batches.handleReplicaSyncBatch)
	node((*wire.ReplicaCommit)(nil).Kind(), s.handleReplicaCommit)
	node((*wire.MemberProgress)(nil).Kind(), s.handleMemberProgress)
	node((*wire.MemberRoom)(nil).Kind(), s.handleMemberRoom)
	node((*wire.Ping)(nil).Kind(), handlePing)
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
	node((*wire.ReadTruncation)(nil).Kind(), s.handleReadTruncation)
	node((*wire.ReadStack)(nil).Kind(), s.handleReadStack)
	node((*wire.StoreBlocks)(nil).Kind(), s.handleStoreBlocks)
	node((*wire.OfferReplica)(nil).Kind(), s.handleOfferReplica)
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
	node((*wire.GetNodeContents)(nil).Kind(), s.handleGetNodeContents)
	node((*wire.ListLayers)(nil).Kind(), s.handleListLayers)
	node((*wire.ListChunks)(nil).Kind(), s.handleListChunks)
	node((*wire.ListStacks)(nil).Kind(), s.handleListStacks)
	node((*wire.RestoreStacks)(nil).Kind(), s.handleRestoreStacks)
	node((*wire.Yield)(nil).Kind(), s.handleYield)
	node((*wire.SealGroups)(nil).Kind(), s.handleSealGroups)
	node((*wire.SyncReplicas)(nil).Kind(), s.handleSyncReplicas)
}

// again turns what was broken off here, because an epoch, an incarnation or the
// process ended, into an error that makes the caller try again.
func again(err error) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, ashlar.Canceled) {
		return ashlar.E("request", ashlar.NotReady, "", err)
	}
	return err
}

// attached is what a connection has shown: the state that handlers keep on it.
type attached struct {
	session ashlar.SessionID
	expires int64 // masters' time
	history ashlar.History
}

// handleAttach takes the ticket of the session whose requests a connection
// will carry.
func (s *Server) handleAttach(_ context.Context, r *rpc.Request) (wire.Message, error) {
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	k, err := s.openTicket(&r.Peer.Holder, r.Msg.(*wire.Attach).Ticket)
	if err != nil {
		return nil, err
	}
	if k.Cluster != s.cfg.Cluster {
		return nil, ashlar.E("attach", ashlar.WrongCluster, k.Cluster.String(), nil)
	}
	a := &attached{session: k.Session, expires: k.Expires, history: k.History}
	if err := l.check(a, k.Session); err != nil {
		return nil, err
	}
	r.Conn.SetValue(a)
	return nil, nil
}

// check tells whether requests of a session may come over a connection (I-7).
func (l *incarnation) check(a *attached, id ashlar.SessionID) error {
	switch {
	case a == nil || a.session != id:
		return ashlar.E("request", ashlar.Auth, "", errors.New("the client has not presented a session ticket, the masters' proof that the session belongs to it"))
	case a.expires <= l.lease.mastersTime(l.lease.clk.Now()):
		return ashlar.E("request", ashlar.Auth, "", errors.New("the client's session ticket (the masters' proof that the session belongs to it) has expired"))
	case a.history < l.history: // restored masters cannot fence a session that they do not know
		return ashlar.E("request", ashlar.NoSession, "", errors.New("the client's session ended when the metadata was restored, so the chunkserver rejects its requests"))
	case l.fenced(id):
		return ashlar.E("request", ashlar.NoSession, "", errors.New("the client's session has expired and is fenced, so the chunkserver rejects its requests"))
	}
	return nil
}

// admit lets a client's request in: the lease holds (I-6), the session is
// known and not fenced (I-7), the epoch is ours (I-4) and this replica is the
// primary and serves. A group that is about to serve, or whose newer epoch
// the client heard of before we did, is waited for briefly. The generation
// (I-10) is checked when the range is granted.
func (l *incarnation) admit(ctx context.Context, r *rpc.Request, a *wire.Address) (*replica, error) {
	if !l.lease.valid() {
		return nil, ashlar.NoLease
	}
	if r.Peer.Role == wire.RoleNode { // on behalf of a session that showed its ticket there
		if l.fenced(a.Session) {
			return nil, ashlar.E("request", ashlar.NoSession, "", errors.New("the client's session has expired and is fenced, so the chunkserver rejects its requests"))
		}
	} else {
		have, _ := r.Conn.Value().(*attached)
		if err := l.check(have, a.Session); err != nil {
			return nil, err
		}
	}
	if t := l.primary(a.Group); t != nil && t.ready(a.Epoch) == nil {
		return t, nil
	}
	ctx, cancel := context.WithTimeout(ctx, admitWait)
	defer cancel()
	return l.await(ctx, a.Group, a.Epoch, r.Msg)
}

// primary returns the replica here that is the primary of a group, or else any.
func (l *incarnation) primary(g ashlar.PGID) *replica {
	l.mu.RLock()
	defer l.mu.RUnlock()
	list := l.byGroup[g]
	if len(list) == 1 {
		return list[0]
	}
	for _, t := range list {
		t.mu.Lock()
		p := t.sm.Primary()
		t.mu.Unlock()
		if p {
			return t
		}
	}
	if len(list) > 0 {
		return list[0]
	}
	return nil
}

// ready tells whether requests of an epoch can be taken now.
func (t *replica) ready(e ashlar.Epoch) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.readyLocked(e)
}

func (t *replica) readyLocked(e ashlar.Epoch) error {
	if err := t.sm.Ready(e); err != nil {
		return err
	}
	if !t.recovered {
		return ashlar.NotReady
	}
	return nil
}

// firstEpoch is that of a new group: a client may hear of it before its members do.
const firstEpoch = 1

// left tells whether a group without a replica here has one elsewhere: nobody is made primary
// of an older one who had none before.
func (l *incarnation) left(g ashlar.PGID, e ashlar.Epoch) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return e > firstEpoch || l.gone[g]
}

// await waits until a group is served here in an epoch. A postponed recovery admits some requests earlier.
func (l *incarnation) await(ctx context.Context, g ashlar.PGID, e ashlar.Epoch, request wire.Message) (*replica, error) {
	for {
		l.mu.RLock()
		news := l.news
		l.mu.RUnlock()
		t := l.primary(g)
		if t == nil && l.left(g, e) {
			return nil, ashlar.E("request", ashlar.WrongEpoch, fmt.Sprintf("pg %d", g), errors.New("this node has no replica of the placement group"))
		}
		var own <-chan struct{}
		if t != nil {
			t.mu.Lock()
			var err error
			err, own = t.postponed.admits(e, request), t.news
			ahead := e > t.sm.Epoch()
			t.mu.Unlock()
			if err == nil {
				return t, nil
			}
			if errors.Is(err, errPostponed) {
				return nil, err
			}
			if !errors.Is(err, ashlar.NotReady) {
				return nil, ashlar.E("request", ashlar.KindOf(err), fmt.Sprintf("pg %d", g), nil)
			}
			if ahead {
				own = nil // it comes by the watch
			}
		}
		select {
		case <-news:
		case <-own:
		case <-l.ctx.Done(): // the next incarnation begins when this one has nobody waiting
			return nil, ashlar.E("request", ashlar.NotReady, fmt.Sprintf("pg %d", g), context.Cause(l.ctx))
		case <-ctx.Done():
			return nil, ashlar.E("request", ashlar.NotReady, fmt.Sprintf("pg %d", g), nil)
		}
	}
}

// member returns the replica that a replica's message is addressed to.
func (l *incarnation) member(d ashlar.DiskID, g ashlar.PGID) (*replica, error) {
	if t := l.find(d, g); t != nil {
		return t, nil
	}
	return nil, ashlar.E("request", ashlar.NotReady, fmt.Sprintf("pg %d on disk %d", g, d), errors.New("this disk has no replica of the placement group"))
}

// leased refuses an answer once the lease is over, or the disk was given up: the masters
// may have another primary (I-6).
func (t *replica) leased() error {
	switch {
	case !t.l.lease.valid():
		return ashlar.NoLease
	case t.d.store.Failed() != nil, t.d.catalogDropped():
		return ashlar.NotReady
	}
	return nil
}

// still tells whether an answer read in an epoch may be sent (I-6): the lease
// is checked after the data was read.
func (t *replica) still(e ashlar.Epoch) error {
	if err := t.leased(); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.sm.Answers(e) {
		return ashlar.WrongEpoch
	}
	return nil
}

// stillAt is still at a time that was now just before.
func (t *replica) stillAt(now clock.Time, e ashlar.Epoch) bool {
	if !t.l.lease.holds(now) || t.d.store.Failed() != nil || t.d.catalogDropped() {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sm.Answers(e)
}

// tells returns nil when a client may be told what was read. Once its session is fenced
// others may have changed the file (I-7).
func (t *replica) tells(a *wire.Address) error {
	if t.l.fenced(a.Session) {
		return ashlar.NoSession
	}
	return t.still(a.Epoch)
}

// answerable is leased for what acknowledges a write.
func (t *replica) answerable() error {
	if err := t.leased(); err != nil {
		return err
	}
	return t.enough()
}

// enough refuses to acknowledge writes while fewer members are in-sync than
// the pool's write-min asks for; the client tries again.
func (t *replica) enough() error {
	rules := *t.l.rules.Load()
	if len(rules) == 0 {
		return nil
	}
	t.mu.Lock()
	cfg := t.sm.Config()
	have, want := cfg.Count(ashlar.InSync), int(rules[cfg.Pool].Copies)
	t.mu.Unlock()
	if have < want {
		return ashlar.E("write", ashlar.NotReady, fmt.Sprintf("pg %d", t.group),
			fmt.Errorf("the placement group has too few in-sync replicas for writing (%d, but the pool's write-min is %d)", have, want))
	}
	return nil
}
