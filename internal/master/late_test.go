package master

import (
	"context"
	"errors"
	"reflect"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-3: a request that its session does not wait for any more is refused for
// good, though nothing of its sequence was ever evaluated: it was overtaken, and
// must not take effect after what was asked for later.
func TestARequestThatItsSessionGaveUpDoesNotComeLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		c.fakeServer("s1", 1, 1)
		conn := c.dial("client")
		dir := c.makeVolume(conn)
		open := &wire.SessionOpen{Name: "late", Incarnation: 5, Nonce: 6}
		var opened wire.SessionOpenReply
		call := func(m, reply wire.Message) error { return conn.Leader().Call(c.ctx(), m, reply) }
		if err := call(open, &opened); err != nil {
			t.Fatal(err)
		}
		var current uint64
		make := func(seq, lowest uint64, name string) error {
			return call(&wire.Operation{Session: opened.Session, Generation: current, Seq: seq, Lowest: lowest, Cred: root,
				Body: &wire.Make{Parent: dir, Name: name, Type: ashlar.TypeDir}}, &wire.Entry{})
		}
		hello := func(generation, lowest uint64) {
			t.Helper()
			current = generation
			m := &wire.SessionHello{Session: opened.Session, Incarnation: open.Incarnation, Generation: generation, Lowest: lowest}
			if err := call(m, &wire.SessionRenewReply{}); err != nil {
				t.Fatal(err)
			}
		}
		hello(1, 1)
		if err := make(9, 9, "first"); err != nil {
			t.Fatal(err)
		}
		if err := make(8, 1, "overtaken"); !errors.Is(err, ashlar.OutcomeUnknown) {
			t.Errorf("a request below a later one's lowest: %v", err)
		}
		if err := make(9, 1, "first"); err != nil { // a retry has its result
			t.Errorf("a retry of what is waited for: %v", err)
		}
		hello(2, 12)
		if err := make(11, 1, "before"); !errors.Is(err, ashlar.OutcomeUnknown) {
			t.Errorf("a request below a hello's lowest: %v", err)
		}
		if err := make(12, 12, "second"); err != nil {
			t.Error(err)
		}
		var list wire.ReaddirReply
		c.do(conn, &wire.Readdir{Inode: dir, Limit: 10}, &list)
		for _, e := range list.Entries {
			if e.Name != "first" && e.Name != "second" {
				t.Errorf("%s was made", e.Name)
			}
		}
	})
}

// I-7: an older change that waits for a recall keeps Lowest below the abandoned change.
func TestAnAbandonedChangeIsRefusedWhileAnOlderOneWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, h, other, dir, file := leased(t)
		conn, l := c.dial("client"), c.leader().master.core.Load()
		second := h.ask(wire.LeaseExclusive, &wire.Make{Parent: dir, Name: "g", Type: ashlar.TypeFile, Open: true}).Attr.Inode
		chmod := func(ino ashlar.Inode, mode uint16) *wire.SetAttr {
			return &wire.SetAttr{Inode: ino, Valid: wire.SetMode, Mode: mode}
		}
		older := c.begin(conn, chmod(file.Attr.Inode, 0o600), &wire.Entry{})
		eventually(t, "the first change waits", func() bool { return len(h.asked()) == 1 })
		ctx, cancel := context.WithCancel(c.ctx())
		abandoned := make(chan error)
		go func() { abandoned <- conn.Do(ctx, root, chmod(second, 0o666), &wire.Entry{}) }()
		eventually(t, "the second change waits", func() bool { return len(h.asked()) == 2 })
		cancel()
		<-abandoned
		var e wire.Entry
		later := c.begin(conn, chmod(second, 0o400), &e)
		synctest.Wait()
		h.give(second, wire.LeaseNone, true)
		ended(t, "the third change", later)

		// The second change was admitted, and reaches the evaluator only now.
		_, err := l.evaluated(c.ctx(), &wire.Operation{Session: conn.Session(), Generation: 1, Seq: 2, Lowest: 1, Cred: root, Body: chmod(second, 0o666)})
		if c.do(other, &wire.GetAttr{Inode: second}, &e); err == nil || e.Attr.Mode != 0o400 {
			t.Errorf("the abandoned change returned %v, and the mode is %o", err, e.Attr.Mode)
		}
		h.give(file.Attr.Inode, wire.LeaseNone, true)
		ended(t, "the first change", older)
		l.sessMu.Lock()
		defer l.sessMu.Unlock()
		if n := l.sessions[conn.Session()].generation; n != 2 {
			t.Errorf("the client sent %d hellos, want 2", n)
		}
	})
}

