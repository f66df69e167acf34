package chunkserver

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-16: a merge changes the epoch and the digest of a chunk, but not the content that the absent replica has.
func TestAReplicaThatMissedOnlyAMergeRepairsTheUpperChunk(t *testing.T) {
	for _, script := range []string{
		"unlink merge", "unlink fill merge", "file merge", "merge file", "merge record",
		"fill file", "fill record", "fill file merge", "fillpart file", "prune fill file",
	} {
		for _, upper := range []string{"overwrite", "shrink grow"} {
			runInBubble(t, upper+" "+script, func(t *testing.T) {
				f := newScriptedFile(t, 2, 0)
				for step := range strings.FieldsSeq("snapshot " + upper + " stop1 " + script + " read start1") {
					f.mergeStep(step)
				}
				f.readEverywhere()
				f.mergeAndRead()
			})
		}
	}
}

// I-16
func TestAReplicaThatMissedOnlyAMergeRepairsTheLowerChunk(t *testing.T) {
	for _, children := range [][]ashlar.LayerID{{20}, {20, 21}} {
		for _, upper := range []string{"overwrite", "shrink grow"} {
			runInBubble(t, fmt.Sprint(upper, children), func(t *testing.T) {
				f := newScriptedFile(t, 2, 0)
				for step := range strings.FieldsSeq("snapshot " + upper) {
					f.step(step)
				}
				f.remove(11)
				f.cutBy(0, &wire.Cut{Group: 1, Layer: 10, Gen: f.truncations[10] + 2, Heads: children, Term: 1})
				f.top, f.snapshot = 20, nil
				f.step("stop1")
				var resyncing atomic.Bool
				f.nodes[1].intercept = func(m wire.Message) error {
					if isMessage[*wire.FindOverlaps](m) {
						resyncing.Store(true)
					}
					if isMessage[*wire.ReadStack](m) && !resyncing.Load() { // the resynchronization overtakes the background repair
						return ashlar.NotReady
					}
					if isMessage[*wire.FindMovedBlocks](m) { // an older release does not list its layers
						return ashlar.Unsupported
					}
					return nil
				}
				f.mergeDown(5, 10)
				f.nodes[0].damageChunk(t, 5, "file")
				f.step("read")
				f.step("start1")
				f.readEverywhere()
			})
		}
	}
}

// missMerges writes to the layers 5, 10 and 20, and merges them while node 1 is absent. Node 0 then loses the result.
func missMerges(t *testing.T, into ashlar.LayerID) (c *testbed, want []byte) {
	c, want = damagedTestbed(t, 2, 0, 1)
	c.leader.describesLayers.Store(true)
	for i, l := range []ashlar.LayerID{10, 20} {
		c.freeze(l/2, l)
		copy(want[i*4096:], pattern(8192, byte(l)))
		c.mustWrite(1, l, 0, uint32(i)*4096, want[i*4096:][:8192])
		c.mustSync(l)
	}
	c.awaitCommits()
	c.leave(1)
	c.freeze(20, 30)
	if into == 5 {
		c.mergeDown(5, 10)
	} else {
		c.merge(5, 10)
	}
	if into == 20 {
		c.merge(10, 20)
	} else {
		c.mergeDown(into, 20)
	}
	c.nodes[0].damageChunk(t, into, "file")
	c.wantUnreadable(30, 0)
	return c, want
}

// I-16
func TestAReplicaThatMissedTwoMergesRepairsTheChunk(t *testing.T) {
	for _, into := range []ashlar.LayerID{5, 10, 20} {
		runInBubble(t, fmt.Sprint(into), func(t *testing.T) {
			c, want := missMerges(t, into)
			c.rejoin(1, 2)
			c.mustRead(1, 30, 0, 0, want)
		})
	}
}

// I-16
func TestAReplicaThatCannotNameItsUnmergedLayersKeepsThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := missMerges(t, 5)
		end := time.Now().Add(10 * time.Second)
		c.nodes[1].intercept = func(m wire.Message) error {
			if time.Now().Before(end) && (isMessage[*wire.ReadStack](m) || isMessage[*wire.FindMovedBlocks](m)) {
				return ashlar.Stale
			}
			return nil
		}
		c.rejoin(1, 2)
		c.mustRead(1, 30, 0, 0, want)
	})
}

// I-16
func TestAMergeThatResumesAfterItsFillKeepsAnotherReplicasBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, kept := loseUpperLayer(t)
		c.nodes[1].intercept = func(m wire.Message) error {
			if isMessage[*wire.ReadBlocks](m) { // the node finishes its own step before it answers
				<-time.After(time.Millisecond)
			}
			return nil
		}
		c.rejoin(1, 2)
		c.lead(0)
		c.wantUnreadable(20, 1)
		m := &wire.Merge{Group: 1, Epoch: c.groupNow(1).Epoch, Layer: 5, Into: 10, Off: mergeUnit, Term: 1}
		if err := c.hard(1, func(ctx context.Context, _ *ashlar.Group, addr string, _ bool) error {
			return c.asMaster(ctx, addr, m, new(wire.MergeReply))
		}); err != nil {
			t.Fatal(err)
		}
		c.salvage(10)
		c.mustRead(1, 20, 0, 0, kept)
	})
}

