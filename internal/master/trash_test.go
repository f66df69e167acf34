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
	"github.com/ashlarfs/ashlar/internal/master/feature/trash"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// trashCluster is one master and one chunkserver of 100 GiB, with a volume that has a trash.
type trashCluster struct {
	*cluster
	server *fakeServer
	conn   *masterconn.Conn
	volume wire.VolumeReply
}

func newTrashCluster(t *testing.T, conf trash.Config) *trashCluster {
	c := &trashCluster{cluster: newCluster(t, 1, func(c *Config) { c.Trash, c.Tick = conf, 20*time.Millisecond })}
	c.startAll()
	c.server, c.conn = c.fakeServer("n1", 1, 1), c.dial("client")
	c.do(c.conn, &wire.SetVolume{Name: "vol"}, &c.volume)
	return c
}

// deleteFiles creates and deletes the files 0 to n-1, and returns their layers.
func (c *trashCluster) deleteFiles(n int, size uint64) (layers []ashlar.LayerID) {
	for i := range n {
		var e wire.Entry
		c.do(c.conn, &wire.Make{Parent: c.volume.Root, Name: fmt.Sprint(i), Type: ashlar.TypeFile}, &e)
		if layers = append(layers, e.Object.Layer); size > 0 {
			c.do(c.conn, &wire.Grow{Inode: e.Attr.Inode, Layer: e.Object.Layer}, &e)
		}
		c.do(c.conn, &wire.SetAttr{Inode: e.Attr.Inode, Valid: wire.SetSize, Size: size}, &e)
		c.do(c.conn, &wire.Remove{Parent: c.volume.Root, Name: fmt.Sprint(i)}, &e)
	}
	return layers
}

// serveFootprints makes a chunkserver report one footprint for each layer.
func (f *fakeServer) serveFootprints(of func(wire.DeletedLayer) wire.Footprint) {
	f.handle((&wire.MeasureFootprints{}).Kind(), func(_ context.Context, r *rpc.Request) (wire.Message, error) {
		reply := new(wire.Footprints)
		for _, l := range r.Msg.(*wire.MeasureFootprints).Layers {
			reply.Layers = append(reply.Layers, []wire.Footprint{of(l)})
		}
		return reply, nil
	})
}

func (c *trashCluster) paths() (paths []string) {
	var page wire.TrashPage
	c.do(c.conn, &wire.ListTrash{Volume: c.volume.ID}, &page)
	for _, e := range page.Entries {
		paths = append(paths, e.Path)
	}
	return paths
}

func (c *trashCluster) wantEvent(cause string) {
	events := eventsOf(c.asker(), wire.EventTrash)
	if !slices.ContainsFunc(events, func(e wire.Event) bool { return strings.Contains(e.Cause, cause) }) {
		c.t.Errorf("no event has the cause %q: %+v", cause, events)
	}
}

func TestTheTrashCountsAsFreeSpaceAndGivesWayToAFillingPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrashCluster(t, trash.Config{})
		c.server.setFree(30 << 30)
		c.deleteFiles(4, 10<<30)
		eventually(t, "df includes the trash", func() bool {
			var df wire.StatFSReply
			c.do(c.conn, &wire.StatFS{Inode: c.volume.Root}, &df)
			return df.Free == 70<<30
		})
		c.server.setFree(10 << 30)
		eventually(t, "the oldest file is purged", func() bool { return slices.Equal(c.paths(), []string{"/3", "/2", "/1"}) })
		c.wantEvent("pool default is short of space")
		c.server.setFree(0)
		eventually(t, "the trash of a full pool is empty", func() bool { return len(c.paths()) == 0 })
	})
}

func TestTheOldestEntriesGiveWayBeyondTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrashCluster(t, trash.Config{Entries: 2})
		c.deleteFiles(5, 0)
		eventually(t, "the newest entries remain", func() bool { return slices.Equal(c.paths(), []string{"/4", "/3"}) })
		c.wantEvent("limited to 2 entries")
	})
}

func TestOnlyFilesWithDataOnTheShortDisksGiveWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		base, hot, cold, shards := newLabeledTierWith(t)
		c := &trashCluster{cluster: base, conn: base.dial("client")}
		c.do(c.conn, &wire.SetVolume{Name: "files"}, &c.volume)
		c.do(c.conn, &wire.SetTrash{Volume: "files", Retention: int64(time.Hour)}, nil)
		layers := c.deleteFiles(3, 20<<30)
		footprints := map[ashlar.LayerID]wire.Footprint{layers[0]: {Set: shards.current().Sets[0].ID, Bytes: 20 << 30}, layers[2]: {Bytes: 20 << 30}}
		expect := func(short []*fakeServer, paths ...string) {
			t.Helper()
			for _, s := range short {
				s.setFree(5 << 30)
			}
			if advance(time.Minute); !slices.Equal(c.paths(), paths) {
				t.Fatalf("the trash has %q, want %q", c.paths(), paths)
			}
		}
		for _, s := range hot {
			s.serveFootprints(func(l wire.DeletedLayer) wire.Footprint { return footprints[l.Layer] })
		}
		expect(hot, "/1", "/0")
		expect(cold, "/1")
	})
}

func TestADeletedVolumeGivesWayOnlyIfThatFreesSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrashCluster(t, trash.Config{})
		e := c.makeFile(c.conn, c.volume.Root, "f")
		c.do(c.conn, &wire.SetAttr{Inode: e.Attr.Inode, Valid: wire.SetSize, Size: 20 << 30}, e)
		c.do(c.conn, &wire.DeleteVolume{Name: "vol", Force: true}, nil)
		for _, test := range []struct {
			bytes   uint64
			volumes int
		}{{0, 1}, {20 << 30, 0}} {
			c.server.serveFootprints(func(wire.DeletedLayer) wire.Footprint { return wire.Footprint{Bytes: test.bytes} })
			c.server.setFree(5 << 30)
			if advance(time.Minute); len(c.status().DeletedVolumes) != test.volumes {
				t.Errorf("with %d bytes on the disk, the trash has %+v", test.bytes, c.status().DeletedVolumes)
			}
		}
	})
}
