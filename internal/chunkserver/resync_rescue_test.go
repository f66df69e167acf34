package chunkserver

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// loseFileAndCatalog removes the first chunk file and the catalog of a stopped node.
func (n *node) loseFileAndCatalog(t *testing.T) {
	t.Helper()
	n.remove(t, "disk/catalog.log", chunkFiles(t, n.fs, "disk/chunks")[0])
}

// refuse makes a stopped node refuse the requests that match, for as long as the result is true.
func (n *node) refuse(match func(wire.Message) bool) *atomic.Bool {
	on := new(atomic.Bool)
	on.Store(true)
	n.intercept = func(m wire.Message) error {
		if on.Load() && match(m) {
			return ashlar.NotReady
		}
		return nil
	}
	return on
}

func isMessage[M wire.Message](m wire.Message) bool {
	_, ok := m.(M)
	return ok
}

// I-15, I-16
func TestAnOutdatedChunkDoesNotReplaceAFileThatWasLostWithItsCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, old := damagedTestbed(t, 2, 0, 1)
		c.leave(1)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 2))
		c.mustSync(5)
		c.nodes[0].stop()
		c.nodes[0].loseFileAndCatalog(t)
		c.nodes[0].start()
		c.rejoin(1, 2)
		for i := range c.nodes {
			c.first(1, i)
			c.wantUnreadable(5, 0)
		}
		if away := c.nodes[1]; !bytes.Contains(wholeFile(t, away.fs, chunkFiles(t, away.fs, "disk/chunks")[0]), old) {
			t.Error("the outdated copy was not kept")
		}
	})
}

// I-15, I-16
func TestARestartKeepsTheUpToDateReplicasOfOneRebuild(t *testing.T) {
	for name, tc := range map[string]struct {
		stop      func(*node)
		lostAgain bool
	}{
		"stop":           {(*node).stop, false},
		"kill":           {(*node).kill, false},
		"power loss":     {(*node).losePower, false},
		"second rebuild": {(*node).stop, true},
	} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			n := c.nodes[0]
			c.awaitCommits()
			c.leave(1)
			c.mustRead(1, 5, 0, 0, want)
			n.stop()
			n.damageChunk(t, 5, "file")
			n.remove(t, "disk/catalog.log")
			n.start()
			for range 2 {
				c.mustRead(1, 6, 0, 0, make([]byte, 4096)) // it waits for the end of the recovery
				if tc.lostAgain {
					c.mustWrite(1, 5, 0, 0, pattern(4096, 9))
				}
				if tc.stop(n); tc.lostAgain {
					n.loseFileAndCatalog(t)
				}
				n.start()
			}
			if c.rejoin(1, 2); tc.lostAgain {
				c.wantUnreadable(5, 0)
			} else {
				c.wantStored(5, want, 0, 1)
			}
		})
	}
}

// The masters drain a disk for damage that it has not inherited.
func TestAnUnfinishedDeletionDoesNotCountAgainstADiskWithARebuiltCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		c.leave(1)
		c.remove(5)
		n := c.nodes[0]
		n.stop()
		n.remove(t, "disk/catalog.log")
		n.start()
		c.rejoin(1, 2)
		if s := n.cs.disks[0].store; s.Damaged() != 1 || s.Inherited() != 1 {
			t.Errorf("%d damaged blocks, of which %d are inherited; want 1 and 1", s.Damaged(), s.Inherited())
		}
	})
}

func TestARebuiltCatalogTakesNoDeletedFileBack(t *testing.T) {
	for _, leader := range []string{"current", "older"} {
		runInBubble(t, leader, func(t *testing.T) {
			c, _ := damagedTestbed(t, 2, 0, 1)
			c.leave(1)
			c.remove(5)
			c.leader.locked(func() { c.leader.health.deleted, c.leader.health.onlyDeleted = []ashlar.LayerID{5}, leader == "older" })
			c.nodes[0].stop()
			c.nodes[0].remove(t, "disk/catalog.log")
			c.nodes[0].start()
			c.rejoin(1, 2)
			for _, n := range c.nodes {
				if left := chunkFiles(t, n.fs, "disk/chunks"); len(left) > 0 {
					t.Errorf("%s has %v", n.name, left)
				}
			}
		})
	}
}

