package master

import (
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// delayedClient is a session whose messages can be held back in the network.
type delayedClient struct {
	*masterconn.Conn
	c     *cluster
	other *masterconn.Conn
	root  ashlar.Inode
	disk  *fakeServer

	mu      sync.Mutex
	holding bool
	held    []func()
}

type delayingConn struct {
	net.Conn
	d *delayedClient
}

func (c delayingConn) Write(p []byte) (int, error) {
	c.d.mu.Lock()
	if !c.d.holding {
		c.d.mu.Unlock()
		return c.Conn.Write(p)
	}
	defer c.d.mu.Unlock()
	data := string(p)
	c.d.held = append(c.d.held, func() { _, _ = c.Conn.Write([]byte(data)) })
	return len(p), nil
}

func testDelayed(t *testing.T, name string, test func(*testing.T, *delayedClient)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1, nil)
			c.startAll()
			d := &delayedClient{c: c, disk: c.fakeServer("s1", 1, 1), other: c.dial("other")}
			cl := rpc.NewClient(rpc.Identity{Cluster: testCluster, Role: wire.RoleClient, Name: "delayed", Incarnation: 7, Secret: testSecret},
				rpc.ClientOptions{Dial: func(ctx context.Context, addr string) (net.Conn, error) {
					conn, err := c.net.Dial(ctx, addr)
					return delayingConn{conn, d}, err
				}})
			t.Cleanup(cl.Close)
			d.Conn, d.root = c.dialConfig(masterconn.Config{RPC: cl, Name: "delayed"}), c.makeVolume(d.other)
			test(t, d)
		})
	})
}

func (d *delayedClient) hold(on bool) {
	synctest.Wait()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.holding = on
}

// inTransit returns a function that delivers the messages that were sent so far.
func (d *delayedClient) inTransit() (deliver func()) {
	synctest.Wait()
	d.mu.Lock()
	defer d.mu.Unlock()
	held := d.held
	d.held = nil
	return func() {
		for _, write := range held {
			write()
		}
		synctest.Wait()
	}
}

// abandon cancels a request while it is in transit. The leader never hears of the cancellation.
func (d *delayedClient) abandon(m wire.Message) (deliver func()) {
	d.hold(true)
	ctx, cancel := context.WithCancel(d.c.ctx())
	done := make(chan error)
	go func() { done <- d.Do(ctx, root, m, nil) }()
	deliver = d.inTransit()
	cancel()
	<-done
	return deliver
}

// makeBucket also lets the client learn a position.
func (d *delayedClient) makeBucket(settings wire.BucketSettings) {
	d.c.do(d.other, &wire.CreateBucket{BucketRef: testBucket, Volume: "vol", Settings: settings}, &wire.BucketList{})
	d.refresh()
}

func (d *delayedClient) refresh() {
	d.c.do(d.other, putTagged("refresh", ""), nil)
	d.c.do(d.Conn, deleteKey("refresh"), nil)
}

func (d *delayedClient) get(name string) *wire.BucketObject {
	d.c.t.Helper()
	o := new(wire.BucketObject)
	d.c.do(d.other, &wire.GetObject{BucketRef: testBucket, Key: name}, o)
	return o
}

func (d *delayedClient) wantLater(name string) {
	d.c.t.Helper()
	if o := d.get(name); o.Info.ETag != "later" {
		d.c.t.Errorf("the later object was replaced by %+v", o)
	}
}

func putTagged(name, etag string) *wire.PutObject {
	return &wire.PutObject{BucketRef: testBucket, Key: name, Info: wire.ObjectInfo{ETag: etag}}
}

func deleteKey(name string) *wire.DeleteObject {
	return &wire.DeleteObject{BucketRef: testBucket, Key: name}
}

