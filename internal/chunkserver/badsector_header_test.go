package chunkserver

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// loseFirstPage destroys the header of the node's only chunk, with the records in the same page.
func (n *node) loseFirstPage(t *testing.T, damage string) {
	if n.close(t); damage == "garbage" {
		n.overwrite(t, 0, pattern(4096, 7))
	} else if err := n.fs.MakeUnreadable(chunkFiles(t, n.fs, "disk/chunks")[0], 0); err != nil {
		t.Fatal(err)
	}
}

// addEmptyReplica returns when a node has become the second in-sync replica.
func (c *testbed) addEmptyReplica(node int) {
	m := ashlar.Member{Disk: c.nodes[node].cs.disks[0].number(), State: ashlar.Syncing}
	c.change(1, func(g *ashlar.Group) { g.Members = append(g.Members, m) })
	c.eventually("in sync", func() bool { return c.inSync(1) == 2 })
}

// The syncing replica has the header, and the only intact copy of two blocks. I-16
func TestAChangeFirstRepairsTheRecordsThatWereLostWithAHeader(t *testing.T) {
	const at = 33 * 4096
	for name, change := range map[string]func(*testbed){
		"write":              func(c *testbed) { c.mustWrite(1, 5, 0, at, pattern(4096, 9)) },
		"partial write":      func(c *testbed) { c.mustWrite(1, 5, 0, at, pattern(100, 9)) },
		"zeroing":            func(c *testbed) { c.zero(1, 5, 0, at, 4096) },
		"truncation":         func(c *testbed) { c.truncateFirstChunk(2, at) },
		"partial truncation": func(c *testbed) { c.truncateFirstChunk(2, at+100) },
		"takeover": func(c *testbed) {
			r := c.nodes[0].onlyReplica()
			if err := (&takeover{t: r}).reconcileRange(c.tb.Context(), r.epoch(), &wire.Inflight{Layer: 5}, at, 4096, false); err != nil {
				c.tb.Fatal(err)
			}
		},
	} {
		for _, damage := range []string{"unreadable", "garbage"} {
			runInBubble(t, name+", "+damage, func(t *testing.T) {
				c, want := damagedTestbed(t, 2, 0, 1)
				c.mustWrite(1, 5, 0, 32*4096, want)
				c.mustSync(5)
				c.awaitCommits()
				c.leave(1)
				var attached atomic.Bool
				stalled := c.nodes[1].refuse(func(m wire.Message) bool {
					last := isMessage[*wire.SyncCopies](m)
					attached.CompareAndSwap(false, last)
					return last
				})
				c.nodes[1].start()
				c.eventually("the replica is attached", attached.Load)
				c.nodes[0].damageChunk(t, 5, "blocks")
				c.nodes[0].loseFirstPage(t, damage)
				resume := c.nodes[0].pauseRepairQueue()
				change(c)
				resume()
				stalled.Store(false)
				c.eventually("in sync", func() bool { return c.inSync(1) == 2 })
				c.mustRead(1, 5, 0, 0, want)
				c.wantStored(5, want, 0, 1)
			})
		}
	}
}

// pauseRepairQueue acts like a long repair of another chunk.
func (n *node) pauseRepairQueue() (resume func()) {
	q := &n.onlyReplica().repairs
	set := func(running bool) {
		synctest.Wait()
		q.mu.Lock()
		defer q.mu.Unlock()
		q.running = running
	}
	set(true)
	return func() { set(false) }
}

// Only the first replica's digest identifies the blocks. The leader describes the file late. I-16
func TestAResyncCopiesTheDataBehindAnUnreadableHeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0)
		c.leader.describesLayers.Store(true)
		c.nodes[0].loseFirstPage(t, "unreadable")
		c.leader.layerTimeouts.Store(3)
		c.addEmptyReplica(1)
		c.leave(0)
		c.rejoin(0, 2)
		c.mustRead(1, 5, 0, 0, want)
		c.wantStored(5, want, 0, 1)
	})
}

// I-15, I-16
func TestAPlaceholderIsRepairedOnlyFromACurrentReplica(t *testing.T) {
	for _, returning := range []string{"sender", "current", "outdated"} {
		runInBubble(t, returning, func(t *testing.T) {
			c, want := damagedTestbed(t, 3, 0, 1)
			c.leader.describesLayers.Store(true)
			c.eventually("commit notices", func() bool { return !c.nodes[0].onlyReplica().awaitsCommit() })
			if c.leave(1); returning != "current" {
				want = pattern(len(want), 2)
				c.mustWrite(1, 5, 0, 0, want)
				c.mustSync(5)
			}
			c.nodes[0].stop()
			endErrors := c.nodes[0].failChunkReads(0)
			c.rejoin(0, 1)
			c.addEmptyReplica(2)
			c.leave(0)
			c.wantUnreadable(5, 0)
			if returning != "sender" {
				c.rejoin(1, 2)
			}
			if returning == "outdated" {
				c.wantUnreadable(5, 0)
				c.leave(1)
			}
			if endErrors(); returning != "current" {
				c.rejoin(0, 2)
			}
			c.mustRead(1, 5, 0, 0, want)
		})
	}
}

// I-11
func TestTheRepairQueueFollowsARestoredHeaderThroughAMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 1, 0)
		c.leader.describesLayers.Store(true)
		c.freeze(5, 6)
		n := c.nodes[0]
		n.damageHeader(t)
		resume, r := n.pauseRepairQueue(), n.onlyReplica()
		k := chunkstore.Key{Group: 1, Layer: 5}
		if err := r.withRepair(t.Context(), r.epoch(), func() error { _, _, err := r.d.store.Sums(k); return err }); err != nil {
			t.Fatal(err)
		}
		c.merge(5, 6)
		resume()
		<-time.After(2 * unresolvedRetryMin)
		if names, err := n.fs.List("disk/unresolved"); err != nil || len(names) > 0 {
			t.Fatalf("a restart would list %v as unresolved (error: %v)", names, err)
		}
	})
}
