package chunkserver

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func (c *testbed) mergeOrPrune(lower, upper ashlar.LayerID, prune bool) {
	c.tb.Helper()
	c.runMerge(func(e ashlar.Epoch, at wire.MergeReply) wire.Message {
		return &wire.MergeDown{Group: 1, Epoch: e, Term: 1, Lower: lower, Upper: upper, Prune: prune, From: wire.OffsetIn(at.Chunk, at.Off)}
	})
}

func (c *testbed) mergeDown(lower, upper ashlar.LayerID) {
	c.tb.Helper()
	c.mergeOrPrune(lower, upper, false)
	c.remove(upper)
}

// mergeStepOn makes one step of the merge of layer 10 into layer 5 on one replica.
func (c *testbed) mergeStepOn(member int, step wire.MergeStep) {
	g := c.groupNow(1)
	c.toMember(member, member, &wire.MergeDown{Disk: g.Members[member].Disk, Group: 1, Epoch: g.Epoch, Lower: 5, Upper: 10, Step: step, To: wire.LayerEnd})
}

// truncatedStack builds the layers 3, 5 and 10, with 20 and 21 on top. Layer 10 has an overwrite, a
// truncation and a later write. It returns the start of each chunk.
func (c *testbed) truncatedStack() (want [5][]byte) {
	for i := range want {
		want[i] = make([]byte, 16<<10)
	}
	old := pattern(16<<10, 1)
	c.mustWrite(1, 3, 4, 0, old)
	c.freeze(3, 5, 6)
	for i := range uint32(4) {
		c.mustWrite(1, 5, i, 0, old)
	}
	c.freeze(5, 10)
	copy(want[0], old)
	copy(want[0][5000:], pattern(100, 2))
	c.mustWrite(1, 10, 0, 5000, pattern(100, 2))
	copy(want[1], old[:6000])
	// Generation 1 lets the test write afterwards.
	g := c.groupNow(1)
	for i, m := range g.Members {
		c.toMember(i, i, &wire.Cut{Disk: m.Disk, Group: 1, Epoch: g.Epoch, Layer: 10, Gen: 1, Truncate: true, From: 2, Cuts: []wire.ChunkCut{{Chunk: 1, Len: 6000}}})
	}
	copy(want[2][4096:], pattern(4096, 3))
	c.mustWrite(1, 10, 2, 4096, pattern(4096, 3))
	c.freeze(10, 20, 21)
	return want
}

func (c *testbed) wantStackEverywhere(want [5][]byte) {
	c.tb.Helper()
	for lead := range c.nodes {
		c.lead(lead)
		for i, data := range want {
			c.mustRead(1, 20, uint32(i), 0, data)
			c.mustRead(1, 21, uint32(i), 0, data)
		}
		c.mustRead(1, 6, 4, 0, pattern(16<<10, 1))
	}
}

func TestADownwardMergeSurvivesAnInterruptionAtEveryStep(t *testing.T) {
	for last := wire.StepTrim; last <= wire.StepRelink; last++ {
		for _, fault := range []string{"the primary is ahead", "the primary is behind", "a replica is absent"} {
			runInBubble(t, fmt.Sprint(fault, " in step ", last), func(t *testing.T) {
				c := newTestbed(t, 2)
				c.makeGroup(1, 0, 1)
				want, absent := c.truncatedStack(), fault == "a replica is absent"
				if c.awaitCommits(); absent {
					c.change(1, func(g *ashlar.Group) { g.Members[1].State = ashlar.Offline })
					c.mustRead(1, 20, 0, 0, want[0])
				}
				for step := wire.StepTrim; step <= last; step++ {
					if step < last || fault != "the primary is behind" {
						c.mergeStepOn(0, step)
					}
					if !absent && (step < last || fault == "the primary is behind") {
						c.mergeStepOn(1, step)
					}
				}
				if absent {
					c.change(1, func(g *ashlar.Group) { g.Members[1].State = ashlar.Syncing })
					c.eventually("in sync", func() bool { return c.inSync(1) == 2 })
				}
				c.wantStackEverywhere(want)
				c.lead(0)
				c.mergeDown(5, 10)
				c.wantEqual(t)
				c.wantStackEverywhere(want)
				wantKind(t, c.write(1, 10, 0, 0, want[0]), ashlar.WrongGeneration) // I-10
			})
		}
	}
}

