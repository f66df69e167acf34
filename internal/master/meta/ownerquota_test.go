package meta_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
	"github.com/ashlarfs/ashlar/internal/master/meta/ownertest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var (
	anna, ben, staff = wire.QuotaOwner{ID: 1}, wire.QuotaOwner{ID: 2}, wire.QuotaOwner{Group: true, ID: 50}
	allUsers         = wire.QuotaOwner{Default: true}
)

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
		w, r := namespacetest.NewSnapshotWorld(t), rand.New(rand.NewPCG(seed, 3))
		// The volume gets inodes with lower numbers than its root, and another volume's inodes lie between its own.
		other := w.Volume.Root
		reserve := func() ashlar.Inode {
			return w.Must(&wire.ReserveInodes{Inode: other, N: 2}).(*wire.ReserveInodesReply).First
		}
		reserved := []ashlar.Inode{reserve(), reserve(), reserve()}
		w.Volume = w.Must(&wire.SetVolume{Name: "w"}).(*wire.VolumeReply)
		w.Must(&wire.SetTrash{Volume: "w", Retention: int64(seed % 2)})
		root := w.Volume.Root
		inodes := []ashlar.Inode{root}
		var snapshots []namespacetest.TakenSnapshot
		chown := func() *wire.SetAttr {
			valid := []uint32{wire.SetUID, wire.SetGID, wire.SetUID | wire.SetGID, wire.SetGID | wire.SetMode}[r.IntN(4)]
			return &wire.SetAttr{Inode: inodes[r.IntN(len(inodes))], Valid: valid, UID: r.Uint32N(3), GID: r.Uint32N(3), Mode: 0o2755}
		}
		for step := range 500 {
			switch n := r.IntN(100); {
			case n < 3:
				set := []uint8{wire.QuotaBytes, wire.QuotaInodes, wire.QuotaRemove, wire.QuotaRemove}[r.IntN(4)]
				_, _ = w.Do(&wire.SetOwnerQuota{Root: root, Owner: []wire.QuotaOwner{anna, allUsers}[r.IntN(2)], Set: set, Bytes: 1 << 40, Inodes: 1 << 20})
			case n < 13:
				namespacetest.CountOwners(t, &w.Mem, 1+r.IntN(4))
			case n < 25:
				_, _ = w.Do(chown())
			case n < 30: // the second creation is refused after it has counted, because its number was not reserved
				reserved = append(reserved, reserve())
				k := r.IntN(len(reserved))
				create := func(ino ashlar.Inode) wire.Journaled {
					m := &wire.Make{Parent: root, Name: fmt.Sprint("j", ino), Type: ashlar.TypeFile, Exclusive: true}
					return wire.Journaled{At: w.Env.Now, UID: r.Uint32N(3), GID: r.Uint32N(3), Inode: ino, Body: m}
				}
				w.Must(&wire.Journal{List: []wire.Journaled{create(reserved[k]), create(root + 1<<30)}})
				inodes, reserved = append(inodes, reserved[k]), append(reserved[:k], reserved[k+1:]...)
			case n < 33:
				w.Make(other, fmt.Sprint(step), ashlar.TypeFile)
			case n < 38:
				w.Background(3)
				w.UseTrash(r)
			case n < 40 && len(snapshots) < 6:
				snapshots = append(snapshots, w.Take(&wire.CreateSnapshot{Volume: w.Volume.ID}))
			case n < 41 && len(snapshots) > 0:
				w.RollBack(snapshots[r.IntN(len(snapshots))], 1+r.IntN(20))
			default:
				w.Change(r, &inodes, snapshots)
			}
			if problems := ownertest.Check(&w.Mem); len(problems) > 0 {
				t.Fatalf("seed %d, step %d: %q", seed, step, problems)
			}
			if w.Must(&wire.GetOwnerQuotas{Inode: root}).(*wire.OwnerQuotas).Uncounted > 0 {
				stepsWhileCounting++
			}
		}
		w.Must(&wire.SetOwnerQuota{Root: root, Owner: staff, Set: wire.QuotaBytes, Bytes: 1})
		for namespacetest.CountOwners(t, &w.Mem, 3) {
		}
		if left, problems := w.Must(&wire.GetOwnerQuotas{Inode: root}).(*wire.OwnerQuotas).Uncounted, namespacetest.CheckInvariants(&w.Mem); left > 0 || len(problems) > 0 {
			t.Fatalf("seed %d: %d inodes are not counted: %q", seed, left, problems)
		}
	}
	if stepsWhileCounting < 1000 {
		t.Errorf("only %d steps met an initial count", stepsWhileCounting)
	}
}

