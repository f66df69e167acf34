package shardset

import (
	"encoding/binary"
	"errors"
	"path"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestAFillingMemberDecodesTheLiveShardsOfADeadDisk(t *testing.T) {
	for _, position := range []int{0, 5} {
		run(t, code42, func(t *testing.T, c *cluster) {
			a, b, retired := c.store(100, false), c.store(3, true), c.store(1, false)
			must(t, c.client().Retire(t.Context(), []wire.StripeID{retired.ID}))
			c.nodes[position].down.Store(true)
			c.nodes[1].down.Store(true)
			n := c.replace(position, 0)
			c.pass(5 * time.Second)
			h := c.holding(n)
			if !c.isComplete(n) || !n.has(a, position) || !n.has(b, position) || h.Shards != 2 || h.MissingBytes != 0 || c.spent.Load() != 4*int64(h.Bytes) {
				t.Errorf("position %d: %+v, spent %d", position, h, c.spent.Load())
			}
		})
	}
}

func TestADrainCopiesFromTheSourceWhichDeletesItsShardsOnlyWhenReleased(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		s := c.store(40, false)
		c.paused.Store(true)
		n := c.replace(0, 0)
		c.pass(time.Minute)
		c.readAll(c.client(), s)
		if h := c.holding(n); c.isComplete(n) || h.Stored || h.MissingBytes != uint64(s.ID.ShardSize) {
			t.Fatalf("while the repair is paused: %+v", h)
		}
		c.fetched.Store(0)
		c.paused.Store(false)
		c.pass(3 * time.Second)
		if !c.isComplete(n) || !n.has(s, 0) || c.fetched.Load() != int64(s.ID.ShardSize) {
			t.Fatalf("%+v after fetching %d bytes", c.holding(n), c.fetched.Load())
		}
		c.assign(0, 0, 0)
		if c.pass(time.Minute); !c.nodes[0].has(s, 0) || !c.holding(c.nodes[0]).Stored {
			t.Fatal("a disk that is no holder does not keep and report its shards")
		}
		c.assign(slices.Index(c.nodes, n), 0, wire.HolderComplete)
		c.assign(0, 0, wire.HolderReleased)
		if c.pass(3 * time.Second); c.nodes[0].has(s, 0) || c.holding(c.nodes[0]).Stored {
			t.Error("the released disk keeps its shards")
		}
	})
}

func TestAReleasedDiskKeepsAShardUntilTheMembersCopyIsIntact(t *testing.T) { // I-16
	for name, spoil := range map[string]func(*testNode, string) error{
		"damaged": func(n *testNode, name string) error { return n.mem.MakeUnreadable(name, pageSize) },
		"missing": func(n *testNode, name string) error { return n.mem.Remove(name) },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, code21, func(t *testing.T, c *cluster) {
				s, member := c.store(4, false), c.replace(0, 0)
				c.pass(3 * time.Second)
				must(t, spoil(member, shardPath(s, 0)))
				c.damage(s, 1, 0)
				c.assign(slices.Index(c.nodes, member), 0, wire.HolderComplete)
				c.assign(0, 0, wire.HolderReleased)
				if c.pass(2 * time.Minute); !member.has(s, 0) || c.nodes[0].has(s, 0) {
					t.Errorf("the member has the shard: %v, and the released disk: %v", member.has(s, 0), c.nodes[0].has(s, 0))
				}
				c.readAll(c.client(), s)
			})
		})
	}
}

func TestOnlyTheShardsOfForgottenGroupsAreDeleted(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		kept, forgotten := c.store(1, false), c.encode(1, false)
		forgotten.ID.Group = 2
		must(t, c.tryStore(c.set(), forgotten))
		c.edit(func(m *wire.TierMap) { m.Forgotten = append(m.Forgotten, 2) })
		c.pass(3 * time.Second)
		for position, n := range c.nodes[:3] {
			if !n.has(kept, position) || n.has(forgotten, position) {
				t.Errorf("position %d has group 1: %v, and group 2: %v", position, n.has(kept, position), n.has(forgotten, position))
			}
		}
	})
}

func TestAnOldReleaseDeletesNothing(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		s := c.store(1, false)
		member := c.replace(0, 0)
		c.pass(3 * time.Second)
		c.assign(slices.Index(c.nodes, member), 0, wire.HolderComplete)
		c.pass(2 * time.Second)
		c.wantOldOrderIgnored(t, s, func() { c.assign(0, 0, wire.HolderReleased) })
	})
}

func TestAnOldListOfForgottenGroupsDeletesNothing(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		c.wantOldOrderIgnored(t, c.store(1, false), func() { c.edit(func(m *wire.TierMap) { m.Forgotten = append(m.Forgotten, 1) }) })
	})
}

