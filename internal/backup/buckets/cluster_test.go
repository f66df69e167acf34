package buckets_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/google/go-cmp/cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/buckets"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/harness/randombucket"
)

// world is a bucket in the directory /b of a volume with the same name, on a real cluster.
type world struct {
	randombucket.Bucket
	t     *testing.T
	ctx   context.Context
	c     *client.Client
	user  *client.Client // has a key that may not read buckets
	name  string
	rng   *rand.Rand
	repo  *repository.Repository
	key   *age.X25519Identity
	taken []client.VolumeSnapshot
}

func TestOnACluster(t *testing.T) {
	f := harness.NewFixture(t)
	if f.Binary == "" {
		f.Binary = filepath.Join(f.Dir, "ashlar")
		f.Check(harness.Build(f.Ctx, "cmd/ashlar", f.Binary))
	}
	f.Up()
	conf, err := client.LoadConfig(f.ClientFile())
	f.Check(err)
	conf.Name, conf.Cred = "test", &ashlar.Cred{}
	var clients [2]*client.Client
	for n := range clients {
		clients[n], err = client.DialConfig(f.Ctx, conf)
		f.Check(err)
		defer clients[n].Close(f.Ctx)
	}
	_, text, err := clients[0].Admin().CreateKey(f.Ctx, "user", admin.KeyOptions{AllVolumes: true})
	f.Check(err)
	userFile := filepath.Join(f.Dir, "user.conf")
	f.Check(os.WriteFile(userFile, text, 0o600))
	conf, err = client.LoadConfig(userFile)
	f.Check(err)
	user, err := client.DialConfig(f.Ctx, conf)
	f.Check(err)
	defer user.Close(f.Ctx)
	for n, c := range []struct {
		name string
		run  func(*world)
	}{
		{"a received bucket has every version and lock", (*world).received},
		{"a chain of backups with exclusions restores every version and lock", (*world).backedUp},
		{"a bucket that is created or moved into between two streams is complete", (*world).adopted},
		{"a removed bucket returns under its name with higher version IDs", (*world).returned},
		{"a restore from a snapshot keeps ETags, folders and the replaced version", (*world).restoredInPlace},
		{"a file that is restored from a backup into its bucket keeps its ETag", (*world).singleFile},
		{"a backup omits the snapshots from before volume snapshots", (*world).oldSnapshots},
		{"a stale copy in a backup does not take the place of its bucket", (*world).staleCopy},
		{"a stale copy in a received volume is served only by name", (*world).staleReceivedCopy},
		{"a bucket that the restore cannot find is reported, unless it was excluded", (*world).missing},
		{"a copy that is planted in a bucket changes none of its settings", (*world).planted},
		{"a copy that is planted outside any bucket is served only by name", (*world).plantedOutside},
		{"a copy that has been served cannot be planted again", (*world).replanted},
		{"a restored copy waits until its name is free", (*world).waiting},
		{"a restore into a volume refuses the journal and the directory of another user", (*world).otherOwner},
		{"a restore that meets a quota removes its files, unless it can resume or has met another file", (*world).overQuota},
		{"exclusions apply to the keys of old versions and unmapped objects", (*world).excludedKeys},
		{"old versions and unmapped objects are found and restored by their keys", (*world).foundByKey},
		{"an interrupted import continues under its new name", (*world).interrupted},
		{"a bucket that exists gets the objects of a backup and stays private", (*world).existing},
		{"an increment is refused if only one side has the buckets of its base", (*world).otherBase},
		{"a job takes a full backup if its last one lacks the buckets", (*world).jobBase},
		{"backups and restores keep an ACL, but revive none that a write has ended", (*world).acls},
		{"a part of a bucket is restored with its versions", (*world).partWithVersions},
		{"an object with the most extended attributes keeps its lock", (*world).mostXattrs},
		{"only an administrator's copy keeps locks beyond the maximum retention", (*world).lowerMaximum},
		{"a copy with lost settings is served by name with its versions and locks", (*world).lostSettings},
		{"an existing bucket gets the versions of a copy with lost settings", (*world).lostSettingsInABucket},
		{"the snapshot directory of a bucket at the root becomes no object", (*world).atRoot},
		{"a folder with the name of the snapshot directory is restored", (*world).snapshotsFolder},
		{"no bucket is created in, above or below a copy", (*world).createdOnACopy},
		{"a bucket that was created before the transfer gets the versions", (*world).createdBeforeTheCopy},
		{"a transfer fails if another client changes its volume", (*world).otherWriter},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := &world{t: t, ctx: f.Ctx, c: clients[0], user: user, name: fmt.Sprint("test", n), rng: rand.New(rand.NewPCG(uint64(n), 0))}
			w.Objects = clients[1]
			w.Files = w.newVolume(w.name)
			s, err := store.Open(store.Config{Location: harness.TempDir(t)}, "")
			w.must(err)
			w.must(store.Prepare(w.ctx, s))
			w.key, err = age.GenerateX25519Identity()
			w.must(err)
			w.repo = repository.Open(s, "job")
			c.run(w)
		})
	}
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) newVolume(name string) *client.Volume {
	w.must(w.Objects.Admin().CreateVolume(w.ctx, name, admin.VolumeOptions{}))
	v, err := w.c.Volume(w.ctx, name)
	w.must(err)
	return v
}

