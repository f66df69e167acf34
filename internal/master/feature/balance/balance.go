// Package balance administers pools and nodes. It runs the planner that repairs, drains and rebalances
// placement groups.
package balance

import (
	"context"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// A round examines every group. These constants space the rounds of a large cluster, so that they
	// use a small part of one CPU. A cluster with fewer than 5000 groups gets no pause.
	pausePerGroup = 20 * time.Microsecond
	pauseUnit     = 100 * time.Millisecond
)

type balancer struct {
	l         leader.Leader
	term      *leader.Term
	handovers handovers

	// Only the task uses these fields.
	planner   placement.Planner
	resumed   bool
	nextRound clock.Time
}

// New returns the feature for one term.
func New(l leader.Leader) leader.Feature {
	f := &balancer{l: l, term: l.Term(), handovers: handovers{active: map[ashlar.PGID]bool{}}}
	return leader.Feature{
		Operations: f.operations(),
		Tasks:      []leader.Task{{Name: "repair and rebalance placement groups", Wake: f.term.Wakeups.Placement.Subscribe(), Step: leader.Pass(f.round)}},
		Status:     collect,
	}
}

// round plans and commits the next changes of the groups.
func (f *balancer) round(ctx context.Context) error {
	if pause := f.nextRound.Sub(f.term.Clock.Now()); pause > 0 && !clock.Sleep(ctx, f.term.Clock, pause) {
		return ctx.Err()
	}
	f.term.Wakeups.Planning.Notify()
	defer f.term.Wakeups.Planned.Notify()
	v, err := f.l.Placement()
	if err != nil {
		return err
	}
	now := f.term.Clock.Now()
	f.nextRound = now.Add((time.Duration(len(v.Groups)) * pausePerGroup).Truncate(pauseUnit))
	if !f.resumed {
		f.resumed = true
		f.resumeAll(ctx, v)
	}

	// Planning is slow, so it runs outside of a transaction. Each batch checks its changes again.
	facts := f.l.Facts(v)
	for _, p := range v.Pools {
		if r, _ := v.NextRaise(facts, p); r != nil {
			return f.raise(ctx, r) // the plan must be made for the new settings
		}
	}
	plan := f.planner.Plan(v, facts)
	for !plan.Done() {
		err := f.l.Change(ctx, func(tx meta.Tx, env *meta.Env) (string, error) { return "placement", plan.Apply(tx, env.Now) })
		if err != nil {
			return err
		}
	}

	// A handover waits for other nodes, so it must not delay the next round.
	for _, q := range plan.Yields {
		if f.handovers.begin(q.Group) {
			f.l.Go(func() { defer f.handovers.end(q.Group); f.handOver(ctx, q) })
		}
	}
	return nil
}

// raise commits an automatic change of a pool, and starts another round.
func (f *balancer) raise(ctx context.Context, r *placement.Raise) error {
	defer f.term.Wakeups.Placement.Notify()
	return f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		if applied, err := r.Apply(tx); !applied {
			return "", err
		}
		what := fmt.Sprintf("changed automatically: replicas %d, write-min %d", r.To.Replicas, r.To.WriteMin)
		return "raise pool " + r.Pool.Name, f.term.Events(tx, nil).Add(wire.Event{Kind: wire.EventPool, Subject: r.Pool.Name, What: what})
	})
}
