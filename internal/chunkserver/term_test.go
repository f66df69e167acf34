package chunkserver

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A leader is paused with requests on their way; another is elected and does
// the same, or undoes it; the first wakes. The epoch is the same all the while.
// I-6, I-10
func TestWhatADeposedLeaderStillAsksForIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		c.mustWrite(1, 5, 0, 0, pattern(64<<10, 1))
		g := c.groupNow(1)
		ask := func(m wire.Message) error {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			return c.nodes[1].cli.Call(ctx, c.nodes[0].addr, m, nil)
		}
		// The new leader lets whoever yielded to the old one go on.
		if err := ask(&wire.Yield{Group: 1, Epoch: g.Epoch, Resume: true, Term: 7}); err != nil {
			t.Fatal(err)
		}
		wantKind(t, ask(&wire.Yield{Group: 1, Epoch: g.Epoch, Term: 6}), ashlar.Stale)
		wantKind(t, ask(&wire.Cut{Group: 1, Epoch: g.Epoch, Layer: 5, Gen: 2, Truncate: true, Term: 6}), ashlar.Stale)
		wantKind(t, ask(&wire.DeleteLayers{Group: 1, Epoch: g.Epoch, Layers: []ashlar.LayerID{5}, Term: 6}), ashlar.Stale)
		c.mustWrite(1, 5, 0, 4096, pattern(4096, 2))
		c.mustRead(1, 5, 0, 0, append(pattern(64<<10, 1)[:4096:4096], pattern(4096, 2)...))
	})
}

// The disks would not record that the log archive may lack the deletion.
func TestADeletionIsRefusedIfANewLeaderSuppliesItsPosition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 1, 0)
		n, h := c.nodes[0], &c.leader.history
		h.index.Store(10)
		c.eventually("the position is recorded", func() bool { have, _ := n.cs.positions(); return have.Disks[0].Position.Index == 10 })
		h.elections.Add(1)
		m := &wire.DeleteLayers{Group: 1, Epoch: c.groupNow(1).Epoch, Layers: []ashlar.LayerID{5}, Term: 1}
		wantKind(t, n.cli.Call(t.Context(), n.addr, m, nil), ashlar.Stale)
		c.mustRead(1, 5, 0, 0, want)
	})
}

// I-6
func TestAWaitingResumeDoesNotRevokeAConsentToTheNextLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 1, 0)
		n, e := c.nodes[0], c.groupNow(1).Epoch
		r, done := n.cs.incarnation.Load().primary(1), make(chan error)
		r.mu.Lock()
		go func() {
			done <- n.cli.Call(t.Context(), n.addr, &wire.Yield{Group: 1, Epoch: e, Resume: true, Term: 6}, nil)
		}()
		for n.cs.term.Load() != 6 { // synctest.Wait would wait for the mutex
			runtime.Gosched()
		}
		n.cs.observeTerm(7)
		err := r.sm.Yield(e)
		r.mu.Unlock()
		if resumed := <-done; err != nil || resumed != nil {
			t.Fatal(err, resumed)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		wantKind(t, r.sm.Ready(e), ashlar.NotReady)
	})
}

// The masters recognize a delayed registration by this order (I-6).
func TestTheIncarnationsOfAProcessRiseInSmallSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		current := &c.nodes[0].cs.incarnation
		first := current.Load()
		first.cancel(errLost)
		c.eventually("registered again", func() bool { l := current.Load(); return l != nil && l != first })
		if step := current.Load().inc - first.inc; step == 0 || step > 1<<28 {
			t.Errorf("the incarnation rose by %d", step)
		}
	})
}

func TestAWaitingYieldDoesNotStopAPrimaryUnderTheNextLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 1, 0)
		n, e := c.nodes[0], c.groupNow(1).Epoch
		r, done := n.cs.incarnation.Load().primary(1), make(chan error)
		r.mu.Lock()
		go func() { done <- n.cli.Call(t.Context(), n.addr, &wire.Yield{Group: 1, Epoch: e, Term: 6}, nil) }()
		for n.cs.term.Load() != 6 { // synctest.Wait would wait for the mutex
			runtime.Gosched()
		}
		n.cs.observeTerm(7)
		r.mu.Unlock()
		wantKind(t, <-done, ashlar.Stale)
		c.mustRead(1, 5, 0, 0, want)
	})
}