func (w *world) createBucket(locks bool) {
	info, err := w.Objects.Admin().CreateBucket(w.ctx, w.name, admin.BucketOptions{
		Volume: w.name, Path: "/b", Versioning: true, ObjectLock: locks, PublicRead: true,
		ACLs: true, Location: "eu-west-1", PublicAccessBlock: &admin.PublicAccessBlock{BlockPublicPolicy: true},
	})
	w.must(err)
	w.Record, w.Locks = &info.Bucket, locks
}

func (w *world) describe(name string) randombucket.State {
	w.t.Helper()
	s, err := randombucket.Describe(w.ctx, w.Objects, name)
	w.must(err)
	return s
}

func (w *world) object(m wire.Message) *wire.BucketObject {
	w.t.Helper()
	o := new(wire.BucketObject)
	w.must(plumbing.Wire(w.Objects.Admin()).Do(w.ctx, m, o))
	return o
}

func (w *world) ref() wire.BucketRef { return wire.BucketRef{Name: w.name, ID: w.Record.ID} }

func (w *world) put(key, etag string) *wire.BucketObject {
	w.t.Helper()
	return w.object(&wire.PutObject{BucketRef: w.ref(), Key: key, Info: wire.ObjectInfo{ETag: etag, Headers: []wire.Pair{{Name: "of", Value: etag}}}})
}

// snapshot takes a snapshot, and returns the changes since the previous one.
func (w *world) snapshot() *stream.VolumeSource {
	s, err := w.Files.CreateSnapshot(client.SnapshotOptions{Name: fmt.Sprint("s", len(w.taken))})
	w.must(err)
	from := ""
	if len(w.taken) > 0 {
		from = w.taken[len(w.taken)-1].Name
	}
	w.taken = append(w.taken, s)
	src, err := stream.OpenVolume(w.ctx, w.c, w.name, from, s.Name)
	w.must(err)
	w.t.Cleanup(func() { w.must(src.Close(w.ctx)) })
	return src
}

func (w *world) send() {
	w.t.Helper()
	if len(w.taken) == 0 {
		w.newVolume(w.name + "-copy")
	}
	_, err := stream.ReceiveVolume(w.ctx, w.c, w.snapshot(), w.name+"-copy", stream.ReceiveOptions{})
	w.must(err)
}

func (w *world) backUp(exclude ...string) repository.Backup {
	x, err := stream.ParseExclusions(exclude)
	w.must(err)
	src := w.snapshot()
	src.Exclude(x)
	b, err := w.repo.Write(w.ctx, src, repository.WriteOptions{Recipients: []string{w.key.Recipient().String()}})
	w.must(err)
	return b
}