// I-15
func TestAnUnresolvedBlockThatWasCopiedDownIsNotRepairedFromTheSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := loseUpperLayer(t)
		c.rejoin(1, 2)
		<-time.After(2 * unresolvedRetryMin) // no disk is awaited afterwards
		m := &chunkstore.Merger{Disk: c.nodes[0].cs.disks[0].store, Group: 1, Lower: 5, Upper: 10, Epoch: c.groupNow(1).Epoch}
		if err := m.Begin(); err != nil {
			t.Fatal(err)
		}
		if err := m.Copy(0, wire.LayerEnd); err != nil {
			t.Fatal(err)
		}
		<-time.After(2 * unresolvedRetryMin)
		if err := m.Release(0, wire.LayerEnd); err != nil {
			t.Fatal(err)
		}
		if states, _, err := m.Disk.Sums(chunkstore.Key{Group: 1, Layer: 5}); err != nil || states[1] != chunkstore.Lost {
			t.Fatalf("the merged block is not unresolved: %v, %v", states, err)
		}
	})
}

// mergeStep adds to step the damage of node 0's upper chunk, and parts of its merge.
func (f *scriptedFile) mergeStep(step string) {
	var err error
	switch n := f.nodes[0]; step {
	case "unlink": // the file stays open
		err = n.fs.Remove("disk/chunks/00000001/00/000000000000000a.00000000")
	case "file", "record":
		n.damageChunk(f.t, 10, step)
	case "fill", "fillpart":
		length := map[string]uint32{"fill": 32 * 4096, "fillpart": 3 * 4096}[step]
		err = n.cs.disks[0].store.Fill(chunkstore.Key{Group: 1, Layer: 10}, 0, length, f.groupNow(1).Epoch+1)
	default:
		f.step(step)
	}
	if err != nil {
		f.t.Fatal(err)
	}
}

// The repair of a header records blocks as unresolved without a search. I-16
func TestAnUpwardMergeSearchesForTheBlocksThatWereLostWithAHeader(t *testing.T) {
	for _, replicas := range []int{1, 2} {
		for _, upper := range []string{"overwrite", "shrink"} {
			for _, l := range []uint64{5, 10} {
				runInBubble(t, fmt.Sprint(replicas, " ", upper, " ", l), func(t *testing.T) {
					f := newScriptedFile(t, replicas, 0)
					for step := range strings.FieldsSeq("snapshot " + upper) {
						f.step(step)
					}
					for _, n := range f.nodes {
						n.close(t)
						queue := &n.cs.incarnation.Load().primary(1).repairs
						queue.mu.Lock()
						queue.running = true // the background repair is busy with other chunks
						queue.mu.Unlock()
						if err := n.fs.Overwrite(fmt.Sprintf("disk/chunks/00000001/00/%016x.00000000", l), make([]byte, 4096), 0); err != nil {
							t.Fatal(err)
						}
					}
					f.mergeAndRead()
				})
			}
		}
	}
}

// I-16, I-17
func TestAnUpwardMergeFreesTheSpaceToRepairLostBlocks(t *testing.T) {
	for i := range 4 {
		full, hidden := i%2, i >= 2 // node 0 is the primary
		runInBubble(t, fmt.Sprint(full, " hidden ", hidden), func(t *testing.T) {
			c := newTestbed(t, 2)
			c.makeGroup(1, 0, 1)
			want := c.snapshotAndChange(testChunk, 0, 900<<10) // the last lost region also shows lower blocks
			if hidden {
				c.cutBy(0, &wire.Cut{Group: 1, Layer: 10, Gen: 2, Truncate: true, Term: 1})
				c.truncations = map[ashlar.LayerID]ashlar.Generation{10: 1}
				c.mustWrite(1, 10, 0, 0, want)
			}
			c.mustSync(10)
			c.awaitCommits()
			queue := &c.nodes[0].cs.incarnation.Load().primary(1).repairs
			queue.mu.Lock()
			queue.running = true // the background repair is busy with other chunks
			queue.mu.Unlock()
			n := c.nodes[full]
			n.damageChunk(t, 10, "file")
			store, k := n.cs.disks[0].store, chunkstore.Key{Group: 1, Layer: 10}
			if err := store.Unresolved().Add(k, nil); err != nil {
				t.Fatal(err)
			}
			if err := store.RestoreHeader(k, testChunk, wire.Origin{}, c.groupNow(1).Epoch); err != nil {
				t.Fatal(err)
			}
			c.mustWrite(1, 10, 0, 0, want[:640<<10])
			c.mustSync(10)
			u, _ := n.fs.Usage("disk")
			n.fs.SetCapacity(u.Total - u.Free + testReserve/4 - 128<<10)
			store.Fits(u.Total) // replaces the cached estimate of the free space
			if !store.Unresolved().Has(k) {
				t.Fatal("the chunk was repaired before the merge")
			}
			c.merge(5, 10)
			c.mustReadEverywhere(t, want)
		})
	}
}