// I-7
func TestTheCutOfAnAbandonedOperationDoesNotRemoveLaterWrites(t *testing.T) {
	for _, name := range []string{"truncation", "replacing clone"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, nil)
				c.startAll()
				c.fakeServer("s1", 1, 1)
				conn, l := c.dial("client"), c.leader().master.core.Load()
				dir := c.makeVolume(conn)
				source, e := c.makeFile(conn, dir, "source"), c.makeFile(conn, dir, "f")
				commit := func(e *wire.Entry, size uint64) *wire.Commit {
					return &wire.Commit{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen, Size: size}
				}
				c.do(conn, commit(source, 10), source)
				c.do(conn, commit(e, 100), e)
				o := &wire.Operation{Session: conn.Session(), Generation: 1, Seq: 20, Lowest: 20, Cred: root}
				later := &wire.Operation{Session: conn.Session(), Generation: 1, Seq: 21, Lowest: 21, Cred: root, Body: commit(e, 200)}
				o.Body = &wire.SetAttr{Inode: e.Attr.Inode, Valid: wire.SetSize, Size: 10}
				if name == "replacing clone" {
					o.Body = &wire.Clone{Source: source.Attr.Inode, Parent: dir, Name: "f", Replace: true}
				}
				_, err := l.do(c.ctx(), l.request(o))
				need := meta.AsNeedLayerChange(err)
				if need == nil {
					t.Fatalf("the operation needs no cut: %v", err)
				}
				if _, err := l.evaluated(c.ctx(), later); err != nil {
					t.Fatal(err)
				}
				if need.Freeze { // the source's freeze does not delay writes to the target
					need.Op, need.Pending = o, true
					c.change(func(tx meta.Tx, _ *meta.Env) error { return namespace.BeginLayerChange(tx, need) })
				}
				if err := l.changeLayer(c.ctx(), need, o); err != nil {
					t.Fatal(err)
				}
				if c.do(conn, &wire.GetAttr{Inode: e.Attr.Inode}, e); e.Attr.Size != 200 {
					t.Errorf("the file has %d bytes, want 200", e.Attr.Size)
				}
			})
		})
	}
}

// I-7
func TestAnAbandonedGroupSnapshotDoesNotBegin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		c.fakeServer("s1", 1, 1)
		conn, l := c.dial("client"), c.leader().master.core.Load()
		var v wire.VolumeReply
		c.do(conn, &wire.SetVolume{Name: ashlar.ImageVolume(namespace.DefaultPool), Mode: 0o755}, &v)
		e := c.makeFile(conn, v.Root, "image")
		c.do(conn, &wire.Commit{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen, Size: 100}, e)
		o := &wire.Operation{Session: conn.Session(), Generation: 1, Seq: 20, Lowest: 20, Cred: root}
		o.Body = &wire.CloneTogether{List: []wire.Clone{{Source: e.Attr.Inode, Parent: v.Root, Name: "clone"}}}
		_, err := l.do(c.ctx(), l.request(o))
		need, ok := errors.AsType[*namespace.NeedFreezes](err)
		if !ok {
			t.Fatalf("the operation needs no freezes: %v", err)
		}
		lookup := &wire.Operation{Session: conn.Session(), Generation: 1, Lowest: 21, Cred: root, Body: &wire.Lookup{Parent: v.Root, Name: "clone"}}
		if _, err := l.evaluated(c.ctx(), lookup); !errors.Is(err, ashlar.NotExist) {
			t.Fatal(err)
		}
		if err := l.freezeTogether(c.ctx(), need.List, o); err != nil {
			t.Fatal(err)
		}
		if _, err := l.evaluated(c.ctx(), lookup); !errors.Is(err, ashlar.NotExist) {
			t.Errorf("the lookup of the abandoned clone returned %v", err)
		}
	})
}

// stallEvaluator queues a request that blocks the evaluator until resume is called.
func stallEvaluator(t *testing.T, l *leaderCore) (resume func()) {
	resumed := make(chan struct{})
	l.queue <- newRequest(func(*layered, *meta.Env) (wire.Message, string, error) {
		<-resumed
		return nil, "", nil
	})
	synctest.Wait()
	resume = sync.OnceFunc(func() { close(resumed) })
	t.Cleanup(resume)
	return resume
}

