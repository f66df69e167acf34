package chunkserver

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// openDisk sends OpenDisk as the leader does.
func (n *node) openDisk(m wire.OpenDisk) (found wire.FoundDisk, err error) {
	err = n.cli.Call(context.Background(), n.addr, &m, &found)
	return found, err
}

func (n *node) mustAdd(dir string) wire.UUID {
	n.c.tb.Helper()
	if err := errors.Join(vfs.MakeDir(n.fs, dir), n.fs.MkdirAll(dir+"/lost+found")); err != nil {
		n.c.tb.Fatal(err)
	}
	found, err := n.openDisk(wire.OpenDisk{Path: dir})
	if err != nil || !found.Open {
		n.c.tb.Fatalf("adding %s: %+v, %v", dir, found, err)
	}
	return found.UUID
}

// awaitDisks waits until the node has registered, and exactly these disks work.
func (n *node) awaitDisks(want ...string) {
	n.c.tb.Helper()
	n.c.eventually("the working disks are "+strings.Join(want, ", "), func() bool {
		var got []string
		for _, d := range n.cs.OpenDisks() {
			if d.ID != 0 && !d.Failed {
				got = append(got, d.Path)
			}
		}
		return n.cs.incarnation.Load() != nil && slices.Equal(got, want)
	})
}

func (n *node) awaitClosed(dir string) {
	n.c.tb.Helper()
	n.c.eventually(dir+" is closed", func() bool {
		lock, err := n.fs.Lock(dir + "/lock")
		return err == nil && lock.Close() == nil
	})
}

func (c *testbed) removeDisk(uuid wire.UUID) {
	c.leader.mu.Lock()
	defer c.leader.mu.Unlock()
	c.leader.retired = append(c.leader.retired, uuid)
}

func TestAddedAndRemovedDisksStaySoAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		n := c.nodes[0]
		first, second := n.cs.listDisks()[0].store.UUID(), n.mustAdd("second")
		if again := n.mustAdd("second"); again != second {
			t.Error("a repeated request has formatted the disk again")
		}
		n.awaitDisks("disk", "second")
		n.kill()
		n.start()
		n.awaitDisks("disk", "second")

		c.removeDisk(first)
		n.awaitClosed("disk")
		c.leader.mu.Lock()
		c.leader.retired = nil // the node must remember it
		c.leader.mu.Unlock()
		n.stop()
		n.start()
		n.awaitDisks("second")

		if found, err := n.openDisk(wire.OpenDisk{Path: "disk"}); err != nil || found != (wire.FoundDisk{UUID: first}) {
			t.Fatalf("without the leader's consent: %+v, %v", found, err)
		}
		if found, err := n.openDisk(wire.OpenDisk{Path: "disk", Adopt: first}); err != nil || !found.Open {
			t.Fatalf("with the leader's consent: %+v, %v", found, err)
		}
		n.stop()
		n.start()
		n.awaitDisks("disk", "second")
	})
}

func TestAFailedDiskIsClosedAndReplacedAtItsPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		c.mustWrite(1, 5, 0, 0, pattern(8192, 1))
		n := c.nodes[1]
		old := n.cs.listDisks()[0].store
		old.GiveUp(errors.New("smoke"))
		n.awaitClosed("disk")
		if _, err := n.openDisk(wire.OpenDisk{Path: "disk", Adopt: old.UUID()}); err == nil || !strings.Contains(err.Error(), "restart the node") {
			t.Errorf("the process has opened a failed disk again (I-8): %v", err)
		}
		if err := n.fs.Rename("disk", "away"); err != nil {
			t.Fatal(err)
		}
		if n.mustAdd("disk") == old.UUID() {
			t.Fatal("the new disk has the old UUID")
		}
		n.awaitDisks("disk")
		c.change(1, func(g *ashlar.Group) {
			g.Members[1] = ashlar.Member{Disk: c.leader.byName[n.name].disks[0], State: ashlar.Syncing}
		})
		c.eventually("in sync", func() bool { return c.inSync(1) == 2 })
		c.lead(1)
		c.mustRead(1, 5, 0, 0, pattern(8192, 1))
	})
}