// I-16
func TestAChunkThatTwoUnfinishedMergesHaveMovedIsNotTakenForLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.freeze(5, 10, 11)
		copy(want, pattern(4096, 2))
		c.mustWrite(1, 10, 0, 0, want[:4096])
		c.freeze(10, 20, 21)
		c.freeze(20, 30, 31)
		c.remove(21, 31)
		c.leave(1)
		c.mustWrite(1, 6, 0, 0, want) // the other replica is no longer up to date
		n := c.nodes[0]
		for _, l := range []ashlar.LayerID{10, 20} {
			if err := n.cs.disks[0].store.Take(1, l, l+10, 0, 1, c.groupNow(1).Epoch+1, nil); err != nil {
				t.Fatal(err)
			}
		}
		n.stop()
		n.remove(t, "disk/catalog.log")
		n.start()
		c.rejoin(1, 2)
		c.mustRead(1, 30, 0, 0, want)
	})
}

// I-15
func TestALostChunkIsNoHoleIfTheOtherReplicaHasMissedOnlyItsFreeze(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		c.leave(1)
		c.freeze(5, 10, 11)
		c.nodes[0].stop()
		c.nodes[0].loseFileAndCatalog(t)
		c.nodes[1].refuse(isMessage[*wire.ReplicaCommit]) // no resync begins
		c.nodes[0].start()
		c.nodes[1].start()
		c.wantUnreadable(10, 0)
	})
}

// I-11, I-15
func TestAChunkThatARebuiltCatalogLacksDoesNotUndoADamagedBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		for _, n := range c.nodes {
			n.losePower()
		}
		c.dead(1)
		c.nodes[0].spoil(3)
		c.nodes[1].loseFileAndCatalog(t)
		c.nodes[0].start()
		c.rejoin(1, 2)
		// The block is accepted as ambiguous, with two wrong bytes.
		c.mustRead(1, 5, 0, 0, append(append(want[:3*4096+17], 0xee, 0xee), want[3*4096+19:]...))
	})
}

// I-15
func TestTheOnlyCopyOfALostFileIsReportedIfItMayBeTorn(t *testing.T) {
	for _, blocks := range []int{1, 2} {
		runInBubble(t, fmt.Sprint(blocks, " blocks"), func(t *testing.T) {
			c := newTestbed(t, 2)
			c.makeGroup(1, 0, 1)
			c.mustWrite(1, 5, 0, 0, pattern(blocks*4096, 1))
			c.mustSync(5)
			c.awaitCommits()
			for _, n := range c.nodes {
				n.losePower()
			}
			c.dead(1)
			c.nodes[0].loseFileAndCatalog(t)
			c.nodes[1].spoil(0)
			c.nodes[0].start()
			c.rejoin(1, 2)
			c.leader.locked(func() {
				if len(c.leader.health.ambiguous) == 0 {
					t.Error("the block has become a hole without a report")
				}
			})
		})
	}
}

// The syncing replica has the same file as if the last write had created the chunk. I-15
func TestTheHolesOfASyncingReplicaDoNotReplaceAFileThatWasLostWithItsCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 2, func(n *node) { n.patience = time.Millisecond })
		c.makeGroup(1, 0, 1)
		c.leave(1)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
		c.mustSync(5)
		primary, syncing := c.nodes[0], c.nodes[1]
		waiting := syncing.refuse(isMessage[*wire.Catchup])
		syncing.start()
		c.eventually("a write has created the chunk", func() bool {
			c.mustWrite(1, 5, 0, 4096, pattern(4096, 2))
			return len(chunkFiles(t, syncing.fs, "disk/chunks")) > 0
		})
		primary.losePower()
		primary.loseFileAndCatalog(t)
		waiting.Store(false)
		c.rejoin(0, 2)
		c.wantUnreadable(5, 0)
	})
}

