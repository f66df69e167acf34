package chunkserver

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

// failChunkReads makes reads of chunk 0 of layer 5 fail from a file offset on, after the node's next start.
func (n *node) failChunkReads(from int64) (end func()) {
	var ended atomic.Bool
	n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
		if !ended.Load() && strings.HasSuffix(op.Path, "5.00000000") && op.Kind&errfs.Read != 0 && op.Off >= from {
			return syscall.EIO
		}
		return nil
	})
	return func() { ended.Store(true) }
}

// offerDuringReadErrors replaces the stopped node 1, and checks that its replica outlasts failChunkReads.
func (c *testbed) offerDuringReadErrors(from int64) {
	c.tb.Helper()
	c.change(1, func(g *ashlar.Group) { g.Members = g.Members[:1] })
	n := c.nodes[1]
	end := n.failChunkReads(from)
	n.start()
	<-time.After(offerEvery)
	if n.cs.disks[0].store.Chunks() == 0 {
		c.tb.Fatal("the last copy was deleted")
	}
	end()
	<-time.After(2 * offerEvery)
}

// I-16
func TestAReplacedReplicaIsKeptDuringAReadErrorOfItsUnprovenBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, old := loseNewerVersion(t, 2)
		c.rejoin(1, 2) // its blocks become unresolved too
		c.leave(1)
		c.offerDuringReadErrors(testDataOff)
		c.salvage(5)
		c.wantStored(5, old, 0)
	})
}

// I-16
func TestAReplacedReplicaIsKeptDuringAReadErrorOfItsWholeFile(t *testing.T) {
	for _, damage := range []string{"blocks", "file"} {
		runInBubble(t, damage, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.awaitCommits()
			c.leave(1)
			c.nodes[0].damageChunk(t, 5, damage)
			c.wantUnreadable(5, 0)
			c.offerDuringReadErrors(0)
			c.mustRead(1, 5, 0, 0, want)
			c.eventually("deleted", func() bool { return c.nodes[1].cs.disks[0].store.Chunks() == 0 })
		})
	}
}

// I-16
func TestAReplacedReplicaIsKeptDuringAReadErrorInAnotherLayer(t *testing.T) {
	for name, from := range map[string]int64{"data": testDataOff, "file": 0} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.freeze(5, 10, 11)
			c.leave(1)
			c.mustWrite(1, 10, 0, 0, want)
			c.nodes[0].spoil(0)
			c.wantUnreadable(10, 0)
			c.offerDuringReadErrors(from)
			c.mustRead(1, 10, 0, 0, want)
		})
	}
}
