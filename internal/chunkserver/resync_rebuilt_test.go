package chunkserver

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// leaveInALaterEpoch stops node 1 so that the data is older than its last in-sync epoch.
func leaveInALaterEpoch(c *testbed) {
	c.leave(1)
	c.rejoin(1, len(c.nodes))
	c.leave(1)
}

// cutOffRecords truncates the node's only chunk file after its header.
func (n *node) cutOffRecords(t *testing.T) {
	t.Helper()
	f, err := n.fs.Open(chunkFiles(t, n.fs, "disk/chunks")[0])
	if err == nil {
		err = errors.Join(f.Truncate(1152), f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Without its catalog, the member cannot tell that an old file has lost its content. I-15
func TestAResyncComparesAllChunksOfAMemberWithARebuiltCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		leaveInALaterEpoch(c)
		member := c.nodes[1]
		member.cutOffRecords(t)
		member.remove(t, "disk/catalog.log")
		c.rejoin(1, 2)
		c.leave(0)
		c.mustRead(1, 5, 0, 0, want)
	})
}

// Nothing shows which of the two files is outdated. I-16
func TestAPrimaryWithARebuiltCatalogKeepsTheOldChunksOfAnotherSuchReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		leaveInALaterEpoch(c)
		primary := c.nodes[0]
		primary.stop()
		primary.cutOffRecords(t)
		for _, n := range c.nodes {
			n.remove(t, "disk/catalog.log")
		}
		primary.start()
		c.rejoin(1, 2)
		c.leave(0)
		c.mustRead(1, 5, 0, 0, want)
	})
}

func TestTheComparisonOfARebuiltMemberContinuesInTheNextEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 3, 0, 1, 2)
		leaveInALaterEpoch(c)
		member := c.nodes[1]
		member.remove(t, "disk/catalog.log")
		var compared, ends atomic.Int32
		var open atomic.Bool
		member.intercept = func(m wire.Message) error {
			if q, ok := m.(*wire.ChunkDigests); ok {
				compared.Add(int32(len(q.Chunks)))
			}
			if isMessage[*wire.CatchupEnd](m) && !open.Load() {
				ends.Add(1)
				return ashlar.NotReady
			}
			return nil
		}
		member.start()
		c.eventually("the first comparison has ended", func() bool { return ends.Load() > 0 })
		c.leave(2)
		open.Store(true)
		c.eventually("in sync again", func() bool { return c.inSync(1) == 2 })
		if n := compared.Load(); n != 1 {
			t.Errorf("the only chunk was compared %d times", n)
		}
	})
}
