package bucket_test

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
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// seal evaluates a request for a snapshot or a rollback as the leader does.
func (w *bucketWorld) seal(m wire.Message) (uint64, error) {
	_, err := w.Do(m)
	need, ok := errors.AsType[*snapshot.NeedSnapshot](err)
	if !ok {
		return 0, err
	}
	w.Background(snapshot.Prepare(&w.Mem, w.Env.Now, need))
	s, err := snapshot.Begin(&w.Mem, w.Env.Now, need)
	w.Background(err)
	if err := snapshot.CheckRollback(&w.Mem, need.Volume); err != nil {
		w.Background(snapshot.Abandon(&w.Mem, w.Env.Now, need.Volume, s.ID, namespace.SnapshotPending))
		return 0, err
	}
	w.Env.Sealed = s.ID
	w.Must(m)
	w.Env.Sealed = 0
	return s.ID, nil
}

func (w *bucketWorld) snapshot() uint64 {
	id, err := w.seal(&wire.CreateSnapshot{Volume: w.Volume()})
	w.Background(err)
	return id
}

func (w *bucketWorld) rollBack(to uint64) (safety uint64, err error) {
	if safety, err = w.seal(&wire.RollbackSnapshot{Volume: w.Volume(), ID: to}); err != nil {
		return 0, err
	}
	for step := snapshot.RollbackMore; step != snapshot.RollbackEnded; {
		step, err = meta.ContinueRollback(w.View(), &w.Env, w.Volume(), 5)
		w.Background(err)
		cuts, err := namespace.LayerChanges(&w.Mem, key.VolumePartition)
		for _, n := range cuts {
			w.Background(meta.Namespace.FinishLayerChange(&w.Mem, w.Env.Now, n.Layer))
		}
		w.Background(err)
	}
	w.Reap()
	w.CheckInvariants()
	return safety, nil
}

func (w *bucketWorld) mustRollBack(to uint64) (safety uint64) {
	w.T.Helper()
	safety, err := w.rollBack(to)
	w.Background(err)
	return safety
}

func (w *bucketWorld) deleteSnapshot(id uint64) {
	w.Must(&wire.DeleteSnapshot{Volume: w.Volume(), ID: id})
	all, err := namespace.Snapshots(&w.Mem, w.Volume())
	w.Background(err)
	for _, s := range all {
		for d := (&snapshot.Deletion{Volume: s.Volume, ID: s.ID}); d != nil; w.Background(err) {
			d, err = d.Continue(&w.Mem, 7)
		}
	}
}

// versions describes every version of the bucket by its key and ID.
func (w *bucketWorld) versions() map[string]wire.BucketObject {
	all := map[string]wire.BucketObject{}
	for _, r := range w.listAll(wire.ListVersions) {
		o := *w.Get(r.Key, r.Version)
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
	for m := (&wire.ListBucketEntries{Volume: w.Volume(), Root: root, From: from, To: to}); ; {
		page := w.Must(m).(*wire.BucketEntryList)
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
			m.Fatalf("the locked version %+v\nhas become %+v", o, after[name])
		}
		for _, versions := range []map[string]wire.BucketObject{got, want} { // it may hide a delete marker, or take the null ID
			maps.DeleteFunc(versions, func(_ string, x wire.BucketObject) bool {
				return x.Key == o.Key && (x.Marker || x.Version == o.Version || o.Version == wire.NullVersion)
			})
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		m.Fatalf("after the rollback to %d (-want +got):\n%s", s.id, diff)
	}
}

// I-13.
func TestSnapshotsAndRollbacksKeepEveryVersionUnderRandomOperations(t *testing.T) {
	forSeeds(t, func(w *bucketWorld, s wire.BucketSettings) {
		m := &mixed{bucketWorld: w, dir: w.At("/b"), lockable: s.ObjectLock, keys: w.randomKeys()}
		w.Must(&wire.SetTrash{Volume: "main", Retention: pick(w, 0, int64(time.Hour))})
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
				w.Fatalf("%v", err)
			}
		}
		m.check()
		for n, s := range taken {
			older := taken[w.Rand.IntN(n+1)]
			if !maps.Equal(w.entries(m.dir, nil, 0, s.id), s.entries) || !maps.Equal(w.entries(m.dir, older.entries, older.id, s.id), s.entries) {
				w.Fatalf("the entries of snapshot %d have changed, or do not follow from those of %d", s.id, older.id)
			}
		}
	})
}

