package chunkserver

import (
	"bytes"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// loseTwoChunks stops both nodes. Node 0 loses the layers 5 and 6, and its catalog's records of them.
func loseTwoChunks(t *testing.T, cause string) (c *testbed, want []byte) {
	c, want = damagedTestbed(t, 2, 0, 1)
	c.leader.describesLayers.Store(true)
	c.mustWrite(1, 6, 0, 0, want)
	c.mustSync(6)
	c.awaitCommits()
	if cause == "power" {
		c.loseAllPower()
	} else {
		c.leave(1)
		c.nodes[0].stop()
		c.nodes[0].remove(t, "disk/catalog.log")
	}
	c.nodes[0].damageChunk(t, 5, "file")
	c.nodes[0].damageChunk(t, 6, "file")
	return c, want
}

// recoverUntil starts both nodes. Node 1 fails from the first request that matches, and is then stopped.
func (c *testbed) recoverUntil(match func(wire.Message) bool) {
	var failed atomic.Bool
	c.nodes[1].refuse(func(m wire.Message) bool { return failed.Load() || match(m) && !failed.Swap(true) })
	c.nodes[1].start()
	c.nodes[0].start()
	c.eventually("the replica fails", failed.Load)
	c.leave(1)
	c.nodes[1].intercept = nil
}

func readsChunk(m wire.Message) bool {
	q, ok := m.(*wire.ReadBlocks)
	return ok && q.Chunk.Layer != 0
}

// I-15, I-16
func TestChunksThatAFailingReplicaHasListedAreNoHoles(t *testing.T) {
	for _, cause := range []string{"power", "catalog"} {
		for request, match := range map[string]func(wire.Message) bool{"sums": isMessage[*wire.ChunkSums], "blocks": readsChunk} {
			for _, then := range []string{"return", "write", "restart", "no header"} {
				runInBubble(t, fmt.Sprint(cause, " ", request, " ", then), func(t *testing.T) {
					c, want := loseTwoChunks(t, cause)
					c.leader.describesLayers.Store(then != "no header")
					c.recoverUntil(match)
					c.wantUnreadable(5, 0)
					switch then {
					case "write":
						copy(want[4096:], pattern(4096, 9))
						c.mustWrite(1, 5, 0, 4096, want[4096:8192])
						c.mustWrite(1, 6, 0, 4096, want[4096:8192])
					case "restart":
						c.nodes[0].losePower()
						c.nodes[0].start()
					}
					c.wantUnreadable(6, 0)
					c.rejoin(1, 2)
					for _, l := range []ashlar.LayerID{5, 6} {
						c.mustRead(1, l, 0, 0, want)
						c.mustRead(1, l, 0, testChunk-4096, make([]byte, 4096))
						c.wantStored(l, want, 0, 1)
					}
				})
			}
		}
	}
}

// I-15, I-16, I-17
func TestOnlyTheBlocksThatAFailingReplicaHasListedBecomeUnresolved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.mustWrite(1, 5, 0, 32*4096, want[:4096])
		if err := c.nodes[1].cs.disks[0].store.SyncLayer(1, 5); err != nil {
			t.Fatal(err)
		}
		c.loseAllPower()
		c.recoverUntil(readsChunk)
		c.wantUnreadable(5, 32)
		c.mustRead(1, 5, 0, 0, want)
		c.mustRead(1, 5, 0, 33*4096, make([]byte, 4096))
		c.rejoin(1, 2)
		c.mustRead(1, 5, 0, 32*4096, want[:4096])
	})
}

// One unreadable page of records fails a ChunkSums. I-15, I-16
func TestAReplicaThatCannotListItsChecksumsStillRestoresLostChunks(t *testing.T) {
	for _, cause := range []string{"power", "catalog"} {
		runInBubble(t, cause, func(t *testing.T) {
			c, want := loseTwoChunks(t, cause)
			c.nodes[1].intercept = func(m wire.Message) error {
				if isMessage[*wire.ChunkSums](m) {
					return ashlar.Corrupt
				}
				return nil
			}
			c.nodes[0].start()
			c.rejoin(1, 2)
			c.mustRead(1, 5, 0, 0, want)
			c.wantStored(6, want, 0, 1)
		})
	}
}

// I-15
func TestAFullPrimaryListsAllLostChunksOfAReturningReplicaAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := loseTwoChunks(t, "catalog")
		n := c.nodes[0]
		n.start()
		c.mustRead(1, 7, 0, 0, make([]byte, 4096)) // it waits for the end of the recovery
		n.fs.SetCapacity(1)
		<-time.After(2 * time.Second) // the estimate of the free space expires
		var pages atomic.Int32        // each attempt asks for two
		held := c.nodes[1].refuse(func(m wire.Message) bool { return isMessage[*wire.ChunkKeys](m) && pages.Add(1) > 2 })
		c.nodes[1].start()
		c.eventually("the first attempt ends", func() bool { return pages.Load() > 2 })
		c.mustRead(1, 6, 0, 0, want)
		n.fs.SetCapacity(0)
		held.Store(false)
		c.eventually("in sync again", func() bool { return c.inSync(1) == 2 })
		c.mustRead(1, 6, 0, 0, want)
		c.wantStored(6, want, 0, 1)
	})
}

// I-17
func TestAFailingReplicaDoesNotMakeATruncatedChunkUnreadable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newScriptedFile(t, 2, 0)
		f.step("stop1")
		f.step("empty")
		f.nodes[0].stop()
		f.nodes[0].remove(t, "disk/catalog.log")
		f.recoverUntil(readsChunk)
		if f.compare(0, 5, f.want); f.nodes[0].cs.disks[0].store.Has(chunkstore.Key{Group: 1, Layer: 5}) {
			t.Error("the chunk is listed again")
		}
	})
}

