package chunkserver

import (
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestAnIdleDiskFailsOnlyIfItFailsEveryWrite(t *testing.T) {
	for name, test := range map[string]struct {
		under string
		err   syscall.Errno
		fails bool
	}{
		"dead":       {"disk/", syscall.EIO, true},
		"bad sector": {"disk/" + PositionName, syscall.EIO, false},
		"full":       {"disk/", syscall.ENOSPC, false},
	} {
		runInBubble(t, name, func(t *testing.T) {
			var broken atomic.Bool
			c := newTestbedWith(t, 1, func(n *node) {
				n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
					if broken.Load() && op.Kind == errfs.Write && strings.HasPrefix(op.Path, test.under) {
						return test.err
					}
					return nil
				})
			})
			d := c.nodes[0].cs.disks[0]
			c.leader.history.index.Store(1)
			c.eventually("the disk has a position", func() bool { return d.watch.position.get().Term != 0 })
			synctest.Wait()
			broken.Store(true)
			defer broken.Store(false)
			if <-time.After(5 * time.Second); (d.failed() != nil) != test.fails {
				t.Errorf("the disk's error is %v", d.failed())
			}
		})
	}
}

func (c *tierBed) editTier(edit func(*fakeTier)) {
	c.leader.mu.Lock()
	defer c.leader.mu.Unlock()
	c.leader.tier.policies, c.leader.tier.sets = slices.Clone(c.leader.tier.policies), slices.Clone(c.leader.tier.sets)
	edit(&c.leader.tier)
}

func TestTheGroupsOfAnUnconfiguredTierReport(t *testing.T) {
	runTierTest(t, func(c *tierBed) {
		c.editTier(func(f *fakeTier) { f.policies = []wire.TierPolicy{{Mode: wire.TierKeep}} })
		c.eventually("the group reports", func() bool { return c.report().HotBytes == testChunk })
	})
}

func TestANewEpochOfAShardSetRevealsLostStripes(t *testing.T) {
	runTierTestWith(t, tierRetention, 24*time.Hour, func(c *tierBed) {
		c.encode()
		<-time.After(time.Minute)
		for _, n := range c.nodes[firstHolder+1:] {
			if err := n.fs.RemoveAll("disk/" + shardstore.DirName); err != nil {
				c.t.Fatal(err)
			}
		}
		c.editTier(func(f *fakeTier) { f.sets[0].Epoch++ })
		c.eventually("the blocks are reported as unreadable", func() bool { return c.store(0).Unresolved().Count(1) > 0 })
	})
}

// leaveFree makes other data take all but a part of a node's disk.
func (c *tierBed) leaveFree(node int, percent uint64) {
	const size = 100 << 20
	n := c.nodes[node]
	n.fs.SetCapacity(testReserve + size)
	_ = n.fs.Remove("other") // the first call finds none
	u, _ := n.fs.Usage("disk")
	f, err := n.fs.Create("other")
	if err == nil {
		_, err = f.WriteAt(make([]byte, u.Free-testReserve-size/100*percent), 0)
	}
	if err != nil || f.Close() != nil {
		c.t.Fatal(err)
	}
	<-time.After(3 * time.Second) // the node measures its disk
}

func TestWorkThatNeedsMoreSpacePausesBeforeADiskIsFull(t *testing.T) {
	for name, test := range map[string]struct {
		node  int
		start func(*tierBed)
	}{
		"removal": {1, func(c *tierBed) { c.setMode(wire.TierRecall) }},
		"conversion": {firstHolder, func(c *tierBed) {
			c.editTier(func(f *fakeTier) {
				next := f.sets[0]
				next.ID, next.Code = next.ID+1, wire.Code{Data: 1, Parity: 1}
				next.Holders = next.Holders[:2]
				f.sets, f.policies[0].Code = append(f.sets, next), next.Code
			})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			runTierTest(t, func(c *tierBed) {
				old := c.encode()
				c.leaveFree(test.node, wire.SparePercent-2)
				test.start(c)
				c.eventually("the work pauses", func() bool { return c.report().Pause == wire.TierNoSpace })
				c.leaveFree(test.node, wire.SparePercent+5)
				c.eventually("the work continues", func() bool { return c.stripeOn(0) != old })
				c.check()
			})
		})
	}
}

func TestFootprintsSayWhereTheDataOfALayerIs(t *testing.T) {
	runTierTest(t, func(c *tierBed) {
		measure := func(l wire.DeletedLayer) []wire.Footprint {
			var reply wire.Footprints
			if err := c.asMaster(c.t.Context(), c.nodes[0].addr, &wire.MeasureFootprints{Group: 1, Epoch: c.groupNow(1).Epoch, Layers: []wire.DeletedLayer{l}}, &reply); err != nil {
				c.t.Fatal(err)
			}
			return reply.Layers[0]
		}
		set := c.encode().Set
		for chunk := range uint32(5) {
			c.mustWrite(1, tierLayer+1, chunk, 0, pattern(ashlar.RegionSize, 1))
		}
		c.freeze(tierLayer+1, 20, 21)
		c.mustWrite(1, 20, 0, 0, pattern(ashlar.RegionSize, 2))
		for l, want := range map[wire.DeletedLayer][]wire.Footprint{
			{Layer: tierLayer}:                   {{Files: 1}, {Set: set, Bytes: testChunk / 2, Files: 1}},
			{Layer: tierLayer + 1}:               {{Bytes: 5 * ashlar.RegionSize, Files: 5}},
			{Layer: tierLayer + 1, Survivor: 20}: {{Bytes: ashlar.RegionSize, Files: 1}},
			{Layer: tierLayer + 1, Survivor: 21}: {{}},
			{Layer: tierLayer - 1}:               nil,
		} {
			if got := measure(l); !slices.Equal(got, want) {
				c.t.Errorf("%+v: got %+v, want %+v", l, got, want)
			}
		}
	})
}
