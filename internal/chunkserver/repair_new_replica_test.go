package chunkserver

import (
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// loseFileDuringFirstResync leaves node 1 as the only in-sync replica, without its chunk file. Node 0 has lost
// power, and node 2 was never in sync. Both have only the block first. With outdated, they lack a second,
// synced block. The function then resynchronizes both, and returns the blocks that they offered before that.
func loseFileDuringFirstResync(t *testing.T, first []byte, digests, outdated bool) (c *testbed, offered []*wire.Blocks) {
	var noCopy, noEnd, delayWrite atomic.Bool
	powerLost := make(chan struct{})
	c = newTestbedWith(t, 3, func(n *node) {
		n.c.leader.unfinished.Store(!digests)
		n.refuse(func(m wire.Message) bool {
			if n.name == "n2" && isMessage[*wire.Replicate](m) && delayWrite.Load() {
				<-powerLost
				return true
			}
			return n.name != "n2" && (noCopy.Load() && isMessage[*wire.Catchup](m) || noEnd.Load() && isMessage[*wire.CatchupEnd](m))
		})
	})
	former, last, added := c.nodes[0], c.nodes[1], c.nodes[2]
	c.makeGroup(1, 0, 1)
	c.mustWrite(1, 5, 0, 0, first)
	if c.mustSync(5); outdated {
		c.mustWrite(1, 5, 0, 4096, pattern(4096, 2))
	}
	c.eventually("committed", func() bool { return !former.cs.incarnation.Load().primary(1).awaitsCommit() })
	noCopy.Store(outdated)
	noEnd.Store(true)
	m := ashlar.Member{Disk: added.cs.disks[0].number(), State: ashlar.Syncing}
	c.change(1, func(g *ashlar.Group) { g.Members = append(g.Members, m) })
	c.mustRead(1, 5, 0, 0, first)
	if synctest.Wait(); outdated { // a write that never reaches node 1 creates the file on node 2
		delayWrite.Store(true)
		g := c.groupNow(1)
		w := c.makeWrite(&g, 5, 0, 0, first, c.nextSeq())
		go func() { _ = c.client.Call(t.Context(), g.Members[0].Addr, w, nil) }() // the power loss ends it
	}
	c.eventually("node 2 has the file", func() bool { return len(chunkFiles(t, added.fs, "disk/chunks")) > 0 })
	synctest.Wait()
	noCopy.Store(true)
	former.losePower()
	close(powerLost)
	c.leave(2)
	c.dead(0)
	c.mustSync(5)
	last.stop()
	last.remove(t, chunkFiles(t, last.fs, "disk/chunks")...)
	for _, i := range []int{0, 2} {
		c.rejoin(i, 1)
		blocks, err := c.nodes[i].cs.disks[0].store.Inspect(chunkstore.Key{Group: 1, Layer: 5}, 4096, 4096)
		if err != nil {
			t.Fatal(err)
		}
		offered = append(offered, blocks)
	}
	noCopy.Store(false)
	noEnd.Store(false)
	c.rejoin(1, 3)
	return c, offered
}

// I-15, I-16
func TestAReplicaThatWasNeverInSyncRestoresALostFileOnlyByItsDigest(t *testing.T) {
	first, offered := pattern(4096, 1), map[string][]*wire.Blocks{}
	for name, x := range map[string]struct{ digests, outdated bool }{
		"current": {}, "outdated": {outdated: true}, "current with a digest": {digests: true}, "outdated with a digest": {true, true},
	} {
		runInBubble(t, name, func(t *testing.T) {
			var c *testbed
			if c, offered[name] = loseFileDuringFirstResync(t, first, x.digests, x.outdated); x.outdated || !x.digests {
				c.wantUnreadable(5, 1)
				c.salvage(5)
			}
			c.wantStored(5, first, 0, 1, 2)
		})
	}
	if a, b := offered["current"], offered["outdated"]; a != nil && b != nil && !reflect.DeepEqual(a, b) {
		t.Errorf("a real hole differs from a missed write:\n%+v %+v\n%+v %+v", a[0], a[1], b[0], b[1])
	}
}
