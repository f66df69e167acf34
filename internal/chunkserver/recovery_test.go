package chunkserver

import (
	"fmt"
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
