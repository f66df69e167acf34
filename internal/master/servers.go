package master

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// server is what the leader knows of a chunkserver beside its record.
type server struct {
	node        ashlar.NodeID
	session     ashlar.SessionID
	incarnation ashlar.Incarnation
	process     ashlar.Incarnation // that serves it, 0 if it has no liveness connection
	renewed     clock.Time
	disks       map[wire.UUID]wire.DiskInfo
	space       map[wire.UUID]wire.DiskSpace
	catalogs    map[wire.UUID]report.CatalogRebuild
	restoring   []wire.UUID                          // disks with missing chunk files
	progress    map[status.Replica]wire.SyncProgress // replaced, never changed
	silent      []wire.Silence
	dataDir     placement.Usage // where its data directory is
	kept        uint64          // of each disk's reserve, for what clients have closed and not written
	synced      uint64
	speed       status.Speed           // of synced
	end         time.Duration          // after the last byte of its catch-ups
	sizes       map[ashlar.PGID]uint64 // replaced, never changed
	ahead       time.Duration          // its time of day of the leader's
	expiring    bool                   // its lease is over, or about to be declared so
	// conn is what its last renewal came on, nil before the first under this
	// leader. It tells people, never the lease, that the process may be gone.
	conn *rpc.ServerConn
}

// heard tells whether the connection of the last renewal stands: a process
// that was killed loses it at once, long before its lease.
func (s *server) heard() bool { return s.conn != nil && isOpen(s.conn) }

func isOpen(c *rpc.ServerConn) bool {
	select {
	case <-c.Closed():
		return false
	default:
		return true
	}
}

// figures is the last report about a disk whose chunkserver is down.
type figures struct {
	wire.DiskInfo
	at clock.Time
}

// loadServers makes the table of a new leader.
func (l *leaderCore) loadServers(tx meta.Tx, now clock.Time) error {
	v, err := placement.Load(tx)
	if err != nil {
		return err
	}
	for id, n := range v.Nodes {
		if n.Up {
			l.servers[id] = &server{
				node: id, session: n.Session, incarnation: n.Incarnation, process: n.Process, renewed: now,
			}
		}
	}
	return nil
}

// bySession finds a live chunkserver. sessMu must be held.
func (l *leaderCore) bySession(id ashlar.SessionID) (*server, error) {
	for _, s := range l.servers {
		if s.session == id && !s.expiring {
			return s, nil
		}
	}
	return nil, noSession(id)
}

func (l *leaderCore) Chunkserver(id ashlar.SessionID) (ashlar.NodeID, error) {
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	s, err := l.bySession(id)
	if err != nil {
		return 0, err
	}
	return s.node, nil
}

func (l *leaderCore) register(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.Register)
	l.m.cfg.RPC.ResetBackoff(q.Addr) // otherwise a node that has just restarted would still seem to be down
	previous := l.restarted(q)
	if err := l.confirmSender(ctx, r.Peer, previous); err != nil {
		return nil, err
	}
	registered, err := l.awaitPeers(ctx, q, previous)
	defer registered()
	if err != nil {
		return nil, err
	}
	var got *placement.Registered
	var over []restart
	req := newRequest(func(tx *layered, env *meta.Env) (wire.Message, string, error) {
		open := func(n ashlar.NodeID) (ashlar.SessionID, error) {
			s, _, err := session.Make(tx, env.Now, &session.Request{Name: q.Name, Incarnation: q.Incarnation, Node: n})
			if err != nil {
				return 0, err
			}
			return s.ID, nil
		}
		var err error
		if over, err = l.expireRestarted(tx, env.Now); err == nil {
			got, err = placement.Register(tx, env.Now, open, q)
		}
		if err == nil && got.Replaced != 0 && (previous == nil || got.Replaced != previous.Session) { // I-6
			err = ashlar.E("register", ashlar.Busy, q.Name, errors.New("another registration of this node has overtaken this one"))
		}
		if err == nil && got.Replaced != 0 {
			err = session.Close(tx, got.Replaced)
		}
		if err == nil {
			err = placement.JoinRestore(tx, q.Disks)
		}
		if err == nil {
			err = fencedAtStart(tx, got)
		}
		if err == nil {
			err = l.info.Events(tx, nil).Add(audit.Registration(q, got)...)
		}
		if err != nil {
			tx.Rollback()
			return nil, "", err
		}
		return &wire.Empty{}, fmt.Sprintf("node %s registered as %d", q.Name, got.Node), nil
	})
	req.batched = func(wire.Message) { l.addServer(got, q, r.Conn) }
	if _, err := l.do(ctx, req); err != nil {
		return nil, err
	}
	l.forgetRestarted(over)
	watch, err := l.watchReply(got.Node)
	if err != nil {
		return nil, err
	}
	if err := l.mayRenew(); err != nil {
		return nil, err
	}
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	s, err := l.bySession(got.Session)
	if err != nil {
		return nil, err
	}
	s.renewed = l.m.clk.Now()
	l.wakeups.Placement.Notify()
	l.m.log.Info("registered a chunkserver", "peer", q.Name, "id", uint32(got.Node), "disks", len(got.Disks))
	return &wire.RegisterReply{
		Node: got.Node, Session: got.Session,
		LeaseMs: ms(l.m.cfg.Lease), DeadMs: ms(l.m.cfg.Dead), RenewMs: ms(l.m.cfg.Renew),
		Term: l.term, Time: l.OperationTime(), History: l.info.History, Disks: got.Disks, Lives: got.Lives, Fences: watch.Fences, Watch: *watch,
	}, nil
}

