package chunkserver

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const testDataOff = 64 << 10

// damagedTestbed returns a group whose replicas have 64 KiB of synced data in chunk 0 of layer 5.
func damagedTestbed(t *testing.T, nodes int, members ...int) (*testbed, []byte) {
	c := newTestbedWith(t, nodes, func(n *node) { n.patience = time.Millisecond })
	return c, c.makeGroupWithData(members...)
}

// makeGroupWithData creates group 1, and returns the synced content of its layer 5.
func (c *testbed) makeGroupWithData(members ...int) []byte {
	c.makeGroup(1, members...)
	want := make([]byte, 64<<10)
	rand.NewChaCha8([32]byte{}).Read(want)
	c.mustWrite(1, 5, 0, 0, want)
	c.mustSync(5)
	return want
}

func (c *testbed) leave(i int) {
	c.nodes[i].stop()
	c.dead(i)
}

func (c *testbed) rejoin(i, inSync int) {
	c.nodes[i].start()
	// After a short stop, the masters still count the replica as in sync.
	c.eventually("registered", func() bool { return c.nodes[i].cs.incarnation.Load() != nil })
	c.eventually("in sync again", func() bool { return c.inSync(1) == inSync })
}

func (c *testbed) wantUnreadable(layer ashlar.LayerID, block uint32) {
	c.tb.Helper()
	if _, err := c.read(1, layer, 0, block*4096, 4096); ashlar.KindOf(err) != ashlar.Corrupt {
		c.tb.Fatalf("read of block %d: %v, want damage", block, err)
	}
}

// wantStored waits until nodes have the content of chunk 0, without a read by a client.
func (c *testbed) wantStored(layer ashlar.LayerID, want []byte, nodes ...int) {
	c.tb.Helper()
	for _, i := range nodes {
		c.eventually(c.nodes[i].name+" has the data", func() bool {
			store := c.nodes[i].cs.disks[0].store
			got, err := chunkstoretest.Read(store, chunkstore.Key{Group: 1, Layer: layer}, 0, uint32(len(want)))
			return err == nil && bytes.Equal(got, want) && store.Unresolved().Count(1) == 0
		})
	}
}

// selfChecked returns a block that ends with its own CRC-32C.
func selfChecked(seed byte) []byte {
	p := pattern(4092, seed)
	return binary.LittleEndian.AppendUint32(p, checksum.Of(p))
}

// I-15
func TestALostWriteOfABlockWithItsOwnCRCIsRepaired(t *testing.T) {
	for _, how := range []string{"read", "write of a part"} {
		runInBubble(t, how, func(t *testing.T) {
			c, _ := damagedTestbed(t, 2, 0, 1)
			want := selfChecked(2)
			c.mustWrite(1, 5, 0, 0, want)
			if c.nodes[0].overwrite(t, testDataOff, selfChecked(1)); how != "read" {
				c.mustWrite(1, 5, 0, 0, want[:100])
			}
			c.mustRead(1, 5, 0, 0, want)
		})
	}
}

// A power loss takes a synced chunk from the next primary. The block below it has the same CRC-32C. I-15, I-16
func TestABlockWithTheSameCRCInTheLowerLayerHidesNoLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		c.mustWrite(1, 5, 0, 0, selfChecked(1))
		c.freeze(5, 10, 11)
		n := c.nodes[0]
		c.mustRead(1, 10, 0, 0, selfChecked(1))
		before := n.fs.CrashClone(nil)
		c.mustWrite(1, 10, 0, 0, selfChecked(2))
		c.mustSync(10)
		c.awaitCommits()
		for _, n := range c.nodes {
			n.losePower()
		}
		c.dead(1)
		n.fs = before
		n.start()
		c.nodes[1].start()
		c.mustRead(1, 10, 0, 0, selfChecked(2))
	})
}

