package chunkserver

import (
	"context"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

// failPageUntilWritten is failPage for a bad sector, which the drive remaps when the whole page is written.
func (n *node) failPageUntilWritten(page int64) (remapped *atomic.Bool) {
	remapped = new(atomic.Bool)
	n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
		switch from, to := op.Off-page*4096, op.Off+int64(op.Len)-page*4096; {
		case remapped.Load() || !strings.HasSuffix(op.Path, "5.00000000") || from >= 4096 || to <= 0:
		case op.Kind == errfs.Write && from <= 0 && to >= 4096:
			remapped.Store(true)
		case op.Kind == errfs.Read || op.Kind == errfs.Write:
			return syscall.EIO
		}
		return nil
	})
	return remapped
}

// writeLargeChunk writes a block of layer 5, whose chunk has three pages of records.
func (c *testbed) writeLargeChunk(block uint32, data []byte) {
	seq := c.nextSeq()
	err := c.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, _ bool) error {
		w := c.makeWrite(g, 5, 0, block*4096, data, seq)
		w.ChunkSize = 4 << 20
		return c.client.Call(ctx, addr, w, nil)
	})
	if err != nil {
		c.tb.Fatal(err)
	}
}

// I-15, I-16, I-17
func TestAResyncPassesAPageOfRecordsThatNoReplicaCanRead(t *testing.T) {
	runInBubble(t, "permanent errors after a power loss", func(t *testing.T) {
		c, data := loseTwoBlocks(t)
		c.nodes[0].failPage(2)
		c.nodes[1].failPage(2)
		c.nodes[0].start()
		c.rejoin(1, 2)
		c.leave(0)
		c.mustRead(1, 5, 0, lostBlocks[0]*4096, data)
	})
	runInBubble(t, "a bad sector over an outdated block", func(t *testing.T) {
		const far = 1000 // its record is in page 2
		c, data := newTestbedWith(t, 2, func(n *node) { n.patience = time.Millisecond }), pattern(4096, 1)
		c.makeGroup(1, 0, 1)
		c.writeLargeChunk(0, data)
		c.leave(1)
		c.writeLargeChunk(far, data)
		c.mustSync(5)
		c.nodes[0].stop()
		rewritten := c.nodes[0].failPageUntilWritten(2)
		c.nodes[0].failPage(testDataOff/4096 + far) // otherwise the content digest would identify the bytes
		c.nodes[1].failPageUntilWritten(2)
		c.nodes[0].start()
		c.rejoin(1, 2)
		if rewritten.Load() {
			t.Error("the primary has overwritten the only current records")
		}
		c.leave(0)
		c.mustRead(1, 5, 0, 0, data)
		c.wantUnreadable(5, far)
		c.nodes[0].shown = nil
		c.rejoin(0, 2)
		c.mustRead(1, 5, 0, far*4096, data)
	})
}
