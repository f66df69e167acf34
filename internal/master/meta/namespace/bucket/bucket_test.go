package bucket_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func (w *bucketWorld) checkKeys(m wire.ListObjects, want ...string) {
	w.T.Helper()
	m.Limit = wire.ObjectPageMax
	var got []string
	for _, r := range w.list(m) {
		got = append(got, r.Key)
	}
	if !slices.Equal(got, want) {
		w.T.Errorf("%+v lists %q, want %q", m, got, want)
	}
}

func (w *bucketWorld) chmod(path string, mode uint16) {
	w.Must(&wire.SetAttr{Inode: w.At(path), Valid: wire.SetMode, Mode: mode})
}

func (w *bucketWorld) putLocked(name string, l wire.ObjectLock) *wire.BucketObject {
	m := w.PutOf(name, 5)
	m.Lock = l
	return w.Get(name, w.Must(m).(*wire.BucketObject).Version)
}

func TestNoKeyOrSymbolicLinkLeavesTheBucket(t *testing.T) {
	w := newBucketWorld(t, 0, wire.BucketSettings{})
	w.Must(w.File("secret"))
	w.Must(&wire.Make{Parent: w.At("/b"), Name: "up", Type: ashlar.TypeSymlink, Target: ".."})
	w.Must(&wire.Make{Parent: w.At("/b"), Name: "link", Type: ashlar.TypeSymlink, Target: "/secret"})
	before := w.tree(w.Root, "")
	w.checkKeys(wire.ListObjects{})
	for _, name := range []string{"../secret", "/secret", "./../secret", "up/secret", "link", "up/"} {
		if o := w.Get(name, wire.LatestVersion); o != nil {
			t.Errorf("%q is %+v", name, o)
		}
		w.Put(name, 5)
		w.checkKeys(wire.ListObjects{}, name)
		w.Must(&wire.DeleteObject{BucketRef: w.Ref, Key: name})
	}
	if !slices.EqualFunc(before, w.tree(w.Root, ""), func(a, b treeName) bool { return a.path == b.path && a.Attr == b.Attr }) {
		t.Error("the files have changed")
	}
	for _, name := range []string{"", "\xff"} {
		w.Expect(ashlar.Invalid, w.PutOf(name, 0))
	}
	w.Expect(ashlar.NotDir, &wire.CreateBucket{BucketRef: wire.BucketRef{Name: "c", ID: 1}, Volume: "main", Path: "/b/up/c"})
}

func TestFileModesApplyToObjects(t *testing.T) {
	w := newBucketWorld(t, 0, namespacetest.Versioned)
	for _, name := range []string{"closed/a", "closed/a", "closed//b", "open/a", "open/private", "passage/a", "passage/inner/a"} {
		w.Put(name, 5)
	}
	w.chmod("/b/closed", 0o700)
	w.chmod("/b/passage", 0o711)
	w.chmod("/b/open/private", 0o600)
	w.Cred = ashlar.Cred{UID: 1000, GID: 1000}
	for _, of := range []wire.Listing{wire.ListCurrent, wire.ListVersions} {
		w.checkKeys(wire.ListObjects{Of: of}, "open/a", "open/private")
		w.checkKeys(wire.ListObjects{Of: of, Prefix: "closed/"})
		w.checkKeys(wire.ListObjects{Of: of, Prefix: "passage/inner/"}, "passage/inner/a")
	}
	for _, m := range []wire.Message{
		&wire.GetObject{BucketRef: w.Ref, Key: "closed/a"}, &wire.GetObject{BucketRef: w.Ref, Key: "closed//b"}, &wire.GetObject{BucketRef: w.Ref, Key: "open/private"},
		w.PutOf("open/a", 0), w.PutOf("new/a", 0), w.PutOf("open//b", 0), &wire.DeleteObject{BucketRef: w.Ref, Key: "open/a"},
		&wire.SetObject{BucketRef: w.Ref, Key: "open/a", SetTags: true}, &wire.BeginUpload{BucketRef: w.Ref, Key: "open/a"},
	} {
		w.Expect(ashlar.Permission, m)
	}
	w.Ref.AsOwner = true
	w.Put("closed/a", 5)
}

