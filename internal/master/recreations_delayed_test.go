package master

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// inodeAt looks up a path from the bucket's directory.
func (d *delayedClient) inodeAt(path string) ashlar.Inode {
	d.c.t.Helper()
	e := wire.Entry{Attr: ashlar.Attr{Inode: d.root}}
	for name := range strings.SplitSeq(path, "/") {
		d.c.do(d.other, &wire.Lookup{Parent: e.Attr.Inode, Name: name}, &e)
	}
	return e.Attr.Inode
}

// I-7
func TestADelayedS3WriteDoesNotRecreateAFileThatAnotherProtocolRemoved(t *testing.T) {
	// The file is a/d/f. The directory a/e is empty.
	removals := func(a, dir ashlar.Inode) map[string][]wire.Message {
		unlink, rmdir := &wire.Remove{Parent: dir, Name: "f"}, &wire.Remove{Parent: a, Name: "d", Dir: true}
		return map[string][]wire.Message{
			"unlink":             {unlink},
			"rename":             {&wire.Rename{OldParent: dir, OldName: "f", NewParent: dir, NewName: "g"}},
			"symbolic link":      {unlink, &wire.Make{Parent: dir, Name: "f", Type: ashlar.TypeSymlink, Target: "g"}},
			"rmdir":              {unlink, rmdir},
			"rmdir and mkdir":    {unlink, rmdir, &wire.Make{Parent: a, Name: "d", Type: ashlar.TypeDir}},
			"rmdir and S3 write": {unlink, rmdir, putTagged("a/d/g", "")},
			"moved directory":    {&wire.Rename{OldParent: a, OldName: "d", NewParent: a, NewName: "moved"}},
			"replaced directory": {unlink, &wire.Rename{OldParent: a, OldName: "e", NewParent: a, NewName: "d"}},
			"exchange":           {&wire.Rename{OldParent: a, OldName: "e", NewParent: a, NewName: "d", Flags: wire.RenameExchange}},
			"pruned directory":   {unlink, putTagged("a/d/g", ""), deleteKey("a/d/g")},
			"pruned parents":     {unlink, putTagged("a/d/g", ""), deleteKey("a/e/"), deleteKey("a/d/g")},
		}
	}
	for name := range removals(0, 0) {
		for _, versioning := range []wire.Versioning{wire.VersioningOff, wire.VersioningEnabled} {
			testDelayed(t, fmt.Sprint(name, "/versioning ", versioning), func(_ *testing.T, d *delayedClient) {
				d.makeBucket(wire.BucketSettings{Versioning: versioning})
				d.c.do(d.Conn, putTagged("a/d/f", "first"), nil)
				d.c.do(d.Conn, putTagged("a/e/", ""), nil)
				deliver := d.abandon(putTagged("a/d/f", "late"))
				for _, m := range removals(d.inodeAt("a"), d.inodeAt("a/d"))[name] {
					d.c.do(d.other, m, nil)
				}
				deliver()
				d.wantDeleted("a/d/f")
			})
		}
	}
	testDelayed(t, "folder", func(_ *testing.T, d *delayedClient) {
		d.makeBucket(wire.BucketSettings{})
		deliver := d.abandon(putTagged("d/", "late"))
		d.c.do(d.other, &wire.Make{Parent: d.root, Name: "d", Type: ashlar.TypeDir}, nil)
		d.c.do(d.other, &wire.Remove{Parent: d.root, Name: "d", Dir: true}, nil)
		deliver()
		d.wantDeleted("d/")
	})
	testDelayed(t, "buffered in a mount", func(_ *testing.T, d *delayedClient) {
		d.makeBucket(wire.BucketSettings{})
		d.c.do(d.Conn, putTagged("f", "first"), nil)
		h, f := d.c.holder("mount"), d.inodeAt("f")
		h.ask(wire.LeaseShared, &wire.GetAttr{Inode: d.root})
		h.raise(d.root)
		d.abandon(putTagged("f", "late"))()
		h.awaitRecall(d.root)
		d.c.do(h.Conn, &wire.Journal{List: []wire.Journaled{{Inode: f, Body: &wire.Remove{Parent: d.root, Name: "f"}}}}, nil)
		d.c.do(h.Conn, &wire.ReturnLeases{Leases: []wire.HeldLease{{Inode: d.root}}}, nil)
		synctest.Wait()
		d.wantDeleted("f")
	})
	testDelayed(t, "inner bucket", func(_ *testing.T, d *delayedClient) {
		d.makeBucket(wire.BucketSettings{})
		d.c.do(d.Conn, putTagged("d/f", "first"), nil)
		deliver, inner := d.abandon(putTagged("d/f", "late")), wire.BucketRef{Name: "inner", ID: testBucket.ID + 1}
		d.c.do(d.other, &wire.CreateBucket{BucketRef: inner, Volume: "vol", Path: "/d"}, &wire.BucketList{})
		d.c.do(d.other, &wire.DeleteObject{BucketRef: inner, Key: "f"}, nil)
		d.c.do(d.other, &wire.DeleteBucket{BucketRef: inner}, nil)
		deliver()
		d.wantDeleted("d/f")
	})
	for _, name := range []string{"d/f", "d/", "d//f"} {
		testDelayed(t, "rollback of "+name, func(_ *testing.T, d *delayedClient) {
			d.makeBucket(wire.BucketSettings{})
			d.c.do(d.Conn, putTagged("d/kept", ""), nil)
			var v wire.VolumeReply
			var s wire.VolumeSnapshot
			d.c.do(d.other, &wire.FindVolume{Name: "vol"}, &v)
			d.c.do(d.other, &wire.CreateSnapshot{Volume: v.ID}, &s)
			d.c.do(d.Conn, putTagged(name, "first"), nil)
			deliver := d.abandon(putTagged(name, "late"))
			d.c.do(d.other, &wire.RollbackSnapshot{Volume: v.ID, ID: s.ID}, nil)
			d.wantDeleted(name) // waits for the rollback
			deliver()
			d.wantDeleted(name)
		})
	}
}

