package chunkserver

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The masters cannot tell these two histories apart. Only the restored disk lacks a synced write. I-15, I-16
func TestAnUnverifiedReplicaMustProveTheWritesOfItsLastEpoch(t *testing.T) {
	for _, scenario := range []string{"file", "blank record", "layered file", "layered blocks record", "blackout file", "old blocks truncate", "upgraded file", "stopped file", "stopped old file"} {
		for _, restored := range []bool{true, false} {
			name := scenario + map[bool]string{true: " restored", false: " power loss"}[restored]
			runInBubble(t, name, func(t *testing.T) { returnUnverified(t, scenario, restored) })
		}
	}
}

func returnUnverified(t *testing.T, scenario string, restored bool) {
	has := func(word string) bool { return strings.Contains(scenario, word) }
	c := newTestbedWith(t, 2, func(n *node) { n.c.leader.unfinished.Store(has("old") || has("upgraded")) })
	want, layer := c.makeGroupWithData(0, 1), ashlar.LayerID(5)
	last, other := c.nodes[0], c.nodes[1]
	if has("layered") {
		layer = 10
		c.freeze(5, layer)
	}
	clear(want[50:4096]) // the old version looks truncated
	c.mustWrite(1, layer, 0, 0, want)
	c.mustSync(layer)
	c.awaitCommits()
	c.leave(1) // clears its dirty marks
	snapshot := other.fs.CrashClone(nil)
	c.rejoin(1, 2)
	c.mustRead(1, layer, 0, 0, want)
	if !has("stopped") {
		snapshot = other.fs.CrashClone(nil)
	}

	copy(want, pattern(4096, 2))
	c.mustWrite(1, layer, 0, 0, want[:4096])
	c.mustSync(layer)
	<-time.After(45 * time.Second) // the dirty marks expire
	if other.losePower(); restored {
		other.fs = snapshot
	}
	if has("blackout") {
		last.losePower()
	}
	c.dead(1)
	for event := range strings.FieldsSeq(scenario) {
		switch event {
		case "upgraded":
			last.close(t) // an open chunk would still get a digest
			c.finishUpgradeNow()
		case "truncate":
			c.truncateFirstChunk(2, 100)
			clear(want[100:])
		case "file", "blank", "blocks", "record":
			last.damageChunk(t, layer, event)
		}
	}
	if has("blackout") {
		last.start()
	}
	c.rejoin(1, 2)
	if restored {
		c.wantUnreadable(layer, 0)
		return
	}
	if has("upgraded") { // without a digest, both histories leave the same records
		c.wantUnreadable(layer, 0)
		c.salvage(layer)
	}
	c.mustRead(1, layer, 0, 0, want)
}

// The replica has made the first truncation without a record of it, and has missed the second. I-16
func TestAVerifiedReplicaNeedsNoRecordOfItsTruncation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 2, func(n *node) { n.c.leader.unfinished.Store(true) })
		want := c.makeGroupWithData(0, 1)
		c.awaitCommits()
		g := c.groupNow(1)
		c.toMember(0, 1, &wire.Cut{Disk: g.Members[1].Disk, Group: 1, Epoch: g.Epoch, Layer: 5, Gen: 2, Term: 1, Truncate: true, From: 1, Cuts: []wire.ChunkCut{{Len: 200}}})
		c.leave(1)
		c.finishUpgradeNow()
		c.nodes[0].spoil(0)
		c.truncateFirstChunk(2, 200)
		c.truncateFirstChunk(3, 100)
		clear(want[100:])
		c.rejoin(1, 2)
		c.mustRead(1, 5, 0, 0, want)
	})
}

func (c *testbed) finishUpgradeNow() {
	c.leader.unfinished.Store(false)
	<-time.After(capabilityEvery + time.Second)
}

func (c *testbed) truncateFirstChunk(gen ashlar.Generation, n uint32) {
	c.cutBy(0, &wire.Cut{Group: 1, Layer: 5, Gen: gen, Term: 1, Truncate: true, From: 1, Cuts: []wire.ChunkCut{{Len: n}}})
	c.truncations = map[ashlar.LayerID]ashlar.Generation{5: gen - 1}
}
