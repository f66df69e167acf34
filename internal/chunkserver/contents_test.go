package chunkserver

import (
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// askPrimary sends a request as a master does during a restore. The request is made for the primary's disk.
func (c *testbed) askPrimary(t *testing.T, request func(disk wire.UUID) wire.Message, reply wire.Message) {
	t.Helper()
	n := c.nodes[0]
	if err := n.cli.Call(t.Context(), n.cs.cfg.Addr, request(n.cs.disks[0].store.UUID()), reply); err != nil {
		t.Fatal(err)
	}
}

func TestARestoreLearnsWhichGroupsHaveARebuiltCatalog(t *testing.T) {
	runInBubble(t, "primary", func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		list := func(disk wire.UUID) wire.Message { return &wire.ListRebuiltGroups{Disk: disk} }
		var before, after wire.RebuiltGroups
		c.askPrimary(t, list, &before)
		c.rebuildAlone(t, true)
		if c.askPrimary(t, list, &after); len(before.Groups) != 0 || !slices.Equal(after.Groups, []ashlar.PGID{1}) {
			t.Errorf("the groups are %v before the rebuild, and %v after it", before.Groups, after.Groups)
		}
	})
}

func TestARestoreLearnsWhetherAnAbsentReplicaHasMissedAWrite(t *testing.T) {
	runInBubble(t, "primary", func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		get := func(disk wire.UUID) wire.Message {
			return &wire.GetContentEpoch{Disk: disk, Group: 1, Chunk: wire.ChunkKey{Layer: 5}}
		}
		left := c.groupNow(1).Epoch
		c.leave(1)
		var before, after wire.ContentEpoch
		c.askPrimary(t, get, &before)
		c.mustWrite(1, 5, 0, 0, want[:4096])
		if c.askPrimary(t, get, &after); before.Epoch != left || after.Epoch <= left {
			t.Errorf("the replica has left after epoch %d; the chunk has the epoch %d before the write, and %d after it", left, before.Epoch, after.Epoch)
		}
	})
}
