package chunkserver

import (
	"bytes"
	"testing"

	"github.com/ashlarfs/ashlar"
)

// withWrittenZeros returns a placement group whose replica 1 has left, and its content. Block 1 has written
// zeros, so replica 0 cannot rebuild lost records from its content digest alone.
func withWrittenZeros(t *testing.T) (*testbed, []byte) {
	c, want := damagedTestbed(t, 2, 0, 1)
	c.leader.describesLayers.Store(true)
	clear(want[4096:8192])
	c.mustWrite(1, 5, 0, 4096, want[4096:8192])
	c.mustSync(5)
	c.awaitCommits()
	c.leave(1)
	return c, want
}

// I-15
func TestASecondLossOfChecksumsDoesNotUndoATruncation(t *testing.T) {
	kinds := []string{"record", "zeros", "file"}
	for _, before := range kinds {
		for _, after := range kinds {
			runInBubble(t, before+" "+after, func(t *testing.T) {
				const edge = 3 * 4096
				c, want := withWrittenZeros(t)
				c.nodes[0].damageChunk(t, 5, before)
				c.truncateFirstChunk(2, edge+100)
				clear(want[edge+100:])
				c.nodes[0].damageChunk(t, 5, after)
				c.rejoin(1, 2)
				for off := uint32(0); off <= edge+4096; off += 4096 {
					if got, err := c.read(1, 5, 0, off, 4096); ashlar.KindOf(err) != ashlar.Corrupt && !bytes.Equal(got, want[off:][:4096]) {
						t.Fatalf("block %d has wrong data (error: %v)", off/4096, err)
					}
				}
				if before != "file" && after != "file" {
					c.salvage(5)
					c.mustRead(1, 5, 0, edge, want[edge:][:4096])
				}
			})
		}
	}
}

// Only the content digest from before the truncation can prove the write that replica 1 has missed. I-16
func TestATruncationUnderLostChecksumsNeedsNoSalvage(t *testing.T) {
	for _, test := range []struct {
		name    string
		missed  uint32 // a block
		lengths []uint32
		spoiled bool // block 3 of replica 1
	}{
		{name: "in the last block", missed: 2, lengths: []uint32{15*4096 + 100}},
		{name: "in the missed last block", missed: 15, lengths: []uint32{15*4096 + 100}},
		{name: "twice in the missed last block", missed: 15, lengths: []uint32{15*4096 + 100, 15*4096 + 50}},
		{name: "after the missed block", missed: 2, lengths: []uint32{3*4096 + 100}},
		{name: "in the missed block", missed: 3, lengths: []uint32{3*4096 + 100}},
		{name: "at a block boundary", missed: 2, lengths: []uint32{3 * 4096}},
		{name: "in two blocks", missed: 2, lengths: []uint32{5*4096 + 100, 3*4096 + 100}},
		{name: "in the only intact copy", missed: 2, lengths: []uint32{3*4096 + 100}, spoiled: true},
	} {
		runInBubble(t, test.name, func(t *testing.T) {
			c, want := withWrittenZeros(t)
			copy(want[test.missed*4096:], pattern(4096, 2))
			c.mustWrite(1, 5, 0, test.missed*4096, pattern(4096, 2))
			c.mustSync(5)
			c.nodes[0].damageChunk(t, 5, "record")
			for i, n := range test.lengths {
				c.truncateFirstChunk(ashlar.Generation(2+i), n)
				clear(want[n:])
			}
			if test.spoiled {
				c.nodes[1].spoil(3)
			}
			c.rejoin(1, 2)
			c.mustRead(1, 5, 0, 0, want)
			c.wantStored(5, want, 0, 1)
		})
	}
}
