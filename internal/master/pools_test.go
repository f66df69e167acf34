package master

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/feature/space"
	"github.com/ashlarfs/ashlar/internal/master/feature/trash"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// twoPools has a volume in the pool "default", and a directory for the pool "other". Each pool has its own chunkserver.
type twoPools struct {
	*trashCluster
	other *fakeServer
	dir   ashlar.Inode
}

func newTwoPools(t *testing.T) *twoPools {
	c := &twoPools{trashCluster: &trashCluster{cluster: newCluster(t, 1, func(c *Config) {
		c.Trash, c.Tick, c.Replicas = trash.Config{}, 20*time.Millisecond, 1
	})}}
	c.startAll()
	c.conn = c.dial("admin")
	c.do(c.conn, &wire.SetPool{Name: "default", Update: true, Relabel: true, Labels: []string{"n1"}}, nil)
	c.do(c.conn, &wire.SetPool{Name: "other", Replicas: 1, Labels: []string{"n2"}}, nil)
	c.server, c.other = c.fakeServer("n1", 1, 1), c.fakeServer("n2", 1, 2)
	for _, d := range c.status().Disks {
		c.do(c.conn, &wire.SetDisk{Disk: ashlar.DiskID(d.ID), Relabel: true, Labels: []string{d.Node}}, nil)
	}
	eventually(t, "both pools have groups", func() bool { s := c.status(); return s.Pools[0].Groups > 0 && s.Pools[1].Groups > 0 && s.Redundant })
	advance(time.Second) // for the table of free space
	c.do(c.conn, &wire.SetVolume{Name: "vol"}, &c.volume)
	c.dir = c.mkdir(c.conn, c.volume.Root, "d").Inode
	return c
}

func (c *twoPools) createSized(dir ashlar.Inode, name string, size uint64) {
	var e wire.Entry
	c.do(c.conn, &wire.Make{Parent: dir, Name: name, Type: ashlar.TypeFile}, &e)
	c.do(c.conn, &wire.SetAttr{Inode: e.Attr.Inode, Valid: wire.SetSize, Size: size}, &e)
}

func (c *twoPools) deleteSized(dir ashlar.Inode, name string, size uint64) {
	c.createSized(dir, name, size)
	c.do(c.conn, &wire.Remove{Parent: dir, Name: name}, &wire.Entry{})
}

// I-14.
func TestASnapshotSyncsAllPoolsOfItsVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTwoPools(t)
		var mu sync.Mutex
		syncs := 0
		c.other.handle((&wire.SyncReplicas{}).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) {
			mu.Lock()
			defer mu.Unlock()
			syncs++
			return &wire.Empty{}, nil
		})
		wantSyncs := func(when string, want int) {
			t.Helper()
			c.do(c.conn, &wire.CreateSnapshot{Volume: c.volume.ID}, &wire.VolumeSnapshot{})
			mu.Lock()
			defer mu.Unlock()
			if syncs != want {
				t.Errorf("%s, the other pool was synced %d times, want %d", when, syncs, want)
			}
			syncs = 0
		}
		wantSyncs("before the assignment", 0)
		c.do(c.conn, &wire.AssignPool{Inode: c.dir, Pool: "other"}, nil)
		c.createSized(c.dir, "f", 10)
		c.do(c.conn, &wire.AssignPool{Inode: c.dir}, nil)
		wantSyncs("with a file in it", 1)
	})
}

func TestAFullPoolPurgesOnlyItsOwnFilesFromTheTrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTwoPools(t)
		c.deleteSized(c.volume.Root, "early", 1<<30)
		c.do(c.conn, &wire.AssignPool{Inode: c.dir, Pool: "other"}, nil)
		c.deleteSized(c.dir, "a", 10<<30)
		c.deleteSized(c.volume.Root, "late", 2<<30)
		c.deleteSized(c.dir, "b", 10<<30)
		c.server.setFree(30 << 30)
		c.other.setFree(40 << 30)
		eventually(t, "df counts each file in its pool", func() bool {
			var top, below wire.StatFSReply
			c.do(c.conn, &wire.StatFS{Inode: c.volume.Root}, &top)
			c.do(c.conn, &wire.StatFS{Inode: c.dir}, &below)
			return top.Free == 33<<30 && below.Free == 60<<30
		})
		c.other.setFree(0)
		eventually(t, "the files of the full pool are purged", func() bool { return len(c.paths()) <= 2 })
		advance(time.Minute)
		if got := c.paths(); !slices.Equal(got, []string{"/late", "/early"}) {
			t.Errorf("the trash has %q", got)
		}
		c.server.setFree(0)
		eventually(t, "the files of the volume's own pool are purged", func() bool { return len(c.paths()) == 0 })
	})
}

func TestAPoolOfADirectoryIsDeletedAfterItsFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTwoPools(t)
		conn := c.adminConn()
		refused := func(reason string) {
			t.Helper()
			if err := conn.DeletePool(c.ctx(), "other"); !errors.Is(err, ashlar.Busy) || !strings.Contains(err.Error(), reason) {
				t.Fatalf("got %v, want a refusal with %q", err, reason)
			}
			if err := c.conn.Do(c.ctx(), root, &wire.DeletePool{Name: "other"}, nil); !errors.Is(err, ashlar.Busy) {
				t.Fatalf("DeletePool without ReleasePool returns %v", err)
			}
		}
		began := time.Now()
		c.do(c.conn, &wire.AssignPool{Inode: c.dir, Pool: "other"}, nil)
		if took := time.Since(began); took <= space.ReservationTime {
			t.Errorf("the pool gets files after %v, while older space reservations hold", took)
		}
		refused("assigned to vol:/d")
		c.createSized(c.dir, "f", 10)
		c.do(c.conn, &wire.AssignPool{Inode: c.dir}, nil)
		refused("vol:/d/f")
		c.do(c.conn, &wire.SetTrash{Volume: "vol"}, nil)
		c.do(c.conn, &wire.Remove{Parent: c.dir, Name: "f"}, &wire.Entry{})
		if err := conn.DeletePool(c.ctx(), "other"); err != nil {
			t.Fatal(err)
		}
	})
}
