package chunkserver

import (
	"strings"
	"testing"
	"testing/synctest"
)

// loseAllPower stops both nodes, and leaves node 0 as the last in-sync replica.
func (c *testbed) loseAllPower() {
	for _, n := range c.nodes {
		if n.cs != nil {
			n.losePower()
		}
	}
	c.dead(1)
}

// startRecovery starts node 0, and returns when its recovery waits for node 1.
func (c *testbed) startRecovery() {
	n := c.nodes[0]
	n.start()
	c.eventually("the new epoch is recorded", func() bool {
		rec, _ := n.cs.disks[0].store.Group(1)
		return rec.Adopted == c.groupNow(1).Epoch
	})
	if synctest.Wait(); !n.cs.disks[0].store.Unverified(1) {
		c.tb.Fatal("the recovery has not waited for the other replica")
	}
}

// Both replicas lose power. The primary loses a chunk file, and loses power again before the other
// replica returns. I-16
func TestASecondPowerLossKeepsTheSourcesOfARecovery(t *testing.T) {
	for _, script := range []string{
		"off remove start off",
		"list off remove start read off",
		"list off start off start off remove",
	} {
		runInBubble(t, script, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.leader.describesLayers.Store(true)
			n := c.nodes[0]
			for step := range strings.FieldsSeq(script) {
				switch step {
				case "list": // the first sync of a new epoch makes the catalog durable
					c.first(1, 0)
					c.mustWrite(1, 5, 0, 0, want)
					c.mustSync(5)
				case "off":
					c.loseAllPower()
				case "remove":
					n.damageChunk(t, 5, "file")
				case "start":
					c.startRecovery()
				case "read": // it waits for the end of the recovery
					c.wantUnreadable(5, 0)
				}
			}
			n.start()
			c.rejoin(1, 2)
			c.wantStored(5, want, 0, 1)
		})
	}
}

// A replica that shared a power loss with the primary can miss a sync later. I-15
func TestAnEarlierPowerLossDoesNotMakeAReplicaCurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		n := c.nodes[0]
		c.loseAllPower()
		n.start()
		c.rejoin(1, 2)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 9))
		c.nodes[1].losePower()
		c.dead(1)
		c.mustSync(5)
		n.damageChunk(t, 5, "file")
		c.rejoin(1, 2)
		c.wantUnreadable(5, 0)
	})
}
