package chunkserver

import (
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// unmergedStack returns a group whose layer 10 is the only child of layer 5, which has 16 blocks.
func unmergedStack(t *testing.T, members ...int) (*testbed, []byte) {
	c, want := damagedTestbed(t, len(members), members...)
	c.freeze(5, 10, 11)
	c.remove(11)
	c.awaitCommits()
	return c, want
}

// takeOn merges chunk 0 of layer 5 into layer 10 on one replica only.
func (c *testbed) takeOn(member int) {
	g := c.groupNow(1)
	c.toMember(0, member, &wire.Merge{Disk: g.Members[member].Disk, Group: 1, Epoch: g.Epoch, Layer: 5, Into: 10, Step: wire.MergeTake, Until: 1, Term: 1})
}

// interruptWrite sends a write of two blocks to the third replica only. The second replica then
// takes over, and hands the group to the third.
func (c *testbed) interruptWrite(off uint32, primaryDies bool) {
	g := c.groupNow(1)
	c.toMember(0, 2, &wire.Replicate{Disk: g.Members[2].Disk, Op: 100, Write: *c.makeWrite(&g, 10, 0, off, pattern(8192, 2), c.nextSeq())})
	if primaryDies {
		c.nodes[0].kill()
		c.dead(0)
	} else {
		c.lead(1)
	}
	c.mustRead(1, 10, 1, 0, make([]byte, 4096))
	c.lead(2)
}

// I-4, I-11
func TestUndoingAnAppendLeavesAMergedChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := unmergedStack(t, 0, 1, 2)
		c.takeOn(2)
		c.interruptWrite(128<<10, true)
		c.mustRead(1, 10, 0, 0, append(want, make([]byte, 128<<10)...))
	})
}

// I-4, I-15
func TestUndoingAWriteOverAnUnresolvedLowerBlockLeavesNoHoles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := unmergedStack(t, 0, 1, 2)
		c.takeOn(2)
		for _, n := range c.nodes {
			n.spoil(2)
		}
		c.interruptWrite(2*4096, false)
		copy(want[2*4096:], pattern(4096, 2)) // no older version of this block is left
		c.wantStored(10, want, 2)
	})
}

// The lower blocks must stay in their layer, because they wait for the absent disk. I-4, I-16
func TestAWriteOverALostLowerRecordIsUndoneOnlyWhereTheLowerChunkIsLeft(t *testing.T) {
	for name, merged := range map[string]bool{"merged": true, "not merged": false} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := unmergedStack(t, 0, 1, 2)
			c.nodes[1].close(t)
			c.nodes[1].spoil(2) // the content digest then cannot restore the record
			if c.nodes[1].overwrite(t, 1152, pattern(128, 9)); merged {
				c.takeOn(2)
			} else {
				c.nodes[2].overwrite(t, testDataOff+2*4096, pattern(4096, 9))
			}
			if c.interruptWrite(2*4096, true); merged {
				copy(want[2*4096:], pattern(8192, 2))
				c.mustRead(1, 10, 0, 0, want)
			} else {
				c.wantUnreadable(10, 2)
			}
		})
	}
}

// I-11, I-15, I-16
func TestAScrubPutsNoHolesOverMergedData(t *testing.T) {
	for name, damaged := range map[string][]int{"lower block": {0}, "merged block": {1}, "both blocks": {0, 1}, "merged header": nil} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := unmergedStack(t, 0, 1)
			if damaged != nil {
				c.mustWrite(1, 10, 0, 0, want[:4096])
				c.awaitCommits()
			}
			if c.takeOn(1); damaged == nil {
				c.nodes[1].damageHeader(t)
			}
			for _, i := range damaged {
				c.nodes[i].spoil(3)
			}
			primary := c.nodes[0].cs.incarnation.Load().all()[0]
			if _, err := primary.scrubChunk(chunkstore.Key{Group: 1, Layer: 10}, primary.epoch()); err != nil {
				t.Fatal(err)
			}
			if c.leave(0); len(damaged) == 2 {
				c.wantUnreadable(10, 3)
			} else {
				c.mustRead(1, 10, 0, 0, want)
			}
		})
	}
}
