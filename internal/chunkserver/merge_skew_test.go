package chunkserver

import (
	"bytes"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// These tests run a repair while the in-sync replicas are at different steps of an operation.

// repairLocally repairs the first chunk of a layer as the background queue does. Damage may remain.
func (n *node) repairLocally(l ashlar.LayerID) {
	n.c.tb.Helper()
	member := n.cs.incarnation.Load().all()[0]
	r := member.repairer(member.epoch())
	r.Ordered, r.Patient = false, false
	if err := unlessDamage(r.Chunk(n.c.tb.Context(), chunkstore.Key{Group: 1, Layer: l})); err != nil {
		n.c.tb.Fatal(err)
	}
}

func (n *node) scrubLayer(l ashlar.LayerID) error {
	primary := n.cs.incarnation.Load().all()[0]
	_, err := primary.scrubChunk(chunkstore.Key{Group: 1, Layer: l}, primary.epoch())
	return err
}

// watchedPair returns two replicas with 16 blocks in layer 5. Node 1 calls f before it serves a ReadBlocks.
func watchedPair(t *testing.T, f func(*testbed, *wire.ReadBlocks) error) (*testbed, []byte) {
	c := newTestbedWith(t, 2, func(n *node) {
		n.patience = time.Millisecond
		n.intercept = func(m wire.Message) error {
			if q, ok := m.(*wire.ReadBlocks); ok && n.name == "n2" {
				return f(n.c, q)
			}
			return nil
		}
	})
	c.makeGroup(1, 0, 1)
	want := pattern(64<<10, 1)
	c.mustWrite(1, 5, 0, 0, want)
	return c, want
}

func (c *testbed) mergeStepOnBoth(step wire.MergeStep) {
	c.mergeStepOn(0, step)
	c.mergeStepOn(1, step)
}

// I-15
func TestARepairDoesNotUndoTheCopyOfADownwardMerge(t *testing.T) {
	for _, lower := range []string{"blocks", "record", "file"} {
		for _, upper := range []string{"intact", "header", "file"} {
			runInBubble(t, lower+" "+upper, func(t *testing.T) {
				c, want := overwrittenStack(t)
				c.leader.describesLayers.Store(true)
				c.mergeStepOnBoth(wire.StepTrim)
				c.mergeStepOn(0, wire.StepCopy)
				c.mustSync(20)
				c.nodes[0].damageChunk(t, 5, lower)
				c.nodes[0].damageChunk(t, 10, upper)
				c.nodes[0].repairLocally(5)
				c.mergeStepOn(1, wire.StepCopy)
				c.mergeStepOn(1, wire.StepRelease)
				if err := c.nodes[0].scrubLayer(5); err != nil {
					t.Fatal(err)
				}
				c.mergeDown(5, 10)
				for i := range c.nodes {
					c.lead(i)
					c.mustRead(1, 20, 0, 0, want)
				}
			})
		}
	}
}

// I-15
func TestADownwardMergeRepeatsACopyThatAScrubHasUndone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := overwrittenStack(t)
		for _, n := range c.nodes {
			n.damageChunk(t, 10, "blocks")
		}
		c.mergeStepOnBoth(wire.StepTrim)
		c.mergeStepOn(1, wire.StepCopy)
		if err := c.nodes[0].scrubLayer(5); err != nil {
			t.Fatal(err)
		}
		c.mergeDown(5, 10)
		for i := range c.nodes {
			c.lead(i)
			c.wantUnreadable(20, 1)
		}
	})
}

// Node 0 makes the copy while it waits for node 1's lower blocks. I-15
func TestARepairThatADownwardMergeOvertakesStoresNoSnapshotData(t *testing.T) {
	for _, begun := range []bool{false, true} {
		runInBubble(t, fmt.Sprint("begun in an earlier epoch ", begun), func(t *testing.T) {
			var armed atomic.Bool
			c, _ := watchedPair(t, func(c *testbed, q *wire.ReadBlocks) error {
				if q.Chunk.Layer == 5 && q.Len > 4096 && armed.Swap(false) {
					c.mergeStepOn(0, wire.StepTrim)
					c.mergeStepOn(0, wire.StepCopy)
				}
				return nil
			})
			c.freeze(5, 10)
			c.mustWrite(1, 10, 0, 0, pattern(8192, 2))
			c.freeze(10, 20)
			c.awaitCommits()
			c.leader.describesLayers.Store(true)
			if begun {
				c.mergeStepOnBoth(wire.StepTrim)
				c.lead(0)
			}
			for _, n := range c.nodes {
				n.damageChunk(t, 10, "file")
			}
			c.wantUnreadable(20, 1)
			<-time.After(2 * unresolvedRetryMin)
			c.nodes[0].damageChunk(t, 5, "file")
			armed.Store(true)
			c.nodes[0].repairLocally(5)
			c.mergeStepOn(1, wire.StepTrim)
			c.mergeStepOn(1, wire.StepCopy)
			c.mergeStepOnBoth(wire.StepRelease)
			c.wantUnreadable(20, 1)
		})
	}
}

