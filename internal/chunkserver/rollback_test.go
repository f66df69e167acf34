package chunkserver

import (
	"fmt"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A replica returns from a snapshot that lacks a synced write of its last in-sync epoch. I-15
func TestARestoredDiskDoesNotRepairABlockWithItsOldVersion(t *testing.T) {
	for _, damage := range []struct {
		name                              string
		rot, truncate, record, unfinished bool
	}{
		{name: "truncated bad block", rot: true, truncate: true},
		{name: "truncated bad block during an upgrade", rot: true, truncate: true, unfinished: true},
		{name: "lost record", record: true},
		{name: "lost record and bad block", record: true, rot: true},
	} {
		for _, detected := range []bool{true, false} {
			runInBubble(t, fmt.Sprintf("%s, detected %v", damage.name, detected), func(t *testing.T) {
				c := newTestbedWith(t, 2, func(n *node) { n.c.leader.unfinished.Store(damage.unfinished) })
				want := c.makeGroupWithData(0, 1)
				last, restored := c.nodes[0], c.nodes[1]
				c.awaitCommits()
				c.leave(1) // clears its dirty marks
				c.rejoin(1, 2)
				c.mustRead(1, 5, 0, 0, want)
				snapshot := restored.fs.CrashClone(nil)
				copy(want, pattern(4096, 2))
				c.mustWrite(1, 5, 0, 0, want[:4096])
				c.mustSync(5)
				if c.awaitCommits(); detected {
					c.raiseRegistrationNumber(restored)
				}
				c.leave(1)
				c.mustRead(1, 5, 0, 0, want)
				if damage.rot {
					last.spoil(0)
				}
				if damage.truncate {
					c.cutBy(0, &wire.Cut{Group: 1, Layer: 5, Gen: 2, Term: 1, Truncate: true, From: 1, Cuts: []wire.ChunkCut{{Len: 100}}})
					c.truncations = map[ashlar.LayerID]ashlar.Generation{5: 1}
					clear(want[100:])
				}
				if damage.record {
					last.stop()
					last.overwrite(t, 1152, make([]byte, 128)) // the first record
				}
				restored.fs, restored.boot = snapshot, "boot 2"
				restored.start()
				c.eventually("registered", func() bool { return restored.cs.incarnation.Load() != nil })
				if damage.record {
					last.start()
				}
				for i := range c.nodes {
					if damage.rot {
						c.wantUnreadable(5, 0)
					} else {
						c.mustRead(1, 5, 0, 0, want)
					}
					c.mustRead(1, 5, 0, 4096, want[4096:])
					c.eventually("in sync again", func() bool { return c.inSync(1) == 2 })
					c.first(1, 1-i)
				}
			})
		}
	}
}

// raiseRegistrationNumber makes the masters recognize all earlier snapshots of a node's disk.
func (c *testbed) raiseRegistrationNumber(n *node) {
	d := n.cs.disks[0]
	before := d.store.Life().N
	d.diverged.Store(true)
	c.eventually("the masters know a higher number", func() bool {
		c.leader.mu.Lock()
		defer c.leader.mu.Unlock()
		return c.leader.last[d.number()].N > before
	})
}
