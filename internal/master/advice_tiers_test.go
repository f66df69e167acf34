package master

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// breakDisk makes one of a chunkserver's disks fail.
func (f *fakeServer) breakDisk(i int) { f.snapshot(func() { f.disks[i].Error = "I/O error" }) }

// restart replaces a chunkserver by its next incarnation, whose disks work.
func (s *fakeShards) restart(c *cluster, f *fakeServer) *fakeServer {
	f.stop()
	var disks []byte
	for _, d := range f.disks {
		disks = append(disks, d.UUID[0])
	}
	return s.attach(c.fakeServerAt(f.name, f.addr, f.inc+1, disks...))
}

func (s *fakeShards) setHolding(f func(*wire.Holding)) { s.with(func() { s.holding = f }) }

func (s *fakeShards) setGroup(f func(*wire.GroupTier)) { s.with(func() { s.group = f }) }

// newLabeledTier starts three nodes with replicas on disks 1 to 3, and three nodes with shards on disks 4 to 6.
func newLabeledTier(t *testing.T) (c *cluster, cold []*fakeServer, shards *fakeShards) {
	c, _, cold, shards = newLabeledTierWith(t)
	return c, cold, shards
}

// newLabeledTierWith also returns the nodes with the replicas.
func newLabeledTierWith(t *testing.T) (c *cluster, hot, cold []*fakeServer, shards *fakeShards) {
	c, hot = newPool(t, wire.SetPool{Replicas: 2}, 3, 1)
	conn, shards := c.dial("admin"), new(fakeShards)
	for i, s := range hot {
		shards.attach(s)
		c.do(conn, &wire.SetDisk{Disk: ashlar.DiskID(i + 1), Relabel: true, Labels: []string{"ssd"}}, nil)
	}
	c.setPool(wire.SetPool{Relabel: true, Labels: []string{"ssd"}})
	for id := range byte(3) {
		cold = append(cold, c.addColdNode(shards, id+4))
	}
	c.do(conn, &wire.SetTier{Pool: "default", Code: code21, Labels: []string{"hdd"}}, nil)
	c.awaitTier("all sets are open", allOpen)
	return c, hot, cold, shards
}

func (c *cluster) addColdNode(shards *fakeShards, disk byte) *fakeServer {
	s := shards.attach(c.fakeServer(fmt.Sprint("s", disk), 1, disk))
	c.do(c.dial("admin"), &wire.SetDisk{Disk: s.reg.Disks[0], Relabel: true, Labels: []string{"hdd"}}, nil)
	return s
}

func TestAdviceForMissingShardsLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cold, shards := newLabeledTier(t)
		a := c.administrator()
		a.Healthy(wire.ProblemMastersCount)
		c.setPool(wire.SetPool{Pause: true})
		cold[0].breakDisk(0)
		a.Follow(a.Problem(wire.ProblemShardsDegraded, "(?s)none to spare.*not rebuilt or moved while repair is paused").Next)
		a.Problem(wire.ProblemShardsDegraded, "the rebuild is waiting for disk 4 to return, or for a replacement disk with free space$")
		a.Problem(wire.ProblemDiskFailed, "no other disk can take its shards")
		if st := c.status(); st.Settled || st.Health != "at risk" {
			t.Errorf("the cluster is %s, and settled is %v", st.Health, st.Settled)
		}

		shards.setHolding(func(h *wire.Holding) {
			if h.Disk == 7 {
				h.CompleteIn, h.MissingBytes, h.Blocked = 0, 1<<20, 1
			}
		})
		c.addColdNode(shards, 7)
		a.Problem(wire.ProblemShardsDegraded, "the shards are being rebuilt or moved")
		a.Problem(wire.ProblemShardsBlocked, "bring back every node and disk")
		c.refused(&wire.SetDisk{Disk: 4, Remove: true}, ashlar.Busy, "some encoded data would have too few intact shards")
		shards.restart(c, cold[0])
		shards.setHolding(nil)
		a.Healthy(wire.ProblemMastersCount)
	})
}