// ownerWorld has the bucket b, and the setgid directory /b/shared of the group staff.
type ownerWorld struct{ *namespacetest.BucketWorld }

func newOwnerWorld(t *testing.T, s wire.BucketSettings) ownerWorld {
	w := ownerWorld{namespacetest.NewBucketWorld(t, 1, s)}
	w.Must(&wire.Make{Parent: w.At("/b"), Name: "shared", Type: ashlar.TypeDir})
	w.Must(&wire.SetAttr{Inode: w.At("/b/shared"), Valid: wire.SetGID | wire.SetMode, GID: staff.ID, Mode: 0o2777})
	for _, dir := range []string{"/", "/b"} {
		w.Must(&wire.SetAttr{Inode: w.At(dir), Valid: wire.SetMode, Mode: 0o777})
	}
	t.Cleanup(w.CheckInvariants)
	return w
}

// as makes the following operations for a user, who is in its own group and in staff.
func (w ownerWorld) as(uid uint32) {
	w.Cred = ashlar.Cred{UID: uid, GID: uid, Groups: []uint32{staff.ID}}
}

func (w ownerWorld) set(owner wire.QuotaOwner, set uint8, limit uint64) {
	was := w.Cred
	w.as(0)
	w.Must(&wire.SetOwnerQuota{Root: w.Root, Owner: owner, Set: set, Bytes: limit, Inodes: limit})
	for w.Cred = was; namespacetest.CountOwners(w.T, &w.Mem, 100); {
	}
}

func (w ownerWorld) create(want ashlar.Kind, path string) {
	w.T.Helper()
	dir, name := w.Split(path)
	w.Expect(want, &wire.Make{Parent: dir, Name: name, Type: ashlar.TypeFile, Mode: 0o666})
}

func (w ownerWorld) resize(want ashlar.Kind, path string, size uint64) {
	w.T.Helper()
	w.Expect(want, &wire.SetAttr{Inode: w.At(path), Valid: wire.SetSize, Size: size})
}

func (w ownerWorld) uses(owner wire.QuotaOwner, inodes, bytes uint64) {
	w.T.Helper()
	var got wire.OwnerQuota
	for _, q := range w.Must(&wire.GetOwnerQuotas{Inode: w.Root, All: true}).(*wire.OwnerQuotas).List {
		if q.Owner == owner {
			got = q
		}
	}
	if got.Inodes != inodes || got.Bytes != bytes {
		w.T.Fatalf("%s uses %d inodes and %d bytes, want %d and %d", owner, got.Inodes, got.Bytes, inodes, bytes)
	}
}

