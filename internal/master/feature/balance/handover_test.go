package balance

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader/leadertest"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// delayingLeader has a network that holds back its first request.
type delayingLeader struct {
	*leadertest.Leader
	delayed *wire.Yield
	yielded ashlar.Epoch // of the primary's last consent
}

func (l *delayingLeader) Call(_ context.Context, _ string, request, _ wire.Message) error {
	m := request.(*wire.Yield)
	if l.delayed == nil {
		l.delayed = m
		return ashlar.Timeout
	}
	if !m.Resume {
		l.yielded = m.Epoch
	}
	return nil
}

func (l *delayingLeader) view(t *testing.T) *placement.View {
	v, err := l.Placement()
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func newHandoverTest(t *testing.T) (*delayingLeader, *balancer, *placement.Group) {
	l := &delayingLeader{Leader: leadertest.New(t)}
	open := func(n ashlar.NodeID) (ashlar.SessionID, error) { return ashlar.SessionID(n), nil }
	for _, name := range []string{"a", "b", "c"} {
		l.MustChange(func(tx meta.Tx) error {
			id := wire.UUID{name[0]}
			_, err := placement.Register(tx, 1, open, &wire.Register{Name: name, Addr: name, UUID: id, Incarnation: 1, Disks: []wire.DiskInfo{{UUID: id}}})
			return err
		})
	}
	l.MustChange(func(tx meta.Tx) error {
		return placement.SetPool(tx, &wire.SetPool{Name: "test", Replicas: 3})
	})
	f := &balancer{l: l, term: l.Term()}
	const now = int64(time.Hour)
	usage := func(ashlar.DiskID) (placement.Usage, bool) {
		return placement.Usage{Total: 100 << 30, Free: 100 << 30, At: now}, true
	}
	for plan := f.planner.Plan(l.view(t), &placement.Facts{Now: now, Usage: usage}); !plan.Done(); {
		l.MustChange(func(tx meta.Tx) error { return plan.Apply(tx, now) })
	}
	groups := l.view(t).Groups
	return l, f, groups[len(groups)-1] // the default pool has only one replica
}

// I-6
func TestADelayedResumeCannotRevokeALaterConsent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, f, g := newHandoverTest(t)
		primary := g.Members[g.Primary()].Node

		f.resume(t.Context(), g.ID, g.Epoch)
		for round := 0; g.Members[g.Primary()].Node == primary; round++ {
			if round == 2 {
				t.Fatal("the primary never changes")
			}
			f.handOver(t.Context(), placement.Yield{Group: g.ID, Epoch: g.Epoch, Node: primary})
			g = l.view(t).Group(g.ID)
		}
		if l.yielded <= l.delayed.Epoch {
			t.Errorf("the handover relies on a consent in epoch %d, while %+v is in flight", l.yielded, *l.delayed)
		}
	})
}

func TestADelayedYieldCannotStopAPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, f, g := newHandoverTest(t)
		primary := g.Members[g.Primary()].Node
		f.handOver(t.Context(), placement.Yield{Group: g.ID, Epoch: g.Epoch, Node: primary})
		if g = l.view(t).Group(g.ID); g.Epoch == l.delayed.Epoch || g.Members[g.Primary()].Node != primary {
			t.Errorf("the group is %+v, while %+v is in flight", g.Group, *l.delayed)
		}
	})
}
