package trash_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/trash"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestADeletedTreeReturnsIdentical(t *testing.T) {
	for seed := range uint64(12) {
		w, r := namespacetest.NewSnapshotWorld(t), rand.New(rand.NewPCG(seed, 2))
		root := w.Volume.Root
		inodes := []ashlar.Inode{root}
		for range 400 {
			w.Change(r, &inodes, nil)
		}
		for _, ino := range inodes {
			delete(w.Opens, ino)
			w.Check(namespace.Reap(w.Tx, ino))
		}
		for w.Background(100) {
		}
		w.Env.StepsMax = 5 // many pages
		w.Must(&wire.SetTrash{Volume: "v", Retention: 1e12})
		before, quotas := w.Tree(root), len(w.Quotas())
		w.RemoveAll(root)
		if used := w.Must(&wire.StatFS{Inode: root}).(*wire.StatFSReply); used.Inodes != 1 || used.Used != 0 {
			t.Fatalf("the trash counts towards the usage: %+v", used)
		}
		for _, ino := range inodes[1:] {
			if _, err := w.Do(&wire.Open{Inode: ino}); !errors.Is(err, ashlar.Stale) {
				t.Fatalf("opening a trashed file by its number: %v", err)
			}
		}
		w.Restore(w.Trash("/"))
		w.Same("the restored tree", w.WithoutChangeTimes(before), w.WithoutChangeTimes(w.Tree(root)))
		if problems := namespacetest.CheckInvariants(&w.Mem); len(problems) > 0 || len(w.Trash("/")) > 0 || len(w.Quotas()) != quotas {
			t.Fatalf("problems %v, trash %v, quotas %v instead of %d", problems, w.Trash("/"), w.Quotas(), quotas)
		}
	}
}

func TestARestoreMergesDirectoriesAndNeverOverwrites(t *testing.T) {
	w := namespacetest.NewTrashWorld(t)
	root := w.Volume.Root
	old := w.Make(root, "d", ashlar.TypeDir)
	replaced, kept := w.Make(old, "a", ashlar.TypeFile), w.Make(old, "b", ashlar.TypeFile)
	w.RemoveAll(root)
	dir := w.Make(root, "d", ashlar.TypeDir)
	newer := w.Make(dir, "a", ashlar.TypeFile)
	want := []wire.TrashResult{wire.TrashMerged, wire.TrashDone, wire.TrashTaken}
	if got := w.Restore(w.Trash("/d")); !slices.Equal(got, want) {
		t.Fatalf("results %v, want %v", got, want)
	}
	m := &wire.RestoreTrash{TrashBatch: w.Batch(w.Trash("/d/a")), To: "/d/b"}
	if _, err := w.Do(m); !errors.Is(err, ashlar.Exist) {
		t.Fatalf("restoring to a path that is in use: %v", err)
	}
	m.To = "/d/a.old"
	w.Must(m)
	if got := w.Tree(root)[dir].Entries; got["a"] != newer || got["b"] != kept || got["a.old"] != replaced {
		t.Fatalf("the directory has %v", got)
	}
}

func TestAnOrphanStaysInTheTrashAfterItsLastClose(t *testing.T) {
	w := namespacetest.NewTrashWorld(t)
	root := w.Volume.Root
	f := w.Make(root, "f", ashlar.TypeFile)
	w.Opens.Open(f, 1)
	w.Make(root, "new", ashlar.TypeFile)
	w.Must(&wire.Rename{OldParent: root, OldName: "new", NewParent: root, NewName: "f"})
	unnamed := w.Must(&wire.Make{Parent: root, Type: ashlar.TypeFile, Unnamed: true, Open: true}).(*wire.Entry).Attr.Inode
	w.Write(f, "written after the deletion")
	if done := w.Purge(trash.PurgeLimits{SpareOpen: true}); done.Entries != 0 {
		t.Fatalf("the retention of an open file has ended: %+v", done)
	}
	delete(w.Opens, f)
	w.Check(errors.Join(namespace.Reap(w.Tx, f), namespace.Reap(w.Tx, unnamed)))
	if got := w.Trash("/"); len(got) != 1 || got[0].Path != "/f" || got[0].Size != 26 {
		t.Fatalf("the trash has %+v", got)
	}
	if done := w.Purge(trash.PurgeLimits{}); done.Entries != 1 || done.Bytes == 0 {
		t.Fatalf("purged %+v", done)
	}
}

