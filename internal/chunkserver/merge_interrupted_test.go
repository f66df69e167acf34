package chunkserver

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// interruptedMerge is a merge of layers 5 and 10 whose last step has reached only node 1.
type interruptedMerge struct {
	step          string
	primary, node int // node has the damage
	layer         ashlar.LayerID
	damage, next  string
}

// I-15, I-16, I-17
func TestOneDamagedFileDuringAnInterruptedMergeLosesNothing(t *testing.T) {
	// The layers in which each node has a chunk file after the step.
	files := map[string][2][]ashlar.LayerID{
		"rename": {{5}, {10}}, "fill": {{5, 10}, {5, 10}}, "take": {{5, 10}, {10}},
		"copy": {{5, 10}, {5, 10}}, "release": {{5, 10}, {5}}, "prune": {{5, 10}, {5, 10}},
	}
	sample := []string{"rename header scrub-lower", "rename file read", "rename file resync", "take record resync", "release file resync"}
	for step, layers := range files {
		for _, damage := range []string{"blocks", "header", "record", "zeros", "file"} {
			for _, next := range []string{"read", "scrub-lower", "scrub-upper", "merge", "resync"} {
				if testing.Short() && !slices.Contains(sample, step+" "+damage+" "+next) {
					continue
				}
				for i := range 4 {
					for _, l := range layers[i%2] {
						m := interruptedMerge{step: step, primary: i / 2, node: i % 2, layer: l, damage: damage, next: next}
						runInBubble(t, fmt.Sprintf("%+v", m), m.run)
					}
				}
			}
		}
	}
}

func (m interruptedMerge) run(t *testing.T) {
	c, want := unmergedStack(t, 0, 1)
	c.leader.describesLayers.Store(true)
	if m.step != "rename" {
		copy(want[4096:], pattern(4096, 2))
		c.mustWrite(1, 10, 0, 4096, want[4096:8192])
		c.mustSync(10)
		c.awaitCommits()
	}
	top, finish := m.begin(c)
	readOn := func(nodes ...int) {
		t.Helper()
		for _, n := range nodes {
			c.lead(n)
			c.mustRead(1, top, 0, 0, want)
		}
	}
	readOn(m.primary)
	c.nodes[m.node].damageChunk(t, m.layer, m.damage)

	switch m.next {
	case "read":
		readOn(m.primary, 1-m.primary)
	case "scrub-lower", "scrub-upper":
		k := chunkstore.Key{Group: 1, Layer: 5}
		if m.next == "scrub-upper" {
			k.Layer = 10
		}
		primary := c.nodes[m.primary].cs.incarnation.Load().all()[0]
		if _, err := primary.scrubChunk(k, primary.epoch()); err != nil {
			t.Fatal(err)
		}
		c.lead(1 - m.primary)
	case "resync":
		c.leave(1 - m.primary)
		c.mustWrite(1, 99, 0, 0, want)
		c.rejoin(1-m.primary, 2)
	}
	finish()
	readOn(0, 1)
}

// begin makes the first steps. It returns the layer that clients use, and a function that completes the merge.
func (m interruptedMerge) begin(c *testbed) (top ashlar.LayerID, finish func()) {
	switch g := c.groupNow(1); m.step {
	case "rename", "take":
		c.takeOn(1)
		return 10, func() { c.merge(5, 10) }
	case "fill":
		c.toMember(0, 1, &wire.Merge{Disk: g.Members[1].Disk, Group: 1, Epoch: g.Epoch, Layer: 5, Into: 10, Step: wire.MergeFill, Len: mergeUnit, Term: 1})
		return 10, func() { c.merge(5, 10) }
	case "prune":
		c.mergeStepOn(1, wire.StepPrune)
		return 10, func() { c.mergeOrPrune(5, 10, true) }
	}
	c.freeze(10, 20, 21)
	for _, step := range []wire.MergeStep{wire.StepTrim, wire.StepUnhide} {
		c.mergeStepOn(0, step)
		c.mergeStepOn(1, step)
	}
	if c.mergeStepOn(1, wire.StepCopy); m.step == "release" {
		c.mergeStepOn(0, wire.StepCopy)
		c.mustSync(20)
		c.mergeStepOn(1, wire.StepRelease)
	}
	return 20, func() { c.mergeDown(5, 10) }
}