func TestAnOwnLimitOverridesTheDefaultAndRootHasNone(t *testing.T) {
	w := newOwnerWorld(t, wire.BucketSettings{})
	w.set(allUsers, wire.QuotaBytes, 10)
	w.set(allUsers, wire.QuotaInodes, 1)
	w.set(ben, wire.QuotaBytes, 0)
	for uid, want := range []struct{ size, second ashlar.Kind }{{namespacetest.NoError, namespacetest.NoError}, {ashlar.Quota, ashlar.Quota}, {namespacetest.NoError, ashlar.Quota}} {
		w.as(uint32(uid))
		name := fmt.Sprint("/f", uid)
		w.create(namespacetest.NoError, name)
		w.resize(namespacetest.NoError, name, 10)
		w.resize(want.size, name, 11)
		w.create(want.second, name+"-second")
	}
	w.as(0)
	w.resize(ashlar.Quota, "/f1", 11) // the file's owner decides, not the caller
	w.set(ben, wire.QuotaRemove, 0)
	w.resize(ashlar.Quota, "/f2", 12)

	for want, m := range map[ashlar.Kind][]*wire.SetOwnerQuota{
		ashlar.NotExist: {{Root: w.Root, Owner: ben, Set: wire.QuotaRemove}},
		ashlar.Invalid: {
			{Root: w.Root, Set: wire.QuotaBytes}, {Root: w.At("/b"), Owner: ben, Set: wire.QuotaBytes}, {Root: w.Root, Owner: ben},
			{Root: w.Root, Owner: wire.QuotaOwner{Default: true, ID: 1}, Set: wire.QuotaBytes},
		},
	} {
		for _, m := range m {
			w.Expect(want, m)
		}
	}
	w.as(anna.ID)
	w.Expect(ashlar.NotOwner, &wire.SetOwnerQuota{Root: w.Root, Owner: anna, Set: wire.QuotaBytes})
}

func TestOneLimitReturnsToTheDefaultWithoutANewCount(t *testing.T) {
	w := newOwnerWorld(t, wire.BucketSettings{})
	w.as(anna.ID)
	w.create(namespacetest.NoError, "/f")
	w.set(anna, wire.QuotaBytes|wire.QuotaInodes, 1)
	w.as(0)
	w.Must(&wire.SetOwnerQuota{Root: w.Root, Owner: anna, Set: wire.QuotaRemove | wire.QuotaBytes, Bytes: 7})
	r := w.Must(&wire.GetOwnerQuotas{Inode: w.At("/f")}).(*wire.OwnerQuotas)
	if want := (wire.OwnerQuota{Owner: anna, Inodes: 1, BytesLimit: 7, Own: wire.QuotaBytes}); r.Uncounted != 0 || len(r.List) != 1 || r.List[0] != want {
		t.Errorf("got %+v, want only %+v", r, want)
	}
	w.Expect(ashlar.Invalid, &wire.SetOwnerQuota{Root: w.Root, Owner: anna, Set: wire.QuotaRemove | wire.QuotaRemove<<1})
}

func TestAnOwnerOverQuotaCanOnlyFreeSpace(t *testing.T) {
	w := newOwnerWorld(t, wire.BucketSettings{})
	w.as(anna.ID)
	w.create(namespacetest.NoError, "/f")
	w.resize(namespacetest.NoError, "/f", 100)
	w.set(anna, wire.QuotaBytes|wire.QuotaInodes, 1)
	f := w.Load(w.At("/f"))
	commit := wire.Commit{Inode: f.Attr.Inode, Layer: f.Object.Layer, Gen: f.Object.Gen, Size: 100}
	w.Must(&commit)
	commit.Size++
	w.Expect(ashlar.Quota, &commit)
	w.Expect(ashlar.Quota, &wire.Reserve{Inode: f.Attr.Inode, Len: 1})
	w.Expect(ashlar.Quota, &wire.Clone{Source: f.Attr.Inode, Parent: w.Root, Name: "clone"})
	w.resize(namespacetest.NoError, "/f", 60)

	// A hard link counts once, and an open file counts until it is closed.
	w.Must(&wire.Link{Inode: f.Attr.Inode, Parent: w.Root, Name: "link"})
	w.Opens.Open(f.Attr.Inode, 77)
	w.Must(&wire.Remove{Parent: w.Root, Name: "f"})
	w.Must(&wire.Remove{Parent: w.Root, Name: "link"})
	w.uses(anna, 1, 60)
	clear(w.Opens)
	w.Reap()
	w.uses(anna, 0, 0)
}