// I-15
func TestAnOlderBlockWithTheSameCRCIsNoSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		c.mustWrite(1, 5, 0, 0, slices.Concat(selfChecked(1), selfChecked(2)))
		c.leave(1)
		c.mustWrite(1, 5, 0, 0, selfChecked(3))
		c.nodes[0].spoil(0, 1)
		c.rejoin(1, 2)
		for i := range c.nodes {
			c.first(1, i)
			c.wantUnreadable(5, 0)
			c.mustRead(1, 5, 0, 4096, selfChecked(2))
		}
	})
}

// I-16
func TestAReplacedReplicaRepairsItsSuccessorBeforeItIsDeleted(t *testing.T) {
	for name, damage := range map[string]func(*testing.T, *node){
		"bad sector":    func(_ *testing.T, n *node) { n.spoil(3) },
		"vanished file": func(t *testing.T, n *node) { n.unlink(t) },
	} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedTestbed(t, 3, 0, 1)
			c.leader.describesLayers.Store(true)
			c.leave(1)
			damage(t, c.nodes[0])
			c.change(1, func(g *ashlar.Group) {
				g.Members[1] = ashlar.Member{Disk: c.nodes[2].cs.disks[0].number(), State: ashlar.Syncing}
			})
			c.eventually("rebuilt", func() bool { return c.inSync(1) == 2 })
			c.leave(0)
			c.nodes[2].stop()
			c.nodes[2].start()
			c.nodes[1].start()
			c.wantStored(5, want, 2)
			c.rejoin(0, 2)
			c.wantStored(5, want, 0)
			c.eventually("deleted", func() bool { return c.nodes[1].cs.disks[0].store.Chunks() == 0 })
		})
	}
}

// I-16, I-17
func TestATruncationInADamagedBlockEnds(t *testing.T) {
	for _, layer := range []ashlar.LayerID{5, 10} {
		for victim, name := range []string{"primary", "member", "last replica"} {
			runInBubble(t, fmt.Sprintf("%s, layer %d", name, layer), func(t *testing.T) {
				c, want := damagedTestbed(t, 2, 0, 1)
				if layer != 5 {
					c.freeze(5, 10, 11)
				}
				if victim == 2 {
					c.leave(1)
				}
				c.nodes[victim%2].spoil(3)
				const length = 3*4096 + 100
				c.cutBy(0, &wire.Cut{Group: 1, Layer: layer, Gen: 2, Term: 1, Truncate: true, From: 1, Cuts: []wire.ChunkCut{{Len: length}}})
				if clear(want[length:]); victim == 2 {
					c.rejoin(1, 2)
				}
				c.wantStored(layer, want, 0, 1)
			})
		}
	}
}

// I-15, I-16
func TestDamageInAMarkedExtentWaitsForTheOtherReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.mustWrite(1, 5, 0, 0, want[:4096])
		c.nodes[0].spoil(3)
		for _, n := range c.nodes {
			n.kill()
			n.boot = "boot 2"
		}
		c.dead(1)
		c.nodes[0].start()
		c.wantUnreadable(5, 3)
		c.mustRead(1, 5, 0, 0, want[:3*4096])
		c.rejoin(1, 2)
		c.wantStored(5, want, 0, 1)
	})
}

// I-16
func TestAReturningReplicaSuppliesABlockThatAMergeHasMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.leave(1)
		c.freeze(5, 10, 11)
		c.remove(11)
		c.merge(5, 10)
		c.nodes[0].spoil(3)
		c.rejoin(1, 2)
		c.wantStored(10, want, 0, 1)
	})
}

// I-16
func TestTheRecordOfOneReplicaIdentifiesTheBytesOfAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.nodes[0].close(t)
		c.nodes[0].overwrite(t, 1152, pattern(128, 9))
		c.nodes[1].overwrite(t, testDataOff, pattern(sectorBytes, 9))
		c.mustRead(1, 5, 0, 0, want)
	})
}

