package chunkserver

import (
	"bytes"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// rebuildAlone takes the second replica out of sync, and has the primary rebuild its catalog.
func (c *testbed) rebuildAlone(t *testing.T, fileLost bool) {
	c.nodes[1].losePower()
	primary := c.nodes[0]
	primary.losePower() // first, or it might accept the next epoch, in which the other replica is not current
	c.dead(1)
	if fileLost {
		primary.loseFileAndCatalog(t)
	} else {
		primary.remove(t, "disk/catalog.log")
	}
	primary.start()
	c.mustRead(1, 6, 0, 0, make([]byte, 4096))
}

func TestHolesFromAfterACatalogRebuildRemainWhenAReplicaReturns(t *testing.T) {
	for _, history := range []string{"punched", "truncated", "pruned", "merged", "truncated again", "truncated and frozen"} {
		runInBubble(t, history, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.rebuildAlone(t, false)
			layer := ashlar.LayerID(5)
			switch history {
			case "punched":
				c.zero(1, 5, 0, 8192, 8192)
				clear(want[8192:16384])
			case "truncated", "truncated again", "truncated and frozen":
				c.truncateFirstChunk(2, 8192)
				clear(want[8192:])
			default:
				c.freeze(5, 10, 11)
				c.remove(11)
				layer = 10
				copy(want, pattern(8192, 7))
				c.mustWrite(1, 10, 0, 0, want[:8192])
				if history == "pruned" {
					c.mergeOrPrune(5, 10, true)
				} else {
					c.mergeWithoutWaiting(5, 10)
				}
			}
			if history == "truncated again" || history == "truncated and frozen" {
				var asked, open atomic.Bool
				c.nodes[1].intercept = func(m wire.Message) error {
					if isMessage[*wire.ChunkKeys](m) && !open.Load() {
						asked.Store(true)
						return ashlar.NotReady
					}
					return nil
				}
				c.nodes[1].start()
				c.eventually("syncing", asked.Load)
				if history == "truncated again" {
					c.truncateFirstChunk(3, 32768)
				} else {
					c.cutBy(0, &wire.Cut{Group: 1, Layer: 5, Gen: 3, Term: 1, Heads: []ashlar.LayerID{10, 11}})
					layer = 10
				}
				c.leave(1)
				open.Store(true)
			}
			c.rejoin(1, 2)
			c.mustRead(1, layer, 0, 0, want)
		})
	}
}

func TestARescueDoesNotCompareChunksThatItsSourceLacks(t *testing.T) {
	runInBubble(t, "new chunks", func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		c.rebuildAlone(t, false)
		for i := range uint32(10) {
			c.mustWrite(1, 7, i, 0, pattern(4096, 7))
		}
		var compared atomic.Int32
		c.nodes[1].intercept = func(m wire.Message) error {
			if q, ok := m.(*wire.ChunkSums); ok && q.Layer == 7 {
				compared.Add(1)
			}
			return nil
		}
		c.rejoin(1, 2)
		if n := compared.Load(); n != 0 {
			t.Errorf("%d comparisons", n)
		}
	})
}

// I-16
func TestARecreatedChunkIsRescuedDespiteADamagedHeader(t *testing.T) {
	for node, name := range []string{"primary", "source"} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.rebuildAlone(t, true)
			copy(want, pattern(4096, 7))
			c.mustWrite(1, 5, 0, 0, want[:4096])
			c.mustSync(5)
			if node == 0 {
				c.nodes[0].damageHeader(t)
			} else {
				c.nodes[1].overwrite(t, 81, []byte{0xee})
			}
			c.rejoin(1, 2)
			c.mustRead(1, 5, 0, 0, want)
		})
	}
}

// I-16
func TestARecreatedChunkIsRescuedAfterASecondRebuild(t *testing.T) {
	runInBubble(t, "member", func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.rebuildAlone(t, true)
		copy(want, pattern(4096, 7))
		c.mustWrite(1, 5, 0, 0, want[:4096])
		c.mustSync(5)
		primary := c.nodes[0]
		primary.stop()
		primary.remove(t, "disk/catalog.log")
		primary.start()
		c.mustRead(1, 5, 0, 0, want[:4096])
		c.rejoin(1, 2)
		// The second rebuild has forgotten that the other replica missed only the last write.
		c.wantUnreadable(5, 1)
		c.salvage(5)
		c.mustRead(1, 5, 0, 0, want)
	})
}

