package chunkserver

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// loseAllPower stops both nodes, and leaves node 0 as the last in-sync replica.
func (c *testbed) loseAllPower() {
	for _, n := range c.nodes {
		if n.cs != nil {
			n.losePower()
		}
	}
	c.dead(1)
}

// startRecovery starts node 0, and returns when its recovery waits for node 1.
func (c *testbed) startRecovery() {
	n := c.nodes[0]
	n.start()
	c.eventually("the new epoch is recorded", func() bool {
		rec, _ := n.cs.disks[0].store.Group(1)
		return rec.Adopted == c.groupNow(1).Epoch
	})
	if synctest.Wait(); !n.cs.disks[0].store.Unverified(1) {
		c.tb.Fatal("the recovery has not waited for the other replica")
	}
}

// Both replicas lose power. The primary loses a chunk file, and loses power again before the other
// replica returns. I-16
func TestASecondPowerLossKeepsTheSourcesOfARecovery(t *testing.T) {
	for _, script := range []string{
		"off remove start off",
		"list off remove start read off",
		"list off start off start off remove",
	} {
		runInBubble(t, script, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.leader.describesLayers.Store(true)
			n := c.nodes[0]
			for step := range strings.FieldsSeq(script) {
				switch step {
				case "list": // the first sync of a new epoch makes the catalog durable
					c.first(1, 0)
					c.mustWrite(1, 5, 0, 0, want)
					c.mustSync(5)
				case "off":
					c.loseAllPower()
				case "remove":
					n.damageChunk(t, 5, "file")
				case "start":
					c.startRecovery()
				case "read": // it waits for the end of the recovery
					c.wantUnreadable(5, 0)
				}
			}
			n.start()
			c.rejoin(1, 2)
			c.wantStored(5, want, 0, 1)
		})
	}
}

// A replica that shared a power loss with the primary can miss a sync later. I-15
func TestAnEarlierPowerLossDoesNotMakeAReplicaCurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		n := c.nodes[0]
		c.loseAllPower()
		n.start()
		c.rejoin(1, 2)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 9))
		c.nodes[1].losePower()
		c.dead(1)
		c.mustSync(5)
		n.damageChunk(t, 5, "file")
		c.rejoin(1, 2)
		c.wantUnreadable(5, 0)
	})
}

// failAfterResync resynchronizes node 0 from node 1. Both lose power before they learn that node 0 is
// in sync again, and node 0 is left as the last in-sync replica.
func (c *testbed) failAfterResync() {
	n, source, ended := c.nodes[0], c.nodes[1], make(chan struct{})
	n.intercept = func(m wire.Message) error {
		if isMessage[*wire.CatchupEnd](m) {
			c.leader.locked(func() { c.leader.deaf[source.name] = true })
			close(ended)
		}
		return nil
	}
	n.start()
	<-ended
	synctest.Wait()
	n.losePower()
	source.losePower()
	c.leader.locked(func() { clear(c.leader.deaf) })
	c.change(1, func(g *ashlar.Group) { g.Members[0].State = ashlar.InSync })
	c.dead(1)
}

// The third replica was in sync after the primary's last recorded in-sync epoch, but is outdated. I-10, I-15
func TestAPowerLossAfterAResyncMakesNoOutdatedReplicaCurrent(t *testing.T) {
	for _, missed := range []string{"write", "truncation"} {
		runInBubble(t, missed, func(t *testing.T) {
			c, _ := damagedTestbed(t, 3, 0, 1, 2)
			c.mustWrite(1, 5, 1, 0, pattern(4096, 1))
			c.leave(0)
			c.leave(2)
			want := pattern(4096, 9)
			c.mustWrite(1, 5, 0, 0, want)
			if c.mustSync(5); missed == "truncation" {
				c.cutBy(1, &wire.Cut{Group: 1, Layer: 5, Gen: 2, Term: 1, Truncate: true, From: 1})
			}
			c.failAfterResync()
			n := c.nodes[0]
			n.overwrite(t, testDataOff, []byte("rot"))
			c.startRecovery()
			n.losePower()
			n.start()
			if c.rejoin(2, 2); missed == "write" {
				c.wantUnreadable(5, 0)
			} else if n.cs.disks[0].store.Has(chunkstore.Key{Group: 1, Layer: 5, Index: 1}) {
				t.Fatal("the truncated chunk has returned")
			}
			c.rejoin(1, 3)
			c.wantStored(5, want, 0, 1, 2)
		})
	}
}

