package chunkserver

import (
	"strings"
	"testing"
	"time"
)

// The primary loses a block's record and bytes. The other replica has the zeros from before the write. I-15
func TestOutdatedZerosDoNotConfirmAZeroedBlock(t *testing.T) {
	for _, scenario := range []string{"absent", "restored", "absent preallocated", "restored preallocated", "absent old", "absent preallocated old"} {
		runInBubble(t, scenario, func(t *testing.T) {
			c, _ := missFirstBlock(t, scenario)
			c.nodes[0].damageChunk(t, 5, "blank")
			c.nodes[0].damageChunk(t, 5, "record")
			c.rejoin(1, 2)
			c.wantUnreadable(5, 0)
			c.leave(0)
			c.rejoin(0, 2)
			c.wantUnreadable(5, 0)
		})
	}
}

// I-16
func TestTheHolesUnderABadRecordAreRepairedBesideAnOutdatedReplica(t *testing.T) {
	for _, scenario := range []string{"absent", "restored", "absent preallocated", "restored preallocated", "absent old"} {
		runInBubble(t, scenario, func(t *testing.T) {
			c, want := missFirstBlock(t, scenario)
			c.nodes[0].damageChunk(t, 5, "zeros")
			c.rejoin(1, 2)
			c.mustRead(1, 5, 0, 4096, want[4096:])
			if !strings.Contains(scenario, "old") { // only a digest confirms the missed write
				c.mustRead(1, 5, 0, 0, want)
			}
		})
	}
}

// No replica has a digest. Zeros in allocated blocks may be damage, so they confirm nothing. I-15, I-16
func TestHolesAreRepairedIfAllReplicasLoseTheirRecord(t *testing.T) {
	for _, scenario := range []string{"in sync", "returning", "returning zeroed"} {
		runInBubble(t, scenario, func(t *testing.T) {
			c := newTestbedWith(t, 2, func(n *node) { n.c.leader.unfinished.Store(true) })
			c.makeGroup(1, 0, 1)
			want := append(make([]byte, 8*4096), pattern(4096, 1)...)
			c.mustWrite(1, 5, 0, 8*4096, want[8*4096:])
			c.mustSync(5)
			c.awaitCommits()
			if scenario != "in sync" {
				c.leave(1)
			}
			c.nodes[0].loseFirstPage(t, "unreadable")
			c.nodes[1].damageChunk(t, 5, "zeros")
			first := uint32(0)
			if scenario == "returning zeroed" {
				c.nodes[1].damageChunk(t, 5, "blank")
				first = 2 * 4096
			}
			if scenario != "in sync" {
				c.rejoin(1, 2)
			}
			c.mustRead(1, 5, 0, first, want[first:])
			if first > 0 {
				c.wantUnreadable(5, 0)
			}
		})
	}
}

// missFirstBlock writes a sparse chunk and returns its content. Node 1 is down, and lacks the write of block 0.
func missFirstBlock(t *testing.T, scenario string) (*testbed, []byte) {
	has := func(word string) bool { return strings.Contains(scenario, word) }
	c := newTestbedWith(t, 2, func(n *node) { n.c.leader.unfinished.Store(has("old")) })
	c.makeGroup(1, 0, 1)
	want, other := append(make([]byte, 15*4096), pattern(4096, 1)...), c.nodes[1]
	if has("preallocated") {
		c.mustWrite(1, 5, 0, 0, want[:2*4096])
	}
	c.mustWrite(1, 5, 0, 15*4096, want[15*4096:])
	c.mustSync(5)
	c.awaitCommits()
	if c.leave(1); has("restored") {
		c.rejoin(1, 2)
		c.mustRead(1, 5, 0, 0, want)
	}
	snapshot := other.fs.CrashClone(nil)
	copy(want, pattern(4096, 2))
	c.mustWrite(1, 5, 0, 0, want[:4096])
	c.mustSync(5)
	<-time.After(45 * time.Second) // the dirty marks expire
	if has("restored") {
		other.losePower()
		other.fs = snapshot
		c.dead(1)
	}
	return c, want
}