// I-16
func TestAReplacedReplicaRepairsBothLayersOfADownwardMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := overwrittenStack(t)
		c.leader.describesLayers.Store(true)
		c.mergeStepOnBoth(wire.StepTrim)
		c.leave(1)
		c.change(1, func(g *ashlar.Group) { g.Members = g.Members[:1] })
		c.nodes[0].spoil(14)
		c.wantUnreadable(20, 14)
		c.nodes[0].damageChunk(t, 10, "file")
		c.wantUnreadable(20, 0)
		c.nodes[1].start()
		c.eventually("deleted", func() bool {
			return c.nodes[1].cs.incarnation.Load() != nil && c.nodes[1].cs.disks[0].store.Chunks() == 0
		})
		c.mustRead(1, 20, 0, 0, want)
	})
}

// Node 0 has merged a chunk upwards, and an interrupted scrub copies a part of the lower chunk back. I-15
func TestAPartlyRestoredLowerChunkIsNoReasonForHoles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const far = 32
		var failed atomic.Bool
		c, want := watchedPair(t, func(_ *testbed, q *wire.ReadBlocks) error {
			if q.Off == far*4096 && !failed.Swap(true) {
				return ashlar.NotReady
			}
			return nil
		})
		c.mustWrite(1, 5, 0, far*4096, want)
		c.freeze(5, 10)
		c.mustWrite(1, 10, 0, 0, want[:4096])
		c.awaitCommits()
		c.takeOn(0)
		wantKind(t, c.nodes[0].scrubLayer(5), ashlar.NotReady)
		c.nodes[0].spoil(far)
		c.mustRead(1, 10, 0, far*4096, want)
	})
}

// I-15
func TestALostChunkThatOnlyAnotherReplicaHasTruncatedDoesNotShowTheSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := unmergedStack(t, 0, 1)
		c.leader.describesLayers.Store(true)
		c.mustWrite(1, 10, 0, 0, pattern(4096, 2))
		c.mustSync(10)
		c.awaitCommits()
		g := c.groupNow(1)
		c.toMember(0, 1, &wire.Cut{Disk: g.Members[1].Disk, Group: 1, Epoch: g.Epoch, Layer: 10, Gen: 2, Truncate: true})
		c.nodes[0].damageChunk(t, 10, "file")
		c.wantUnreadable(10, 0)
		c.cutBy(0, &wire.Cut{Group: 1, Layer: 10, Gen: 2, Truncate: true, Term: 1})
		c.wantStored(10, make([]byte, 4096), 0, 1)
	})
}

// I-10
func TestARepairDoesNotUndoATruncation(t *testing.T) {
	for _, damage := range []string{"blocks", "record", "file"} {
		runInBubble(t, damage, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.awaitCommits()
			g := c.groupNow(1)
			truncateOn := func(i int) {
				c.toMember(0, i, &wire.Cut{Disk: g.Members[i].Disk, Group: 1, Epoch: g.Epoch, Layer: 5, Gen: 2, Truncate: true, From: 1, Cuts: []wire.ChunkCut{{Len: 6000}}})
			}
			truncateOn(1)
			c.nodes[1].damageChunk(t, 5, damage)
			c.nodes[1].repairLocally(5)
			truncateOn(0)
			clear(want[6000:])
			c.wantStored(5, want, 0, 1)
		})
	}
}