// abandonChange cancels a change that the leader has queued, or has evaluated but not committed.
// The leader continues when resume is called.
func (c *cluster) abandonChange(t *testing.T, conn *masterconn.Conn, change wire.Message, evaluated bool) (resume func()) {
	l := c.leader().master.core.Load()
	resume = stallEvaluator(t, l)
	ctx, cancel := context.WithCancel(c.ctx())
	done := make(chan error, 1)
	go func() { done <- conn.Do(ctx, root, change, nil) }()
	synctest.Wait()
	if evaluated {
		evaluate := resume
		resume = stallEvaluator(t, l) // in the same batch
		evaluate()
		synctest.Wait()
	}
	cancel()
	if err := <-done; !errors.Is(err, ashlar.Canceled) {
		t.Fatalf("the canceled change returned %v", err)
	}
	synctest.Wait()
	return resume
}

// I-7: a caller that still finds its file, object or image may write to it, also through another session.
func TestTheNextReadShowsTheFinalOutcomeOfAnAbandonedChange(t *testing.T) {
	for _, name := range []string{"unlink", "unlink with leases", "replacing rename", "S3 delete", "S3 overwrite", "image record"} {
		for stage, evaluated := range map[string]bool{"queued": false, "evaluated": true} {
			t.Run(name+"/"+stage, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					g := newS3Gateway(t, 1, nil)
					c, conn := g.c, g.Conn
					g.put("object", wire.ObjectLock{})
					c.makeFile(conn, g.root, "f")
					c.makeFile(conn, g.root, "new")
					var change wire.Message = &wire.Remove{Parent: g.root, Name: "f"}
					var read wire.Message = &wire.Lookup{Parent: g.root, Name: "f"}
					var first, final wire.Message = &wire.Entry{}, &wire.Entry{}
					switch name {
					case "unlink with leases":
						conn = c.holder("mount").Conn
					case "replacing rename":
						change = &wire.Rename{OldParent: g.root, OldName: "new", NewParent: g.root, NewName: "f"}
					case "S3 delete":
						change = &wire.DeleteObject{BucketRef: testBucket, Key: "object"}
						read, first, final = &wire.GetObject{BucketRef: testBucket, Key: "object"}, &wire.BucketObject{}, &wire.BucketObject{}
					case "S3 overwrite":
						change = &wire.PutObject{BucketRef: testBucket, Key: "object", Inode: g.stage(), Size: 9}
						read, first, final = &wire.GetObject{BucketRef: testBucket, Key: "object"}, &wire.BucketObject{}, &wire.BucketObject{}
					case "image record": // commits a resize, removal or rollback
						record := ashlar.ImageDocument(namespace.DefaultPool, "disk")
						change = put(record, 0)
						read, first, final = &wire.ListDocuments{Prefix: record}, &wire.DocumentsPage{}, &wire.DocumentsPage{}
					}
					resume := c.abandonChange(t, conn, change, evaluated)
					reading := c.begin(conn, read, first)
					synctest.Wait()
					resume()
					firstErr := <-reading
					c.do(conn, &wire.SetVolume{Name: "later"}, nil) // is committed after the abandoned change
					finalErr := <-c.begin(conn, read, final)
					if finalErr != nil && !errors.Is(finalErr, ashlar.NotExist) {
						t.Fatal(finalErr)
					}
					if (firstErr == nil) != (finalErr == nil) || !reflect.DeepEqual(first, final) {
						t.Errorf("the first read returned %+v, %v\nthe final read returned %+v, %v", first, firstErr, final, finalErr)
					}
				})
			})
		}
	}
}

// I-7: the first client sends no further operation.
func TestAnAbandonedUnlinkDoesNotRemoveAnotherClientsWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, writer, idle, dir, file := leased(t)
		l, unlink := c.leader().master.core.Load(), &wire.Remove{Parent: dir, Name: "f"}
		ctx, cancel := context.WithTimeout(c.ctx(), time.Second)
		defer cancel()
		if err := idle.Do(ctx, root, unlink, nil); !errors.Is(err, ashlar.Timeout) {
			t.Fatalf("the unlink did not wait for the lease: %v", err)
		}
		synctest.Wait()
		c.do(writer.Conn, &wire.Commit{Inode: file.Attr.Inode, Layer: file.Object.Layer, Gen: file.Object.Gen, Size: 77}, nil)
		writer.give(file.Attr.Inode, wire.LeaseNone, false)
		writer.give(dir, wire.LeaseNone, false)
		_, late := l.evaluated(c.ctx(), &wire.Operation{Session: idle.Session(), Generation: 1, Seq: 2, Lowest: 2, Cred: root, Body: unlink})
		if err := writer.Do(c.ctx(), root, &wire.Lookup{Parent: dir, Name: "f"}, nil); err != nil {
			t.Errorf("the late unlink returned %v, and the lookup %v", late, err)
		}
	})
}

