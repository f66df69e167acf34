package buckets_test

import (
	"errors"
	"time"

	"filippo.io/age"
	"github.com/google/go-cmp/cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/buckets"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const settingsFile = "/" + stream.BucketStateDir + "/" + stream.BucketStateFile

// createVault creates the bucket with two versions of "dir/a", which are locked for three years.
func (w *world) createVault() {
	w.createBucket(true)
	_, err := w.c.Admin().UpdateBucket(w.ctx, w.Record, admin.BucketChange{Lock: &admin.Retention{Mode: "compliance", Years: 3}})
	w.must(err)
	w.put("dir/a", "monday")
	w.put("dir/a", "tuesday")
}

func (w *world) expectSameVersions(name string) {
	w.t.Helper()
	if diff := cmp.Diff(w.describe(w.name).Versions, w.describe(name).Versions); diff != "" {
		w.t.Errorf("the versions of %s differ:\n%s", name, diff)
	}
}

func (w *world) lowerMaximum() {
	w.createVault()
	b, a, name := w.backUp(), w.c.Admin(), w.newVolume(w.name+"-copy").Name()
	_, err := a.UpdateBucket(w.ctx, w.Record, admin.BucketChange{Lock: &admin.Retention{}})
	w.must(errors.Join(err, a.SetMaxRetention(w.ctx, admin.Retention{Days: 30})))
	defer func() { w.must(a.SetMaxRetention(w.ctx, admin.Retention{Years: 100})) }()
	w.restoreFiles(b, "/b", name, "/admin")
	w.expectRestore(name, "/admin", buckets.Options{All: true, Name: name}, "")
	w.expectSameVersions(name)
	if info, err := a.Bucket(w.ctx, name); err != nil || info.Retention != (admin.Retention{Mode: "compliance", Days: 30}) {
		w.t.Errorf("the bucket is %+v: %v", info, err)
	}
	tooLate := time.Now().AddDate(0, 0, 31).UnixNano()
	put := &wire.PutObject{BucketRef: wire.BucketRef{Name: name, ID: w.bucket(name).ID}, Key: "new", Lock: wire.ObjectLock{Mode: wire.Compliance, Until: tooLate}}
	if err := plumbing.Wire(a).Do(w.ctx, put, new(wire.BucketObject)); !errors.Is(err, ashlar.Invalid) {
		w.t.Errorf("a new lock beyond the maximum: %v", err)
	}

	byClient := *w
	byClient.c = w.user
	byClient.restoreFiles(b, "/b", name, "/client")
	w.expectRestore(name, "/client", buckets.Options{All: true, Name: name + "2"}, "")
	for _, v := range w.describe(name + "2").Versions {
		if v.Lock.Mode != wire.Compliance || v.Lock.Until >= tooLate || v.Lock.Until < time.Now().AddDate(0, 0, 29).UnixNano() {
			w.t.Errorf("a client's copy has the version %+v", v)
		}
	}
}

func (w *world) lostSettings() {
	w.createVault()
	// The bucket has been restored several times before.
	w.must(plumbing.Wire(w.c.Admin()).Do(w.ctx, &wire.ImportBucket{BucketRef: w.ref(), Traits: wire.BucketTraits{Generation: 5}}, &wire.Empty{}))
	newest := w.put("dir/a", "wednesday").Version
	outer, err := w.c.Admin().CreateBucket(w.ctx, w.name+"-outer", admin.BucketOptions{Volume: w.name, Path: "/"})
	w.must(err)
	b, v := w.backUp(), w.newVolume(w.name+"-copy")
	w.removeBucket(&outer.Bucket)
	name := v.Name()
	h := w.restoreFiles(b, "", name, "/")
	w.must(v.Remove("b" + settingsFile))
	for _, o := range []buckets.Options{{Stream: h}, {All: true}} {
		w.expectRestore(name, "/", o, "would expose", "`ashlar bucket restore "+name+":/b --name NAME`")
	}
	w.expectRestore(name, "/b", buckets.Options{All: true, Name: name}, "")
	w.expectRestore(name, "/", buckets.Options{All: true}, "")
	w.expectSameVersions(name)
	if o := w.object(&wire.PutObject{BucketRef: wire.BucketRef{Name: name, ID: w.bucket(name).ID}, Key: "dir/a"}); o.Version <= newest || w.bucket(name).PublicRead {
		w.t.Errorf("the version %x follows %x in the bucket %+v", o.Version, newest, w.bucket(name))
	}
}

func (w *world) lostSettingsInABucket() {
	w.createVault()
	b, v := w.backUp(), w.newVolume(w.name+"-copy")
	for name, part := range map[string]string{w.name + "-whole": "", w.name + "-part": "/dir"} {
		_, err := w.c.Admin().CreateBucket(w.ctx, name, admin.BucketOptions{Volume: v.Name(), Path: "/" + name, Versioning: true, ObjectLock: true})
		w.must(err)
		r, err := w.repo.Read(w.ctx, b.ID, repository.ReadOptions{Identities: []age.Identity{w.key}, Path: "/b" + part, Versions: part != ""})
		w.must(err)
		_, err = stream.RestoreVolume(w.ctx, w.c, r, v.Name(), name+part, stream.RestoreOptions{})
		w.must(errors.Join(err, r.Close(), v.Remove(name+part+settingsFile)))
		w.expectRestore(v.Name(), name+part, buckets.Options{Stream: r.Header()}, "")
		w.expectSameVersions(name)
	}
}
