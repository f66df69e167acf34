package chunkserver

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-16
func TestANewEpochDoesNotLetATruncationSkipTheRepairOfItsLastBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		paused, resume := context.WithCancel(t.Context())
		defer resume()
		var armed atomic.Bool
		c, want := watchedPair(t, func(c *testbed, _ *wire.ReadBlocks) error {
			if armed.Swap(false) {
				c.change(1, func(*ashlar.Group) {})
				<-paused.Done()
			}
			return nil
		})
		c.awaitCommits()
		c.nodes[0].spoil(1)
		armed.Store(true)
		r := c.nodes[0].onlyReplica()
		cut := &wire.Cut{Group: 1, Epoch: r.epoch(), Layer: 5, Gen: 2, Term: 1, Truncate: true, From: 1, Cuts: []wire.ChunkCut{{Len: 6000}}}
		err := r.execute(cut.Epoch, truncation{r, cut}.apply)
		if n := r.d.store.Unresolved().Count(1); !errors.Is(err, context.Canceled) || n > 0 {
			t.Fatalf("the truncation returns %v, and leaves %d chunks unresolved", err, n)
		}
		resume()
		c.cutBy(0, cut)
		clear(want[6000:])
		c.wantStored(5, want, 0, 1)
	})
}
