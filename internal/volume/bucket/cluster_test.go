package bucket_test

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/iotest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

const mib = 1 << 20

// world is a bucket in the directory main:/b of a real cluster, and a file client of that volume.
type world struct {
	*harness.Fixture
	t      *testing.T
	store  *bucket.Store
	b      *bucket.Bucket
	volume *client.Volume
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
	store, err := plumbing.DialBuckets(f.Ctx, conf, nil)
	f.Check(err)
	defer store.Close(f.Ctx)
	c, err := client.DialConfig(f.Ctx, conf)
	f.Check(err)
	defer c.Close(f.Ctx)
	volume, err := c.Volume(f.Ctx, "main")
	f.Check(err)
	ref := wire.BucketRef{Name: "b", ID: 1}
	f.Check(store.Do(f.Ctx, &wire.CreateBucket{BucketRef: ref, Volume: "main", Path: "/b"}, &wire.BucketList{}))
	session, err := store.Session(f.Ctx)
	f.Check(err)

	for _, c := range []struct {
		name string
		run  func(*world)
	}{
		{"objects of every size are files", (*world).sizes},
		{"a body of the wrong length or digest is refused", (*world).badBodies},
		{"a read outlives the replacement of its object", (*world).replacedWhileRead},
		{"a read fails if the file is changed in place", (*world).changedWhileRead},
		{"a sparse file reads as zeros", (*world).sparse},
		{"a clone keeps the content of its moment", (*world).clone},
		{"a published file is queued for release", (*world).released},
		{"parts are assembled", (*world).multipart},
		{"a stalled part cannot write into the object", (*world).stalledPart},
		{"a bucket ends at the directory of another", (*world).nested},
		{"a bucket at the root of a volume leaves out the scheduled snapshots", (*world).scheduledSnapshots},
		{"an old version cannot be changed through a file", (*world).oldVersions},
		{"a hard link does not stall an upload that is cut", (*world).linkedAndCut},
		{"an object gets the pool of its directory", (*world).pools},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(&world{f, t, store, session.Bucket(ref, ashlar.Cred{}), volume}) })
	}
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func content(seed byte, n int) []byte {
	p := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(p) // it never fails
	return p
}

func (w *world) publish(s *bucket.Staged, err error) {
	w.t.Helper()
	w.must(err)
	defer s.Discard()
	_, err = s.Publish(w.Ctx, wire.PutObject{Info: wire.ObjectInfo{ETag: "tag"}})
	w.must(err)
}

func (w *world) put(key string, data []byte) {
	w.t.Helper()
	w.publish(w.b.Write(w.Ctx, key, bytes.NewReader(data), int64(len(data))))
}

func (w *world) open(key string, off uint64) *bucket.Reader {
	w.t.Helper()
	r, err := w.b.Open(w.Ctx, wire.GetObject{Key: key}, func(o *wire.BucketObject) (uint64, uint64, error) { return off, o.Size - off, nil })
	w.must(err)
	w.t.Cleanup(r.Close)
	return r
}

// expect compares an object and its file with want.
func (w *world) expect(key string, want []byte) {
	w.t.Helper()
	for _, off := range []int{0, len(want) / 3} {
		var got bytes.Buffer
		if _, err := w.open(key, uint64(off)).WriteTo(&got); err != nil || !bytes.Equal(got.Bytes(), want[off:]) {
			w.t.Errorf("%s from %d: got %d bytes that differ from the %d written: %v", key, off, got.Len(), len(want)-off, err)
		}
	}
	if got, err := w.volume.ReadFile("b/" + key); err != nil || !bytes.Equal(got, want) {
		w.t.Errorf("file %s: got %d bytes that differ from the %d written: %v", key, len(got), len(want), err)
	}
}

