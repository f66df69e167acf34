package meta_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func (w *bucketWorld) volume() ashlar.VolumeID { return namespace.VolumeOfInode(&w.mem, w.root) }

// seal evaluates a request for a snapshot or a rollback as the leader does.
func (w *bucketWorld) seal(m wire.Message) (uint64, error) {
	_, err := w.do(m)
	need, ok := errors.AsType[*snapshot.NeedSnapshot](err)
	if !ok {
		return 0, err
	}
	w.background(snapshot.Prepare(&w.mem, w.env.Now, need))
	s, err := snapshot.Begin(&w.mem, w.env.Now, need)
	w.background(err)
	if err := snapshot.CheckRollback(&w.mem, need.Volume); err != nil {
		w.background(snapshot.Abandon(&w.mem, w.env.Now, need.Volume, s.ID, namespace.SnapshotPending))
		return 0, err
	}
	w.env.Sealed = s.ID
	w.must(m)
	w.env.Sealed = 0
	return s.ID, nil
}

func (w *bucketWorld) snapshot() uint64 {
	id, err := w.seal(&wire.CreateSnapshot{Volume: w.volume()})
	w.background(err)
	return id
}

func (w *bucketWorld) rollBack(to uint64) (safety uint64, err error) {
	if safety, err = w.seal(&wire.RollbackSnapshot{Volume: w.volume(), ID: to}); err != nil {
		return 0, err
	}
	for step := snapshot.RollbackMore; step != snapshot.RollbackEnded; {
		step, err = meta.ContinueRollback(w.view(), &w.env, w.volume(), 5)
		w.background(err)
		cuts, err := namespace.LayerChanges(&w.mem, key.VolumePartition)
		for _, n := range cuts {
			w.background(meta.Namespace.FinishLayerChange(&w.mem, w.env.Now, n.Layer))
		}
		w.background(err)
	}
	w.reap()
	w.checkInvariants()
	return safety, nil
}

func (w *bucketWorld) mustRollBack(to uint64) (safety uint64) {
	w.t.Helper()
	safety, err := w.rollBack(to)
	w.background(err)
	return safety
}

func (w *bucketWorld) deleteSnapshot(id uint64) {
	w.must(&wire.DeleteSnapshot{Volume: w.volume(), ID: id})
	all, err := namespace.Snapshots(&w.mem, w.volume())
	w.background(err)
	for _, s := range all {
		for d := (&snapshot.Deletion{Volume: s.Volume, ID: s.ID}); d != nil; w.background(err) {
			d, err = d.Continue(&w.mem, 7)
		}
	}
}

// versions describes every version of the bucket by its key and ID.
func (w *bucketWorld) versions() map[string]wire.BucketObject {
	all := map[string]wire.BucketObject{}
	for _, r := range w.listAll(wire.ListVersions) {
		o := *w.get(r.Key, r.Version)
		o.Content, o.Data, o.Arrived = 0, wire.Object{}, 0
		if strings.HasSuffix(o.Key, "/") && !strings.HasPrefix(o.Info.ETag, "etag") {
			o.Modified = 0 // of a directory that S3 has not written
		}
		all[fmt.Sprintf("%q %x", r.Key, r.Version)] = o
	}
	return all
}

// entries applies the differences between two snapshots to the entries of the first.
func (w *bucketWorld) entries(root ashlar.Inode, old map[wire.BucketEntry]bool, from, to uint64) map[wire.BucketEntry]bool {
	all := map[wire.BucketEntry]bool{}
	maps.Copy(all, old)
	for m := (&wire.ListBucketEntries{Volume: w.volume(), Root: root, From: from, To: to}); ; {
		page := w.must(m).(*wire.BucketEntryList)
		for _, e := range page.Removed {
			delete(all, e)
		}
		for _, e := range page.Added {
			all[e] = true
		}
		if m.After = page.Next; len(m.After) == 0 {
			return all
		}
	}
}

type bucketSnapshot struct {
	id       uint64
	versions map[string]wire.BucketObject
	entries  map[wire.BucketEntry]bool
}