func TestOnlyRootMovesUsageToAnOwnerWhoseQuotaIsFull(t *testing.T) {
	w := newOwnerWorld(t, wire.BucketSettings{})
	w.set(staff, wire.QuotaBytes, 10)
	w.set(ben, wire.QuotaBytes, 10)
	w.as(anna.ID)
	w.create(namespacetest.NoError, "/f")
	w.resize(namespacetest.NoError, "/f", 11)
	chgrp := &wire.SetAttr{Inode: w.At("/f"), Valid: wire.SetGID, GID: staff.ID}
	w.Expect(ashlar.Quota, chgrp)
	w.create(namespacetest.NoError, "/b/shared/g")
	w.resize(ashlar.Quota, "/b/shared/g", 11)
	w.resize(namespacetest.NoError, "/f", 10)
	w.Must(chgrp)
	w.uses(staff, 3, 10)

	w.as(0)
	w.Must(&wire.Clone{Source: w.At("/f"), Parent: w.Root, Name: "clone"})
	for _, name := range []string{"/f", "/clone"} {
		w.Must(&wire.SetAttr{Inode: w.At(name), Valid: wire.SetUID, UID: ben.ID})
	}
	w.uses(anna, 1, 0)
	w.uses(ben, 2, 20)
}

func TestTheTrashFreesAnOwnersQuotaAndARestoreMayExceedIt(t *testing.T) {
	w := newOwnerWorld(t, wire.BucketSettings{})
	w.Must(&wire.SetTrash{Volume: "main", Retention: 1e12})
	w.set(anna, wire.QuotaBytes, 10)
	w.as(anna.ID)
	w.create(namespacetest.NoError, "/old")
	w.resize(namespacetest.NoError, "/old", 10)
	w.Must(&wire.Remove{Parent: w.Root, Name: "old"})
	w.create(namespacetest.NoError, "/new")
	w.resize(namespacetest.NoError, "/new", 10)
	w.as(0)
	w.RestoreTrash()
	w.uses(anna, 2, 20)
}

func TestOldVersionsAndUploadsCountTowardsTheirOwners(t *testing.T) {
	w := newOwnerWorld(t, namespacetest.Versioned)
	w.set(anna, wire.QuotaBytes, 25)
	w.set(staff, wire.QuotaBytes, 8)
	w.as(anna.ID)
	w.Put("k", 10)
	w.Put("k", 10)
	w.uses(anna, 2, 20)
	w.Expect(ashlar.Quota, &wire.StageFiles{BucketRef: w.Ref, Count: 1, Size: 6})

	// No quota refuses the completion of an upload, so its parts must count towards the directory's group.
	w.as(ben.ID)
	w.Expect(ashlar.Quota, w.PutOf("shared/large", 9))
	ref, _ := w.BeginUpload("shared/upload")
	if !w.UploadPart(ref, 1, 5) || w.UploadPart(ref, 2, 5) {
		t.Fatal("exactly one part fits the quota of the group")
	}
	w.Must(w.CompletionOf(ref, 5))
	w.Reap()
	w.uses(staff, 2, 5)
}

func TestClientsLearnOfOwnerQuotas(t *testing.T) {
	w := newOwnerWorld(t, wire.BucketSettings{})
	w.as(anna.ID)
	w.create(namespacetest.NoError, "/b/shared/f")
	f := w.At("/b/shared/f")
	w.set(anna, wire.QuotaBytes, 7)
	w.set(staff, wire.QuotaBytes, 9)
	if r := *w.Must(&wire.GetFreeSpace{Inode: f}).(*wire.FreeSpace); r != (wire.FreeSpace{Tree: math.MaxUint64, User: 7, Group: 9, ByOwner: true}) {
		t.Errorf("room: %+v", r)
	}
	// StatFS and the flag in the result of a journal also show the quota.
	if r := w.Must(&wire.StatFS{Inode: f}).(*wire.StatFSReply); r.Left != 7 || r.InodesLeft != math.MaxUint64 {
		t.Errorf("without a limit on inodes: %+v", r)
	}
	w.set(ben, wire.QuotaInodes, 5)
	if r := w.Must(&wire.StatFS{Inode: w.Root}).(*wire.StatFSReply); r.InodesLeft == math.MaxUint64 {
		t.Errorf("with a limit on inodes: %+v", r)
	}
	ino := w.Must(&wire.ReserveInodes{Inode: w.Root, N: 2}).(*wire.ReserveInodesReply).First
	made := wire.Journaled{At: w.Env.Now, UID: ben.ID, Inode: ino, Body: &wire.Make{Parent: w.Root, Name: "j", Type: ashlar.TypeFile, Exclusive: true}}
	if r := w.Must(&wire.Journal{List: []wire.Journaled{made}}).(*wire.JournalReply); !r.Results[0].Limited {
		t.Errorf("journal: %+v", r)
	}
}

