package master

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// overflow makes the leader forget all earlier writes.
func (d *delayedClient) overflow(by *masterconn.Conn) {
	changes, session := &d.c.leader().master.core.Load().preconditions.Changes, by.Session()
	for n := range ashlar.Inode(1<<16 + 1) {
		changes.RecordWriter(session, 1<<32+n)
	}
}

// wantAttempts checks that a request succeeds in its first attempt, plus one after each function.
func (d *delayedClient) wantAttempts(m wire.Message, beforeRetry ...func()) {
	d.c.t.Helper()
	d.hold(true)
	defer d.hold(false)
	done := d.c.begin(d.Conn, m, nil)
	for _, f := range beforeRetry {
		if d.inTransit()(); len(done) > 0 {
			d.c.t.Fatalf("%T was not refused", m)
		}
		f()
	}
	if d.inTransit()(); len(done) == 0 || <-done != nil {
		d.c.t.Fatalf("attempt %d at %T failed", len(beforeRetry)+1, m)
	}
}

func (d *delayedClient) wantDeleted(name string) {
	d.c.t.Helper()
	var o wire.BucketObject
	if err := d.other.Do(d.c.ctx(), root, &wire.GetObject{BucketRef: testBucket, Key: name}, &o); !errors.Is(err, ashlar.NotExist) && !o.Marker {
		d.c.t.Errorf("reading the deleted object returned ETag %q and %v", o.Info.ETag, err)
	}
}

// snapshotOf takes a snapshot of the volume, and returns an inode's number in it.
func (d *delayedClient) snapshotOf(ino ashlar.Inode) ashlar.Inode {
	var v wire.VolumeReply
	var s wire.VolumeSnapshot
	d.c.do(d.other, &wire.FindVolume{Name: "vol"}, &v)
	d.c.do(d.other, &wire.CreateSnapshot{Volume: v.ID}, &s)
	return s.Root - key.Live(s.Root) + ino
}

// I-7
func TestADelayedS3RequestDoesNotRecreateADeletedObject(t *testing.T) {
	for _, versioning := range []wire.Versioning{wire.VersioningOff, wire.VersioningEnabled} {
		for _, name := range []string{"d/f", "d/", "d//f"} {
			for _, existed := range []bool{false, true} {
				testDelayed(t, fmt.Sprint(versioning, name, existed), func(_ *testing.T, d *delayedClient) {
					d.makeBucket(wire.BucketSettings{Versioning: versioning})
					deliver := d.abandon(putTagged(name, "late"))
					if existed {
						d.c.do(d.other, putTagged(name, "repeated"), nil)
					}
					d.c.do(d.other, deleteKey(name), nil)
					deliver()
					d.wantDeleted(name)
				})
			}
		}
	}
	testDelayed(t, "deleted with a freeze", func(_ *testing.T, d *delayedClient) {
		d.makeLinkedObject()
		deliver := d.abandon(putTagged("f", "late"))
		d.c.do(d.other, deleteKey("f"), nil)
		deliver()
		d.wantDeleted("f")
	})
	testDelayed(t, "null marker", func(_ *testing.T, d *delayedClient) {
		d.makeBucket(wire.BucketSettings{Versioning: wire.VersioningEnabled})
		d.c.do(d.Conn, putTagged("f", "old"), nil)
		d.c.do(d.other, &wire.SetBucket{BucketRef: testBucket, SetVersioning: true, Settings: wire.BucketSettings{Versioning: wire.VersioningSuspended}}, nil)
		deliver := d.abandon(&wire.DeleteObject{BucketRef: testBucket, Key: "f", Version: wire.NullVersion})
		d.c.do(d.other, deleteKey("f"), nil)
		deliver()
		d.wantDeleted("f")
	})
}

// prepareRestore returns a request that restores the object "f" from a snapshot.
func (d *delayedClient) prepareRestore() *wire.RestoreObject {
	d.makeBucket(wire.BucketSettings{Versioning: wire.VersioningEnabled})
	d.c.do(d.other, putTagged("f", "old"), nil)
	source := d.snapshotOf(d.get("f").Inode)
	var e wire.Entry
	d.c.do(d.Conn, &wire.Clone{Source: source, Parent: d.root, Name: "copy"}, &e)
	d.refresh()
	return &wire.RestoreObject{Source: source, Target: e.Attr.Inode, Dir: d.root, Temp: "copy", Name: "f"}
}

