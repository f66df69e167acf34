package meta_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/trash"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// checkTrash checks N-10, and the totals of each trash.
func (c *census) checkTrash(tx key.Tx) {
	bytes := map[ashlar.VolumeID]uint64{}
	for ino, i := range c.inodes {
		if c.trashed[ino] = namespace.IsTrashed(tx, ino); !c.trashed[ino] {
			continue
		}
		if i.Attr.Nlink != 0 || i.Attr.Project != 0 || c.orphans[ino] || c.names[ino] != 0 {
			c.wrong("N-10: trashed inode %d has a name or a project, or is an orphan", short(ino))
		}
		if i.Attr.Type == ashlar.TypeFile {
			bytes[i.Volume] += i.Attr.Size
		}
	}
	all, err := trash.All(tx)
	for _, t := range all {
		var entries uint64
		tx.Scan(key.TrashEntry(t.ID, t.First), key.TrashEntry(t.ID, t.Last+1), func(_, _ []byte) bool { entries++; return true })
		if err != nil || entries != t.Entries || bytes[t.ID] != t.Bytes {
			c.wrong("N-10: trash %+v has %d entries and %d bytes: %v", t.Trash, entries, bytes[t.ID], err)
		}
	}
}

func newTrashWorld(t *testing.T) *snapshotWorld {
	w := newSnapshotWorld(t)
	w.must(&wire.SetTrash{Volume: "v", Retention: 1e12})
	t.Cleanup(func() {
		if problems := checkInvariants(&w.mem); len(problems) > 0 {
			t.Error(problems)
		}
	})
	return w
}

func (w *snapshotWorld) trash(path string) (all []wire.TrashEntry) {
	for m := (&wire.ListTrash{Volume: w.volume.ID, Path: path}); ; {
		page := w.must(m).(*wire.TrashPage)
		if all, m.Before = append(all, page.Entries...), page.Next; m.Before == 0 {
			return all
		}
	}
}

func (w *snapshotWorld) batch(entries []wire.TrashEntry) wire.TrashBatch {
	b := wire.TrashBatch{Volume: w.volume.ID}
	for _, e := range entries[:min(len(entries), wire.TrashBatchMax)] {
		b.IDs = append(b.IDs, e.ID)
	}
	return b
}

func (w *snapshotWorld) restore(entries []wire.TrashEntry) (results []wire.TrashResult) {
	for len(results) < len(entries) {
		results = append(results, w.must(&wire.RestoreTrash{TrashBatch: w.batch(entries[len(results):])}).(*wire.TrashResults).Results...)
	}
	return results
}

// useTrash restores or purges a random part of the trash.
func (w *snapshotWorld) useTrash(r *rand.Rand) {
	some := slices.DeleteFunc(w.trash("/"), func(wire.TrashEntry) bool { return r.IntN(3) > 0 })
	switch r.IntN(6) {
	case 0, 1:
		w.restore(some)
	case 2:
		w.must(&wire.EmptyTrash{TrashBatch: w.batch(some)})
	case 3:
		w.purge(trash.PurgeLimits{Entries: 2, SpareOpen: r.IntN(2) == 0})
	}
}

func (w *snapshotWorld) purge(p trash.PurgeLimits) trash.Purged {
	defer w.mem.Commit()
	done, err := trash.Purge(w.tx, w.env.Now, w.volume.ID, p)
	w.check(err)
	return done
}

func (w *snapshotWorld) removeAll(dir ashlar.Inode) {
	for _, e := range w.must(&wire.Readdir{Inode: dir}).(*wire.ReaddirReply).Entries {
		if e.Type == ashlar.TypeDir {
			w.removeAll(e.Inode)
		}
		w.must(&wire.Remove{Parent: dir, Name: e.Name, Dir: e.Type == ashlar.TypeDir})
	}
}

func (w *snapshotWorld) quotas() (all []wire.Quota) {
	all = w.must(&wire.GetQuotas{Inode: w.volume.Root, All: true}).(*wire.QuotasReply).List
	for n := range all {
		all[n].ID = 0
	}
	return all
}

func TestADeletedTreeReturnsIdentical(t *testing.T) {
	for seed := range uint64(12) {
		w, r := newSnapshotWorld(t), rand.New(rand.NewPCG(seed, 2))
		root := w.volume.Root
		inodes := []ashlar.Inode{root}
		for range 400 {
			w.change(r, &inodes, nil)
		}
		for _, ino := range inodes {
			delete(w.opens, ino)
			w.check(namespace.Reap(w.tx, ino))
		}
		for w.background(100) {
		}
		w.env.StepsMax = 5 // many pages
		w.must(&wire.SetTrash{Volume: "v", Retention: 1e12})
		before, quotas := w.tree(root), len(w.quotas())
		w.removeAll(root)
		if used := w.must(&wire.StatFS{Inode: root}).(*wire.StatFSReply); used.Inodes != 1 || used.Used != 0 {
			t.Fatalf("the trash counts towards the usage: %+v", used)
		}
		for _, ino := range inodes[1:] {
			if _, err := w.do(&wire.Open{Inode: ino}); !errors.Is(err, ashlar.Stale) {
				t.Fatalf("opening a trashed file by its number: %v", err)
			}
		}
		w.restore(w.trash("/"))
		w.same("the restored tree", w.withoutChangeTimes(before), w.withoutChangeTimes(w.tree(root)))
		if problems := checkInvariants(&w.mem); len(problems) > 0 || len(w.trash("/")) > 0 || len(w.quotas()) != quotas {
			t.Fatalf("problems %v, trash %v, quotas %v instead of %d", problems, w.trash("/"), w.quotas(), quotas)
		}
	}
}