func TestADownwardMergeKeepsTheEndsOfChunksAndTheChangedBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		c.makeGroup(1, 0)
		c.truncatedStack()
		c.mustWrite(1, 20, 0, 0, pattern(10, 4))
		store := c.nodes[0].cs.disks[0].store
		changed := func(than ashlar.LayerID, chunk uint32) string {
			return fmt.Sprint(store.Changed(chunkstore.Key{Group: 1, Layer: 20, Index: chunk}, than, 0, testChunk))
		}
		all := func() [4]string { return [4]string{changed(21, 0), changed(6, 0), changed(6, 1), changed(6, 4)} }
		before := all()
		if c.mergeDown(5, 10); all() != before {
			t.Errorf("the changes are %v, and were %v", all(), before)
		}
		for i, want := range []uint32{16 << 10, 6000, 8192} {
			if s, _ := store.Summary(chunkstore.Key{Group: 1, Layer: 5, Index: uint32(i)}); s.End != want {
				t.Errorf("chunk %d ends at %d, want %d", i, s.End, want)
			}
		}
	})
}

func TestAppendedDataMovesDownOnAFullDisk(t *testing.T) {
	for full := range 2 {
		runInBubble(t, fmt.Sprint("replica ", full), func(t *testing.T) {
			c := newTestbed(t, 2)
			c.makeGroup(1, 0, 1)
			want := c.snapshotAndChange(4096, 4096, testChunk-4096)
			c.freeze(10, 20)
			fs := c.nodes[full].fs
			u, _ := fs.Usage("disk")
			fs.SetCapacity(u.Total - u.Free + testReserve/4 + 256<<10)
			c.mergeDown(5, 10)
			c.wantEqual(t)
			c.mustRead(1, 20, 0, 0, want)
		})
	}
}

func TestALayerMovesDownInAGroupThatLacksItsParent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		c.makeGroup(1, 0)
		c.mustWrite(1, 10, 0, 0, pattern(4096, 1))
		c.freeze(10, 20)
		for _, step := range []wire.MergeStep{wire.StepTrim, wire.StepCopy, wire.StepRelease, wire.StepRelink} {
			c.mergeStepOn(0, step)
			c.mustRead(1, 20, 0, 0, pattern(4096, 1))
		}
	})
}

// I-8
func TestPruningFreesOnlyBlocksThatAreDurablyOverwritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		want := c.snapshotAndChange(256<<10, 8192, 128<<10)
		c.mergeOrPrune(5, 10, true)
		for _, n := range c.nodes {
			if totals, _ := n.cs.disks[0].store.Totals(1); totals.Bytes != 256<<10 {
				t.Errorf("%s stores %d bytes", n.name, totals.Bytes)
			}
			n.kill()
			n.fs, n.boot = n.fs.CrashClone(nil), "boot 2"
		}
		for _, n := range c.nodes {
			n.start()
		}
		c.eventually("in sync", func() bool { return c.inSync(1) == 2 })
		c.mustReadEverywhere(t, want)
	})
}

func TestALatePruneKeepsTheCopiesOfADownwardMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		c.makeGroup(1, 0)
		want := c.truncatedStack()
		for _, step := range []wire.MergeStep{wire.StepTrim, wire.StepUnhide, wire.StepCopy, wire.StepPrune, wire.StepRelease} {
			c.mergeStepOn(0, step)
		}
		c.wantStackEverywhere(want)
	})
}

