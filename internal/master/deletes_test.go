package master

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/feature/reclaim"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestLayersOfAGroupThatIsAwayDoNotHoldUpTheDeletionOfOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		away, here := c.fakeServer("s1", 1, 1), c.fakeServer("s2", 1, 2)
		var gone, live ashlar.PGID
		eventually(t, "groups on both", func() bool {
			away.snapshot(func() { gone = anyGroup(away) })
			here.snapshot(func() { live = anyGroup(here) })
			return gone != 0 && live != 0
		})
		away.stop()
		l := c.leader().master.core.Load()
		eventually(t, "one is away", func() bool { _, addr, _ := leader.Primary(l, gone); return addr == "" })
		const first, last = 1000, 1000 + reclaim.PageSize + 10
		layer := func(n uint64) ashlar.LayerID { return ashlar.InPartition[ashlar.LayerID](key.VolumePartition, n) }
		err := l.Change(c.ctx(), func(tx meta.Tx, _ *meta.Env) (string, error) {
			for n := uint64(first); n <= last; n++ {
				d := &namespace.Deletion{Groups: []ashlar.PGID{gone}}
				if n == last {
					d.Groups[0] = live
				}
				key.Store(tx, key.Deletion(layer(n)), d)
			}
			return "", nil
		})
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "the layer of the group that is here is deleted", func() (ok bool) {
			here.snapshot(func() {
				ok = slices.ContainsFunc(here.deleted, func(d wire.DeleteLayers) bool { return slices.Contains(d.Layers, layer(last)) })
			})
			return ok
		})
	})
}

func anyGroup(f *fakeServer) ashlar.PGID {
	for id := range f.groups {
		return id
	}
	return 0
}

// A change that reads what it wrote, and then fails, is answered although no
// batch comes of it.
func TestAChangeThatTakesItsWritesBackIsAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		l := c.leader().master.core.Load()
		no := errors.New("no")
		err := l.Change(c.ctx(), func(tx meta.Tx, _ *meta.Env) (string, error) {
			k := key.Deletion(ashlar.InPartition[ashlar.LayerID](key.VolumePartition, 7))
			tx.Set(k, []byte("value"))
			if v, ok := tx.Get(k); !ok || string(v) != "value" {
				t.Errorf("read %q, %v", v, ok)
			}
			return "", no
		})
		if !errors.Is(err, no) {
			t.Fatalf("answer %v, want %v", err, no)
		}
	})
}

// I-10: a layer change whose beginning came to be logged when its proposer did not know
// is driven although nobody asks for it any more.
func TestACutThatNobodyWaitsForIsMade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		c.fakeServer("s1", 1, 1)
		conn := c.dial("client")
		e := c.makeFile(conn, c.makeVolume(conn), "f")
		c.do(conn, &wire.Commit{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen, Size: 10000}, e)
		need := &meta.NeedLayerChange{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen + 1, Size: 5000}
		err := c.leader().master.core.Load().Change(c.ctx(), func(tx meta.Tx, _ *meta.Env) (string, error) {
			return "", namespace.BeginLayerChange(tx, need)
		})
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "the cut", func() bool {
			c.do(conn, &wire.GetAttr{Inode: e.Attr.Inode}, e)
			return e.Attr.Size == 5000 && e.Object.Gen == need.Gen
		})
	})
}

// I-3: the operation that a layer change was made for is done in the batch that ends
// the layer change, not after it.
func TestATruncateIsDoneWithItsCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		c.fakeServer("s1", 1, 1)
		conn := c.dial("client")
		e := c.makeFile(conn, c.makeVolume(conn), "f")
		c.do(conn, &wire.Commit{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen, Size: 10000}, e)
		l := c.leader().master.core.Load()
		id := conn.Session()
		o := &wire.Operation{
			Session: id, Generation: 1, Seq: 500, Lowest: 400, Cred: root,
			Body: &wire.SetAttr{Inode: e.Attr.Inode, Valid: wire.SetSize, Size: 5000},
		}
		tx := &readTx{store: l.m.store}
		need := &meta.NeedLayerChange{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen + 1, Size: 5000}
		l.runLayerChange(need, o)
		if _, kept := tx.Get(key.Result(id, o.Seq)); !kept {
			t.Fatal("the cut is done and its operation is not")
		}
		c.do(conn, &wire.GetAttr{Inode: e.Attr.Inode}, e)
		if e.Attr.Size != 5000 || e.Object.Gen != need.Gen {
			t.Fatalf("size %d, generation %d", e.Attr.Size, e.Object.Gen)
		}
	})
}

