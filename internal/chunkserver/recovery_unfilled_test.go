package chunkserver

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// loseTwoBlocks stops both nodes. A chunk with several pages of records has data in block 0.
// Only node 1 also has that data in the blocks lostBlocks.
func loseTwoBlocks(t *testing.T) (c *testbed, data []byte) { return loseTwoBlocksAmong(t, 2) }

// loseTwoBlocksAmong is loseTwoBlocks with further nodes, which have no replica.
func loseTwoBlocksAmong(t *testing.T, nodes int) (c *testbed, data []byte) {
	c, data = newTestbedWith(t, nodes, func(n *node) { n.patience = time.Millisecond }), pattern(4096, 1)
	c.makeGroup(1, 0, 1)
	for _, block := range slices.Concat([]uint32{0}, lostBlocks) {
		c.writeLargeChunk(block, data)
		if block == 0 {
			c.mustSync(5)
		}
	}
	if err := c.nodes[1].cs.disks[0].store.SyncLayer(1, 5); err != nil {
		t.Fatal(err)
	}
	c.loseAllPower()
	return c, data
}

// lostBlocks lie in a written region, and under the second page of records.
var lostBlocks = []uint32{1, 512}

// I-15, I-16
func TestARecoveryRecordsAnAnswerBeforeItAsksForTheBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, data := loseTwoBlocks(t)
		n := c.nodes[0]
		var crashed atomic.Pointer[vfs.Mem]
		c.recoverUntil(func(m wire.Message) bool { return readsChunk(m) && crashed.CompareAndSwap(nil, n.fs.CrashClone(nil)) })
		n.losePower()
		n.fs = crashed.Load()
		n.start()
		c.wantUnreadable(5, 1)
		c.rejoin(1, 2)
		c.mustRead(1, 5, 0, 4096, data)
	})
}

// failPage makes one page of the chunk file of layer 5 unreadable from the node's next start on.
func (n *node) failPage(page int64) {
	n.shown = errfs.Wrap(cmp.Or[vfs.FS](n.shown, n.fs), func(op errfs.Op) error {
		if op.Kind == errfs.Read && strings.HasSuffix(op.Path, "5.00000000") && op.Off < (page+1)*4096 && op.Off+int64(op.Len) > page*4096 {
			return syscall.EIO
		}
		return nil
	})
}

// I-15, I-16, I-17
func TestAnUnreadablePageOfRecordsHidesNoLossUnderOtherPages(t *testing.T) {
	for _, replica := range []string{"present", "absent"} {
		runInBubble(t, replica, func(t *testing.T) {
			c, data := loseTwoBlocks(t)
			if replica == "absent" {
				c.recoverUntilPowerLoss(readsChunk)
			} else {
				c.nodes[1].start()
			}
			c.nodes[0].failPage(2)
			if replica == "present" { // a second error keeps the page from being rewritten as a bad sector
				c.nodes[0].failPage(2 + testDataOff/4096)
			}
			if c.nodes[0].start(); replica == "absent" {
				c.mustRead(1, 5, 0, 0, data)
				for _, block := range lostBlocks {
					c.wantUnreadable(5, block)
				}
				c.rejoin(1, 2)
			}
			for _, block := range lostBlocks {
				c.mustRead(1, 5, 0, block*4096, slices.Concat(data, make([]byte, 4096)))
			}
		})
	}
}

// I-15, I-16
func TestARecoveryRecordsAPartialAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, data := loseTwoBlocks(t)
		c.nodes[1].failPage(2) // it must list its blocks in several replies
		c.recoverUntil(func(m wire.Message) bool { return readsChunk(m) && m.(*wire.ReadBlocks).Off > 0 })
		for _, block := range lostBlocks {
			c.wantUnreadable(5, block)
		}
		c.mustRead(1, 5, 0, 2*4096, make([]byte, 4096))
		c.nodes[1].shown = nil
		c.rejoin(1, 2)
		for _, block := range lostBlocks {
			c.mustRead(1, 5, 0, block*4096, slices.Concat(data, make([]byte, 4096)))
		}
	})
}

// I-16
func TestAReplacedReplicaSuppliesTheBlocksBesideAnUnreadablePageOfRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, data := loseTwoBlocks(t)
		c.recoverUntilPowerLoss(readsChunk)
		c.nodes[0].failPage(2)
		c.nodes[1].failPage(2)
		c.nodes[0].start()
		c.wantUnreadable(5, lostBlocks[0])
		c.change(1, func(g *ashlar.Group) { g.Members = g.Members[:1] })
		c.nodes[1].start()
		c.eventually("the replaced replica is deleted", func() bool {
			_, kept := c.nodes[1].cs.disks[0].store.Group(1)
			return !kept
		})
		c.mustRead(1, 5, 0, lostBlocks[0]*4096, data)
	})
}

// I-15, I-16
func TestAFullPrimaryRemembersTheSourceOfLostDataAcrossARestart(t *testing.T) {
	runOnFullDisks(t, 5, "outage file fill boot check stop1 restart recovered unreadable free writable unreadable start1")
}

// I-15
func TestASourceStaysRecordedUntilItsUnresolvedBlocksAreDurable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := loseTwoBlocks(t)
		c.recoverUntilPowerLoss(readsChunk)
		n := c.nodes[0]
		var written, stalled atomic.Bool
		resume := make(chan struct{})
		n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
			switch {
			case !strings.HasSuffix(op.Path, "5.00000000"):
			case op.Kind == errfs.Write:
				written.Store(true)
			case op.Kind == errfs.Sync && written.Load():
				stalled.Store(true)
				<-resume
			}
			return nil
		})
		n.start()
		c.eventually("the recovery syncs the chunk", stalled.Load)
		if chunkstore.Source(n.cs.disks[0].store, chunkstore.Key{Group: 1, Layer: 5}) == 0 {
			t.Error("a power loss could now leave neither the source nor the unresolved blocks")
		}
		close(resume)
	})
}
