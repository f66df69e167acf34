package chunkserver

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// The request locks one block, but repairs a whole page of records. I-15
func TestARepairBesideAWriteInFlightDoesNotUndoIt(t *testing.T) {
	for damage, at := range map[string]uint32{"header": 0, "records": 512} {
		for _, request := range []string{"read", "write"} {
			runInBubble(t, damage+"/"+request, func(t *testing.T) {
				var delayNext atomic.Bool
				arrive := make(chan struct{})
				c := newTestbedWith(t, 2, func(n *node) {
					n.intercept = func(m wire.Message) error {
						if isMessage[*wire.Replicate](m) && delayNext.Swap(false) {
							<-arrive
						}
						return nil
					}
				})
				c.makeGroup(1, 0, 1)
				n, old, want := c.nodes[0], pattern(4096, 1), pattern(4096, 2)
				c.writeLargeChunk(at, old)
				c.writeLargeChunk(at+32, old)
				c.mustSync(5)
				c.awaitCommits()

				var writes sync.WaitGroup
				delayNext.Store(true)
				writes.Go(func() { c.writeLargeChunk(at, want) })
				if n.close(t); damage == "header" {
					n.loseFirstPage(t, "garbage")
				} else if err := n.fs.MakeUnreadable(chunkFiles(t, n.fs, "disk/chunks")[0], 4096); err != nil {
					t.Fatal(err)
				}
				if request == "read" {
					c.mustRead(1, 5, 0, (at+32)*4096, old)
				} else {
					writes.Go(func() { c.writeLargeChunk(at+32, want) })
				}
				synctest.Wait()
				close(arrive)
				writes.Wait()
				c.mustRead(1, 5, 0, at*4096, want)
			})
		}
	}
}