func (w *bucketWorld) putRetained(name string) *wire.BucketObject {
	m := w.PutOf(name, 5)
	m.Lock = wire.ObjectLock{Mode: wire.Compliance, Until: w.Env.Now + int64(time.Hour)}
	return w.Must(m).(*wire.BucketObject)
}

// I-13.
func TestARollbackKeepsANewerLockedVersionAsAnOldVersion(t *testing.T) {
	w := newBucketWorld(t, 1, namespacetest.WithLock)
	first := w.Put("dir/a", 5)
	id := w.snapshot()
	unlocked, locked := w.Put("dir/a", 5), []*wire.BucketObject{w.putRetained("dir/a"), w.putRetained("dir/a"), w.putRetained("new/b"), w.putRetained("c//d")}
	w.Must(&wire.SetObject{BucketRef: w.Ref, Key: "dir/a", Version: first.Version, SetLegalHold: true, Lock: wire.ObjectLock{LegalHold: wire.LegalHoldOn}})
	w.mustRollBack(id)
	if got := w.listAll(wire.ListCurrent); len(got) != 1 || got[0].ETag != first.Info.ETag || w.Get("dir/a", unlocked.Version) != nil {
		t.Errorf("the current objects are %+v, or the unlocked version is left", got)
	}
	for _, o := range append(locked, first) {
		w.Expect(ashlar.NotOwner, &wire.DeleteObject{BucketRef: w.Ref, Key: o.Key, Version: o.Version, Bypass: true})
	}
	w.Expect(ashlar.NotOwner, &wire.Rename{OldParent: w.At("/b"), OldName: "dir", NewParent: w.Root, NewName: "moved"})
}

// I-13.
func TestARollbackThatWouldRemoveALockedBucketIsRefused(t *testing.T) {
	w := newBucketWorld(t, 1, namespacetest.Versioned)
	id := w.snapshot()
	w.Ref = wire.BucketRef{Name: "vault", ID: 8}
	w.Must(&wire.CreateBucket{BucketRef: w.Ref, Volume: "main", Path: "/vault", Settings: namespacetest.WithLock})
	o := w.putRetained("ledger")
	if _, err := w.rollBack(id); !errors.Is(err, ashlar.NotOwner) || !strings.Contains(err.Error(), "vault/ledger") || w.Get(o.Key, o.Version) == nil {
		t.Fatalf("got %v", err)
	}
	w.pass(2*time.Hour, 2*time.Hour)
	w.mustRollBack(id)
	w.Expect(ashlar.NotExist, &wire.GetObject{BucketRef: w.Ref, Key: o.Key})
}

func TestARollbackRestoresARemovedBucketAndItsConfiguration(t *testing.T) {
	w := newBucketWorld(t, 1, namespacetest.Versioned)
	w.Must(&wire.PutDocuments{Documents: []wire.Document{{Name: "bucket/b", Value: []byte("policy")}}})
	for _, name := range []string{"a", "a", "a/b", "c/"} {
		w.Put(name, 0)
	}
	want, id := w.versions(), w.snapshot()
	w.removeTree(w.At("/b"))
	w.purge()
	w.Must(&wire.CreateBucket{BucketRef: wire.BucketRef{Name: "b", ID: 9}, Volume: "main", Path: "/other"})
	w.Must(&wire.BeginUpload{BucketRef: wire.BucketRef{Name: "b", ID: 9}, Key: "unfinished"})
	revision, err := document.Revision(&w.Mem)
	w.Background(err)
	w.Must(&wire.PutDocuments{Documents: []wire.Document{{Name: "bucket/b", Version: revision, Value: []byte("other")}}})
	w.mustRollBack(id)
	value, _, err := document.Value(&w.Mem, "bucket/b")
	if diff := cmp.Diff(want, w.versions()); diff != "" || string(value) != "policy" || err != nil {
		t.Errorf("the configuration is %q (%v), and the versions differ by:\n%s", value, err, diff)
	}
}