func (w *world) sizes() {
	for n, size := range []int{0, 1, 64 << 10, 64<<10 + 1, mib, mib + 1, 3 * mib, ashlar.ChunkSizeFile + 5} {
		data := content(byte(n), size)
		w.put("sizes/known", data)
		w.expect("sizes/known", data)
		if size < ashlar.ChunkSizeFile {
			w.publish(w.b.Write(w.Ctx, "sizes/unknown", iotest.HalfReader(bytes.NewReader(data)), bucket.UnknownSize))
			w.expect("sizes/unknown", data)
		}
	}
}

func (w *world) released() {
	var references map[ashlar.Inode]int
	w.b, references = w.b.WithoutSweeps()
	w.put("released", content(1, 3*mib))
	if !slices.Contains(slices.Collect(maps.Values(references)), 0) {
		w.t.Errorf("no file awaits its release: %v", references)
	}
}

func (w *world) badBodies() {
	errDigest := errors.New("wrong digest")
	for _, size := range []int{0, 10, mib, 2*mib + 1} {
		failing := io.MultiReader(bytes.NewReader(make([]byte, size)), iotest.ErrReader(errDigest))
		if _, err := w.b.Write(w.Ctx, "bad", failing, int64(size)); !errors.Is(err, errDigest) {
			w.t.Errorf("%d bytes and then an error: %v", size, err)
		}
		if _, err := w.b.Write(w.Ctx, "bad", bytes.NewReader(make([]byte, size)), int64(size+1)); !errors.Is(err, io.ErrUnexpectedEOF) {
			w.t.Errorf("%d bytes of %d: %v", size, size+1, err)
		}
		if _, err := w.b.Write(w.Ctx, "bad", bytes.NewReader(make([]byte, size+1)), int64(size)); err == nil {
			w.t.Errorf("%d bytes were accepted as %d", size+1, size)
		}
	}
}

func (w *world) replacedWhileRead() {
	old := content(1, 12*mib)
	w.put("replaced", old)
	r := w.open("replaced", 0)
	w.put("replaced", []byte("new"))
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, old) {
		w.t.Errorf("got %d bytes that differ from the old object: %v", len(got), err)
	}
}

func (w *world) overwrite(key string, off int64) {
	w.t.Helper()
	f, err := w.volume.OpenFile("b/"+key, os.O_WRONLY, 0)
	w.must(err)
	w.t.Cleanup(func() { w.must(f.Close()) })
	_, err = f.WriteAt([]byte("changed"), off) // it stays in the write buffer
	w.must(err)
}

func (w *world) changedWhileRead() {
	old := content(2, 12*mib)
	w.put("changed", old)
	r := w.open("changed", 0)
	w.overwrite("changed", 11*mib)
	if got, err := io.ReadAll(r); !errors.Is(err, bucket.ErrChanged) || !bytes.HasPrefix(old, got) {
		w.t.Errorf("got %d bytes and %v, want a part of the old content and ErrChanged", len(got), err)
	}
	copy(old[11*mib:], "changed")
	w.expect("changed", old)
	if etag := w.open("changed", 0).Object.Info.ETag; etag == "tag" {
		w.t.Error("the changed file has kept its ETag")
	}
}

func (w *world) sparse() {
	f, err := w.volume.Create("b/sparse")
	w.must(err)
	w.must(f.Truncate(3 * ashlar.ChunkSizeFile))
	w.must(f.Close())
	head, err := w.b.Head(w.Ctx, wire.GetObject{Key: "sparse"})
	w.must(err)
	w.publish(w.b.Clone(w.Ctx, "sparse clone", head))
	for _, key := range []string{"sparse", "sparse clone"} {
		got := content(3, 2*mib)
		if _, err := io.ReadFull(w.open(key, ashlar.ChunkSizeFile-1000), got); err != nil || !bytes.Equal(got, make([]byte, len(got))) {
			w.t.Errorf("%s has other bytes than zeros at the end of its first chunk: %v", key, err)
		}
	}
}