// I-10
func TestAResyncRecordsTheGenerationOfATruncationThatFollowsAMissedOne(t *testing.T) {
	runInBubble(t, "one attempt", func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		c.rebuildAlone(t, false)
		c.truncateFirstChunk(2, 8192)
		var asked atomic.Bool
		truncated := make(chan struct{})
		c.nodes[1].intercept = func(m wire.Message) error {
			if isMessage[*wire.ChunkKeys](m) && !asked.Swap(true) {
				<-truncated
			}
			return nil
		}
		c.nodes[1].start()
		c.eventually("syncing", asked.Load)
		c.truncateFirstChunk(3, 32768)
		close(truncated)
		c.eventually("in sync", func() bool { return c.inSync(1) == 2 })
		if gen := c.nodes[1].cs.disks[0].store.Generation(1, 5); gen != 3 {
			t.Errorf("generation %d, want 3", gen)
		}
	})
}

// The other replica has recreated its own lost file, so it cannot tell its holes from data. I-17
func TestAnEmptyUnresolvedBlockDoesNotReplaceAHole(t *testing.T) {
	runInBubble(t, "member", func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.truncateFirstChunk(2, 8192)
		clear(want[8192:])
		store, k := c.nodes[1].cs.disks[0].store, chunkstore.Key{Group: 1, Layer: 5}
		hole, err := store.Inspect(k, 16384, 4096)
		if err != nil {
			t.Fatal(err)
		}
		hole.List[0] = wire.Block{State: chunkstore.Lost}
		if err := errors.Join(store.Store(k, hole, false, c.groupNow(1).Epoch), store.SyncLayer(1, 5)); err != nil {
			t.Fatal(err)
		}
		c.rebuildAlone(t, false)
		c.mustWrite(1, 5, 0, 0, want[:4096])
		c.rejoin(1, 2)
		c.mustRead(1, 5, 0, 0, want)
	})
}

// All records of the chunk are newer than the rebuild, but its file has survived. I-7
func TestAnUnacknowledgedWriteDoesNotFillAHoleOfAChunkThatSurvivedARebuild(t *testing.T) {
	runInBubble(t, "member", func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.truncateFirstChunk(2, 8192)
		clear(want[8192:])
		late := pattern(4096, 9)
		w := &chunkstore.Write{Off: 16384, Len: 4096, Data: late, Sums: checksum.Append(nil, 16384, late), ChunkSize: testChunk, Epoch: c.groupNow(1).Epoch}
		if store := c.nodes[1].cs.disks[0].store; errors.Join(store.Write(chunkstore.Key{Group: 1, Layer: 5}, w), store.SyncLayer(1, 5)) != nil {
			t.Fatal("cannot write to the second replica")
		}
		c.rebuildAlone(t, false)
		c.mustWrite(1, 5, 0, 0, want[:4096])
		c.mustRead(1, 5, 0, 0, want)
		c.rejoin(1, 2)
		c.mustRead(1, 5, 0, 0, want)
	})
}

// I-16
func TestAChunkIsRescuedIfAMergeHasRenamedAnotherIntoItsPlace(t *testing.T) {
	runInBubble(t, "member", func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.truncateFirstChunk(2, 8192)
		clear(want[8192:])
		c.cutBy(0, &wire.Cut{Group: 1, Layer: 5, Gen: 3, Term: 1, Heads: []ashlar.LayerID{10, 11}})
		c.remove(11)
		copy(want[16384:], pattern(4096, 9))
		c.mustWrite(1, 10, 0, 16384, want[16384:20480])
		c.mustSync(10)
		c.leave(1)
		c.mustWrite(1, 6, 0, 0, want) // the merge would wait for an up-to-date replica
		primary := c.nodes[0]
		primary.stop()
		primary.remove(t, "disk/catalog.log", chunkFiles(t, primary.fs, "disk/chunks")[2])
		primary.start()
		c.mergeWithoutWaiting(5, 10)
		c.rejoin(1, 2)
		c.wantUnreadable(10, 4) // the other replica may have missed a write to the block
	})
}