// I-16
func TestAReplacedReplicaThatCannotListItsChunksStillRepairsBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.leave(1)
		c.nodes[0].stop()
		c.nodes[0].remove(t, "disk/catalog.log")
		c.nodes[0].start()
		c.change(1, func(g *ashlar.Group) { g.Members = g.Members[:1] })
		c.nodes[0].spoil(3)
		c.wantUnreadable(5, 3)
		c.nodes[1].intercept = func(m wire.Message) error {
			if isMessage[*wire.ChunkKeys](m) { // as in 0.12.0 and 0.13.0
				return ashlar.NotReady
			}
			return nil
		}
		c.nodes[1].start()
		<-time.After(2 * offerEvery)
		if c.mustRead(1, 5, 0, 0, want); c.nodes[1].cs.disks[0].store.Chunks() == 0 {
			t.Error("the replica was deleted without a search for missing chunks")
		}
	})
}

// I-15, I-16
func TestAScrubDoesNotCoverAReleasedChunkWithAnotherReplicasDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := overwrittenStack(t)
		c.mergeStepOnBoth(wire.StepTrim)
		c.mergeStepOnBoth(wire.StepCopy)
		c.mustSync(20)
		c.mergeStepOn(0, wire.StepRelease)
		c.nodes[1].damageChunk(t, 10, "record")
		c.nodes[1].damageChunk(t, 10, "blocks")
		if err := c.nodes[0].scrubLayer(10); err != nil {
			t.Fatal(err)
		}
		c.mustRead(1, 20, 0, 0, want)
		c.mergeDown(5, 10)
		c.wantStored(20, want, 0, 1)
	})
}

// I-15
func TestDamagedBytesThatAScrubHasCopiedDoNotConfirmThemselves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := unmergedStack(t, 0, 1)
		c.leader.describesLayers.Store(true)
		c.takeOn(1)
		c.nodes[0].damageChunk(t, 5, "file")
		c.nodes[1].damageChunk(t, 10, "record")
		c.nodes[1].damageChunk(t, 10, "blocks")
		if err := c.nodes[0].scrubLayer(10); err != nil {
			t.Fatal(err)
		}
		c.wantUnreadable(10, 0)
	})
}

// Node 0 has missed the merge of a chunk in an earlier epoch, and asks only for its lower chunk. I-15, I-16
func TestAResyncCopiesAMergedChunkBeforeItRemovesTheLowerOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := unmergedStack(t, 0, 1)
		c.mustWrite(1, 10, 0, 4096, want[4096:8192])
		c.mustSync(10)
		c.awaitCommits()
		c.takeOn(1)
		c.lead(1)
		c.mustRead(1, 10, 0, 0, want)
		c.nodes[0].damageChunk(t, 5, "file")
		c.nodes[1].damageChunk(t, 10, "record")
		c.nodes[1].damageChunk(t, 10, "blocks")
		c.leave(0)
		c.mustWrite(1, 99, 0, 0, want)
		c.rejoin(0, 2)
		c.wantUnreadable(10, 0)
	})
}

// Node 0 has cut chunk 0, and repairs it while the truncation waits for the header of chunk 1. I-10
func TestARepairDoesNotUndoATruncationInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var armed atomic.Bool
		c, want := watchedPair(t, func(c *testbed, q *wire.ReadBlocks) error {
			if n := c.nodes[0]; q.Chunk.Index == 1 && armed.Swap(false) {
				if err := n.fs.Overwrite("disk/chunks/00000001/00/0000000000000005.00000000", []byte("rot"), testDataOff+4096); err != nil {
					t.Error(err)
				}
				n.repairLocally(5)
				got, err := chunkstoretest.Read(n.cs.disks[0].store, chunkstore.Key{Group: 1, Layer: 5}, 0, 8192)
				if err == nil && len(bytes.TrimRight(got, "\x00")) > 6000 {
					t.Error("the repair has restored the truncated bytes")
				}
			}
			return nil
		})
		c.mustWrite(1, 5, 1, 0, want)
		c.awaitCommits()
		c.nodes[0].close(t)
		c.nodes[0].remove(t, "disk/chunks/00000001/00/0000000000000005.00000001")
		armed.Store(true)
		g := c.groupNow(1)
		for i := range c.nodes {
			c.toMember(0, i, &wire.Cut{Disk: g.Members[i].Disk, Group: 1, Epoch: g.Epoch, Layer: 5, Gen: 2, Truncate: true, From: 2, Cuts: []wire.ChunkCut{{Len: 6000}, {Chunk: 1, Len: 4096}}})
		}
		if clear(want[6000:]); armed.Load() {
			t.Fatal("the repair did not run")
		}
		c.wantStored(5, want, 0, 1)
	})
}

