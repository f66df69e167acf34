package master

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestOnlyLayersWithARecordedDeletionAndNoFileAreDeletedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		server, conn := c.fakeServer("s1", 1, 1), c.dial("client")
		dir := c.makeVolume(conn)
		file, recovered := c.makeFile(conn, dir, "f"), c.makeFile(conn, dir, "recovered")
		live, groups := file.Object.Layer, file.Object.Layout.AllGroups()[:1]
		deleted, reused, unknown := live+100, live+101, live+102
		c.change(func(tx meta.Tx, _ *meta.Env) error {
			key.Store(tx, key.Deletion(deleted), &namespace.Deletion{Groups: groups})
			key.Store(tx, key.Deletion(reused), &namespace.Deletion{Groups: groups})
			return nil
		})
		idle := func() bool { return c.status().Deleting == 0 }
		eventually(t, "the first deletion", idle)
		server.snapshot(func() { server.deleted = nil })
		c.change(func(tx meta.Tx, _ *meta.Env) error {
			var i namespace.Inode
			_, err := key.Load(tx, key.Inode(recovered.Attr.Inode), &i)
			i.Object.Layer = reused
			key.Store(tx, key.Inode(recovered.Attr.Inode), &i)
			return err
		})

		sameSlot := deleted + 1<<40
		all, found := []ashlar.LayerID{live, deleted, reused, unknown, sameSlot}, new(wire.DeletedLayers)
		if err := server.leader.Call(c.ctx(), &wire.FindDeletedLayers{Layers: all}, found); err != nil || !slices.Equal(found.Layers, all[1:3]) {
			t.Fatalf("got %v, want %v: %v", found.Layers, all[1:3], err)
		}
		if err := server.leader.Call(c.ctx(), &wire.FreeLayers{Session: server.reg.Session, Group: groups[0], Layers: all}, nil); err != nil {
			t.Fatal(err)
		}
		advance(time.Minute)
		server.snapshot(func() {
			if len(server.deleted) != 1 || !slices.Equal(server.deleted[0].Layers, []ashlar.LayerID{deleted}) {
				t.Errorf("got %+v, want only the deletion of layer %d", server.deleted, deleted)
			}
		})
		if !idle() {
			t.Error("layers are still waiting")
		}
	})
}

func TestALayerIsObsoleteBeforeAllGroupsHaveDeletedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		server, conn := c.fakeServer("s1", 1, 1), c.dial("client")
		server.handle((&wire.DeleteLayers{}).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) {
			return nil, errors.New("the disk is busy")
		})
		file := c.makeFile(conn, c.makeVolume(conn), "f")
		live := file.Object.Layer
		queued, unknown := live+100, live+101
		c.change(func(tx meta.Tx, _ *meta.Env) error {
			key.Store(tx, key.Deletion(queued), &namespace.Deletion{Groups: file.Object.Layout.AllGroups()[:1]})
			return nil
		})

		q, found := wire.FindDeletedLayers{Layers: []ashlar.LayerID{live, queued, unknown}}, new(wire.DeletedLayers)
		if err := server.leader.Call(c.ctx(), &q, found); err != nil || len(found.Layers) != 0 {
			t.Fatalf("got the deleted layers %v, want none: %v", found.Layers, err)
		}
		err := server.leader.Call(c.ctx(), &wire.FindObsoleteLayers{FindDeletedLayers: q}, found)
		if err != nil || !slices.Equal(found.Layers, []ashlar.LayerID{queued}) {
			t.Errorf("got the obsolete layers %v, want only %d: %v", found.Layers, queued, err)
		}
	})
}
