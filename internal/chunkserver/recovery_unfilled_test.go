package chunkserver

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// loseTwoBlocks stops both nodes. A chunk with several pages of records has data in block 0.
// Only node 1 also has that data in the blocks lostBlocks.
func loseTwoBlocks(t *testing.T) (c *testbed, data []byte) {
	c, data = newTestbedWith(t, 2, func(n *node) { n.patience = time.Millisecond }), pattern(4096, 1)
	c.makeGroup(1, 0, 1)
	for _, block := range slices.Concat([]uint32{0}, lostBlocks) {
		seq := c.nextSeq()
		err := c.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, _ bool) error {
			w := c.makeWrite(g, 5, 0, block*4096, data, seq)
			w.ChunkSize = 4 << 20
			return c.client.Call(ctx, addr, w, nil)
		})
		if err != nil {
			t.Fatal(err)
		}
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