// checkRolledBack compares the bucket with a snapshot. Only locks and locked versions may differ.
func (m *mixed) checkRolledBack(s bucketSnapshot, before map[string]wire.BucketObject) {
	after := m.versions()
	got, want := maps.Clone(after), maps.Clone(s.versions)
	for name, o := range before {
		if o.Lock.Mode == wire.NoRetention {
			continue
		}
		if after[name].Lock != o.Lock || after[name].Info.ETag != o.Info.ETag {
			m.fatalf("the locked version %+v\nhas become %+v", o, after[name])
		}
		for _, versions := range []map[string]wire.BucketObject{got, want} { // it may hide a delete marker, or take the null ID
			maps.DeleteFunc(versions, func(_ string, x wire.BucketObject) bool {
				return x.Key == o.Key && (x.Marker || x.Version == o.Version || o.Version == wire.NullVersion)
			})
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		m.fatalf("after the rollback to %d (-want +got):\n%s", s.id, diff)
	}
}

// I-13.
func TestSnapshotsAndRollbacksKeepEveryVersionUnderRandomOperations(t *testing.T) {
	forSeeds(t, func(w *bucketWorld, s wire.BucketSettings) {
		m := &mixed{bucketWorld: w, dir: w.at("/b"), lockable: s.ObjectLock, keys: w.randomKeys()}
		w.must(&wire.SetTrash{Volume: "main", Retention: pick(w, 0, int64(time.Hour))})
		var taken []bucketSnapshot
		record := func(id uint64, versions map[string]wire.BucketObject) {
			taken = append(taken, bucketSnapshot{id, versions, w.entries(m.dir, nil, 0, id)})
		}
		for range 8 {
			for range 12 {
				pick(w, m.stepFile, m.stepBucket, m.stepBucket)()
			}
			if versions := w.versions(); len(taken) == 0 || w.one(2) {
				record(w.snapshot(), versions)
			} else if to := pick(w, taken...); w.one(5) {
				w.deleteSnapshot(to.id)
				taken = slices.DeleteFunc(taken, func(s bucketSnapshot) bool { return s.id == to.id })
			} else if safety, err := w.rollBack(to.id); err == nil {
				record(safety, versions)
				m.checkRolledBack(to, versions)
			} else if !errors.Is(err, ashlar.NotOwner) || !s.ObjectLock {
				w.fatalf("%v", err)
			}
		}
		m.check()
		for n, s := range taken {
			older := taken[w.rng.IntN(n+1)]
			if !maps.Equal(w.entries(m.dir, nil, 0, s.id), s.entries) || !maps.Equal(w.entries(m.dir, older.entries, older.id, s.id), s.entries) {
				w.fatalf("the entries of snapshot %d have changed, or do not follow from those of %d", s.id, older.id)
			}
		}
	})
}

func (w *bucketWorld) putRetained(name string) *wire.BucketObject {
	m := w.putOf(name, 5)
	m.Lock = wire.ObjectLock{Mode: wire.Compliance, Until: w.env.Now + int64(time.Hour)}
	return w.must(m).(*wire.BucketObject)
}

// I-13.
func TestARollbackKeepsANewerLockedVersionAsAnOldVersion(t *testing.T) {
	w := newBucketWorld(t, 1, withLock)
	first := w.put("dir/a", 5)
	id := w.snapshot()
	unlocked, locked := w.put("dir/a", 5), []*wire.BucketObject{w.putRetained("dir/a"), w.putRetained("dir/a"), w.putRetained("new/b"), w.putRetained("c//d")}
	w.must(&wire.SetObject{BucketRef: w.ref, Key: "dir/a", Version: first.Version, SetLegalHold: true, Lock: wire.ObjectLock{LegalHold: wire.LegalHoldOn}})
	w.mustRollBack(id)
	if got := w.listAll(wire.ListCurrent); len(got) != 1 || got[0].ETag != first.Info.ETag || w.get("dir/a", unlocked.Version) != nil {
		t.Errorf("the current objects are %+v, or the unlocked version is left", got)
	}
	for _, o := range append(locked, first) {
		w.expect(ashlar.NotOwner, &wire.DeleteObject{BucketRef: w.ref, Key: o.Key, Version: o.Version, Bypass: true})
	}
	w.expect(ashlar.NotOwner, &wire.Rename{OldParent: w.at("/b"), OldName: "dir", NewParent: w.root, NewName: "moved"})
}

// I-13.
func TestARollbackThatWouldRemoveALockedBucketIsRefused(t *testing.T) {
	w := newBucketWorld(t, 1, versioned)
	id := w.snapshot()
	w.ref = wire.BucketRef{Name: "vault", ID: 8}
	w.must(&wire.CreateBucket{BucketRef: w.ref, Volume: "main", Path: "/vault", Settings: withLock})
	o := w.putRetained("ledger")
	if _, err := w.rollBack(id); !errors.Is(err, ashlar.NotOwner) || !strings.Contains(err.Error(), "vault/ledger") || w.get(o.Key, o.Version) == nil {
		t.Fatalf("got %v", err)
	}
	w.pass(2*time.Hour, 2*time.Hour)
	w.mustRollBack(id)
	w.expect(ashlar.NotExist, &wire.GetObject{BucketRef: w.ref, Key: o.Key})
}

func TestARollbackRestoresARemovedBucketAndItsConfiguration(t *testing.T) {
	w := newBucketWorld(t, 1, versioned)
	w.must(&wire.PutDocuments{Documents: []wire.Document{{Name: "bucket/b", Value: []byte("policy")}}})
	for _, name := range []string{"a", "a", "a/b", "c/"} {
		w.put(name, 0)
	}
	want, id := w.versions(), w.snapshot()
	w.removeTree(w.at("/b"))
	w.purge()
	w.must(&wire.CreateBucket{BucketRef: wire.BucketRef{Name: "b", ID: 9}, Volume: "main", Path: "/other"})
	w.must(&wire.BeginUpload{BucketRef: wire.BucketRef{Name: "b", ID: 9}, Key: "unfinished"})
	revision, err := document.Revision(&w.mem)
	w.background(err)
	w.must(&wire.PutDocuments{Documents: []wire.Document{{Name: "bucket/b", Version: revision, Value: []byte("other")}}})
	w.mustRollBack(id)
	value, _, err := document.Value(&w.mem, "bucket/b")
	if diff := cmp.Diff(want, w.versions()); diff != "" || string(value) != "policy" || err != nil {
		t.Errorf("the configuration is %q (%v), and the versions differ by:\n%s", value, err, diff)
	}
}

func TestARollbackToASnapshotWithoutBucketsIsRefused(t *testing.T) {
	w := newBucketWorld(t, 1, versioned)
	id := w.snapshot()
	w.mem.Delete(key.BucketSnapshots()) // as in metadata from before snapshots had buckets
	w.mem.Commit()
	w.snapshot()
	if _, err := w.rollBack(id); !errors.Is(err, ashlar.Busy) {
		t.Errorf("got %v", err)
	}
}

// restoreTrash restores all entries of the trash, the most recently deleted first.
func (w *bucketWorld) restoreTrash() {
	m := &wire.RestoreTrash{TrashBatch: wire.TrashBatch{Volume: w.volume()}}
	for _, e := range w.must(&wire.ListTrash{Volume: w.volume()}).(*wire.TrashPage).Entries {
		m.IDs = append(m.IDs, e.ID)
	}
	w.must(m)
	w.checkInvariants()
}

func TestTheTrashRestoresANullVersionAsTheCurrentObject(t *testing.T) {
	for _, order := range [][]int{{0, 1}, {1, 0}} {
		w := newBucketWorld(t, 1, versioned)
		w.must(&wire.SetTrash{Volume: "main", Retention: int64(time.Hour)})
		w.put("report", 0)
		w.must(&wire.SetBucket{BucketRef: w.ref, SetVersioning: true, Settings: wire.BucketSettings{Versioning: wire.VersioningSuspended}})
		w.put("report", 0)
		want := w.listAll(wire.ListVersions)
		for _, n := range order {
			w.must(&wire.DeleteObject{BucketRef: w.ref, Key: "report", Version: want[n].Version})
		}
		w.restoreTrash()
		if got := w.listAll(wire.ListVersions); !slices.Equal(got, want) {
			t.Errorf("deleted in the order %v:\n got %+v\nwant %+v", order, got, want)
		}
	}
}

func TestTheTrashRestoresAnObjectWhoseKeyHasBecomeADirectory(t *testing.T) {
	w := newBucketWorld(t, 1, versioned)
	w.must(&wire.SetTrash{Volume: "main", Retention: int64(time.Hour)})
	w.put("p", 0)
	w.put("p/q", 0)
	want := w.listAll(wire.ListVersions)
	for _, v := range want {
		w.must(&wire.DeleteObject{BucketRef: w.ref, Key: v.Key, Version: v.Version})
	}
	w.restoreTrash()
	if got := w.listAll(wire.ListVersions); !slices.Equal(got, want) {
		t.Errorf(" got %+v\nwant %+v", got, want)
	}
}

func TestTheTrashRestoresAnObjectWhoseDirectoryHasBecomeAFile(t *testing.T) {
	for _, name := range []string{"p/q", "p/q/r"} {
		w := newBucketWorld(t, 1, versioned)
		w.must(&wire.SetTrash{Volume: "main", Retention: int64(time.Hour)})
		var want []row
		for _, key := range []string{name, "p"} {
			w.put(key, 0)
			v := w.listAll(wire.ListVersions)
			want = append(v, want...)
			w.must(&wire.DeleteObject{BucketRef: w.ref, Key: key, Version: v[0].Version})
		}
		w.restoreTrash()
		if got := w.listAll(wire.ListVersions); !slices.Equal(got, want) {
			t.Errorf(" got %+v\nwant %+v", got, want)
		}
	}
}

func TestTheTrashRestoresAllVersionsInTheirOrder(t *testing.T) {
	for _, name := range []string{"dir/report", "a//b", "folder/"} {
		for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 0, 2}, {1, 2, 0}, {0, 2, 1}, {2, 0, 1}, {1}} {
			w := newBucketWorld(t, 1, versioned)
			w.must(&wire.SetTrash{Volume: "main", Retention: int64(time.Hour)})
			for range 3 {
				w.put(name, 0)
			}
			want := w.listAll(wire.ListVersions)
			for _, n := range order {
				w.must(&wire.DeleteObject{BucketRef: w.ref, Key: name, Version: want[n].Version})
			}
			w.restoreTrash()
			if got := w.listAll(wire.ListVersions); !slices.Equal(got, want) {
				t.Errorf("%s, deleted in the order %v:\n got %+v\nwant %+v", name, order, got, want)
			}
		}
	}
}
