package tier

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// tick is how often a worker looks for work.
	tick = 500 * time.Millisecond
	// An idle worker spends at most one part in idleShare on listing its groups, but lists them after idleMax.
	idleShare = 50
	idleMax   = 10 * time.Minute
	// On a disk that is short of space, a group is listed early when it has grown by one part in growthShare.
	growthShare = 100
)

// Worker does the tier's work for the groups that one disk leads.
type Worker struct {
	cfg      Config
	Throttle Throttle

	// Only Run uses the following fields.
	groups      map[ashlar.PGID]*groupState
	flushes     map[uint32]flush // by pool
	disabled    bool             // it has cleared the disk's feature flag
	nextDisable clock.Time       // of the next attempt to do so

	mu      sync.Mutex
	reports map[ashlar.PGID]wire.GroupTier
}

// flush is the time at which a worker has learned of a revision. Later writes are not part of that flush.
type flush struct {
	revision uint64
	at       time.Time
}

// groupState is what a worker remembers about a group, for one epoch.
type groupState struct {
	epoch    ashlar.Epoch
	revision uint64 // of the policy at the last pass
	hasTier  bool   // the map has a policy for its pool
	report   wire.GroupTier
	next     clock.Time    // of the next pass, unless there is a cause
	cursor   wire.ChunkKey // where the next pass begins its work, so that failing chunks block no others
	// localBytes is the size of the group's data on the disk before the last pass.
	localBytes uint64
	audit      auditState
	sizes      stripeSizes // each survey drops those that the policy does not need

	failingSince clock.Time // 0 if the last pass has not failed
	logged       bool       // that failure

	listingCost, auditCost cost
}

// mayFreeSpace reports whether a pass could find chunks to encode, now that the disk has localBytes of the group.
func (s *groupState) mayFreeSpace(localBytes uint64) bool {
	return s.report.EncodableBytes > 0 || localBytes > s.localBytes+s.localBytes/growthShare
}

// cost is the duration of a repeated task.
type cost struct{ last time.Duration }

// add returns the shorter of the last two durations. A single stall therefore causes no long pause.
func (c *cost) add(took time.Duration) time.Duration {
	shorter := min(c.last, took)
	c.last = took
	return shorter
}

// NewWorker returns a Worker that does nothing until Run is called.
func NewWorker(c Config) *Worker {
	c.Retention, c.AuditEvery = cmp.Or(c.Retention, 24*time.Hour), cmp.Or(c.AuditEvery, 24*time.Hour)
	w := &Worker{cfg: c, groups: map[ashlar.PGID]*groupState{}, flushes: map[uint32]flush{}}
	w.Throttle.init(c.Clock)
	return w
}

// Reports describes the groups that have a tier.
func (w *Worker) Reports() []wire.GroupTier {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.SortedFunc(maps.Values(w.reports), func(a, b wire.GroupTier) int { return cmp.Compare(a.Group, b.Group) })
}

// Run works until ctx ends or the disk fails.
func (w *Worker) Run(ctx context.Context) {
	defer func() {
		clear(w.groups)
		w.publish()
	}()
	for ctx.Err() == nil && w.cfg.Store.Failed() == nil {
		if !w.round(ctx) {
			clock.Sleep(ctx, w.cfg.Clock, tick)
		}
	}
}

