package meta_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/ownertest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var (
	anna, ben, staff = wire.QuotaOwner{ID: 1}, wire.QuotaOwner{ID: 2}, wire.QuotaOwner{Group: true, ID: 50}
	allUsers         = wire.QuotaOwner{Default: true}
)

// countOwners makes one step of the initial count, and reports whether there may be more.
func countOwners(t *testing.T, mem *metatest.Mem, limit int) bool {
	t.Helper()
	more, err := namespace.CountOwners(mem, limit)
	if err != nil {
		t.Fatal(err)
	}
	mem.Commit()
	return more
}

func ownerKeys(tx key.Tx) (keys []string) {
	lo, _ := key.Range(key.VolumePartition, key.KindOwnerTable)
	_, hi := key.Range(key.VolumePartition, key.KindOwnerWork)
	tx.Scan(lo, hi, func(k, _ []byte) bool { keys = append(keys, key.String(k)); return true })
	return keys
}

// The counters equal a recount after every step, while quotas come and go and the initial count advances. N-12.
func TestOwnerCountersAreExactUnderRandomOperations(t *testing.T) {
	stepsWhileCounting := 0
	for seed := range uint64(30) {
		w, r := newSnapshotWorld(t), rand.New(rand.NewPCG(seed, 3))
		// The volume gets inodes with lower numbers than its root, and another volume's inodes lie between its own.
		other := w.volume.Root
		reserve := func() ashlar.Inode {
			return w.must(&wire.ReserveInodes{Inode: other, N: 2}).(*wire.ReserveInodesReply).First
		}
		reserved := []ashlar.Inode{reserve(), reserve(), reserve()}
		w.volume = w.must(&wire.SetVolume{Name: "w"}).(*wire.VolumeReply)
		w.must(&wire.SetTrash{Volume: "w", Retention: int64(seed % 2)})
		root := w.volume.Root
		inodes := []ashlar.Inode{root}
		var snapshots []takenSnapshot
		chown := func() *wire.SetAttr {
			valid := []uint32{wire.SetUID, wire.SetGID, wire.SetUID | wire.SetGID, wire.SetGID | wire.SetMode}[r.IntN(4)]
			return &wire.SetAttr{Inode: inodes[r.IntN(len(inodes))], Valid: valid, UID: r.Uint32N(3), GID: r.Uint32N(3), Mode: 0o2755}
		}
		for step := range 500 {
			switch n := r.IntN(100); {
			case n < 3:
				set := []uint8{wire.QuotaBytes, wire.QuotaInodes, wire.QuotaRemove, wire.QuotaRemove}[r.IntN(4)]
				_, _ = w.do(&wire.SetOwnerQuota{Root: root, Owner: []wire.QuotaOwner{anna, allUsers}[r.IntN(2)], Set: set, Bytes: 1 << 40, Inodes: 1 << 20})
			case n < 13:
				countOwners(t, &w.mem, 1+r.IntN(4))
			case n < 25:
				_, _ = w.do(chown())
			case n < 30: // the second creation is refused after it has counted, because its number was not reserved
				reserved = append(reserved, reserve())
				k := r.IntN(len(reserved))
				create := func(ino ashlar.Inode) wire.Journaled {
					m := &wire.Make{Parent: root, Name: fmt.Sprint("j", ino), Type: ashlar.TypeFile, Exclusive: true}
					return wire.Journaled{At: w.env.Now, UID: r.Uint32N(3), GID: r.Uint32N(3), Inode: ino, Body: m}
				}
				w.must(&wire.Journal{List: []wire.Journaled{create(reserved[k]), create(root + 1<<30)}})
				inodes, reserved = append(inodes, reserved[k]), append(reserved[:k], reserved[k+1:]...)
			case n < 33:
				w.make(other, fmt.Sprint(step), ashlar.TypeFile)
			case n < 38:
				w.background(3)
				w.useTrash(r)
			case n < 40 && len(snapshots) < 6:
				snapshots = append(snapshots, w.take(&wire.CreateSnapshot{Volume: w.volume.ID}))
			case n < 41 && len(snapshots) > 0:
				w.rollBack(snapshots[r.IntN(len(snapshots))], 1+r.IntN(20))
			default:
				w.change(r, &inodes, snapshots)
			}
			if problems := ownertest.Check(&w.mem); len(problems) > 0 {
				t.Fatalf("seed %d, step %d: %q", seed, step, problems)
			}
			if w.must(&wire.GetOwnerQuotas{Inode: root}).(*wire.OwnerQuotas).Uncounted > 0 {
				stepsWhileCounting++
			}
		}
		w.must(&wire.SetOwnerQuota{Root: root, Owner: staff, Set: wire.QuotaBytes, Bytes: 1})
		for countOwners(t, &w.mem, 3) {
		}
		if left, problems := w.must(&wire.GetOwnerQuotas{Inode: root}).(*wire.OwnerQuotas).Uncounted, checkInvariants(&w.mem); left > 0 || len(problems) > 0 {
			t.Fatalf("seed %d: %d inodes are not counted: %q", seed, left, problems)
		}
	}
	if stepsWhileCounting < 1000 {
		t.Errorf("only %d steps met an initial count", stepsWhileCounting)
	}
}

