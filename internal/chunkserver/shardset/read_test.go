package shardset

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestEveryRangeSurvivesTheLossOfMShards(t *testing.T) {
	for _, code := range []wire.Code{{Data: 1, Parity: 2}, code21, code42, {Data: 8, Parity: 2}} {
		run(t, code, func(t *testing.T, c *cluster) {
			rng := rand.New(rand.NewPCG(1, 2))
			for _, s := range []*testStripe{c.store(1, true), c.store(45, false), c.store(77, true)} {
				for range 20 {
					down := rng.Perm(code.Shards())[:rng.IntN(int(code.Parity)+1)]
					for i, n := range c.nodes {
						n.down.Store(slices.Contains(down, i))
					}
					first := rng.IntN(len(s.data) / pageSize)
					blocks := 1 + rng.IntN(len(s.data)/pageSize-first)>>rng.IntN(6)
					if missing, err := c.read(c.nodes[rng.IntN(len(c.nodes))], s, first, blocks); err != nil || missing != nil {
						t.Fatalf("%v without %v: %d blocks from %d: missing %v, error %v", code, down, blocks, first, missing, err)
					}
				}
			}
		})
	}
}

func TestReadsFetchNoMoreThanTheyReturn(t *testing.T) {
	run(t, code42, func(t *testing.T, c *cluster) {
		s := c.store(64, false)
		fetched := func(n *testNode, first, blocks int) int {
			c.fetched.Store(0)
			_, err := c.read(n, s, first, blocks)
			must(t, err)
			return int(c.fetched.Load()) / pageSize
		}
		if small, large, local := fetched(c.client(), 70, 1), fetched(c.client(), 256, 256), fetched(c.nodes[0], 256, 256); small != 1 || large != 256 || local != 192 {
			t.Errorf("fetched %d pages for 1 block, %d for 256, and %d on a member", small, large, local)
		}
		if parity := fetched(c.nodes[4], 256, 256); parity != 192 {
			t.Errorf("a member with a parity shard fetched %d pages for 256 blocks", parity)
		}
		c.nodes[1].down.Store(true)
		c.nodes[2].down.Store(true)
		if degraded := fetched(c.client(), 256, 256); degraded != 256 {
			t.Errorf("a degraded read of 256 blocks fetched %d pages", degraded)
		}
	})
}

func TestBadSectorsAtDifferentPagesOfAllShardsAreSurvivedAndRepaired(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		s := c.store(20, false)
		for p := range 3 {
			c.damage(s, p, 3+p)
			c.damage(s, p, 100-p)
		}
		c.readAll(c.client(), s)
		c.pass(10 * time.Second)
		for p := range 2 {
			if h := c.holding(c.nodes[p]); !c.nodes[p].has(s, p) || h.Damaged != 1 || h.Repaired != 1 {
				t.Errorf("shard %d is not repaired: %+v", p, h)
			}
		}
	})
}

func TestASilentHolderDelaysOnlyTheFirstRead(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		s := c.store(16, false)
		c.nodes[0].mute.Store(true)
		for _, want := range []time.Duration{readHedge, 0} {
			began := time.Now()
			if c.readAll(c.client(), s); time.Since(began) != want {
				t.Errorf("the read took %v, want %v", time.Since(began), want)
			}
		}
	})
}

func TestReadsReturnWhileALocalDiskHangs(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		s, n, release := c.store(16, false), c.nodes[0], make(chan struct{})
		defer close(release)
		stall := errfs.StallUntil(errfs.Any, "/d", release)
		n.inject.Store(&stall)
		c.readAll(n, s)
		c.nodes[2].down.Store(true)
		began := time.Now()
		if _, err := c.read(n, s, 0, 1); ashlar.KindOf(err) != ashlar.NotReady || time.Since(began) > readTimeout {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}

func TestDataThatIsDamagedInTransitIsNotUsed(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		s := c.store(4, false)
		c.nodes[0].garble.Store(true)
		c.readAll(c.client(), s)
		c.nodes[2].garble.Store(true)
		if _, err := c.read(c.client(), s, 0, 1); ashlar.KindOf(err) != ashlar.NotReady {
			t.Errorf("got %v, want NotReady", err)
		}
	})
}