// restoreBackup restores a backup into a new volume as the command does.
func (w *world) restoreBackup(b repository.Backup) []buckets.Result {
	w.t.Helper()
	w.must(w.Objects.Admin().CreateVolume(w.ctx, w.name+"-copy", admin.VolumeOptions{}))
	r, err := w.repo.Read(w.ctx, b.ID, repository.ReadOptions{Identities: []age.Identity{w.key}})
	w.must(err)
	_, err = stream.RestoreVolume(w.ctx, w.c, r, w.name+"-copy", "/", stream.RestoreOptions{})
	w.must(errors.Join(err, r.Close()))
	results, err := buckets.Restore(w.ctx, w.c, w.name+"-copy", "/", buckets.Options{Stream: r.Header()})
	w.must(err)
	return results
}

// checkCopy restores the copy under another name, and compares it with the original.
func (w *world) checkCopy() {
	w.t.Helper()
	results, err := buckets.Restore(w.ctx, w.c, w.name+"-copy", "/b", buckets.Options{All: true, Name: w.name + "-copy"})
	if err != nil || len(results) != 1 || results[0].Problem != "" {
		w.t.Fatalf("got %+v, %v", results, err)
	}
	if diff := cmp.Diff(w.describe(w.name).Versions, w.describe(w.name+"-copy").Versions); diff != "" || !w.describe(w.name).Equal(w.describe(w.name+"-copy")) {
		w.t.Fatalf("the copy differs in its settings or versions:\n%s", diff)
	}
}

func (w *world) received() {
	w.createBucket(true)
	var first randombucket.State
	for round := range 4 {
		w.must(w.Change(w.ctx, w.rng, 20))
		if before := w.describe(w.name); round == 0 {
			first = before
		} else if round == 2 {
			_, err := w.Files.Rollback(w.taken[0], "", nil)
			w.must(err)
			w.must(randombucket.CheckRollback(first, before, w.describe(w.name)))
		}
		w.send()
	}
	w.checkCopy()
	copied, err := w.Objects.Admin().Bucket(w.ctx, w.name+"-copy")
	w.must(err)
	for _, v := range slices.DeleteFunc(w.describe(copied.Name).Versions, func(v randombucket.Version) bool { return !v.Locked() }) {
		m := &wire.DeleteObject{BucketRef: wire.BucketRef{Name: copied.Name, ID: copied.ID}, Key: v.Key, Version: v.ID, Bypass: true}
		if err := plumbing.Wire(w.Objects.Admin()).Do(w.ctx, m, &wire.BucketObject{}); !errors.Is(err, ashlar.NotOwner) {
			w.t.Errorf("deleting the locked version %+v: %v", v, err)
		}
	}
}

func (w *world) backedUp() {
	w.createBucket(true)
	var last repository.Backup
	for range 3 {
		w.must(w.Change(w.ctx, w.rng, 20))
		last = w.backUp("*.tmp")
	}
	if results := w.restoreBackup(last); len(results) != 1 || !strings.Contains(results[0].Problem, "--name") {
		w.t.Fatalf("the name is in use, and the result is %+v", results)
	}
	w.checkCopy()
}

func (w *world) mostXattrs() {
	const limit = 1024
	w.createBucket(true)
	w.must(w.Files.WriteFile("b/full", []byte("data"), 0o644))
	for i := range limit {
		w.must(w.Files.SetXattr("b/full", fmt.Sprint("user.", i), []byte("x"), 0))
	}
	w.object(&wire.SetObject{BucketRef: w.ref(), Key: "full", SetTags: true, Tags: []wire.Pair{{Name: "a", Value: "b"}}})
	if err := w.Files.SetXattr("b/full", "user.more", []byte("x"), 0); !errors.Is(err, ashlar.NoSpace) {
		w.t.Errorf("an attribute beyond the limit: %v", err)
	}
	w.object(&wire.SetObject{BucketRef: w.ref(), Key: "full", SetLegalHold: true, Lock: wire.ObjectLock{LegalHold: wire.LegalHoldOn}})
	w.restoreBackup(w.backUp())
	w.checkCopy()
}