func TestAdviceForUnavailableShardsNamesTheFilesAndLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, servers, shards := newTier(t, 3)
		a, conn := c.administrator(), c.dial("admin")
		dir := ashlar.Inode(c.status().Volumes[0].Root)
		encoded := c.makeFile(conn, dir, "encoded")
		c.makeFile(conn, dir, "replicated")
		for _, s := range servers {
			s.handle((&wire.ListColdLayers{}).Kind(), func(_ context.Context, r *rpc.Request) (wire.Message, error) {
				if r.Msg.(*wire.ListColdLayers).After == 0 {
					return &wire.ColdLayers{Layers: []ashlar.LayerID{1}, More: true}, nil
				}
				return &wire.ColdLayers{Layers: []ashlar.LayerID{encoded.Object.Layer}}, nil
			})
		}
		c.setPool(wire.SetPool{Replicas: 3})
		eventually(t, "every group has three replicas", func() bool { return c.status().Redundant })
		servers[0].breakDisk(0)
		a.Problem(wire.ProblemTierRetaining, "the space is freed when")
		servers[1].breakDisk(0)
		a.Problem(wire.ProblemShardsUnavailable, "these sets are waiting for disk 1, disk 2")
		a.Problem(wire.ProblemDiskFailed, "shards that cannot be rebuilt")

		var names []string
		err := c.adminConn().FindUnavailableFiles(c.ctx(), nil, func(f report.AffectedFile) bool {
			names = append(names, f.Text())
			return true
		}, nil)
		if err != nil || len(names) != 1 || !strings.HasSuffix(names[0], ":/encoded") {
			t.Errorf("the unavailable files are %q, with the error %v", names, err)
		}
		shards.restart(c, servers[0])
		shards.restart(c, servers[1])
		a.Healthy(wire.ProblemMastersCount)
	})
}

func TestAdviceForAnAbsentShardDiskLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cold, shards := newLabeledTier(t)
		a, old := c.administrator(), cold[0]
		old.stop()
		empty := shards.attach(c.fakeServerAt(old.name, old.addr, 2))
		a.Problem(wire.ProblemShardsDegraded, "the rebuild is waiting for disk 4 to return")
		shards.setGroup(func(g *wire.GroupTier) { g.Pause = wire.TierNoOpenSet })
		a.Problem(wire.ProblemTierPaused, "(?s)new data stays on the replicas.*the tier continues when its disks are back")
		empty.disks = old.disks
		shards.restart(c, empty)
		shards.setGroup(nil)
		a.Healthy(wire.ProblemMastersCount)
	})
}

func TestAdviceForADownNodeThatHasOnlyShardsKeepsItsDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cold, shards := newLabeledTier(t)
		a := c.administrator()
		cold[0].stop()
		a.Problem(wire.ProblemNodeDown, "do not empty its disks, because they hold shards")
		a.Problem(wire.ProblemShardsDegraded, "waiting for node s4 to return, or for a replacement disk with free space$")
		shards.restart(c, cold[0])
		a.Healthy(wire.ProblemMastersCount)
	})
}

func TestAdviceForStripesThatMayBeUnreadableLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cold, shards := newLabeledTier(t)
		a := c.administrator()
		cold[0].stop()
		shards.setHolding(func(h *wire.Holding) {
			if h.Disk == 5 {
				h.MissingBytes = 1
			}
		})
		a.Problem(wire.ProblemShardsBlocked, "(?s)some stripes in .* may be unreadable.*bring back every node")
		shards.restart(c, cold[0])
		shards.setHolding(nil)
		a.Healthy(wire.ProblemMastersCount)
	})
}

