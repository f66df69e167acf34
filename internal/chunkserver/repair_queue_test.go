package chunkserver

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestANewPrimaryListsTheBlocksThatAScrubCouldNotRepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		c.awaitCommits()
		for _, n := range c.nodes {
			n.spoil(3)
		}
		c.scrub(t)
		c.lead(1)
		c.eventually("the chunk is unresolved", func() bool { return c.nodes[1].cs.disks[0].store.Unresolved().Count(1) == 1 })
	})
}

// awaitStored waits until a node's own disk can read the start of layer 5, and compares it.
func (n *node) awaitStored(want []byte) {
	n.c.tb.Helper()
	var got []byte
	n.c.eventually("the chunk is repaired", func() bool {
		var err error
		got, err = chunkstoretest.Read(n.cs.disks[0].store, chunkstore.Key{Group: 1, Layer: 5}, 0, uint32(len(want)))
		return err == nil
	})
	if !slices.Equal(got, want) {
		n.c.tb.Errorf("%s has wrong bytes", n.name)
	}
}

// I-15
func TestABackgroundRepairKeepsAWriteThatAnotherReplicaHasNotReceived(t *testing.T) {
	for i, who := range []string{"the primary", "another member"} {
		for _, damage := range []string{"blocks", "record", "file"} {
			runInBubble(t, who+" "+damage, func(t *testing.T) {
				var delayed atomic.Bool
				arrive, written := make(chan struct{}), make(chan error)
				c := newTestbedWith(t, 3, func(n *node) {
					n.intercept = func(m wire.Message) error {
						if _, ok := m.(*wire.Replicate); ok && n.name == "n3" && delayed.Load() {
							<-arrive
						}
						return nil
					}
				})
				want := c.makeGroupWithData(0, 1, 2)
				c.awaitCommits()
				delayed.Store(true)
				slices.Reverse(want[:4096])
				go func() { written <- c.write(1, 5, 0, 0, want[:4096]) }()
				c.nodes[i].damageChunk(t, 5, damage)
				c.nodes[i].repairLocally(5)
				close(arrive)
				if err := <-written; err != nil {
					t.Fatal(err)
				}
				c.nodes[i].awaitStored(want)
			})
		}
	}
}
