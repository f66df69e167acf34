package bucket_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const recordXattr = "trusted.ashlar.s3"

// treeName is a name in the volume.
type treeName struct {
	wire.DirEntry
	parent ashlar.Inode
	path   string // of a directory, with a final slash
}

// tree returns the names below a directory, each directory before its contents.
func (w *bucketWorld) tree(dir ashlar.Inode, base string) (all []treeName) {
	for _, e := range w.Must(&wire.Readdir{Inode: dir, Plus: true}).(*wire.ReaddirReply).Entries {
		if e.Name == wire.SnapshotsDir {
			continue
		} else if e.Type == ashlar.TypeDir {
			all = append(all, treeName{e, dir, base + e.Name + "/"})
			all = append(all, w.tree(e.Inode, base+e.Name+"/")...)
		} else {
			all = append(all, treeName{e, dir, base + e.Name})
		}
	}
	return all
}

func (w *bucketWorld) removeTree(dir ashlar.Inode) {
	for _, n := range slices.Backward(w.tree(dir, "")) {
		w.Must(&wire.Remove{Parent: n.parent, Name: n.Name, Dir: n.Type == ashlar.TypeDir})
	}
}

// mixed drives a bucket through S3 and through the file protocol.
type mixed struct {
	*bucketWorld
	dir      ashlar.Inode // of the bucket
	lockable bool
	keys     []string
	uploads  []wire.UploadRef
	// locked holds the versions under a compliance retention that outlasts the test.
	locked []*wire.BucketObject
}

// fileChange returns a random operation of a mount, and the inode that it concerns.
func (m *mixed) fileChange() (wire.Message, *ashlar.Attr) {
	names := m.tree(m.Root, "")
	dirs := []ashlar.Inode{m.Root, m.dir, m.dir}
	for _, n := range names {
		if n.Type == ashlar.TypeDir {
			dirs = append(dirs, n.Inode)
		}
	}
	w := m.bucketWorld
	from, other := pick(w, names...), pick(w, names...)
	dir, name := pick(w, dirs...), pick(w, fileNames...)
	if m.one(2) {
		dir, name = other.parent, other.Name
	}
	ino := from.Inode
	if len(m.locked) > 0 && m.one(4) {
		ino = pick(w, m.locked...).Inode // it may have no name
	}
	return pick[wire.Message](w,
		&wire.Make{Parent: dir, Name: name, Type: pick(w, ashlar.TypeFile, ashlar.TypeDir, ashlar.TypeSymlink), Mode: 0o755, Target: "..", Exclusive: true},
		&wire.Make{Parent: dir, Name: name, Type: ashlar.TypeFile, Mode: 0o644},
		&wire.Remove{Parent: from.parent, Name: from.Name, Dir: from.Type == ashlar.TypeDir},
		&wire.Rename{OldParent: from.parent, OldName: from.Name, NewParent: dir, NewName: name, Flags: pick[uint32](w, 0, 0, wire.RenameExchange, wire.RenameWhiteout)},
		&wire.Link{Inode: ino, Parent: dir, Name: name},
		&wire.Link{Inode: ino, Parent: pick(w, dirs...), Name: pick(w, fileNames...)},
		&wire.SetAttr{Inode: ino, Valid: pick[uint32](w, wire.SetMode, wire.SetSize, wire.SetMtime), Mode: 0o700, Size: m.Rand.Uint64N(9), Mtime: 5},
		&wire.Open{Inode: ino, Write: true, Truncate: true},
		&wire.Reserve{Inode: ino, Len: 3},
		&wire.Clone{Source: other.Inode, Parent: pick(w, dir, from.parent), Name: pick(w, name, from.Name), Replace: true},
		&wire.CloneInto{Source: other.Inode, Target: ino},
		&wire.SetXattr{Inode: ino, Name: recordXattr, Value: m.forgedRecord(ino)},
		&wire.RemoveXattr{Inode: ino, Name: recordXattr},
		&wire.SetQuota{Inode: pick(w, dirs[1:]...), Set: pick[uint8](w, wire.QuotaBytes, wire.QuotaInodes, wire.QuotaRemove), Bytes: 40, Inodes: 12},
	), &from.Attr
}

// forgedRecord returns S3 metadata with a version ID that is taken, or that is about to be given out.
func (m *mixed) forgedRecord(ino ashlar.Inode) []byte {
	next, _, err := key.LoadNumber(&m.Mem, key.Counter(key.VolumePartition, key.CounterID))
	m.Background(err)
	id := ashlar.InPartition[uint64](key.VolumePartition, next+m.Rand.Uint64N(16)-8)
	c, version, content, modified := wire.Encoder(nil), uint8(1), uint64(2), int64(1)
	wire.U8(c, &version)
	wire.U64(c, &ino)
	wire.U64(c, &content)
	wire.U64(c, &id)
	wire.I64(c, &modified)
	(&wire.ObjectInfo{ETag: "forged"}).Fields(c)
	return c.Bytes()[:len(c.Bytes())-pick(m.bucketWorld, 0, 0, 0, 1)]
}

// stepFile sends a change alone, or in a journal from a client whose clock is far ahead.
func (m *mixed) stepFile() {
	body, attr := m.fileChange()
	switch body.(type) {
	case *wire.Remove, *wire.Rename, *wire.Link, *wire.SetAttr, *wire.SetXattr, *wire.RemoveXattr:
		j := wire.Journal{List: []wire.Journaled{{At: m.Env.Now + int64(pick(m.bucketWorld, 0, 5000*time.Hour)), Inode: attr.Inode, Was: attr.Ctime, Body: body}}}
		m.History = append(m.History, "next: "+namespacetest.Show(body))
		body = pick[wire.Message](m.bucketWorld, body, body, &j, &wire.Replay{Journal: j, Expect: make([]wire.Expected, 1)})
	}
	if m.one(10) {
		m.Opens.Open(attr.Inode, 77)
	}
	_, _ = m.Try(body) // most refusals are legitimate, and check finds a wrong success
}