func TestShardsThatAreRebuiltOrDrainedShowTheirProgress(t *testing.T) {
	for _, reason := range []string{report.RepairRestore, report.RepairDrain} {
		t.Run(reason, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, cold, shards := newLabeledTier(t)
				const size, rate = 100 << 20, 1 << 20 // of each set
				missing := func(bytes uint64) {
					shards.setHolding(func(h *wire.Holding) {
						if h.Disk == 7 {
							h.CompleteIn, h.MissingBytes = 0, bytes
						}
					})
				}
				missing(size)
				if reason == report.RepairRestore {
					cold[0].breakDisk(0)
					c.administrator().Problem(wire.ProblemDiskFailed, "disk 4")
				}
				c.setPool(wire.SetPool{Pause: true}) // or the new disk would get shards for balance
				receiver := c.addColdNode(shards, 7)
				c.do(c.dial("admin"), &wire.SetDisk{Disk: 4, Drain: true}, nil)
				c.setPool(wire.SetPool{Resume: true})
				repair := func() report.Repair { return c.status().Pools[0].Repair }
				sets := uint64(c.status().Disks[3].ShardSets)
				eventually(t, "all shards have a destination", func() bool { return repair().Left >= sets*size })
				<-time.After(5 * time.Second)
				sets = uint64(repair().ShardSets)
				for second := range uint64(40) {
					missing(size - (second+1)*rate)
					receiver.snapshot(func() { receiver.copied += sets * rate })
					<-time.After(time.Second)
				}
				r := repair()
				if r.Reason != reason || r.Done != sets*40*rate || r.Left != sets*60*rate || r.Rate/sets < rate*8/10 || r.Rate/sets > rate*12/10 || r.Time < 50 || r.Time > 70 {
					t.Errorf("the progress of %d sets is %+v", sets, r)
				}
				if reason == report.RepairRestore {
					c.administrator().Problem(wire.ProblemShardsDegraded, "to copy, done in about")
				}
				shards.setHolding(nil)
				eventually(t, "nothing is left", func() bool { r := repair(); return !r.Active() && r.Done+r.Left == 0 && r.Reason == "" })
			})
		})
	}
}

func TestAdviceForAPausedTierLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cold, shards := newLabeledTier(t)
		a := c.administrator()
		pause := func(reason wire.TierPause) { shards.setGroup(func(g *wire.GroupTier) { g.Pause = reason }) }
		cold[0].setFree(0)
		pause(wire.TierNoOpenSet)
		a.Problem(wire.ProblemTierPaused, "no disks can take new stripes: the suitable disks are too full")
		pause(wire.TierNoSpace)
		a.Problem(wire.ProblemTierPaused, "free some space for the pool")
		pause(wire.TierFailing)
		a.Problem(wire.ProblemTierPaused, "the primaries retry automatically")
		cold[0].breakDisk(0)
		a.Problem(wire.ProblemTierPaused, "first bring back disk 4, and resolve the other problems")
		shards.restart(c, cold[0])
		pause(wire.TierRunning)
		a.Healthy(wire.ProblemMastersCount)
	})
}

func TestAdviceForMisplacedShardsLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cold, shards := newLabeledTier(t)
		a := c.administrator()
		cold[0].stop()
		cold[1].stop()
		shards.attach(c.fakeServerAt(cold[0].name, cold[0].addr, 2))
		shards.attach(c.fakeServerAt(cold[1].name, cold[1].addr, 2, 4, 5)) // disk 4 has moved
		a.Problem(wire.ProblemShardsMisplaced, "(?s)in one node.*no other disk can take the shards")
		c.addColdNode(shards, 7)
		a.Healthy(wire.ProblemMastersCount)
	})
}

func TestAdviceForShardsWithoutSettingsLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, servers := newPool(t, wire.SetPool{Replicas: 2}, 3, 1)
		a, pool := c.administrator(), c.status().Pools[0].ID
		shards := &fakeShards{extra: []wire.Holding{{Disk: 1, Set: 9, Position: 1, Pool: pool, Code: code21, Stored: true}}}
		shards.attach(servers[0])
		a.Problem(wire.ProblemShardsUnavailable, "bring back any other disk that has shards")
		shards.attach(servers[1])
		shards.attach(servers[2])
		c.awaitTier("the set has all its members", func(st report.TierStatus) bool { return st.Sets.Closed == 1 })
		a.Follow(a.Problem(wire.ProblemTierUnconfigured, "--code 2.1").Next, "tier off")
		eventually(t, "the tier is gone", func() bool { return len(c.status().Tiers) == 0 })
		a.Healthy(wire.ProblemMastersCount)
	})
}

func TestAdviceForARemovalThatWaitsForADiskLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cold, shards := newLabeledTier(t)
		a, old := c.administrator(), cold[0]
		old.stop()
		shards.attach(c.fakeServerAt(old.name, old.addr, 2))
		shards.setGroup(func(g *wire.GroupTier) { g.ColdBytes = 0 })
		eventually(t, "the removal begins", func() bool { return c.adminConn().RemoveTier(c.ctx(), "default") == nil })
		a.Follow(a.Problem(wire.ProblemTierPaused, "the removal of the cold tier of pool default is waiting for disk 4").Next)
		eventually(t, "the tier is gone", func() bool { return len(c.status().Tiers) == 0 })
		a.Healthy(wire.ProblemMastersCount)
	})
}