// I-11, I-15
func TestAWriteDuringAResyncDoesNotHideAFileThatWasLostWithItsCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.first(1, 0) // the data is older than the last epoch in sync
		c.mustRead(1, 5, 0, 0, want)
		c.leave(1)
		n := c.nodes[1]
		n.loseFileAndCatalog(t)
		waiting := n.refuse(isMessage[*wire.Catchup])
		n.start()
		c.eventually("a write has recreated the chunk", func() bool {
			c.mustWrite(1, 5, 0, 128<<10, pattern(4096, 2))
			return len(chunkFiles(t, n.fs, "disk/chunks")) > 0
		})
		waiting.Store(false)
		c.eventually("in sync again", func() bool { return c.inSync(1) == 2 })
		c.wantAlone(1, want)
	})
}

// I-11, I-15
func TestACatalogThatFailsInServiceHidesNoMissingFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failing atomic.Bool
		c := newTestbedWith(t, 2, func(n *node) {
			if err := vfs.MakeDir(n.fs, "ssd"); err != nil {
				t.Fatal(err)
			}
			n.checkpoint, n.disks = 1, []DiskConfig{{Path: "disk", Catalog: "ssd"}}
			n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
				if failing.Load() && n.name == "n1" && strings.HasPrefix(op.Path, "ssd/") && op.Kind&errfs.Write != 0 {
					return syscall.EIO
				}
				if strings.HasPrefix(op.Path, "disk/catalog/") && !failing.Load() { // there is no mirror
					return syscall.EIO
				}
				return nil
			})
		})
		c.makeGroup(1, 0, 1)
		want, n := pattern(4096, 1), c.nodes[0]
		c.mustWrite(1, 5, 0, 0, want)
		for _, n := range c.nodes { // a clean stop moves the chunk's row to the tables
			n.stop()
			n.start()
			c.eventually("in sync again", func() bool { return n.cs.incarnation.Load() != nil && c.inSync(1) == 2 })
		}
		c.lead(0)
		n.unlink(t)
		failing.Store(true)
		c.mustWrite(1, 6, 0, 0, want)
		c.mustSync(6)
		c.eventually("the tables are dropped", func() bool { return n.cs.disks[0].store.CatalogDrops() > 0 })
		c.mustRead(1, 5, 0, 0, want)
		c.wantStored(5, want, 0, 1)
	})
}

// I-17
func TestAResyncDoesNotWaitForEachDamagedChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const chunks = 20
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		c.leave(1)
		for i := range uint32(chunks) {
			c.mustWrite(1, 5, i, 0, pattern(8192, 1))
		}
		c.nodes[0].spoil(0)
		began := time.Now()
		c.rejoin(1, 2)
		if took := time.Since(began); took > 2*c.nodes[0].cs.cfg.patience {
			t.Errorf("the resync of %d damaged chunks took %v of virtual time", chunks, took)
		}
	})
}