func (w *world) adopted() {
	for _, dir := range []string{"b/old", "outside"} {
		w.must(errors.Join(w.Files.MkdirAll(dir, 0o755), w.Files.WriteFile(dir+"/file", []byte(dir), 0o644)))
	}
	w.send()
	for range 2 {
		w.createBucket(false)
		w.put("a//b", "first")
		w.put("a//b", "second")
		if w.send(); len(w.taken) == 2 {
			w.must(w.Objects.Admin().RemoveBucket(w.ctx, w.Record, admin.RemoveBucketOptions{KeepFiles: true, Purge: true}))
		}
	}
	w.must(w.Files.Rename("outside", "b/moved"))
	w.put(stream.BucketStateDir, "in the way")
	w.send()
	w.checkCopy()
}

func (w *world) returned() {
	w.createBucket(false)
	for _, key := range []string{"/uploads/avatar.png", "photo.jpg", "photo.jpg", "photo.jpg/thumbnail", "logs//today"} {
		w.put(key, key)
	}
	want, b := w.describe(w.name), w.backUp()
	w.must(w.Objects.Admin().RemoveBucket(w.ctx, w.Record, admin.RemoveBucketOptions{KeepFiles: true, Purge: true}))
	if w.restoreBackup(b); !want.Equal(w.describe(w.name)) {
		w.t.Fatalf("got %+v, want %+v", w.describe(w.name), want)
	}
	if id := w.put("photo.jpg", "new").Version; ashlar.PartitionOf(id) <= ashlar.PartitionOf(want.Versions[0].ID) {
		w.t.Errorf("the new version ID %x could have been given out by the original bucket", id)
	}
}

func (w *world) singleFile() {
	w.createBucket(false)
	w.put("file", "monday")
	b := w.backUp()
	w.object(&wire.DeleteObject{BucketRef: w.ref(), Key: "file"})
	r, err := w.repo.Read(w.ctx, b.ID, repository.ReadOptions{Identities: []age.Identity{w.key}, Path: "/b/file"})
	w.must(err)
	_, err = stream.RestoreVolume(w.ctx, w.c, r, w.name, "/b", stream.RestoreOptions{})
	w.must(errors.Join(err, r.Close()))
	_, err = buckets.Restore(w.ctx, w.c, w.name, "/b", buckets.Options{Stream: r.Header()})
	w.must(err)
	if o := w.object(&wire.GetObject{BucketRef: w.ref(), Key: "file"}); o.Info.ETag != "monday" {
		w.t.Errorf("got %+v", o)
	}
}

func (w *world) restoredInPlace() {
	w.createBucket(false)
	keys := []string{"home/", "home/file", "tags/v1/link", "a//b", "report"}
	for _, key := range keys {
		w.put(key, "monday")
	}
	w.snapshot()
	for _, key := range keys[:4] {
		w.object(&wire.DeleteObject{BucketRef: w.ref(), Key: key})
	}
	newest := w.put("report", "tuesday")
	w.must(w.Files.RestoreFrom(w.taken[0], "b", client.RestoreOptions{Overwrite: true}))
	for _, key := range keys {
		if o := w.object(&wire.GetObject{BucketRef: w.ref(), Key: key}); o.Info.ETag != "monday" || len(o.Info.Headers) != 1 {
			w.t.Errorf("%s was restored as %+v", key, o)
		}
	}
	w.object(&wire.GetObject{BucketRef: w.ref(), Key: "report", Version: newest.Version})
	w.object(&wire.DeleteObject{BucketRef: w.ref(), Key: "tags/v1/link"})
	if _, err := w.Files.Stat("b/tags"); !errors.Is(err, ashlar.NotExist) {
		w.t.Errorf("the directory of a deleted object is left: %v", err)
	}
	if err := w.Files.RestoreFrom(w.taken[0], "b", client.RestoreOptions{To: "copy"}); !errors.Is(err, ashlar.Unsupported) {
		w.t.Errorf("a restore that leaves out a//b returned %v", err)
	}
	_, err := w.Files.Stat("copy/report")
	w.must(errors.Join(err, w.Files.RestoreFrom(w.taken[0], "b/home", client.RestoreOptions{To: "home"})))
}