func TestBlocksAreLostOnlyIfEveryHolderHasAnswered(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*cluster, *testStripe)
		want   []int // nil for NotReady
	}{
		"two bad sectors":                {func(c *cluster, s *testStripe) { c.damage(s, 2, 1) }, []int{1}},
		"two bad sectors, third is down": {func(c *cluster, s *testStripe) { c.damage(s, 2, 1); c.nodes[1].down.Store(true) }, []int{1}},
		"the parity is down":             {func(c *cluster, _ *testStripe) { c.nodes[2].down.Store(true) }, nil},
		"the parity is out of service": {func(c *cluster, _ *testStripe) {
			c.edit(func(m *wire.TierMap) { m.Disks = m.Disks[:2] })
			c.pass(2 * time.Second)
		}, nil},
		"the parity's disk was removed": {func(c *cluster, _ *testStripe) { c.assign(2, 2, 0); c.nodes[2].down.Store(true) }, []int{1}},
		"the set is unsettled": {func(c *cluster, s *testStripe) {
			c.damage(s, 2, 1)
			c.edit(func(m *wire.TierMap) { m.Sets[0].Unsettled = true })
		}, nil},
		"a new source is down": {func(c *cluster, s *testStripe) {
			c.damage(s, 2, 1)
			c.assign(3, 0, wire.HolderSource)
			c.nodes[3].down.Store(true)
		}, nil},
		"the leader is down": {func(c *cluster, s *testStripe) {
			c.damage(s, 2, 1)
			c.edit(func(*wire.TierMap) { c.leaderDown = true })
		}, nil},
		"all holders deny the stripe":     {func(_ *cluster, s *testStripe) { s.ID.Nonce++ }, []int{0, 1, 2}},
		"all deny it, without a layout":   {func(_ *cluster, s *testStripe) { s.ID.Nonce++; s.Layout = nil }, []int{0, 1, 2}},
		"a settled map lacks the set":     {func(_ *cluster, s *testStripe) { s.ID.Set++ }, []int{0, 1, 2}},
		"an unsettled map lacks that set": {func(c *cluster, s *testStripe) { s.ID.Set++; c.edit(func(m *wire.TierMap) { m.Settled = false }) }, nil},
	} {
		want, change := c.want, c.change
		run(t, code21, func(t *testing.T, c *cluster) {
			s := c.store(4, false)
			c.paused.Store(true)
			c.damage(s, 0, 1)
			change(c, s)
			missing, err := c.read(c.client(), s, 0, 3)
			if !slices.Equal(missing, want) || (ashlar.KindOf(err) == ashlar.NotReady) != (want == nil) {
				t.Errorf("%s: missing %v, error %v, want %v", name, missing, err, want)
			}
		})
	}
}

func TestAReadWithoutALayoutGetsItFromAnIntactShard(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		s := c.store(5, true)
		c.damage(s, 0, -1)
		c.nodes[1].mute.Store(true)
		s.Layout = nil
		c.readAll(c.client(), s)
	})
}

func TestBlocksAfterTheEndOfAStripeAreMissing(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		if missing, err := c.read(c.client(), c.store(1, false), 15, 3); err != nil || !slices.Equal(missing, []int{1, 2}) {
			t.Errorf("missing %v, error %v", missing, err)
		}
	})
}

func TestStoreNeedsCompleteMembersInTheSameEpoch(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		old := c.set()
		c.assign(0, 0, wire.HolderComplete)
		c.store(1, false) // the members refresh their maps
		if err := c.tryStore(old, c.encode(1, false)); !errors.Is(err, ashlar.WrongEpoch) {
			t.Errorf("in an old epoch: %v", err)
		}
		c.assign(0, 0, wire.HolderFilling)
		if err := c.tryStore(c.set(), c.encode(1, false)); !errors.Is(err, ashlar.WrongEpoch) {
			t.Errorf("with a filling member: %v", err)
		}
	})
}