// wantOldOrderIgnored delays the first node's deletion of a shard until the leader's order is old.
func (c *cluster) wantOldOrderIgnored(t *testing.T, s *testStripe, order func()) {
	t.Helper()
	n, release := c.nodes[0], make(chan struct{})
	stall := errfs.StallUntil(errfs.List, "/d", release) // the listing holds the directory's lock
	n.inject.Store(&stall)
	go c.client().List(t.Context(), testPool, 1, func(Listed) error { return nil })
	synctest.Wait()
	order()
	c.pass(2 * time.Second)
	c.edit(func(*wire.TierMap) { c.leaderDown = true })
	c.pass(freshFor + time.Second)
	close(release)
	if c.pass(time.Minute); !n.has(s, 0) {
		t.Error("the disk deleted its shards without a fresh reply")
	}
}

func TestAStripeBlocksTheRebuildUntilEveryHolderHasAnswered(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		whole, short, orphan := c.store(1, false), c.store(1, false), c.store(1, false)
		must(t, c.nodes[1].mem.Remove(shardPath(short, 1)))
		must(t, c.nodes[1].mem.Remove(shardPath(orphan, 1)))
		must(t, c.nodes[0].mem.Remove(shardPath(orphan, 0)))
		c.nodes[0].down.Store(true)
		n := c.replace(0, 0)
		c.pass(time.Minute)
		if h := c.holding(n); c.isComplete(n) || !n.has(whole, 0) || h.Blocked != 2 || h.MissingBytes != 2*uint64(short.ID.ShardSize) {
			t.Fatalf("without the source: %+v", h)
		}
		c.edit(func(m *wire.TierMap) { m.Sets[0].Unsettled = true })
		c.pass(2 * time.Second)
		c.nodes[0].down.Store(false)
		c.pass(time.Minute)
		if h := c.holding(n); c.isComplete(n) || !n.has(short, 0) || h.Blocked != 1 {
			t.Fatalf("in an unsettled set: %+v", h)
		}
		c.edit(func(m *wire.TierMap) { m.Sets[0].Unsettled = false })
		c.pass(time.Minute)
		if h := c.holding(n); !c.isComplete(n) || h.Blocked != 0 || h.MissingBytes != 0 {
			t.Errorf("with all holders: %+v", h)
		}
	})
}

func TestEmptyMembersDoNotCompleteEachOther(t *testing.T) {
	run(t, wire.Code{Data: 1, Parity: 2}, func(t *testing.T, c *cluster) {
		s := c.store(1, false)
		c.nodes[2].down.Store(true)
		a, b := c.replace(0, 0), c.replace(1, 1)
		c.assign(0, 0, 0)
		c.assign(1, 1, 0)
		if c.pass(time.Minute); c.isComplete(a) || c.isComplete(b) {
			t.Fatal("a member is complete without the list of the only disk with shards")
		}
		c.nodes[2].down.Store(false)
		if c.pass(time.Minute); !c.isComplete(a) || !c.isComplete(b) || !a.has(s, 0) || !b.has(s, 1) {
			t.Errorf("%+v and %+v", c.holding(a), c.holding(b))
		}
	})
}

func TestMembersOfARecreatedSetBecomeComplete(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		c.store(1, false)
		for p := range 3 {
			c.assign(p, p, wire.HolderFilling)
		}
		c.pass(5 * time.Second)
		for p := range 3 {
			if !c.isComplete(c.nodes[p]) {
				t.Errorf("position %d: %+v", p, c.holding(c.nodes[p]))
			}
		}
	})
}

func TestAMemberSyncsTheNamesOfItsShardsBeforeItIsComplete(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		s, n := c.store(1, false), c.nodes[0]
		// A process was killed between the rename and its sync.
		name := shardPath(s, 0)
		must(t, errors.Join(n.mem.Rename(name, "/d/new"), n.mem.SyncDir(path.Dir(name)), n.mem.Rename("/d/new", name)))
		c.assign(0, 0, wire.HolderFilling)
		c.pass(3 * time.Second)
		if rebooted := (&testNode{mem: n.mem.CrashClone(nil)}); !c.isComplete(n) || !rebooted.has(s, 0) {
			t.Errorf("complete %v, durable %v", c.isComplete(n), rebooted.has(s, 0))
		}
	})
}

func TestAListWaitsForTheSealsOfOlderEpochs(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		release := make(chan struct{})
		stall := errfs.StallUntil(errfs.Sync, "/d", release)
		for p := range 3 {
			c.nodes[p].inject.Store(&stall)
		}
		s, set, stored := c.encode(1, false), c.set(), make(chan error)
		go func() { stored <- c.tryStore(set, s) }()
		c.pass(time.Second)
		n := c.replace(0, 0)
		c.pass(10 * time.Second)
		early := c.isComplete(n)
		close(release)
		must(t, <-stored)
		if c.pass(5 * time.Second); early || !c.isComplete(n) || !n.has(s, 0) {
			t.Errorf("complete during the seal: %v; afterwards: %+v", early, c.holding(n))
		}
	})
}