func (w *world) acls() {
	w.createBucket(false)
	setACL := func(key string, public bool) {
		w.object(&wire.SetObjectACL{BucketRef: w.ref(), Key: key, Public: public})
	}
	for _, key := range []string{"kept", "hidden", "late", "rewritten", "a//b"} {
		w.put(key, key)
		setACL(key, key != "late")
	}
	w.must(w.Files.WriteFile("b/rewritten", []byte("secret"), 0o644))
	w.backUp()
	setACL("hidden", false)
	setACL("late", true)
	w.restoreBackup(w.backUp())
	w.checkCopy()

	w.object(&wire.DeleteObject{BucketRef: w.ref(), Key: "kept"})
	w.object(&wire.DeleteObject{BucketRef: w.ref(), Key: "rewritten"})
	w.must(w.Files.RestoreFrom(w.taken[1], "b", client.RestoreOptions{Overwrite: true}))
	for _, name := range []string{w.name, w.name + "-copy"} {
		ref := wire.BucketRef{Name: name, ID: w.bucket(name).ID}
		for key, want := range map[string]bool{"kept": true, "hidden": false, "late": true, "rewritten": false, "a//b": true} {
			if o := w.object(&wire.GetObject{BucketRef: ref, Key: key}); o.Info.Public() != want {
				w.t.Errorf("%s/%s has the headers %v", name, key, o.Info.Headers)
			}
		}
	}
}

func (w *world) oldSnapshots() {
	const dir = wire.SnapshotsDir + "/@GMT-2020.01.01-00.00.0"
	for _, name := range []string{dir + "1", dir + "2"} {
		w.must(errors.Join(w.Files.MkdirAll(name, 0o755), w.Files.WriteFile(name+"/file", []byte(name), 0o644)))
		info, err := w.Files.Stat(name)
		w.must(err)
		w.must(w.Files.SetXattr(name, wire.ScheduleXattr, fmt.Appendf(nil, `{"inode":%d}`, info.Sys().(*ashlar.Attr).Inode), 0))
	}
	w.backUp()
	w.must(w.Files.Rename(dir+"2", "kept"))
	w.restoreBackup(w.backUp())
	v, err := w.c.Volume(w.ctx, w.name+"-copy")
	w.must(err)
	if _, err := v.Stat(dir + "1"); !errors.Is(err, ashlar.NotExist) {
		w.t.Errorf("the backup has an old snapshot: %v", err)
	}
	if got, err := v.ReadFile("kept/file"); string(got) != dir+"2" {
		w.t.Errorf("a snapshot that was moved out has %q: %v", got, err)
	}
}

func (w *world) atRoot() {
	info, err := w.Objects.Admin().CreateBucket(w.ctx, w.name, admin.BucketOptions{Volume: w.name, Path: "/", Versioning: true})
	w.must(err)
	w.Record = &info.Bucket
	w.put("file", "monday")
	restore := func(b repository.Backup, name, dir string) *client.Volume {
		v := w.newVolume(name)
		w.restoreFiles(b, "", name, dir)
		w.expectRestore(name, dir, buckets.Options{All: true, Name: name}, "")
		return v
	}
	b := w.backUp()
	for name, dir := range map[string]string{w.name + "-root": "/", w.name + "-below": "/b"} {
		restore(b, name, dir)
		if diff := cmp.Diff(w.describe(w.name).Versions, w.describe(name).Versions); diff != "" {
			w.t.Errorf("the copy in %s differs:\n%s", dir, diff)
		}
	}

	const kept = wire.SnapshotsDir + "/kept"
	w.must(w.Files.WriteFile(kept, nil, 0o644))
	_, err = restore(w.backUp(), w.name+"-kept", "/b").Stat("b/" + kept)
	w.must(err)
}

func (w *world) snapshotsFolder() {
	w.createBucket(false)
	w.put(wire.SnapshotsDir+"/", "folder")
	w.restoreBackup(w.backUp())
	w.checkCopy()
}
