package buckets_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/buckets"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

// The cases of TestOnACluster in this file concern which copies a restore trusts, and which bases an increment accepts.

// restoreFiles restores a path of a backup, and leaves its buckets as copies.
func (w *world) restoreFiles(b repository.Backup, path, volume, dir string) stream.Header {
	w.t.Helper()
	r, err := w.repo.Read(w.ctx, b.ID, repository.ReadOptions{Identities: []age.Identity{w.key}, Path: path})
	w.must(err)
	_, err = stream.RestoreVolume(w.ctx, w.c, r, volume, dir, stream.RestoreOptions{})
	w.must(errors.Join(err, r.Close()))
	return r.Header()
}

// expectRestore checks the results of a restore. Each element of want is a part of a problem, or "" for a success.
func (w *world) expectRestore(volume, dir string, o buckets.Options, want ...string) {
	w.t.Helper()
	results, err := buckets.Restore(w.ctx, w.c, volume, dir, o)
	if err != nil || !slices.EqualFunc(results, want, func(r buckets.Result, problem string) bool {
		return strings.Contains(r.Problem, problem) && (problem == "") == (r.Problem == "")
	}) {
		w.t.Fatalf("got %+v, %v; want the problems %q", results, err, want)
	}
}

func (w *world) removeBucket(b *admin.Bucket) {
	w.must(w.Objects.Admin().RemoveBucket(w.ctx, b, admin.RemoveBucketOptions{KeepFiles: true, Purge: true}))
}

func (w *world) bucket(name string) *admin.Bucket {
	w.t.Helper()
	info, err := w.Objects.Admin().Bucket(w.ctx, name)
	w.must(err)
	return &info.Bucket
}

// addStaleCopy creates the bucket with a copy of it in /old/b, and a second bucket that lies deeper.
func (w *world) addStaleCopy() (deep *admin.Bucket) {
	w.createBucket(false)
	w.put("file", "monday")
	src := w.snapshot()
	_, err := stream.RestoreVolume(w.ctx, w.c, src, w.name, "/old", stream.RestoreOptions{})
	w.must(errors.Join(err, w.Files.MkdirAll("x/y/z", 0o755)))
	w.taken[0].Name = "" // the next stream is a full one
	info, err := w.Objects.Admin().CreateBucket(w.ctx, w.name+"-logs", admin.BucketOptions{Volume: w.name, Path: "/x/y/z/logs"})
	w.must(err)
	w.put("file", "tuesday")
	return &info.Bucket
}

func (w *world) checkNewestIsServed() {
	w.t.Helper()
	if b, o := w.bucket(w.name), w.object(&wire.GetObject{BucketRef: w.ref(), Key: "file"}); b.Path != "/b" || o.Info.ETag != "tuesday" {
		w.t.Errorf("the bucket is %+v, with the object %+v", b, o)
	}
	w.bucket(w.name + "-logs")
}

func (w *world) staleCopy() {
	deep, b := w.addStaleCopy(), w.backUp()
	w.removeBucket(w.Record)
	w.removeBucket(deep)
	v := w.newVolume(w.name + "-copy")
	h := w.restoreFiles(b, "", v.Name(), "/")
	// An older sender leaves the mark as it is.
	w.must(v.SetXattr("old/b/"+stream.BucketStateDir, wire.SavedBucketXattr, []byte(w.name), 0))
	w.expectRestore(v.Name(), "/", buckets.Options{Stream: h}, "", "")
	w.checkNewestIsServed()
	w.expectRestore(v.Name(), "/", buckets.Options{Stream: h}) // a site restore repeats the call
}

func (w *world) staleReceivedCopy() {
	deep, volume := w.addStaleCopy(), w.newVolume(w.name+"-copy").Name()
	w.send()
	w.removeBucket(w.Record)
	w.removeBucket(deep)
	w.expectRestore(volume, "/", buckets.Options{All: true}, "", "", "outdated or forged")
	w.checkNewestIsServed()
	w.expectRestore(volume, "/old/b", buckets.Options{All: true, Name: w.name + "-old"}, "")
}