func TestASlowAbandonedChangeDelaysOnlyTheReadsOfItsSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newS3Gateway(t, 1, nil)
		c, other, read := g.c, g.c.dial("other"), &wire.GetAttr{Inode: g.root}
		resume := c.abandonChange(t, g.Conn, put("record", 0), true)
		ctx, cancel := context.WithTimeout(c.ctx(), 2*g.lead().m.cfg.Dead)
		defer cancel()
		if err := g.Do(ctx, root, read, nil); !errors.Is(err, ashlar.Timeout) || !g.LeaseValid() {
			t.Errorf("the read returned %v, and the session lease has %v left", err, g.LeaseLeft())
		}
		c.do(other, read, nil)
		resume()
		c.do(g.Conn, read, nil)

		defer stallEvaluator(t, g.lead())()
		c.do(g.Conn, read, nil) // only the first read waits
	})
}

// I-7: the client sends no hello after it gives up, like a partitioned or killed client.
func TestAWaitingUnlinkEndsWithItsDeadlineOrConnection(t *testing.T) {
	for _, waitsFor := range []string{"recall", "evaluator"} {
		for _, end := range []string{"deadline", "connection"} {
			t.Run(waitsFor+"/"+end, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c, writer, idle, dir, file := leased(t)
					raw := c.clientRPC("raw")
					resume := func() {
						c.do(writer.Conn, &wire.Commit{Inode: file.Attr.Inode, Layer: file.Object.Layer, Gen: file.Object.Gen, Size: 77}, nil)
						c.do(writer.Conn, &wire.ReturnLeases{Leases: []wire.HeldLease{{Inode: file.Attr.Inode}, {Inode: dir}}}, nil)
					}
					if waitsFor == "evaluator" {
						resume()
						resume = stallEvaluator(t, c.leader().master.core.Load())
					}
					synctest.Wait() // only an idle leader takes the fast path
					ctx, cancel := context.WithTimeout(c.ctx(), time.Second)
					defer cancel()
					atLeader, stop := context.WithTimeout(c.ctx(), time.Second+time.Millisecond) // the transport rounds up
					defer stop()
					unlink := &wire.Operation{Session: idle.Session(), Generation: 1, Seq: 2, Lowest: 2, Cred: root, Body: &wire.Remove{Parent: dir, Name: "f"}}
					done := make(chan error, 1)
					go func() { done <- raw.Call(ctx, idle.Leader().Addr(), unlink, nil) }()
					if synctest.Wait(); len(done) > 0 {
						t.Fatalf("the unlink did not wait: %v", <-done)
					}
					if end == "connection" {
						raw.Close()
					} else {
						<-atLeader.Done()
					}
					<-done
					synctest.Wait()
					resume()
					synctest.Wait()
					if err := writer.Do(c.ctx(), root, &wire.Lookup{Parent: dir, Name: "f"}, nil); err != nil {
						t.Errorf("the lookup after the abandoned unlink returned %v", err)
					}
				})
			})
		}
	}
}

// I-7: a new term does not know which generations the previous term has refused.
func TestADelayedHelloDoesNotAdmitAnAbandonedChangeInALaterTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		c.fakeServer("s1", 1, 1)
		conn := c.dial("other")
		dir := c.makeVolume(conn)
		c.makeFile(conn, dir, "f")
		var opened wire.SessionOpenReply
		if err := conn.Leader().Call(c.ctx(), &wire.SessionOpen{Name: "late", Incarnation: 5, Nonce: 6}, &opened); err != nil {
			t.Fatal(err)
		}
		hello := func(generation, lowest uint64) {
			t.Helper()
			m := &wire.SessionHello{Session: opened.Session, Incarnation: 5, Generation: generation, Lowest: lowest}
			if err := conn.Leader().Call(c.ctx(), m, nil); err != nil {
				t.Fatal(err)
			}
		}
		hello(2, 1) // the first hello is delayed, and so is the unlink
		unlink := &wire.Operation{Session: opened.Session, Generation: 2, Seq: 1, Lowest: 1, Cred: root, Body: &wire.Remove{Parent: dir, Name: "f"}}
		hello(3, 2) // the client has abandoned the unlink
		c.kill("m1")
		c.start(c.peers[0])
		hello(1, 1)
		if err := conn.Leader().Call(c.ctx(), unlink, nil); !errors.Is(err, ashlar.NoSession) {
			t.Errorf("the abandoned unlink returned %v, want NoSession", err)
		}
		c.do(conn, &wire.Lookup{Parent: dir, Name: "f"}, nil)
	})
}
