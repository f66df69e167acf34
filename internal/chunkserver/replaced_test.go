package chunkserver

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-16
func TestAReplacedReplicaIsKeptWhileThePrimaryCannotStoreItsBlocks(t *testing.T) {
	const size, off = 4 << 20, 2 << 20 // the records of this offset are in the second page
	for name, readable := range map[string]int64{"records": 4096, "header": 0} {
		runInBubble(t, name, func(t *testing.T) {
			var bad atomic.Bool
			c := newTestbedWith(t, 2, func(n *node) {
				n.patience = time.Millisecond
				n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
					if bad.Load() && n.name == "n1" && strings.HasSuffix(op.Path, "5.00000000") && op.Kind&errfs.Read != 0 && op.Off+int64(op.Len) > readable {
						return syscall.EIO
					}
					return nil
				})
			})
			c.makeGroup(1, 0, 1)
			want := pattern(4096, 1)
			err := c.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, _ bool) error {
				w := c.makeWrite(g, 5, 0, off, want, c.nextSeq())
				w.ChunkSize = size
				return c.client.Call(ctx, addr, w, nil)
			})
			if err != nil {
				t.Fatal(err)
			}
			c.mustSync(5)
			c.awaitCommits()
			c.leave(1)
			c.change(1, func(g *ashlar.Group) { g.Members = g.Members[:1] })
			c.nodes[0].close(t)
			bad.Store(true)
			c.wantUnreadable(5, off/4096)
			c.nodes[1].start()
			<-time.After(offerEvery)
			replaced := c.nodes[1].cs.disks[0].store
			if replaced.Chunks() == 0 {
				t.Fatal("the only readable copy was deleted")
			}
			bad.Store(false)
			c.eventually("deleted", func() bool { return replaced.Chunks() == 0 })
			c.mustRead(1, 5, 0, off, want)
		})
	}
}

// I-16
func TestAReplacedReplicaKeepsItsUnprovenBytesUntilASalvage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, old := loseNewerVersion(t, 3)
		c.rejoin(1, 2) // its blocks become unresolved too
		c.leave(1)
		c.change(1, func(g *ashlar.Group) {
			g.Members[1] = ashlar.Member{Disk: c.nodes[2].cs.disks[0].number(), State: ashlar.Syncing}
		})
		c.eventually("rebuilt", func() bool { return c.inSync(1) == 2 })
		c.nodes[1].start()
		<-time.After(offerEvery)
		replaced := c.nodes[1].cs.disks[0].store
		if replaced.Chunks() == 0 {
			t.Fatal("the only remaining bytes were deleted")
		}
		c.salvage(5)
		c.wantStored(5, old, 0, 2)
		<-time.After(offerEvery)
		c.eventually("deleted", func() bool { return replaced.Chunks() == 0 })
	})
}

// I-16
func TestAReplacedReplicaIsKeptDuringAReadErrorOfTheLastCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.awaitCommits()
		c.leave(1)
		c.change(1, func(g *ashlar.Group) { g.Members = g.Members[:1] })
		c.nodes[0].spoil(3)
		c.wantUnreadable(5, 3)
		var passed atomic.Bool
		n := c.nodes[1]
		n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
			if !passed.Load() && strings.HasSuffix(op.Path, "5.00000000") && op.Kind&errfs.Read != 0 && op.Off >= testDataOff {
				return syscall.EIO
			}
			return nil
		})
		n.start()
		<-time.After(offerEvery)
		replaced := n.cs.disks[0].store
		if replaced.Chunks() == 0 {
			t.Fatal("the only intact copy was deleted")
		}
		passed.Store(true)
		c.eventually("deleted", func() bool { return replaced.Chunks() == 0 })
		c.mustRead(1, 5, 0, 0, want)
	})
}

// I-16: the replaced disk can learn the new membership before the primary.
func TestAPrimaryDoesNotReleaseAReplicaThatItCountsAsInSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		n := c.nodes[1]
		offer := &wire.OfferReplica{Disk: n.cs.disks[0].number(), Group: 1, Addr: n.addr}
		if err := n.cli.Call(t.Context(), c.nodes[0].addr, offer, nil); ashlar.KindOf(err) != ashlar.Busy {
			t.Fatalf("got %v, want a refusal", err)
		}
	})
}