func (w *world) clone() {
	data := content(4, 12*mib)
	w.put("source", data)
	r := w.open("source", 0)
	w.publish(w.b.Clone(w.Ctx, "copy", r.Object))
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, data) {
		w.t.Errorf("a read during the clone got %d bytes that differ: %v", len(got), err)
	}
	w.overwrite("source", 0)
	w.expect("copy", data)
	if _, err := w.b.Clone(w.Ctx, "copy", r.Object); !errors.Is(err, bucket.ErrChanged) {
		w.t.Errorf("clone of a changed source: %v", err)
	}
}

func (w *world) begin(key string) ashlar.Inode {
	w.t.Helper()
	u, err := w.b.BeginUpload(w.Ctx, wire.BeginUpload{Key: key})
	w.must(err)
	return u.ID
}

func (w *world) part(key string, id ashlar.Inode, number uint32, data []byte) {
	w.t.Helper()
	p, err := w.b.BeginPart(w.Ctx, key, id, number, uint64(len(data)))
	w.must(err)
	defer p.Discard()
	w.must(p.Write(w.Ctx, bytes.NewReader(data)))
	w.must(p.Commit(w.Ctx, "part", ""))
}

// complete assembles the parts with the given numbers, and returns how many bytes that copied.
func (w *world) complete(key string, id ashlar.Inode, numbers ...uint32) uint64 {
	w.t.Helper()
	u, err := w.b.Parts(w.Ctx, key, id, 0, wire.PartsMax)
	w.must(err)
	parts := slices.DeleteFunc(u.Parts, func(p wire.Part) bool { return !slices.Contains(numbers, p.Number) })
	s, err := w.b.Assemble(w.Ctx, key, u, parts)
	w.must(err)
	defer s.Discard()
	_, err = s.Publish(w.Ctx, wire.PutObject{Info: wire.ObjectInfo{Upload: id}, Revision: u.Revision})
	w.must(err)
	return bucket.CopiedBytes(u, parts)
}

func (w *world) multipart() {
	const p = mib + 123
	type upload struct{ number, size int }
	for _, c := range []struct {
		key     string
		uploads []upload
		use     []uint32
		copied  uint64
	}{
		{"equal", []upload{{1, p}, {3, 7}, {2, p}}, []uint32{1, 2, 3}, 0},
		{"last first", []upload{{3, 7}, {1, p}, {2, p}}, []uint32{1, 2, 3}, 7},
		{"repeated", []upload{{1, p}, {2, p}, {2, p}, {3, p}}, []uint32{1, 2, 3}, p},
		{"oversized", []upload{{1, p}, {2, 2 * p}, {3, p}}, []uint32{1, 2, 3}, 3 * p},
		{"gap", []upload{{1, p}, {2, p}, {3, p}, {4, 9}}, []uint32{1, 3, 4}, p + 9},
		{"surplus", []upload{{1, p}, {2, 5}, {3, p}}, []uint32{1, 2}, 0},
		{"empty", []upload{{1, 0}}, []uint32{1}, 0},
	} {
		id, latest := w.begin(c.key), map[uint32][]byte{}
		for n, u := range c.uploads {
			latest[uint32(u.number)] = content(byte(n), u.size)
			w.part(c.key, id, uint32(u.number), latest[uint32(u.number)])
		}
		if copied := w.complete(c.key, id, c.use...); copied != c.copied {
			w.t.Errorf("%s: copied %d bytes, want %d", c.key, copied, c.copied)
		}
		var want []byte
		for _, n := range c.use {
			want = append(want, latest[n]...)
		}
		w.expect(c.key, want)

		// The parts that were left out must not come back when the file grows.
		f, err := w.volume.OpenFile("b/"+c.key, os.O_WRONLY, 0)
		w.must(err)
		w.must(errors.Join(f.Truncate(int64(len(want)+3*p)), f.Close()))
		w.expect(c.key, append(want, make([]byte, 3*p)...))
	}
}

