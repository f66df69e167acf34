package chunkserver

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// bothMerges are the two ways to merge the layers 5 and 10.
var bothMerges = map[string]func(*testbed){
	"up":   func(c *testbed) { c.merge(5, 10) },
	"down": func(c *testbed) { c.mergeDown(5, 10) },
}

// overwrittenStack returns two replicas with 16 blocks in layer 5, of which layer 10 overwrites 12. Layer 20 is on top.
func overwrittenStack(t *testing.T) (*testbed, []byte) {
	c, want := damagedTestbed(t, 2, 0, 1)
	c.freeze(5, 10)
	slices.Reverse(want[:12*4096])
	c.mustWrite(1, 10, 0, 0, want[:12*4096])
	c.freeze(10, 20)
	c.awaitCommits()
	return c, want
}

func (c *testbed) mergeDownOnce() error {
	g := c.groupNow(1)
	return c.asMaster(c.tb.Context(), g.Members[g.Primary()].Addr, &wire.MergeDown{Group: 1, Epoch: g.Epoch, Term: 1, Lower: 5, Upper: 10}, new(wire.MergeReply))
}

// unlinkLayer removes the file of chunk 0 of layer 5 or 10.
func (n *node) unlinkLayer(t *testing.T, l ashlar.LayerID) {
	files := chunkFiles(t, n.fs, "disk/chunks")
	slices.Sort(files)
	if err := n.fs.Remove(files[l/10]); err != nil {
		t.Fatal(err)
	}
}

// I-16, I-17
func TestAMergeMovesABadBlockWhoseOnlyCopyIsOffline(t *testing.T) {
	for name, merge := range bothMerges {
		runInBubble(t, name, func(t *testing.T) {
			c, want := overwrittenStack(t)
			c.leave(1)
			c.nodes[0].spoil(3, 14)
			merge(c)
			c.wantUnreadable(20, 3)
			c.wantUnreadable(20, 14)
			c.mustRead(1, 20, 0, 4*4096, want[4*4096:14*4096])
			c.rejoin(1, 2)
			c.wantStored(20, want, 0, 1)
		})
	}
}

// I-17
func TestAMergeEndsWithBadBlocksOnEveryReplica(t *testing.T) {
	for name, merge := range bothMerges {
		runInBubble(t, name, func(t *testing.T) {
			c, want := overwrittenStack(t)
			c.nodes[0].spoil(0, 2, 13, 15)
			c.nodes[1].spoil(0, 3, 14, 15)
			merge(c)
			for lead := range c.nodes {
				c.lead(lead)
				c.wantUnreadable(20, 0)
				c.wantUnreadable(20, 15)
				c.mustRead(1, 20, 0, 4096, want[4096:15*4096])
			}
		})
	}
}

// I-16
func TestAVanishedChunkStaysInItsLayerUntilItsReplicaReturns(t *testing.T) {
	for name, merge := range bothMerges {
		runInBubble(t, name, func(t *testing.T) {
			c, want := overwrittenStack(t)
			c.leave(1)
			c.nodes[0].close(t)
			c.nodes[0].unlinkLayer(t, 10)
			c.wantUnreadable(20, 0)
			merged := make(chan struct{})
			go func() { defer close(merged); merge(c) }()
			select {
			case <-merged:
				t.Fatal("the merge has not waited")
			case <-time.After(2 * time.Second):
			}
			c.rejoin(1, 2)
			<-merged
			c.wantStored(20, want, 0, 1)
		})
	}
}

// I-16
func TestADownwardMergeKeepsItsSourceIfTheOpenTargetHasVanished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := overwrittenStack(t)
		c.leave(1)
		c.mustRead(1, 20, 0, 0, want)
		c.nodes[0].unlinkLayer(t, 5)
		if err := c.mergeDownOnce(); err == nil {
			t.Error("the merge has not noticed the missing file")
		}
		c.nodes[0].stop() // closes the deleted file before the audit copies it
		c.nodes[0].start()
		c.mustRead(1, 20, 0, 0, want[:12*4096])
		c.rejoin(1, 2)
		c.mergeDown(5, 10)
		c.mustRead(1, 20, 0, 0, want)
	})
}

func TestAScrubDoesNotBlameADiskForAnInterruptedCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := overwrittenStack(t)
		c.mergeStepOn(1, wire.StepCopy)
		if _, repaired := c.scrub(t); repaired == 0 || c.nodes[0].cs.disks[0].info().Damaged > 0 {
			t.Errorf("%d blocks differed, and the disk counts %d", repaired, c.nodes[0].cs.disks[0].info().Damaged)
		}
		c.mergeDown(5, 10)
		c.wantStored(20, want, 0, 1)
	})
}