// I-7
func TestADelayedS3RequestDoesNotRemoveALaterObject(t *testing.T) {
	for _, settings := range []wire.BucketSettings{{}, {Versioning: wire.VersioningEnabled}} {
		for kind, name := range map[string]string{"file": "d/f", "folder": "d/", "unmapped": "d//f"} {
			requests := []wire.Message{deleteKey(name), putTagged(name, "late")}
			if kind == "unmapped" {
				requests = append(requests, &wire.DeleteBucket{BucketRef: testBucket, Purge: true})
			}
			for _, m := range requests {
				testDelayed(t, fmt.Sprintf("%T/%s/versioning %v", m, kind, settings.Versioning), func(_ *testing.T, d *delayedClient) {
					d.makeBucket(settings)
					d.c.do(d.Conn, putTagged(name, "first"), nil)
					deliver := d.abandon(m)
					d.c.do(d.other, putTagged(name, "later"), nil)
					deliver()
					d.wantLater(name)
				})
			}
		}
	}
	testDelayed(t, "null version", func(_ *testing.T, d *delayedClient) {
		d.makeBucket(wire.BucketSettings{})
		deliver := d.abandon(&wire.DeleteObject{BucketRef: testBucket, Key: "f", Version: wire.NullVersion})
		d.c.do(d.other, putTagged("f", "later"), nil)
		deliver()
		d.wantLater("f")
	})
	testDelayed(t, "renamed directory", func(_ *testing.T, d *delayedClient) {
		d.makeBucket(wire.BucketSettings{})
		d.c.do(d.Conn, putTagged("new/f", "later"), nil)
		deliver := d.abandon(deleteKey("d/f"))
		d.c.do(d.other, &wire.Rename{OldParent: d.root, OldName: "new", NewParent: d.root, NewName: "d"}, nil)
		deliver()
		d.wantLater("d/f")
	})
	testDelayed(t, "written in place without a commit", func(_ *testing.T, d *delayedClient) {
		d.makeBucket(wire.BucketSettings{})
		h := d.c.holder("mount")
		ino := h.makeWritten(d.root, "f").Attr.Inode
		d.c.do(h.Conn, &wire.ReturnLeases{Leases: []wire.HeldLease{{Inode: d.root}}}, nil)
		d.refresh()
		d.abandon(deleteKey("f"))()
		h.give(ino, wire.LeaseShared, false)
		h.give(ino, wire.LeaseNone, false)
		synctest.Wait()
		d.get("f")
	})
	testDelayed(t, "written during a freeze", func(_ *testing.T, d *delayedClient) {
		d.makeLinkedObject()
		frozen := make(chan struct{})
		d.disk.handle((&wire.Cut{}).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) {
			<-frozen
			return &wire.Empty{}, nil
		})
		d.refresh()
		d.abandon(putTagged("f", "late"))()
		d.c.do(d.other, &wire.Remove{Parent: d.root, Name: "f"}, nil)
		d.c.do(d.other, putTagged("f", "later"), nil)
		close(frozen)
		synctest.Wait()
		d.wantLater("f")
	})
}

// makeLinkedObject creates the object "f", which needs a freeze to become an old version.
func (d *delayedClient) makeLinkedObject() {
	d.makeBucket(wire.BucketSettings{Versioning: wire.VersioningEnabled})
	f := d.c.makeFile(d.other, d.root, "f")
	d.c.do(d.other, &wire.Commit{Inode: f.Attr.Inode, Layer: f.Object.Layer, Gen: f.Object.Gen, Size: 5}, nil)
	d.c.do(d.other, &wire.Link{Inode: f.Attr.Inode, Parent: d.root, Name: "link"}, nil)
}

// I-7
func TestADelayedS3RequestDoesNotRemoveALaterPart(t *testing.T) {
	for n, name := range []string{"CommitPart", "AbortUpload", "DeleteBucket"} {
		testDelayed(t, name, func(t *testing.T, d *delayedClient) {
			d.makeBucket(wire.BucketSettings{})
			var upload wire.Upload
			d.c.do(d.Conn, &wire.BeginUpload{BucketRef: testBucket, Key: "f"}, &upload)
			ref := wire.UploadRef{BucketRef: testBucket, Key: "f", Upload: upload.ID}
			deliver := d.abandon([]wire.Message{
				&wire.CommitPart{UploadRef: ref, Part: wire.Part{Number: 1, ETag: "late"}},
				&wire.AbortUpload{UploadRef: ref},
				&wire.DeleteBucket{BucketRef: testBucket},
			}[n])
			d.c.do(d.other, &wire.CommitPart{UploadRef: ref, Part: wire.Part{Number: 1, ETag: "later"}}, nil)
			deliver()
			var list wire.Upload
			if d.c.do(d.other, &wire.ListParts{UploadRef: ref, Limit: 1}, &list); list.Parts[0].ETag != "later" {
				t.Errorf("the later part was replaced by %+v", list.Parts[0])
			}
		})
	}
}

func TestADelayedS3RequestSucceedsIfItsClientWaits(t *testing.T) {
	testDelayed(t, "in one round trip", func(t *testing.T, d *delayedClient) {
		d.makeBucket(wire.BucketSettings{})
		d.c.do(d.other, putTagged("d/old", ""), nil)
		d.refresh()
		d.c.do(d.other, putTagged("d/unrelated", ""), nil)
		d.hold(true)
		for _, m := range []wire.Message{putTagged("d/f", ""), putTagged("d/f", ""), deleteKey("d/f"), deleteKey("d/f"), deleteKey("d/old")} {
			done := d.c.begin(d.Conn, m, nil)
			if d.inTransit()(); len(done) == 0 || <-done != nil {
				t.Fatalf("the first attempt at %+v failed", m)
			}
		}
	})
	testDelayed(t, "despite other writers", func(t *testing.T, d *delayedClient) {
		d.makeBucket(wire.BucketSettings{})
		d.c.do(d.other, putTagged("f", ""), nil)
		d.hold(true)
		start, done := time.Now(), d.c.begin(d.Conn, deleteKey("f"), nil)
		d.inTransit()()
		written := d.c.begin(d.other, putTagged("f", "later"), nil)
		d.inTransit()()
		if err := errors.Join(<-done, <-written); err != nil || time.Since(start) >= d.c.leader().master.cfg.Dead {
			t.Errorf("the requests returned %v after %v", err, time.Since(start))
		}
		d.wantLater("f")
	})
	testDelayed(t, "with a freeze", func(_ *testing.T, d *delayedClient) {
		d.makeLinkedObject()
		d.c.do(d.Conn, putTagged("f", "later"), nil)
		d.wantLater("f")
	})
}

