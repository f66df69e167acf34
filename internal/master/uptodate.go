package master

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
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

// promotions is the leader's state for replacing in-sync replicas that do not serve.
type promotions struct {
	checks leader.Workers[ashlar.NodeID]
	// An unclean disk may have lost writes. A disk with a rebuilt catalog cannot detect such a loss.
	unclean, rebuilt delayedDisks
}

// delayedDisks are disks that register after the others, by their chunkservers' own reports.
type delayedDisks struct {
	mu    sync.Mutex
	disks map[wire.UUID]delayedDisk
}

type delayedDisk struct {
	since clock.Time
	// before is the incarnation of its node at that time. It tells a repeated attempt to
	// register from a later restart.
	before ashlar.Incarnation
}

// reportChange serves wire.ReportChange.
func (l *leaderCore) reportChange(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ReportChange)
	node, err := l.Chunkserver(q.Session)
	if err != nil {
		return nil, err
	}
	return &wire.Empty{}, l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		return fmt.Sprintf("pg %d is changed in epoch %d", q.Group, q.Epoch), placement.Changed(tx, node, q.Group, q.Epoch)
	})
}

// trackChanges serves wire.TrackChanges.
func (l *leaderCore) trackChanges(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.TrackChanges)
	if q.Incarnation == 0 {
		return &wire.Empty{}, nil
	}
	err := l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		return "a chunkserver reports changes", placement.Track(tx, q.Node, q.Incarnation)
	})
	if err == nil {
		err = l.awaitCleanReplicas(ctx, &l.promotions.unclean, q.Node, q.Unclean)
	}
	return &wire.Empty{}, err
}

// trackRebuilds serves wire.TrackRebuilds.
func (l *leaderCore) trackRebuilds(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.TrackRebuilds)
	return &wire.Empty{}, l.awaitCleanReplicas(ctx, &l.promotions.rebuilt, q.Node, q.Disks)
}

// awaitCleanReplicas adds a node's disks to a list, and delays the node for a bounded time.
// Unlisted replicas then become the source of the resynchronization.
func (l *leaderCore) awaitCleanReplicas(ctx context.Context, list *delayedDisks, node wire.UUID, disks []wire.UUID) error {
	if len(disks) == 0 {
		return nil
	}
	v, err := l.Placement()
	if err != nil {
		return err
	}
	var before ashlar.Incarnation
	for _, n := range v.Nodes {
		if n.UUID == node {
			before = n.Incarnation
		}
	}
	wait := l.m.cfg.Dead + cleanWait
	deadline := list.add(disks, before, l.m.clk.Now()).Add(wait)
	for now := l.m.clk.Now(); now.Before(deadline); now = l.m.clk.Now() {
		moved := l.PlacementChanged()
		if v, err = l.Placement(); err != nil {
			return err
		}
		// An old report says nothing: that disk was caught up long ago.
		unclean := func(d wire.UUID) bool { return list.hasSince(d, now.Add(-2*wait)) }
		if !slices.ContainsFunc(disks, func(d wire.UUID) bool { return v.AwaitsCleanReplica(d, l.isHeard, unclean) }) {
			break
		}
		if err := l.Wait(ctx, moved, restartLook); err != nil {
			return err
		}
	}
	return nil
}

// add records the disks of a node, and returns when the node first reported them.
func (d *delayedDisks) add(disks []wire.UUID, before ashlar.Incarnation, now clock.Time) clock.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	if old, ok := d.disks[disks[0]]; ok && old.before == before {
		now = old.since
	}
	if d.disks == nil {
		d.disks = map[wire.UUID]delayedDisk{}
	}
	for _, id := range disks {
		d.disks[id] = delayedDisk{now, before}
	}
	return now
}

// hasSince reports whether a disk was reported at or after t.
func (d *delayedDisks) hasSince(id wire.UUID, t clock.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	disk, ok := d.disks[id]
	return ok && !disk.since.Before(t)
}

// isHeard tells whether a chunkserver is connected to this leader.
func (l *leaderCore) isHeard(id ashlar.NodeID) bool {
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	s := l.servers[id]
	return s != nil && s.heard()
}

// startPromotions starts to replace unavailable in-sync replicas with replicas that have missed no write.
func (l *leaderCore) startPromotions(context.Context) error {
	v, err := l.Placement()
	if err != nil {
		return err
	}
	candidates := v.Candidates()
	for _, id := range slices.Sorted(maps.Keys(candidates)) { // in a fixed order, for the simulation
		err = cmp.Or(err, l.promotions.checks.Start(l, id, func() error { return l.promote(v.Nodes[id], candidates[id]) }))
	}
	return err
}

// promote promotes those candidates of one node that the node confirms.
func (l *leaderCore) promote(n *placement.Node, candidates []wire.CheckReplica) error {
	var confirmed []wire.CheckReplica
	for _, q := range candidates {
		err := leader.CallNode(l.ctx, l, n.Addr, &q, &wire.Empty{})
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
		return nil
	}
	l.m.log.Warn("promoting replicas that missed no write, because no in-sync replica is reachable", "peer", n.Name, "groups", len(confirmed))
	return l.Change(l.ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
		return fmt.Sprintf("up-to-date replicas on node %s are promoted", n.Name), placement.Promote(tx, env.Now, confirmed)
	})
}