// fencedAtStart: a chunkserver that has admitted nothing yet, and holds the
// fence list before it does, has acknowledged all of it (I-7).
func fencedAtStart(tx meta.Tx, got *placement.Registered) error {
	fences, err := session.Fences(tx)
	if err != nil || len(fences) == 0 {
		return err
	}
	return placement.Fenced(tx, got.Node, got.Session, fences[len(fences)-1].Revision)
}

func (l *leaderCore) addServer(got *placement.Registered, q *wire.Register, conn *rpc.ServerConn) {
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	if s := l.servers[got.Node]; s != nil {
		if s.session == got.Session {
			return
		}
		l.expireSessionsOf(s.process, q.Process)
	}
	s := &server{
		node: got.Node, session: got.Session, incarnation: q.Incarnation, process: q.Process,
		renewed: l.m.clk.Now(), conn: conn,
	}
	s.report(q.Disks, nil)
	l.servers[got.Node] = s
}

// expireSessionsOf expires the sessions of a process that has ended, because its
// successor has its directory. sessMu must be held.
func (l *leaderCore) expireSessionsOf(process, successor ashlar.Incarnation) {
	if process == 0 || process == successor {
		return
	}
	for _, s := range l.sessions {
		if s.process == process {
			s.expiring = true
		}
	}
	l.wakeups.Failure.Notify()
}

func (s *server) report(disks []wire.DiskInfo, progress []wire.SyncProgress) {
	s.disks = make(map[wire.UUID]wire.DiskInfo, len(disks))
	for _, d := range disks {
		s.disks[d.UUID] = d
	}
	s.progress = make(map[status.Replica]wire.SyncProgress, len(progress))
	for _, p := range progress {
		s.progress[status.Replica{Group: p.Group, Disk: p.Disk}] = p
	}
}

func (l *leaderCore) serverRenew(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ServerRenew)
	failed, lived, err := l.renewServer(q, r.Conn)
	if err != nil {
		return nil, err
	}
	if len(failed) > 0 {
		l.Go(func() { l.disksFailed(q.Session, failed) })
	}
	if len(lived) > 0 {
		l.Go(func() {
			l.info.LogFailure("cannot record the new incarnation number of a disk", l.Change(l.ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
				return "", placement.Lived(tx, q.Session, lived)
			}))
		})
	}
	return &wire.ServerRenewReply{LeaseMs: ms(l.m.cfg.Lease), Term: l.term, Time: l.OperationTime()}, nil
}

// renewServer renews a chunkserver's lease, and returns the disks that it says
// have failed, and those that have another number than before.
func (l *leaderCore) renewServer(q *wire.ServerRenew, conn *rpc.ServerConn) (failed, lived []wire.DiskInfo, err error) {
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	s, err := l.bySession(q.Session)
	if err != nil {
		return nil, nil, err
	}
	if s.incarnation != q.Incarnation {
		return nil, nil, noSession(q.Session)
	}
	if err := l.mayRenew(); err != nil {
		return nil, nil, err
	}
	old := s.disks
	s.report(q.Disks, q.Progress)
	s.synced, s.renewed, s.conn = q.Synced, l.m.clk.Now(), conn
	s.speed.Add(s.renewed, q.Synced)
	s.end = time.Duration(q.EndMs) * time.Millisecond
	s.ahead, s.silent = time.Duration(q.Wall-l.m.clusterTime()), q.Silent
	s.dataDir = placement.Usage{Total: q.Total, Free: q.Free}
	s.recordSizes(q.Sizes)
	for id, d := range s.disks {
		if d.Error != "" && old[id].Error != d.Error {
			failed = append(failed, d)
		}
		if d.Life != old[id].Life {
			lived = append(lived, d)
		}
	}
	return failed, lived, nil
}

func (l *leaderCore) disksFailed(id ashlar.SessionID, disks []wire.DiskInfo) {
	node, err := l.Chunkserver(id)
	if err != nil {
		return
	}
	v, err := l.Placement()
	if err != nil {
		return
	}
	for _, in := range disks {
		for _, d := range v.Disks {
			if d.UUID == in.UUID && d.Node == node {
				l.info.LogFailure("cannot record a disk failure", l.diskFailed(l.ctx, node, d.ID, in.Error))
			}
		}
	}
}

func (l *leaderCore) diskFailed(ctx context.Context, node ashlar.NodeID, disk ashlar.DiskID, reason string) error {
	l.m.log.Warn("a chunkserver reported a failed disk", "disk", uint32(disk), "reason", reason)
	err := l.Change(ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
		_, err := placement.DiskFailed(tx, env.Now, node, disk, reason)
		return fmt.Sprintf("disk %d failed: %s", disk, reason), err
	})
	l.wakeups.Placement.Notify()
	return err
}

