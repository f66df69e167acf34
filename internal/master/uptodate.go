package master

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// cleanWait is how much longer than the dead threshold a node with an unclean disk waits
// for clean replicas before it registers. They cannot take over before the threshold,
// because the node's earlier incarnation must first be found dead.
const cleanWait = 2500 * time.Millisecond

// promotions is the leader's state for replacing in-sync members that do not serve.
type promotions struct {
	mu       sync.Mutex
	checking map[ashlar.NodeID]bool // nodes whose candidates are being checked
	unclean  map[wire.UUID]uncleanDisk
}

// uncleanDisk is a disk that may have lost writes, by its chunkserver's own report.
type uncleanDisk struct {
	since clock.Time
	// before is the incarnation of its node at that time. It tells a repeated attempt to
	// register from a later restart.
	before ashlar.Incarnation
}

// reportChange serves wire.ReportChange.
func (l *lead) reportChange(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	if err := nodeOnly(r); err != nil {
		return nil, err
	}
	q := r.Msg.(*wire.ReportChange)
	node, err := l.reporter(q.Session)
	if err != nil {
		return nil, err
	}
	return &wire.Empty{}, l.change(ctx, func(tx meta.Tx, _ int64) (string, error) {
		return fmt.Sprintf("pg %d is changed in epoch %d", q.Group, q.Epoch), placement.Changed(tx, node, q.Group, q.Epoch)
	})
}

// trackChanges serves wire.TrackChanges.
func (l *lead) trackChanges(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.TrackChanges)
	if err := nodeOnly(r); err != nil || q.Incarnation == 0 {
		return &wire.Empty{}, err
	}
	err := l.change(ctx, func(tx meta.Tx, _ int64) (string, error) {
		return "a chunkserver reports changes", placement.Track(tx, q.Node, q.Incarnation)
	})
	if err == nil && len(q.Unclean) > 0 {
		err = l.awaitCleanReplicas(ctx, q)
	}
	return &wire.Empty{}, err
}

// awaitCleanReplicas delays a node with unclean disks for a bounded time, so that
// replicas that lost nothing become the source of the catch-up.
func (l *lead) awaitCleanReplicas(ctx context.Context, q *wire.TrackChanges) error {
	v, err := l.current()
	if err != nil {
		return err
	}
	var before ashlar.Incarnation
	for _, n := range v.Nodes {
		if n.UUID == q.Node {
			before = n.Incarnation
		}
	}
	wait := l.m.cfg.Dead + cleanWait
	deadline := l.promotions.noteUnclean(q.Unclean, before, l.m.clk.Now()).Add(wait)
	for now := l.m.clk.Now(); now.Before(deadline); now = l.m.clk.Now() {
		_, moved := l.m.revision()
		if v, err = l.current(); err != nil {
			return err
		}
		// An old report says nothing: that disk was caught up long ago.
		unclean := func(d wire.UUID) bool { return l.promotions.uncleanSince(d, now.Add(-2*wait)) }
		if !slices.ContainsFunc(q.Unclean, func(d wire.UUID) bool { return v.AwaitsCleanReplica(d, l.isHeard, unclean) }) {
			break
		}
		if err := l.await(ctx, moved, restartLook); err != nil {
			return err
		}
	}
	return nil
}

// noteUnclean records the unclean disks of a node and returns when the node first
// reported them.
func (p *promotions) noteUnclean(disks []wire.UUID, before ashlar.Incarnation, now clock.Time) clock.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if u, ok := p.unclean[disks[0]]; ok && u.before == before {
		now = u.since
	}
	if p.unclean == nil {
		p.unclean = map[wire.UUID]uncleanDisk{}
	}
	for _, d := range disks {
		p.unclean[d] = uncleanDisk{now, before}
	}
	return now
}

func (p *promotions) uncleanSince(d wire.UUID, t clock.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	u, ok := p.unclean[d]
	return ok && !u.since.Before(t)
}

// isHeard tells whether a chunkserver is connected to this leader.
func (l *lead) isHeard(id ashlar.NodeID) bool {
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	s := l.servers[id]
	return s != nil && s.heard()
}

// drivePromotions starts to replace in-sync members that do not serve by members that
// are up to date. Its caller repeats it.
func (l *lead) drivePromotions() {
	v, err := l.current()
	if err != nil {
		return
	}
	candidates := v.Candidates()
	for _, id := range slices.Sorted(maps.Keys(candidates)) { // a simulation repeats
		if l.promotions.begin(id) {
			l.spawn(func() { defer l.promotions.end(id); l.promote(v.Nodes[id], candidates[id]) })
		}
	}
}

func (p *promotions) begin(id ashlar.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.checking[id] {
		return false
	}
	if p.checking == nil {
		p.checking = map[ashlar.NodeID]bool{}
	}
	p.checking[id] = true
	return true
}

func (p *promotions) end(id ashlar.NodeID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.checking, id)
}

// promote promotes those candidates of one node that the node confirms.
func (l *lead) promote(n *placement.Node, candidates []wire.CheckReplica) {
	var confirmed []wire.CheckReplica
	for _, q := range candidates {
		ctx, cancel := context.WithTimeout(l.ctx, driveCall)
		err := l.m.cfg.RPC.Call(ctx, n.Addr, &q, &wire.Empty{})
		cancel()
		if err == nil {
			confirmed = append(confirmed, q)
			continue
		}
		l.m.log.Debug("cannot promote a replica", "pg", uint32(q.Group), "peer", n.Name, "err", err)
		if k := ashlar.KindOf(err); k == ashlar.Timeout || k == ashlar.Unreachable {
			break
		}
	}
	if len(confirmed) == 0 {
		return
	}
	l.m.log.Warn("promoting replicas that missed no write, because no in-sync replica is reachable", "peer", n.Name, "groups", len(confirmed))
	l.logged("cannot promote up-to-date replicas", l.change(l.ctx, func(tx meta.Tx, now int64) (string, error) {
		return fmt.Sprintf("up-to-date replicas on node %s are promoted", n.Name), placement.Promote(tx, now, confirmed)
	}))
}
