package master

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// chorePerGroup spaces the chores of a large cluster, which look at every group. It keeps them to a
	// small part of one CPU.
	chorePerGroup = 20 * time.Microsecond
	// upgradedFor is how long an answer that all masters are upgraded is relied on.
	upgradedFor = 5 * time.Second
)

// planning is the leader's state between ticks of placement.
type planning struct {
	planner  placement.Planner // only the background goroutine uses it
	asking   atomic.Bool
	upgraded atomic.Pointer[clock.Time] // when all masters last answered as 0.9.0 or later does
}

// chorePause returns the least time between two chores.
func (l *lead) chorePause() time.Duration {
	v, err := l.current()
	if err != nil {
		return 0
	}
	return (time.Duration(len(v.Groups)) * chorePerGroup).Truncate(watchEvery)
}

// placement runs a tick of placement and asks for the consents that it needs. The evaluator only
// checks and writes the resulting changes, a batch at a time.
func (l *lead) placement(y *yielding) {
	v, err := l.current()
	if err != nil {
		l.logged("cannot read the placement groups", err)
		return
	}
	facts, upgraded := l.factsOf(v), l.planning.upgraded.Load()
	facts.OldMasters = upgraded == nil || l.m.clk.Now().Sub(*upgraded) > upgradedFor
	plan := l.planning.planner.Plan(v, facts)
	for !plan.Done() {
		err := l.change(l.ctx, func(tx meta.Tx, now int64) (string, error) { return "placement", plan.Apply(tx, now) })
		if err != nil {
			l.logged("cannot change the placement groups", err)
			return
		}
		l.finishFences() // a long plan must not delay the failover of locks
	}
	if plan.Limited && l.planning.asking.CompareAndSwap(false, true) {
		l.spawn(func() { defer l.planning.asking.Store(false); l.checkUpgraded() })
	}
	for _, q := range plan.Yields {
		if y.begin(q.Group) {
			l.spawn(func() { defer y.end(q.Group); l.yield(q) })
		}
	}
}

// checkUpgraded finds out whether all masters can lead a cluster with many groups. Such masters know
// the request GetStatusPage, although only the leader serves it.
func (l *lead) checkUpgraded() {
	cons, err := l.m.node.Load().Status(l.ctx)
	if err != nil {
		return
	}
	asked := l.m.clk.Now()
	for _, upgraded := range askEach(l.ctx, cons.Members, func(ctx context.Context, m consensus.MemberStatus) bool {
		if m.ID == cons.ID {
			return true
		}
		err := l.m.cfg.RPC.Call(ctx, l.m.trans.addr(m.ID), &wire.GetStatusPage{}, &wire.StatusReply{})
		return ashlar.KindOf(err) == ashlar.NotLeader
	}) {
		if !upgraded {
			return
		}
	}
	l.planning.upgraded.Store(&asked)
	l.kickBackground()
}