func TestAnOutdatedReplicaRepeatsADownwardMerge(t *testing.T) {
	for name, history := range map[string][]ashlar.LayerID{"with a history": {10, 15}, "without one": nil} {
		runInBubble(t, name, func(t *testing.T) {
			c := newTestbed(t, 1)
			c.makeGroup(1, 0)
			want := c.truncatedStack()
			g, store := c.groupNow(1), c.nodes[0].cs.disks[0].store
			m := &wire.RestoreStacks{Disk: store.UUID(), Group: 1, Epoch: g.Epoch, Layers: []wire.Ancestry{
				{Layer: 5, Parent: 3, Merged: history}, {Layer: 20, Parent: 5}, {Layer: 21, Parent: 5},
			}}
			for range 2 {
				var reply wire.LayerPage
				if err := c.asMaster(t.Context(), g.Members[0].Addr, m, &reply); err != nil || len(reply.Stacks) > 0 {
					t.Fatalf("unmerged %v, %v", reply.Stacks, err)
				}
			}
			c.wantStackEverywhere(want)
		})
	}
}

// Node 1 keeps the chunk, and stays absent until node 0 has finished the merge and rebuilt its catalog. I-15
func TestTwoCrashesDuringATrimBringNoChunkBack(t *testing.T) {
	for _, state := range []string{"node 0 has removed the chunk", "node 1 has begun twice"} {
		runInBubble(t, state, func(t *testing.T) {
			c, _ := unmergedStack(t, 0, 1)
			c.mustWrite(1, 99, 0, 0, []byte{1})
			c.cutBy(0, &wire.Cut{Group: 1, Layer: 10, Gen: 2, Truncate: true, Term: 1})
			c.cutBy(0, &wire.Cut{Group: 1, Layer: 10, Gen: 3, Heads: []ashlar.LayerID{20}, Term: 1})
			c.awaitCommits()
			first, second := c.nodes[0].cs.disks[0].store, c.nodes[1].cs.disks[0].store
			begin := func(d *chunkstore.Disk) error {
				return d.SetGeneration(1, 5, chunkstore.GenerationAfterTrim(d.Generation(1, 5), true)-chunkstore.TrimRemainder)
			}
			err := begin(second)
			if state == "node 1 has begun twice" {
				err = errors.Join(err, begin(second))
			} else {
				err = errors.Join(err, begin(first), first.DeleteChunks(1, []wire.ChunkKey{{Layer: 5}}))
			}
			if err != nil {
				t.Fatal(err)
			}
			c.leave(1)
			c.mergeDown(5, 10)
			c.nodes[0].stop()
			c.nodes[0].remove(t, "disk/catalog.log")
			c.rejoin(0, 1)
			c.rejoin(1, 2)
			c.mustRead(1, 20, 0, 0, make([]byte, 4096))
		})
	}
}

// Enlarging an image is such a cut. A new generation would make an absent replica copy the whole image.
func TestATrimThatRemovesNothingKeepsTheGeneration(t *testing.T) {
	runInBubble(t, "cut behind the last chunk", func(t *testing.T) {
		c, _ := unmergedStack(t, 0, 1)
		c.cutBy(0, &wire.Cut{Group: 1, Layer: 10, Gen: 2, Truncate: true, From: 100, Term: 1})
		c.cutBy(0, &wire.Cut{Group: 1, Layer: 10, Gen: 3, Heads: []ashlar.LayerID{20}, Term: 1})
		store := c.nodes[0].cs.disks[0].store
		if upper, _ := store.Stacked(1, 10); upper.Hidden == wire.HiddenNone {
			t.Fatal("the cut has hidden nothing")
		}
		before := store.Generation(1, 5)
		c.mergeDown(5, 10)
		if got := store.Generation(1, 5); got != before {
			t.Errorf("the generation rose from %d to %d", before, got)
		}
	})
}
