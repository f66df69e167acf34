package chunkserver

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A node that starts before its disk is mounted leaves it out: an empty
// directory in which it had one is not made a new disk, until it is told so.
func TestAMountPointWhoseDiskIsMissingIsNotMadeANewDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		c.mustWrite(1, 5, 0, 0, pattern(5000, 1))
		n := c.nodes[1]
		uuid := func() string { return chunkstore.FormatUUID(n.cs.disks[0].store.UUID()) }
		old := uuid()
		leftOut := func() bool {
			l := n.cs.incarnation.Load()
			return l != nil && len(l.present) == 0
		}
		n.stop()
		if err := n.fs.Rename("disk", "away"); err != nil {
			t.Fatal(err)
		}
		n.start()
		c.eventually("registered without its disk", leftOut)
		if err := n.cs.disks[0].failed(); err == nil || !strings.Contains(err.Error(), old) || !strings.Contains(err.Error(), "ashlar disk replace") {
			t.Errorf("why: %v", err)
		}
		if _, err := n.fs.Stat("disk"); err == nil {
			t.Fatal("a disk was made where none is mounted")
		}
		if err := n.fs.Rename("away", "disk"); err != nil {
			t.Fatal(err)
		}
		c.eventually("mounted, and open again", func() bool {
			l := n.cs.incarnation.Load()
			return l != nil && len(l.present) == 1
		})
		if got := uuid(); got != old {
			t.Errorf("disk %s, want %s", got, old)
		}
		n.stop()
		if err := n.fs.Rename("disk", "away"); err != nil {
			t.Fatal(err)
		}
		if err := n.fs.Remove("node/disks"); err != nil {
			t.Fatal(err)
		}
		n.start()
		if got := uuid(); got == old {
			t.Error("it is the old disk")
		}
	})
}

// A disk that failed a sync may lack what the kernel had taken and then gave up, though
// its machine went on. Its node is started again: it is sent that, and not believed. I-8
func TestADiskThatFailedIsSentWhatItHadNotSynced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		c := newTestbedWith(t, 2, func(n *node) {
			if n.name == "n2" {
				n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
					if broken.Load() && op.Kind&errfs.Sync != 0 && strings.HasPrefix(op.Path, "disk/") {
						return syscall.EIO
					}
					return nil
				})
			}
		})
		c.makeGroup(1, 0, 1)
		sync := func() {
			if err := c.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, _ bool) error {
				return c.client.Call(ctx, addr, &wire.Sync{Address: c.address(g, 5, 0)}, nil)
			}); err != nil {
				t.Fatal(err)
			}
		}
		c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
		sync()
		c.mustWrite(1, 5, 0, 0, pattern(4096, 2))
		n := c.nodes[1]
		broken.Store(true)
		sync()
		c.eventually("the disk is lost", func() bool { return n.cs.disks[0].failed() != nil })
		n.kill()
		n.fs.FailWriteback()
		if err := n.fs.SyncAll("disk"); err == nil { // another program is told, and nobody after it
			t.Fatal("nothing was to be written")
		}
		n.fs.DropCaches()
		n.shown = nil
		n.start()
		c.eventually("in-sync again", func() bool { return c.inSync(1) == 2 })
		c.lead(1)
		c.mustRead(1, 5, 0, 0, pattern(4096, 2))
	})
}

func TestTheListOfDisksIsReadAsItWasWritten(t *testing.T) {
	fs := vfs.NewMem()
	if err := vfs.MakeDir(fs, "node"); err != nil {
		t.Fatal(err)
	}
	k, err := openDiskList(fs, "node", nil)
	if err != nil {
		t.Fatal(err)
	}
	place := chunkstoretest.Place{FS: fs, Dir: "/disk"}
	d := place.Format(t)
	defer d.Close()
	for _, p := range []string{"/srv/a b", `/srv/"q"\n`, "/srv/z"} {
		if err := k.recordOpen(p, d); err != nil {
			t.Fatal(err)
		}
	}
	again, err := openDiskList(fs, "node", nil)
	if err != nil || !maps.Equal(again.disks, k.disks) || len(again.disks) != 3 {
		t.Errorf("read %v (%v), wrote %v", again.disks, err, k.disks)
	}
	if k.missing("/srv/a b") == nil || k.missing("/srv") != nil {
		t.Error("what is missing is not what was noted")
	}
}

func TestALineThatIsNoDiskIsNamed(t *testing.T) {
	for _, text := range []string{"# ok\nuuid", "\nuuid /srv/a", "# x\n uuid \"\"", "# x\n\"/srv\""} {
		if _, err := parseDiskList(text); err == nil || !strings.Contains(err.Error(), "line 2") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func FuzzKnownDisks(f *testing.F) {
	f.Add(diskListIntro + "5c1f0a9e-8d40-4f6e-9d7b-0c9d2b1f4a10 \"/srv/ashlar\"\n")
	f.Add("a \"\\x00\"")
	f.Fuzz(func(t *testing.T, text string) {
		disks, err := parseDiskList(text)
		for p, uuid := range disks {
			if p == "" || uuid == "" {
				t.Errorf("%q: %q (%v)", p, uuid, err)
			}
		}
	})
}

// ext4 is made read-only when its journal fails: no lock file can be opened there any more,
// though nobody has the disk. The node goes on with its other disks, its master included.
func TestADiskThatWasMadeReadOnlyIsLeftOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 1, func(n *node) { n.disks = []DiskConfig{{Path: "disk"}, {Path: "failed"}} })
		n := c.nodes[0]
		n.stop()
		n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
			if op.Kind&(errfs.Mutation|errfs.Lock) != 0 && strings.HasPrefix(op.Path, "failed") {
				return syscall.EROFS
			}
			return nil
		})
		n.start()
		c.eventually("registered with the other disk", func() bool {
			l := n.cs.incarnation.Load()
			return l != nil && len(l.present) == 1
		})
	})
}

func TestDamageInTheDataDirectoryDoesNotStopAChunkserver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, name := range []string{"node/chunkserver", "node/disks"} {
			c := newTestbed(t, 1)
			n := c.nodes[0]
			n.stop()
			if err := vfs.ReplaceFile(n.fs, name, make([]byte, identitySize)); err != nil {
				t.Fatal(err)
			}
			n.start()
			if err := n.cs.disks[0].failed(); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			if k, err := openDiskList(n.fs, "node", nil); err != nil || k.damage != nil || len(k.disks) != 1 {
				t.Errorf("%s: the list of disks is %+v, %v", name, k, err)
			}
		}
	})
}

// The damaged line may be that of a disk which is not mounted.
func TestNoDiskIsFormattedWhileTheListOfDisksIsDamaged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 1, func(n *node) { n.disks = []DiskConfig{{Path: "disk"}, {Path: "second"}} })
		n := c.nodes[0]
		n.stop()
		if err := errors.Join(n.fs.Rename("second", "away"), vfs.ReplaceFile(n.fs, "node/disks", make([]byte, 512))); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			n.start()
			n.stop()
			if _, err := n.fs.Stat("second"); err == nil {
				t.Fatal("a disk was made where none is mounted")
			}
		}
	})
}
