package chunkserver

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/wire"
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

// A kill interrupts a write on the primary after the other replica has applied it. The primary's record then
// predates the only valid copy. I-4, I-15, I-16
func TestAReplicaThatHasAppliedAnInterruptedWriteRepairsItsBlock(t *testing.T) {
	for _, scenario := range []string{"returns", "returns after a read", "is restored from a snapshot"} {
		runInBubble(t, scenario, func(t *testing.T) {
			c := newTestbed(t, 2)
			c.makeGroupWithData(0, 1)
			primary, other := c.nodes[0], c.nodes[1]
			old, written := pattern(4096, 2), pattern(4096, 3)
			c.awaitCommits()
			snapshot := other.fs.CrashClone(nil)
			c.mustWrite(1, 5, 0, 0, old)
			c.mustSync(5)

			g, seq, table := c.groupNow(1), c.nextSeq(), primary.cs.disks[0].store.Inflight()
			w := c.makeWrite(&g, 5, 0, 0, written, seq)
			slot, err := table.Begin(1, g.Epoch, 100, &wire.Inflight{Session: w.Session, Seq: seq, Layer: 5, Gen: 1, Len: 4096})
			if err != nil {
				t.Fatal(err)
			}
			table.Expect(slot, checksum.Of(written))
			c.toMember(0, 1, &wire.Replicate{Disk: g.Members[1].Disk, Op: 100, Write: *w})
			primary.kill()
			other.kill()
			c.dead(1)
			if scenario == "returns after a read" {
				primary.start()
				c.mustRead(1, 5, 0, 0, old)
				primary.spoil(0)
			} else {
				primary.overwrite(t, 64<<10, written)
				primary.spoil(0)
				primary.start()
			}
			c.wantUnreadable(5, 0)
			if scenario == "is restored from a snapshot" {
				other.fs = snapshot
			}
			if c.rejoin(1, 2); scenario == "returns" {
				c.wantStored(5, written, 0, 1)
			} else {
				c.wantUnreadable(5, 0)
			}
		})
	}
}
