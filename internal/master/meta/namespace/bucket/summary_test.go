package bucket_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestAnOldVersionKeepsItsETagWhenAProgramSetsItsTime(t *testing.T) {
	w := newBucketWorld(t, 0, namespacetest.Versioned)
	before := w.Get("a", w.Put("a", 5).Version)
	w.Put("a", 6)
	w.Must(&wire.SetAttr{Inode: before.Inode, Valid: wire.SetMtime, Mtime: 1})
	listed := w.Must(&wire.ListObjects{BucketRef: w.Ref, Of: wire.ListVersions, Limit: 2, Brief: true}).(*wire.ObjectPage).Objects[1]
	for _, o := range []*wire.BucketObject{w.Get("a", before.Version), &listed} {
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
	w.T.Helper()
	want := briefRows(of, w.listAll(of))
	var got []row
	m := &wire.ListObjects{BucketRef: w.Ref, Of: of, Limit: wire.ObjectPageMax, Brief: true}
	for more := true; more; {
		tx := &inodeCounter{Tx: &w.Mem}
		reply, _, err := meta.Evaluate(tx, &w.Env, &wire.Operation{Session: w.Session, Cred: w.Cred, Body: m})
		if err != nil {
			w.T.Fatal(err)
		}
		page := reply.(*wire.ObjectPage)
		for n := range page.Objects {
			got = append(got, rowOf(&page.Objects[n]))
		}
		read += tx.read - 1 // the directory
		more, m.From = page.More, page.Next
	}
	if got = briefRows(of, got); len(got) == 0 || !slices.Equal(got, want) {
		w.T.Errorf("listed %+v, want %+v", got, want)
	}
	return read
}

func (w *bucketWorld) expectInodeReads(when string, want int) {
	w.T.Helper()
	for _, of := range []wire.Listing{wire.ListCurrent, wire.ListVersions} {
		if got := w.listBriefly(of); got != want {
			w.T.Errorf("%s, a listing of kind %d read %d inodes of files, want %d", when, of, got, want)
		}
	}
}

func (w *bucketWorld) makeFiles(prefix string, count int) {
	for n := range count {
		w.Must(&wire.Make{Parent: w.At("/b"), Name: fmt.Sprint(prefix, n), Type: ashlar.TypeFile, Mode: 0o644})
	}
}

func TestAListingOfUploadedVersionsReadsNoInodesOfFiles(t *testing.T) {
	w := newBucketWorld(t, 0, namespacetest.Versioned)
	for n := range 60 {
		w.Put(fmt.Sprint(n%20), 1)
	}
	w.expectInodeReads("after the uploads", 0)
}

func TestADirectoryThatGrowsLargeIsListedWithoutReadingInodes(t *testing.T) {
	w := newBucketWorld(t, 0, namespacetest.Versioned)
	w.Env.StepsMax = 5
	w.makeFiles("a", 5)
	w.Reap()
	w.makeFiles("b", 20)
	w.Must(&wire.SetAttr{Inode: w.At("/b/a1"), Valid: wire.SetMtime, Mtime: 1})
	w.Must(&wire.Rename{OldParent: w.At("/b"), OldName: "a2", NewParent: w.At("/b"), NewName: "b3"})
	w.expectInodeReads("after changes through a mount", 0)
}

func TestAListingHasAnExistingLargeDirectorySummarized(t *testing.T) {
	w := newBucketWorld(t, 0, namespacetest.Versioned)
	w.makeFiles("a", 20)
	w.Env.StepsMax = 5
	w.expectInodeReads("at first", 20)
	w.Backfill(8)
	w.expectInodeReads("after one step", 12)
	w.Reap()
	w.expectInodeReads("after the backfill", 0)
}

func TestAMigrationRewritesOutdatedSummaries(t *testing.T) {
	w := newBucketWorld(t, 0, namespacetest.Versioned)
	w.Env.StepsMax = 5
	w.makeFiles("a", 9)
	w.Reap()
	w.expectInodeReads("at first", 0)

	// These changes leave outdated summaries behind.
	mark := key.Summarized(w.At("/b"))
	w.Mem.Delete(mark)
	w.Must(&wire.SetAttr{Inode: w.At("/b/a1"), Valid: wire.SetMtime, Mtime: 1})
	w.Must(&wire.Remove{Parent: w.At("/b"), Name: "a2"})
	key.StoreNumber(&w.Mem, mark, uint64(3)) // the stored form before 0.16.0

	w.Background(bucket.RebuildSummaries(&w.Mem, w.Env.Now, mark))
	w.expectInodeReads("after the migration", 8)
	w.Reap()
	w.expectInodeReads("after the backfill", 0)
	w.CheckInvariants()
}
