package chunkserver

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// trackChanges serves wire.TrackChanges. mu must be held.
func (f *fakeLeader) trackChanges() error {
	if f.released {
		return ashlar.Unsupported
	}
	return nil
}

// reportChange serves wire.ReportChange. mu must be held.
func (f *fakeLeader) reportChange(m *wire.ReportChange) error {
	if f.released {
		return ashlar.Unsupported
	}
	f.changes = append(f.changes, *m)
	switch g := f.groups[m.Group]; {
	case f.refuse:
		return ashlar.NotReady
	case g == nil || g.Epoch != m.Epoch:
		return ashlar.WrongEpoch
	}
	return nil
}

// upToDate lists the members outside the in-sync set, unless any change was reported. mu must be held.
func (f *fakeLeader) upToDate(id ashlar.PGID) (disks []ashlar.DiskID) {
	for _, m := range f.groups[id].Members {
		if m.State != ashlar.InSync && len(f.changes) == 0 {
			disks = append(disks, m.Disk)
		}
	}
	return disks
}

func (f *fakeLeader) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func (c *testbed) changesReported() (n int) {
	c.leader.locked(func() { n = len(c.leader.changes) })
	return n
}

// oneStopped returns a group with one write, whose node i was then stopped cleanly.
func oneStopped(t *testing.T, i int) *testbed {
	c := newTestbed(t, 2)
	c.makeGroup(1, 0, 1)
	c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
	c.awaitCommits()
	c.nodes[i].stop()
	c.dead(i)
	c.mustRead(1, 5, 0, 0, pattern(4096, 1))
	return c
}

func (c *testbed) awaitCommits() {
	for _, n := range c.nodes {
		c.eventually("commit notices", func() bool { return !n.cs.incarnation.Load().primary(1).awaitsCommit() })
	}
}

func TestAnIdleGroupReportsNoChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for i := range 2 {
			c := oneStopped(t, i)
			c.nodes[i].start()
			c.eventually("in-sync again", func() bool { return c.inSync(1) == 2 })
			c.mustWrite(1, 5, 0, 0, pattern(4096, 2)) // every member gets it
			if n := c.changesReported(); n != 0 {
				t.Errorf("node %d was stopped: %d changes reported, though it missed none", i, n)
			}
		}
	})
}

func TestNoChangeCompletesBeforeTheMastersKnow(t *testing.T) {
	order := func(m func(e ashlar.Epoch) wire.Message, reply wire.Message) func(*testbed) error {
		return func(c *testbed) error {
			g := c.groupNow(1)
			return c.asMaster(context.Background(), g.Members[g.Primary()].Addr, m(g.Epoch), reply)
		}
	}
	for name, change := range map[string]func(*testbed) error{
		"write": func(c *testbed) error { return c.write(1, 5, 0, 0, pattern(4096, 2)) },
		"truncate": order(func(e ashlar.Epoch) wire.Message {
			return &wire.Cut{Group: 1, Epoch: e, Layer: 5, Gen: 2, Truncate: true, Term: 1}
		}, nil),
		"freeze": order(func(e ashlar.Epoch) wire.Message {
			return &wire.Cut{Group: 1, Epoch: e, Layer: 5, Gen: 2, Heads: []ashlar.LayerID{10, 11}, Term: 1}
		}, nil),
		"delete": order(func(e ashlar.Epoch) wire.Message {
			return &wire.DeleteLayers{Group: 1, Epoch: e, Layers: []ashlar.LayerID{5}, Term: 1}
		}, nil),
		"merge": order(func(e ashlar.Epoch) wire.Message {
			return &wire.Merge{Group: 1, Epoch: e, Layer: 5, Into: 10, Term: 1}
		}, &wire.MergeReply{}),
	} {
		runInBubble(t, name, func(t *testing.T) {
			c := oneStopped(t, 1)
			c.leader.locked(func() { c.leader.refuse = true })
			done := make(chan error, 1)
			go func() { done <- change(c) }()
			c.eventually("reported twice", func() bool { return len(done) > 0 || c.changesReported() >= 2 })
			if len(done) > 0 {
				t.Fatalf("it ended before the masters logged it: %v", <-done)
			}
			c.leader.locked(func() { c.leader.refuse = false })
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			n := c.changesReported()
			c.mustWrite(1, 7, 0, 0, pattern(4096, 3))
			if c.changesReported() != n {
				t.Error("a second change of the epoch was reported")
			}
		})
	}
}

// A leader of an earlier release cannot log the report. The primary registers again, which
// raises the epoch, and only then acknowledges the write.
func TestAPromiseEndsWithTheLifeUnderAnOlderLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := oneStopped(t, 1)
		before := c.groupNow(1)
		c.leader.locked(func() { c.leader.released = true })
		c.mustWrite(1, 5, 0, 0, pattern(4096, 2))
		if now := c.groupNow(1); now.Epoch == before.Epoch {
			t.Fatal("the write was acknowledged in the epoch in which the other member counts as up to date")
		}
	})
}