func TestAMemberReportsAndRebuildsShardsThatHaveVanished(t *testing.T) {
	for name, remove := range map[string]func(*testNode, string) error{
		"file":      func(n *testNode, name string) error { return n.mem.Remove(name) },
		"directory": func(n *testNode, _ string) error { return n.mem.RemoveAll("/d/shards") },
	} {
		run(t, code21, func(t *testing.T, c *cluster) {
			s, n := c.store(2, false), c.nodes[0]
			c.pass(time.Minute)
			c.paused.Store(true)
			must(t, remove(n, shardPath(s, 0)))
			if c.pass(5 * time.Second); c.holding(n).MissingBytes != uint64(s.ID.ShardSize) {
				t.Errorf("%s, while the repair is paused: %+v", name, c.holding(n))
			}
			c.paused.Store(false)
			c.pass(time.Minute)
			if h := c.holding(n); !n.has(s, 0) || h.Shards != 1 || h.MissingBytes != 0 || h.Damaged != 1 || h.Repaired != 1 {
				t.Errorf("%s: %+v", name, h)
			}
		})
	}
}

func TestAMemberRebuildsAShardThatVanishedWhileItWasStopped(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		s, n := c.store(2, false), c.nodes[0]
		must(t, n.mem.Remove(shardPath(s, 0)))
		c.restart(n)
		if c.pass(5 * time.Second); !n.has(s, 0) || c.holding(n).Shards != 1 {
			t.Errorf("%+v", c.holding(n))
		}
	})
}

func TestASilentHolderDoesNotDelayTheNextComparison(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		s, n := c.store(2, false), c.nodes[0]
		must(t, n.mem.Remove(shardPath(s, 0)))
		c.nodes[1].mute.Store(true)
		c.restart(n)
		c.pass(3 * callTimeout)
		c.nodes[1].mute.Store(false)
		if c.pass(2*callTimeout + retryMax); !n.has(s, 0) {
			t.Errorf("%+v", c.holding(n))
		}
	})
}

func TestADamagedShardCountsAsMissingUntilItIsRebuilt(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		s, n := c.store(2, false), c.nodes[0]
		c.damage(s, 0, 0)
		c.nodes[1].down.Store(true)
		n.Scrub(t.Context(), 0, func(Scrubbed) {})
		c.pass(10 * time.Second)
		if h := c.holding(n); h.MissingBytes != uint64(s.ID.ShardSize) || h.Blocked != 1 {
			t.Errorf("without another holder: %+v", h)
		}
		c.nodes[1].down.Store(false)
		c.pass(time.Minute)
		if h := c.holding(n); h.MissingBytes != 0 || h.Blocked != 0 || h.Repaired != 1 {
			t.Errorf("with all holders: %+v", h)
		}
	})
}

func TestAShardBeyondRepairIsNotReportedAsBeingRebuilt(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		s, n := c.store(2, false), c.nodes[0]
		for page := range int(s.ID.ShardSize) / pageSize {
			c.damage(s, 0, page)
			c.damage(s, 1, page)
		}
		n.Scrub(t.Context(), 0, func(Scrubbed) {})
		c.pass(10 * time.Second)
		c.nodes[1].down.Store(true) // so that the next attempt stays in the queue
		n.Scrub(t.Context(), 0, func(Scrubbed) {})
		c.pass(10 * time.Second)
		if h := c.holding(n); h.MissingBytes != 0 {
			t.Errorf("%+v", h)
		}
	})
}

func TestTheShardsOfAnUnmountedDiskAreNotLost(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		s := c.store(2, false)
		for _, n := range c.nodes[:2] {
			must(t, n.mem.Rename("/d", "/unmounted"))
		}
		if missing, err := c.read(c.client(), s, 0, 1); !errors.Is(err, ashlar.NotReady) {
			t.Errorf("the read lacks the blocks %v, with the error %v", missing, err)
		}
	})
}

func TestAPartlyLostShardIsKeptAndCompletedWhenASourceReturns(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		s := c.store(2, false)
		c.damage(s, 1, 3)
		n := c.replace(0, 0)
		c.assign(0, 0, 0)
		c.pass(10 * time.Second)
		missing, err := c.read(c.client(), s, 0, 32)
		if !c.isComplete(n) || err != nil || !slices.Equal(missing, []int{3, 19}) {
			t.Fatalf("%+v, missing %v, error %v", c.holding(n), missing, err)
		}
		c.assign(0, 0, wire.HolderSource)
		if c.pass(10 * time.Second); !c.isComplete(n) || !n.has(s, 0) {
			t.Fatalf("with the source: %+v", c.holding(n))
		}
		c.readAll(c.client(), s)
	})
}

