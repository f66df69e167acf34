package chunkserver

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/repair"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// salvage asks the primary of group 1 to salvage a layer. It names the disks of the running nodes.
func (c *testbed) salvage(layer ashlar.LayerID) (result wire.Salvaged) {
	c.tb.Helper()
	m := &wire.SalvageLayers{Layers: []ashlar.LayerID{layer}}
	for _, n := range c.nodes {
		if n.cs != nil {
			m.Disks = append(m.Disks, wire.DiskAddr{Disk: n.cs.disks[0].number(), Addr: n.addr})
		}
	}
	if err := c.hard(1, func(ctx context.Context, _ *ashlar.Group, addr string, _ bool) error {
		return c.asMaster(ctx, addr, m, &result)
	}); err != nil {
		c.tb.Fatal(err)
	}
	return result
}

// loseNewerVersion leaves node 1 absent with the only version of layer 5, which is outdated.
func loseNewerVersion(t *testing.T, nodes int) (c *testbed, old []byte) {
	c, old = damagedTestbed(t, nodes, 0, 1)
	c.leader.describesLayers.Store(true)
	c.leave(1)
	c.mustWrite(1, 5, 0, 0, pattern(64<<10, 9))
	c.mustSync(5)
	n := c.nodes[0]
	n.stop()
	n.remove(t, chunkFiles(t, n.fs, "disk/chunks")...)
	n.start()
	c.wantUnreadable(5, 0)
	return c, old
}

// I-15
func TestASalvageTakesAnOutdatedVersionOnlyWhenAllDisksHaveAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, old := loseNewerVersion(t, 2)
		if got := c.salvage(5); got.Blocks != 0 || got.Cause == "" {
			t.Fatalf("with an absent disk: %+v", got)
		}
		c.rejoin(1, 2)
		if got := c.salvage(6); got != (wire.Salvaged{}) {
			t.Fatalf("for another layer: %+v", got)
		}
		c.wantUnreadable(5, 0)
		if got := c.salvage(5); got != (wire.Salvaged{Blocks: 16}) {
			t.Fatalf("got %+v, want 16 blocks", got)
		}
		c.wantStored(5, old, 0, 1)
		if len(c.leader.health.ambiguous) == 0 {
			t.Error("the masters were not told of the salvaged blocks")
		}
	})
}

func TestASalvageReportsTheTotalOfSeparateRanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := loseNewerVersion(t, 2)
		c.mustWrite(1, 5, 0, 5*4096, pattern(4096, 3))
		c.rejoin(1, 2)
		got, highest := c.salvage(5), uint32(0)
		for _, m := range c.health().ambiguous {
			highest = max(highest, m.Blocks)
		}
		if got.Blocks != 15 || highest != 15 {
			t.Errorf("%d blocks were salvaged and %d are listed, want 15", got.Blocks, highest)
		}
	})
}

func TestASalvageFindsTheBytesOfAReplacedReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, old := loseNewerVersion(t, 3)
		c.change(1, func(g *ashlar.Group) {
			g.Members[1] = ashlar.Member{Disk: c.nodes[2].cs.disks[0].number(), State: ashlar.Syncing}
		})
		c.eventually("rebuilt", func() bool { return c.inSync(1) == 2 })
		c.nodes[1].start()
		c.eventually("offered", func() bool { return len(c.nodes[0].cs.disks[0].store.Unresolved().In(1)[0].Awaited) == 0 })
		c.salvage(5)
		c.wantStored(5, old, 0, 2)
	})
}

func TestASalvageKeepsTheBytesOfARottedBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 1, 0)
		c.nodes[0].stop()
		c.nodes[0].overwrite(t, testDataOff, []byte("rot"))
		c.nodes[0].start()
		c.wantUnreadable(5, 0)
		c.salvage(5)
		copy(want, "rot")
		c.mustRead(1, 5, 0, 0, want)
	})
}

// outdateUpperLayer builds a stack from layer 5 up, with layer 20 on top. The last given layer overwrites four
// blocks. Node 1 is absent, and has missed one more write to that layer.
func outdateUpperLayer(t *testing.T, layers ...ashlar.LayerID) (c *testbed, kept []byte) {
	c, kept = damagedTestbed(t, 2, 0, 1)
	c.leader.describesLayers.Store(true)
	upper := layers[len(layers)-1]
	for i, l := range layers[1:] {
		c.freeze(layers[i], l)
		c.mustWrite(1, l, 0, 0, kept[:4096])
	}
	slices.Reverse(kept[:4*4096])
	c.mustWrite(1, upper, 0, 0, kept[:4*4096])
	c.mustSync(upper)
	c.awaitCommits()
	c.leave(1)
	c.mustWrite(1, upper, 0, 0, pattern(4096, 9))
	c.freeze(upper, 20)
	return c, kept
}