// checkReplica asks the second node whether its replica is up to date.
func (c *testbed) checkReplica() error {
	c.eventually("registered", func() bool { return c.nodes[1].cs.incarnation.Load() != nil })
	return c.hard(1, func(ctx context.Context, g *ashlar.Group, _ string, _ bool) error {
		m := g.Members[1]
		return c.asMaster(ctx, m.Addr, &wire.CheckReplica{Disk: m.Disk, Group: 1, Epoch: g.Epoch}, nil)
	})
}

// A gateway syncs its images when it stops, so a shutdown has syncs that some members miss.
func TestAReplicaThatMissedOnlyASyncSyncsAndIsUpToDate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
		c.awaitCommits()
		c.dead(1) // but it runs, with the write in its page cache
		c.mustSync(5)
		if n := c.changesReported(); n != 0 {
			t.Errorf("%d changes reported", n)
		}
		if err := c.checkReplica(); err != nil {
			t.Fatal(err)
		}
		if files := chunkFiles(t, c.nodes[1].fs.CrashClone(nil), "disk/chunks"); len(files) != 1 {
			t.Errorf("a power loss after the confirmation leaves %v", files)
		}
	})
}

func TestOnlyACleanReplicaConfirmsThatItIsUpToDate(t *testing.T) {
	for name, tc := range map[string]struct {
		leave func(*testbed, *node)
		want  error
	}{
		"killed":   {func(_ *testbed, n *node) { n.kill() }, nil},
		"rebooted": {func(_ *testbed, n *node) { n.stop(); n.boot = "boot 2" }, nil},
		"power loss": {func(_ *testbed, n *node) {
			n.kill()
			n.boot = "boot 2"
			n.start()
			n.stop() // a clean stop does not make it trustworthy
		}, ashlar.Stale},
		"write in flight": {func(c *testbed, n *node) {
			g := c.groupNow(1)
			w := c.makeWrite(&g, 5, 0, 0, pattern(4096, 2), c.nextSeq())
			c.toMember(1, 1, &wire.Replicate{Disk: g.Members[1].Disk, Op: 2, Committed: 1, Write: *w})
			n.kill()
		}, ashlar.Stale},
	} {
		runInBubble(t, name, func(t *testing.T) {
			c := newTestbed(t, 2)
			c.makeGroup(1, 0, 1)
			c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
			c.awaitCommits()
			c.nodes[0].kill()
			tc.leave(c, c.nodes[1])
			c.nodes[1].start()
			if err := c.checkReplica(); !errors.Is(err, tc.want) {
				t.Fatalf("got %v, want %v", err, tc.want)
			}
		})
	}
}

// One member has made a step of a merge and the other has not. The resync deletes the chunk
// under its old name before it copies it, so the member is not up to date meanwhile.
func TestACatchupReportsBeforeItModifiesAReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
		c.freeze(5, 10, 11)
		c.awaitCommits()
		g := c.groupNow(1)
		c.toMember(1, 0, &wire.Merge{Disk: g.Members[0].Disk, Group: 1, Epoch: g.Epoch, Layer: 5, Into: 10, Step: wire.MergeTake, Until: 1})
		c.leader.locked(func() { c.leader.refuse = true })
		member := c.nodes[1]
		member.stop()
		member.start()
		c.eventually("reported twice", func() bool { return c.changesReported() >= 2 || c.inSync(1) == 2 && c.groupNow(1).Epoch > g.Epoch })
		if files := chunkFiles(t, member.fs, "disk/chunks"); len(files) != 1 || !strings.HasSuffix(files[0], "5.00000000") {
			t.Fatalf("before the masters logged the report the member has %v", files)
		}
		c.leader.locked(func() { c.leader.refuse = false })
		c.eventually("in-sync again", func() bool { return c.inSync(1) == 2 })
	})
}

// The nodes that this one would wait for may be waiting for its clean disk.
func TestANodeWaitsForItsRebuiltCatalogOnlyIfItHasNoCleanDisk(t *testing.T) {
	for name, x := range map[string]struct {
		groups  int
		waiting int
	}{"an empty second disk": {1, 1}, "a clean second disk": {2, 0}} {
		runInBubble(t, name, func(t *testing.T) {
			c := newTestbedWith(t, 1, func(n *node) { n.disks = []DiskConfig{{Path: "disk"}, {Path: "second"}} })
			n := c.nodes[0]
			c.makeGroupWithData(0)
			if x.groups == 2 {
				c.makeGroup(2, 0)
				c.change(2, func(g *ashlar.Group) { g.Members[0].Disk = n.cs.disks[1].number() })
				c.eventually("the second disk has the group", func() bool { return len(n.cs.disks[1].store.Groups()) == 1 })
			}
			c.leave(0)
			n.remove(t, "disk/catalog.log")
			c.rejoin(0, 1)
			c.leader.mu.Lock()
			defer c.leader.mu.Unlock()
			if len(c.leader.rebuilt) != x.waiting {
				t.Errorf("%d disks have waited, want %d", len(c.leader.rebuilt), x.waiting)
			}
		})
	}
}