// ownerWorld has the bucket b, and the setgid directory /b/shared of the group staff.
type ownerWorld struct{ *bucketWorld }

func newOwnerWorld(t *testing.T, s wire.BucketSettings) ownerWorld {
	w := ownerWorld{newBucketWorld(t, 1, s)}
	w.must(&wire.Make{Parent: w.at("/b"), Name: "shared", Type: ashlar.TypeDir})
	w.must(&wire.SetAttr{Inode: w.at("/b/shared"), Valid: wire.SetGID | wire.SetMode, GID: staff.ID, Mode: 0o2777})
	for _, dir := range []string{"/", "/b"} {
		w.must(&wire.SetAttr{Inode: w.at(dir), Valid: wire.SetMode, Mode: 0o777})
	}
	t.Cleanup(w.checkInvariants)
	return w
}

// as makes the following operations for a user, who is in its own group and in staff.
func (w ownerWorld) as(uid uint32) {
	w.cred = ashlar.Cred{UID: uid, GID: uid, Groups: []uint32{staff.ID}}
}

func (w ownerWorld) set(owner wire.QuotaOwner, set uint8, limit uint64) {
	was := w.cred
	w.as(0)
	w.must(&wire.SetOwnerQuota{Root: w.root, Owner: owner, Set: set, Bytes: limit, Inodes: limit})
	for w.cred = was; countOwners(w.t, &w.mem, 100); {
	}
}

func (w ownerWorld) create(want ashlar.Kind, path string) {
	w.t.Helper()
	dir, name := w.split(path)
	w.expect(want, &wire.Make{Parent: dir, Name: name, Type: ashlar.TypeFile, Mode: 0o666})
}

func (w ownerWorld) resize(want ashlar.Kind, path string, size uint64) {
	w.t.Helper()
	w.expect(want, &wire.SetAttr{Inode: w.at(path), Valid: wire.SetSize, Size: size})
}

func (w ownerWorld) uses(owner wire.QuotaOwner, inodes, bytes uint64) {
	w.t.Helper()
	var got wire.OwnerQuota
	for _, q := range w.must(&wire.GetOwnerQuotas{Inode: w.root, All: true}).(*wire.OwnerQuotas).List {
		if q.Owner == owner {
			got = q
		}
	}
	if got.Inodes != inodes || got.Bytes != bytes {
		w.t.Fatalf("%s uses %d inodes and %d bytes, want %d and %d", owner, got.Inodes, got.Bytes, inodes, bytes)
	}
}