func (w *world) missing() {
	w.createBucket(false)
	_, err := w.Objects.Admin().CreateBucket(w.ctx, w.name+"-cache", admin.BucketOptions{Volume: w.name, Path: "/cache"})
	w.must(err)
	b, v := w.backUp("/cache"), w.newVolume(w.name+"-copy")
	for _, c := range []struct{ path, dir, bucket string }{{"", "whole", "whole/b"}, {"/b", "part", "part"}} {
		h := w.restoreFiles(b, c.path, v.Name(), c.dir)
		w.expectRestore(v.Name(), c.dir, buckets.Options{Stream: h}, "is in use")
		w.must(v.Remove(c.bucket + "/" + stream.BucketStateDir + "/" + stream.BucketStateFile))
		w.expectRestore(v.Name(), c.dir, buckets.Options{Stream: h}, "bucket "+w.name+" are missing")
	}
}

func (w *world) planted() {
	info, err := w.Objects.Admin().CreateBucket(w.ctx, w.name, admin.BucketOptions{Volume: w.name, Path: "/b"})
	w.must(err)
	const dir = "b/" + stream.BucketStateDir
	w.must(errors.Join(w.Files.Mkdir(dir, 0o700), w.Files.SetXattr(dir, wire.SavedBucketXattr, []byte(w.name), 0)))
	want := w.describe(w.name)
	for _, id := range []uint64{1, info.ID} {
		state := fmt.Sprintf(`{"name":%q,"id":%d,"versioning":%d,"object_lock":true,"configuration":{"public_read":true}}`, w.name, id, wire.VersioningEnabled)
		w.must(w.Files.WriteFile(dir+"/"+stream.BucketStateFile, []byte(state), 0o600))
		w.expectRestore(w.name, "/", buckets.Options{All: true}, "outdated or forged")
		w.expectRestore(w.name, "/b", buckets.Options{All: true, Name: "other"}, "outdated or forged")
	}
	if got := w.describe(w.name); !got.Equal(want) || w.bucket(w.name).PublicRead {
		w.t.Errorf("the bucket has become %+v", got)
	}
}

// plant writes a state directory as root on a mount can.
func (w *world) plant(v *client.Volume, dir string, state []byte) {
	dir += "/" + stream.BucketStateDir
	w.must(errors.Join(v.MkdirAll(dir, 0o700), v.SetXattr(dir, wire.SavedBucketXattr, []byte(w.name), 0), v.WriteFile(dir+"/"+stream.BucketStateFile, state, 0o600)))
}

func (w *world) plantedOutside() {
	w.createBucket(false)
	w.send()
	w.removeBucket(w.Record)
	v, err := w.c.Volume(w.ctx, w.name+"-copy")
	w.must(err)
	w.plant(v, "a", fmt.Appendf(nil, `{"name":%q,"id":7,"configuration":{"public_read":true}}`, w.name))
	w.plant(v, "c", fmt.Appendf(nil, `{"name":%q,"id":8,"configuration":{"public_read":true}}`, w.name+"-forged"))
	w.expectRestore(v.Name(), "/a", buckets.Options{All: true}, "outdated or forged")
	w.expectRestore(v.Name(), "/c", buckets.Options{All: true}, "outdated or forged")
	if results, err := buckets.Restore(w.ctx, w.c, v.Name(), "/", buckets.Options{All: true}); err != nil || w.bucket(w.name).Path != "/b" {
		w.t.Errorf("the received copy was not served: %+v, %v", results, err)
	}
	// The settings stay ignored when an interrupted import continues.
	w.must(v.WriteFile("c/file", nil, 0o644))
	ctx, cancel := context.WithCancel(w.ctx)
	defer cancel()
	name := w.name + "-forged"
	if _, err := buckets.Restore(ctx, w.c, v.Name(), "/c", buckets.Options{All: true, Name: name, Progress: cancel}); err == nil {
		w.t.Fatal("the import was not interrupted")
	}
	w.expectRestore(v.Name(), "/c", buckets.Options{All: true, Name: name}, "")
	w.plant(v, "d", []byte(`{"configuration":{"owner":"mallory","policy":"{}"}}`))
	results, err := buckets.Restore(w.ctx, w.c, v.Name(), "/d", buckets.Options{All: true, Name: name + "2"})
	if err != nil || results[0].Ignored == nil || results[0].Ignored.Policy != "{}" {
		w.t.Errorf("got %+v, %v", results, err)
	}
	for _, b := range []*admin.Bucket{w.bucket(name), w.bucket(name + "2")} {
		if b.PublicRead || b.ID == 8 || b.Owner+b.Policy != "" {
			w.t.Errorf("a planted copy has configured %+v", b)
		}
	}
}

