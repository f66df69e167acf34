package meta_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func (w *bucketWorld) checkKeys(m wire.ListObjects, want ...string) {
	w.t.Helper()
	m.Limit = wire.ObjectPageMax
	var got []string
	for _, r := range w.list(m) {
		got = append(got, r.Key)
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("%+v lists %q, want %q", m, got, want)
	}
}

func (w *bucketWorld) chmod(path string, mode uint16) {
	w.must(&wire.SetAttr{Inode: w.at(path), Valid: wire.SetMode, Mode: mode})
}

func (w *bucketWorld) putLocked(name string, l wire.ObjectLock) *wire.BucketObject {
	m := w.putOf(name, 5)
	m.Lock = l
	return w.get(name, w.must(m).(*wire.BucketObject).Version)
}

func TestNoKeyOrSymbolicLinkLeavesTheBucket(t *testing.T) {
	w := newBucketWorld(t, 0, wire.BucketSettings{})
	w.must(w.file("secret"))
	w.must(&wire.Make{Parent: w.at("/b"), Name: "up", Type: ashlar.TypeSymlink, Target: ".."})
	w.must(&wire.Make{Parent: w.at("/b"), Name: "link", Type: ashlar.TypeSymlink, Target: "/secret"})
	before := w.tree(w.root, "")
	w.checkKeys(wire.ListObjects{})
	for _, name := range []string{"../secret", "/secret", "./../secret", "up/secret", "link", "up/"} {
		if o := w.get(name, wire.LatestVersion); o != nil {
			t.Errorf("%q is %+v", name, o)
		}
		w.put(name, 5)
		w.checkKeys(wire.ListObjects{}, name)
		w.must(&wire.DeleteObject{BucketRef: w.ref, Key: name})
	}
	if !slices.EqualFunc(before, w.tree(w.root, ""), func(a, b treeName) bool { return a.path == b.path && a.Attr == b.Attr }) {
		t.Error("the files have changed")
	}
	for _, name := range []string{"", "\xff"} {
		w.expect(ashlar.Invalid, w.putOf(name, 0))
	}
	w.expect(ashlar.NotDir, &wire.CreateBucket{BucketRef: wire.BucketRef{Name: "c", ID: 1}, Volume: "main", Path: "/b/up/c"})
}

func TestFileModesApplyToObjects(t *testing.T) {
	w := newBucketWorld(t, 0, versioned)
	for _, name := range []string{"closed/a", "closed/a", "closed//b", "open/a", "open/private", "passage/a", "passage/inner/a"} {
		w.put(name, 5)
	}
	w.chmod("/b/closed", 0o700)
	w.chmod("/b/passage", 0o711)
	w.chmod("/b/open/private", 0o600)
	w.cred = ashlar.Cred{UID: 1000, GID: 1000}
	for _, of := range []wire.Listing{wire.ListCurrent, wire.ListVersions} {
		w.checkKeys(wire.ListObjects{Of: of}, "open/a", "open/private")
		w.checkKeys(wire.ListObjects{Of: of, Prefix: "closed/"})
		w.checkKeys(wire.ListObjects{Of: of, Prefix: "passage/inner/"}, "passage/inner/a")
	}
	for _, m := range []wire.Message{
		&wire.GetObject{BucketRef: w.ref, Key: "closed/a"}, &wire.GetObject{BucketRef: w.ref, Key: "closed//b"}, &wire.GetObject{BucketRef: w.ref, Key: "open/private"},
		w.putOf("open/a", 0), w.putOf("new/a", 0), w.putOf("open//b", 0), &wire.DeleteObject{BucketRef: w.ref, Key: "open/a"},
		&wire.SetObject{BucketRef: w.ref, Key: "open/a", SetTags: true}, &wire.BeginUpload{BucketRef: w.ref, Key: "open/a"},
	} {
		w.expect(ashlar.Permission, m)
	}
	w.ref.AsOwner = true
	w.put("closed/a", 5)
}

