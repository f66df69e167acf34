package master

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/feature/trash"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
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

// deleteFiles creates and deletes the files 0 to n-1.
func (c *trashCluster) deleteFiles(n int, size uint64) {
	for i := range n {
		var e wire.Entry
		c.do(c.conn, &wire.Make{Parent: c.volume.Root, Name: fmt.Sprint(i), Type: ashlar.TypeFile}, &e)
		c.do(c.conn, &wire.SetAttr{Inode: e.Attr.Inode, Valid: wire.SetSize, Size: size}, &e)
		c.do(c.conn, &wire.Remove{Parent: c.volume.Root, Name: fmt.Sprint(i)}, &e)
	}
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
		eventually(t, "the oldest file is purged", func() bool { return !slices.Contains(c.paths(), "/0") })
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