func (w *world) replanted() {
	w.createBucket(false)
	w.send()
	w.removeBucket(w.Record)
	v, err := w.c.Volume(w.ctx, w.name+"-copy")
	w.must(err)
	state, err := v.ReadFile("b/" + stream.BucketStateDir + "/" + stream.BucketStateFile)
	w.must(err)
	w.expectRestore(v.Name(), "/", buckets.Options{All: true}, "")
	w.removeBucket(w.bucket(w.name))
	w.plant(v, "b", state)
	w.expectRestore(v.Name(), "/", buckets.Options{All: true}, "outdated or forged")
}

func (w *world) waiting() {
	w.createBucket(false)
	b, volume := w.backUp(), w.newVolume(w.name+"-copy").Name()
	w.expectRestore(volume, "/moved", buckets.Options{Stream: w.restoreFiles(b, "/b", volume, "/moved")}, "is in use")
	w.removeBucket(w.Record)
	w.expectRestore(volume, "/", buckets.Options{All: true}, "")
}

func (w *world) otherOwner() {
	w.must(errors.Join(w.Files.Mkdir("dir", 0o755), w.Files.WriteFile("dir/file", []byte("data"), 0o644)))
	b := w.backUp()
	for _, path := range []string{"/dir", "/dir/file"} {
		r, err := w.repo.Read(w.ctx, b.ID, repository.ReadOptions{Identities: []age.Identity{w.key}, Path: path})
		w.must(err)
		for _, owner := range []int{0, 1234} {
			target := fmt.Sprint("target-", len(path), "-", owner)
			w.must(w.Files.Mkdir(target, 0o777))
			name := target + "/.ashlar-restore-" + b.ID + "." + r.Header().Numbering
			if r.Header().File == "" {
				w.must(w.Files.WriteFile(name, nil, 0o600))
			} else {
				name = target + "/.ashlar-restore-" + r.Header().Numbering
				w.must(w.Files.Mkdir(name, 0o700))
			}
			w.must(w.Files.Chown(name, owner, owner))
			_, err := stream.RestoreVolume(w.ctx, w.c, r, w.name, target, stream.RestoreOptions{Resume: true})
			_, missing := w.Files.Stat(target + "/file")
			if refused := err != nil && strings.Contains(err.Error(), "another user"); refused != (owner != 0) || refused != (missing != nil) {
				w.t.Errorf("%s belongs to user %d: the restore returns %v, and its file %v", name, owner, err, missing)
			}
		}
		w.must(r.Close())
	}
}

func (w *world) interrupted() {
	w.createBucket(true)
	w.put("file", "monday")
	w.put("file", "tuesday")
	w.send()
	name := w.name + "-copy"
	ctx, cancel := context.WithCancel(w.ctx)
	defer cancel()
	if _, err := buckets.Restore(ctx, w.c, name, "/b", buckets.Options{All: true, Name: name, Progress: cancel}); err == nil || w.bucket(name).PublicRead {
		w.t.Fatalf("the import was not interrupted: %v", err)
	}
	w.checkCopy()
	if left, _, err := w.c.Documents(w.ctx, "bucket-restore/"); err != nil || len(left) > 0 || !w.bucket(name).PublicRead {
		w.t.Errorf("the bucket is %+v, and the records %v are left: %v", w.bucket(name), left, err)
	}
}

