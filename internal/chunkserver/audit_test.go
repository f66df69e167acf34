package chunkserver

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// auditedPair returns two nodes that search for deleted files, with three chunks in group 1.
func auditedPair(t *testing.T, data []byte) *testbed {
	c := newTestbed(t, 2)
	for _, n := range c.nodes {
		n.kill()
		n.audit = 20 * time.Millisecond
		n.start()
	}
	c.eventually("both have registered", func() bool { return c.nodes[0].cs.incarnation.Load() != nil && c.nodes[1].cs.incarnation.Load() != nil })
	c.makeGroup(1, 0, 1)
	for i := range uint32(3) {
		c.mustWrite(1, 5, i, 0, data)
	}
	c.lead(0)
	return c
}

const auditedFile = "disk/chunks/00000001/00/0000000000000005.00000001"

// closeFiles restarts a node of an auditedPair, and makes node 0 the primary again.
func (c *testbed) closeFiles(n *node) {
	for range 2 { // the first resync opens the chunks of the last epoch
		n.stop()
		n.start()
		c.eventually("in sync", func() bool { return n.cs.incarnation.Load() != nil && c.inSync(1) == 2 })
		c.lead(0)
		synctest.Wait()
	}
}

func (c *testbed) setRule(r wire.PoolRule) {
	c.leader.mu.Lock()
	c.leader.rules = []wire.PoolRule{r}
	c.leader.bump()
	c.leader.mu.Unlock()
	synctest.Wait()
}

func (n *node) removeAll(t *testing.T, name string) {
	t.Helper()
	if err := n.fs.RemoveAll(name); err != nil {
		t.Fatal(err)
	}
}

// awaitDamage waits until a node's disk reports these counts.
func (c *testbed) awaitDamage(n *node, damaged, repaired uint64) {
	c.tb.Helper()
	c.eventually("the disk reports its damage", func() bool {
		info := n.cs.disks[0].info()
		return info.Damaged == damaged && info.Repaired == repaired
	})
}

func (c *testbed) wantAllAlone(i int, want []byte) {
	c.wantAlone(i, want)
	c.mustRead(1, 5, 1, 0, want)
	c.mustRead(1, 5, 2, 0, want)
}

// Nobody reads or scrubs the chunks. I-11, I-17
func TestDeletedChunkFilesAreRestoredWhileTheReplicaStaysInSync(t *testing.T) {
	for i, who := range []string{"the primary", "another member"} {
		for deleted, files := range map[string]uint64{"disk/chunks": 3, auditedFile: 1} {
			for _, state := range []string{"open", "closed"} {
				runInBubble(t, who+" "+state+" "+deleted, func(t *testing.T) {
					want := pattern(64<<10, 1)
					c := auditedPair(t, want)
					n := c.nodes[i]
					if state == "closed" {
						c.closeFiles(n)
					}
					before := c.groupNow(1).Epoch
					n.removeAll(t, deleted)
					c.awaitDamage(n, files, files)
					if e, have := c.groupNow(1).Epoch, chunkFiles(t, n.fs, "disk/chunks"); e != before || len(have) != 3 {
						t.Fatalf("the epoch went from %d to %d, and the files are %v", before, e, have)
					}
					synctest.Wait()
					if left, _ := n.fs.List("disk/unresolved"); len(left) > 0 {
						t.Errorf("still listed: %v", left)
					}
					c.wantAllAlone(i, want)
				})
			}
		}
	}
}

// I-17
func TestAReplicaWithADeletedFileServesTheOthersAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := pattern(64<<10, 1)
		c := auditedPair(t, want)
		n := c.nodes[1]
		c.closeFiles(n)
		c.setRule(wire.PoolRule{Paused: true})
		n.remove(t, auditedFile)
		c.awaitDamage(n, 1, 0)
		c.wantAlone(1, want)
		c.mustWrite(1, 5, 2, 0, want)
		if _, err := c.read(1, 5, 1, 0, 4096); !errors.Is(err, ashlar.Corrupt) {
			t.Fatalf("a read of the deleted chunk returned %v", err)
		}
		c.nodes[0].start()
		c.awaitDamage(n, 1, 1)
		c.mustRead(1, 5, 1, 0, want)
	})
}

// I-16
func TestADeletedFileThatIsStillOpenIsKeptAsTheLastCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := pattern(64<<10, 2)
		c := auditedPair(t, pattern(64<<10, 1))
		n := c.nodes[0]
		c.wantAlone(0, pattern(64<<10, 1))
		n.remove(t, auditedFile)
		c.mustWrite(1, 5, 1, 0, want)
		c.awaitDamage(n, 1, 1)
		n.kill()
		n.start()
		c.mustRead(1, 5, 1, 0, want)
	})
}

func TestDeletedFilesAreRestoredAtThePoolsRepairRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := pattern(64<<10, 1)
		c := auditedPair(t, want)
		n := c.nodes[1]
		c.closeFiles(n)
		c.setRule(wire.PoolRule{Paused: true})
		n.removeAll(t, "disk/chunks")
		c.awaitDamage(n, 3, 0)
		c.setRule(wire.PoolRule{RepairBytes: 64 << 10})
		c.awaitDamage(n, 3, 1)
		began := time.Now()
		if c.awaitDamage(n, 3, 3); time.Since(began) < 2*time.Second {
			t.Errorf("two files took %v", time.Since(began))
		}
		c.wantAllAlone(1, want)
	})
}

