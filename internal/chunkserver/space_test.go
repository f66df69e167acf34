package chunkserver

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// fill leaves a node's disk no room at all.
func (n *node) fill(t *testing.T) {
	t.Helper()
	u, err := n.fs.Usage("disk")
	if err != nil {
		t.Fatal(err)
	}
	n.fs.SetCapacity(u.Total - u.Free)
}

// order writes what is ordered whatever room there is.
func (c *testbed) order(id ashlar.PGID, chunk uint32, data []byte) error {
	seq := c.nextSeq()
	return c.hard(id, func(ctx context.Context, g *ashlar.Group, addr string, again bool) error {
		w := c.makeWrite(g, 5, chunk, 0, data, seq)
		w.Flags = wire.WriteAllowed
		if again {
			w.Flags |= wire.WriteRetry
		}
		return c.client.Call(ctx, addr, w, nil)
	})
}

// A primary's disk is so full that a write which was ordered already can not be
// made there. The primary asks to be replaced, again if nobody hears it, and
// the other member goes on with the write.
func TestAPrimaryWithoutAnyRoomIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		c.mustWrite(1, 5, 0, 0, pattern(64<<10, 1))
		c.nodes[0].fill(t)
		c.leader.mu.Lock()
		c.leader.ignore = true
		c.leader.mu.Unlock()
		data := pattern(64<<10, 2)
		done := make(chan error, 1)
		go func() { done <- c.order(1, 1, data) }()
		reports := func(n int) func() bool {
			return func() bool {
				c.leader.mu.Lock()
				defer c.leader.mu.Unlock()
				return len(c.leader.reports) >= n
			}
		}
		c.eventually("reported", reports(1))
		c.leader.mu.Lock()
		c.leader.ignore = false
		c.leader.mu.Unlock()
		c.eventually("reported again", reports(2))
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		c.mustRead(1, 5, 1, 0, data)
		g := c.groupNow(1)
		if p := g.Primary(); p < 0 || g.Members[p].Addr != c.nodes[1].addr || g.Count(ashlar.InSync) != 1 {
			t.Errorf("%+v", g)
		}
		c.nodes[0].fs.SetCapacity(0) // or it does not stop in order
	})
}

// The last in-sync disk is as full. What was ordered waits for room; what comes
// later and needs room is refused at once, and what needs none is done.
func TestOnTheLastFullDiskAnOrderedWriteWaitsForRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		c.makeGroup(1, 0)
		c.mustWrite(1, 5, 0, 0, pattern(64<<10, 1))
		n := c.nodes[0]
		n.fill(t)
		data := pattern(64<<10, 2)
		done := make(chan error, 1)
		go func() { done <- c.order(1, 1, data) }()
		replica := n.cs.incarnation.Load().primary(1)
		c.eventually("found full", func() bool { return n.cs.clk.Now().Before(replica.space.fullUntil()) })
		g := c.groupNow(1)
		wantKind(t, c.once(1, c.makeWrite(&g, 5, 2, 0, pattern(4096, 3), c.nextSeq()), nil), ashlar.NoSpace)
		c.mustRead(1, 5, 0, 0, pattern(64<<10, 1))
		synctest.Wait()
		select {
		case err := <-done:
			t.Fatalf("it did not wait: %v", err)
		default:
		}
		n.fs.SetCapacity(0)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		c.mustRead(1, 5, 1, 0, data)
	})
}

// A client is lost whose write waits for room. What it had elsewhere is free for others all the
// same, and so is what any later one had that is lost: their fences are not held up. I-7
func TestAFenceDoesNotWaitForRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		c.makeGroup(1, 0)
		c.mustWrite(1, 5, 0, 0, pattern(64<<10, 1))
		n := c.nodes[0]
		n.fill(t)
		lost, other := c.newClient(8), c.newClient(9)
		defer lost.Close()
		defer other.Close()
		g := c.groupNow(1)
		write := func(cli *rpc.Client, sid ashlar.SessionID, data []byte) <-chan error {
			w := c.makeWrite(&g, 5, 1, 0, data, 1)
			w.Session, w.Flags = sid, wire.WriteAllowed
			done := make(chan error, 1)
			go func() { done <- cli.Call(t.Context(), g.Members[0].Addr, w, nil) }()
			return done
		}
		first := write(lost, 8, pattern(64<<10, 2))
		replica := n.cs.incarnation.Load().primary(1)
		c.eventually("found full", func() bool { return n.cs.clk.Now().Before(replica.space.fullUntil()) })
		c.fence(8)
		c.fence(10)
		n.fs.SetCapacity(0)
		wantKind(t, <-first, ashlar.OutcomeUnknown)
		// What others write there comes after it.
		c.eventually("written", func() bool { return <-write(other, 9, pattern(64<<10, 3)) == nil })
		c.mustRead(1, 5, 1, 0, pattern(64<<10, 3))
	})
}

// reserveOnly leaves a node's disk half of its reserve.
func (n *node) reserveOnly(t *testing.T) {
	t.Helper()
	u, err := n.fs.Usage("disk")
	if err != nil {
		t.Fatal(err)
	}
	n.fs.SetCapacity(u.Total - u.Free + testReserve/2)
}

// New data leaves the reserve of every member alone, from the first write on that finds
// it reached at a member, and takes nothing of it by trying again. What room was set
// aside for is taken.
func TestTheReserveIsForWhatRoomWasSetAsideFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, full := range []int{0, 1} { // the primary, the other
			c := newTestbed(t, 2)
			c.makeGroup(1, 0, 1)
			c.mustWrite(1, 5, 0, 0, pattern(64<<10, 1))
			n := c.nodes[full]
			n.reserveOnly(t)
			try := func(chunk uint32, flags uint32) error {
				g := c.groupNow(1)
				w := c.makeWrite(&g, 5, chunk, 0, pattern(16<<10, byte(chunk)), c.nextSeq())
				w.Flags |= flags
				return c.once(1, w, nil)
			}
			chunk := uint32(1)
			c.eventually("refused", func() bool { chunk++; return ashlar.KindOf(try(chunk, 0)) == ashlar.NoSpace })
			before, _ := n.fs.Usage("disk")
			replica := c.nodes[0].cs.incarnation.Load().primary(1)
			for range 3 { // each time somebody looks whether there is room again
				replica.space.setFullUntil(1)
				wantKind(t, try(100, 0), ashlar.NoSpace)
			}
			if after, _ := n.fs.Usage("disk"); after.Free < before.Free {
				t.Errorf("%d bytes of the reserve were taken by what was refused", before.Free-after.Free)
			}
			if err := try(101, wire.WriteAllowed); err != nil {
				t.Errorf("what room was set aside for: %v", err)
			}
			c.mustRead(1, 5, 101, 0, pattern(16<<10, 101))
			if g := c.groupNow(1); g.Count(ashlar.InSync) != 2 {
				t.Errorf("a member was lost: %+v", g)
			}
			n.fs.SetCapacity(0)
			replica.space.setFullUntil(1)
			c.eventually("there is room again", func() bool { return try(102, 0) == nil })
		}
	})
}