func TestADirectoryWhoseModeWasSetOutlivesItsObjects(t *testing.T) {
	w := newBucketWorld(t, 0, wire.BucketSettings{})
	w.Put("kept/made/a", 5)
	w.chmod("/b/kept", 0o700)
	w.Must(&wire.DeleteObject{BucketRef: w.Ref, Key: "kept/made/a"})
	w.checkKeys(wire.ListObjects{}, "kept/")
	w.Must(&wire.DeleteObject{BucketRef: w.Ref, Key: "kept/"})
	w.checkKeys(wire.ListObjects{})
}

func TestAChangeByAMountChangesTheETagAndKeepsTheHeaders(t *testing.T) {
	w := newBucketWorld(t, 0, wire.BucketSettings{})
	m := w.PutOf("a", 5)
	m.Info.Checksum, m.Info.Headers = wire.Checksum{Algorithm: "CRC32", Value: "x"}, []wire.Pair{{Name: "content-type", Value: "text/plain"}}
	w.Must(m)
	w.Must(&wire.Reserve{Inode: m.Inode, Len: 1})
	o := w.Get("a", wire.LatestVersion)
	if o.Info.ETag != fmt.Sprintf("%d-%d", uint64(o.Inode), o.Content) || o.Info.Checksum != (wire.Checksum{}) || !slices.Equal(o.Info.Headers, m.Info.Headers) {
		t.Errorf("%+v", o)
	}
	w.Expect(ashlar.Conflict, &wire.DeleteObject{BucketRef: w.Ref, Key: "a", If: wire.Condition{ETag: m.Info.ETag}})
}

func TestQuotasCountVersionsAndParts(t *testing.T) {
	w := newBucketWorld(t, 0, namespacetest.Versioned)
	w.Must(&wire.SetQuota{Inode: w.At("/b"), Set: wire.QuotaBytes, Bytes: 100})
	old := w.Put("a", 40)
	w.Put("a", 40)
	stage := &wire.StageFiles{BucketRef: w.Ref, Count: 1, Size: 40}
	w.Expect(ashlar.Quota, stage)
	w.Must(&wire.DeleteObject{BucketRef: w.Ref, Key: "a", Version: old.Version})
	w.Must(stage)
	ref, _ := w.BeginUpload("b")
	for _, number := range []uint32{1, 9} { // the slot of part 9 lies beyond the quota, but the part fits
		if !w.UploadPart(ref, number, 25) {
			t.Fatalf("part %d was refused", number)
		}
	}
	w.Expect(ashlar.Quota, stage)
	w.Must(&wire.AbortUpload{UploadRef: ref})
	w.Must(stage)
	w.CheckInvariants()
}