// loseUpperLayer leaves node 1 absent with the only version of layer 10, which has missed one write.
func loseUpperLayer(t *testing.T) (c *testbed, kept []byte) {
	c, kept = outdateUpperLayer(t, 5, 10)
	c.nodes[0].damageChunk(t, 10, "file")
	c.wantUnreadable(20, 1)
	return c, kept
}

// I-16
func TestASalvageAfterAMergePrefersAnotherReplicaToTheSnapshot(t *testing.T) {
	for name, merge := range bothMerges {
		for _, other := range []string{"secondary", "primary", "replaced"} {
			runInBubble(t, name+"/"+other, func(t *testing.T) {
				c, kept := loseUpperLayer(t)
				if other == "replaced" {
					c.change(1, func(g *ashlar.Group) { g.Members = g.Members[:1] })
					c.nodes[1].start()
				} else {
					c.rejoin(1, 2)
				}
				if other == "primary" {
					c.lead(1)
				}
				merge(c)
				c.lead(0)
				c.wantUnreadable(20, 1)
				<-time.After(2 * offerEvery)
				c.salvage(5)
				c.salvage(10)
				c.mustRead(1, 20, 0, 0, kept)
			})
		}
	}
}

// I-16
func TestAMergeTakesNoRemainsFromTheLowerLayerOfAnotherReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, kept := loseUpperLayer(t)
		c.rejoin(1, 2)
		ahead := c.nodes[1]
		c.eventually("the chunk awaits no disk", func() bool {
			return ahead.cs.disks[0].store.Unresolved().Awaited(chunkstore.Key{Group: 1, Layer: 10}) == nil
		})
		ahead.spoil(8)
		if err := ahead.cs.disks[0].store.Take(1, 5, 10, 0, 1, c.groupNow(1).Epoch+1, nil); err != nil {
			t.Fatal(err)
		}
		c.merge(5, 10)
		c.salvage(10)
		c.mustRead(1, 20, 0, 4*4096, kept[4*4096:])
	})
}

// I-16
func TestAReplacedReplicaKeepsAChunkThatWasMergedDownUnresolved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 2, func(n *node) { n.patience = time.Millisecond })
		c.makeGroup(1, 0, 1)
		c.leader.describesLayers.Store(true)
		c.freeze(5, 10) // layer 5 lacks the chunk
		kept := pattern(8192, 1)
		c.mustWrite(1, 10, 0, 0, kept)
		c.mustSync(10)
		c.awaitCommits()
		c.leave(1)
		c.mustWrite(1, 10, 0, 0, pattern(4096, 9))
		c.freeze(10, 20)
		c.nodes[0].damageChunk(t, 10, "file")
		c.wantUnreadable(20, 1)
		c.change(1, func(g *ashlar.Group) { g.Members = g.Members[:1] })
		c.nodes[1].start()
		c.mergeDown(5, 10)
		<-time.After(2 * offerEvery)
		c.salvage(5)
		c.mustRead(1, 20, 0, 0, kept)
	})
}

// Layer 11 is a snapshot of layer 5. The replaced replica has missed the upward merge of its sibling.
func TestASalvageGivesASnapshotNoBlocksThatWereMergedUpwards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		c.freeze(5, 10, 11)
		c.mustWrite(1, 10, 0, 0, pattern(4096, 2))
		c.freeze(10, 20)
		c.awaitCommits()
		c.leave(1)
		c.change(1, func(g *ashlar.Group) { g.Members = g.Members[:1] })
		c.merge(10, 20)
		c.leader.describesLayers.Store(true)
		for _, n := range c.nodes {
			n.damageChunk(t, 5, "file")
		}
		c.wantUnreadable(11, 0)
		c.nodes[1].start()
		<-time.After(2 * offerEvery)
		c.salvage(5)
		c.mustRead(1, 11, 0, 0, make([]byte, 4096))
	})
}

