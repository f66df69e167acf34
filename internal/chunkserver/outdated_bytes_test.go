package chunkserver

import (
	"bytes"
	"testing"

	"github.com/ashlarfs/ashlar"
)

// I-15
func TestTwoOutdatedReplicasDoNotConfirmEachOther(t *testing.T) {
	for _, change := range []string{"write", "truncation"} {
		runInBubble(t, change, func(t *testing.T) {
			c, want := damagedTestbed(t, 3, 0, 1, 2)
			c.awaitCommits()
			c.leave(1)
			c.leave(2)
			if change == "truncation" {
				c.truncateFirstChunk(2, 100)
			}
			c.mustWrite(1, 5, 0, 0, pattern(50, 2))
			c.mustSync(5)
			c.nodes[0].spoil(0)
			c.rejoin(1, 2) // it keeps its old bytes under the unresolved block
			c.leave(0)
			c.nodes[1].damageChunk(t, 5, "record")
			c.rejoin(2, 2)
			if got, err := c.read(1, 5, 0, 0, 4096); ashlar.KindOf(err) != ashlar.Corrupt {
				t.Errorf("reading the lost block returns %v (old bytes: %v)", err, bytes.Equal(got, want[:4096]))
			}
			if change == "truncation" {
				return
			}
			if got, err := c.read(1, 5, 0, 4096, 4096); err != nil || !bytes.Equal(got, want[4096:8192]) {
				t.Errorf("the unchanged block beside it is not restored: %v", err)
			}
		})
	}
}