// A chunk stays suspect after the recovery if it has no header, or if the disk is full. I-15
func TestAPowerLossDoesNotExplainLaterDamage(t *testing.T) {
	for _, script := range []string{
		"header start write rot",
		"header start write stop rot start",
		"header start write kill rot start",
		"header start describe read rot",
		"full start write rot",
		"full start write stop rot start",
		"full start read kill rot start",
	} {
		runInBubble(t, script, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			n := c.nodes[0]
			c.awaitCommits()
			c.loseAllPower()
			for step := range strings.FieldsSeq(script) {
				switch step {
				case "header":
					n.damageChunk(t, 5, "header")
				case "full":
					n.spoil(3)
					n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
						if op.Kind&errfs.Create != 0 && strings.Contains(op.Path, "unresolved") {
							return syscall.ENOSPC
						}
						return nil
					})
				case "start":
					n.start()
					c.mustRead(1, 6, 0, 0, make([]byte, 4096)) // it waits for the end of the recovery
				case "describe":
					c.leader.describesLayers.Store(true)
				case "read":
					c.mustRead(1, 5, 0, 0, want[:4096])
					c.eventually("the background repair has verified the chunk", func() bool {
						return len(n.cs.disks[0].store.MayBeTorn(chunkstore.Key{Group: 1, Layer: 5})) == 0
					})
					synctest.Wait()
					c.nodes[1].overwrite(t, testDataOff, []byte("other rot"))
				case "write":
					c.mustWrite(1, 5, 0, 0, pattern(4096, 9))
					c.mustSync(5)
				case "stop":
					n.stop()
				case "kill":
					n.kill()
				case "rot":
					n.spoil(0)
				}
			}
			c.rejoin(1, 2)
			c.wantUnreadable(5, 0)
		})
	}
}

// The epoch of a recovery serves requests, so its other members can miss a sync. I-15
func TestAMemberOfTheEpochOfARecoveryCanBeOutdated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		n, other := c.nodes[0], c.nodes[1]
		c.awaitCommits()
		n.losePower()
		c.leave(1)
		refusing := other.refuse(isMessage[*wire.ReadBlocks])
		c.startRecovery()
		other.start()
		synctest.Wait()
		c.state(1, 1, ashlar.InSync)
		synctest.Wait()
		refusing.Store(false)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 9))
		c.awaitCommits()
		other.losePower()
		c.dead(1)
		c.mustSync(5)
		n.damageChunk(t, 5, "file")
		c.rejoin(1, 2)
		c.wantUnreadable(5, 0)
	})
}

// Only the other replica has recorded the last epoch before the power loss. I-16
func TestAnEpochThatServedNoRequestKeepsAReplicaCurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 2, func(n *node) { n.c.leader.unfinished.Store(true) })
		c.makeGroup(1, 0, 1)
		n, want := c.nodes[0], pattern(4096, 1)
		for range 2 { // the second round makes the catalog durable
			c.mustWrite(1, 5, 0, 0, want)
			c.mustSync(5)
			c.awaitCommits()
			c.first(1, 0)
		}
		c.mustRead(1, 5, 0, 0, want)
		n.losePower()
		c.change(1, func(*ashlar.Group) {})
		synctest.Wait()
		c.loseAllPower()
		n.damageChunk(t, 5, "file")
		n.start()
		c.rejoin(1, 2)
		c.mustRead(1, 5, 0, 0, want)
	})
}
