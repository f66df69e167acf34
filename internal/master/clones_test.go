package master

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-10: a clone is answered when every group has frozen the layer. What somebody
// has buffered of its source comes before.
func TestACloneWaitsForWhoWritesItsSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		server := c.fakeServer("s1", 1, 1)
		h, other := c.holder("holder"), c.dial("other")
		dir := c.makeVolume(other)
		file := h.ask(wire.LeaseExclusive, &wire.Make{Parent: dir, Name: "f", Type: ashlar.TypeFile, Mode: 0o644, Open: true})
		c.do(h.Conn, &wire.Grow{Inode: file.Attr.Inode, Layer: file.Object.Layer}, file)
		var clone wire.Entry
		cloning := c.begin(other, &wire.Clone{Source: file.Attr.Inode, Parent: dir, Name: "g"}, &clone)
		eventually(t, "the lease is recalled", func() bool { _, ok := h.asked()[file.Attr.Inode]; return ok })
		c.do(h.Conn, &wire.Commit{Inode: file.Attr.Inode, Layer: file.Object.Layer, Gen: file.Object.Gen, Size: 77}, &wire.Entry{})
		pending(t, "the clone", cloning)
		h.give(file.Attr.Inode, wire.LeaseNone, true)
		h.give(dir, wire.LeaseNone, false)
		ended(t, "the clone", cloning)
		c.do(other, &wire.GetAttr{Inode: file.Attr.Inode}, file)
		if clone.Attr.Size != 77 || file.Object.Layer+1 != clone.Object.Layer {
			t.Fatalf("size %d, layer %d beside %d", clone.Attr.Size, clone.Object.Layer, file.Object.Layer)
		}
		server.snapshot(func() {
			heads := []ashlar.LayerID{file.Object.Layer, clone.Object.Layer}
			if !slices.ContainsFunc(server.cuts, func(m wire.Cut) bool { return slices.Equal(m.Heads, heads) }) {
				t.Errorf("no group was told of layers %v: %v", heads, server.cuts)
			}
		})
	})
}

// I-3: the leader is lost while a layer is being frozen. The next one ends that,
// and with it the clone, once whoever has a lease on the directory has given it back.
// When the clone is removed the layers are merged.
func TestANewLeaderEndsTheCloneWithItsFreeze(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		server := c.fakeServer("s1", 1, 1)
		conn := c.dial("client")
		dir := c.makeVolume(conn)
		e := c.makeFile(conn, dir, "f")
		c.do(conn, &wire.Commit{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen, Size: 10000}, e)
		h := c.holder("holder")
		h.ask(wire.LeaseShared, &wire.GetAttr{Inode: dir})
		l := c.leader().master.core.Load()
		o := &wire.Operation{
			Session: conn.Session(), Seq: 500, Lowest: 400, Cred: root, Body: &wire.Clone{Source: e.Attr.Inode, Parent: dir, Name: "g"},
		}
		need := &meta.NeedLayerChange{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen + 1, Freeze: true, Op: o}
		err := l.Change(c.ctx(), func(tx meta.Tx, _ *meta.Env) (string, error) { // by the leader before
			return "", namespace.BeginLayerChange(tx, need)
		})
		if err != nil {
			t.Fatal(err)
		}
		tx := &readTx{store: l.m.store}
		h.give(dir, wire.LeaseNone, false)
		eventually(t, "the freeze is over", func() bool { _, pending := tx.Get(key.LayerChange(e.Object.Layer)); return !pending })
		if _, kept := tx.Get(key.Result(o.Session, o.Seq)); !kept {
			t.Fatal("the layer is frozen and its operation is not done")
		}
		frozen := e.Object.Layer
		conn = c.dial("another")
		c.do(conn, &wire.Remove{Parent: dir, Name: "g"}, &wire.Entry{})
		c.do(conn, &wire.GetAttr{Inode: e.Attr.Inode}, e)
		eventually(t, "the frozen layer is merged and deleted", func() (ok bool) {
			server.snapshot(func() {
				ok = slices.ContainsFunc(server.merged, func(m wire.Merge) bool { return m.Layer == frozen && m.Into == e.Object.Layer }) &&
					slices.ContainsFunc(server.deleted, func(m wire.DeleteLayers) bool { return slices.Contains(m.Layers, frozen) })
			})
			return ok
		})
		eventually(t, "no stack is left", func() bool { _, there := tx.Get(key.Layer(e.Object.Layer)); return !there })
	})
}

// A file that somebody has only looked at is not open: it can be replaced. One that
// is open can not.
func TestAFileThatIsOnlyCachedCanBeReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		c.fakeServer("s1", 1, 1)
		h, other := c.holder("holder"), c.dial("other")
		dir := c.makeVolume(other)
		src := c.makeFile(other, dir, "src")
		c.do(other, &wire.Commit{Inode: src.Attr.Inode, Layer: src.Object.Layer, Gen: src.Object.Gen, Size: 100}, src)
		old := c.makeFile(other, dir, "old").Attr.Inode
		for _, open := range []bool{false, true} {
			h.ask(wire.LeaseShared, &wire.GetAttr{Inode: old})
			var e wire.Entry
			cloning := c.begin(other, &wire.Clone{Source: src.Attr.Inode, Parent: dir, Name: "old", Replace: true}, &e)
			h.give(old, wire.LeaseNone, open)
			if err := <-cloning; ashlar.KindOf(err) == ashlar.Busy != open || !open && (err != nil || e.Attr.Inode != old || e.Attr.Size != 100) {
				t.Fatalf("open %v: %v, %+v", open, err, e.Attr)
			}
		}
	})
}

func TestABaseLayerIsPrunedAgainAndFinallyMergedAsItsFileIsRewritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		server, conn := c.fakeServer("s1", 1, 1), c.dial("client")
		dir := c.makeVolume(conn)
		e := c.makeFile(conn, dir, "f")
		base := e.Object.Layer
		var written, prunes atomic.Uint64
		measured := make(chan struct{})
		server.handle((&wire.MeasureLayer{}).Kind(), func(_ context.Context, r *rpc.Request) (wire.Message, error) {
			if r.Msg.(*wire.MeasureLayer).Layer == base {
				return &wire.LayerSize{Cost: 1 << 30}, nil
			}
			size := &wire.LayerSize{Cost: written.Load(), Coverage: written.Load()}
			select {
			case measured <- struct{}{}:
			default:
			}
			return size, nil
		})
		server.handle((&wire.MergeDown{}).Kind(), func(_ context.Context, r *rpc.Request) (wire.Message, error) {
			if prunes.Add(1); !r.Msg.(*wire.MergeDown).Prune {
				t.Error("a writable layer is merged down")
			}
			return &wire.MergeReply{Done: true}, nil
		})
		has := func(k []byte) bool { ok, _ := leader.Exists(c.leader().master, k); return ok }
		c.do(conn, &wire.Commit{Inode: e.Attr.Inode, Layer: base, Gen: e.Object.Gen, Size: 10000}, e)
		c.do(conn, &wire.Clone{Source: e.Attr.Inode, Parent: dir, Name: "g"}, &wire.Entry{})
		c.do(conn, &wire.Remove{Parent: dir, Name: "g"}, &wire.Entry{})
		eventually(t, "the first pruning", func() bool { return has(key.Base(base)) })
		first := prunes.Load()
		written.Store(1 << 20)
		<-measured
		eventually(t, "the second pruning", func() bool { return prunes.Load() == 2*first && has(key.Base(base)) })
		written.Store(1 << 29)
		<-measured
		eventually(t, "the upward merge", func() bool { return !has(key.Layer(base)) && !has(key.Base(base)) })
	})
}