// A copied chunk may replace the member's last copy of the data in another layer. The request is sent
// twice, because a repeated request must also wait for the sync. I-16
func TestAMemberSyncsItsCopiesBeforeItRemovesChunks(t *testing.T) {
	const removed, copied = "disk/chunks/00000001/00/0000000000000005.00000000", "disk/chunks/00000001/00/000000000000000a.00000000"
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		c := newTestbedWith(t, 2, func(n *node) {
			n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
				if op.Path == copied && op.Kind&errfs.Sync != 0 {
					<-release
				}
				return nil
			})
		})
		c.makeGroup(1, 0, 1)
		want := pattern(4096, 1)
		c.mustWrite(1, 5, 0, 0, want)
		c.mustSync(5)
		n, g := c.nodes[1], c.groupNow(1)
		at := wire.Attempt{Disk: g.Members[1].Disk, Group: 1, Epoch: g.Epoch, Pass: 1}
		call := func(request, reply wire.Message) {
			if err := c.nodes[0].cli.Call(t.Context(), n.addr, request, reply); err != nil {
				t.Error(err)
			}
		}
		call(&wire.Catchup{Disk: at.Disk, Group: 1, Epoch: at.Epoch, Pass: at.Pass}, new(wire.CatchupReply))
		call(&wire.Copy{
			Disk: at.Disk, Group: 1, Epoch: at.Epoch, Pass: at.Pass, Layer: 10, ChunkSize: testChunk,
			States: []byte{chunkstore.Data}, Sums: []uint32{checksum.Of(want)}, Data: want,
		}, nil)
		var calls sync.WaitGroup
		for i := range 2 {
			calls.Go(func() {
				call(&wire.RemoveChunks{Attempt: at, Chunks: []wire.ChunkKey{{Layer: 5}}}, new(wire.StepReply))
			})
			synctest.Wait()
			if _, err := n.fs.Stat(removed); err != nil {
				t.Errorf("request %d removed the chunk before the copy was durable: %v", i+1, err)
			}
		}
		close(release)
		calls.Wait()
		if _, err := n.fs.Stat(removed); err == nil {
			t.Error("the chunk was not removed")
		}
		if !bytes.Contains(wholeFile(t, n.fs.CrashClone(nil), copied), want) {
			t.Error("the copy was not durable")
		}
	})
}

// I-11, I-16
func TestAReplacedReplicaRestoresAChunkThatARebuiltCatalogLacks(t *testing.T) {
	for _, history := range []string{"unchanged", "written", "deleted"} {
		runInBubble(t, history, func(t *testing.T) {
			c, want := damagedTestbed(t, 3, 0, 1)
			c.leave(1)
			if history == "written" {
				c.mustWrite(1, 5, 0, 0, pattern(4096, 9))
			}
			c.nodes[0].stop()
			c.nodes[0].loseFileAndCatalog(t)
			c.nodes[0].start()
			c.change(1, func(g *ashlar.Group) {
				g.Members[1] = ashlar.Member{Disk: c.nodes[2].cs.disks[0].number(), State: ashlar.Syncing}
			})
			c.eventually("rebuilt", func() bool { return c.inSync(1) == 2 && !c.nodes[0].cs.disks[0].store.InventoryRebuilt(1) })
			if history == "deleted" {
				c.leader.locked(func() { c.leader.health.deleted = []ashlar.LayerID{5} })
				clear(want)
			}
			var asked atomic.Bool
			c.nodes[1].intercept = func(m wire.Message) error {
				if isMessage[*wire.ChunkSums](m) && !asked.Swap(true) { // as after a read error of its records
					return ashlar.Corrupt
				}
				return nil
			}
			c.nodes[1].start()
			<-time.After(2 * offerEvery)
			if history == "written" {
				c.wantUnreadable(5, 0)
			}
			c.salvage(5)
			c.wantStored(5, want, 0, 2)
			<-time.After(offerEvery)
			c.eventually("deleted", func() bool { return c.nodes[1].cs.disks[0].store.Chunks() == 0 })
		})
	}
}