// I-16
func TestAReplicaWithADamagedHeaderIsASource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.nodes[0].overwrite(t, testDataOff, pattern(sectorBytes, 9))
		c.nodes[1].damageHeader(t)
		c.mustRead(1, 5, 0, 0, want)
	})
}

// I-16, I-17
func TestAChunkWithoutAnyHeaderIsStillUsable(t *testing.T) {
	for _, how := range []string{"read", "write", "read after a merge"} {
		runInBubble(t, how, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			layer := ashlar.LayerID(5)
			if how == "read after a merge" {
				c.freeze(5, 10, 11)
				c.remove(11)
				c.merge(5, 10)
				layer = 10
			}
			for _, n := range c.nodes {
				n.damageHeader(t)
			}
			if c.leader.describesLayers.Store(how != "write"); how == "write" {
				c.mustWrite(1, 5, 0, 0, want[:4096])
			}
			c.mustRead(1, layer, 0, 0, want)
			c.wantStored(layer, want, 0, 1)
		})
	}
}

// I-11, I-15
func TestARebuiltCatalogServesNoHoleForALostFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.nodes[1].spoil(15)
		c.leave(1)
		c.mustRead(1, 5, 0, 0, want)
		last := c.nodes[0]
		last.stop()
		last.remove(t, "disk/catalog.log", chunkFiles(t, last.fs, "disk/chunks")[0])
		last.start()
		c.nodes[1].start()
		c.mustRead(1, 5, 0, 0, want[:15*4096])
		c.wantUnreadable(5, 15)
	})
}

// I-16
func TestAnOutdatedReplicaConfirmsTheBytesUnderAZeroedRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.leave(1)
		c.mustWrite(1, 5, 0, 15*4096, pattern(4096, 2))
		c.nodes[0].stop()
		c.nodes[0].overwrite(t, 1152, make([]byte, 128))
		c.nodes[0].start()
		c.rejoin(1, 2)
		c.mustRead(1, 5, 0, 0, want[:15*4096])
	})
}

// A drive fails reads of a bad sector until it is overwritten. I-16, I-17
func TestAnUnreadablePageOfRecordsIsRewritten(t *testing.T) {
	const size, bytes = 4 << 20, 64 << 10
	for page, off := range []uint32{0, 2 << 20} {
		for _, peer := range []string{"in sync", "outdated"} {
			runInBubble(t, fmt.Sprintf("page %d, peer %s", page, peer), func(t *testing.T) {
				var bad atomic.Bool
				c := newTestbedWith(t, 2, func(n *node) {
					n.patience = time.Millisecond
					n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
						lo, end := int64(page)*4096, op.Off+int64(op.Len)
						switch {
						case !bad.Load() || n.name != "n1" || !strings.HasSuffix(op.Path, "5.00000000") || op.Kind&(errfs.Read|errfs.Write) == 0 || end <= lo || op.Off >= lo+4096:
						case op.Kind&errfs.Write != 0 && op.Off <= lo && end >= lo+4096:
							bad.Store(false)
						default:
							return syscall.EIO
						}
						return nil
					})
				})
				c.makeGroup(1, 0, 1)
				write := func(off uint32, data []byte) {
					err := c.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, _ bool) error {
						w := c.makeWrite(g, 5, 0, off, data, c.nextSeq())
						w.ChunkSize = size
						return c.client.Call(ctx, addr, w, nil)
					})
					if err != nil {
						t.Fatal(err)
					}
				}
				want := pattern(bytes, 1)
				write(off, want)
				if peer == "outdated" {
					c.leave(1)
					write(size-4096, pattern(4096, 2))
				}
				c.nodes[0].close(t)
				if bad.Store(true); peer == "outdated" {
					c.rejoin(1, 2)
				}
				c.mustRead(1, 5, 0, off, want)
				if err := c.nodes[0].cs.disks[0].failed(); err != nil || bad.Load() {
					t.Errorf("the sector is still bad, or the disk has failed: %v", err)
				}
			})
		}
	}
}

