package master

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/sys/parallel"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file collects the core's facts for package status.

// serveStatus serves wire.GetStatusPage.
func (l *leaderCore) serveStatus(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.GetStatusPage)
	page := &wire.GetStatusPage{After: q.After, Limit: min(q.Limit, wire.StatusPageMax)}
	reply, err := l.getStatus(ctx, page, r.Peer.Principal.Administers())
	if errors.Is(err, ashlar.Corrupt) && l.m.recovery.damage() != nil {
		err = ashlar.E("status", ashlar.NotReady, "", err) // the client then asks each master about itself
	}
	return reply, err
}

func (l *leaderCore) getStatus(ctx context.Context, page *wire.GetStatusPage, administrator bool) (wire.Message, error) {
	f, err := l.statusFacts(ctx, page.After == 0)
	if err != nil {
		return nil, err
	}
	f.Unreadable.Unnamed, f.Ambiguous.Unnamed = !administrator, !administrator
	out := new(wire.StatusReply)
	return out, out.Set(status.Report(f, page))
}

// explain serves wire.Explain.
func (l *leaderCore) explain(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	f, err := l.statusFacts(ctx, false)
	if err != nil {
		return nil, err
	}
	e, err := status.Explain(f, r.Msg.(*wire.Explain))
	if err != nil {
		return nil, err
	}
	out := new(wire.ExplainReply)
	return out, out.Set(e)
}

// statusFacts collects the facts about placement. If all is set, it also asks the other masters and the features.
func (l *leaderCore) statusFacts(ctx context.Context, all bool) (f *status.Facts, err error) {
	f = &status.Facts{
		Cluster: l.m.cfg.Cluster, History: l.info.History, Leader: l.m.cfg.Name, Term: l.term, Dead: l.m.cfg.Dead,
		Refused: l.refusedDisks(), FailingTasks: l.tasks.Failing(),
	}
	if f.Placement, err = l.Placement(); err != nil {
		return nil, err
	}
	if f.Raft, err = l.Masters(ctx); err != nil {
		return nil, err
	}
	if all {
		l.askMasters(ctx, f) // this may wait, so the other facts are collected afterwards
	}
	f.Now, f.ClusterTime, f.Reports = l.OperationTime(), l.m.clusterTime(), l.Facts(f.Placement)
	f.Tiers = l.features.tiers.Cluster(f.Placement, f.Reports)
	l.sessionFacts(f)
	for _, feature := range l.features.all {
		if all && feature.Status != nil {
			if err := l.Read(func(tx meta.Tx) error { return feature.Status(tx, f) }); err != nil {
				return nil, err
			}
		}
	}
	return f, l.Confirm(ctx)
}

// sessionFacts collects the sessions of clients, and the last reports of the chunkservers.
func (l *leaderCore) sessionFacts(f *status.Facts) {
	f.Chunkservers, f.Disks = map[ashlar.NodeID]status.Chunkserver{}, map[wire.UUID]status.Disk{}
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	now := l.m.clk.Now()
	for id, d := range l.figures {
		f.Disks[id] = status.Disk{DiskInfo: d.DiskInfo, Age: now.Sub(d.at)}
	}
	for node, s := range l.servers {
		f.Chunkservers[node] = status.Chunkserver{
			Silent: now.Sub(s.renewed), NeverRenewed: s.conn == nil, Disconnected: s.conn != nil && !s.heard(), ClockAhead: s.ahead,
			DataDir: s.dataDir, Progress: s.progress, Synced: s.synced, Speed: s.speed.Clone(), SyncTail: s.end,
		}
		for id, d := range s.disks {
			f.Disks[id] = status.Disk{DiskInfo: d, Age: now.Sub(s.renewed), Space: s.space[id], Catalog: s.catalogs[id], Restoring: slices.Contains(s.restoring, id)}
		}
	}
	for id, s := range l.sessions {
		f.Sessions = append(f.Sessions, status.Session{Fencing: s.expiring, SessionState: wire.SessionState{
			ID: uint64(id), Name: s.name, Silent: now.Sub(s.renewed).Seconds(), Opens: l.opens.count(id), Release: s.release,
		}})
	}
}

// stoppedAsk is how long the other masters have to report on themselves.
const stoppedAsk = 300 * time.Millisecond

// askMasters collects the problems, racks and clocks of all masters.
func (l *leaderCore) askMasters(ctx context.Context, f *status.Facts) {
	m := l.m
	needsRacks := slices.ContainsFunc(f.Placement.Pools, func(p *placement.Pool) bool { return p.Domain == ashlar.DomainRack })
	answers := parallel.Map(ctx, stoppedAsk, f.Raft.Members, func(ctx context.Context, mem consensus.MemberStatus) (a status.Master) {
		if needsRacks {
			a.Rack = l.rackOf(ctx, f, mem)
		}
		if mem.ID == f.Raft.ID {
			a.Problems = m.problems()
			return a
		}
		if st := m.cfg.masterState(ctx, mem.Addr); st != nil {
			a.Problems = st.Problems
		}
		// A node whose master role has stopped gives the reason in its errors.
		if !mem.Active && len(a.Problems) == 0 {
			if err := l.Call(ctx, mem.Addr, &wire.FindLeader{}, &wire.FindLeaderReply{}); ashlar.KindOf(err) == ashlar.NotReady {
				a.Stopped = err.Error()
			}
		}
		return a
	})
	f.Masters = map[uint64]status.Master{}
	for i, mem := range f.Raft.Members {
		f.Masters[mem.ID] = answers[i]
	}
	cluster := m.clusterTime()
	f.Clocks = []status.Clock{{Node: m.cfg.Name, Ahead: time.Duration(m.clk.Wall() - cluster)}}
	for _, s := range m.clocks.others() {
		f.Clocks = append(f.Clocks, status.Clock{Node: s.name, Ahead: time.Duration(s.wallAt(m.clk.Now()) - cluster)})
	}
}

// rackOf returns the rack of a master, or "" if it has none. A master that does not
// answer is in the rack that it last named.
func (l *leaderCore) rackOf(ctx context.Context, f *status.Facts, m consensus.MemberStatus) string {
	if n := f.Placement.Nodes[f.Placement.NodeByName(m.Name)]; n != nil && n.Up {
		return n.Rack
	}
	if m.ID == f.Raft.ID {
		return l.m.cfg.Rack
	}
	var reply wire.RackReply
	if m.Active && l.m.cfg.RPC.Call(ctx, l.m.trans.addr(m.ID), &wire.GetRack{}, &reply) == nil {
		l.racks.Store(m.ID, reply.Rack)
	}
	known, _ := l.racks.Load(m.ID)
	rack, _ := known.(string)
	return rack
}

// getRack serves wire.GetRack.
func (m *Master) getRack(_ context.Context, r *rpc.Request) (wire.Message, error) {
	if err := nodeOnly(r); err != nil {
		return nil, err
	}
	return &wire.RackReply{Rack: m.cfg.Rack}, nil
}