func TestARestoreMergesDirectoriesAndNeverOverwrites(t *testing.T) {
	w := newTrashWorld(t)
	root := w.volume.Root
	old := w.make(root, "d", ashlar.TypeDir)
	replaced, kept := w.make(old, "a", ashlar.TypeFile), w.make(old, "b", ashlar.TypeFile)
	w.removeAll(root)
	dir := w.make(root, "d", ashlar.TypeDir)
	newer := w.make(dir, "a", ashlar.TypeFile)
	want := []wire.TrashResult{wire.TrashMerged, wire.TrashDone, wire.TrashTaken}
	if got := w.restore(w.trash("/d")); !slices.Equal(got, want) {
		t.Fatalf("results %v, want %v", got, want)
	}
	m := &wire.RestoreTrash{TrashBatch: w.batch(w.trash("/d/a")), To: "/d/b"}
	if _, err := w.do(m); !errors.Is(err, ashlar.Exist) {
		t.Fatalf("restoring to a path that is in use: %v", err)
	}
	m.To = "/d/a.old"
	w.must(m)
	if got := w.tree(root)[dir].Entries; got["a"] != newer || got["b"] != kept || got["a.old"] != replaced {
		t.Fatalf("the directory has %v", got)
	}
}

func TestAnOrphanStaysInTheTrashAfterItsLastClose(t *testing.T) {
	w := newTrashWorld(t)
	root := w.volume.Root
	f := w.make(root, "f", ashlar.TypeFile)
	w.opens.Open(f, 1)
	w.make(root, "new", ashlar.TypeFile)
	w.must(&wire.Rename{OldParent: root, OldName: "new", NewParent: root, NewName: "f"})
	unnamed := w.must(&wire.Make{Parent: root, Type: ashlar.TypeFile, Unnamed: true, Open: true}).(*wire.Entry).Attr.Inode
	w.write(f, "written after the deletion")
	if done := w.purge(trash.PurgeLimits{SpareOpen: true}); done.Entries != 0 {
		t.Fatalf("the retention of an open file has ended: %+v", done)
	}
	delete(w.opens, f)
	w.check(errors.Join(namespace.Reap(w.tx, f), namespace.Reap(w.tx, unnamed)))
	if got := w.trash("/"); len(got) != 1 || got[0].Path != "/f" || got[0].Size != 26 {
		t.Fatalf("the trash has %+v", got)
	}
	if done := w.purge(trash.PurgeLimits{}); done.Entries != 1 || done.Bytes == 0 {
		t.Fatalf("purged %+v", done)
	}
}

func TestADeletedVolumeReturnsWithItsSnapshots(t *testing.T) {
	w := newTrashWorld(t)
	f := w.make(w.volume.Root, "f", ashlar.TypeFile)
	w.write(f, "data")
	s := w.take(&wire.CreateSnapshot{Volume: w.volume.ID, Name: "s"})
	before := w.tree(w.volume.Root)
	w.must(&wire.DeleteVolume{Name: "v", Force: true})
	for _, ino := range []ashlar.Inode{f, s.Root} {
		if _, err := w.do(&wire.GetAttr{Inode: ino}); !errors.Is(err, ashlar.Stale) {
			t.Fatalf("reading in a deleted volume: %v", err)
		}
	}
	w.must(&wire.RestoreVolume{Volume: w.volume.ID, Name: "w"})
	w.same("the volume", before, w.tree(w.volume.Root))
	w.same("its snapshot", s.tree, w.tree(s.Root))

	w.must(&wire.DeleteVolume{Name: "w", Force: true})
	if !w.purge(trash.PurgeLimits{}).Volume {
		t.Fatal("the volume was not erased")
	}
	for more := true; more; {
		var err error
		more, err = namespace.ReapTree(w.tx, w.env.Now, w.opens, 100)
		w.check(err)
		more = w.background(100) || more
	}
	w.purge(trash.PurgeLimits{})
	w.checkNothingIsLeft()
	if all, _ := trash.All(w.tx); len(all) > 0 {
		t.Fatalf("%+v is left", all)
	}
}