// I-17
func TestNoReplicaWaitsForADiskThatHasReturnedWithoutTheBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 3, 0, 1, 2)
		for _, n := range c.nodes {
			n.spoil(3)
		}
		c.leave(2)
		c.cutBy(0, &wire.Cut{Group: 1, Layer: 5, Gen: 2, Term: 1, Truncate: true, From: 1, Cuts: []wire.ChunkCut{{Len: 3*4096 + 1}}})
		waits := func(i int) bool {
			return len(c.nodes[i].cs.disks[0].store.Unresolved().Awaited(chunkstore.Key{Group: 1, Layer: 5})) > 0
		}
		if !waits(0) || !waits(1) {
			t.Fatal("the replicas do not wait for the absent disk")
		}
		c.change(1, func(g *ashlar.Group) { g.Members = g.Members[:2] })
		c.nodes[2].start()
		c.eventually("the wait ends", func() bool { return !waits(0) && !waits(1) })
	})
}

// I-16
func TestTruncatedBlocksAreRepairedWhenTheirSourceReturns(t *testing.T) {
	for name, layer := range map[string]ashlar.LayerID{"bad sectors": 5, "lower file is gone": 10} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.leader.describesLayers.Store(true)
			c.leave(1)
			if c.nodes[0].spoil(3, 4); layer != 5 {
				c.freeze(5, 10, 11)
				c.nodes[0].unlink(t)
			}
			for i, length := range []uint32{4*4096 + 100, 3*4096 + 100} {
				c.cutBy(0, &wire.Cut{Group: 1, Layer: layer, Gen: ashlar.Generation(2 + i), Term: 1, Truncate: true, From: 1, Cuts: []wire.ChunkCut{{Len: length}}})
				clear(want[length:])
			}
			c.rejoin(1, 2)
			c.wantStored(layer, want, 0, 1)
		})
	}
}

// Two replicas have different writes in flight. The first returns alone, with a damaged record under the other's. I-16
func TestEndingAWriteInFlightDoesNotOutdateTheSourceOfALostRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, old := damagedTestbed(t, 3, 0, 1, 2)
		c.mustWrite(1, 5, 0, 64<<10, old)
		g, want := c.groupNow(1), pattern(4096, 2)
		for i, off := range []uint32{0, 64 << 10} {
			c.toMember(0, 1+i, &wire.Replicate{Disk: g.Members[1+i].Disk, Op: 100, Write: *c.makeWrite(&g, 5, 0, off, want, c.nextSeq())})
		}
		for _, n := range c.nodes {
			n.kill()
		}
		c.dead(0)
		c.dead(2)
		c.nodes[1].overwrite(t, 1152+128, pattern(128, 9))
		c.nodes[1].start()
		c.mustRead(1, 5, 0, 0, want)
		c.rejoin(2, 2)
		c.mustRead(1, 5, 0, 64<<10, want)
	})
}

// Without its catalog, a disk cannot tell whether a record was zeroed or lost with the power. I-15, I-16
func TestARebuiltCatalogKeepsTheBytesUnderABlankRecordAfterAPowerLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.mustWrite(1, 5, 0, 0, want[:4096])
		for _, n := range c.nodes {
			n.kill()
			n.boot = "boot 2"
		}
		c.nodes[0].spoil(3)
		c.nodes[1].overwrite(t, 1152, make([]byte, 128))
		c.nodes[1].remove(t, "disk/catalog.log")
		c.dead(1)
		c.nodes[0].start()
		c.rejoin(1, 2)
		c.wantStored(5, want, 0, 1)
	})
}