func TestADirectoryWhoseModeWasSetOutlivesItsObjects(t *testing.T) {
	w := newBucketWorld(t, 0, wire.BucketSettings{})
	w.put("kept/made/a", 5)
	w.chmod("/b/kept", 0o700)
	w.must(&wire.DeleteObject{BucketRef: w.ref, Key: "kept/made/a"})
	w.checkKeys(wire.ListObjects{}, "kept/")
	w.must(&wire.DeleteObject{BucketRef: w.ref, Key: "kept/"})
	w.checkKeys(wire.ListObjects{})
}

func TestAChangeByAMountChangesTheETagAndKeepsTheHeaders(t *testing.T) {
	w := newBucketWorld(t, 0, wire.BucketSettings{})
	m := w.putOf("a", 5)
	m.Info.Checksum, m.Info.Headers = wire.Checksum{Algorithm: "CRC32", Value: "x"}, []wire.Pair{{Name: "content-type", Value: "text/plain"}}
	w.must(m)
	w.must(&wire.Reserve{Inode: m.Inode, Len: 1})
	o := w.get("a", wire.LatestVersion)
	if o.Info.ETag != fmt.Sprintf("%d-%d", uint64(o.Inode), o.Content) || o.Info.Checksum != (wire.Checksum{}) || !slices.Equal(o.Info.Headers, m.Info.Headers) {
		t.Errorf("%+v", o)
	}
	w.expect(ashlar.Conflict, &wire.DeleteObject{BucketRef: w.ref, Key: "a", If: wire.Condition{ETag: m.Info.ETag}})
}

func TestQuotasCountVersionsAndParts(t *testing.T) {
	w := newBucketWorld(t, 0, versioned)
	w.must(&wire.SetQuota{Inode: w.at("/b"), Set: wire.QuotaBytes, Bytes: 100})
	old := w.put("a", 40)
	w.put("a", 40)
	stage := &wire.StageFiles{BucketRef: w.ref, Count: 1, Size: 40}
	w.expect(ashlar.Quota, stage)
	w.must(&wire.DeleteObject{BucketRef: w.ref, Key: "a", Version: old.Version})
	w.must(stage)
	ref, _ := w.beginUpload("b")
	for _, number := range []uint32{1, 9} { // the slot of part 9 lies beyond the quota, but the part fits
		if !w.uploadPart(ref, number, 25) {
			t.Fatalf("part %d was refused", number)
		}
	}
	w.expect(ashlar.Quota, stage)
	w.must(&wire.AbortUpload{UploadRef: ref})
	w.must(stage)
	w.checkInvariants()
}