func (l *leaderCore) watch(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.Watch)
	node, err := l.Chunkserver(q.Session)
	if err != nil {
		return nil, err
	}
	deadline := l.m.clk.Now().Add(l.m.cfg.Lease / 2)
	for {
		moved := l.PlacementChanged()
		changed, err := l.changedFor(node)
		if err != nil {
			return nil, err
		}
		left := deadline.Sub(l.m.clk.Now())
		if changed > q.Revision || left <= 0 {
			break
		}
		if err := l.Wait(ctx, moved, left); err != nil {
			return nil, err
		}
	}
	if _, err := l.Chunkserver(q.Session); err != nil {
		return nil, err
	}
	reply, err := l.watchReply(node)
	if err != nil {
		return nil, err
	}
	return reply, l.Confirm(ctx)
}

// watchReply is what a chunkserver has to know now. The revision is read
// first, so that what is told is at least as new.
func (l *leaderCore) watchReply(node ashlar.NodeID) (*wire.WatchReply, error) {
	rev, _ := l.m.revision()
	v, err := l.Placement()
	if err != nil {
		return nil, err
	}
	fences, err := leader.Query(l, session.Fences)
	if err != nil {
		return nil, err
	}
	return &wire.WatchReply{Revision: rev, Groups: v.OnNode(node), Fences: fences, Rules: v.Rules()}, nil
}

func (l *leaderCore) fenced(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.Fenced)
	node, err := l.Chunkserver(q.Session)
	if err != nil {
		return nil, err
	}
	err = l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		return fmt.Sprintf("node %d holds the fences up to %d", node, q.Revision), placement.Fenced(tx, node, q.Session, q.Revision)
	})
	l.wakeups.Placement.Notify()
	return &wire.Empty{}, err
}

func (l *leaderCore) reportMember(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ReportMember)
	node, err := l.Chunkserver(q.Session)
	if err != nil {
		return nil, err
	}
	return &wire.Empty{}, l.Change(ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
		_, err := placement.ReplicaFailed(tx, env.Now, node, q.Group, q.Epoch, q.Disk)
		return fmt.Sprintf("pg %d: disk %d failed: %s", q.Group, q.Disk, q.Reason), err
	})
}

func (l *leaderCore) reportSynced(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ReportSynced)
	node, err := l.Chunkserver(q.Session)
	if err != nil {
		return nil, err
	}
	err = l.Change(ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
		_, err := placement.Synced(tx, env.Now, node, q.Group, q.Epoch, q.Disk)
		return fmt.Sprintf("pg %d: disk %d is in-sync", q.Group, q.Disk), err
	})
	l.wakeups.Placement.Notify()
	return &wire.Empty{}, err
}

func (l *leaderCore) reportDisk(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ReportDisk)
	node, err := l.Chunkserver(q.Session)
	if err != nil {
		return nil, err
	}
	return &wire.Empty{}, l.diskFailed(ctx, node, q.Disk, q.Reason)
}

// expireServers takes chunkservers out of service that have not renewed for the
// dead threshold, which is above the lease, or whose process is proven dead:
// their leases are surely over (I-6). All that are due go together.
func (l *leaderCore) expireServers() {
	now := l.m.clk.Now()
	var lost []placement.ExpiredSession
	causes := map[ashlar.SessionID]string{}
	l.sessMu.Lock()
	for id, s := range l.servers {
		silent := now.Sub(later(s.renewed, l.steady)) > l.m.cfg.Dead
		if s.expiring = s.expiring || silent || l.m.liveness.isDead(s.process); s.expiring {
			lost = append(lost, placement.ExpiredSession{Node: id, Session: s.session})
			causes[s.session] = l.whyExpired(s.process, s.renewed)
		}
	}
	l.sessMu.Unlock()
	if len(lost) == 0 {
		return
	}
	l.m.log.Warn("marking chunkservers as down because they are unresponsive or have exited", "nodes", fmt.Sprint(lost))
	err := l.Change(l.ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
		if err := l.addExpiryEvents(tx, event.Cluster, wire.EventNode, "is down", causes); err != nil {
			return "", err
		}
		for _, d := range lost {
			if err := session.Close(tx, d.Session); err != nil {
				return "", err
			}
		}
		return fmt.Sprintf("nodes down: %v", lost), placement.NodesDown(tx, env.Now, lost)
	})
	l.info.LogFailure("cannot mark unresponsive chunkservers as down", err)
	if err != nil {
		return // again at the next tick
	}
	l.forgetServers(lost)
	l.wakeups.Placement.Notify()
}

// forgetServers drops chunkservers that are out of service, and keeps what
// they last said of their disks for people.
func (l *leaderCore) forgetServers(lost []placement.ExpiredSession) {
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	for _, d := range lost {
		if s := l.servers[d.Node]; s != nil && s.session == d.Session {
			for id, in := range s.disks {
				l.figures[id] = figures{in, s.renewed}
			}
			delete(l.servers, d.Node)
		}
	}
}
