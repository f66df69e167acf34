package chunkserver

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// refusingPair returns two replicas with data in layer 5. Node 1 passes each request of type M to refuse.
func refusingPair[M wire.Message](t *testing.T, refuse func() error) *testbed {
	c := newTestbedWith(t, 2, func(n *node) {
		n.intercept = func(m wire.Message) error {
			if n.name == "n2" && isMessage[M](m) {
				return refuse()
			}
			return nil
		}
	})
	c.makeGroupWithData(0, 1)
	return c
}

func TestAScrubDoesNotCountAChunkThatAMemberHasNotVerified(t *testing.T) {
	for _, kind := range []ashlar.Kind{ashlar.IO, ashlar.Canceled} {
		runInBubble(t, kind.String(), func(t *testing.T) {
			c := refusingPair[*wire.ChunkSums](t, func() error { return kind })
			wantKind(t, c.nodes[0].scrubLayer(5), kind)
		})
	}
}

// An error would keep the automatic scrub from the group's other chunks. I-17
func TestAScrubCountsAChunkThatAMemberCannotRepairAsDamaged(t *testing.T) {
	wantDamage := func(t *testing.T, c *testbed) {
		r := c.nodes[0].onlyReplica()
		if got, err := r.scrubChunk(r.key(wire.ChunkKey{Layer: 5}), r.epoch()); err != nil || got.Damaged != 1 || got.Repaired != 0 {
			t.Fatalf("%d blocks are damaged and %d repaired, want 1 and 0: %v", got.Damaged, got.Repaired, err)
		}
	}
	runInBubble(t, "unreadable records", func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		c.writeLargeChunk(1000, pattern(4096, 1))
		c.leave(1)
		c.nodes[1].failPage(2) // also after it was rewritten
		c.rejoin(1, 2)
		c.mustRead(1, 5, 0, 0, make([]byte, 4096))
		r := c.nodes[0].onlyReplica()
		if got, err := r.scrubChunk(r.key(wire.ChunkKey{Layer: 5}), r.epoch()); err != nil || got.Damaged <= got.Repaired {
			t.Fatalf("%d blocks are damaged and %d repaired: %v", got.Damaged, got.Repaired, err)
		}
	})
	runInBubble(t, "full disk", func(t *testing.T) {
		c := refusingPair[*wire.Copy](t, func() error { return ashlar.NoSpace })
		c.nodes[1].spoil(3)
		wantDamage(t, c)
	})
}
