package chunkserver

import (
	"bytes"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
)

// tornOnPrimary returns a group in which only node 0 runs. Its block 0 may be torn, and has the bytes left.
// Node 1 has missed the epoch of the power loss, in which the function last has run.
func tornOnPrimary(t *testing.T, left []byte, last func(*testbed)) (c *testbed, old []byte) {
	c, old = damagedTestbed(t, 3, 0, 1, 2)
	c.awaitCommits()
	c.leave(1)
	last(c)
	c.mustSync(5)
	n := c.nodes[0]
	n.losePower()
	c.nodes[2].losePower()
	c.dead(2)
	n.overwrite(t, testDataOff, left)
	n.start()
	c.wantUnreadable(5, 0)
	return c, old[:4096]
}

// The receiver keeps its bytes, never serves them, and still needs no salvage as the primary. I-15, I-16
func TestTheZerosOfATornBlockReplaceNoBytesInAResync(t *testing.T) {
	for _, third := range []string{"valid", "torn"} {
		runInBubble(t, third, func(t *testing.T) {
			want := make([]byte, 4096)
			c, old := tornOnPrimary(t, want, func(c *testbed) { c.mustWrite(1, 5, 0, 0, pattern(4096, 9)) })
			c.rejoin(1, 2)
			got, err := c.nodes[1].cs.disks[0].store.Inspect(chunkstore.Key{Group: 1, Layer: 5}, 0, 4096)
			if err != nil || !bytes.Equal(got.List[0].Data, old) {
				t.Errorf("the receiver has lost its bytes (error: %v)", err)
			}
			c.first(1, 1)
			c.leave(0)
			c.mustWrite(1, 5, 0, 4096, old) // so the region is copied back
			c.rejoin(0, 2)
			if c.wantUnreadable(5, 0); third == "torn" {
				c.nodes[2].spoil(0)
			} else {
				want = pattern(4096, 9)
			}
			c.rejoin(2, 3)
			c.wantStored(5, want, 0, 1, 2)
		})
	}
}

// I-16
func TestATornBlockReplacesNoUnreadableBlockInAResync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := tornOnPrimary(t, []byte("rot"), func(c *testbed) { c.mustWrite(1, 5, 0, 4096, pattern(4096, 9)) })
		end := c.nodes[1].failChunkReads(testDataOff)
		c.rejoin(1, 2)
		end()
		c.mustRead(1, 5, 0, 0, want)
	})
}

// I-8
func TestATornBlockOfAReplicaThatFailedDuringTheRecoveryNeedsNoSalvage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := loseTwoChunks(t, "power")
		c.nodes[1].spoil(3)
		c.recoverUntil(readsChunk)
		c.wantUnreadable(5, 3)
		c.rejoin(1, 2)
		copy(want[3*4096+17:], []byte{0xee, 0xee})
		if c.mustRead(1, 5, 0, 0, want); len(c.health().ambiguous) == 0 {
			t.Error("the block was accepted without a report")
		}
	})
}
