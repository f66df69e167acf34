package chunkserver

import (
	"errors"
	"testing"
	"testing/synctest"
)

// Without its catalog, the member cannot tell that an old file has lost its content. I-15
func TestAResyncComparesAllChunksOfAMemberWithARebuiltCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.leave(1)
		c.rejoin(1, 2) // the chunk is now older than the member's last in-sync epoch
		c.leave(1)
		member := c.nodes[1]
		f, err := member.fs.Open(chunkFiles(t, member.fs, "disk/chunks")[0])
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(f.Truncate(1152), f.Close()); err != nil {
			t.Fatal(err)
		}
		member.remove(t, "disk/catalog.log")
		c.rejoin(1, 2)
		c.leave(0)
		c.mustRead(1, 5, 0, 0, want)
	})
}
