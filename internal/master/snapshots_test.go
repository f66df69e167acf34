package master

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// snapshotCluster starts one master and one chunkserver, and creates a volume that already has /.snapshots.
func snapshotCluster(t *testing.T) (c *cluster, admin *masterconn.Conn, volume *wire.VolumeReply) {
	c = newCluster(t, 1, nil)
	c.startAll()
	c.fakeServer("s1", 1, 1)
	admin, volume = c.dial("admin"), new(wire.VolumeReply)
	c.do(admin, &wire.SetVolume{Name: "v"}, volume)
	c.do(admin, &wire.Make{Parent: volume.Root, Name: wire.SnapshotsDir, Type: ashlar.TypeDir, Mode: 0o755}, &wire.Entry{})
	return c, admin, volume
}

func (h *holder) makeWritten(dir ashlar.Inode, name string) *wire.Entry {
	f := h.ask(wire.LeaseExclusive, &wire.Make{Parent: dir, Name: name, Type: ashlar.TypeFile, Mode: 0o644, Open: true})
	h.c.do(h.Conn, &wire.Grow{Inode: f.Attr.Inode, Layer: f.Object.Layer}, f)
	h.c.do(h.Conn, &wire.Commit{Inode: f.Attr.Inode, Layer: f.Object.Layer, Gen: f.Object.Gen, Size: 10}, f)
	return f
}

// I-14: a snapshot has what a writer had buffered, and the writer's next lease is on another layer.
func TestASnapshotWaitsForWritersAndThenFreezesTheirFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, admin, v := snapshotCluster(t)
		writer, reader := c.holder("writer"), c.holder("reader")
		f := writer.makeWritten(v.Root, "f")
		ino := f.Attr.Inode
		var s wire.VolumeSnapshot
		taking := c.begin(admin, &wire.CreateSnapshot{Volume: v.ID}, &s)
		writer.awaitRecall(ino)
		c.do(writer.Conn, &wire.Commit{Inode: ino, Layer: f.Object.Layer, Gen: f.Object.Gen, Size: 77}, &wire.Entry{})
		pending(t, "the snapshot", taking)
		writer.give(ino, wire.LeaseShared, true)
		ended(t, "the snapshot", taking)

		past := reader.ask(wire.LeaseShared, &wire.Lookup{Parent: s.Root, Name: "f"})
		if past.Attr.Size != 77 || past.Object.Layer != f.Object.Layer {
			t.Fatalf("the snapshot has %d bytes in layer %d", past.Attr.Size, past.Object.Layer)
		}
		writer.ask(wire.LeaseShared, &wire.Open{Inode: ino, Write: true})

		var live wire.Entry
		acquiring := c.begin(writer.Conn, &wire.AcquireLease{Inode: ino, Mode: wire.LeaseExclusive}, &live)
		reader.awaitRecall(past.Attr.Inode) // it has cached the layer
		reader.give(past.Attr.Inode, wire.LeaseNone, false)
		ended(t, "the lease request", acquiring)
		past = reader.ask(wire.LeaseShared, &wire.GetAttr{Inode: past.Attr.Inode})
		if live.Lease != wire.LeaseExclusive || live.Object.Layer == f.Object.Layer || past.Object.Layer != live.Object.Layer+1 {
			t.Fatalf("lease %v on layer %d; the snapshot has layer %d", live.Lease, live.Object.Layer, past.Object.Layer)
		}
	})
}

// A client with a lease would read deleted data as zeros.
func TestADeletedSnapshotIsFreedAfterItsLeasesAreReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, admin, v := snapshotCluster(t)
		c.makeFile(admin, v.Root, "f")
		var s wire.VolumeSnapshot
		c.do(admin, &wire.CreateSnapshot{Volume: v.ID, Temporary: true}, &s)
		reader := c.holder("reader")
		reader.ask(wire.LeaseShared, &wire.GetAttr{Inode: s.Root})
		c.do(admin, &wire.DeleteSnapshot{Volume: v.ID, ID: s.ID}, &wire.Empty{})
		reader.awaitRecall(s.Root)
		var list wire.SnapshotList
		if c.do(admin, &wire.ListSnapshots{Volume: v.ID}, &list); list.Deleting != 1 || len(list.List) != 0 {
			t.Fatalf("%+v", list)
		}
		reader.give(s.Root, wire.LeaseNone, false)
		c.awaitNoSnapshots(v.ID)
		if err := admin.Do(c.ctx(), ashlar.Cred{}, &wire.GetAttr{Inode: s.Root}, &wire.Entry{}); !errors.Is(err, ashlar.Stale) {
			t.Fatal(err)
		}
	})
}

func (c *cluster) awaitNoSnapshots(volume ashlar.VolumeID) {
	c.t.Helper()
	eventually(c.t, "the snapshots are gone", func() bool {
		all, err := namespace.Snapshots(&readTx{store: c.leader().master.store}, volume)
		return err == nil && len(all) == 0
	})
}

func TestTemporaryAndUnfinishedSnapshotsAreDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, v := snapshotCluster(t)
		copier := c.dial("copier")
		c.do(copier, &wire.CreateSnapshot{Volume: v.ID, Temporary: true}, &wire.VolumeSnapshot{})
		c.change(func(tx meta.Tx, env *meta.Env) error {
			_, err := snapshot.Begin(tx, env.Timestamp(), &snapshot.NeedSnapshot{CreateSnapshot: wire.CreateSnapshot{Volume: v.ID}})
			return err
		})
		if err := copier.Close(c.ctx(), true); err != nil {
			t.Fatal(err)
		}
		c.awaitNoSnapshots(v.ID)
	})
}