func (w *world) existing() {
	w.createBucket(true)
	w.put("file", "monday")
	w.put("file", "tuesday")
	b, name := w.backUp(), w.newVolume(w.name+"-copy").Name()
	_, err := w.Objects.Admin().CreateBucket(w.ctx, name, admin.BucketOptions{Volume: name, Path: "/new"})
	w.must(err)
	w.expectRestore(name, "/new", buckets.Options{Stream: w.restoreFiles(b, "/b", name, "/new")}, "")
	if got := w.describe(name); len(got.Versions) != 2 || w.bucket(name).PublicRead {
		w.t.Errorf("the bucket is %+v, with %+v", w.bucket(name), got)
	}
}

// openAsUser opens a stream with a key that may not read buckets.
func (w *world) openAsUser(from, to string) *stream.VolumeSource {
	src, err := stream.OpenVolume(w.ctx, w.user, w.name, from, to)
	w.must(err)
	w.t.Cleanup(func() { w.must(src.Close(w.ctx)) })
	if len(src.Warnings()) == 0 {
		w.t.Fatal("the stream has the buckets")
	}
	return src
}

func (w *world) otherBase() {
	w.createBucket(false)
	w.put("file", "monday")
	w.put("file", "tuesday")
	w.send()
	w.put("file", "wednesday")
	increment, plain := w.snapshot(), w.newVolume(w.name+"-plain").Name()
	_, err := stream.ReceiveVolume(w.ctx, w.c, w.openAsUser("", "s0"), plain, stream.ReceiveOptions{})
	w.must(err)
	userIncrement := w.openAsUser("s0", "s1")
	if _, err := stream.ReceiveVolume(w.ctx, w.c, increment, plain, stream.ReceiveOptions{}); !errors.Is(err, ashlar.Conflict) || !strings.Contains(err.Error(), "full stream") {
		w.t.Errorf("an increment with buckets on a base without: %v", err)
	}
	if _, err := stream.ReceiveVolume(w.ctx, w.c, userIncrement, w.name+"-copy", stream.ReceiveOptions{}); !errors.Is(err, ashlar.Conflict) {
		w.t.Errorf("an increment without buckets on a base with them: %v", err)
	}
}

func (w *world) jobBase() {
	w.createBucket(false)
	w.put("file", "monday")
	config, keys := store.Config{Location: harness.TempDir(w.t)}, []string{w.key.Recipient().String()}
	s, err := store.Open(config, "")
	w.must(err)
	w.must(store.Prepare(w.ctx, s))
	w.repo = repository.Open(s, w.name)
	// This is what a job of release 0.11.0 leaves.
	_, err = w.Files.CreateSnapshot(client.SnapshotOptions{Name: "old", Owner: "backup/" + w.name})
	w.must(err)
	_, err = w.repo.Write(w.ctx, w.openAsUser("", "old"), repository.WriteOptions{Recipients: keys})
	w.must(err)

	st, err := w.c.Admin().Status(w.ctx)
	w.must(err)
	nodes := []string{admin.NodesOf(st, nil)[0].Name}
	j, err := job.Add(w.ctx, w.c, job.Settings{Name: w.name, Volume: w.name, Config: config, Nodes: nodes, PublicKeys: keys, Every: 86400, Keep: 7 * 86400}, "")
	w.must(err)
	for range 2 {
		w.put("file", "newer")
		r := job.Requests{Backup: 1}
		j, err = job.Request(w.ctx, w.c, j.Name, r)
		w.must(err)
		_, err = job.Await(w.ctx, w.c, j, r, func(*job.State) {})
		w.must(err)
	}
	all, err := w.repo.List(w.ctx)
	if err != nil || len(all) < 3 || all[1].Parent != "" || all[2].Parent != all[1].ID {
		w.t.Fatalf("got %+v, %v; want a full backup after the old one, and then an increment", all, err)
	}
}