func TestOnlyAnEmptyDirectoryIsFormattedAtRunTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		n := c.nodes[0]
		file := func(dir, name string) error {
			return errors.Join(vfs.MakeDir(n.fs, dir), vfs.ReplaceFile(n.fs, dir+"/"+name, []byte("precious")))
		}
		err := errors.Join(file("files", ".hidden"), file("named-position", "position"), file("named-disk", "disk"), vfs.MakeDir(n.fs, "disk/inner"),
			chunkstore.Format(n.fs, "foreign", ashlar.ClusterID{9}), chunkstore.Format(n.fs, "used", testCluster), file("used/chunks/1", "chunk"))
		if err != nil {
			t.Fatal(err)
		}
		for dir, want := range map[string]string{
			"files": "other files", "named-position": "other files", "named-disk": "unreadable identity", "foreign": "another cluster",
			"absent": "no such directory", "files/.hidden": "give the mount point", "disk/inner": "inside the disk", "files/../disk": "shortest form",
		} {
			before, _ := n.fs.List(dir)
			_, err := n.openDisk(wire.OpenDisk{Path: dir})
			if after, _ := n.fs.List(dir); err == nil || !strings.Contains(err.Error(), want) || !slices.Equal(before, after) {
				t.Errorf("%s: %v; it had %q, and has %q", dir, err, before, after)
			}
		}
		if found, err := n.openDisk(wire.OpenDisk{Path: "used"}); err != nil || found.Open || !found.HasChunks {
			t.Errorf("a disk of this cluster: %+v, %v", found, err)
		}
		if err := vfs.MakeDir(n.fs, "empty"); err != nil {
			t.Fatal(err)
		}
		if err := c.client.Call(context.Background(), n.addr, &wire.OpenDisk{Path: "empty"}, new(wire.FoundDisk)); !errors.Is(err, ashlar.Auth) {
			t.Errorf("a client has bypassed the leader: %v", err)
		}
		if err := errors.Join(file("empty", "disk.tmp"), vfs.ReplaceFile(n.fs, "empty/position", encodePositions(testCluster, wire.LeaderPositions{}))); err != nil {
			t.Fatal(err)
		}
		n.mustAdd("empty") // despite the node's own leftovers
		n.awaitDisks("disk", "empty")
	})
}

func TestADamagedLineDoesNotLoseTheAddedDisks(t *testing.T) {
	disks, err := parseDiskList("\x00\x00\nadded:5c1f0a9e-8d40-4f6e-9d7b-0c9d2b1f4a10 \"/b\"\nremoved:5c1f0a9e-8d40-4f6e-9d7b-0c9d2b1f4a11 \"/a\"\r\n")
	got := (&diskList{disks: disks}).current([]DiskConfig{{Path: "/a"}, {Path: "/c"}})
	if err == nil || len(got) != 2 || got[0].Path != "/c" || got[1].Path != "/b" {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestAnotherDiskAtTheConfiguredPathOfARemovedDiskIsOpenedAtAStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		n := c.nodes[0]
		c.removeDisk(n.cs.listDisks()[0].store.UUID())
		n.awaitClosed("disk")
		n.stop()
		if err := errors.Join(n.fs.Rename("disk", "away"), vfs.MakeDir(n.fs, "disk")); err != nil {
			t.Fatal(err)
		}
		n.start()
		n.awaitDisks()
		n.stop()
		if names, err := n.fs.List("disk"); err != nil || len(names) > 0 {
			t.Fatalf("the empty mount point has %q: %v", names, err)
		}
		if err := chunkstore.Format(n.fs, "disk", testCluster); err != nil { // a disk from another node
			t.Fatal(err)
		}
		n.start()
		n.awaitDisks("disk")
	})
}

func TestAFailedDiskReturnsAtAnotherPathByTheAdvisedSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestbed(t, 1).nodes[0]
		old := n.cs.listDisks()[0].store
		old.GiveUp(errors.New("unmounted"))
		n.awaitClosed("disk")
		if err := n.fs.Rename("disk", "away"); err != nil {
			t.Fatal(err)
		}
		n.mustAdd("disk")
		add := wire.OpenDisk{Path: "away", Adopt: old.UUID()}
		if _, err := n.openDisk(add); err == nil || !strings.Contains(err.Error(), "ashlar disk add "+n.name+" away") {
			t.Errorf("the refusal lacks the step after the restart: %v", err)
		}
		n.stop()
		n.start()
		if found, err := n.openDisk(add); err != nil || !found.Open || found.UUID != old.UUID() {
			t.Fatalf("after the restart: %+v, %v", found, err)
		}
		n.awaitDisks("disk", "away")
	})
}

func TestAReplacementInheritsTheConfiguredReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const reserve = testReserve / 2
		c := newTestbed(t, 1)
		n := c.nodes[0]
		n.stop()
		n.disks = []DiskConfig{{Path: "disk", Reserve: reserve}}
		n.start()
		n.awaitDisks("disk")
		old := n.cs.listDisks()[0].store.UUID()
		n.mustAdd("second")
		n.awaitDisks("disk", "second")
		c.removeDisk(old)
		for _, when := range []string{"before", "after"} {
			n.awaitDisks("second")
			if u := n.cs.listDisks()[0].store.Usage(); u.Reserve != reserve {
				t.Errorf("%s a restart: %+v", when, u)
			}
			n.stop()
			n.start()
		}
	})
}
