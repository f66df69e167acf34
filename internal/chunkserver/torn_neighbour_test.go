package chunkserver

import "testing"

// A read error keeps the recovery from verifying the chunk. I-8, I-15
func TestATornBlockBesideALaterWriteNeedsNoSalvage(t *testing.T) {
	for name, written := range map[string]uint32{"same region": 1, "other region": 20} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.awaitCommits()
			c.loseAllPower()
			for _, n := range c.nodes {
				n.overwrite(t, testDataOff, []byte("torn"))
			}
			copy(want, "torn")
			n := c.nodes[0]
			end := n.failChunkReads(0)
			n.start()
			c.mustRead(1, 6, 0, 0, make([]byte, 4096)) // it waits for the end of the recovery
			c.wantUnreadable(5, 0)
			end()
			c.mustWrite(1, 5, 0, written*4096, pattern(4096, 9))
			c.mustSync(5)
			n.stop()
			n.spoil(int64(written))
			n.start()
			c.rejoin(1, 2)
			c.mustRead(1, 5, 0, 0, want[:4096])
			c.wantUnreadable(5, written)
		})
	}
}
