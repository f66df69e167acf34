package master

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// damageTest is a cluster with one file, whose chunkserver reports damage.
type damageTest struct {
	*cluster
	server *fakeServer
	conn   *masterconn.Conn
	dir    ashlar.Inode
	file   *wire.Entry
}

func newDamageTest(t *testing.T) *damageTest {
	c := &damageTest{cluster: newCluster(t, 3, func(cfg *Config) { cfg.Replicas = 2 })}
	c.startAll()
	c.server, c.conn = c.fakeServer("s1", 1, 1), c.dial("client")
	c.fakeServer("s2", 1, 2)
	c.dir = c.makeVolume(c.conn)
	c.file = c.makeFile(c.conn, c.dir, "f")
	return c
}

func (c *damageTest) send(request, reply wire.Message) {
	c.t.Helper()
	if err := c.server.leader.Call(c.ctx(), request, reply); err != nil {
		c.t.Fatal(err)
	}
}

func (c *damageTest) reportHealth(m wire.ReportHealth) {
	m.Session = c.server.reg.Session
	c.send(&m, nil)
}

func (c *damageTest) reportAmbiguous(layer ashlar.LayerID, chunk uint32) {
	c.send(&wire.ReportAmbiguous{Session: c.server.reg.Session, Chunk: wire.ChunkKey{Layer: layer, Index: chunk}, Blocks: 2}, nil)
}

func (c *damageTest) extend(size uint64) {
	c.do(c.conn, &wire.Commit{Inode: c.file.Attr.Inode, Layer: c.file.Object.Layer, Gen: c.file.Object.Gen, Size: size}, &wire.Entry{})
}

func (c *damageTest) listed() []report.DamagedFile {
	c.t.Helper()
	list, err := c.adminConn().Damage(c.ctx())
	if err != nil || list.Incomplete {
		c.t.Fatalf("got %+v, %v; want a complete list", list, err)
	}
	return list.Files
}

func TestAmbiguousBlocksAreListedByCurrentPathUntilTheyAreAcknowledged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDamageTest(t)
		c.extend(100 << 20)
		for _, chunk := range []uint32{0, 1, 0} {
			c.reportAmbiguous(c.file.Object.Layer, chunk)
		}
		c.do(c.conn, &wire.Rename{OldParent: c.dir, OldName: "f", NewParent: c.dir, NewName: "renamed"}, nil)
		name := c.status().Leader
		c.stop(name)
		c.start(c.peer(name))

		a := c.administrator()
		problem := a.Problem(wire.ProblemBlocksAmbiguous, "damaged in [a-z]+:/renamed\n")
		if files := c.listed(); len(files) != 1 || files[0].Ambiguous != 4 {
			t.Errorf("got %+v, want one file with 4 blocks", files)
		}
		a.Follow(problem.Next, "lost acknowledge")
		a.Healthy()
	})
}

func TestBlocksBeyondTheEndOfAFileAreNotCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDamageTest(t)
		c.reportHealth(wire.ReportHealth{Unreadable: []wire.UnreadableLayer{{Layer: c.file.Object.Layer, Blocks: 16384}}})
		for _, want := range []struct{ size, blocks uint64 }{{0, 1}, {8192, 2}, {8193, 3}, {1 << 30, 16384}} {
			c.extend(want.size)
			if files := c.listed(); len(files) != 1 || files[0].Unreadable != want.blocks {
				t.Errorf("at %d bytes: got %+v, want one file with %d blocks", want.size, files, want.blocks)
			}
		}
	})
}

func TestAnAcknowledgmentOrDeletionEndsTheWarningForOneFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDamageTest(t)
		var closed wire.Entry
		for i := range wire.DamagedFilesMax + 2 {
			c.do(c.conn, &wire.Make{Parent: c.dir, Name: fmt.Sprint(i), Type: ashlar.TypeFile}, &closed)
			c.reportAmbiguous(ashlar.LayerID(closed.Attr.Inode+1), 0)
		}
		c.reportAmbiguous(c.file.Object.Layer, 0)
		if err := c.adminConn().AcknowledgeAmbiguous(c.ctx(), []ashlar.Inode{c.file.Attr.Inode}); err != nil {
			t.Fatal(err)
		}
		c.do(c.conn, &wire.Remove{Parent: c.dir, Name: "0"}, nil)
		advance(time.Minute)
		if files := c.listed(); len(files) != wire.DamagedFilesMax+1 || !strings.HasSuffix(files[0].Text(), ":/1") {
			t.Errorf("got %+v, want all files from 1 on", files)
		}
	})
}

func TestDamagedFilesAreFoundWithoutAChunkHeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, e := newDamageTest(t), new(wire.Entry)
		ino, first := c.file.Attr.Inode, c.file.Object
		c.extend(10000)
		c.do(c.conn, &wire.Clone{Source: ino, Parent: c.dir, Name: "clone"}, e)
		c.reportHealth(wire.ReportHealth{Unreadable: []wire.UnreadableLayer{{Layer: first.Layer, Blocks: 1}}})
		a := c.administrator()
		a.Problem(wire.ProblemBlocksLost, ":/f, [a-z]+:/clone\n")

		c.do(c.conn, &wire.SetAttr{Inode: ino, Valid: wire.SetSize}, &wire.Entry{})
		c.do(c.conn, &wire.Clone{Source: c.makeFile(c.conn, c.dir, "empty").Attr.Inode, Parent: c.dir, Name: "f", Replace: true}, e)
		c.reportHealth(wire.ReportHealth{Unreadable: []wire.UnreadableLayer{{Layer: e.Object.Layer, Blocks: 1}}})
		c.reportAmbiguous(e.Object.Layer, 0)
		c.reportAmbiguous(e.Object.Layer+1000, 0) // of no file
		a.Problem(wire.ProblemBlocksLost, "in [a-z]+:/f\n")
		a.Problem(wire.ProblemBlocksAmbiguous, "in [a-z]+:/f\n")
	})
}