func TestReplacedAndDeletedObjectsAreInTheTrash(t *testing.T) {
	w := newTrashWorld(t)
	bucket := w.must(&wire.CreateBucket{BucketRef: wire.BucketRef{Name: "b", ID: 1}, Volume: "v", Path: "/b", NewDirectory: true}).(*wire.BucketList).Buckets[0]
	ref := wire.BucketRef{Name: "b", ID: bucket.ID}
	for _, name := range []string{"dir/key", "no//path"} {
		for _, etag := range []string{"first", "second"} {
			w.must(&wire.PutObject{BucketRef: ref, Key: name, Info: wire.ObjectInfo{ETag: etag}})
		}
		w.must(&wire.DeleteObject{BucketRef: ref, Key: name, Version: wire.LatestVersion})
		entries := w.trash("/b/" + name)
		if got := w.restore(entries); !slices.Equal(got, []wire.TrashResult{wire.TrashDone, wire.TrashTaken}) {
			t.Fatalf("%s: entries %+v, results %v", name, entries, got)
		}
		if got := w.must(&wire.GetObject{BucketRef: ref, Key: name, Version: wire.LatestVersion}).(*wire.BucketObject); got.Info.ETag != "second" {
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
		w := newTrashWorld(t)
		dir := w.make(w.volume.Root, "d", ashlar.TypeDir)
		for n := range files {
			w.make(dir, fmt.Sprint(n), ashlar.TypeFile)
		}
		counter := &trashReads{Tx: w.tx}
		w.tx = counter
		w.removeAll(w.volume.Root)
		w.restore(w.trash("/d"))
		w.removeAll(w.volume.Root)
		for len(w.trash("/")) > 0 {
			w.must(&wire.EmptyTrash{TrashBatch: w.batch(w.trash("/"))})
		}
		return counter.n
	}
	if small, large := reads(50), reads(500); large > 12*small {
		t.Errorf("%d reads for 50 files, but %d for 500", small, large)
	}
}

func TestARollbackLeavesTheNewerVersionOfAFileInTheTrash(t *testing.T) {
	w := newTrashWorld(t)
	root := w.volume.Root
	f := w.make(root, "doc", ashlar.TypeFile)
	w.write(f, "old")
	w.must(&wire.SetXattr{Inode: f, Name: "user.a", Value: []byte("x")})
	s := w.take(&wire.CreateSnapshot{Volume: w.volume.ID})
	w.write(f, "newer")
	w.must(&wire.Remove{Parent: root, Name: "doc"})
	w.rollBack(s, 100)
	w.must(&wire.Rename{OldParent: root, OldName: "doc", NewParent: root, NewName: "doc.old"})
	w.restore(w.trash("/doc"))
	all := w.tree(root)
	old, newer := all[all[root].Entries["doc.old"]], all[all[root].Entries["doc"]]
	if old.Content != "old" || newer.Content != "newer" || newer.Xattrs["user.a"] != "x" {
		t.Errorf("the rollback has brought back %+v, and the trash %+v", old, newer)
	}
}

func TestARollbackTakesTheQuotasOfDeletedDirectoriesFromTheTrash(t *testing.T) {
	w := newTrashWorld(t)
	top := w.make(w.volume.Root, "top", ashlar.TypeDir)
	dir := top
	for range 3 {
		dir = w.make(dir, "dir", ashlar.TypeDir)
		w.must(&wire.SetQuota{Inode: dir, Set: wire.QuotaBytes, Bytes: 1 << 20})
		w.write(w.make(dir, "file", ashlar.TypeFile), "data")
	}
	want := w.quotas()
	s := w.take(&wire.CreateSnapshot{Volume: w.volume.ID})
	w.removeAll(top)
	w.must(&wire.Remove{Parent: w.volume.Root, Name: "top", Dir: true})
	w.rollBack(s, 2)
	_, err := namespace.Recount(w.tx, 1000)
	w.check(err)
	w.mem.Commit()
	if got := w.quotas(); !slices.Equal(got, want) {
		t.Errorf("the quotas are %+v, want %+v", got, want)
	}
}

func TestTheTrashCountsThePurgedEntriesOfATree(t *testing.T) {
	w := newTrashWorld(t)
	top := w.make(w.volume.Root, "top", ashlar.TypeDir)
	w.make(w.make(top, "inner", ashlar.TypeDir), "a", ashlar.TypeFile)
	w.make(top, "b", ashlar.TypeFile)
	w.make(top, "c", ashlar.TypeFile)
	w.removeAll(w.volume.Root)
	check := func(path string, want uint64) {
		t.Helper()
		var got uint64
		for _, g := range w.must(&wire.ListTrashGaps{ListTrash: wire.ListTrash{Volume: w.volume.ID, Path: path}}).(*wire.TrashGaps).List {
			got += g.Entries
		}
		if got != want {
			t.Errorf("%s lacks %d entries, want %d", path, got, want)
		}
	}
	check("/top", 0)
	w.purge(trash.PurgeLimits{Entries: 2})
	check("/top", 2)
	check("/to", 0)
	check("/top/b", 0)
	w.must(&wire.EmptyTrash{TrashBatch: w.batch(w.trash("/top/b"))})
	check("/", 3)
	w.purge(trash.PurgeLimits{}) // the rest expires
	check("/", 0)
}