// The node dies when the new file has a header and no data. I-11
func TestARestartDoesNotForgetAHalfRestoredFile(t *testing.T) {
	for i, who := range []string{"the primary", "another member"} {
		runInBubble(t, who, func(t *testing.T) {
			want := pattern(64<<10, 1)
			c := auditedPair(t, want)
			n, source := c.nodes[i], c.nodes[1-i]
			var asked atomic.Bool
			killed := make(chan struct{})
			source.stop()
			source.intercept = func(m wire.Message) error {
				if q, ok := m.(*wire.ReadBlocks); ok && q.Len > ashlar.BlockSize {
					asked.Store(true)
					<-killed
				}
				return nil
			}
			source.start()
			c.eventually("in sync", func() bool { return source.cs.incarnation.Load() != nil && c.inSync(1) == 2 })
			c.closeFiles(n)
			n.remove(t, auditedFile)
			c.eventually("the repair asks for the data", asked.Load)
			n.kill()
			close(killed)
			n.start()
			c.eventually("in sync", func() bool { return n.cs.incarnation.Load() != nil && c.inSync(1) == 2 })
			c.wantAllAlone(i, want)
		})
	}
}

// I-16
func TestAReplacedReplicaRestoresDeletedFilesBeforeItIsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := pattern(64<<10, 1)
		c := auditedPair(t, want)
		n := c.nodes[0]
		c.closeFiles(n)
		queue := &n.cs.incarnation.Load().primary(1).repairs
		queue.mu.Lock()
		queue.running = true // with other chunks
		queue.mu.Unlock()
		n.removeAll(t, "disk/chunks")
		c.awaitDamage(n, 3, 0)
		c.change(1, func(g *ashlar.Group) { g.Members = g.Members[:1] })
		c.eventually("the replica is deleted", func() bool { return c.nodes[1].cs.disks[0].store.Chunks() == 0 })
		c.wantAllAlone(0, want)
	})
}

func TestAnIdleDiskThatWasEmptiedFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := pattern(4096, 1)
		c := auditedPair(t, want)
		n := c.nodes[1]
		if err := errors.Join(n.fs.RemoveAll("disk"), n.fs.MkdirAll("disk")); err != nil {
			t.Fatal(err)
		}
		c.eventually("the disk has failed", func() bool { return n.cs.disks[0].failed() != nil && c.inSync(1) == 1 })
		c.mustRead(1, 5, 0, 0, want)
		n.kill() // a clean stop would report the disk
	})
}

func (c *testbed) awaitRestoring(disks int) {
	c.tb.Helper()
	c.eventually("the leader knows which disks restore files", func() (ok bool) {
		c.leader.locked(func() { ok = len(c.leader.health.restoring) == disks })
		return ok
	})
}

func TestMissingFilesAreReportedUntilTheyAreRestoredOrHaveNoSource(t *testing.T) {
	for name, end := range map[string]func(*testbed){
		"restored":  func(c *testbed) { c.setRule(wire.PoolRule{}) },
		"no source": func(c *testbed) { c.wantAlone(1, pattern(4096, 1)) },
	} {
		runInBubble(t, name, func(t *testing.T) {
			c := auditedPair(t, pattern(4096, 1))
			c.closeFiles(c.nodes[1])
			c.setRule(wire.PoolRule{Paused: true})
			c.nodes[1].remove(t, auditedFile)
			c.awaitRestoring(1)
			end(c)
			c.awaitRestoring(0)
		})
	}
}

// The periodic audit has not found the deletion yet. I-16
func TestAReplacedReplicaIsKeptWhileItHasTheOnlyIntactFile(t *testing.T) {
	for name, damage := range map[string]func(*testing.T, *node){
		"the primary has bit rot": func(_ *testing.T, n *node) { n.spoil(0) },
		"the primary has no file": func(t *testing.T, n *node) { n.removeAll(t, "disk/chunks") },
	} {
		runInBubble(t, name, func(t *testing.T) {
			want := pattern(4096, 1)
			c := newTestbedWith(t, 3, func(n *node) { n.audit = 3 * time.Second })
			c.makeGroup(1, 0, 1, 2)
			c.mustWrite(1, 5, 0, 0, want)
			c.mustSync(5)
			c.awaitCommits()
			c.nodes[1].close(t)
			c.nodes[1].removeAll(t, "disk/chunks")
			damage(t, c.nodes[0])
			c.change(1, func(g *ashlar.Group) { g.Members = g.Members[:2] })
			c.eventually("the replica is deleted", func() bool { return c.nodes[2].cs.disks[0].store.Chunks() == 0 })
			for _, n := range c.nodes[:2] {
				if have := chunkFiles(t, n.fs, "disk/chunks"); len(have) != 1 {
					t.Errorf("%s has the files %v", n.name, have)
				}
			}
			c.wantAlone(1, want)
		})
	}
}

// The files disappear after the replica has told the primary which chunks it needs. I-11
func TestFilesThatAreDeletedDuringAResyncAreRestored(t *testing.T) {
	for i, who := range []string{"the source", "the target"} {
		runInBubble(t, who, func(t *testing.T) {
			want := pattern(64<<10, 1)
			c := auditedPair(t, want)
			n, target := c.nodes[i], c.nodes[1]
			c.closeFiles(c.nodes[0])
			c.wantAlone(0, want)
			c.mustWrite(1, 6, 0, 0, want)
			var reached atomic.Bool
			deleted := make(chan struct{})
			target.intercept = func(m wire.Message) error {
				if isMessage[*wire.FindChunks](m) {
					reached.Store(true)
					<-deleted
				}
				return nil
			}
			target.start()
			c.eventually("the resync has begun", reached.Load)
			n.removeAll(t, "disk/chunks")
			close(deleted)
			c.eventually("repaired", func() bool {
				info := n.cs.disks[0].info()
				return c.inSync(1) == 2 && info.Damaged >= 3 && info.Damaged == info.Repaired
			})
			c.wantAllAlone(i, want)
			c.mustRead(1, 6, 0, 0, want)
		})
	}
}
