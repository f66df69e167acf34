package chunkserver

import (
	"bytes"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// runSpaceTest runs a test in which retired stripes do not expire, and no audit is periodic.
func runSpaceTest(t *testing.T, test func(*tierBed)) {
	runTierTestWith(t, 24*time.Hour, 24*time.Hour, test)
}

// setFree changes the size of a node's disk, so that some bytes are free beside its reserve.
func (c *tierBed) setFree(node int, bytes uint64) {
	u := c.store(node).Usage()
	c.nodes[node].fs.SetCapacity(u.Total - u.Free + bytes)
}

// moveFirstPosition gives the first position of the empty set to a node.
func (c *tierBed) moveFirstPosition(node int) {
	first := wire.ShardHolder{Disk: c.nodes[node].cs.disks[0].number(), Role: wire.HolderComplete}
	c.editTier(func(f *fakeTier) { f.sets[0].Holders = append([]wire.ShardHolder{first}, f.sets[0].Holders[1:]...) })
}

// retireOneStripe encodes the chunk twice.
func (c *tierBed) retireOneStripe() (retired, live wire.StripeID) {
	retired = c.encode()
	c.overwrite(0, testChunk)
	live = c.awaitCold(0, 1)
	c.awaitShards("the first stripe is retired", retired, 0, 3)
	<-time.After(10 * time.Second) // the audits end
	return retired, live
}

func TestRetiredStripesAreRemovedWhenADiskRunsShortOfSpace(t *testing.T) {
	runSpaceTest(t, func(c *tierBed) {
		retired, live := c.retireOneStripe()
		c.setFree(firstHolder, 0)
		short := time.Now()
		if c.awaitShards("the retired stripe is removed", retired, 0, 0); time.Since(short) > 3*time.Second {
			c.t.Errorf("the stripe was removed after %v", time.Since(short))
		}
		c.staysLive(live)
	})
}

func TestADegradedGroupRemovesOnlyRetiredStripesForSpace(t *testing.T) { // I-18
	runSpaceTest(t, func(c *tierBed) {
		retired, live := c.retireOneStripe()
		c.takeOffline()
		c.remove(tierLayer)
		c.staysLive(live)
		if _, n := c.shards(retired); n != 3 {
			c.t.Fatal("the retired stripe was removed although its disks have space")
		}
		c.setFree(firstHolder, 0)
		c.awaitShards("the retired stripe is removed", retired, 0, 0)
		c.staysLive(live) // the absent replica references it
	})
}

func TestADegradedGroupKeepsARetiredStripeThatItReferences(t *testing.T) { // I-18
	runSpaceTest(t, func(c *tierBed) {
		id := c.encode()
		c.takeOffline()
		if err := c.nodes[2].cs.incarnation.Load().shards.Retire(c.t.Context(), []wire.StripeID{id}); err != nil {
			c.t.Fatal(err)
		}
		c.setFree(firstHolder, 0)
		c.awaitShards("the stripe is reinstated", id, 3, 0)
		c.check()
	})
}

func TestRetiredShardsCauseNoEarlyEncoding(t *testing.T) {
	runSpaceTest(t, func(c *tierBed) {
		const chunks = 16
		c.setMode(wire.TierEncode)
		c.moveFirstPosition(0)
		for chunk := range uint32(chunks) {
			c.mustWrite(1, tierLayer, chunk, 0, c.want)
		}
		c.eventually("all chunks are cold", func() bool { return c.report().ColdBytes == chunks*testChunk })
		c.editTier(func(f *fakeTier) { f.policies[0].AfterMs = 86_400_000 })
		c.remove(tierLayer)
		<-time.After(10 * time.Second)
		c.mustWrite(1, tierLayer+1, 0, 0, c.want)

		// The disk has 75 % in use, but less than 70 % without the retired shards.
		u := c.store(0).Usage()
		used := u.Total - u.Reserve - u.Free
		c.setFree(0, used/3)
		if <-time.After(10 * time.Second); c.localBytes(0) != testChunk {
			c.t.Errorf("the new chunk was encoded with %d bytes in use, of which %d are retired", used, chunks*testChunk/2)
		}
	})
}

func TestAWriteWaitsForTheShardsOfAnotherPoolToBeRemoved(t *testing.T) {
	runSpaceTest(t, func(c *tierBed) {
		c.setMode(wire.TierEncode)
		c.moveFirstPosition(0)
		c.editTier(func(f *fakeTier) { f.policies[0].Pool, f.sets[0].Pool = 5, 5 })
		c.setFree(0, 0)
		<-time.After(2 * time.Second) // the primary gets the map
		g := c.groupNow(1)
		err := c.nodes[0].onlyReplica().space.check(c.t.Context(), c.makeWrite(&g, tierLayer, 1, 0, c.want, 1))
		if ashlar.KindOf(err) != ashlar.Overloaded {
			c.t.Errorf("the write returns %v", err)
		}
	})
}

func TestACompressedStripeIsRewrittenAfterADiscard(t *testing.T) {
	for name, failover := range map[string]bool{"by the same primary": false, "by another primary": true} {
		t.Run(name, func(t *testing.T) {
			runSpaceTest(t, func(c *tierBed) {
				copy(c.want, bytes.Repeat([]byte{7}, testChunk/2))
				c.mustWrite(1, tierLayer, 0, 0, c.want)
				c.setMode(wire.TierEncode)
				c.editTier(func(f *fakeTier) { f.policies[0].Compress = true })
				first := c.awaitCold(0, 1)
				if failover {
					c.lead(1)
				}
				if <-time.After(10 * time.Second); c.stripeOn(0) != first {
					c.t.Fatal("the unchanged chunk was encoded again")
				}

				c.zero(1, tierLayer, 0, testChunk/2, testChunk/2) // the incompressible half
				clear(c.want[testChunk/2:])
				c.awaitShards("the first stripe is retired", first, 0, 3)
				if second := c.awaitCold(0, 1); second.StoredBytes() > first.StoredBytes()/10 {
					c.t.Errorf("the stripes have %d and %d bytes", first.StoredBytes(), second.StoredBytes())
				}
				c.check()
			})
		})
	}
}
