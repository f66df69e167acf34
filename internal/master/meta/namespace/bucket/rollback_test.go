package bucket_test

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// inSnapshot returns the number that a file has in the volume's only snapshot.
func (w *bucketWorld) inSnapshot(ino ashlar.Inode) ashlar.Inode {
	all, err := namespace.Snapshots(&w.Mem, w.Volume())
	w.Background(err)
	return ashlar.InPartition[ashlar.Inode](all[0].Slot(), uint64(ino))
}

// overwrite replaces the bytes of a file, and gives it its size and modification time back.
func (w *bucketWorld) overwrite(ino ashlar.Inode) {
	was := w.Load(ino).Attr
	w.Must(&wire.SetAttr{Inode: ino, Valid: wire.SetSize})
	w.Must(&wire.SetAttr{Inode: ino, Valid: wire.SetSize, Size: was.Size})
	w.Must(&wire.SetAttr{Inode: ino, Valid: wire.SetMtime, Mtime: was.Mtime})
}

func (w *bucketWorld) setLegalHold(name string) {
	w.Must(&wire.SetObject{BucketRef: w.Ref, Key: name, SetLegalHold: true, Lock: wire.ObjectLock{LegalHold: wire.LegalHoldOn}})
}

func TestAChangeOfAFileKeepsTheVersionOfEachOfItsKeys(t *testing.T) {
	w := newBucketWorld(t, 1, wire.BucketSettings{Versioning: wire.VersioningEnabled})
	uploaded := w.Put("f", 5)
	f := w.At("/b/f")
	w.Must(&wire.Link{Inode: f, Parent: w.At("/b"), Name: "g"})
	w.overwrite(f)
	for _, name := range []string{"f", "g"} {
		if o := w.Get(name, uploaded.Version); o.Latest || o.Inode == f || o.Size != 5 || o.Info.ETag != uploaded.Info.ETag {
			t.Errorf("the uploaded version of %s is %+v", name, o)
		}
	}
	if n := len(w.listAll(wire.ListVersions)); n != 4 {
		t.Errorf("two keys have %d versions after several changes, want 4", n)
	}
	w.CheckInvariants()
}

func TestAChangedFileCannotGetItsOldETagAndVersionIDBack(t *testing.T) {
	w := newBucketWorld(t, 1, namespacetest.WithLock)
	w.Put("f", 5)
	f := w.At("/b/f")
	w.snapshot()
	w.overwrite(f)
	w.Expect(ashlar.Invalid, &wire.RestoreObject{Source: w.inSnapshot(f), Target: f})
}

// I-13.
func TestARollbackDoesNotReplaceLockedBytesThatHaveTheOldETag(t *testing.T) {
	w := newBucketWorld(t, 1, wire.BucketSettings{})
	// Another file with the same ETag, size and time can lend its metadata to a null version.
	f, twin := w.Put("f", 5), w.PutOf("twin", 5)
	twin.Info.ETag = f.Info.ETag
	w.Must(twin)
	source, target := w.At("/b/twin"), w.At("/b/f")
	id := w.snapshot()
	w.overwrite(target)
	w.Must(&wire.ImportBucket{BucketRef: w.Ref, Traits: wire.BucketTraits{Settings: namespacetest.WithLock}})
	w.Must(&wire.SetAttr{Inode: target, Valid: wire.SetMtime, Mtime: w.Load(source).Attr.Mtime})
	w.Must(&wire.RestoreObject{Source: w.inSnapshot(source), Target: target})
	w.setLegalHold("f")
	if o := w.Get("f", wire.LatestVersion); o.Info.ETag != f.Info.ETag || o.Version != f.Version {
		t.Fatalf("got %+v, want the ETag and ID of %+v", o, f)
	}
	if _, err := w.rollBack(id); !errors.Is(err, ashlar.NotOwner) {
		t.Errorf("got %v", err)
	}
}

func TestRollbacksOfAnUnchangedLockedObjectCanBeRepeatedAndUndone(t *testing.T) {
	w := newBucketWorld(t, 1, namespacetest.WithLock)
	w.Put("f", 5)
	id := w.snapshot()
	w.setLegalHold("f")
	safety := w.mustRollBack(id)
	for _, to := range []uint64{id, safety, id} {
		w.mustRollBack(to)
	}
}

func TestTwoRollbacksCannotBringBackTheSameBucketName(t *testing.T) {
	w := newBucketWorld(t, 1, namespacetest.Versioned)
	first := w.snapshot()
	w.purge()
	other := namespace.VolumeOfInode(&w.Mem, w.Must(&wire.SetVolume{Name: "other"}).(*wire.VolumeReply).Root)
	w.Ref.ID++
	w.Must(&wire.CreateBucket{BucketRef: w.Ref, Volume: "other", Path: "/b", NewDirectory: true})
	second, err := w.seal(&wire.CreateSnapshot{Volume: other})
	w.Background(err)
	w.purge()

	_, err = w.seal(&wire.RollbackSnapshot{Volume: w.Volume(), ID: first})
	w.Background(err)
	if _, err := w.seal(&wire.RollbackSnapshot{Volume: other, ID: second}); !errors.Is(err, ashlar.NotReady) {
		t.Fatalf("during the first rollback: %v", err)
	}
	for step := snapshot.RollbackMore; step != snapshot.RollbackEnded; w.Background(err) {
		step, err = meta.ContinueRollback(w.View(), &w.Env, w.Volume(), 5)
	}
	if _, err := w.seal(&wire.RollbackSnapshot{Volume: other, ID: second}); !errors.Is(err, ashlar.Exist) {
		t.Errorf("after the first rollback: %v", err)
	}
}