// Only node 1 has merged the chunk upwards. After its power loss, nothing proves that its blocks are the lower ones. I-16
func TestAResyncKeepsUnprovenMergedBlocksForASalvage(t *testing.T) {
	for _, events := range []string{"file:0:5 power:1", "both:0:5 power:1", "both:0:5 power:1 power:1",
		"both:0:5 power:1 lead:1", "both:0:5 power:1 lead:1 repair:1:10 file:0:10 scrub:5"} {
		for _, merged := range []bool{false, true} {
			runInBubble(t, fmt.Sprint(events, " merged ", merged), func(t *testing.T) {
				s, finish := interruptOperation(t, "take 01 "+events)
				if merged {
					finish()
				}
				s.wantUnreadable(10, 0)
				s.salvage(5)
				s.salvage(10)
				s.mustRead(1, 10, 0, 0, s.want)
			})
		}
	}
}

// flaggedReplies adds flags to the blocks that other replicas send.
type flaggedReplies struct {
	repair.Cluster
	flags wire.BlockFlags
}

func (c flaggedReplies) Ask(ctx context.Context, p repair.Peer, req, reply wire.Message) error {
	err := c.Cluster.Ask(ctx, p, req, reply)
	if blocks, ok := reply.(*wire.Blocks); ok {
		for i := range blocks.List {
			blocks.List[i].Flags |= c.flags
		}
	}
	return err
}

// I-15
func TestAResyncDoesNotTakeAWriteInFlightForMergedBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := interruptOperation(t, "take 01")
		g := s.groupNow(1)
		for flags, want := range map[wire.BlockFlags]int{0: 4096, wire.BlockInFlight: 0} {
			r := s.nodes[0].cs.incarnation.Load().primary(1).repairer(g.Epoch)
			r.Cluster = flaggedReplies{r.Cluster, flags}
			sent := &wire.Blocks{List: []wire.Block{{State: chunkstore.Lost}}}
			err := r.KeepMergedBytes(t.Context(), chunkstore.Key{Group: 1, Layer: 5}, g.Members[1].Disk, sent)
			if got := len(sent.List[0].Data); err != nil || got != want {
				t.Errorf("with flags %v, the block got %d bytes, want %d: %v", flags, got, want, err)
			}
		}
	})
}

// Node 0 loses its upper chunk file in a power loss, so those blocks count as torn. I-16
func TestASalvageAfterAMergeOfTornBlocksPrefersAnotherReplicaToTheSnapshot(t *testing.T) {
	for name, merge := range bothMerges {
		runInBubble(t, name, func(t *testing.T) {
			c, kept := outdateUpperLayer(t, 5, 10)
			<-time.After(2 * time.Second) // the catalog becomes durable
			c.nodes[0].losePower()
			c.nodes[0].damageChunk(t, 10, "file")
			c.rejoin(0, 1)
			c.wantUnreadable(20, 1)
			c.rejoin(1, 2)
			merge(c)
			c.wantUnreadable(20, 1)
			c.salvage(5)
			c.salvage(10)
			c.mustRead(1, 20, 0, 0, kept)
		})
	}
}

// I-16
func TestASalvagePrefersAReplicaThatMissedManyMergesToTheSnapshot(t *testing.T) {
	layers := []ashlar.LayerID{5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}
	for _, direction := range []string{"up", "down", "up then down"} {
		runInBubble(t, direction, func(t *testing.T) {
			c, kept := outdateUpperLayer(t, layers...)
			c.nodes[0].damageChunk(t, 15, "file")
			c.wantUnreadable(20, 1)
			c.change(1, func(g *ashlar.Group) { g.Members = g.Members[:1] })
			c.nodes[1].start()
			for _, l := range layers[1:] {
				switch {
				case direction == "down":
					c.mergeDown(5, l)
				case direction == "up then down" && l == 15:
					c.mergeDown(14, l)
				default:
					c.merge(l-1, l)
				}
			}
			c.wantUnreadable(20, 1)
			<-time.After(2 * offerEvery)
			for _, l := range []ashlar.LayerID{5, 14, 15} {
				c.salvage(l)
			}
			c.mustRead(1, 20, 0, 0, kept)
		})
	}
}

// I-16
func TestASalvageAfterAMergeOfZeroedBlocksPrefersAnotherReplicaToTheSnapshot(t *testing.T) {
	for name, merge := range bothMerges {
		runInBubble(t, name, func(t *testing.T) {
			c, kept := outdateUpperLayer(t, 5, 10)
			c.nodes[0].damageChunk(t, 10, "record")
			c.nodes[0].damageChunk(t, 10, "blank")
			c.wantUnreadable(20, 1)
			c.rejoin(1, 2)
			merge(c)
			c.wantUnreadable(20, 1)
			c.salvage(5)
			c.salvage(10)
			c.mustRead(1, 20, 0, 0, kept)
		})
	}
}
