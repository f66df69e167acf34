package chunkserver

import (
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A replica is killed after it has recreated a vanished file, and before it receives the blocks. I-11
func TestAResyncFillsAFileThatWasRecreatedBeforeARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		want, k := pattern(8192, 1), chunkstore.Key{Group: 1, Layer: 5}
		c.mustWrite(1, 5, 0, 0, want)
		c.awaitCommits()
		n := c.nodes[1]
		info, _, err := n.cs.disks[0].store.Info(k)
		if err != nil {
			t.Fatal(err)
		}
		n.stop()
		c.dead(1)
		losses["vanished file"](t, n)
		c.nodes[0].stop()
		n.start()
		synctest.Wait()
		target := resyncTarget{t: &replica{d: n.cs.disks[0]}}
		err = target.checkHeader(k, &wire.Copy{ChunkSize: info.ChunkSize, Origin: info.Origin, Epoch: info.ChangedEpoch + 1})
		if ashlar.KindOf(err) != ashlar.Corrupt {
			t.Fatalf("the first copy returned %v", err)
		}
		n.kill()
		c.nodes[0].start()
		n.start()
		c.eventually("both are in sync", func() bool { return c.inSync(1) == 2 })
		if n.cs.disks[0].store.Unresolved().Has(k) {
			t.Error("the chunk is still listed as unresolved")
		}
		c.wantAlone(1, want)
	})
}