func TestASlotIsGrantedOnceAndTheShortLastPartMayComeFirst(t *testing.T) {
	w := newBucketWorld(t, 0, wire.BucketSettings{})
	ref, _ := w.BeginUpload("a")
	for _, c := range []struct {
		number uint32
		size   uint64
		want   wire.Claim
	}{
		{4, 3, wire.ClaimEarly}, {4, 3, wire.ClaimEarly}, {3, 10, wire.ClaimEarly}, {2, 10, wire.ClaimGranted}, {3, 10, wire.ClaimGranted},
		{4, 3, wire.ClaimGranted}, {2, 10, wire.ClaimRefused}, {1, 11, wire.ClaimRefused}, {1, 10, wire.ClaimGranted}, {9000, 10, wire.ClaimRefused},
	} {
		if got := w.Must(&wire.ClaimPart{UploadRef: ref, Number: c.number, Size: c.size}).(*wire.Upload).Claim; got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
	w.Expect(ashlar.Invalid, &wire.CommitPart{UploadRef: ref, Part: wire.Part{Number: 5, Size: 10}})
}

// The leader adds an operation to a log entry of up to 256 KiB, and refuses an entry above 900 KiB.
func TestEveryStepOfAPurgeFitsIntoALogEntry(t *testing.T) {
	w := newBucketWorld(t, 0, namespacetest.Versioned)
	name := strings.Repeat("\x00", wire.KeyMax-4)
	for n := range 600 {
		w.Put(fmt.Sprint(name, n/2), 0)
	}
	ref, _ := w.BeginUpload(name)
	for n := range uint32(4200) {
		part := wire.Part{Number: n + 1, Size: 1, Inode: w.Stage(1)}
		w.Must(&wire.CommitPart{UploadRef: ref, Part: part})
		w.Opens.Open(part.Inode, 77)
	}
	for m, over := wire.Message(&wire.AbortUpload{UploadRef: ref}), false; !over; m = (&wire.DeleteBucket{BucketRef: w.Ref, Purge: true}) {
		r, _ := w.Must(m).(*wire.DeleteBucketReply)
		size := 0
		for _, write := range w.Batch {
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
	w.Must(&wire.Rename{OldParent: w.Root, OldName: "b", NewParent: w.Root, NewName: "moved"})
	if got := w.Must(&wire.ListBuckets{}).(*wire.BucketList).Buckets; len(got) != 1 || got[0].Path != "/moved" {
		t.Errorf("%+v", got)
	}
	w.Must(&wire.Make{Parent: w.Root, Name: "other", Type: ashlar.TypeDir})
	for _, m := range []wire.Message{
		&wire.Remove{Parent: w.Root, Name: "moved", Dir: true}, &wire.DeleteVolume{Name: "main", Force: true},
		&wire.Rename{OldParent: w.Root, OldName: "other", NewParent: w.Root, NewName: "moved"},
		&wire.CreateBucket{BucketRef: wire.BucketRef{Name: "c", ID: 1}, Volume: "main", Path: "/moved"},
	} {
		w.Expect(ashlar.Busy, m)
	}
	w.Expect(ashlar.NotExist, &wire.GetObject{BucketRef: wire.BucketRef{Name: "b", ID: 8}, Key: "a"})
	w.Put("a", 5)
	w.Expect(ashlar.NotEmpty, &wire.DeleteBucket{BucketRef: w.Ref, Purge: true})
	w.Must(&wire.DeleteBucket{BucketRef: w.Ref, KeepFiles: true})
	w.Must(&wire.Remove{Parent: w.At("/moved"), Name: "a"})
	w.removeTree(w.Root)
	w.checkNothingLeaks()
}

func TestABucketAndItsDocumentsChangeTogether(t *testing.T) {
	w := newBucketWorld(t, 0, wire.BucketSettings{})
	m := &wire.CreateBucket{BucketRef: wire.BucketRef{Name: "c", ID: 1}, Volume: "main", Path: "/c"}
	m.Documents.Documents = []wire.Document{{Name: "bucket/c", Version: 5, Value: []byte("{}")}}
	w.Expect(ashlar.Conflict, m) // the world checks that a refusal writes nothing
	m.Documents.Documents[0].Version = 0
	if w.Must(m); w.State("document") == "" {
		t.Error("the document is missing")
	}
}

// I-13
func TestAnOuterBucketCannotWeakenTheLockOfAnInnerOne(t *testing.T) {
	w := newBucketWorld(t, 0, namespacetest.WithLock)
	w.putLocked("a", wire.ObjectLock{})
	w.Must(&wire.Link{Inode: w.At("/b/a"), Parent: w.At("/"), Name: "link"})
	w.Must(&wire.SetObject{BucketRef: w.Ref, Key: "a", SetRetention: true, Lock: wire.ObjectLock{Mode: wire.Governance, Until: int64(time.Hour)}})
	outer := wire.BucketRef{Name: "outer", ID: 1}
	w.Must(&wire.CreateBucket{BucketRef: outer, Volume: "main", Path: "/", Settings: namespacetest.WithLock})
	inner := w.Ref
	w.Ref = outer
	w.Expect(ashlar.NotExist, &wire.GetObject{BucketRef: w.Ref, Key: "b/a"})
	id := w.Get("link", wire.LatestVersion).Version
	for _, m := range []wire.Message{
		w.PutOf("link", 0), &wire.DeleteObject{BucketRef: w.Ref, Key: "link"}, &wire.DeleteObject{BucketRef: w.Ref, Key: "link", Version: id, Bypass: true},
		&wire.SetObject{BucketRef: w.Ref, Key: "link", SetRetention: true, Bypass: true},
	} {
		w.Expect(ashlar.NotOwner, m)
	}
	w.Must(&wire.DeleteObject{BucketRef: inner, Key: "a", Version: id, Bypass: true})
}

// I-13
func TestANewBucketCannotHideLockedObjects(t *testing.T) {
	w := newBucketWorld(t, 0, namespacetest.WithLock)
	w.putLocked("dir/a", wire.ObjectLock{LegalHold: wire.LegalHoldOn})
	w.Expect(ashlar.Busy, &wire.CreateBucket{BucketRef: wire.BucketRef{Name: "inner", ID: 1}, Volume: "main", Path: "/b/dir"})
}

// I-13
func TestALeaderWhoseClockIsAheadDoesNotShortenANewRetention(t *testing.T) {
	w := newBucketWorld(t, 0, namespacetest.WithLock)
	w.Ref.Time = w.Env.Now + 1
	w.Env.Now += int64(2 * time.Hour)
	o := w.putLocked("a", wire.ObjectLock{Mode: wire.Compliance, Until: w.Ref.Time + int64(time.Hour)})
	remove := &wire.DeleteObject{BucketRef: w.Ref, Key: "a", Version: o.Version}
	w.Env.Uptime += int64(59 * time.Minute)
	w.Expect(ashlar.NotOwner, remove)
	w.Env.Uptime += int64(2 * time.Minute)
	w.Must(remove)
}

// I-13
func TestABucketWithALockedVersionCannotBeDeleted(t *testing.T) {
	w := newBucketWorld(t, 0, namespacetest.WithLock)
	w.putLocked("a", wire.ObjectLock{LegalHold: wire.LegalHoldOn})
	force := &wire.DeleteBucket{BucketRef: w.Ref, Purge: true, KeepFiles: true}
	w.Expect(ashlar.NotEmpty, force)
	w.Must(&wire.DeleteObject{BucketRef: w.Ref, Key: "a"})
	w.Expect(ashlar.NotOwner, force)
	w.Expect(ashlar.Invalid, &wire.SetBucket{BucketRef: w.Ref, SetLock: true})
	w.Expect(ashlar.Conflict, &wire.SetBucket{BucketRef: w.Ref, SetVersioning: true, Settings: wire.BucketSettings{Versioning: wire.VersioningSuspended}})
}

// A snapshot of a directory clones its files, and a restore clones them back.
func TestTheCloneOfALockedFileIsAnOrdinaryFile(t *testing.T) {
	w := newBucketWorld(t, 0, namespacetest.WithLock)
	o := w.putLocked("a", wire.ObjectLock{Mode: wire.Compliance, Until: int64(time.Hour)})
	clone := w.Must(&wire.Clone{Source: o.Inode, Parent: w.At("/b"), Name: "copy"}).(*wire.Entry).Attr.Inode
	if got := w.Get("copy", wire.LatestVersion); got.Lock != (wire.ObjectLock{}) || got.Version == o.Version {
		t.Errorf("%+v", got)
	}
	w.Must(&wire.Reserve{Inode: clone, Len: 1})
	w.pass(2*time.Hour, 2*time.Hour)
	w.Expect(ashlar.NotOwner, &wire.CloneInto{Source: clone, Target: o.Inode}) // it stays write-once
	w.Must(&wire.Rename{OldParent: w.At("/b"), OldName: "copy", NewParent: w.At("/b"), NewName: "a"})
	w.CheckInvariants()
}

func TestAReplacedObjectStaysWhileAnNFSClientHasItOpen(t *testing.T) {
	w := newBucketWorld(t, 0, wire.BucketSettings{})
	w.Put("a", 5)
	ino := w.At("/b/a")
	key.StoreMark(&w.Mem, key.Share(ino))
	w.Put("a", 5)
	w.Reap()
	w.Must(&wire.GetAttr{Inode: ino})
	w.Mem.Delete(key.Share(ino))
	w.Background(namespace.Reap(&w.Mem, ino))
	w.Expect(ashlar.Stale, &wire.GetAttr{Inode: ino})
}

// I-13: the directory of a quota cannot be removed, so it is the current object again after each deletion.
func TestAReturningObjectNeverTakesTheIDOfAnOldVersion(t *testing.T) {
	w := newBucketWorld(t, 0, namespacetest.WithLock)
	w.Put("d/", 0)
	w.Must(&wire.SetQuota{Inode: w.At("/b/d"), Set: wire.QuotaBytes, Bytes: 9})
	for range 5 {
		w.Must(&wire.DeleteObject{BucketRef: w.Ref, Key: "d/"})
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
	w := newBucketWorld(t, 0, namespacetest.Versioned)
	w.Put("team/dir/b", 5)
	old := w.Put("team/dir/a", 5)
	w.Put("team/dir/a", 5)
	w.Put("team/dir//unmapped", 5)
	marker := w.Must(&wire.DeleteObject{BucketRef: w.Ref, Key: "team/dir/a"}).(*wire.BucketObject)
	upload, _ := w.BeginUpload("team/dir/upload")
	w.chmod("/b", 0o777)
	w.Must(&wire.Rename{OldParent: w.At("/b"), OldName: "team", NewParent: w.At("/b"), NewName: "moved"})
	w.chmod("/b/moved", 0o700)
	w.Cred = ashlar.Cred{UID: 1000, GID: 1000}
	for _, of := range []wire.Listing{wire.ListCurrent, wire.ListVersions, wire.ListUploads} {
		w.checkKeys(wire.ListObjects{Of: of, Prefix: "team"})
	}
	for _, m := range []wire.Message{
		&wire.GetObject{BucketRef: w.Ref, Key: "team/dir/a", Version: old.Version}, &wire.DeleteObject{BucketRef: w.Ref, Key: "team/dir/a", Version: old.Version},
		&wire.GetObject{BucketRef: w.Ref, Key: "team/dir//unmapped"}, &wire.DeleteObject{BucketRef: w.Ref, Key: "team/dir//unmapped"},
		&wire.ListParts{UploadRef: upload}, &wire.AbortUpload{UploadRef: upload},
		&wire.DeleteObject{BucketRef: w.Ref, Key: "team/dir/a", Version: marker.Version},
	} {
		w.Expect(ashlar.Permission, m)
	}
}

func TestAChmodOfAFileProtectsItsOldVersions(t *testing.T) {
	w := newBucketWorld(t, 0, namespacetest.Versioned)
	old := w.Put("a", 5)
	w.Put("a", 5)
	w.chmod("/b/a", 0o600)
	for range 2 {
		w.Cred = ashlar.Cred{UID: 1000, GID: 1000}
		w.Expect(ashlar.Permission, &wire.GetObject{BucketRef: w.Ref, Key: "a", Version: old.Version})
		w.Cred = ashlar.Cred{}
		w.Must(&wire.DeleteObject{BucketRef: w.Ref, Key: "a"})
	}
}