// A merge that waits for another group can outlast its tombstone in this one. I-11
func TestAReplacedReplicaDoesNotRestoreAMergedLayer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 3, func(n *node) { n.limits = Limits{TombstonesKept: 1, TombstoneAge: time.Nanosecond} })
		c.makeGroup(1, 0, 1)
		want, primary := pattern(4096, 1), c.nodes[0]
		c.mustWrite(1, 10, 0, 0, want)
		c.freeze(10, 20, 21)
		c.remove(21)
		c.leave(1)
		c.mustWrite(1, 6, 0, 0, want) // the other replica is no longer up to date
		primary.stop()
		primary.remove(t, "disk/catalog.log")
		primary.start()
		c.change(1, func(g *ashlar.Group) {
			g.Members[1] = ashlar.Member{Disk: c.nodes[2].cs.disks[0].number(), State: ashlar.Syncing}
		})
		store := primary.cs.disks[0].store
		c.eventually("rebuilt", func() bool { return c.inSync(1) == 2 && !store.InventoryRebuilt(1) })
		c.leader.locked(func() { c.leader.health.merging = []ashlar.LayerID{10, 20} })
		c.mergeWithoutWaiting(10, 20)
		c.freeze(20, 30, 31)
		c.remove(31)
		c.merge(20, 30)
		c.eventually("expired", func() bool { return primary.cs.incarnation.Load().primary(1).merger.expireTombstones() == 1 })
		c.change(1, func(*ashlar.Group) {}) // a primary also remembers the layers that were removed in its epoch

		c.nodes[1].start()
		<-time.After(2 * offerEvery)
		if store.Has(chunkstore.Key{Group: 1, Layer: 10}) {
			t.Fatal("the chunk of the merged layer is back")
		}
		c.eventually("deleted", func() bool { return c.nodes[1].cs.disks[0].store.Chunks() == 0 })
		c.mustRead(1, 30, 0, 0, want)
	})
}

// The primary cannot tell the lost chunk from an unwritten chunk (docs/failure-model.md, "Undecidable
// cases"). The zeros that it has served must not replace the last copy. I-11, I-16
func TestAChunkThatWasLostWithItsCatalogInAnOutageReturnsWithTheOtherReplica(t *testing.T) {
	for name, test := range map[string]struct{ replaced, written bool }{
		"member": {}, "replaced": {replaced: true}, "member after a write": {written: true}, "replaced after a write": {true, true},
	} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedTestbed(t, 3, 0, 1)
			primary, away := c.nodes[0], c.nodes[1]
			away.losePower()
			primary.losePower() // first, or it might accept the next epoch, in which the other replica is not current
			c.dead(1)
			primary.loseFileAndCatalog(t)
			primary.start()
			if test.replaced {
				c.change(1, func(g *ashlar.Group) {
					g.Members[1] = ashlar.Member{Disk: c.nodes[2].cs.disks[0].number(), State: ashlar.Syncing}
				})
				c.eventually("replaced", func() bool { return c.inSync(1) == 2 })
			}
			c.mustRead(1, 5, 0, 0, make([]byte, len(want)))
			if test.written { // it recreates the file
				copy(want, pattern(4096, 7))
				c.mustWrite(1, 5, 0, 0, want[:4096])
				c.mustSync(5)
			}
			away.start()
			c.eventually("compared", func() bool {
				return c.inSync(1) == 2 && (!test.replaced || away.cs.disks[0].store.Chunks() == 0)
			})
			c.mustRead(1, 5, 0, 0, want)
		})
	}
}

// I-11, I-15, I-16
func TestAChunkThatWasLostWithTheCatalogsTablesFailsUntilTheOtherReplicaReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 2, func(n *node) { n.patience, n.checkpoint = time.Millisecond, 1 })
		want, primary := c.makeGroupWithData(0, 1), c.nodes[0]
		c.eventually("the mirror has the chunk", func() (found bool) {
			_, err := chunkstore.ReadCatalogTables(pebbleenv.NewEngine(1<<20), primary.fs.CrashClone(nil), "disk/catalog.mirror", nil,
				func(chunkstore.CatalogEntry) bool { found = true; return true })
			return err == nil && found
		})
		c.leave(1)
		primary.stop()
		primary.start() // the new log lacks the chunk
		primary.stop()
		primary.removeAll(t, "disk/catalog")
		primary.remove(t, chunkFiles(t, primary.fs, "disk/chunks")[0])
		primary.start()
		c.wantUnreadable(5, 0)
		c.mustRead(1, 6, 0, 0, make([]byte, 4096))
		c.rejoin(1, 2)
		c.wantStored(5, want, 0, 1)
	})
}