func TestASlotIsGrantedOnceAndTheShortLastPartMayComeFirst(t *testing.T) {
	w := newBucketWorld(t, 0, wire.BucketSettings{})
	ref, _ := w.beginUpload("a")
	for _, c := range []struct {
		number uint32
		size   uint64
		want   wire.Claim
	}{
		{4, 3, wire.ClaimEarly}, {4, 3, wire.ClaimEarly}, {3, 10, wire.ClaimEarly}, {2, 10, wire.ClaimGranted}, {3, 10, wire.ClaimGranted},
		{4, 3, wire.ClaimGranted}, {2, 10, wire.ClaimRefused}, {1, 11, wire.ClaimRefused}, {1, 10, wire.ClaimGranted}, {9000, 10, wire.ClaimRefused},
	} {
		if got := w.must(&wire.ClaimPart{UploadRef: ref, Number: c.number, Size: c.size}).(*wire.Upload).Claim; got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
	w.expect(ashlar.Invalid, &wire.CommitPart{UploadRef: ref, Part: wire.Part{Number: 5, Size: 10}})
}

// The leader adds an operation to a log entry of up to 256 KiB, and refuses an entry above 900 KiB.
func TestEveryStepOfAPurgeFitsIntoALogEntry(t *testing.T) {
	w := newBucketWorld(t, 0, versioned)
	name := strings.Repeat("\x00", wire.KeyMax-4)
	for n := range 600 {
		w.put(fmt.Sprint(name, n/2), 0)
	}
	ref, _ := w.beginUpload(name)
	for n := range uint32(4200) {
		part := wire.Part{Number: n + 1, Size: 1, Inode: w.stage(1)}
		w.must(&wire.CommitPart{UploadRef: ref, Part: part})
		w.opens.Open(part.Inode, 77)
	}
	for m, over := wire.Message(&wire.AbortUpload{UploadRef: ref}), false; !over; m = (&wire.DeleteBucket{BucketRef: w.ref, Purge: true}) {
		r, _ := w.must(m).(*wire.DeleteBucketReply)
		size := 0
		for _, write := range w.batch {
			size += len(write.Key) + len(write.Value) + 8
		}
		if over = r != nil && r.Done; size > 600<<10 {
			t.Fatalf("%T writes %d bytes", m, size)
		}
	}
	w.checkNothingLeaks()
}

func TestABucketFollowsItsDirectoryAndKeepsIt(t *testing.T) {
	w := newBucketWorld(t, 0, wire.BucketSettings{})
	w.must(&wire.Rename{OldParent: w.root, OldName: "b", NewParent: w.root, NewName: "moved"})
	if got := w.must(&wire.ListBuckets{}).(*wire.BucketList).Buckets; len(got) != 1 || got[0].Path != "/moved" {
		t.Errorf("%+v", got)
	}
	w.must(&wire.Make{Parent: w.root, Name: "other", Type: ashlar.TypeDir})
	for _, m := range []wire.Message{
		&wire.Remove{Parent: w.root, Name: "moved", Dir: true}, &wire.DeleteVolume{Name: "main", Force: true},
		&wire.Rename{OldParent: w.root, OldName: "other", NewParent: w.root, NewName: "moved"},
		&wire.CreateBucket{BucketRef: wire.BucketRef{Name: "c", ID: 1}, Volume: "main", Path: "/moved"},
	} {
		w.expect(ashlar.Busy, m)
	}
	w.expect(ashlar.NotExist, &wire.GetObject{BucketRef: wire.BucketRef{Name: "b", ID: 8}, Key: "a"})
	w.put("a", 5)
	w.expect(ashlar.NotEmpty, &wire.DeleteBucket{BucketRef: w.ref, Purge: true})
	w.must(&wire.DeleteBucket{BucketRef: w.ref, KeepFiles: true})
	w.must(&wire.Remove{Parent: w.at("/moved"), Name: "a"})
	w.removeTree(w.root)
	w.checkNothingLeaks()
}

func TestABucketAndItsDocumentsChangeTogether(t *testing.T) {
	w := newBucketWorld(t, 0, wire.BucketSettings{})
	m := &wire.CreateBucket{BucketRef: wire.BucketRef{Name: "c", ID: 1}, Volume: "main", Path: "/c"}
	m.Documents.Documents = []wire.Document{{Name: "bucket/c", Version: 5, Value: []byte("{}")}}
	w.expect(ashlar.Conflict, m) // the world checks that a refusal writes nothing
	m.Documents.Documents[0].Version = 0
	if w.must(m); w.state("document") == "" {
		t.Error("the document is missing")
	}
}

// I-13
func TestAnOuterBucketCannotWeakenTheLockOfAnInnerOne(t *testing.T) {
	w := newBucketWorld(t, 0, withLock)
	w.putLocked("a", wire.ObjectLock{})
	w.must(&wire.Link{Inode: w.at("/b/a"), Parent: w.at("/"), Name: "link"})
	w.must(&wire.SetObject{BucketRef: w.ref, Key: "a", SetRetention: true, Lock: wire.ObjectLock{Mode: wire.Governance, Until: int64(time.Hour)}})
	outer := wire.BucketRef{Name: "outer", ID: 1}
	w.must(&wire.CreateBucket{BucketRef: outer, Volume: "main", Path: "/", Settings: withLock})
	inner := w.ref
	w.ref = outer
	w.expect(ashlar.NotExist, &wire.GetObject{BucketRef: w.ref, Key: "b/a"})
	id := w.get("link", wire.LatestVersion).Version
	for _, m := range []wire.Message{
		w.putOf("link", 0), &wire.DeleteObject{BucketRef: w.ref, Key: "link"}, &wire.DeleteObject{BucketRef: w.ref, Key: "link", Version: id, Bypass: true},
		&wire.SetObject{BucketRef: w.ref, Key: "link", SetRetention: true, Bypass: true},
	} {
		w.expect(ashlar.NotOwner, m)
	}
	w.must(&wire.DeleteObject{BucketRef: inner, Key: "a", Version: id, Bypass: true})
}

// I-13
func TestANewBucketCannotHideLockedObjects(t *testing.T) {
	w := newBucketWorld(t, 0, withLock)
	w.putLocked("dir/a", wire.ObjectLock{LegalHold: wire.LegalHoldOn})
	w.expect(ashlar.Busy, &wire.CreateBucket{BucketRef: wire.BucketRef{Name: "inner", ID: 1}, Volume: "main", Path: "/b/dir"})
}

// I-13
func TestALeaderWhoseClockIsAheadDoesNotShortenANewRetention(t *testing.T) {
	w := newBucketWorld(t, 0, withLock)
	w.ref.Time = w.env.Now + 1
	w.env.Now += int64(2 * time.Hour)
	o := w.putLocked("a", wire.ObjectLock{Mode: wire.Compliance, Until: w.ref.Time + int64(time.Hour)})
	remove := &wire.DeleteObject{BucketRef: w.ref, Key: "a", Version: o.Version}
	w.env.Uptime += int64(59 * time.Minute)
	w.expect(ashlar.NotOwner, remove)
	w.env.Uptime += int64(2 * time.Minute)
	w.must(remove)
}

// I-13
func TestABucketWithALockedVersionCannotBeDeleted(t *testing.T) {
	w := newBucketWorld(t, 0, withLock)
	w.putLocked("a", wire.ObjectLock{LegalHold: wire.LegalHoldOn})
	force := &wire.DeleteBucket{BucketRef: w.ref, Purge: true, KeepFiles: true}
	w.expect(ashlar.NotEmpty, force)
	w.must(&wire.DeleteObject{BucketRef: w.ref, Key: "a"})
	w.expect(ashlar.NotOwner, force)
	w.expect(ashlar.Invalid, &wire.SetBucket{BucketRef: w.ref, SetLock: true})
	w.expect(ashlar.Conflict, &wire.SetBucket{BucketRef: w.ref, SetVersioning: true, Settings: wire.BucketSettings{Versioning: wire.VersioningSuspended}})
}

// A snapshot of a directory clones its files, and a restore clones them back.
func TestTheCloneOfALockedFileIsAnOrdinaryFile(t *testing.T) {
	w := newBucketWorld(t, 0, withLock)
	o := w.putLocked("a", wire.ObjectLock{Mode: wire.Compliance, Until: int64(time.Hour)})
	clone := w.must(&wire.Clone{Source: o.Inode, Parent: w.at("/b"), Name: "copy"}).(*wire.Entry).Attr.Inode
	if got := w.get("copy", wire.LatestVersion); got.Lock != (wire.ObjectLock{}) || got.Version == o.Version {
		t.Errorf("%+v", got)
	}
	w.must(&wire.Reserve{Inode: clone, Len: 1})
	w.pass(2*time.Hour, 2*time.Hour)
	w.expect(ashlar.NotOwner, &wire.CloneInto{Source: clone, Target: o.Inode}) // it stays write-once
	w.must(&wire.Rename{OldParent: w.at("/b"), OldName: "copy", NewParent: w.at("/b"), NewName: "a"})
	w.checkInvariants()
}

func TestAReplacedObjectStaysWhileAnNFSClientHasItOpen(t *testing.T) {
	w := newBucketWorld(t, 0, wire.BucketSettings{})
	w.put("a", 5)
	ino := w.at("/b/a")
	key.StoreMark(&w.mem, key.Share(ino))
	w.put("a", 5)
	w.reap()
	w.must(&wire.GetAttr{Inode: ino})
	w.mem.Delete(key.Share(ino))
	w.background(namespace.Reap(&w.mem, ino))
	w.expect(ashlar.Stale, &wire.GetAttr{Inode: ino})
}

// I-13: the directory of a quota cannot be removed, so it is the current object again after each deletion.
func TestAReturningObjectNeverTakesTheIDOfAnOldVersion(t *testing.T) {
	w := newBucketWorld(t, 0, withLock)
	w.put("d/", 0)
	w.must(&wire.SetQuota{Inode: w.at("/b/d"), Set: wire.QuotaBytes, Bytes: 9})
	for range 5 {
		w.must(&wire.DeleteObject{BucketRef: w.ref, Key: "d/"})
	}
	ids := map[wire.VersionID]bool{}
	for _, r := range w.listAll(wire.ListVersions) {
		ids[r.Version] = true
	}
	if len(ids) != 11 {
		t.Errorf("%d IDs for 6 versions and 5 delete markers", len(ids))
	}
}

func TestIndexedFilesFollowThePermissionsOfTheirMovedDirectory(t *testing.T) {
	w := newBucketWorld(t, 0, versioned)
	w.put("team/dir/b", 5)
	old := w.put("team/dir/a", 5)
	w.put("team/dir/a", 5)
	w.put("team/dir//unmapped", 5)
	marker := w.must(&wire.DeleteObject{BucketRef: w.ref, Key: "team/dir/a"}).(*wire.BucketObject)
	upload, _ := w.beginUpload("team/dir/upload")
	w.chmod("/b", 0o777)
	w.must(&wire.Rename{OldParent: w.at("/b"), OldName: "team", NewParent: w.at("/b"), NewName: "moved"})
	w.chmod("/b/moved", 0o700)
	w.cred = ashlar.Cred{UID: 1000, GID: 1000}
	for _, of := range []wire.Listing{wire.ListCurrent, wire.ListVersions, wire.ListUploads} {
		w.checkKeys(wire.ListObjects{Of: of, Prefix: "team"})
	}
	for _, m := range []wire.Message{
		&wire.GetObject{BucketRef: w.ref, Key: "team/dir/a", Version: old.Version}, &wire.DeleteObject{BucketRef: w.ref, Key: "team/dir/a", Version: old.Version},
		&wire.GetObject{BucketRef: w.ref, Key: "team/dir//unmapped"}, &wire.DeleteObject{BucketRef: w.ref, Key: "team/dir//unmapped"},
		&wire.ListParts{UploadRef: upload}, &wire.AbortUpload{UploadRef: upload},
		&wire.DeleteObject{BucketRef: w.ref, Key: "team/dir/a", Version: marker.Version},
	} {
		w.expect(ashlar.Permission, m)
	}
}

func TestAChmodOfAFileProtectsItsOldVersions(t *testing.T) {
	w := newBucketWorld(t, 0, versioned)
	old := w.put("a", 5)
	w.put("a", 5)
	w.chmod("/b/a", 0o600)
	for range 2 {
		w.cred = ashlar.Cred{UID: 1000, GID: 1000}
		w.expect(ashlar.Permission, &wire.GetObject{BucketRef: w.ref, Key: "a", Version: old.Version})
		w.cred = ashlar.Cred{}
		w.must(&wire.DeleteObject{BucketRef: w.ref, Key: "a"})
	}
}