// Only the length and the allocation of the primary's file show that it had data. I-15, I-16
func TestAZeroedRecordOverZeroedDataIsNoHoleAfterACatalogRebuild(t *testing.T) {
	for name, stop := range map[string]func(*node){"stop": (*node).stop, "power loss": (*node).losePower} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.leave(1)
			c.mustWrite(1, 6, 0, 0, want[:4096])
			primary := c.nodes[0]
			stop(primary)
			primary.overwrite(t, 1152, make([]byte, 128))
			primary.overwrite(t, testDataOff, make([]byte, len(want)))
			primary.remove(t, "disk/catalog.log")
			primary.start()
			c.wantUnreadable(5, 0)
			c.rejoin(1, 2)
			if name == "power loss" { // the zeros may also be a torn write that the other replica has missed
				if len(c.health().ambiguous) == 0 {
					t.Error("the file is not reported")
				}
				return
			}
			c.wantUnreadable(5, 0) // without the catalog, nothing proves that the other replica is current
			c.salvage(5)
			c.mustRead(1, 5, 0, 0, want)
		})
	}
}

// A chunk that appears on the other replica after the comparison is no file that the rebuild has missed. I-7, I-8
func TestAPowerCutAfterARescueLeavesNoChunkUnreadable(t *testing.T) {
	for _, rescuer := range []string{"recovery", "resync"} {
		for _, lost := range []string{"chunk", "block"} {
			runInBubble(t, rescuer+", "+lost, func(t *testing.T) {
				c, want := damagedTestbed(t, 2, 0, 1)
				primary, member := c.nodes[0], c.nodes[1]
				c.leave(1)
				c.mustWrite(1, 5, 0, 0, want[:4096])
				c.mustSync(5)
				var refused, open atomic.Bool
				member.intercept = func(m wire.Message) error {
					if !open.Load() && (isMessage[*wire.Copy](m) || isMessage[*wire.Catchup](m) && rescuer == "recovery") {
						refused.Store(true)
						return ashlar.NotReady
					}
					return nil
				}
				primary.losePower()
				if primary.remove(t, "disk/catalog.log"); rescuer == "recovery" {
					member.start()
				}
				primary.start()
				if c.mustRead(1, 5, 0, 0, want); rescuer == "resync" {
					member.start()
				}
				c.eventually("the resync has started", refused.Load)
				if lost == "block" {
					c.mustWrite(1, 7, 0, 0, pattern(4096, 1))
					c.mustSync(7)
				}
				c.mustWrite(1, 7, 0, 1<<17, pattern(4096, 2))
				c.mustWrite(1, 5, 0, 0, want[:4096]) // it tells the member that the last write is complete
				if err := member.cs.disks[0].store.SyncLayer(1, 7); err != nil {
					t.Fatal(err)
				}
				primary.losePower()
				open.Store(true)
				c.rejoin(0, 2)
				c.mustRead(1, 7, 0, 1<<17, make([]byte, 4096))
			})
		}
	}
}

// The recovery takes every chunk of such a replica for truncated, so only the resync rescues it. I-15, I-16
func TestAChunkIsRescuedFromAReplicaOfAnOlderRelease(t *testing.T) {
	runInBubble(t, "0.11.0", func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		primary, member := c.nodes[0], c.nodes[1]
		c.leave(1)
		c.mustRead(1, 5, 0, 0, want) // in the next epoch
		primary.losePower()
		primary.loseFileAndCatalog(t)
		member.intercept = func(m wire.Message) error {
			if isMessage[*wire.ReadBlocks](m) {
				return ashlar.Unsupported
			}
			return nil
		}
		member.start()
		c.rejoin(0, 2)
		if got, err := c.read(1, 5, 0, 0, 4096); err == nil && !bytes.Equal(got, want[:4096]) {
			t.Error("the block has other bytes")
		}
	})
}

// I-15, I-16
func TestAChunkThatAnUnsyncedWriteHasRecreatedSurvivesAPowerCutAfterItsRescue(t *testing.T) {
	runInBubble(t, "resync", func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		primary, member := c.nodes[0], c.nodes[1]
		c.rebuildAlone(t, true)
		c.mustWrite(1, 5, 0, 0, want)
		var refused, open atomic.Bool
		member.intercept = func(m wire.Message) error {
			if !open.Load() && isMessage[*wire.Copy](m) {
				refused.Store(true)
				return ashlar.NotReady
			}
			return nil
		}
		member.start()
		c.eventually("the resync has started", refused.Load)
		primary.losePower()
		open.Store(true)
		c.rejoin(0, 2)
		c.mustRead(1, 5, 0, 0, want)
	})
}