func TestTheListOfOwnersContinuesOnFurtherPages(t *testing.T) {
	w := newOwnerWorld(t, wire.BucketSettings{})
	const owners = wire.OwnerQuotasMax + 5
	for id := range uint32(owners) {
		w.Must(&wire.SetOwnerQuota{Root: w.Root, Owner: wire.QuotaOwner{Group: id%2 == 0, ID: id + 1}, Set: wire.QuotaBytes, Bytes: 1})
	}
	first := w.Must(&wire.GetOwnerQuotas{Inode: w.Root, All: true}).(*wire.OwnerQuotas)
	second := w.Must(&wire.GetOwnerQuotas{Inode: w.Root, All: true, From: first.Next}).(*wire.OwnerQuotas)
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
	w := namespacetest.NewSnapshotWorld(t)
	root, reads := w.Volume.Root, readsOf{w.Tx, map[key.Kind]int{}}
	w.Must(&wire.SetOwnerQuota{Root: root, Owner: anna, Set: wire.QuotaBytes, Bytes: 5})
	namespacetest.CountOwners(t, &w.Mem, 10)
	w.Must(&wire.SetOwnerQuota{Root: root, Owner: anna, Set: wire.QuotaRemove})
	for namespacetest.CountOwners(t, &w.Mem, 1) {
	}
	w.Tx = reads
	w.Write(w.Make(root, "f", ashlar.TypeFile), "data")
	// The usage is read once by the creation, and once by the commit that has a new size.
	if k := reads.kinds; k[key.KindOwnerTable]+k[key.KindOwnerUsage] > 0 || k[key.KindUsage] != 2 {
		t.Errorf("reads by kind: %v", k)
	}
	var usage namespace.Usage
	if _, err := key.Load(&w.Mem, key.Usage(key.VolumePartition, w.Volume.ID), &usage); err != nil {
		t.Fatal(err)
	}
	if usage.OwnerTable != 0 || ownerKeys(&w.Mem) != nil {
		t.Errorf("the usage names table %d, and these keys are left: %q", usage.OwnerTable, ownerKeys(&w.Mem))
	}
}

func TestOwnerRecordsAreDeletedWithTheirVolume(t *testing.T) {
	w := namespacetest.NewSnapshotWorld(t)
	w.Make(w.Volume.Root, "f", ashlar.TypeFile)
	w.Must(&wire.SetOwnerQuota{Root: w.Volume.Root, Owner: anna, Set: wire.QuotaBytes, Bytes: 5})
	namespacetest.CountOwners(t, &w.Mem, 1)
	w.Must(&wire.DeleteVolume{Name: "v", Force: true})
	_, err := namespace.ReapTree(w.Tx, w.Env.Now, w.Opens, 100)
	w.Check(err)
	for namespacetest.CountOwners(t, &w.Mem, 1) {
	}
	if keys := ownerKeys(&w.Mem); keys != nil {
		t.Errorf("left: %q", keys)
	}
}

func TestTheInitialCountSkipsTheInodesOfOlderAndNewerVolumes(t *testing.T) {
	w := namespacetest.NewSnapshotWorld(t)
	fill := func(prefix string) {
		for n := range 50 {
			w.Make(w.Volume.Root, fmt.Sprint(prefix, n), ashlar.TypeFile)
		}
	}
	fill("before")
	root := w.Must(&wire.SetVolume{Name: "small"}).(*wire.VolumeReply).Root
	fill("after")
	w.Must(&wire.SetOwnerQuota{Root: root, Owner: anna, Set: wire.QuotaBytes, Bytes: 5})
	if namespacetest.CountOwners(t, &w.Mem, 2); namespacetest.CountOwners(t, &w.Mem, 2) {
		t.Error("an empty volume needs more than one batch")
	}
}
