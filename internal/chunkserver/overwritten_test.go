package chunkserver

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
)

// A primary overwrites a block and fails before the write reaches the other replica, whose copy rots.
// Both orders leave the same blocks and records. In the second, a client has seen that the write was undone. I-4, I-15
func TestAWriteThatATakeoverHasUndoneDoesNotReplaceARottedBlock(t *testing.T) {
	for _, rot := range []string{"before the write", "after a read"} {
		runInBubble(t, rot, func(t *testing.T) {
			var r relay
			c := newTestbedWith(t, 2, func(n *node) {
				if n.patience = time.Millisecond; n.name == "n1" {
					n.out = &r
				}
			})
			old, undone := c.makeGroupWithData(0, 1), pattern(4096, 99)
			if rot == "before the write" {
				c.nodes[1].spoil(0)
			}
			r.hold()
			g, answer := c.groupNow(1), make(chan error, 1)
			write := c.makeWrite(&g, 5, 0, 0, undone, c.nextSeq())
			go func() { answer <- c.client.Call(t.Context(), g.Members[0].Addr, write, nil) }()
			c.eventually("the write is on its way", func() bool { return r.bytes() > 4096 })
			synctest.Wait()
			c.nodes[0].kill()
			r.lose()
			if <-answer == nil {
				t.Fatal("the write was acknowledged")
			}
			c.dead(0)
			if rot == "after a read" {
				c.mustRead(1, 5, 0, 0, old[:4096])
				c.nodes[1].spoil(0)
			}
			c.rejoin(0, 2)
			_, err := c.read(1, 5, 0, 0, 4096)
			wantKind(t, err, ashlar.Corrupt)
			c.mustRead(1, 5, 0, 4096, old[4096:])
			kept, err := c.nodes[0].cs.disks[0].store.Inspect(chunkstore.Key{Group: 1, Layer: 5}, 0, 4096)
			if err != nil || kept.List[0].State != chunkstore.Lost || !bytes.Equal(kept.List[0].Data, undone) {
				t.Errorf("the former primary does not keep its bytes under an unresolved block: %v", err)
			}
		})
	}
}