// Only the next primary has applied a write. The other replica repairs its damage with the older content. I-5, I-15
func TestAWriteInFlightThatARepairUndoesIsAppliedAgain(t *testing.T) {
	for name, layer := range map[string]ashlar.LayerID{"a bad sector": 5, "a lost new file": 6} {
		runInBubble(t, name, func(t *testing.T) {
			c, _ := damagedTestbed(t, 3, 0, 1, 2)
			g, want, seq, n := c.groupNow(1), pattern(4096, 2), c.nextSeq(), c.nodes[1]
			c.toMember(0, 1, &wire.Replicate{Disk: g.Members[1].Disk, Op: 100, Write: *c.makeWrite(&g, layer, 0, 0, want, seq)})
			if c.nodes[0].kill(); layer == 5 {
				n.spoil(0)
			} else {
				n.remove(t, "disk/chunks/00000001/00/0000000000000006.00000000")
				n.close(t)
			}
			c.dead(0)
			err := c.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, _ bool) error {
				w := c.makeWrite(g, layer, 0, 0, want, seq)
				w.Flags |= wire.WriteRetry
				return c.client.Call(ctx, addr, w, nil)
			})
			if err != nil {
				t.Fatal(err)
			}
			c.mustRead(1, layer, 0, 0, want)
			// If the process had been killed during the retry, that would have explained its data.
			retried := func(w chunkstore.InflightEntry) bool { return w.Seq == seq && w.FirstSum == checksum.Of(want) }
			if all := n.cs.disks[0].store.Inflight().All(); !slices.ContainsFunc(all, retried) {
				t.Errorf("the table lacks the checksum of the retry: %+v", all)
			}
		})
	}
}

// I-8, I-15
func TestOnlyAWriteThatHasReachedTheFileExplainsAWrongChecksum(t *testing.T) {
	for name, reached := range map[string]bool{"interrupted": true, "waiting for the disk": false} {
		runInBubble(t, name, func(t *testing.T) {
			c, old := damagedTestbed(t, 2, 0, 1)
			c.leave(1)
			n, written := c.nodes[0], pattern(4096, 2)
			table := n.cs.disks[0].store.Inflight()
			slot, err := table.Begin(1, c.groupNow(1).Epoch, 1, &wire.Inflight{Session: 77, Seq: 1, Layer: 5, Gen: 1, Len: 4096})
			if err != nil {
				t.Fatal(err)
			}
			table.Expect(slot, checksum.Of(written))
			if n.kill(); reached {
				n.overwrite(t, 64<<10, written)
				n.start()
				c.mustRead(1, 5, 0, 0, written)
				return
			}
			n.spoil(0)
			n.start()
			c.wantUnreadable(5, 0)
			c.rejoin(1, 2)
			c.wantStored(5, old, 0, 1)
		})
	}
}

// The chunk was never synced on the killed replica. I-15
func TestAReturningReplicaAsksForAnUnsyncedChunkWithAZeroedRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want, n := newTestbed(t, 2), pattern(4096, 1), 1
		c.makeGroup(1, 0, n)
		c.mustWrite(1, 5, 0, 0, want)
		c.awaitCommits()
		c.nodes[n].kill()
		c.dead(n)
		c.mustSync(5)
		c.nodes[n].overwrite(t, 1152, make([]byte, 128))
		c.rejoin(n, 2)
		c.wantStored(5, want, n)
	})
}

// Simulation seed 920803 at 67a0b96b. I-15, I-16
func TestAKilledPrimaryDoesNotTakeTheZeroedRecordOfANewChunkForAHole(t *testing.T) {
	for name, age := range map[string]time.Duration{"at once": 0, "after the catalog lists it": 2 * time.Second} {
		runInBubble(t, name, func(t *testing.T) {
			c, _ := damagedTestbed(t, 2, 0, 1)
			want, n := pattern(4096, 1), c.nodes[0]
			c.mustWrite(1, 6, 0, 0, want)
			<-time.After(age)
			c.leave(1)
			n.kill()
			n.damageChunk(t, 6, "zeros")
			c.rejoin(0, 1)
			// If the node saw the new epoch, a content digest proves its bytes.
			if got, err := c.read(1, 6, 0, 0, 4096); ashlar.KindOf(err) != ashlar.Corrupt && !bytes.Equal(got, want) {
				t.Fatalf("got %.4x, %v; want the data or damage", got, err)
			}
			c.rejoin(1, 2)
			c.wantStored(6, want, 0, 1)
		})
	}
}

