package meta_test

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// inSnapshot returns the number that a file has in the volume's only snapshot.
func (w *bucketWorld) inSnapshot(ino ashlar.Inode) ashlar.Inode {
	all, err := namespace.Snapshots(&w.mem, w.volume())
	w.background(err)
	return ashlar.InPartition[ashlar.Inode](all[0].Slot(), uint64(ino))
}

// overwrite replaces the bytes of a file, and gives it its size and modification time back.
func (w *bucketWorld) overwrite(ino ashlar.Inode) {
	was := w.load(ino).Attr
	w.must(&wire.SetAttr{Inode: ino, Valid: wire.SetSize})
	w.must(&wire.SetAttr{Inode: ino, Valid: wire.SetSize, Size: was.Size})
	w.must(&wire.SetAttr{Inode: ino, Valid: wire.SetMtime, Mtime: was.Mtime})
}

func (w *bucketWorld) setLegalHold(name string) {
	w.must(&wire.SetObject{BucketRef: w.ref, Key: name, SetLegalHold: true, Lock: wire.ObjectLock{LegalHold: wire.LegalHoldOn}})
}

func TestAChangeOfAFileKeepsTheVersionOfEachOfItsKeys(t *testing.T) {
	w := newBucketWorld(t, 1, wire.BucketSettings{Versioning: wire.VersioningEnabled})
	uploaded := w.put("f", 5)
	f := w.at("/b/f")
	w.must(&wire.Link{Inode: f, Parent: w.at("/b"), Name: "g"})
	w.overwrite(f)
	for _, name := range []string{"f", "g"} {
		if o := w.get(name, uploaded.Version); o.Latest || o.Inode == f || o.Size != 5 || o.Info.ETag != uploaded.Info.ETag {
			t.Errorf("the uploaded version of %s is %+v", name, o)
		}
	}
	if n := len(w.listAll(wire.ListVersions)); n != 4 {
		t.Errorf("two keys have %d versions after several changes, want 4", n)
	}
	w.checkInvariants()
}

func TestAChangedFileCannotGetItsOldETagAndVersionIDBack(t *testing.T) {
	w := newBucketWorld(t, 1, withLock)
	w.put("f", 5)
	f := w.at("/b/f")
	w.snapshot()
	w.overwrite(f)
	w.expect(ashlar.Invalid, &wire.RestoreObject{Source: w.inSnapshot(f), Target: f})
}

// I-13.
func TestARollbackDoesNotReplaceLockedBytesThatHaveTheOldETag(t *testing.T) {
	w := newBucketWorld(t, 1, wire.BucketSettings{})
	// Another file with the same ETag, size and time can lend its metadata to a null version.
	f, twin := w.put("f", 5), w.putOf("twin", 5)
	twin.Info.ETag = f.Info.ETag
	w.must(twin)
	source, target := w.at("/b/twin"), w.at("/b/f")
	id := w.snapshot()
	w.overwrite(target)
	w.must(&wire.ImportBucket{BucketRef: w.ref, Traits: wire.BucketTraits{Settings: withLock}})
	w.must(&wire.SetAttr{Inode: target, Valid: wire.SetMtime, Mtime: w.load(source).Attr.Mtime})
	w.must(&wire.RestoreObject{Source: w.inSnapshot(source), Target: target})
	w.setLegalHold("f")
	if o := w.get("f", wire.LatestVersion); o.Info.ETag != f.Info.ETag || o.Version != f.Version {
		t.Fatalf("got %+v, want the ETag and ID of %+v", o, f)
	}
	if _, err := w.rollBack(id); !errors.Is(err, ashlar.NotOwner) {
		t.Errorf("got %v", err)
	}
}

func TestRollbacksOfAnUnchangedLockedObjectCanBeRepeatedAndUndone(t *testing.T) {
	w := newBucketWorld(t, 1, withLock)
	w.put("f", 5)
	id := w.snapshot()
	w.setLegalHold("f")
	safety := w.mustRollBack(id)
	for _, to := range []uint64{id, safety, id} {
		w.mustRollBack(to)
	}
}

func TestTwoRollbacksCannotBringBackTheSameBucketName(t *testing.T) {
	w := newBucketWorld(t, 1, versioned)
	first := w.snapshot()
	w.purge()
	other := namespace.VolumeOfInode(&w.mem, w.must(&wire.SetVolume{Name: "other"}).(*wire.VolumeReply).Root)
	w.ref.ID++
	w.must(&wire.CreateBucket{BucketRef: w.ref, Volume: "other", Path: "/b", NewDirectory: true})
	second, err := w.seal(&wire.CreateSnapshot{Volume: other})
	w.background(err)
	w.purge()

	_, err = w.seal(&wire.RollbackSnapshot{Volume: w.volume(), ID: first})
	w.background(err)
	if _, err := w.seal(&wire.RollbackSnapshot{Volume: other, ID: second}); !errors.Is(err, ashlar.NotReady) {
		t.Fatalf("during the first rollback: %v", err)
	}
	for step := snapshot.RollbackMore; step != snapshot.RollbackEnded; w.background(err) {
		step, err = meta.ContinueRollback(w.view(), &w.env, w.volume(), 5)
	}
	if _, err := w.seal(&wire.RollbackSnapshot{Volume: other, ID: second}); !errors.Is(err, ashlar.Exist) {
		t.Errorf("after the first rollback: %v", err)
	}
}
