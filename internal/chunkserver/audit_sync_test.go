package chunkserver

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// unfinishedGroup returns nodes that store no digests, with 64 KiB of synced data in chunk 0 of layer 5.
// The pool's repair is paused.
func unfinishedGroup(t *testing.T, members ...int) (*testbed, []byte) {
	c := newTestbedWith(t, len(members), func(n *node) {
		n.patience, n.audit = time.Millisecond, 20*time.Millisecond
		n.c.leader.unfinished.Store(true)
		n.c.leader.locked(func() { n.c.leader.renews = true })
	})
	want := c.makeGroupWithData(members...)
	c.setRule(wire.PoolRule{Paused: true})
	return c, want
}

// loseFile removes the file of chunk 0 of layer 5, and returns a second after the audit has found that.
func (c *testbed) loseFile(t *testing.T, n *node) {
	before := n.cs.disks[0].info().Damaged
	n.damageChunk(t, 5, "file")
	c.eventually("the file is reported", func() bool { return n.cs.disks[0].info().Damaged > before })
	found := time.Now()
	c.eventually("a second has passed", func() bool { return time.Since(found) >= time.Second })
}

// I-16
func TestAMissingFileIsRestoredFromAReplicaThatLosesPowerBeforeTheRepair(t *testing.T) {
	for i, who := range []string{"the primary", "another member"} {
		for _, also := range []string{"nothing", "an unsynced write", "a truncation", "a later write", "a restart"} {
			runInBubble(t, fmt.Sprintf("%s, with %s", who, also), func(t *testing.T) {
				c, want := unfinishedGroup(t, 0, 1)
				n := c.nodes[i]
				switch also {
				case "an unsynced write":
					c.mustWrite(1, 5, 0, 0, pattern(4096, 9))
					copy(want, pattern(4096, 9))
				case "a truncation":
					c.truncateFirstChunk(2, 5000)
					clear(want[5000:])
				}
				c.awaitCommits()
				resume := n.pauseRepairQueue()
				if c.loseFile(t, n); also == "a later write" {
					c.mustWrite(1, 5, 0, 64<<10, pattern(4096, 9))
					want = append(want, pattern(4096, 9)...)
					c.awaitCommits()
				}
				c.nodes[1-i].losePower()
				c.dead(1 - i)
				if also != "a truncation" { // mustSync uses generation 1
					c.mustSync(5)
				}
				if resume(); also == "a restart" {
					n.stop()
					n.start()
				}
				c.setRule(wire.PoolRule{})
				c.rejoin(1-i, 2)
				c.wantStored(5, want, 0, 1)
			})
		}
	}
}

// I-16
func TestAReplicaWithAMissingFileLeavesIfAnOlderLeaderRenewsNoEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := unfinishedGroup(t, 0, 1)
		c.leader.locked(func() { c.leader.oldRenew = true })
		c.awaitCommits()
		resume := c.nodes[1].pauseRepairQueue()
		c.loseFile(t, c.nodes[1])
		<-time.After(renewRefusedFor + retryMax)
		c.nodes[0].losePower()
		c.dead(0)
		resume()
		c.setRule(wire.PoolRule{})
		c.rejoin(0, 2)
		c.wantStored(5, want, 0, 1)
	})
}

// The replica loses a write in its power loss, and the client's sync then succeeds without it. I-15
func TestASyncForAMissingFileMakesNoOutdatedReplicaCurrent(t *testing.T) {
	for _, script := range []string{
		"refuse write remove off",
		"remove repair write off remove",
		"third write off remove leave",
	} {
		runInBubble(t, script, func(t *testing.T) {
			members := []int{0, 1}
			if strings.HasPrefix(script, "third") {
				members = append(members, 2)
			}
			c, want := unfinishedGroup(t, members...)
			n, other := c.nodes[0], c.nodes[1]
			for step := range strings.FieldsSeq(script) {
				switch step {
				case "refuse":
					other.stop()
					refusing := other.refuse(isMessage[*wire.SyncCopies])
					refusing.Store(false) // the resync needs it
					c.rejoin(1, 2)
					refusing.Store(true)
				case "write":
					c.mustWrite(1, 5, 0, 0, pattern(4096, 9))
					c.awaitCommits()
				case "remove":
					c.loseFile(t, n)
				case "repair":
					c.setRule(wire.PoolRule{})
					c.wantStored(5, want, 0)
					c.awaitDamage(n, 1, 1)
				case "off":
					other.losePower()
					other.intercept = nil
					c.dead(1)
					c.mustSync(5)
				case "leave":
					c.leave(2)
				}
			}
			if synced := chunkstore.SyncedEpoch(n.cs.disks[0].store, 1); (synced == 0) != strings.HasPrefix(script, "refuse") {
				t.Errorf("the synced epoch is %d", synced)
			}
			c.setRule(wire.PoolRule{})
			c.rejoin(1, 2)
			c.wantUnreadable(5, 0)
		})
	}
}
