// Package tier administers the cold tiers of pools. It collects the chunkservers' reports, commits the plans of
// package tiering, and publishes the map of the shard sets.
package tier

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/dataloss"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/tiering"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A round examines every set. These constants space the rounds of a large cluster, so that they use a small
// part of one CPU. A cluster with fewer than 400 sets gets no pause.
const (
	pausePerSet = 250 * time.Microsecond
	pauseUnit   = 100 * time.Millisecond
)

// Manager is the feature for one term.
type Manager struct {
	l    leader.Leader
	term *leader.Term

	// Published values never change.
	tierMap atomic.Pointer[wire.TierMap] // nil before the first round
	totals  atomic.Pointer[tiering.Totals]
	search  atomic.Pointer[coldSearch] // of the listing in progress
	// lossRecorded is tiering.Cluster.LossRecorded as of the last round.
	lossRecorded atomic.Bool

	mu           sync.Mutex // a leaf
	reports      tiering.Reports
	rebuildSizes map[uint32]uint64               // see tiering.Cluster; the map never changes
	sent         map[ashlar.NodeID]*wire.TierMap // the last map that each node was sent

	// Only the task uses these fields.
	planner   tiering.Planner
	nextRound clock.Time
}

// New returns the Manager of a term.
func New(l leader.Leader) *Manager {
	f := &Manager{l: l, term: l.Term(), sent: map[ashlar.NodeID]*wire.TierMap{}}
	f.planner = tiering.Planner{Epoch: tiering.FirstEpoch(f.term.Number), NewID: rand.Uint64}
	f.totals.Store(new(tiering.Totals))
	return f
}

// Feature declares the operations and the task.
func (f *Manager) Feature() leader.Feature {
	return leader.Feature{
		Operations: append(f.settings(),
			leader.Operation{Request: &wire.ReportTier{}, Serve: f.reportTier, NodesOnly: true},
			leader.Operation{Request: &wire.ListUnavailable{}, Serve: f.listUnavailable},
		),
		Tasks: []leader.Task{{Name: "maintain the shard sets", Wake: f.term.Wakeups.Placement.Subscribe(), Step: leader.Pass(f.round)}},
	}
}

// Totals returns the sums of the reports, as of the last round.
func (f *Manager) Totals() *tiering.Totals { return f.totals.Load() }

// Cluster joins a view with the latest reports.
func (f *Manager) Cluster(v *placement.View, facts *placement.Facts) *tiering.Cluster {
	f.mu.Lock()
	reports, sizes := f.reports.Clone(), f.rebuildSizes
	f.mu.Unlock()
	c := tiering.NewCluster(v, facts, reports)
	c.LossRecorded, c.RebuildSizes = f.lossRecorded.Load(), sizes
	return c
}

// SetsNeeding is tiering.Cluster.SetsNeeding.
func (f *Manager) SetsNeeding(v *placement.View, id ashlar.DiskID) int {
	return f.Cluster(v, f.l.Facts(v)).SetsNeeding(id)
}

// current returns the committed state with the latest reports. A cluster without tiers needs no facts.
func (f *Manager) current() (*tiering.Cluster, *placement.View, error) {
	v, err := f.l.Placement()
	if err != nil {
		return nil, nil, err
	}
	if len(v.Tiers)+len(v.Sets) == 0 {
		return f.Cluster(v, &placement.Facts{Now: f.l.OperationTime()}), v, nil
	}
	return f.Cluster(v, f.l.Facts(v)), v, nil
}

// round commits the changes that are due, and publishes the result.
func (f *Manager) round(ctx context.Context) error {
	if pause := f.nextRound.Sub(f.term.Clock.Now()); pause > 0 && !clock.Sleep(ctx, f.term.Clock, pause) {
		return ctx.Err()
	}
	c, v, err := f.current()
	if err != nil {
		return err
	}
	f.nextRound = f.term.Clock.Now().Add((time.Duration(len(v.Sets)) * pausePerSet).Truncate(pauseUnit))
	if plan := f.planner.Plan(c); !plan.Done() {
		if err := f.commit(ctx, plan); err != nil {
			return err
		}
		if c, v, err = f.current(); err != nil {
			return err
		}
	}
	var forgotten []ashlar.PGID
	var scrub placement.ScrubSettings
	if len(v.Sets) > 0 {
		if scrub, err = leader.Query(f.l, placement.LoadScrubSettings); err != nil {
			return err
		}
		if forgotten, err = leader.Query(f.l, dataloss.ForgottenGroups); err != nil {
			return err
		}
		loss, err := leader.Query(f.l, func(tx meta.Tx) (*dataloss.Record, error) { return dataloss.Next(tx, 0) })
		if err != nil {
			return err
		}
		f.lossRecorded.Store(loss.ID != 0)
	}
	f.totals.Store(c.Totals())
	sizes := c.NextRebuildSizes()
	f.mu.Lock()
	f.rebuildSizes = sizes
	f.mu.Unlock()
	if m, last := c.Map(forgotten, scrub), f.tierMap.Load(); last == nil || last.Digest != m.Digest {
		f.tierMap.Store(m)
	}
	return nil
}

func (f *Manager) commit(ctx context.Context, plan *tiering.Plan) error {
	return leader.ChangeUntilDone(ctx, f.l, func(tx meta.Tx, _ *meta.Env) (bool, string, error) {
		events, err := plan.Apply(tx)
		if err == nil && len(events) > 0 {
			err = f.term.Events(tx, nil).Add(events...)
		}
		return !plan.Done(), "shard sets", err
	})
}

// reportTier serves wire.ReportTier. It only stores the report, and the next round acts on it.
func (f *Manager) reportTier(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ReportTier)
	node, err := f.l.Chunkserver(q.Session)
	if err != nil {
		return nil, err
	}
	v, err := f.l.Placement()
	if err != nil {
		return nil, err
	}
	current := f.tierMap.Load()
	report := tiering.NewReport(v, node, q, f.exchange(node, q.Digest, current), f.l.OperationTime())
	f.mu.Lock()
	f.reports.Add(report)
	f.mu.Unlock()
	switch {
	case current == nil, current.Settled && report.Offers():
		return nil, ashlar.E("report shards", ashlar.NotReady, "", errors.New("the leader has not updated the shard sets yet"))
	case current.Digest == q.Digest:
		current = &wire.TierMap{Digest: q.Digest}
	}
	return current, f.l.Confirm(ctx) // a released disk takes the reply as its permission to delete
}

// exchange notes that a node gets the current map. It returns the map that the node has, or nil if that is unknown.
func (f *Manager) exchange(node ashlar.NodeID, digest uint64, current *wire.TierMap) *wire.TierMap {
	f.mu.Lock()
	defer f.mu.Unlock()
	last := f.sent[node]
	f.sent[node] = current
	for _, m := range []*wire.TierMap{current, last} {
		if m != nil && m.Digest == digest {
			return m
		}
	}
	return nil
}
