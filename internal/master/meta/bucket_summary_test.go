package meta_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestAnOldVersionKeepsItsETagWhenAProgramSetsItsTime(t *testing.T) {
	w := newBucketWorld(t, 0, versioned)
	before := w.get("a", w.put("a", 5).Version)
	w.put("a", 6)
	w.must(&wire.SetAttr{Inode: before.Inode, Valid: wire.SetMtime, Mtime: 1})
	listed := w.must(&wire.ListObjects{BucketRef: w.ref, Of: wire.ListVersions, Limit: 2, Brief: true}).(*wire.ObjectPage).Objects[1]
	for _, o := range []*wire.BucketObject{w.get("a", before.Version), &listed} {
		if o.Version != before.Version || o.Info.ETag != before.Info.ETag || o.Modified != before.Modified || o.Size != 5 {
			t.Errorf("got %+v, want %+v", o, before)
		}
	}
}

// inodeCounter counts the inodes that are read.
type inodeCounter struct {
	key.Tx
	read int
}

func (c *inodeCounter) Get(k []byte) ([]byte, bool) {
	if _, ok := key.InodeOf(k); ok {
		c.read++
	}
	return c.Tx.Get(k)
}

// listBriefly checks a brief listing against a full one, and returns how many inodes of files it read.
func (w *bucketWorld) listBriefly(of wire.Listing) (read int) {
	w.t.Helper()
	want := briefRows(of, w.listAll(of))
	var got []row
	m := &wire.ListObjects{BucketRef: w.ref, Of: of, Limit: wire.ObjectPageMax, Brief: true}
	for more := true; more; {
		tx := &inodeCounter{Tx: &w.mem}
		reply, _, err := meta.Evaluate(tx, &w.env, &wire.Operation{Session: w.session, Cred: w.cred, Body: m})
		if err != nil {
			w.t.Fatal(err)
		}
		page := reply.(*wire.ObjectPage)
		for n := range page.Objects {
			got = append(got, rowOf(&page.Objects[n]))
		}
		read += tx.read - 1 // the directory
		more, m.From = page.More, page.Next
	}
	if got = briefRows(of, got); len(got) == 0 || !slices.Equal(got, want) {
		w.t.Errorf("listed %+v, want %+v", got, want)
	}
	return read
}

func (w *bucketWorld) expectInodeReads(when string, want int) {
	w.t.Helper()
	for _, of := range []wire.Listing{wire.ListCurrent, wire.ListVersions} {
		if got := w.listBriefly(of); got != want {
			w.t.Errorf("%s, a listing of kind %d read %d inodes of files, want %d", when, of, got, want)
		}
	}
}

func (w *bucketWorld) makeFiles(prefix string, count int) {
	for n := range count {
		w.must(&wire.Make{Parent: w.at("/b"), Name: fmt.Sprint(prefix, n), Type: ashlar.TypeFile, Mode: 0o644})
	}
}

func TestAListingOfUploadedVersionsReadsNoInodesOfFiles(t *testing.T) {
	w := newBucketWorld(t, 0, versioned)
	for n := range 60 {
		w.put(fmt.Sprint(n%20), 1)
	}
	w.expectInodeReads("after the uploads", 0)
}

func TestADirectoryThatGrowsLargeIsListedWithoutReadingInodes(t *testing.T) {
	w := newBucketWorld(t, 0, versioned)
	w.env.StepsMax = 5
	w.makeFiles("a", 5)
	w.reap()
	w.makeFiles("b", 20)
	w.must(&wire.SetAttr{Inode: w.at("/b/a1"), Valid: wire.SetMtime, Mtime: 1})
	w.must(&wire.Rename{OldParent: w.at("/b"), OldName: "a2", NewParent: w.at("/b"), NewName: "b3"})
	w.expectInodeReads("after changes through a mount", 0)
}

func TestAListingHasAnExistingLargeDirectorySummarized(t *testing.T) {
	w := newBucketWorld(t, 0, versioned)
	w.makeFiles("a", 20)
	w.env.StepsMax = 5
	w.expectInodeReads("at first", 20)
	w.backfill(8)
	w.expectInodeReads("after one step", 12)
	w.reap()
	w.expectInodeReads("after the backfill", 0)
}

func TestAMigrationRewritesOutdatedSummaries(t *testing.T) {
	w := newBucketWorld(t, 0, versioned)
	w.env.StepsMax = 5
	w.makeFiles("a", 9)
	w.reap()
	w.expectInodeReads("at first", 0)

	// These changes leave outdated summaries behind.
	mark := key.Summarized(w.at("/b"))
	w.mem.Delete(mark)
	w.must(&wire.SetAttr{Inode: w.at("/b/a1"), Valid: wire.SetMtime, Mtime: 1})
	w.must(&wire.Remove{Parent: w.at("/b"), Name: "a2"})
	key.StoreNumber(&w.mem, mark, uint64(3)) // the stored form before 0.16.0

	w.background(bucket.RebuildSummaries(&w.mem, w.env.Now, mark))
	w.expectInodeReads("after the migration", 8)
	w.reap()
	w.expectInodeReads("after the backfill", 0)
	w.checkInvariants()
}
