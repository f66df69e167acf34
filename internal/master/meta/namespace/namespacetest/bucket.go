package namespacetest

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// BucketWorld is a world with the bucket "b" in the directory /b.
// BucketWorld is a World with the bucket "b". It also plays the S3 gateway.
type BucketWorld struct {
	*World
	T       *testing.T
	Rand    *rand.Rand
	Ref     wire.BucketRef
	etags   int
	History []string // of the changes, for the report of a failure

	unsummarized []ashlar.Inode // as listings have reported
}

// NewBucketWorld returns a World with an empty bucket. seed determines its random choices.
func NewBucketWorld(t *testing.T, seed uint64, s wire.BucketSettings) *BucketWorld {
	w := &BucketWorld{World: NewWorld(t), T: t, Rand: rand.New(rand.NewPCG(seed, 0)), Ref: wire.BucketRef{Name: "b", ID: 7}}
	w.Env.Summarize = func(dir ashlar.Inode) { w.unsummarized = append(w.unsummarized, dir) }
	w.Must(&wire.CreateBucket{BucketRef: w.Ref, Volume: "main", Path: "/b", NewDirectory: true, Settings: s})
	return w
}

// The settings of the buckets in tests.
var (
	Versioned  = wire.BucketSettings{Versioning: wire.VersioningEnabled}
	WithLock   = wire.BucketSettings{Versioning: wire.VersioningEnabled, ObjectLock: true}
	WithPeriod = wire.BucketSettings{Versioning: wire.VersioningEnabled, ObjectLock: true, DefaultMode: wire.Governance, DefaultDays: 1}
)

// Fatalf fails the test, and prints the latest changes.
func (w *BucketWorld) Fatalf(format string, args ...any) {
	w.T.Helper()
	report := strings.Join(w.History[max(0, len(w.History)-40):], "\n") + "\n" + fmt.Sprintf(format, args...)
	w.T.Fatal(strings.NewReplacer(strings.Repeat("n", 250), "n…", "\x00", `\0`).Replace(report))
}

// Try evaluates an operation as the leader does, with the layer change that it needs.
func (w *BucketWorld) Try(body wire.Message) (wire.Message, error) {
	reply, err := w.Do(body)
	if need := meta.AsNeedLayerChange(err); need != nil {
		w.Background(namespace.BeginLayerChange(&w.Mem, need))
		w.LayerChangesDone = true
		reply, err = w.Do(body)
		w.LayerChangesDone = false
		w.Background(meta.Namespace.FinishLayerChange(&w.Mem, w.Env.Now, need.Layer))
		if ashlar.KindOf(err) == ashlar.NotReady { // the freeze has separated the file from a snapshot
			return w.Try(body)
		}
	}
	if wire.Changes(body) && err == nil {
		w.History = append(w.History, fmt.Sprintf("%T %+v", body, body))
	}
	if k := ashlar.KindOf(err); err != nil && (k == ashlar.Corrupt || k == ashlar.IO || k == ashlar.NotReady) {
		w.Fatalf("%T %+v: %v", body, body, err)
	}
	return reply, err
}

// Background commits the writes of a background task.
func (w *BucketWorld) Background(err error) {
	w.T.Helper()
	if err != nil {
		w.Fatalf("%v", err)
	}
	w.Mem.Commit()
}

// Expect evaluates an operation that must fail with the given kind, or succeed if that is done.
func (w *BucketWorld) Expect(want ashlar.Kind, body wire.Message) wire.Message {
	w.T.Helper()
	reply, err := w.Try(body)
	if (err == nil) != (want == NoError) || err != nil && ashlar.KindOf(err) != want {
		w.Fatalf("%T %+v: %v, want %v", body, body, err, want)
	}
	return reply
}

// Must evaluates an operation that must succeed.
func (w *BucketWorld) Must(body wire.Message) wire.Message {
	w.T.Helper()
	return w.Expect(NoError, body)
}

// PutOf returns a PutObject with a new ETag, and stages its file. Without a staged file the size is 0.
func (w *BucketWorld) PutOf(name string, size uint64) *wire.PutObject {
	w.etags++
	m := &wire.PutObject{BucketRef: w.Ref, Key: name, Info: wire.ObjectInfo{ETag: fmt.Sprint("etag", w.etags)}}
	if size > 0 {
		if m.Inode = w.Stage(size); m.Inode != 0 {
			m.Size = size
		}
	}
	return m
}

// Stage returns a staged file, or 0 if a quota refuses it.
func (w *BucketWorld) Stage(size uint64) ashlar.Inode {
	r, err := w.Try(&wire.StageFiles{BucketRef: w.Ref, Count: 1, Size: size})
	if ashlar.KindOf(err) == ashlar.Quota {
		return 0
	} else if err != nil {
		w.Fatalf("%v", err)
	}
	w.History = w.History[:len(w.History)-1]
	return r.(*wire.StageFilesReply).Files[0].Inode
}