// I-7
func TestADelayedRestoreDoesNotUndoALaterS3Request(t *testing.T) {
	testDelayed(t, "write", func(_ *testing.T, d *delayedClient) {
		deliver := d.abandon(d.prepareRestore())
		d.c.do(d.other, putTagged("f", "later"), nil)
		deliver()
		d.wantLater("f")
	})
	testDelayed(t, "deletion", func(_ *testing.T, d *delayedClient) {
		deliver := d.abandon(d.prepareRestore())
		d.c.do(d.other, deleteKey("f"), nil)
		deliver()
		d.wantDeleted("f")
	})
	testDelayed(t, "tags", func(t *testing.T, d *delayedClient) {
		m := d.prepareRestore()
		deliver := d.abandon(&wire.RestoreObject{Source: m.Source, Target: m.Target})
		d.c.do(d.other, &wire.SetObject{BucketRef: testBucket, Key: "copy", SetTags: true, Tags: []wire.Pair{{Name: "later"}}}, nil)
		if deliver(); len(d.get("copy").Info.Tags) == 0 {
			t.Error("the later tags were removed")
		}
	})
}

func TestABusyBucketDoesNotStarveAnS3Request(t *testing.T) {
	testDelayed(t, "many other keys", func(_ *testing.T, d *delayedClient) {
		d.makeBucket(wire.BucketSettings{})
		d.c.do(d.other, putTagged("d/f", ""), nil)
		d.wantAttempts(deleteKey("d/f"), func() { d.overflow(d.other) })
		d.wantAttempts(putTagged("new", ""))
	})
	testDelayed(t, "own changes", func(_ *testing.T, d *delayedClient) {
		d.makeLinkedObject()
		d.c.do(d.Conn, putTagged("f", ""), nil)
		d.overflow(d.Conn)
		d.wantAttempts(deleteKey("f"))
	})
	testDelayed(t, "repeated deletions", func(t *testing.T, d *delayedClient) {
		d.makeBucket(wire.BucketSettings{})
		d.c.do(d.other, deleteKey("f"), nil)
		var deleted <-chan error
		d.wantAttempts(putTagged("f", ""), func() { deleted = d.c.begin(d.other, deleteKey("f"), nil) })
		if err := <-deleted; err != nil {
			t.Error(err)
		}
		d.wantDeleted("f")
	})
	testDelayed(t, "further parts", func(_ *testing.T, d *delayedClient) {
		d.makeBucket(wire.BucketSettings{})
		var upload wire.Upload
		d.c.do(d.other, &wire.BeginUpload{BucketRef: testBucket, Key: "f"}, &upload)
		ref := wire.UploadRef{BucketRef: testBucket, Key: "f", Upload: upload.ID}
		d.wantAttempts(&wire.AbortUpload{UploadRef: ref}, func() { d.c.begin(d.other, &wire.CommitPart{UploadRef: ref, Part: wire.Part{Number: 1}}, nil) })
	})
	testDelayed(t, "one key", func(t *testing.T, d *delayedClient) {
		d.makeBucket(wire.BucketSettings{})
		start, gateways := time.Now(), []*masterconn.Conn{d.Conn, d.other, d.c.dial("third")}
		var requests []<-chan error
		for n := range 90 {
			requests = append(requests, d.c.begin(gateways[n%3], []wire.Message{putTagged("d/f", ""), deleteKey("d/f")}[n%2], nil))
		}
		for _, done := range requests {
			if err := <-done; err != nil || time.Since(start) >= DeadDefault {
				t.Fatalf("a request returned %v after %v", err, time.Since(start))
			}
		}
	})
}

func TestAVolumeDeletionPausesWritersWhileItWaitsForAFlush(t *testing.T) {
	for _, canceled := range []bool{false, true} {
		testDelayed(t, fmt.Sprint("canceled ", canceled), func(t *testing.T, d *delayedClient) {
			h := d.c.holder("mount")
			f, g := h.makeWritten(d.root, "f").Attr.Inode, d.c.makeFile(h.Conn, d.root, "g").Attr.Inode
			d.c.do(h.Conn, &wire.ReturnLeases{Leases: []wire.HeldLease{{Inode: d.root}, {Inode: g}}}, nil)
			ctx, cancel := context.WithCancel(d.c.ctx())
			defer cancel()
			done := make(chan error, 1)
			go func() { done <- d.Do(ctx, root, &wire.DeleteVolume{Name: "vol", Force: true}, nil) }()
			if h.awaitRecall(f); canceled {
				cancel()
			}
			advance(2 * DeadDefault) // the flush is slow
			if granted := h.tryRaise(g); granted != canceled {
				t.Fatalf("a new exclusive lease was granted: %v", granted)
			}
			h.give(f, wire.LeaseShared, true)
			if err := <-done; (err != nil) != canceled {
				t.Errorf("the deletion returned %v", err)
			}
		})
	}
}

func TestS3RequestsSucceedAfterALeaderChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newS3Gateway(t, 3, nil)
		g.c.do(g.Conn, putTagged("f", ""), nil)
		g.c.kill(g.c.leader().name)
		for _, m := range []wire.Message{putTagged("new", ""), putTagged("f", ""), deleteKey("f")} {
			g.c.do(g.Conn, m, nil)
		}
	})
}