func TestAnOwnLimitOverridesTheDefaultAndRootHasNone(t *testing.T) {
	w := newOwnerWorld(t, wire.BucketSettings{})
	w.set(allUsers, wire.QuotaBytes, 10)
	w.set(allUsers, wire.QuotaInodes, 1)
	w.set(ben, wire.QuotaBytes, 0)
	for uid, want := range []struct{ size, second ashlar.Kind }{{done, done}, {ashlar.Quota, ashlar.Quota}, {done, ashlar.Quota}} {
		w.as(uint32(uid))
		name := fmt.Sprint("/f", uid)
		w.create(done, name)
		w.resize(done, name, 10)
		w.resize(want.size, name, 11)
		w.create(want.second, name+"-second")
	}
	w.as(0)
	w.resize(ashlar.Quota, "/f1", 11) // the file's owner decides, not the caller
	w.set(ben, wire.QuotaRemove, 0)
	w.resize(ashlar.Quota, "/f2", 12)

	for want, m := range map[ashlar.Kind][]*wire.SetOwnerQuota{
		ashlar.NotExist: {{Root: w.root, Owner: ben, Set: wire.QuotaRemove}},
		ashlar.Invalid: {
			{Root: w.root, Set: wire.QuotaBytes}, {Root: w.at("/b"), Owner: ben, Set: wire.QuotaBytes}, {Root: w.root, Owner: ben},
			{Root: w.root, Owner: wire.QuotaOwner{Default: true, ID: 1}, Set: wire.QuotaBytes},
		},
	} {
		for _, m := range m {
			w.expect(want, m)
		}
	}
	w.as(anna.ID)
	w.expect(ashlar.NotOwner, &wire.SetOwnerQuota{Root: w.root, Owner: anna, Set: wire.QuotaBytes})
}

func TestOneLimitReturnsToTheDefaultWithoutANewCount(t *testing.T) {
	w := newOwnerWorld(t, wire.BucketSettings{})
	w.as(anna.ID)
	w.create(done, "/f")
	w.set(anna, wire.QuotaBytes|wire.QuotaInodes, 1)
	w.as(0)
	w.must(&wire.SetOwnerQuota{Root: w.root, Owner: anna, Set: wire.QuotaRemove | wire.QuotaBytes, Bytes: 7})
	r := w.must(&wire.GetOwnerQuotas{Inode: w.at("/f")}).(*wire.OwnerQuotas)
	if want := (wire.OwnerQuota{Owner: anna, Inodes: 1, BytesLimit: 7, Own: wire.QuotaBytes}); r.Uncounted != 0 || len(r.List) != 1 || r.List[0] != want {
		t.Errorf("got %+v, want only %+v", r, want)
	}
	w.expect(ashlar.Invalid, &wire.SetOwnerQuota{Root: w.root, Owner: anna, Set: wire.QuotaRemove | wire.QuotaRemove<<1})
}

func TestAnOwnerOverQuotaCanOnlyFreeSpace(t *testing.T) {
	w := newOwnerWorld(t, wire.BucketSettings{})
	w.as(anna.ID)
	w.create(done, "/f")
	w.resize(done, "/f", 100)
	w.set(anna, wire.QuotaBytes|wire.QuotaInodes, 1)
	f := w.load(w.at("/f"))
	commit := wire.Commit{Inode: f.Attr.Inode, Layer: f.Object.Layer, Gen: f.Object.Gen, Size: 100}
	w.must(&commit)
	commit.Size++
	w.expect(ashlar.Quota, &commit)
	w.expect(ashlar.Quota, &wire.Reserve{Inode: f.Attr.Inode, Len: 1})
	w.expect(ashlar.Quota, &wire.Clone{Source: f.Attr.Inode, Parent: w.root, Name: "clone"})
	w.resize(done, "/f", 60)

	// A hard link counts once, and an open file counts until it is closed.
	w.must(&wire.Link{Inode: f.Attr.Inode, Parent: w.root, Name: "link"})
	w.opens.Open(f.Attr.Inode, 77)
	w.must(&wire.Remove{Parent: w.root, Name: "f"})
	w.must(&wire.Remove{Parent: w.root, Name: "link"})
	w.uses(anna, 1, 60)
	clear(w.opens)
	w.reap()
	w.uses(anna, 0, 0)
}