// round makes a pass over each group that is due, and reports whether any work has succeeded.
func (w *Worker) round(ctx context.Context) (worked bool) {
	m := w.cfg.Shards.Map()
	if m == nil || len(m.Policies) == 0 && len(w.groups) == 0 && !m.StripesEnabled {
		return false
	}
	groups, led := w.cfg.Groups(), map[ashlar.PGID]bool{}
	for _, g := range groups {
		p, ok := policyOf(w.cfg.Shards.Map(), g.Config().Pool)
		if led[g.Config().ID] = ok; !ok || ctx.Err() != nil {
			continue
		}
		s := w.stateOf(g.Config())
		s.hasTier = p.Mode != wire.TierRecall || p.Revision != 0
		totals, _ := w.cfg.Store.Totals(g.Config().ID)
		now := w.cfg.Clock.Now()
		urgent := w.Throttle.isShort() && s.mayFreeSpace(totals.LocalBytes) || s.audit.mustReclaim(m, p.Pool, now)
		if s.revision == p.Revision && now.Before(s.next) && !urgent {
			continue
		}
		s.revision, s.localBytes = p.Revision, totals.LocalBytes
		pass := &pass{w: w, g: g, state: s, policy: w.policyFor(p, g.Config(), s)}
		passWorked := pass.run()
		pause := min(idleShare*time.Duration(len(groups))*s.listingCost.add(pass.listing), idleMax, w.cfg.AuditEvery)
		if passWorked {
			pause = 0
		}
		if s.next = w.cfg.Clock.Now().Add(pause); passWorked {
			worked = true
			w.publish()
		}
	}
	maps.DeleteFunc(w.groups, func(id ashlar.PGID, _ *groupState) bool { return !led[id] })
	w.publish()
	w.updateFeature()
	return worked
}

func (w *Worker) stateOf(cfg *ashlar.Group) *groupState {
	s := w.groups[cfg.ID]
	if s == nil {
		s = new(groupState)
		w.groups[cfg.ID] = s
	}
	if s.epoch != cfg.Epoch { // a replica may have returned with other references
		s.epoch, s.next, s.audit = cfg.Epoch, 0, auditState{}
	}
	return s
}

func (w *Worker) policyFor(p wire.TierPolicy, cfg *ashlar.Group, s *groupState) policy {
	now := time.Unix(0, w.cfg.Clock.Wall())
	after := time.Duration(p.AfterMs) * time.Millisecond
	if w.Throttle.isShort() {
		after = min(after, minimumIdle)
	}
	out := policy{TierPolicy: p, sizes: s.sizes, replicas: len(cfg.Members), idleSince: now.Add(-after - time.Second)} // the catalog rounds down to seconds
	out.minBytes = cmp.Or(w.cfg.MinBytes, uint64(p.Code.Data)*ashlar.RegionSize)
	if !p.Flush {
		return out
	}
	if w.flushes[p.Pool].revision != p.Revision {
		w.flushes[p.Pool] = flush{p.Revision, now}
	}
	if at := w.flushes[p.Pool].at; at.After(out.idleSince) {
		out.idleSince = at
	}
	return out
}

// publish passes the groups' states to Reports and to the throttle.
func (w *Worker) publish() {
	reports := make(map[ashlar.PGID]wire.GroupTier, len(w.groups))
	var backlog, encodable bool
	for id, s := range w.groups {
		if s.report.Group == 0 || !s.hasTier {
			continue
		}
		running := s.report.Pause == wire.TierRunning
		reports[id], backlog, encodable = s.report, backlog || running && s.report.BacklogBytes > 0, encodable || running && s.report.EncodableBytes > 0
	}
	w.Throttle.setWork(backlog, encodable)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reports = reports
}

// updateFeature lets older releases open the disk again when the cluster's last tier is gone.
func (w *Worker) updateFeature() {
	m, store, began := w.cfg.Shards.Map(), w.cfg.Store, w.cfg.Clock.Now()
	switch unused := m.Settled && len(m.Policies) == 0 && len(m.Sets) == 0; {
	case unused && chunkstore.StripesEnabled(store) && !began.Before(w.nextDisable):
		w.disabled = true
		_ = chunkstore.DisableStripes(store) // a later round tries again
		w.nextDisable = began.Add(idleShare * w.cfg.Clock.Now().Sub(began))
	case w.disabled && len(m.Policies) > 0: // the first reference may have come meanwhile
		w.disabled = chunkstore.EnableStripes(store) != nil
	}
}
