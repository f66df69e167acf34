package chunkserver

import (
	"bytes"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
)

// damagedUpperChunk returns an unmergedStack in which layer 10 has only block 1.
// The second replica has garbage at offset off of that chunk's file.
func damagedUpperChunk(t *testing.T, off int64, members ...int) (*testbed, []byte) {
	c, want := unmergedStack(t, members...)
	copy(want[4096:], pattern(4096, 2))
	c.mustWrite(1, 10, 0, 4096, want[4096:8192])
	c.mustSync(10)
	c.awaitCommits()
	n := c.nodes[1]
	n.close(t)
	f, err := n.fs.Open(chunkFiles(t, n.fs, "disk/chunks")[1])
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	if _, err := f.WriteAt(pattern(64, 9), off); err != nil {
		t.Fatal(err)
	}
	return c, want
}

// mustRepairUpperChunk has the first replica scrub chunk 0 of layer 10. The second replica must then have only block 1.
func (c *testbed) mustRepairUpperChunk() {
	c.tb.Helper()
	k := chunkstore.Key{Group: 1, Layer: 10}
	primary := c.nodes[0].cs.incarnation.Load().primary(1)
	if r, err := primary.scrubChunk(k, primary.epoch()); err != nil || r.Repaired == 0 {
		c.tb.Fatalf("the scrub returns %+v, %v", r, err)
	}
	store := c.nodes[1].cs.disks[0].store
	if states, _, err := store.Sums(k); err != nil || bytes.Count(states, []byte{chunkstore.Data}) != 1 {
		c.tb.Errorf("the repaired chunk has the block states %v, %v", states, err)
	}
	if end, err := store.End(k, 0, 64<<10); err != nil || end != 8192 {
		c.tb.Errorf("the repaired chunk ends at %d, %v", end, err)
	}
}

func TestAScrubRestoresTheHolesOfAnUpperChunk(t *testing.T) {
	for name, off := range map[string]int64{"header": 64, "record": 1152} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedUpperChunk(t, off, 0, 1, 2)
			c.mustRepairUpperChunk()
			c.lead(1)
			c.mustRead(1, 10, 0, 0, want)
			c.wantEqual(t)
		})
	}
}

func TestAScrubRestoresAHoleOverARottedLowerBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedUpperChunk(t, 1152, 0, 1)
		c.nodes[1].overwrite(t, testDataOff+3*4096, pattern(64, 9))
		c.mustRepairUpperChunk()
		c.lead(1)
		c.mustRead(1, 10, 0, 0, want)
		c.wantEqual(t)
	})
}

// The first scrub finds the upper chunk before the lower one, so node 1 gets the lower blocks as upper ones.
func TestAScrubCountsNoCopyOfALowerBlockAsDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startSectorRun(t, "2 write:0 snapshot write:1 records:1:1:eio records:1:2:eio")
		for _, l := range []ashlar.LayerID{r.top, r.lower[0]} {
			if err := r.nodes[0].scrubLayer(l); err != nil {
				t.Fatal(err)
			}
		}
		for _, event := range []string{"lead:0", "restart:1", "lead:1"} { // without the restart, node 1 would check the chunk at once
			r.apply(event)
			r.awaitIdle()
		}
		if damaged, _ := r.scrub(t); damaged != 0 {
			t.Errorf("the second scrub finds %d damaged blocks", damaged)
		}
		r.check(false)
	})
}