// The write outdates the digest of the lost records, so the other replica is their only proof. I-16
func TestAWriteThatMeetsLostRecordsHasThemRepaired(t *testing.T) {
	for i, name := range []string{"primary", "member"} {
		runInBubble(t, name, func(t *testing.T) {
			c := newTestbedWith(t, 2, func(n *node) { n.audit = auditDefault })
			want, n := c.makeGroupWithData(0, 1), c.nodes[i]
			n.close(t)
			n.overwrite(t, 1152, make([]byte, 128)) // the first record
			copy(want, pattern(4096, 2))
			c.mustWrite(1, 5, 0, 0, want[:4096])
			c.wantStored(5, want, 0, 1)
		})
	}
}

// The replica with the lost record continues alone, before its background repair has run. I-16
func TestAWriteBesideLostRecordsKeepsTheProofOfTheOtherBlocks(t *testing.T) {
	for i, role := range []string{"primary", "member"} {
		for how, stop := range map[string]func(*node){"stop": (*node).stop, "kill": (*node).kill} {
			for _, answers := range []bool{true, false} {
				if !answers && how == "kill" { // a killed replica must match a digest, and the first write has outdated that
					continue
				}
				runInBubble(t, fmt.Sprint(role, " ", how, " answers=", answers), func(t *testing.T) {
					c := newTestbedWith(t, 2, func(n *node) { n.patience = time.Millisecond })
					want, other := c.makeGroupWithData(0, 1), c.nodes[1-i]
					c.nodes[i].close(t)
					c.nodes[i].overwrite(t, 1152, make([]byte, 128))           // the first record
					c.nodes[i].overwrite(t, testDataOff+4096, pattern(512, 9)) // its bytes do not replace the record
					other.intercept = func(m wire.Message) error {
						if isMessage[*wire.ReadBlocks](m) && !answers {
							return ashlar.NotReady
						}
						return nil
					}
					c.mustWrite(1, 5, 0, 0, pattern(4096, 2))
					c.mustSync(5)
					stop(other)
					c.dead(1 - i)
					other.intercept = nil
					copy(want, pattern(4096, 3))
					c.mustWrite(1, 5, 0, 0, want[:4096])
					c.rejoin(1-i, 2)
					c.mustRead(1, 5, 0, 0, want)
				})
			}
		}
	}
}

// Without a record of that write on the member, no takeover would copy the block to a third replica. I-4
func TestAMemberRepairsNoRecordFromAWriteThatHasNotReachedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		arrived, release := make(chan struct{}, 1), make(chan struct{})
		c := newTestbedWith(t, 2, func(n *node) {
			n.intercept = func(m wire.Message) error {
				if q, ok := m.(*wire.Replicate); ok && q.Write.Off == 8192 {
					arrived <- struct{}{}
					<-release
				}
				return nil
			}
		})
		want, member := c.makeGroupWithData(0, 1), c.nodes[1]
		member.close(t)
		member.overwrite(t, 1152, make([]byte, 128)) // the first record
		late, done := pattern(4096, 7), make(chan error)
		go func() { done <- c.write(1, 5, 0, 8192, late) }()
		<-arrived
		c.mustWrite(1, 5, 0, 0, want[:4096])
		got, err := chunkstoretest.Read(member.cs.disks[0].store, chunkstore.Key{Group: 1, Layer: 5}, 8192, 4096)
		if err == nil && bytes.Equal(got, late) {
			t.Error("the member has the block of a write that it has not received")
		}
		close(release)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		copy(want[8192:], late)
		c.wantStored(5, want, 0, 1)
	})
}