// Put stores an object.
func (w *BucketWorld) Put(name string, size uint64) *wire.BucketObject {
	w.T.Helper()
	return w.Must(w.PutOf(name, size)).(*wire.BucketObject)
}

// Get returns a version, or nil.
func (w *BucketWorld) Get(name string, id wire.VersionID) *wire.BucketObject {
	r, err := w.Try(&wire.GetObject{BucketRef: w.Ref, Key: name, Version: id})
	if ashlar.KindOf(err) == ashlar.NotExist {
		return nil
	} else if err != nil {
		w.Fatalf("get %q: %v", name, err)
	}
	return r.(*wire.BucketObject)
}

// Reap does the background work of the leader.
func (w *BucketWorld) Reap() {
	for id := bucket.EndedUpload(&w.Mem); id != 0; id = bucket.EndedUpload(&w.Mem) {
		w.Background(bucket.ReapUpload(&w.Mem, w.Env.Now, w.Opens, id))
	}
	for _, ino := range namespace.Orphans(&w.Mem, 0, math.MaxInt) {
		if !w.Opens.IsOpen(ino) {
			w.Background(namespace.Reap(&w.Mem, ino))
		}
	}
	_, err := namespace.Recount(w.View(), math.MaxInt32)
	w.Background(err)
	for w.Backfill(3) {
	}
}

// Backfill does one step of the leader's work on summarized directories.
func (w *BucketWorld) Backfill(limit int) (more bool) {
	for _, dir := range w.unsummarized {
		bucket.Summarize(&w.Mem, dir)
		w.Mem.Commit()
	}
	w.unsummarized = nil
	more, err := bucket.Backfill(&w.Mem, limit)
	w.Background(err)
	return more
}

// CheckInvariants fails the test if the state breaks an invariant.
func (w *BucketWorld) CheckInvariants() {
	w.T.Helper()
	if p := CheckInvariants(&w.Mem); len(p) > 0 {
		w.Fatalf("%s", strings.Join(p, "\n"))
	}
}

// RestoreTrash restores all entries of the trash, the most recently deleted first.
func (w *BucketWorld) RestoreTrash() {
	m := &wire.RestoreTrash{TrashBatch: wire.TrashBatch{Volume: w.Volume()}}
	for _, e := range w.Must(&wire.ListTrash{Volume: w.Volume()}).(*wire.TrashPage).Entries {
		m.IDs = append(m.IDs, e.ID)
	}
	w.Must(m)
	w.CheckInvariants()
}

// Volume returns the volume of the bucket.
func (w *BucketWorld) Volume() ashlar.VolumeID { return namespace.VolumeOfInode(&w.Mem, w.Root) }

// UploadPart uploads a part as a gateway does, and reports whether it succeeded.
func (w *BucketWorld) UploadPart(ref wire.UploadRef, number uint32, size uint64) bool {
	r, err := w.Try(&wire.ClaimPart{UploadRef: ref, Number: number, Size: size})
	if err != nil {
		return false
	}
	part := wire.Part{Number: number, Size: size}
	if r.(*wire.Upload).Claim != wire.ClaimGranted && size > 0 {
		part.Inode = w.Stage(size)
	}
	_, err = w.Try(&wire.CommitPart{UploadRef: ref, Part: part})
	return err == nil
}

// BeginUpload begins a multipart upload. ok is false if it was refused.
func (w *BucketWorld) BeginUpload(name string) (ref wire.UploadRef, ok bool) {
	r, err := w.Try(&wire.BeginUpload{BucketRef: w.Ref, Key: name})
	if err != nil {
		return ref, false
	}
	return wire.UploadRef{BucketRef: w.Ref, Key: name, Upload: r.(*wire.Upload).ID}, true
}

// CompletionOf stages a clone of an upload, and returns the PutObject that completes the upload.
func (w *BucketWorld) CompletionOf(ref wire.UploadRef, size uint64) *wire.PutObject {
	put := w.PutOf(ref.Key, 0)
	staged := w.Must(&wire.StageFiles{BucketRef: w.Ref, Count: 1, Size: size, Source: ref.Upload, OfUpload: true, Wide: true})
	put.Inode, put.Size, put.Info.Upload = staged.(*wire.StageFilesReply).Files[0].Inode, size, ref.Upload
	put.Info.Parts, put.PartTable = 1, []byte("parts")
	put.Revision = w.Must(&wire.ListParts{UploadRef: ref}).(*wire.Upload).Revision
	return put
}

// NoError is the kind that stands for success.
const NoError = ashlar.Kind(0xffff) // no error