func TestOnlyRootMovesUsageToAnOwnerWhoseQuotaIsFull(t *testing.T) {
	w := newOwnerWorld(t, wire.BucketSettings{})
	w.set(staff, wire.QuotaBytes, 10)
	w.set(ben, wire.QuotaBytes, 10)
	w.as(anna.ID)
	w.create(done, "/f")
	w.resize(done, "/f", 11)
	chgrp := &wire.SetAttr{Inode: w.at("/f"), Valid: wire.SetGID, GID: staff.ID}
	w.expect(ashlar.Quota, chgrp)
	w.create(done, "/b/shared/g")
	w.resize(ashlar.Quota, "/b/shared/g", 11)
	w.resize(done, "/f", 10)
	w.must(chgrp)
	w.uses(staff, 3, 10)

	w.as(0)
	w.must(&wire.Clone{Source: w.at("/f"), Parent: w.root, Name: "clone"})
	for _, name := range []string{"/f", "/clone"} {
		w.must(&wire.SetAttr{Inode: w.at(name), Valid: wire.SetUID, UID: ben.ID})
	}
	w.uses(anna, 1, 0)
	w.uses(ben, 2, 20)
}

func TestTheTrashFreesAnOwnersQuotaAndARestoreMayExceedIt(t *testing.T) {
	w := newOwnerWorld(t, wire.BucketSettings{})
	w.must(&wire.SetTrash{Volume: "main", Retention: 1e12})
	w.set(anna, wire.QuotaBytes, 10)
	w.as(anna.ID)
	w.create(done, "/old")
	w.resize(done, "/old", 10)
	w.must(&wire.Remove{Parent: w.root, Name: "old"})
	w.create(done, "/new")
	w.resize(done, "/new", 10)
	w.as(0)
	w.restoreTrash()
	w.uses(anna, 2, 20)
}

func TestOldVersionsAndUploadsCountTowardsTheirOwners(t *testing.T) {
	w := newOwnerWorld(t, versioned)
	w.set(anna, wire.QuotaBytes, 25)
	w.set(staff, wire.QuotaBytes, 8)
	w.as(anna.ID)
	w.put("k", 10)
	w.put("k", 10)
	w.uses(anna, 2, 20)
	w.expect(ashlar.Quota, &wire.StageFiles{BucketRef: w.ref, Count: 1, Size: 6})

	// No quota refuses the completion of an upload, so its parts must count towards the directory's group.
	w.as(ben.ID)
	w.expect(ashlar.Quota, w.putOf("shared/large", 9))
	ref, _ := w.beginUpload("shared/upload")
	if !w.uploadPart(ref, 1, 5) || w.uploadPart(ref, 2, 5) {
		t.Fatal("exactly one part fits the quota of the group")
	}
	w.must(w.completionOf(ref, 5))
	w.reap()
	w.uses(staff, 2, 5)
}

func TestClientsLearnOfOwnerQuotas(t *testing.T) {
	w := newOwnerWorld(t, wire.BucketSettings{})
	w.as(anna.ID)
	w.create(done, "/b/shared/f")
	f := w.at("/b/shared/f")
	w.set(anna, wire.QuotaBytes, 7)
	w.set(staff, wire.QuotaBytes, 9)
	if r := *w.must(&wire.GetRoom{Inode: f}).(*wire.Room); r != (wire.Room{Tree: math.MaxUint64, User: 7, Group: 9, ByOwner: true}) {
		t.Errorf("room: %+v", r)
	}
	// Clients before 0.13.0 know only StatFS, and the flag in the result of a journal.
	if r := w.must(&wire.StatFS{Inode: f}).(*wire.StatFSReply); r.Left != 7 || r.InodesLeft != math.MaxUint64 {
		t.Errorf("without a limit on inodes: %+v", r)
	}
	w.set(ben, wire.QuotaInodes, 5)
	if r := w.must(&wire.StatFS{Inode: w.root}).(*wire.StatFSReply); r.InodesLeft == math.MaxUint64 {
		t.Errorf("with a limit on inodes: %+v", r)
	}
	ino := w.must(&wire.ReserveInodes{Inode: w.root, N: 2}).(*wire.ReserveInodesReply).First
	made := wire.Journaled{At: w.env.Now, UID: ben.ID, Inode: ino, Body: &wire.Make{Parent: w.root, Name: "j", Type: ashlar.TypeFile, Exclusive: true}}
	if r := w.must(&wire.Journal{List: []wire.Journaled{made}}).(*wire.JournalReply); !r.Results[0].Limited {
		t.Errorf("journal: %+v", r)
	}
}