func (w *world) stalledPart() {
	id, data := w.begin("stalled"), content(5, 2*mib)
	w.part("stalled", id, 1, data[:mib])
	stalled, err := w.b.BeginPart(w.Ctx, "stalled", id, 2, mib)
	w.must(err)
	defer stalled.Discard()
	body, send := io.Pipe()
	written := make(chan error)
	go func() { written <- stalled.Write(w.Ctx, body) }()
	_, err = send.Write(make([]byte, mib-1))
	w.must(err)

	w.part("stalled", id, 2, data[mib:])
	w.complete("stalled", id, 1, 2)
	_, err = send.Write([]byte{0})
	w.must(errors.Join(err, send.Close(), <-written))
	if err := stalled.Commit(w.Ctx, "late", ""); !errors.Is(err, ashlar.NotExist) {
		w.t.Errorf("commit after the completion: %v", err)
	}
	w.expect("stalled", data)
}

// versioned returns the world of a new bucket with versioning in main:/b/NAME.
func (w world) versioned(name string) *world {
	w.t.Helper()
	m := &wire.CreateBucket{BucketRef: wire.BucketRef{Name: name, ID: 2}, Volume: "main", Path: "/b/" + name}
	m.Settings.Versioning = wire.VersioningEnabled
	w.must(w.store.Do(w.Ctx, m, &wire.BucketList{}))
	session, err := w.store.Session(w.Ctx)
	w.must(err)
	w.b = session.Bucket(m.BucketRef, ashlar.Cred{})
	return &w
}

// expectVersion compares a version of an object with want.
func (w *world) expectVersion(key string, id wire.VersionID, want string) {
	w.t.Helper()
	r, err := w.b.Open(w.Ctx, wire.GetObject{Key: key, Version: id}, func(o *wire.BucketObject) (uint64, uint64, error) { return 0, o.Size, nil })
	w.must(err)
	defer r.Close()
	if got, err := io.ReadAll(r); err != nil || string(got) != want {
		w.t.Errorf("version %d of %s has %q, want %q: %v", id, key, got, want, err)
	}
}

func (w *world) nested() {
	inner := w.versioned("inner")
	inner.put("key", []byte("precious"))
	w.expectOutside("inner", "inner/key")
	inner.expectVersion("key", wire.LatestVersion, "precious")
}

// expectOutside checks that the bucket cannot read, list or change a key in the directory dir.
func (w *world) expectOutside(dir, key string) {
	w.t.Helper()
	if _, err := w.b.Head(w.Ctx, wire.GetObject{Key: key}); !errors.Is(err, ashlar.NotExist) {
		w.t.Errorf("read of %s: %v", key, err)
	}
	if page, err := w.b.List(w.Ctx, wire.ListObjects{Prefix: dir, Limit: 10}); err != nil || len(page.Objects) > 0 {
		w.t.Errorf("listing of %s: %+v, %v", dir, page, err)
	}
	empty, err := w.b.Write(w.Ctx, key, bytes.NewReader(nil), 0)
	w.must(err)
	_, putErr := empty.Publish(w.Ctx, wire.PutObject{})
	_, uploadErr := w.b.BeginUpload(w.Ctx, wire.BeginUpload{Key: key})
	_, deleteErr := w.b.Delete(w.Ctx, wire.DeleteObject{Key: key})
	for _, err := range []error{putErr, uploadErr, deleteErr} {
		if !errors.Is(err, ashlar.CrossVolume) {
			w.t.Errorf("change of %s: %v", key, err)
		}
	}
}

func (w *world) scheduledSnapshots() {
	ref := wire.BucketRef{Name: "root", ID: 99}
	w.must(w.store.Do(w.Ctx, &wire.CreateBucket{BucketRef: ref, Volume: "main", Path: "/"}, &wire.BucketList{}))
	session, err := w.store.Session(w.Ctx)
	w.must(err)
	w.put(".snapshots/key", []byte("below another directory, the name is not special"))
	w.b = session.Bucket(ref, ashlar.Cred{})
	w.expectOutside(client.SnapshotsDir, client.SnapshotsDir) // an object would take the name

	const file = client.SnapshotsDir + "/file"
	w.must(w.volume.Mkdir(client.SnapshotsDir, 0o755))
	f, err := w.volume.OpenFile(file, os.O_WRONLY|os.O_CREATE, 0o644)
	w.must(err)
	w.must(errors.Join(f.Sync(), f.Close()))
	w.expectOutside(client.SnapshotsDir, file)
	_, err = w.volume.Stat(file)
	w.must(err)
}