// Between the look at a file that is to be cut and the beginning of the layer change somebody opens it
// for writing. What he writes could not be stored any more, nor could he give his lease back,
// which the end of the layer change would wait for.
func TestACutDoesNotBeginWhileOthersMayWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		c.fakeServer("s1", 1, 1)
		h, conn := c.holder("holder"), c.dial("client")
		e := c.makeFile(conn, c.makeVolume(conn), "f")
		c.do(conn, &wire.Commit{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen, Size: 10000}, e)
		need := &meta.NeedLayerChange{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen + 1, Size: 5000}
		h.ask(wire.LeaseExclusive, &wire.AcquireLease{Inode: e.Attr.Inode, Mode: wire.LeaseExclusive})
		l, cut := c.leader().master.core.Load(), &wire.SetAttr{Inode: e.Attr.Inode, Valid: wire.SetSize, Size: 5000}
		done := make(chan struct{})
		go func() {
			defer close(done)
			l.runLayerChange(need, &wire.Operation{Session: conn.Session(), Generation: 1, Seq: 500, Lowest: 400, Cred: root, Body: cut})
		}()
		eventually(t, "it is given up, or waits for the lease", func() bool {
			select {
			case <-done:
				return true
			default:
				return len(h.asked()) > 0
			}
		})
		if _, begun := (&readTx{store: l.m.store}).Get(key.LayerChange(e.Object.Layer)); begun {
			t.Error("it was begun")
		}
		cutting := c.begin(conn, cut, e)
		h.give(e.Attr.Inode, wire.LeaseNone, true)
		ended(t, "the truncate", cutting)
	})
}

// I-3: the leader is lost in the middle of a truncate. The next one ends the
// cut, and with it the truncate: were its client's retry the first to do so,
// others could have made the file longer, and it would be cut a second time.
func TestANewLeaderEndsTheTruncateWithItsCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		c.fakeServer("s1", 1, 1)
		conn := c.dial("client")
		e := c.makeFile(conn, c.makeVolume(conn), "f")
		c.do(conn, &wire.Commit{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen, Size: 10000}, e)
		l := c.leader().master.core.Load()
		o := &wire.Operation{
			Session: conn.Session(), Generation: 1, Seq: 500, Lowest: 400, Cred: root,
			Body: &wire.SetAttr{Inode: e.Attr.Inode, Valid: wire.SetSize, Size: 5000},
		}
		need := &meta.NeedLayerChange{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen + 1, Size: 5000, Op: o}
		err := l.Change(c.ctx(), func(tx meta.Tx, _ *meta.Env) (string, error) { // by the leader before
			return "", namespace.BeginLayerChange(tx, need)
		})
		if err != nil {
			t.Fatal(err)
		}
		tx := &readTx{store: l.m.store}
		eventually(t, "the cut is over", func() bool { _, pending := tx.Get(key.LayerChange(e.Object.Layer)); return !pending })
		if _, kept := tx.Get(key.Result(o.Session, o.Seq)); !kept {
			t.Fatal("the cut is done and its operation is not: a retry would cut again")
		}
	})
}

// I-3: a truncate whose session is lost while its layer change is made is not refused
// as if nothing had been done: it would be done again under another session.
func TestATruncateWhoseSessionIsLostHasAnUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		server := c.fakeServer("s1", 1, 1)
		conn := c.dial("client")
		e := c.makeFile(conn, c.makeVolume(conn), "f")
		c.do(conn, &wire.Commit{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen, Size: 10000}, e)
		l := c.leader().master.core.Load()
		held, release := context.WithCancel(t.Context())
		defer release()
		server.handle((&wire.Cut{}).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) {
			<-held.Done()
			return &wire.Empty{}, nil
		})
		answer := c.begin(conn, &wire.SetAttr{Inode: e.Attr.Inode, Valid: wire.SetSize, Size: 5000}, &wire.Entry{})
		tx := &readTx{store: l.m.store}
		eventually(t, "a cut", func() bool { _, ok := tx.Get(key.LayerChange(e.Object.Layer)); return ok })
		err := l.Change(c.ctx(), func(tx meta.Tx, _ *meta.Env) (string, error) { return "", session.Close(tx, conn.Session()) })
		if err != nil {
			t.Error(err)
		}
		release()
		if err := <-answer; ashlar.KindOf(err) != ashlar.OutcomeUnknown {
			t.Fatal(err)
		}
	})
}

// A proposal loses its place, as when leadership was to be handed on and stayed: what was
// proposed before it is in the log and is applied, though its evaluator has forgotten it.
func TestLayersAreDeletedThoughTheirBatchWasForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The apply goroutine reads the revision of the records before it answers the proposers.
		var stall atomic.Bool
		resume := make(chan struct{})
		c := newCluster(t, 1, beforeRead(func(k []byte) error {
			if stall.Load() && slices.Equal(k, key.Documents()) {
				<-resume
			}
			return nil
		}))
		c.startAll()
		s := c.fakeServer("s1", 1, 1)
		var group ashlar.PGID
		eventually(t, "groups", func() bool {
			s.snapshot(func() { group = anyGroup(s) })
			return group != 0
		})
		l := c.leader().master.core.Load()
		layer := ashlar.InPartition[ashlar.LayerID](key.VolumePartition, 1000)
		stall.Store(true)
		err := l.Change(c.ctx(), func(tx meta.Tx, _ *meta.Env) (string, error) {
			key.Store(tx, key.Deletion(layer), &namespace.Deletion{Groups: []ashlar.PGID{group}})
			tx.Delete(key.Documents())
			l.void()
			return "", nil
		})
		queued := func() bool {
			_, ok := (&readTx{store: l.m.store}).Get(key.Deletion(layer))
			return ok
		}
		close(resume)
		eventually(t, "it is applied", queued) // before any time passes, so the layer is not deleted yet
		if !errors.Is(err, errDropped) {
			t.Fatalf("the batch was not forgotten: %v", err)
		}
		eventually(t, "the layer is deleted", func() bool { return !queued() })
	})
}