// replaceWhileAlone replaces node 1. It keeps its replica, because node 2 is offline. It returns the former member.
func (c *testbed) replaceWhileAlone() ashlar.Member {
	d := c.nodes[1].cs.disks[0]
	m := ashlar.Member{Disk: d.number(), State: ashlar.Syncing}
	c.change(1, func(g *ashlar.Group) {
		g.Members = slices.DeleteFunc(g.Members, func(o ashlar.Member) bool { return o.Disk == m.Disk })
	})
	c.eventually("kept", func() bool { rec, ok := d.store.Group(1); return ok && rec.Adopted == 0 })
	return m
}

// I-15, I-16
func TestAReplacedReplicaThatRejoinsIsASourceForARebuiltCatalog(t *testing.T) {
	for _, when := range []string{"resynchronization", "recovery", "replaced again"} {
		runInBubble(t, when, func(t *testing.T) {
			c, want := damagedTestbed(t, 3, 0, 1, 2)
			c.awaitCommits()
			c.nodes[1].stop()
			stalled := c.nodes[1].refuse(isMessage[*wire.SyncCopies])
			stalled.Store(false)
			c.rejoin(1, 3)
			c.mustRead(1, 5, 0, 0, want)
			c.leave(2)
			c.mustWrite(1, 7, 0, 0, want) // the masters no longer list any replica as up to date
			m := c.replaceWhileAlone()
			rejoin := func() {
				c.change(1, func(g *ashlar.Group) { g.Members = append(g.Members, m) })
				c.eventually("adopted", func() bool { rec, _ := c.nodes[1].cs.disks[0].store.Group(1); return rec.Adopted != 0 })
			}
			if stalled.Store(when != "resynchronization"); stalled.Load() {
				rejoin()
			}
			c.nodes[0].stop()
			c.nodes[0].loseFileAndCatalog(t)
			c.nodes[0].start()
			c.mustRead(1, 6, 0, 0, make([]byte, 4096)) // it waits for the end of the recovery
			if !stalled.Load() {
				rejoin()
				c.eventually("in sync", func() bool { return c.inSync(1) == 2 })
			}
			c.wantUnreadable(5, 0)
			if when == "replaced again" {
				c.replaceWhileAlone()
			}
			c.leader.locked(func() { c.leader.health.removed = c.leader.byName["n3"].disks })
			c.mustRead(1, 6, 0, 0, make([]byte, 4096))
			c.salvage(5)
			c.mustRead(1, 5, 0, 0, want)
		})
	}
}

// Nothing has read the bad sector, because no new replica needs a copy. I-16
func TestASurplusReplicaRepairsUnnoticedDamageBeforeItIsDeleted(t *testing.T) {
	for _, state := range []string{"running", "absent"} {
		runInBubble(t, state, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.awaitCommits()
			c.nodes[0].spoil(3)
			if state == "absent" {
				c.leave(1)
			}
			c.change(1, func(g *ashlar.Group) { g.Members = g.Members[:1] })
			if state == "absent" {
				c.nodes[1].start()
			}
			c.eventually("deleted", func() bool {
				return c.nodes[1].cs.incarnation.Load() != nil && c.nodes[1].cs.disks[0].store.Chunks() == 0
			})
			c.mustRead(1, 5, 0, 0, want)
		})
	}
}

func TestAMovedReplicaIsDeletedWithoutAScrub(t *testing.T) {
	for leaving, role := range []string{"primary", "member"} {
		runInBubble(t, role, func(t *testing.T) {
			var scrubs atomic.Int32
			c := newTestbedWith(t, 3, func(n *node) {
				n.intercept = func(m wire.Message) error {
					if isMessage[*wire.ContinueScrub](m) {
						scrubs.Add(1)
					}
					return nil
				}
			})
			c.makeGroupWithData(0, 1)
			c.change(1, func(g *ashlar.Group) {
				g.Members = append(g.Members, ashlar.Member{Disk: c.nodes[2].cs.disks[0].number(), State: ashlar.Syncing})
			})
			if role == "primary" { // the masters drop any other replica before it learns of its successor's state
				c.eventually("copied", func() bool { return c.inSync(1) == 3 })
				c.mustRead(1, 98, 0, 0, make([]byte, 4096))
			}
			c.change(1, func(g *ashlar.Group) { g.Members = slices.Delete(g.Members, leaving, leaving+1) })
			c.eventually("deleted", func() bool { return c.nodes[leaving].cs.disks[0].store.Chunks() == 0 })
			if n := scrubs.Load(); n != 0 {
				t.Errorf("%d scrubs", n)
			}
		})
	}
}