// Node 1 fails in the step trim, and still has the chunk when node 0 has rebuilt its catalog. I-15
func TestAReplicaThatFailedDuringATrimRestoresNoTrimmedChunk(t *testing.T) {
	for _, replaced := range []bool{false, true} {
		runInBubble(t, fmt.Sprint("replaced ", replaced), func(t *testing.T) {
			c, _ := unmergedStack(t, 0, 1)
			c.mustWrite(1, 99, 0, 0, []byte{1})
			c.cutBy(0, &wire.Cut{Group: 1, Layer: 10, Gen: 2, Truncate: true, Term: 1})
			c.cutBy(0, &wire.Cut{Group: 1, Layer: 10, Gen: 3, Heads: []ashlar.LayerID{20}, Term: 1})
			n := c.nodes[1]
			c.leave(1)
			var crashed atomic.Pointer[vfs.Mem]
			n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
				if op.Kind == errfs.Remove && strings.HasSuffix(op.Path, "5.00000000") {
					crashed.CompareAndSwap(nil, n.fs.CrashClone(nil))
					c.dead(1)
				}
				return nil
			})
			c.rejoin(1, 2)
			c.mergeDown(5, 10)
			n.losePower()
			n.fs, n.shown = crashed.Load(), nil
			if replaced {
				c.change(1, func(g *ashlar.Group) { g.Members = g.Members[:1] })
			}
			c.nodes[0].stop()
			c.nodes[0].remove(t, "disk/catalog.log")
			c.rejoin(0, 1)
			n.start()
			<-time.After(2 * offerEvery)
			c.mustRead(1, 20, 0, 0, make([]byte, 4096))
		})
	}
}

// I-15
func TestAScrubDoesNotEmptyAChunkThatOnlyThePrimaryHasTruncated(t *testing.T) {
	runSkewScenarios(t, "empty 10 header:1:10 scrub:10 lead:1 read")
}

// Without its catalog, node 1 cannot identify the copy later. I-16
func TestAReplicaThatMissedAPruningRepairsThePrunedChunk(t *testing.T) {
	runSkewScenarios(t, "prune 01 both:1:5 restart:0 catalog:1", "prune 01 file:1:5 restart:0 catalog:1")
}

// I-16
func TestPowerLossRecoveryDoesNotCoverAnUnmergedChunkWithLostRecords(t *testing.T) {
	runSkewScenarios(t, "rename 001 restart:0 record:2:10 blackout:0")
}

// Only the digest of node 2 proves that its upper chunk had no write of a client. I-16
func TestPowerLossRecoveryIdentifiesAMergedChunkByAnotherReplicasDigest(t *testing.T) {
	runSkewScenarios(t, "rename 101 file:0:10 restart:0 both:2:10 scrub:5 power:0 blackout:0",
		"rename 001 restart:0 both:2:10 blackout:0")
}

// Only the digest of node 0 proves that node 1 has truncated the current content. I-16
func TestAProvenFingerprintSurvivesTheLossOfTheCatalog(t *testing.T) {
	runSkewScenarios(t, "shrink 01 file:0:10 power:1 catalog:0")
}

// I-16
func TestAReplacedReplicaKeepsABlockThatOnlyItHasTruncated(t *testing.T) {
	runSkewScenarios(t, "shrink 01 blocks:0:10 replace:1 finish wait wait", "shrink 01 file:0:10 power:1 replace:1 finish wait wait")
}

// I-16
func TestAScrubDoesNotCoverAnUnmergedChunkWithAnotherReplicasDamage(t *testing.T) {
	runSkewScenarios(t, "rename 10 lead:1 both:0:10 scrub:10")
}

// I-16
func TestAReplicaThatLostPowerRepairsAChunkThatOnlyItHasMerged(t *testing.T) {
	runSkewScenarios(t, "rename 10 file:1:5 power:0")
}

// The primary would otherwise accept its own bytes as torn. I-16
func TestADamagedHeaderDoesNotHideTheLastCopyFromARepair(t *testing.T) {
	runSkewScenarios(t, "shrink 01 both:1:5 header:0:5 blackout:1")
}