// I-7
func TestADelayedVolumeDeletionDoesNotRemoveLaterWrites(t *testing.T) {
	force := &wire.DeleteVolume{Name: "vol", Force: true}
	testDelayed(t, "first attempt", func(_ *testing.T, d *delayedClient) {
		deliver := d.abandon(force)
		d.c.makeFile(d.other, d.root, "f")
		deliver()
		d.c.do(d.other, &wire.FindVolume{Name: "vol"}, nil)
		d.c.makeFile(d.other, d.root, "g")
	})
	testDelayed(t, "second attempt", func(t *testing.T, d *delayedClient) {
		late := &discard{cluster: d.c, writer: d.other, file: d.c.makeFile(d.other, d.root, "f")}
		late.op = wire.Operation{Session: d.Session(), Generation: 1, Seq: 1, Lowest: 1, Cred: root, If: &wire.Precondition{}, Body: force}
		late.op.If = late.refused()
		late.write(100) // waits until the reservation expires
		late.refused()
		late.op.If = late.refused()
		for range 2 { // I-3
			if err := late.deliver(); err != nil {
				t.Errorf("the retry of a client that still waits returned %v", err)
			}
		}
	})
	testDelayed(t, "writers are stopped first", func(t *testing.T, d *delayedClient) {
		h := d.c.holder("mount")
		f, g := h.makeWritten(d.root, "f"), d.c.makeFile(h.Conn, d.root, "g").Attr.Inode
		d.c.do(h.Conn, &wire.ReturnLeases{Leases: []wire.HeldLease{{Inode: d.root}, {Inode: g}}}, nil)
		start, done := time.Now(), d.c.begin(d.Conn, force, nil)
		h.awaitRecall(f.Attr.Inode)
		h.ask(wire.LeaseShared, &wire.Open{Inode: g, Write: true})
		d.c.do(h.Conn, &wire.Commit{Inode: f.Attr.Inode, Layer: f.Object.Layer, Gen: f.Object.Gen, Size: 1 << 20}, nil)
		h.give(f.Attr.Inode, wire.LeaseShared, true)
		if err := <-done; err != nil || time.Since(start) >= d.c.leader().master.cfg.Dead {
			t.Errorf("the deletion returned %v after %v", err, time.Since(start))
		}
	})
	testDelayed(t, "from the trash", func(_ *testing.T, d *delayedClient) {
		var v wire.VolumeReply
		d.c.do(d.other, &wire.FindVolume{Name: "vol"}, &v)
		d.c.do(d.other, &wire.SetTrash{Volume: "vol", Retention: int64(time.Hour)}, nil)
		d.c.makeFile(d.other, d.root, "f")
		d.c.do(d.Conn, force, nil)
		deliver, restore := d.abandon(&wire.EraseVolume{Volume: v.ID}), &wire.RestoreVolume{Volume: v.ID, Name: "vol"}
		d.c.do(d.other, restore, nil)
		d.c.makeFile(d.other, d.root, "later")
		d.c.do(d.other, force, nil)
		deliver()
		d.c.do(d.other, restore, nil)
	})
}

// I-7
func TestADelayedChangeOfTagsOrOfAnACLDoesNotUndoALaterOne(t *testing.T) {
	setTag := func(value string) *wire.SetObject {
		return &wire.SetObject{BucketRef: testBucket, Key: "d/f", SetTags: true, Tags: []wire.Pair{{Name: "tag", Value: value}}}
	}
	for name, test := range map[string]struct{ late, later wire.Message }{
		"tags":           {setTag("late"), setTag("later")},
		"ACL":            {&wire.SetObjectACL{BucketRef: testBucket, Key: "d/f", Public: true}, &wire.SetObjectACL{BucketRef: testBucket, Key: "d/f"}},
		"another object": {&wire.SetObjectACL{BucketRef: testBucket, Key: "d/f", Public: true}, putTagged("d/f", "later")},
	} {
		testDelayed(t, name, func(t *testing.T, d *delayedClient) {
			d.makeBucket(wire.BucketSettings{})
			d.c.do(d.Conn, putTagged("d/f", "first"), nil)
			deliver := d.abandon(test.late)
			d.c.do(d.other, test.later, nil)
			want := d.get("d/f").Info
			deliver()
			if got := d.get("d/f").Info; !reflect.DeepEqual(got, want) {
				t.Errorf("the object has %+v, want %+v", got, want)
			}
			d.hold(false)
			if d.c.do(d.Conn, test.late, nil); reflect.DeepEqual(d.get("d/f").Info, want) {
				t.Error("a new request has no effect")
			}
		})
	}
}