func TestARollbackToASnapshotWithoutBucketsIsRefused(t *testing.T) {
	w := newBucketWorld(t, 1, namespacetest.Versioned)
	id := w.snapshot()
	w.Mem.Delete(key.BucketSnapshots()) // as in metadata from before snapshots had buckets
	w.Mem.Commit()
	w.snapshot()
	if _, err := w.rollBack(id); !errors.Is(err, ashlar.Busy) {
		t.Errorf("got %v", err)
	}
}

func TestTheTrashRestoresANullVersionAsTheCurrentObject(t *testing.T) {
	for _, order := range [][]int{{0, 1}, {1, 0}} {
		w := newBucketWorld(t, 1, namespacetest.Versioned)
		w.Must(&wire.SetTrash{Volume: "main", Retention: int64(time.Hour)})
		w.Put("report", 0)
		w.Must(&wire.SetBucket{BucketRef: w.Ref, SetVersioning: true, Settings: wire.BucketSettings{Versioning: wire.VersioningSuspended}})
		w.Put("report", 0)
		want := w.listAll(wire.ListVersions)
		for _, n := range order {
			w.Must(&wire.DeleteObject{BucketRef: w.Ref, Key: "report", Version: want[n].Version})
		}
		w.RestoreTrash()
		if got := w.listAll(wire.ListVersions); !slices.Equal(got, want) {
			t.Errorf("deleted in the order %v:\n got %+v\nwant %+v", order, got, want)
		}
	}
}

func TestTheTrashRestoresAnObjectWhoseKeyHasBecomeADirectory(t *testing.T) {
	w := newBucketWorld(t, 1, namespacetest.Versioned)
	w.Must(&wire.SetTrash{Volume: "main", Retention: int64(time.Hour)})
	w.Put("p", 0)
	w.Put("p/q", 0)
	want := w.listAll(wire.ListVersions)
	for _, v := range want {
		w.Must(&wire.DeleteObject{BucketRef: w.Ref, Key: v.Key, Version: v.Version})
	}
	w.RestoreTrash()
	if got := w.listAll(wire.ListVersions); !slices.Equal(got, want) {
		t.Errorf(" got %+v\nwant %+v", got, want)
	}
}

func TestTheTrashRestoresAnObjectWhoseDirectoryHasBecomeAFile(t *testing.T) {
	for _, name := range []string{"p/q", "p/q/r"} {
		w := newBucketWorld(t, 1, namespacetest.Versioned)
		w.Must(&wire.SetTrash{Volume: "main", Retention: int64(time.Hour)})
		var want []row
		for _, key := range []string{name, "p"} {
			w.Put(key, 0)
			v := w.listAll(wire.ListVersions)
			want = append(v, want...)
			w.Must(&wire.DeleteObject{BucketRef: w.Ref, Key: key, Version: v[0].Version})
		}
		w.RestoreTrash()
		if got := w.listAll(wire.ListVersions); !slices.Equal(got, want) {
			t.Errorf(" got %+v\nwant %+v", got, want)
		}
	}
}

func TestTheTrashRestoresAllVersionsInTheirOrder(t *testing.T) {
	for _, name := range []string{"dir/report", "a//b", "folder/"} {
		for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 0, 2}, {1, 2, 0}, {0, 2, 1}, {2, 0, 1}, {1}} {
			w := newBucketWorld(t, 1, namespacetest.Versioned)
			w.Must(&wire.SetTrash{Volume: "main", Retention: int64(time.Hour)})
			for range 3 {
				w.Put(name, 0)
			}
			want := w.listAll(wire.ListVersions)
			for _, n := range order {
				w.Must(&wire.DeleteObject{BucketRef: w.Ref, Key: name, Version: want[n].Version})
			}
			w.RestoreTrash()
			if got := w.listAll(wire.ListVersions); !slices.Equal(got, want) {
				t.Errorf("%s, deleted in the order %v:\n got %+v\nwant %+v", name, order, got, want)
			}
		}
	}
}
