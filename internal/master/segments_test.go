package master

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// severalSegments is larger than a segment on any disks.
const severalSegments = 2 << 40

func newSegmentCluster(t *testing.T) (*cluster, *masterconn.Conn, ashlar.Inode) {
	c := newCluster(t, 1, nil)
	c.startAll()
	c.fakeServer("s1", 1, 1)
	conn := c.dial("client")
	dir := c.makeVolume(conn)
	c.makeFile(conn, dir, "first")
	return c, conn, dir
}

// keepsPlaces reports whether a layout has the first size bytes where an older layout has them.
func keepsPlaces(l, old *ashlar.Layout, size uint64) bool {
	n := len(old.Segments)
	return len(l.Segments) > n && slices.EqualFunc(l.Segments[:n], old.Segments, ashlar.Segment.Equal) && l.Segments[n].First >= old.Chunks(size)
}

func TestAFileGetsSegmentsAsItGrows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, conn, dir := newSegmentCluster(t)
		e := c.makeFile(conn, dir, "f")
		for segments := 2; segments < 5; segments++ {
			c.do(conn, &wire.Grow{Inode: e.Attr.Inode, Layer: e.Object.Layer, Chunk: e.Object.Layout.Limit}, e)
			if l := e.Object.Layout; len(l.Segments) != segments || l.Limit <= l.Segments[segments-1].First {
				t.Fatalf("want %d segments and a limit: %+v", segments, l)
			}
		}
		c.do(conn, &wire.SetAttr{Inode: e.Attr.Inode, Valid: wire.SetSize, Size: severalSegments}, e)
		if _, err := e.Object.Layout.Locate(severalSegments-1, 1); err != nil || e.Object.Gen != 1 {
			t.Errorf("generation %d: %v", e.Object.Gen, err)
		}
	})
}

// I-10
func TestAFileOfAnOlderReleaseGetsALimitAfterItsWriterHasCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, conn, dir := newSegmentCluster(t)
		e := c.makeFile(conn, dir, "f")
		ino := e.Attr.Inode
		c.do(conn, &wire.Grow{Inode: ino, Layer: e.Object.Layer, Chunk: 1}, e)
		err := c.leader().master.core.Load().Change(c.ctx(), func(tx meta.Tx, _ *meta.Env) (string, error) {
			var i namespace.Inode
			_, err := key.Load(tx, key.Inode(ino), &i)
			i.Object.Layout.Limit = 0
			key.Store(tx, key.Inode(ino), &i)
			return "", err
		})
		if err != nil {
			t.Fatal(err)
		}
		h := c.holder("writer")
		h.ask(wire.LeaseExclusive, &wire.AcquireLease{Inode: ino, Mode: wire.LeaseExclusive})
		commit := &wire.Commit{Inode: ino, Layer: e.Object.Layer, Gen: 1, Size: severalSegments}
		c.do(h.Conn, commit, new(wire.Entry))
		eventually(t, "the lease is recalled", func() bool { _, ok := h.asked()[ino]; return ok })
		var before wire.Entry
		commit.Size *= 2 // written meanwhile
		c.do(h.Conn, commit, &before)
		h.give(ino, wire.LeaseNone, true)
		eventually(t, "the layout has a limit", func() bool {
			c.do(conn, &wire.GetAttr{Inode: ino}, e)
			return e.Object.Layout.Limit != 0
		})
		if e.Attr != before.Attr || e.Object.Gen != 2 {
			t.Errorf("generation %d, and %+v became %+v", e.Object.Gen, before.Attr, e.Attr)
		}
		c.do(conn, &wire.Grow{Inode: ino, Layer: e.Object.Layer, Chunk: e.Object.Layout.Limit}, e)
		if !keepsPlaces(&e.Object.Layout, &before.Object.Layout, commit.Size) {
			t.Errorf("%+v became %+v", before.Object.Layout, e.Object.Layout)
		}
	})
}