// keepUpperOnReplica stops both nodes. Only node 1 keeps the chunk of layer 10, with one unsynced write to block 1.
func keepUpperOnReplica(t *testing.T) (c *testbed, lower, upper []byte) {
	c, lower = damagedTestbed(t, 2, 0, 1)
	c.leader.describesLayers.Store(true)
	c.freeze(5, 10, 11)
	upper = slices.Concat(lower[:4096], pattern(4096, 9), lower[8192:])
	c.mustWrite(1, 10, 0, 4096, upper[4096:8192])
	if err := c.nodes[1].cs.disks[0].store.SyncLayer(1, 10); err != nil {
		t.Fatal(err)
	}
	c.loseAllPower()
	return c, lower, upper
}

// I-15, I-16
func TestAnUpperChunkOfAFailedReplicaHidesTheLowerChunkUntilAReturnOrASalvage(t *testing.T) {
	for _, then := range []string{"return", "salvage"} {
		runInBubble(t, then, func(t *testing.T) {
			c, lower, want := keepUpperOnReplica(t)
			c.recoverUntil(isMessage[*wire.ChunkSums])
			c.wantUnreadable(10, 0)
			if then == "return" {
				c.rejoin(1, 2)
			} else {
				disk := c.groupNow(1).Members[1].Disk
				c.leader.locked(func() { c.leader.health.removed = []ashlar.DiskID{disk} })
				if got := c.salvage(10); got.Blocks == 0 || got.Cause != "" {
					t.Fatalf("salvage: %+v", got)
				}
				want = lower
			}
			c.mustRead(1, 10, 0, 0, slices.Concat(want, make([]byte, testChunk-len(want))))
			c.mustRead(1, 11, 0, 0, lower)
		})
	}
}

// I-8
func TestATornFirstWriteOnAReplicaThatFailsAndReturnsNeedsNoSalvage(t *testing.T) {
	for name, torn := range map[string]struct{ off, n int64 }{
		"block": {testDataOff + 4096, 512}, "header": {0, 512}, "end of header": {64, 960}, "first page": {0, 4096}, "record": {1024, 512}, "file": {},
	} {
		for _, release := range []string{"0.11.0", "current"} {
			for _, failsAt := range []string{"sums", "blocks", "never"} {
				runInBubble(t, fmt.Sprint(name, " ", release, " ", failsAt), func(t *testing.T) {
					c, lower, upper := keepUpperOnReplica(t)
					n := c.nodes[1]
					if name == "file" {
						n.damageChunk(t, 10, name)
					} else if err := n.fs.Overwrite("disk/chunks/00000001/00/000000000000000a.00000000", make([]byte, torn.n), torn.off); err != nil {
						t.Fatal(err)
					}
					var returned atomic.Bool
					returned.Store(failsAt == "never")
					n.intercept = func(m wire.Message) error {
						if release == "0.11.0" && isMessage[*wire.ReadBlocks](m) {
							return ashlar.Unsupported
						}
						q, fetches := m.(*wire.FetchIntact)
						if !returned.Load() && (readsChunk(m) || fetches && q.Layer != 0 || failsAt == "sums" && isMessage[*wire.ChunkSums](m)) {
							return ashlar.NotReady
						}
						return nil
					}
					n.start()
					c.nodes[0].start()
					c.mustRead(1, 11, 0, 0, lower) // it waits for the end of the recovery
					c.leave(1)
					returned.Store(true)
					c.rejoin(1, 2)
					got, err := c.read(1, 10, 0, 0, testChunk)
					if err != nil || !bytes.HasPrefix(got, lower) && !bytes.HasPrefix(got, upper) {
						t.Fatalf("the chunk has neither its old nor its new content: %v", err)
					}
				})
			}
		}
	}
}

// I-15, I-16
func TestAnInterruptedRecoveryRemembersTheDataThatAReplicaHasListed(t *testing.T) {
	for _, lost := range []string{"chunk", "block"} {
		runInBubble(t, lost, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.leader.describesLayers.Store(true)
			layer := map[string]ashlar.LayerID{"chunk": 6, "block": 5}[lost]
			for _, l := range []ashlar.LayerID{4, layer} {
				c.mustWrite(1, l, 0, 32*4096, want[:4096])
				if err := c.nodes[1].cs.disks[0].store.SyncLayer(1, l); err != nil {
					t.Fatal(err)
				}
			}
			c.loseAllPower()
			c.recoverUntil(func(m wire.Message) bool { return readsChunk(m) && m.(*wire.ReadBlocks).Chunk.Layer == layer })
			synctest.Wait()
			c.nodes[0].losePower()
			c.nodes[0].start()
			c.wantUnreadable(layer, 32)
			whole := slices.Concat(make([]byte, 32*4096), want[:4096])
			c.mustRead(1, 4, 0, 0, whole) // its copy was complete
			c.mustRead(1, 5, 0, 0, want)
			c.rejoin(1, 2)
			c.mustRead(1, layer, 0, 31*4096, whole[31*4096:])
		})
	}
}

// I-15, I-16
func TestAReplicaWithADamagedHeaderStillRestoresALostChunk(t *testing.T) {
	for _, cause := range []string{"power", "catalog"} {
		runInBubble(t, cause, func(t *testing.T) {
			c, want := loseTwoChunks(t, cause)
			c.nodes[1].damageChunk(t, 6, "header")
			c.nodes[0].start()
			c.rejoin(1, 2)
			c.mustRead(1, 6, 0, 0, want)
			c.wantStored(6, want, 0, 1)
		})
	}
}