// I-7
func TestOtherDelayedS3RequestsDoNotRecreateARemovedFile(t *testing.T) {
	createAndRemove := func(d *delayedClient) {
		d.c.makeFile(d.other, d.root, "f")
		d.c.do(d.other, &wire.Remove{Parent: d.root, Name: "f"}, nil)
	}
	testDelayed(t, "deletion of a delete marker", func(_ *testing.T, d *delayedClient) {
		d.makeBucket(wire.BucketSettings{Versioning: wire.VersioningEnabled})
		d.c.do(d.Conn, putTagged("f", "old"), nil)
		var marker wire.BucketObject
		d.c.do(d.Conn, deleteKey("f"), &marker)
		deliver := d.abandon(&wire.DeleteObject{BucketRef: testBucket, Key: "f", Version: marker.Version})
		createAndRemove(d)
		deliver()
		d.wantDeleted("f")
	})
	testDelayed(t, "restore", func(_ *testing.T, d *delayedClient) {
		deliver := d.abandon(d.prepareRestore())
		d.c.do(d.other, &wire.Remove{Parent: d.root, Name: "f"}, nil)
		deliver()
		d.wantDeleted("f")
	})
}

func TestOnlyAChangeOfItsPathCostsAnS3WriteARoundTrip(t *testing.T) {
	testDelayed(t, "another gateway creates and prunes the directory", func(_ *testing.T, d *delayedClient) {
		d.makeBucket(wire.BucketSettings{})
		d.c.do(d.other, putTagged("a/d/g", ""), nil)
		d.c.do(d.other, deleteKey("a/d/g"), nil)
		d.wantAttempts(putTagged("a/d/f", ""))
		d.c.do(d.other, putTagged("b/g", ""), nil)
		d.wantAttempts(putTagged("b/f", ""))
	})
	testDelayed(t, "a mount changes other names", func(_ *testing.T, d *delayedClient) {
		d.makeBucket(wire.BucketSettings{})
		d.c.do(d.Conn, putTagged("d/g", ""), nil)
		d.c.do(d.other, &wire.Rename{OldParent: d.inodeAt("d"), OldName: "g", NewParent: d.root, NewName: "f"}, nil)
		d.wantAttempts(putTagged("d/f", ""))
	})
}

func TestAMountDoesNotStarveAnS3Write(t *testing.T) {
	testDelayed(t, "same name", func(t *testing.T, d *delayedClient) {
		d.makeBucket(wire.BucketSettings{})
		h, start := d.c.holder("mount"), time.Now()
		d.c.makeFile(d.other, d.root, "f")
		d.c.do(d.other, &wire.Rename{OldParent: d.root, OldName: "f", NewParent: d.root, NewName: "g"}, nil)
		var renamed <-chan error
		d.wantAttempts(putTagged("f", ""), func() {
			h.ask(wire.LeaseNone, &wire.GetAttr{Inode: d.root}) // so it cannot buffer a change of the name
			d.c.makeFile(d.other, d.root, "unrelated")
			renamed = d.c.begin(d.other, &wire.Rename{OldParent: d.root, OldName: "g", NewParent: d.root, NewName: "f"}, nil)
		})
		if err := <-renamed; err != nil || time.Since(start) >= DeadDefault {
			t.Errorf("the rename returned %v after %v", err, time.Since(start))
		}
	})
}
