package chunkserver

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-4, I-5
func TestAPrimaryThatStopsDuringATakeoverLeavesTheWriteUnfinished(t *testing.T) {
	for _, next := range []string{"retry", "rejoin"} {
		runInBubble(t, next, func(t *testing.T) {
			var refuse, refused atomic.Bool
			c := newTestbedWith(t, 3, func(n *node) {
				n.intercept = func(m wire.Message) error {
					if _, ok := m.(*wire.Copy); ok && refuse.Load() {
						refused.Store(true)
						return ashlar.NotReady
					}
					return nil
				}
			})
			c.makeGroup(1, 0, 1, 2)
			old, data := pattern(4096, 1), pattern(4096, 2)
			c.mustWrite(1, 5, 0, 0, old)
			c.awaitCommits()

			// The overwrite reaches only the next primary, which cannot pass it on.
			g, seq := c.groupNow(1), c.nextSeq()
			c.toMember(0, 1, &wire.Replicate{Disk: g.Members[1].Disk, Op: 2, Committed: 1, Write: *c.makeWrite(&g, 5, 0, 0, data, seq)})
			refuse.Store(true)
			c.leave(0)
			c.eventually("the takeover sends the range", refused.Load)

			// A stop cancels the jobs before it closes the replicas.
			r := c.nodes[1].cs.incarnation.Load().primary(1)
			r.mu.Lock()
			for _, j := range r.jobs {
				j.cancel()
			}
			r.mu.Unlock()
			synctest.Wait()
			c.leave(1)
			refuse.Store(false)
			c.rejoin(1, 2)
			if next == "rejoin" {
				c.wantStored(5, old, 1, 2)
				return
			}
			c.lead(1)
			err := c.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, _ bool) error {
				w := c.makeWrite(g, 5, 0, 0, data, seq)
				w.Flags |= wire.WriteRetry
				return c.client.Call(ctx, addr, w, nil)
			})
			if err != nil {
				t.Fatal(err)
			}
			c.wantStored(5, data, 1, 2)
		})
	}
}

// I-5
func TestAWriteThatAFailedTakeoverHasUndoneIsAppliedAgain(t *testing.T) {
	for name, chunk := range map[string]uint32{"overwrite": 0, "new chunk": 1} {
		runInBubble(t, name, func(t *testing.T) {
			var refuse, refused atomic.Bool
			c := newTestbedWith(t, 3, func(n *node) {
				n.intercept = func(m wire.Message) error {
					if isMessage[*wire.Catchup](m) && refuse.Load() {
						refused.Store(true)
						return ashlar.NotReady
					}
					return nil
				}
			})
			c.makeGroupWithData(0, 1, 2)
			c.awaitCommits()

			// The write reaches only the last replica. The next primary undoes it there, and cannot send its results.
			g, seq, data := c.groupNow(1), c.nextSeq(), pattern(4096, 2)
			c.toMember(0, 2, &wire.Replicate{Disk: g.Members[2].Disk, Op: 2, Committed: 1, Write: *c.makeWrite(&g, 5, chunk, 0, data, seq)})
			refuse.Store(true)
			c.leave(0)
			c.eventually("the takeover sends its results", refused.Load)
			c.leave(1)
			err := c.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, _ bool) error {
				retry := c.makeWrite(g, 5, chunk, 0, data, seq)
				retry.Flags |= wire.WriteRetry
				return c.client.Call(ctx, addr, retry, nil)
			})
			if err != nil {
				t.Fatal(err)
			}
			c.mustRead(1, 5, chunk, 0, data)
		})
	}
}

// I-4. The masters would otherwise promote the replica that has left, and that lacks the write.
func TestATakeoverReportsItsChangeAlthoughItsEpochEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroupWithData(0, 1)
		c.awaitCommits()

		g, data := c.groupNow(1), pattern(4096, 2)
		c.toMember(0, 1, &wire.Replicate{Disk: g.Members[1].Disk, Op: 2, Committed: 1, Write: *c.makeWrite(&g, 5, 0, 0, data, c.nextSeq())})
		c.leader.locked(func() { c.leader.refuse = true })
		c.leave(0)
		c.eventually("the takeover tries to report its change", func() bool { return c.changesReported() > 0 })
		synctest.Wait()
		c.leader.locked(func() {
			c.leader.refuse, c.leader.changes = false, nil
			c.leader.groups[1].Epoch++
			c.leader.bump()
		})
		c.mustRead(1, 5, 0, 0, data)

		epoch := c.groupNow(1).Epoch
		c.leader.locked(func() {
			if !slices.ContainsFunc(c.leader.changes, func(m wire.ReportChange) bool { return m.Epoch == epoch }) {
				t.Error("the write is readable, but the masters have not logged the change")
			}
		})
	})
}