func TestADeletedVolumeReturnsWithItsSnapshots(t *testing.T) {
	w := namespacetest.NewTrashWorld(t)
	f := w.Make(w.Volume.Root, "f", ashlar.TypeFile)
	w.Write(f, "data")
	s := w.Take(&wire.CreateSnapshot{Volume: w.Volume.ID, Name: "s"})
	before := w.Tree(w.Volume.Root)
	w.Must(&wire.DeleteVolume{Name: "v", Force: true})
	for _, ino := range []ashlar.Inode{f, s.Root} {
		if _, err := w.Do(&wire.GetAttr{Inode: ino}); !errors.Is(err, ashlar.Stale) {
			t.Fatalf("reading in a deleted volume: %v", err)
		}
	}
	w.Must(&wire.RestoreVolume{Volume: w.Volume.ID, Name: "w"})
	w.Same("the volume", before, w.Tree(w.Volume.Root))
	w.Same("its snapshot", s.Tree, w.Tree(s.Root))

	w.Must(&wire.DeleteVolume{Name: "w", Force: true})
	if !w.Purge(trash.PurgeLimits{}).Volume {
		t.Fatal("the volume was not erased")
	}
	for more := true; more; {
		var err error
		more, err = namespace.ReapTree(w.Tx, w.Env.Now, w.Opens, 100)
		w.Check(err)
		more = w.Background(100) || more
	}
	w.Purge(trash.PurgeLimits{})
	w.CheckNothingIsLeft()
	if all, _ := trash.All(w.Tx); len(all) > 0 {
		t.Fatalf("%+v is left", all)
	}
}

func TestReplacedAndDeletedObjectsAreInTheTrash(t *testing.T) {
	w := namespacetest.NewTrashWorld(t)
	bucket := w.Must(&wire.CreateBucket{BucketRef: wire.BucketRef{Name: "b", ID: 1}, Volume: "v", Path: "/b", NewDirectory: true}).(*wire.BucketList).Buckets[0]
	ref := wire.BucketRef{Name: "b", ID: bucket.ID}
	for _, name := range []string{"dir/key", "no//path"} {
		for _, etag := range []string{"first", "second"} {
			w.Must(&wire.PutObject{BucketRef: ref, Key: name, Info: wire.ObjectInfo{ETag: etag}})
		}
		w.Must(&wire.DeleteObject{BucketRef: ref, Key: name, Version: wire.LatestVersion})
		entries := w.Trash("/b/" + name)
		if got := w.Restore(entries); !slices.Equal(got, []wire.TrashResult{wire.TrashDone, wire.TrashTaken}) {
			t.Fatalf("%s: entries %+v, results %v", name, entries, got)
		}
		if got := w.Must(&wire.GetObject{BucketRef: ref, Key: name, Version: wire.LatestVersion}).(*wire.BucketObject); got.Info.ETag != "second" {
			t.Fatalf("%s: restored %+v", name, got)
		}
	}
}

// trashReads counts the keys that are read through it.
type trashReads struct {
	key.Tx
	n int
}

func (c *trashReads) Get(k []byte) ([]byte, bool) {
	c.n++
	return c.Tx.Get(k)
}

func (c *trashReads) Scan(lo, hi []byte, fn func(k, v []byte) bool) {
	c.Tx.Scan(lo, hi, func(k, v []byte) bool { c.n++; return fn(k, v) })
}