// I-10. Released clients cannot write to an image whose layout has a limit.
func TestAnEnlargedImageGetsSegmentsThatAgreeWithItsSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, conn, _ := newSegmentCluster(t)
		var v wire.VolumeReply
		c.do(conn, &wire.SetVolume{Name: ashlar.ImageVolume("default"), Policy: ashlar.ImagePolicy}, &v)
		do := func(m wire.Message) *wire.Entry {
			e := new(wire.Entry)
			c.do(conn, m, e)
			return e
		}
		image := do(&wire.Make{Parent: v.Root, Name: "image", Type: ashlar.TypeFile})
		ino := image.Attr.Inode
		resize := func(size uint64) *wire.Object {
			return &do(&wire.SetAttr{Inode: ino, Valid: wire.SetSize, Size: size}).Object
		}
		snapshot := func(name string) ashlar.Inode {
			return do(&wire.Clone{Source: ino, Parent: v.Root, Name: name}).Attr.Inode
		}
		resize(severalSegments)
		small := do(&wire.Grow{Inode: ino, Layer: image.Object.Layer, Chunk: 1}).Object
		if small.Layout.Limit != 0 || len(small.Layout.Segments) < 5 {
			t.Fatalf("the new image has %+v", small.Layout)
		}
		first := snapshot("first")
		large := resize(2 * severalSegments)
		if large.Gen != 2 || large.Layout.Limit != 0 || !keepsPlaces(&large.Layout, &small.Layout, severalSegments) {
			t.Fatalf("%+v became %+v", small, large)
		}
		snapshot("second")
		do(&wire.CloneInto{Source: first, Target: ino})
		if again := resize(3 * severalSegments); !keepsPlaces(&again.Layout, &large.Layout, 2*severalSegments) {
			t.Errorf("after a rollback the image has %+v, and its snapshot %+v", again.Layout, large.Layout)
		}
	})
}

func TestUploadsGetSegmentsForTheDataThatTheyAnnounce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, conn, _ := newSegmentCluster(t)
		c.do(conn, &wire.SetVolume{Name: "objects"}, new(wire.VolumeReply))
		b := wire.BucketRef{Name: "bucket", ID: 1}
		c.do(conn, &wire.CreateBucket{BucketRef: b, Volume: "objects", Path: "/b", NewDirectory: true}, nil)
		var staged wire.StageFilesReply
		c.do(conn, &wire.StageFiles{BucketRef: b, Count: 1, Size: severalSegments}, &staged)
		if l := staged.Files[0].Data.Layout; l.Limit != 0 || len(l.Segments) < 5 {
			t.Errorf("the staged file has %+v", l)
		}
		var u, first, second wire.Upload
		c.do(conn, &wire.BeginUpload{BucketRef: b, Key: "k"}, &u)
		ref := wire.UploadRef{BucketRef: b, Key: "k", Upload: u.ID}
		c.do(conn, &wire.ClaimPart{UploadRef: ref, Number: 1, Size: severalSegments}, &first)
		c.do(conn, &wire.ClaimPart{UploadRef: ref, Number: 2, Size: severalSegments}, &second)
		if l := &second.Data.Layout; l.Limit != 0 || !keepsPlaces(l, &first.Data.Layout, severalSegments) {
			t.Errorf("%+v became %+v", first.Data.Layout, l)
		}
	})
}

// The layer change would block all I/O to the image until the group is back.
func TestEnlargingAnImageBeginsNoCutWhileAGroupIsUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		s := c.fakeServer("s1", 1, 1)
		conn := c.dial("client")
		c.makeFile(conn, c.makeVolume(conn), "first")
		var v wire.VolumeReply
		c.do(conn, &wire.SetVolume{Name: ashlar.ImageVolume("default"), Policy: ashlar.ImagePolicy}, &v)
		e := new(wire.Entry)
		c.do(conn, &wire.Make{Parent: v.Root, Name: "image", Type: ashlar.TypeFile}, e)
		ino := e.Attr.Inode
		c.do(conn, &wire.SetAttr{Inode: ino, Valid: wire.SetSize, Size: severalSegments}, e)
		c.do(conn, &wire.Grow{Inode: ino, Layer: e.Object.Layer, Chunk: 1}, e)
		s.stop()
		l := c.leader().master.core.Load()
		eventually(t, "the groups have no primary", func() bool {
			_, addr, _ := leader.Primary(l, e.Object.Layout.Segments[0].Groups[0])
			return addr == ""
		})
		enlarge := &wire.SetAttr{Inode: ino, Valid: wire.SetSize, Size: 2 * severalSegments}
		// The session's own calls would repeat the request until it succeeds.
		_, err := l.evaluated(c.ctx(), &wire.Operation{Session: conn.Session(), Generation: math.MaxUint32, Seq: 100, Cred: root, Body: enlarge})
		if !errors.Is(err, ashlar.NotReady) || !strings.Contains(err.Error(), "is unavailable") {
			t.Errorf("enlarging returned %v", err)
		}
		if c.do(conn, &wire.GetAttr{Inode: ino}, e); e.Unsettled || e.Object.Gen != 1 {
			t.Errorf("the image has a cut: %+v", e)
		}
	})
}