// damageChunk durably damages the first chunk of a layer.
func (n *node) damageChunk(t *testing.T, l ashlar.LayerID, damage string) {
	if n.cs != nil {
		n.close(t)
	}
	const dir = "disk/chunks/00000001/00"
	path := fmt.Sprintf("%s/%016x.00000000", dir, uint64(l))
	var err error
	switch damage {
	case "blocks":
		err = n.fs.Overwrite(path, pattern(8192, 99), testDataOff)
	case "blank":
		err = n.fs.Overwrite(path, make([]byte, 8192), testDataOff)
	case "header":
		err = n.fs.Overwrite(path, []byte{0xee}, 81)
	case "record":
		err = n.fs.Overwrite(path, pattern(128, 9), 1152)
	case "zeros":
		var st fs.FileInfo
		if st, err = n.fs.Stat(path); err == nil { // a file without data can end inside this range
			err = n.fs.Overwrite(path, make([]byte, min(512, st.Size()-1152)), 1152)
		}
	case "file":
		err = errors.Join(n.fs.Remove(path), n.fs.SyncDir(dir))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Node 1 repairs its upper chunk from node 0, and one of them merges the chunk meanwhile. I-15
func TestARepairThatAMergeOvertakesLeavesNoHoles(t *testing.T) {
	type request struct {
		node  string
		layer ashlar.LayerID
	}
	for merging, at := range []request{{"n1", 5}, {"n3", 10}} {
		runInBubble(t, fmt.Sprint("node ", merging), func(t *testing.T) {
			var armed atomic.Bool
			c := newTestbedWith(t, 3, func(n *node) {
				n.intercept = func(m wire.Message) error {
					q, ok := m.(*wire.ReadBlocks)
					if !ok || q.Len == 4096 { // the repair of the header
						return nil
					}
					if n.name == at.node && q.Chunk.Layer == at.layer && armed.Swap(false) {
						if err := n.c.nodes[merging].cs.disks[0].store.Take(1, 5, 10, 0, 1, 2, nil); err != nil {
							t.Error(err)
						}
					}
					if n.name == "n3" { // it only delays the repair
						return ashlar.NotReady
					}
					return nil
				}
			})
			c.makeGroup(1, 0, 1, 2)
			want := pattern(64<<10, 1)
			c.mustWrite(1, 5, 0, 0, want)
			c.freeze(5, 10)
			c.mustWrite(1, 10, 0, 0, want[:4096])
			c.mustSync(10)
			if c.awaitCommits(); merging == 0 {
				c.takeOn(1)
			}
			c.nodes[1].damageChunk(t, 10, "file")

			armed.Store(true)
			member := c.nodes[1].cs.incarnation.Load().all()[0]
			if err := member.repairer(member.epoch()).Chunk(t.Context(), chunkstore.Key{Group: 1, Layer: 10}); err != nil || armed.Load() {
				t.Fatalf("repair: %v; the merge step was made: %v", err, !armed.Load())
			}
			c.lead(1)
			c.mustRead(1, 10, 0, 0, want)
		})
	}
}

// A read locks only the upper layer, so a background repair of the lower chunk can overtake the read's repair.
// It copies the lower chunk back to node 1, which then no longer appears to have merged that chunk. I-16
func TestAReadSucceedsIfAnotherRepairOvertakesItsRepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var armed atomic.Bool
		var requests atomic.Int32
		lower := chunkstore.Key{Group: 1, Layer: 5}
		c := newTestbedWith(t, 2, func(n *node) {
			n.intercept = func(m wire.Message) error {
				q, ok := m.(*wire.ReadBlocks)
				if !ok || !armed.Load() || q.Len == 4096 { // the repair of the header
					return nil
				}
				if requests.Add(1) == 2 { // the first request has found no lower chunk
					primary := n.c.nodes[0].cs.incarnation.Load().all()[0]
					if _, err := primary.repairChunk(t.Context(), lower, q.Epoch); err != nil {
						t.Error(err)
					}
				}
				return nil
			}
		})
		c.leader.describesLayers.Store(true)
		want := c.makeGroupWithData(0, 1)
		c.freeze(5, 10)
		c.awaitCommits()
		c.takeOn(1)
		c.nodes[0].damageChunk(t, 5, "file")

		armed.Store(true)
		c.mustRead(1, 10, 0, 0, want)
		if !c.nodes[1].cs.disks[0].store.Has(lower) {
			t.Error("the other repair has not copied the lower chunk to node 1")
		}
		if c.nodes[0].cs.disks[0].store.Unresolved().Has(lower) {
			t.Error("the repaired chunk is listed as unresolved")
		}
	})
}

// I-15, I-16
func TestAReplicaThatMissedTheEndOfAMergeIsNoSourceOfHoles(t *testing.T) {
	for _, damage := range []string{"record", "file"} {
		runInBubble(t, damage, func(t *testing.T) {
			c, want := unmergedStack(t, 0, 1)
			c.mustWrite(1, 10, 0, 0, want[:4096])
			c.awaitCommits()
			c.takeOn(1)
			c.lead(1)
			c.mustRead(1, 10, 0, 0, want)
			c.leave(0)
			c.merge(5, 10)
			c.nodes[1].damageChunk(t, 10, damage)
			c.rejoin(0, 2)
			c.wantStored(10, want, 0, 1)
		})
	}
}

// I-11, I-15
func TestAPartlyRepairedLowerChunkGetsNoHoles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := unmergedStack(t, 0, 1)
		c.leader.describesLayers.Store(true)
		c.takeOn(1)
		c.nodes[1].spoil(3)
		c.nodes[0].unlink(t)
		primary := c.nodes[0].cs.incarnation.Load().all()[0]
		if _, err := primary.scrubChunk(chunkstore.Key{Group: 1, Layer: 5}, primary.epoch()); err != nil {
			t.Fatal(err)
		}
		c.wantUnreadable(10, 3)
	})
}

// An accepted loss can continue with a replica that has missed a truncation. I-5
func TestAResyncUndoesATruncationThatOnlyTheMemberHas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := unmergedStack(t, 0, 1)
		if err := c.nodes[1].cs.disks[0].store.SetStacks(1, []wire.Stacked{{Layer: 10, Parent: 5, Hidden: 0}}); err != nil {
			t.Fatal(err)
		}
		c.leave(1)
		c.rejoin(1, 2)
		c.wantStored(10, want, 1)
	})
}