// I-15
func TestAPowerLossDoesNotMakeADamagedSnapshotReadAsZeros(t *testing.T) {
	runSkewScenarios(t, "rename 01 record:1:10 file:0:5 blackout:1",
		"copy 101 record:2:5 record:1:10 zeros:0:5 header:0:10 zeros:1:5 blackout:0 power:2")
}

// I-15
func TestZeroedRecordsInAChunkWithoutDataCauseNoWrongRead(t *testing.T) {
	runSkewScenarios(t, "release 010 file:2:10 zeros:0:5 record:0:10 resync:1 lead:0 zeros:1:10 both:2:5")
}

// Node 1 has released its upper chunk, but after its restart that absence proves nothing. I-16
func TestARepeatedCopyDoesNotOverwriteTheFirstWithDamage(t *testing.T) {
	runSkewScenarios(t, "release 01 both:0:10 power:1", "release 01 file:0:10 power:1",
		"release 01 both:0:10 catalog:1", "release 01 file:0:10 catalog:1",
		"release 01 file:0:10 file:0:5 power:1", "release 01 both:0:10 both:0:5 catalog:1")
}

// I-16
func TestACopiedChunkIsRepairedFromTheLowerLayer(t *testing.T) {
	for _, scenario := range []string{"copy 1 file:0:10", "release 00 both:0:10 both:1:10", "release 00 blackout:0 file:0:10 file:1:10",
		"release 00 file:0:10 file:1:10 blackout:0", "release 00 both:0:10 both:1:10 blackout:0"} {
		runInBubble(t, scenario, func(t *testing.T) {
			s, finish := interruptOperation(t, scenario)
			finish()
			s.mustRead(1, 20, 0, 0, s.want)
		})
	}
}

// Node 0 has a block map, but the lower chunks have the snapshot's version again. I-15
func TestABlockMapDoesNotProveACopyThatAScrubHasUndone(t *testing.T) {
	runSkewScenarios(t, "copy 10 lead:1 scrub:5 file:0:10 file:1:10 lead:0 read")
}

// The upper chunk loses the records of two regions, and the bytes of one block. I-15, I-16
func TestADigestIdentifiesACopyThatIsPartialOrHasNoBlockMap(t *testing.T) {
	const region = ashlar.RegionSize
	for name, x := range map[string]struct {
		blockMap bool
		copier   int
		copied   wire.LayerOffset
		rotted   int64
	}{
		"no map":                  {false, 0, 2 * region, region},
		"no map, other replica":   {false, 1, 2 * region, region},
		"no map, partial":         {false, 0, region, 0},
		"no map, block left over": {false, 0, region, region},
		"partial":                 {true, 0, region, 0},
		"block left over":         {true, 0, region, region},
	} {
		runInBubble(t, name, func(t *testing.T) {
			c := newTestbedWith(t, 2, func(n *node) {
				n.patience = time.Millisecond
				n.c.leader.unfinished.Store(!x.blockMap)
			})
			c.makeGroup(1, 0, 1)
			for _, n := range c.nodes {
				n.cs.disks[0].store.EnableDigests()
			}
			want := pattern(2*region, 1)
			c.mustWrite(1, 5, 0, 0, want)
			c.freeze(5, 10)
			for _, off := range []uint32{0, region} {
				copy(want[off:], pattern(8192, 2))
				c.mustWrite(1, 10, 0, off, want[off:][:8192])
			}
			c.freeze(10, 20)
			c.awaitCommits()
			c.mergeStepOnBoth(wire.StepTrim)
			g := c.groupNow(1)
			c.toMember(0, x.copier, &wire.MergeDown{Disk: g.Members[x.copier].Disk, Group: 1, Epoch: g.Epoch, Lower: 5, Upper: 10, Step: wire.StepCopy, To: x.copied})
			c.mustSync(20)
			for i, n := range c.nodes {
				n.close(t)
				for _, off := range []int64{1152, testDataOff + x.rotted} {
					if err := n.fs.Overwrite("disk/chunks/00000001/00/000000000000000a.00000000", pattern(256, byte(9+i)), off); err != nil {
						t.Fatal(err)
					}
				}
			}
			if c.mergeDown(5, 10); x.rotted < int64(x.copied) {
				c.wantStored(20, want, 0, 1)
			} else {
				c.wantUnreadable(20, region/4096)
			}
		})
	}
}