func TestAnAbandonedUploadIsRemoved(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		c.nodes[2].mute.Store(true)
		err := c.tryStore(c.set(), c.encode(1, false))
		before, _ := c.nodes[0].mem.List("/d/shards/tmp")
		c.pass(uploadTimeout)
		if after, _ := c.nodes[0].mem.List("/d/shards/tmp"); err == nil || len(before) != 1 || len(after) != 0 || c.holding(c.nodes[0]).Stored {
			t.Errorf("error %v, temporary files %v and then %v", err, before, after)
		}
	})
}

func TestStripesAreRetiredReinstatedAndRemoved(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		a, b, n, ctx := c.store(1, false), c.store(1, false), c.client(), t.Context()
		expect := func(wantComplete bool, want ...Listed) {
			t.Helper()
			var got []Listed
			complete, err := n.List(ctx, testPool, 1, func(l Listed) error { got = append(got, l); return nil })
			if err != nil || complete != wantComplete || !slices.Equal(got, want) {
				t.Fatalf("listed %+v, complete %v, error %v, want %+v", got, complete, err, want)
			}
		}
		both, now := []wire.StripeID{a.ID, b.ID}, c.clock.Wall()/1e9
		must(t, n.Retire(ctx, both))
		c.readAll(n, a)
		must(t, n.Reinstate(ctx, both[1:]))
		expect(true, Listed{ID: a.ID, Retired: 7, RetiredAt: now, ShortOfSpace: true}, Listed{ID: b.ID, Live: 7})
		retired, _ := n.Present(ctx, a.ID)
		if live, err := n.Present(ctx, b.ID); retired || !live {
			t.Errorf("present: the retired stripe %v, the live stripe %v, error %v", retired, live, err)
		}
		c.nodes[1].down.Store(true)
		if err := n.Remove(ctx, both); err == nil {
			t.Error("Remove hides that a holder did not answer")
		}
		expect(false, Listed{ID: b.ID, Live: 5})
		c.nodes[1].down.Store(false)
		expect(true, Listed{ID: a.ID, Retired: 2, RetiredAt: now}, Listed{ID: b.ID, Live: 7})
	})
}

func TestListsAreMergedAcrossPages(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		var want, got []int
		for i := range 9 {
			s := c.store(1, false)
			if want = append(want, 3); i%2 == 0 {
				must(t, c.nodes[i%3].mem.Remove(shardPath(s, i%3)))
				want[i]--
			}
		}
		set := c.set()
		l := c.client().newListing(c.client().reporter.view.Load(), set.Holders, wire.ListShards{Pool: testPool, Group: 1})
		for _, cursor := range l.cursors {
			cursor.request.Limit = 2
		}
		must(t, l.each(t.Context(), func(shards []listedShard) error { got = append(got, len(shards)); return nil }))
		if !slices.Equal(got, want) {
			t.Errorf("the stripes have %v shards, want %v", got, want)
		}
	})
}

func TestInvalidRequestsAreRefused(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		addr := wire.ShardAddr{Disk: 1, Stripe: c.store(1, false).ID}
		other := wire.ShardAddr{Disk: 1, Stripe: addr.Stripe, Position: 200}
		for _, m := range []wire.Message{
			&wire.ReadShard{ShardAddr: addr, Len: 1 << 31}, &wire.ReadShard{ShardAddr: addr, Len: 1},
			&wire.ReadShard{ShardAddr: addr, Off: 1<<32 - pageSize, Len: 2 * pageSize}, &wire.ReadShard{ShardAddr: other, Len: pageSize},
			&wire.WriteShard{ShardAddr: other, Data: make([]byte, pageSize)}, &wire.WriteShard{ShardAddr: addr, Data: make([]byte, 5)},
			&wire.WriteShard{ShardAddr: addr, Off: pageSize}, &wire.SealShard{ShardAddr: addr, Epoch: 1},
			&wire.ChangeShards{Disk: 1, Action: 9}, &wire.ListShards{Disk: 9}, &wire.ListShards{Disk: 1, Set: testSet, Epoch: 9},
		} {
			if _, err := c.nodes[0].Serve(t.Context(), m, func(n int) []byte { return make([]byte, n) }); err == nil {
				t.Errorf("%T%+v succeeds", m, m)
			}
		}
	})
}