func TestAdviceForUnreadableBlocksNamesTheAwaitedDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDamageTest(t)
		a, absent := c.administrator(), c.fakeServer("s3", 1, 3)
		absent.stop()
		wantRemoved := func(want ...ashlar.DiskID) {
			t.Helper()
			var got wire.RemovedDisks
			if c.send(&wire.FindRemovedDisks{Disks: slices.Concat(c.server.reg.Disks, absent.reg.Disks)}, &got); !slices.Equal(got.Disks, want) {
				t.Errorf("the removed disks are %v, want %v", got.Disks, want)
			}
		}
		c.reportHealth(wire.ReportHealth{Unreadable: []wire.UnreadableLayer{{Layer: c.file.Object.Layer, Blocks: 3}}})
		a.Problem(wire.ProblemBlocksLost, ":/f\nbring back disk .* on s3., which may have an intact copy") // in a former replica
		c.reportHealth(wire.ReportHealth{Unreadable: []wire.UnreadableLayer{{Layer: c.file.Object.Layer, Blocks: 3, Awaits: absent.reg.Disks}}})
		if next := a.Problem(wire.ProblemBlocksLost, ":/f\nbring back disk .* on s3., which may have an intact copy").Next; strings.Contains(next, "disk drain") {
			a.Follow(next, "disk drain")
		}
		wantRemoved()
		a.Follow(a.Problem(wire.ProblemBlocksLost, "disk remove").Next, "disk remove")
		wantRemoved(absent.reg.Disks...)
		a.Problem(wire.ProblemBlocksLost, ":/f\noverwrite, restore or delete")
		c.reportHealth(wire.ReportHealth{})
		a.Healthy(wire.ProblemNodeDown)
	})
}

func TestAdviceForAStalledGroupEndsWithTheRestartOfItsPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDamageTest(t)
		a := c.administrator()
		c.reportHealth(wire.ReportHealth{Stalled: []wire.StalledGroup{{Group: c.file.Object.Layout.AllGroups()[0], Seconds: 20, Cause: "a cause"}}})
		a.Problem(wire.ProblemGroupsStalled, "for 20s: a cause\n.*restart that node")
		if health := c.status().Health; health != "unavailable" {
			t.Errorf("the health is %s", health)
		}
		c.server.stop()
		c.fakeServerAt("s1", c.server.addr, 2, 1)
		a.Healthy()
	})
}

func TestASalvageOfManyStepsIsOneEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDamageTest(t)
		c.reportHealth(wire.ReportHealth{Unreadable: []wire.UnreadableLayer{{Layer: c.file.Object.Layer, Owner: c.file.Attr.Inode, Blocks: 3}}})
		steps := 0
		salvage := func(context.Context, *rpc.Request) (wire.Message, error) {
			steps++
			return &wire.Salvaged{Blocks: 1, More: steps%3 != 0}, nil
		}
		c.server.snapshot(func() { c.server.optional = map[wire.Kind]rpc.Handler{(&wire.SalvageLayers{}).Kind(): salvage} })
		conn := c.adminConn()
		for want := 1; want <= 2; want++ {
			if blocks, err := conn.Salvage(c.ctx(), []ashlar.Inode{c.file.Attr.Inode}); blocks != 3 || err != nil {
				t.Fatalf("salvaged %d blocks: %v", blocks, err)
			}
			got := 0
			for e, err := range conn.Events(c.ctx(), admin.EventQuery{}) {
				if err != nil {
					t.Fatal(err)
				}
				got += strings.Count(e.What, "accepted: salvage")
			}
			if got != want {
				t.Fatalf("%d salvages have %d events", want, got)
			}
		}
	})
}

// No block awaits a replaced replica that the primary has already asked. I-16
func TestASalvageIsRefusedWhileADiskMayKeepAReplacedReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDamageTest(t)
		a, absent := c.administrator(), c.fakeServer("s3", 1, 3)
		absent.stop()
		a.Problem(wire.ProblemNodeDown, "s3")
		c.reportHealth(wire.ReportHealth{Unreadable: []wire.UnreadableLayer{{Layer: c.file.Object.Layer, Owner: c.file.Attr.Inode, Blocks: 3}}})
		salvage := func(context.Context, *rpc.Request) (wire.Message, error) { return &wire.Salvaged{Blocks: 3}, nil }
		c.server.snapshot(func() { c.server.optional = map[wire.Kind]rpc.Handler{(&wire.SalvageLayers{}).Kind(): salvage} })
		conn, files := c.adminConn(), []ashlar.Inode{c.file.Attr.Inode}
		blocks, err := conn.Salvage(c.ctx(), files)
		if blocks != 0 || ashlar.KindOf(err) != ashlar.Conflict {
			t.Fatalf("salvaged %d blocks without the disk: %v", blocks, err)
		}
		a.Follow(err.Error(), "disk remove")
		if blocks, err := conn.Salvage(c.ctx(), files); blocks != 3 || err != nil {
			t.Fatalf("salvaged %d blocks after the removal: %v", blocks, err)
		}
	})
}
