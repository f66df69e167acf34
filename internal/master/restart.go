package master

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// restartLook is how often a chunkserver that was started again looks whether
// those are heard of that share its groups.
const restartLook = 20 * time.Millisecond

// restarts are the chunkservers whose registration waits. A registration of a
// new incarnation proves the one before dead, because the data directory is
// locked; what it may not do is to leave an in-sync set in favour of a member
// that died too and has not been missed yet: if that one never returns, the
// only copy that is here would count for nothing.
type restarts map[ashlar.NodeID]restart

// restart is an incarnation that is over, and the process of the next.
type restart struct {
	placement.ExpiredSession
	next ashlar.Incarnation
}

// awaitPeers lets the registration of a restarted chunkserver wait until each
// of those that are in-sync beside it is heard of under this leader, or is
// lost, or waits here as well.
func (l *leaderCore) awaitPeers(ctx context.Context, q *wire.Register, n *placement.Node) (end func(), err error) {
	end = func() {}
	if n == nil {
		return end, nil
	}
	mine := restart{placement.ExpiredSession{Node: n.ID, Session: n.Session}, q.Process}
	l.sessMu.Lock()
	l.restarts[n.ID] = mine
	l.sessMu.Unlock()
	end = func() {
		l.sessMu.Lock()
		defer l.sessMu.Unlock()
		if l.restarts[n.ID] == mine {
			delete(l.restarts, n.ID)
		}
	}
	for l.anyUnheard() {
		moved := l.PlacementChanged()
		if err := l.Wait(ctx, moved, restartLook); err != nil {
			return end, err
		}
	}
	return end, nil
}

// restarted returns the node whose earlier incarnation a registration proves
// dead, nil if it does not.
func (l *leaderCore) restarted(q *wire.Register) *placement.Node {
	v, err := l.Placement()
	if err != nil {
		return nil // Register says so
	}
	for _, id := range v.NodeIDs() {
		n := v.Nodes[id]
		if n.Name == q.Name && n.UUID == q.UUID && n.Addr == q.Addr && n.Up && n.Incarnation != q.Incarnation && !v.Predates(q, n) {
			return n
		}
	}
	return nil
}

// identifyTimeout limits the handshake of confirmSender.
const identifyTimeout = time.Second

// confirmSender checks that a registration that would replace n comes from a running process. A delayed
// registration of an earlier process does not prove that n has stopped serving (I-6).
func (l *leaderCore) confirmSender(ctx context.Context, sender *rpc.Peer, n *placement.Node) error {
	if n == nil || sender.Local || sender.Incarnation == n.Process { // Predates orders the attempts of one process
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	running, err := l.m.cfg.RPC.Identify(ctx, n.Addr)
	if err == nil && running == sender.Incarnation {
		return nil
	}
	return ashlar.E("register", ashlar.Busy, n.Name,
		fmt.Errorf("the leader cannot reach this process at %s; the node joins when its previous registration expires", n.Addr))
}

// anyUnheard is unheard for all that wait: they go together.
func (l *leaderCore) anyUnheard() bool {
	l.sessMu.Lock()
	ids := slices.Collect(maps.Keys(l.restarts))
	l.sessMu.Unlock()
	return slices.ContainsFunc(ids, l.unheard)
}

// unheard tells whether any node that is in-sync beside one may be dead without
// being known to be.
func (l *leaderCore) unheard(id ashlar.NodeID) bool {
	v, err := l.Placement()
	if err != nil {
		return true
	}
	peers := map[ashlar.NodeID]bool{}
	for _, g := range v.GroupsOn(id) {
		in := false
		for _, m := range g.Members {
			in = in || m.Node == id && m.State == ashlar.InSync
		}
		for _, m := range g.Members {
			if in && m.Node != id && m.State == ashlar.InSync && v.Serves(m.Disk) {
				peers[m.Node] = true
			}
		}
	}
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	for peer := range peers {
		_, too := l.restarts[peer]
		if s := l.servers[peer]; s != nil && !too && !s.heard() {
			return true
		}
	}
	return false
}

// expireRestarted takes the incarnations before out of service of all nodes that
// wait to be registered anew: together, so that groups they had to themselves
// keep them in-sync. It is part of the registration's batch.
func (l *leaderCore) expireRestarted(tx meta.Tx, now int64) ([]restart, error) {
	l.sessMu.Lock()
	over := slices.Collect(maps.Values(l.restarts))
	l.sessMu.Unlock()
	if len(over) < 2 {
		return nil, nil // Register does it
	}
	lost := make([]placement.ExpiredSession, len(over))
	for i, d := range over {
		if err := session.Close(tx, d.Session); err != nil {
			return nil, err
		}
		lost[i] = d.ExpiredSession
	}
	return over, placement.NodesDown(tx, now, lost)
}

// forgetRestarted is called once that is logged.
func (l *leaderCore) forgetRestarted(over []restart) {
	lost := make([]placement.ExpiredSession, len(over))
	l.sessMu.Lock()
	for i, d := range over {
		if s := l.servers[d.Node]; s != nil && s.session == d.Session {
			l.expireSessionsOf(s.process, d.next)
		}
		lost[i] = d.ExpiredSession
	}
	l.sessMu.Unlock()
	l.forgetServers(lost)
}