func (w *world) oldVersions() {
	v := w.versioned("old")
	v.put("open", []byte("first"))
	first := v.open("open", 0).Object.Version
	f, err := w.volume.OpenFile("b/old/open", os.O_WRONLY, 0)
	w.must(err)
	v.put("open", []byte("second"))
	if _, err := f.WriteAt([]byte("XX"), 0); !errors.Is(errors.Join(err, f.Close()), ashlar.NotOwner) {
		w.t.Errorf("write to an old version: %v", err)
	}
	v.expectVersion("open", first, "first")

	// The file is writable again when it becomes current, and a write keeps its version.
	_, err = v.b.Delete(w.Ctx, wire.DeleteObject{Key: "open", Version: v.open("open", 0).Object.Version})
	w.must(err)
	w.overwrite("old/open", 0)
	v.expectVersion("open", first, "first")
	v.expectVersion("open", wire.LatestVersion, "changed")

	v.put("linked", []byte("first"))
	first = v.open("linked", 0).Object.Version
	w.must(w.volume.Link("b/old/linked", "b/link"))
	v.put("linked", []byte("second"))
	w.overwrite("link", 0)
	w.expect("link", []byte("changed"))
	v.expectVersion("linked", first, "first")
}

// linkedAndCut completes an upload that needs both a truncation and a clone in the masters.
func (w *world) linkedAndCut() {
	v := w.versioned("cut")
	v.put("key", []byte("first"))
	first := v.open("key", 0).Object.Version
	w.must(w.volume.Link("b/cut/key", "b/link to cut"))
	id := v.begin("key")
	v.part("key", id, 1, []byte("second"))
	v.part("key", id, 2, []byte("unused"))
	v.complete("key", id, 1)
	v.expectVersion("key", first, "first")
	v.expectVersion("key", wire.LatestVersion, "second")
}

func (w *world) pools() {
	w.Ashlar("pool", "create", "safe", "--replicas", "3")
	w.Ashlar("status", "--wait")
	w.must(w.volume.Mkdir("b/safe", 0o755))
	w.must(w.volume.AssignPool("b/safe", "safe"))
	session, err := w.store.Session(w.Ctx)
	w.must(err)
	w.b = session.Bucket(wire.BucketRef{Name: "b", ID: 1}, ashlar.Cred{GID: 1}) // it has no spare files yet
	for _, size := range []int{1, 2, 3, 4, 0, 2 * mib} {
		for dir, pool := range map[string]string{"": "default", "other/": "default", "safe/": "safe", "safe/new/": "safe"} {
			w.put(dir+"k", content(1, size))
			w.expectPool(dir+"k", pool)
		}
	}
	for key, part := range map[string]uint32{"safe/in place": 1, "safe/copied": 2} {
		id := w.begin(key)
		w.part(key, id, 1, content(1, 10))
		w.part(key, id, 2, content(2, 20))
		w.complete(key, id, part)
		w.expectPool(key, "safe")
	}
	source, err := w.b.Head(w.Ctx, wire.GetObject{Key: "safe/k"})
	w.must(err)
	if _, err := w.b.Clone(w.Ctx, "copy", source); !errors.Is(err, ashlar.CrossVolume) {
		w.t.Errorf("a clone into another pool returns %v", err)
	}
	w.publish(w.b.Clone(w.Ctx, "safe/copy", source))
	w.expectPool("safe/copy", "safe")
}

func (w *world) expectPool(key, want string) {
	w.t.Helper()
	if got, err := w.volume.PoolOf("b/" + key); err != nil || got.Pool != want {
		w.t.Errorf("%s is in pool %q, want %s: %v", key, got.Pool, want, err)
	}
}
