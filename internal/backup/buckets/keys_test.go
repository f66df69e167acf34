package buckets_test

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"filippo.io/age"
	"github.com/google/go-cmp/cmp"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/buckets"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness/randombucket"
)

// The cases of TestOnACluster in this file concern the keys of objects that have no path.

func (w *world) excludedKeys() {
	exclude := []string{"/b/dir", "d"}
	w.createBucket(false)
	w.put("dir/returns", "old")
	newer := w.put("dir/returns", "new")
	w.put("leaves/file", "old")
	tagged := w.put("dir/tagged", "old")
	w.put("dir/tagged", "new")
	w.backUp(exclude...)

	// An excluded version changes, another gets an included path, and an included file becomes an excluded version.
	w.object(&wire.SetObject{BucketRef: w.ref(), Key: "dir/tagged", Version: tagged.Version, SetTags: true, Tags: []wire.Pair{{Name: "a", Value: "b"}}})
	w.object(&wire.DeleteObject{BucketRef: w.ref(), Key: "dir/returns", Version: newer.Version})
	w.must(errors.Join(w.Files.Rename("b/dir/returns", "b/returned"), w.Files.Rename("b/leaves", "b/dir/left")))
	w.put("dir/left/file", "new")
	last := w.backUp(exclude...)
	for range 3 {
		w.must(w.Change(w.ctx, w.rng, 30))
		last = w.backUp(exclude...)
	}
	w.restoreBackup(last)
	w.expectRestore(w.name+"-copy", "/b", buckets.Options{All: true, Name: w.name + "-copy"}, "")
	want := slices.DeleteFunc(w.describe(w.name).Versions, func(v randombucket.Version) bool { return strings.HasPrefix(v.Key, "dir/") || v.Key == "c//d" })
	if diff := cmp.Diff(want, w.describe(w.name+"-copy").Versions); diff != "" {
		w.t.Errorf("the copy differs:\n%s", diff)
	}
}

func (w *world) foundByKey() {
	w.createBucket(false)
	long := "gone/" + strings.Repeat("x", 300) + "/report"
	for _, key := range []string{"dir/report", "dir/report", "dir//report", long} {
		w.put(key, key[:min(len(key), 32)])
	}
	b, keys := w.backUp(), []age.Identity{w.key}
	old, unmapped, deep := "old version /b/dir/report", "unmapped object /b/dir//report", "unmapped object /b/"+long
	var got []string
	note := func(f repository.File) error {
		if f.Object.Kind != "" {
			got = append(got, f.Object.Kind+" "+f.Object.Path)
		}
		return fs.SkipDir
	}
	expect := func(what string, want ...string) {
		if slices.Sort(got); !slices.Equal(got, want) {
			w.t.Errorf("%s: got %q, want %q", what, got, want)
		}
		got = nil
	}
	for pattern, want := range map[string][]string{"report": {old, unmapped, deep}, "/b/dir/rep*": {old, unmapped}} {
		found, err := w.repo.Find(w.ctx, repository.FindOptions{Identities: keys, Pattern: pattern})
		w.must(err)
		for _, v := range found {
			_ = note(v.File)
		}
		expect("find "+pattern, want...)
	}
	r, err := w.repo.Read(w.ctx, b.ID, repository.ReadOptions{Identities: keys})
	w.must(err)
	for path, want := range map[string][]string{"/": nil, "/b": {deep}, "/b/dir": {old, unmapped}, "/b/gone": {deep}} {
		w.must(r.WalkWithObjects(w.ctx, path, note))
		expect("list "+path, want...)
	}
	w.must(r.Close())
	for path, want := range map[string]int{"/b": 0, "/b/dir": 2, "/b/dir//report": 0} {
		r, err := w.repo.Read(w.ctx, b.ID, repository.ReadOptions{Identities: keys, Path: path})
		w.must(err)
		if w.must(r.Close()); r.OmittedObjects() != want {
			w.t.Errorf("a restore of %s omits %d objects, want %d", path, r.OmittedObjects(), want)
		}
	}
	h := w.restoreFiles(b, "/b/dir//report", w.name, "/b")
	w.expectRestore(w.name, "/b", buckets.Options{Stream: h})
	if o := w.object(&wire.GetObject{BucketRef: w.ref(), Key: "report"}); o.Info.ETag != "dir//report" {
		w.t.Errorf("the unmapped object was restored as %+v", o)
	}
}

func (w *world) partWithVersions() {
	w.createBucket(false)
	for n, key := range []string{"dir/a", "dir/a", "dir//a", "dir/" + strings.Repeat("x", 300), "gone/a", "other", "other"} {
		w.put(key, fmt.Sprint(n))
	}
	w.object(&wire.DeleteObject{BucketRef: w.ref(), Key: "gone/a"})
	want := slices.DeleteFunc(w.describe(w.name).Versions, func(v randombucket.Version) bool { return v.Key == "other" })
	b, name := w.backUp(), w.newVolume(w.name+"-copy").Name()
	_, err := w.Objects.Admin().CreateBucket(w.ctx, name, admin.BucketOptions{Volume: name, Path: "/new", Versioning: true})
	w.must(err)
	restore := func(path, target, problem string) {
		w.t.Helper()
		r, err := w.repo.Read(w.ctx, b.ID, repository.ReadOptions{Identities: []age.Identity{w.key}, Path: path, Versions: true})
		w.must(err)
		_, err = stream.RestoreVolume(w.ctx, w.c, r, name, target, stream.RestoreOptions{})
		if w.must(errors.Join(err, r.Close())); r.OmittedObjects() != 0 {
			w.t.Errorf("a restore of %s omits %d objects", path, r.OmittedObjects())
		}
		w.expectRestore(name, target, buckets.Options{Stream: r.Header()}, problem)
	}
	restore("/b/dir", "/new/dir", "")
	restore("/b/gone", "/new/gone", "")
	// An empty target is a folder object.
	got := slices.DeleteFunc(w.describe(name).Versions, func(v randombucket.Version) bool { return v.Key == "gone/" })
	if diff := cmp.Diff(want, got); diff != "" || w.bucket(name).PublicRead {
		w.t.Errorf("the bucket is %+v, and its versions differ:\n%s", w.bucket(name), diff)
	}
	restore("/b/dir", "/outside", "--name NAME")
	w.expectRestore(name, "/outside", buckets.Options{All: true, Name: name + "-part"}, "")
	if got := w.describe(name + "-part").Versions; len(got) != 4 || !slices.ContainsFunc(got, func(v randombucket.Version) bool { return v.Key == "/a" }) {
		w.t.Errorf("the part has the versions %+v", got)
	}
}