// falsify changes a page of a shard together with its checksum.
func (c *cluster) falsify(s *testStripe, position int) {
	page, mem := make([]byte, pageSize), c.nodes[position].mem
	sum := binary.LittleEndian.AppendUint32(nil, shardstore.SaltOf(s.ID, uint8(position)).Sum(0, page))
	must(c.t, mem.Overwrite(shardPath(s, position), page, pageSize))
	must(c.t, mem.Overwrite(shardPath(s, position), sum, int64(pageSize+s.ID.ShardSize)))
}

func TestARebuildNeverStoresTheResultOfAWrongShard(t *testing.T) {
	run(t, code42, func(t *testing.T, c *cluster) {
		once, twice := c.store(4, false), c.store(4, false)
		c.falsify(once, 1)
		c.falsify(twice, 1)
		c.falsify(twice, 2)
		n := c.replace(0, 0)
		c.assign(0, 0, 0)
		c.pass(10 * time.Second)
		if h := c.holding(n); !n.has(once, 0) || h.Shards != 1 || h.Blocked != 1 || c.isComplete(n) {
			t.Errorf("%+v", h)
		}
	})
}

func TestAManualScrubRepairsEveryKindOfDamage(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		stripes := []*testStripe{c.store(1, false), c.store(1, false), c.store(1, false), c.store(1, false)}
		c.damage(stripes[0], 2, -1)
		c.damage(stripes[1], 2, 5)
		c.falsify(stripes[2], 2)
		var got []Scrubbed
		c.nodes[2].Scrub(t.Context(), 0, func(s Scrubbed) { got = append(got, s) })
		const size = 8 * pageSize
		if want := []Scrubbed{{size, 1, 1, false}, {size, 1, 1, false}, {size, 8, 8, false}, {size, 0, 0, false}}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		for i, s := range stripes {
			if !c.nodes[2].has(s, 2) {
				t.Errorf("stripe %d is still damaged", i)
			}
		}
	})
}

func TestTheBackgroundScrubIsSlowAndContinuesAfterARestart(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		a, b, n := c.store(1, false), c.store(1, false), c.nodes[2]
		c.damage(a, 2, 0)
		c.damage(b, 2, 0)
		if c.pass(10 * scrubStep); n.has(a, 2) {
			t.Fatal("the scrub runs although it is off")
		}
		c.edit(func(m *wire.TierMap) { m.ScrubEveryMs, m.ScrubBandwidth = 30*24*3600*1000, 1<<20 })
		if c.pass(10 * scrubStep); !n.has(a, 2) || n.has(b, 2) {
			t.Fatalf("after ten steps, the shards are repaired: %v and %v", n.has(a, 2), n.has(b, 2))
		}
		c.restart(n)
		if c.pass(2 * scrubStep); !n.has(b, 2) {
			t.Error("the scrub did not continue with the second shard")
		}
	})
}

func TestTheScrubCursorIsRemovedWithTheLastShard(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		ids := []wire.StripeID{c.store(1, false).ID}
		c.edit(func(m *wire.TierMap) { m.ScrubEveryMs, m.ScrubBandwidth = 30*24*3600*1000, 1<<20 })
		c.pass(2 * scrubStep)
		before, _ := c.nodes[0].mem.List("/d/shards")
		must(t, c.client().Retire(t.Context(), ids))
		must(t, c.client().Remove(t.Context(), ids))
		c.edit(func(m *wire.TierMap) { *m = wire.TierMap{Digest: m.Digest} })
		c.pass(2 * time.Second)
		if after, _ := c.nodes[0].mem.List("/d/shards"); !slices.Contains(before, "scrub") || len(after) > 0 {
			t.Errorf("the directory has %v, and then %v", before, after)
		}
	})
}

func TestANodeWithoutATierLeavesItsDiskAlone(t *testing.T) {
	run(t, code21, func(t *testing.T, c *cluster) {
		c.edit(func(m *wire.TierMap) { *m = wire.TierMap{Digest: m.Digest} })
		c.pass(2 * time.Second)
		n := c.nodes[0]
		forbid := errfs.Injector(func(op errfs.Op) error { t.Errorf("the disk is accessed: %+v", op); return nil })
		n.inject.Store(&forbid)
		c.pass(5 * scrubStep)
		if names, _ := n.mem.List("/d"); len(names) > 0 || len(n.Map().Sets) > 0 {
			t.Errorf("files %v, map %+v", names, n.Map())
		}
	})
}