func TestTheListOfOwnersContinuesOnFurtherPages(t *testing.T) {
	w := newOwnerWorld(t, wire.BucketSettings{})
	const owners = wire.OwnerQuotasMax + 5
	for id := range uint32(owners) {
		w.must(&wire.SetOwnerQuota{Root: w.root, Owner: wire.QuotaOwner{Group: id%2 == 0, ID: id + 1}, Set: wire.QuotaBytes, Bytes: 1})
	}
	first := w.must(&wire.GetOwnerQuotas{Inode: w.root, All: true}).(*wire.OwnerQuotas)
	second := w.must(&wire.GetOwnerQuotas{Inode: w.root, All: true, From: first.Next}).(*wire.OwnerQuotas)
	if !first.More || second.More || len(first.List)+len(second.List) != owners {
		t.Errorf("pages of %d and %d owners, want %d in all", len(first.List), len(second.List), owners)
	}
}

// readsOf records the kinds of the keys that an evaluation reads.
type readsOf struct {
	key.Tx
	kinds map[key.Kind]int
}

func (r readsOf) Get(k []byte) ([]byte, bool) {
	r.kinds[key.KindOf(k)]++
	return r.Tx.Get(k)
}

func TestAVolumeWithoutOwnerQuotasHasNoRecordsAndReadsNone(t *testing.T) {
	w := newSnapshotWorld(t)
	root, reads := w.volume.Root, readsOf{w.tx, map[key.Kind]int{}}
	w.must(&wire.SetOwnerQuota{Root: root, Owner: anna, Set: wire.QuotaBytes, Bytes: 5})
	countOwners(t, &w.mem, 10)
	w.must(&wire.SetOwnerQuota{Root: root, Owner: anna, Set: wire.QuotaRemove})
	for countOwners(t, &w.mem, 1) {
	}
	w.tx = reads
	w.write(w.make(root, "f", ashlar.TypeFile), "data")
	// The usage is read once by the creation, and once by the commit that has a new size.
	if k := reads.kinds; k[key.KindOwnerTable]+k[key.KindOwnerUsage] > 0 || k[key.KindUsage] != 2 {
		t.Errorf("reads by kind: %v", k)
	}
	var usage namespace.Usage
	if _, err := key.Load(&w.mem, key.Usage(key.VolumePartition, w.volume.ID), &usage); err != nil {
		t.Fatal(err)
	}
	if usage.OwnerTable != 0 || ownerKeys(&w.mem) != nil {
		t.Errorf("the usage names table %d, and these keys are left: %q", usage.OwnerTable, ownerKeys(&w.mem))
	}
}

func TestOwnerRecordsAreDeletedWithTheirVolume(t *testing.T) {
	w := newSnapshotWorld(t)
	w.make(w.volume.Root, "f", ashlar.TypeFile)
	w.must(&wire.SetOwnerQuota{Root: w.volume.Root, Owner: anna, Set: wire.QuotaBytes, Bytes: 5})
	countOwners(t, &w.mem, 1)
	w.must(&wire.DeleteVolume{Name: "v", Force: true})
	_, err := namespace.ReapTree(w.tx, w.env.Now, w.opens, 100)
	w.check(err)
	for countOwners(t, &w.mem, 1) {
	}
	if keys := ownerKeys(&w.mem); keys != nil {
		t.Errorf("left: %q", keys)
	}
}

func TestTheInitialCountSkipsTheInodesOfOlderAndNewerVolumes(t *testing.T) {
	w := newSnapshotWorld(t)
	fill := func(prefix string) {
		for n := range 50 {
			w.make(w.volume.Root, fmt.Sprint(prefix, n), ashlar.TypeFile)
		}
	}
	fill("before")
	root := w.must(&wire.SetVolume{Name: "small"}).(*wire.VolumeReply).Root
	fill("after")
	w.must(&wire.SetOwnerQuota{Root: root, Owner: anna, Set: wire.QuotaBytes, Bytes: 5})
	if countOwners(t, &w.mem, 2); countOwners(t, &w.mem, 2) {
		t.Error("an empty volume needs more than one batch")
	}
}