func (m *mixed) stepBucket() {
	w := m.bucketWorld
	name, id := pick(w, m.keys...), wire.LatestVersion
	if all := m.listAll(wire.ListVersions); len(all) > 0 && m.one(2) {
		r := pick(w, all...)
		name, id = r.Key, r.Version
	}
	lock := wire.ObjectLock{}
	if m.lockable && m.one(2) {
		lock = wire.ObjectLock{Mode: wire.Compliance, Until: m.Env.Now + int64(500*time.Hour)}
	}
	var body wire.Message
	switch n := m.Rand.IntN(12); {
	case n < 5:
		put := m.PutOf(name, pick[uint64](w, 0, 5))
		put.Lock, body = lock, put
	case n < 8:
		body = &wire.DeleteObject{BucketRef: m.Ref, Key: name, Version: pick(w, id, id, wire.LatestVersion), Bypass: true}
	case n < 10:
		body = &wire.SetObject{BucketRef: m.Ref, Key: name, Version: id, SetTags: m.one(2), SetRetention: m.lockable, Lock: lock, Bypass: true}
	case n == 10:
		body = &wire.SetBucket{BucketRef: m.Ref, SetVersioning: true, Settings: wire.BucketSettings{Versioning: wire.Versioning(m.Rand.IntN(3))}}
	default:
		m.stepUpload(name)
		return
	}
	r, err := m.Try(body)
	if o, ok := r.(*wire.BucketObject); ok && err == nil {
		m.checkOutcome(body, o)
	}
}

func (m *mixed) stepUpload(name string) {
	if len(m.uploads) == 0 {
		if ref, ok := m.BeginUpload(name); ok {
			m.uploads = append(m.uploads, ref)
		}
	} else if m.UploadPart(m.uploads[0], 1+m.Rand.Uint32N(3), 7); m.one(3) {
		m.Must(m.CompletionOf(m.uploads[0], 7)) // no quota refuses it
		m.uploads = nil
	}
}

func (m *mixed) checkOutcome(body wire.Message, o *wire.BucketObject) {
	got := m.Get(o.Key, wire.LatestVersion)
	switch b := body.(type) {
	case *wire.PutObject:
		if got == nil || rowOf(got) != rowOf(o) || got.Info.ETag != b.Info.ETag {
			m.Fatalf("put %+v, got %+v", o, got)
		}
	case *wire.DeleteObject:
		// The directory of a quota or a bucket stays, and is an object while it is empty.
		if b.Version == wire.LatestVersion && got != nil && !got.Marker && !strings.HasSuffix(b.Key, "/") {
			m.Fatalf("%+v is left", got)
		}
		return
	}
	if o.Lock.Mode == wire.Compliance {
		m.locked = append(m.locked, m.Get(o.Key, o.Version))
	}
}

func (m *mixed) checkLocked() {
	for _, was := range m.locked {
		got := m.Get(was.Key, was.Version)
		if got == nil || got.Inode != was.Inode || got.Content != was.Content || got.Size != was.Size || got.Info.ETag != was.Info.ETag ||
			got.Lock.Mode != wire.Compliance || got.Lock.Until < was.Lock.Until {
			m.Fatalf("the locked version %+v\nhas become %+v", was, got)
		}
	}
}

// check compares the listings with the directories and with GetObject.
func (m *mixed) check() {
	versions := m.listAll(wire.ListVersions)
	names, delimiters := map[string]bool{}, []string{"", "/", "-", "a"}
	for _, n := range m.tree(m.dir, "") {
		if len(n.path) > wire.KeyMax || n.Type != ashlar.TypeFile && n.Type != ashlar.TypeDir {
			delimiters = []string{""} // its directory is a common prefix, perhaps without an object
			continue
		}
		names[n.path] = true
		if got := m.Get(n.path, wire.LatestVersion); n.Type == ashlar.TypeFile && (got == nil || got.Inode != n.Inode || got.Size != n.Attr.Size) {
			m.Fatalf("the file %q is the object %+v", n.path, got)
		}
	}
	for n, r := range versions {
		names[r.Key] = true
		if got := m.Get(r.Key, r.Version); got == nil || rowOf(got) != r || n > 0 && versions[n-1].Key > r.Key {
			m.Fatalf("listed %+v, got %+v", r, got)
		}
	}
	for _, name := range m.keys {
		names[name] = true
	}
	var current []row
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if got := m.Get(name, wire.LatestVersion); got != nil && !got.Marker {
			current = append(current, rowOf(got))
		}
	}
	m.checkListings(wire.ListCurrent, current, delimiters...)
	m.checkListings(wire.ListVersions, versions, delimiters...)
	m.CheckInvariants()
}

// Whatever mounts do, a file is an object, listings agree with lookups, a locked version stays as it
// is, and nothing leaks.
func TestABucketStaysConsistentUnderFileOperations(t *testing.T) {
	forSeeds(t, func(w *bucketWorld, s wire.BucketSettings) {
		m := &mixed{bucketWorld: w, dir: w.At("/b"), lockable: s.ObjectLock, keys: w.randomKeys()}
		for n := range 150 {
			pick(w, m.stepFile, m.stepFile, m.stepBucket)()
			if w.one(4) {
				w.Backfill(1)
			}
			if m.checkLocked(); n%15 == 14 {
				m.check()
				m.Reap()
			}
		}
		w.endLocks()
		w.removeTree(m.dir)
		w.purge()
		w.removeTree(w.Root)
		w.checkNothingLeaks()
	})
}
