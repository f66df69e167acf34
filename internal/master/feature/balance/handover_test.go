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

// I-6
func TestADelayedResumeCannotRevokeALaterConsent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &delayingLeader{Leader: leadertest.New(t)}
		view := func() *placement.View {
			v, err := l.Placement()
			if err != nil {
				t.Fatal(err)
			}
			return v
		}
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
		for plan := f.planner.Plan(view(), &placement.Facts{Now: now, Usage: usage}); !plan.Done(); {
			l.MustChange(func(tx meta.Tx) error { return plan.Apply(tx, now) })
		}
		groups := view().Groups
		g := groups[len(groups)-1] // the default pool has only one replica
		primary := g.Members[g.Primary()].Node

		f.resume(t.Context(), g.ID, g.Epoch)
		for round := 0; g.Members[g.Primary()].Node == primary; round++ {
			if round == 2 {
				t.Fatal("the primary never changes")
			}
			f.handOver(t.Context(), placement.Yield{Group: g.ID, Epoch: g.Epoch, Node: primary})
			g = view().Group(g.ID)
		}
		if l.yielded <= l.delayed.Epoch {
			t.Errorf("the handover relies on a consent in epoch %d, while %+v is in flight", l.yielded, *l.delayed)
		}
	})
}
