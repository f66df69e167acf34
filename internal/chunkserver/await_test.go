package chunkserver

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A group has left a node: it was drained, or its disk failed. A client that has not used the
// group since is told so, and does not wait for it there.
func TestWhoAsksWhereAGroupWasIsSentOn(t *testing.T) {
	for name, leave := range map[string]func(c *testbed){
		"drained": func(c *testbed) {
			c.change(1, func(g *ashlar.Group) { g.Members = g.Members[1:] })
		},
		"disk failed": func(c *testbed) { c.nodes[0].cs.disks[0].store.GiveUp(errors.New("it fails")) },
	} {
		runInBubble(t, name, func(t *testing.T) {
			c := newTestbed(t, 2)
			c.makeGroup(1, 0, 1)
			c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
			old, was := c.groupNow(1), c.nodes[0].cs.incarnation.Load()
			leave(c)
			c.eventually("left", func() bool { return was.primary(1) == nil })
			read := &wire.Read{Address: c.address(&old, 5, 0), Len: 4096}
			wantKind(t, c.client.Call(t.Context(), old.Members[0].Addr, read, &wire.ReadReply{}), ashlar.WrongEpoch)
			c.mustRead(1, 5, 0, 0, pattern(4096, 1))
			c.nodes[0].kill() // a disk that failed is not closed in order
			c.nodes[0].start()
		})
	}
}

// A node that has lost its session registers again, and one that is stopped ends, without
// waiting for requests that wait for a group.
func TestWhoWaitsForAGroupHoldsUpNoNewLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		c.makeGroup(1, 0)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
		l, next := c.nodes[0].cs.incarnation.Load(), c.groupNow(1).Epoch+1
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		answer := make(chan error, 1)
		if !l.spawn(func() {
			_, err := l.await(ctx, 1, next, nil)
			answer <- err
		}) {
			t.Fatal("the life is over")
		}
		l.cancel(errLost)
		wantKind(t, <-answer, ashlar.NotReady)
		if ctx.Err() != nil {
			t.Error("it waited for as long as it could")
		}
	})
}

// Nor does it wait for a merge that may go on only after a while.
func TestASlowMergeHoldsUpNoNewLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		c.makeGroup(1, 0)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
		c.freeze(5, 6)
		c.mustWrite(1, 6, 0, 4096, pattern(4096, 2))
		l := c.nodes[0].cs.incarnation.Load()
		c.leader.mu.Lock()
		c.leader.rules = []wire.PoolRule{{RepairBytes: 1}}
		c.leader.bump()
		c.leader.mu.Unlock()
		c.eventually("held back", func() bool { return (*l.rules.Load())[0].RepairBytes == 1 })
		answer := make(chan error, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		go func() {
			g := c.groupNow(1)
			m := &wire.Merge{Group: 1, Epoch: g.Epoch, Layer: 5, Into: 6, Term: 1}
			answer <- c.asMaster(ctx, g.Members[0].Addr, m, &wire.MergeReply{})
		}()
		c.eventually("the merge waits for the repair bandwidth", func() bool {
			wait, _ := l.s.budget.take(l.primary(1).pool(), 0)
			return wait > 0
		})
		l.cancel(errLost)
		wantKind(t, <-answer, ashlar.NotReady)
	})
}