func TestTheWorkOfTheTrashIsLinear(t *testing.T) {
	reads := func(files int) int {
		w := namespacetest.NewTrashWorld(t)
		dir := w.Make(w.Volume.Root, "d", ashlar.TypeDir)
		for n := range files {
			w.Make(dir, fmt.Sprint(n), ashlar.TypeFile)
		}
		counter := &trashReads{Tx: w.Tx}
		w.Tx = counter
		w.RemoveAll(w.Volume.Root)
		w.Restore(w.Trash("/d"))
		w.RemoveAll(w.Volume.Root)
		for len(w.Trash("/")) > 0 {
			w.Must(&wire.EmptyTrash{TrashBatch: w.Batch(w.Trash("/"))})
		}
		return counter.n
	}
	if small, large := reads(50), reads(500); large > 12*small {
		t.Errorf("%d reads for 50 files, but %d for 500", small, large)
	}
}

func TestARollbackLeavesTheNewerVersionOfAFileInTheTrash(t *testing.T) {
	w := namespacetest.NewTrashWorld(t)
	root := w.Volume.Root
	f := w.Make(root, "doc", ashlar.TypeFile)
	w.Write(f, "old")
	w.Must(&wire.SetXattr{Inode: f, Name: "user.a", Value: []byte("x")})
	s := w.Take(&wire.CreateSnapshot{Volume: w.Volume.ID})
	w.Write(f, "newer")
	w.Must(&wire.Remove{Parent: root, Name: "doc"})
	w.RollBack(s, 100)
	w.Must(&wire.Rename{OldParent: root, OldName: "doc", NewParent: root, NewName: "doc.old"})
	w.Restore(w.Trash("/doc"))
	all := w.Tree(root)
	old, newer := all[all[root].Entries["doc.old"]], all[all[root].Entries["doc"]]
	if old.Content != "old" || newer.Content != "newer" || newer.Xattrs["user.a"] != "x" {
		t.Errorf("the rollback has brought back %+v, and the trash %+v", old, newer)
	}
}

func TestARollbackTakesTheQuotasOfDeletedDirectoriesFromTheTrash(t *testing.T) {
	w := namespacetest.NewTrashWorld(t)
	top := w.Make(w.Volume.Root, "top", ashlar.TypeDir)
	dir := top
	for range 3 {
		dir = w.Make(dir, "dir", ashlar.TypeDir)
		w.Must(&wire.SetQuota{Inode: dir, Set: wire.QuotaBytes, Bytes: 1 << 20})
		w.Write(w.Make(dir, "file", ashlar.TypeFile), "data")
	}
	want := w.Quotas()
	s := w.Take(&wire.CreateSnapshot{Volume: w.Volume.ID})
	w.RemoveAll(top)
	w.Must(&wire.Remove{Parent: w.Volume.Root, Name: "top", Dir: true})
	w.RollBack(s, 2)
	_, err := namespace.Recount(w.Tx, 1000)
	w.Check(err)
	w.Mem.Commit()
	if got := w.Quotas(); !slices.Equal(got, want) {
		t.Errorf("the quotas are %+v, want %+v", got, want)
	}
}

func TestTheTrashCountsThePurgedEntriesOfATree(t *testing.T) {
	w := namespacetest.NewTrashWorld(t)
	top := w.Make(w.Volume.Root, "top", ashlar.TypeDir)
	w.Make(w.Make(top, "inner", ashlar.TypeDir), "a", ashlar.TypeFile)
	w.Make(top, "b", ashlar.TypeFile)
	w.Make(top, "c", ashlar.TypeFile)
	w.RemoveAll(w.Volume.Root)
	check := func(path string, want uint64) {
		t.Helper()
		var got uint64
		for _, g := range w.Must(&wire.ListTrashGaps{ListTrash: wire.ListTrash{Volume: w.Volume.ID, Path: path}}).(*wire.TrashGaps).List {
			got += g.Entries
		}
		if got != want {
			t.Errorf("%s lacks %d entries, want %d", path, got, want)
		}
	}
	check("/top", 0)
	w.Purge(trash.PurgeLimits{Entries: 2})
	check("/top", 2)
	check("/to", 0)
	check("/top/b", 0)
	w.Must(&wire.EmptyTrash{TrashBatch: w.Batch(w.Trash("/top/b"))})
	check("/", 3)
	w.Purge(trash.PurgeLimits{}) // the rest expires
	check("/", 0)
}
