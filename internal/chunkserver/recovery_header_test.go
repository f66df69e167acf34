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
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-8
func TestATornFirstPageNeedsNoSalvageAfterASecondPowerLossOrLeaderTimeouts(t *testing.T) {
	for _, again := range []bool{false, true} {
		for _, timeouts := range []int32{0, 1, 8} {
			runInBubble(t, fmt.Sprint(again, " ", timeouts), func(t *testing.T) {
				c, lower, upper := keepUpperOnReplica(t)
				n := c.nodes[1]
				if err := n.fs.Overwrite("disk/chunks/00000001/00/000000000000000a.00000000", make([]byte, 4096), 0); err != nil {
					t.Fatal(err)
				}
				if again {
					c.recoverUntilPowerLoss(isMessage[*wire.ChunkSums])
				}
				c.leader.layerTimeouts.Store(timeouts)
				c.nodes[0].start()
				c.rejoin(1, 2)
				got, err := c.read(1, 10, 0, 0, testChunk)
				if err != nil || !bytes.HasPrefix(got, lower) && !bytes.HasPrefix(got, upper) {
					t.Fatalf("the chunk has neither its old nor its new content: %v", err)
				}
			})
		}
	}
}

// recoverUntilPowerLoss starts both nodes. They lose power after node 1 has refused a request that matches.
func (c *testbed) recoverUntilPowerLoss(match func(wire.Message) bool) {
	var refused atomic.Bool
	c.nodes[1].refuse(func(m wire.Message) bool { return refused.Load() || match(m) && !refused.Swap(true) })
	c.nodes[1].start()
	c.nodes[0].start()
	c.eventually("the replica refuses", refused.Load)
	synctest.Wait()
	c.loseAllPower()
	c.nodes[1].intercept = nil
}

// I-15, I-16
func TestLeaderTimeoutsDoNotLoseTheCopyBehindADamagedHeader(t *testing.T) {
	for _, timeouts := range []int32{1, 2, 3, 8} {
		runInBubble(t, fmt.Sprint(timeouts), func(t *testing.T) {
			c, want := loseTwoChunks(t, "power")
			c.nodes[1].damageChunk(t, 5, "header")
			c.leader.layerTimeouts.Store(timeouts)
			c.nodes[0].start()
			c.rejoin(1, 2)
			for _, l := range []ashlar.LayerID{5, 6} {
				c.mustRead(1, l, 0, 0, want)
				c.wantStored(l, want, 0, 1)
			}
		})
	}
}

// I-15, I-16
func TestALowerChunkWithADamagedHeaderIsCopiedUnlessItWasMerged(t *testing.T) {
	for _, cause := range []string{"loss", "merge"} {
		runInBubble(t, cause, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.leader.describesLayers.Store(true)
			c.freeze(5, 10)
			copy(want[4096:], pattern(4096, 9))
			c.mustWrite(1, 10, 0, 4096, want[4096:8192])
			c.mustSync(10)
			c.awaitCommits()
			var err error
			if store := c.nodes[0].cs.disks[0].store; cause == "merge" {
				err = store.Fold(chunkstore.Key{Group: 1, Layer: 10}, c.groupNow(1).Epoch+1, nil)
			} else { // the catalog loses its record too
				c.nodes[0].damageChunk(t, 5, "file")
				err = store.ForgetMissing(chunkstore.Key{Group: 1, Layer: 5})
			}
			if err != nil {
				t.Fatal(err)
			}
			<-time.After(2 * time.Second) // the catalog becomes durable
			c.loseAllPower()
			c.nodes[1].damageChunk(t, 5, "header")
			c.nodes[0].start()
			c.rejoin(1, 2)
			c.mustRead(1, 10, 0, 0, append(want, make([]byte, testChunk-len(want))...))
		})
	}
}

// I-15, I-17
func TestAPrimaryWithoutSpaceForSuspectMarksReadsBehindADamagedHeader(t *testing.T) {
	for _, leader := range []string{"", "timeout"} {
		runOnFullDisks(t, 5, "many outage file header1 "+leader+" fill0 boot check delete check")
	}
}

// I-15, I-16
func TestAPrimaryWithADamagedHeaderStillRecoversItsHoles(t *testing.T) {
	for _, replica := range []string{"present", "absent", "absent with timeouts", "damaged with timeouts"} {
		runInBubble(t, replica, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.leader.describesLayers.Store(true)
			c.mustWrite(1, 5, 0, 32*4096, want[:4096])
			if err := c.nodes[1].cs.disks[0].store.SyncLayer(1, 5); err != nil {
				t.Fatal(err)
			}
			absent := strings.HasPrefix(replica, "absent")
			if c.loseAllPower(); absent {
				c.recoverUntilPowerLoss(readsChunk)
			}
			if c.nodes[0].damageChunk(t, 5, "header"); strings.HasPrefix(replica, "damaged") {
				c.nodes[1].damageChunk(t, 5, "header")
			}
			if strings.HasSuffix(replica, "timeouts") {
				c.leader.layerTimeouts.Store(2)
			}
			if c.nodes[0].start(); absent {
				c.wantUnreadable(5, 32)
			}
			c.rejoin(1, 2)
			c.mustRead(1, 5, 0, 0, want)
			c.mustRead(1, 5, 0, 32*4096, want[:4096])
		})
	}
}

// I-17
func TestAFullDiskStoresTheCancellationOfASource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 1, 0)
		n := c.nodes[0]
		store := n.cs.disks[0].store
		chunkstore.SetSource(store, 2, 7, wire.ChunkKey{Layer: 5}, wire.ChunkKey{Layer: 6})
		n.fs.SetCapacity(1)
		<-time.After(2 * time.Second) // the estimate of the free space expires
		chunkstore.SetSource(store, 2, 0, wire.ChunkKey{Layer: 5})
		if err := chunkstore.SyncSources(store); err != nil {
			t.Fatal(err)
		}
		n.losePower()
		n.start()
		c.mustRead(1, 7, 0, 0, make([]byte, 4096)) // it waits for the disk
		for l, want := range map[ashlar.LayerID]ashlar.DiskID{5: 0, 6: 7} {
			if got := chunkstore.Source(n.cs.disks[0].store, chunkstore.Key{Group: 2, Layer: l}); got != want {
				t.Errorf("layer %d has the source %d, want %d", l, got, want)
			}
		}
	})
}
