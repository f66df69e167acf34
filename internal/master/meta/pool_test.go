package meta_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/trash"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The IDs of the test's pools. Pool p has the groups 10p to 10p+3, and "new" has none yet.
const (
	poolDefault uint32 = iota + 1
	poolSafe
	poolFast
	poolNew
)

var poolNames = map[uint32]string{poolDefault: "default", poolSafe: "safe", poolFast: "fast", poolNew: "new"}

// poolPlacer is the placer and the space of these pools. Pool p has p GiB free, and allows 100-p bytes.
type poolPlacer struct{}

func (poolPlacer) Choose(pool uint32, n int, seed uint64) (groups []ashlar.PGID, err error) {
	if pool == poolNew {
		return nil, ashlar.NotReady
	}
	for i := range uint64(min(n, 4)) {
		groups = append(groups, ashlar.PGID(10*uint64(pool)+(seed+i)%4))
	}
	return groups, nil
}

func (poolPlacer) SegmentEnd(_ uint32, l *ashlar.Layout, _ uint64) uint32 {
	last := l.Segments[len(l.Segments)-1]
	return last.First + uint32(len(last.Groups))
}

func (p poolPlacer) Extend(pool uint32, l *ashlar.Layout, policy ashlar.Policy, size, seed uint64) error {
	for l.Segments = slices.Clone(l.Segments); uint64(l.Limit)*uint64(l.ChunkSize) < size; l.Limit = p.SegmentEnd(pool, l, size) {
		groups, _ := p.Choose(pool, int(policy.StripeWidth), seed)
		l.Segments = append(l.Segments, ashlar.Segment{First: l.Limit, StripeUnit: l.ChunkSize, Groups: groups})
	}
	return nil
}

func (poolPlacer) Space(pool uint32) (total, free uint64) { return 1 << 40, uint64(pool) << 30 }
func (poolPlacer) FreeInodes(uint32) uint64               { return 1 << 30 }
func (poolPlacer) Allow(pool uint32, _ ashlar.SessionID) (uint64, time.Duration) {
	return 100 - uint64(pool), time.Second
}

// poolWorld is a volume in the pool "default". It has a trash.
type poolWorld struct{ *snapshotWorld }

func newPoolWorld(t *testing.T) poolWorld {
	w := poolWorld{newTrashWorld(t)}
	w.env.Placer, w.env.Space, w.env.Spreader = poolPlacer{}, poolPlacer{}, poolPlacer{}
	for id, name := range poolNames {
		key.StoreNumber(w.tx, key.PoolName(name), id)
		key.Store(w.tx, key.Pool(id), &placement.Pool{ID: id, Name: name, Replicas: 1, WriteMin: 1, Domain: ashlar.DomainNode})
		groups, _ := poolPlacer{}.Choose(id, 4, 0)
		for _, g := range groups {
			key.Store(w.tx, key.Group(g), &placement.Group{Group: ashlar.Group{ID: g, Pool: id, Epoch: 1}})
		}
	}
	w.mem.Commit()
	return w
}

func (w poolWorld) dirIn(parent ashlar.Inode, name, pool string) ashlar.Inode {
	ino := w.must(&wire.Make{Parent: parent, Name: name, Type: ashlar.TypeDir, Mode: 0o755}).(*wire.Entry).Attr.Inode
	if pool != "" {
		w.must(&wire.AssignPool{Inode: ino, Pool: pool})
	}
	return ino
}

// fileIn creates a file with four bytes.
func (w poolWorld) fileIn(parent ashlar.Inode, name string) ashlar.Inode {
	ino := w.must(&wire.Make{Parent: parent, Name: name, Type: ashlar.TypeFile, Mode: 0o644}).(*wire.Entry).Attr.Inode
	w.write(ino, "data")
	return ino
}

func (w poolWorld) wantLayoutIn(what string, l ashlar.Layout, pool uint32) {
	w.t.Helper()
	if groups := l.AllGroups(); len(groups) == 0 || slices.ContainsFunc(groups, func(g ashlar.PGID) bool { return uint32(g)/10 != pool }) {
		w.t.Errorf("%s has the groups %v, want some of pool %d", what, groups, pool)
	}
}

func (w poolWorld) wantIn(what string, ino ashlar.Inode, pool uint32) {
	w.t.Helper()
	w.wantLayoutIn(what, w.must(&wire.GetAttr{Inode: ino}).(*wire.Entry).Object.Layout, pool)
	if got := w.must(&wire.GetPool{Inode: ino}).(*wire.DirectoryPool); got.Pool != poolNames[pool] {
		w.t.Errorf("%s is reported in %+v, want pool %s", what, got, poolNames[pool])
	}
}

func (w poolWorld) wantRefusal(m wire.Message, kind ashlar.Kind) {
	w.t.Helper()
	if _, err := w.do(m); !errors.Is(err, kind) {
		w.t.Errorf("%T %+v: got %v, want %v", m, m, err, kind)
	}
}

func (w poolWorld) search() *namespace.PoolSearch {
	s, err := namespace.SearchPools(w.tx, 0, nil, func() error { return nil })
	w.check(err)
	return s
}

// release does what the leader does in the background.
func (w poolWorld) release() {
	s := w.search()
	s.DropObsolete(w.tx, 1000)
	for e := range s.Users {
		_, err := s.Release(w.tx, e)
		w.check(err)
	}
	w.mem.Commit()
}

// wantHeld checks that a pool cannot be deleted, and why.
func (w poolWorld) wantHeld(pool uint32, reason string) {
	w.t.Helper()
	w.release()
	if err := placement.DeletePool(w.tx, poolNames[pool]); !errors.Is(err, ashlar.Busy) {
		w.t.Fatalf("although %s, the deletion of the pool returns %v", reason, err)
	}
	user := w.search().Users[namespace.ExtraPool{Volume: w.volume.ID, Pool: pool}]
	if got := namespace.ExplainPoolUser(w.tx, w.volume.ID, user); !strings.Contains(got, reason) {
		w.t.Errorf("the reason is %q, want %q", got, reason)
	}
}

func (w poolWorld) emptyTrash() {
	for w.purge(trash.PurgeLimits{}).Entries > 0 {
	}
}

func (w poolWorld) takeSnapshot() *wire.VolumeSnapshot {
	return w.must(&wire.CreateSnapshot{Volume: w.volume.ID}).(*wire.VolumeSnapshot)
}

func (w poolWorld) dropSnapshot(s *wire.VolumeSnapshot) {
	w.must(&wire.DeleteSnapshot{Volume: w.volume.ID, ID: s.ID})
	for w.background(100) {
	}
}

func TestANewFileGetsThePoolOfTheNearestDirectory(t *testing.T) {
	w := newPoolWorld(t)
	root := w.volume.Root
	a := w.dirIn(root, "a", "")
	b := w.dirIn(a, "b", "") // it exists before the assignment
	w.must(&wire.AssignPool{Inode: a, Pool: "safe"})
	c := w.dirIn(b, "c", "fast")
	w.wantIn("a file in the root", w.fileIn(root, "f"), poolDefault)
	w.wantIn("a file two levels down", w.fileIn(b, "f"), poolSafe)
	w.wantIn("a file below a nested assignment", w.fileIn(c, "f"), poolFast)
	w.wantLayoutIn("an unnamed file", w.must(&wire.Make{Parent: b, Type: ashlar.TypeFile, Unnamed: true, Open: true}).(*wire.Entry).Object.Layout, poolSafe)

	first := w.must(&wire.ReserveInodes{Inode: root, N: 2}).(*wire.ReserveInodesReply).First
	buffered := wire.Journaled{Inode: first, At: w.env.Now, Body: &wire.Make{Parent: b, Name: "buffered", Type: ashlar.TypeFile, Exclusive: true}}
	w.wantLayoutIn("a buffered file", w.must(&wire.Journal{List: []wire.Journaled{buffered}}).(*wire.JournalReply).Results[0].Object.Layout, poolSafe)

	if got := w.must(&wire.GetPool{Inode: b}).(*wire.DirectoryPool); *got != (wire.DirectoryPool{Path: "/a", Pool: "safe"}) {
		t.Errorf("the directory has the pool %+v", got)
	}
	want := []wire.DirectoryPool{{Path: "/a", Pool: "safe"}, {Path: "/a/b/c", Pool: "fast"}}
	if got := w.must(&wire.ListDirectoryPools{Volume: w.volume.ID}).(*wire.DirectoryPools); !slices.Equal(got.List, want) || got.Next != 0 {
		t.Errorf("the assignments are %+v", got)
	}

	w.must(&wire.Rename{OldParent: a, OldName: "b", NewParent: root, NewName: "b"})
	w.wantIn("a file in a moved directory", w.fileIn(b, "g"), poolDefault)
	w.must(&wire.AssignPool{Inode: root, Pool: "safe"})
	w.must(&wire.AssignPool{Inode: c})
	w.wantIn("a file after the volume's pool has changed", w.fileIn(c, "g"), poolSafe)
	if v := w.must(&wire.FindVolume{Name: "v"}).(*wire.VolumeReply); v.Pool != "safe" {
		t.Errorf("the volume has the pool %s", v.Pool)
	}
}

func TestAnInvalidAssignmentIsRefused(t *testing.T) {
	w := newPoolWorld(t)
	dir := w.dirIn(w.volume.Root, "d", "")
	images := w.must(&wire.SetVolume{Name: ashlar.ImageVolume("default")}).(*wire.VolumeReply)
	w.wantRefusal(&wire.AssignPool{Inode: w.fileIn(dir, "f"), Pool: "safe"}, ashlar.NotDir)
	w.wantRefusal(&wire.AssignPool{Inode: dir, Pool: "missing"}, ashlar.NotExist)
	w.wantRefusal(&wire.AssignPool{Inode: dir}, ashlar.NotExist)
	w.wantRefusal(&wire.AssignPool{Inode: w.volume.Root}, ashlar.Invalid)
	w.wantRefusal(&wire.AssignPool{Inode: images.Root, Pool: "safe"}, ashlar.Invalid)
	w.wantRefusal(&wire.AssignPool{Inode: w.takeSnapshot().Root, Pool: "safe"}, ashlar.ReadOnly)
	if pools, err := namespace.PoolsOf(w.tx, w.volume.ID); err != nil || len(pools) != 1 {
		t.Errorf("the volume has the pools %v: %v", pools, err)
	}
}

func TestAFileKeepsItsPool(t *testing.T) {
	w := newPoolWorld(t)
	root := w.volume.Root
	dir := w.dirIn(root, "d", "safe")
	f := w.fileIn(dir, "f")
	w.must(&wire.Rename{OldParent: dir, OldName: "f", NewParent: root, NewName: "f"})
	w.must(&wire.AssignPool{Inode: dir})
	for _, chunk := range []uint32{1, 20} {
		w.must(&wire.Grow{Inode: f, Layer: w.must(&wire.GetAttr{Inode: f}).(*wire.Entry).Object.Layer, Chunk: chunk})
		w.wantIn("a file that has grown", f, poolSafe)
	}
	w.must(&wire.SetAttr{Inode: f, Valid: wire.SetSize, Size: 100 * ashlar.ChunkSizeFile})
	w.wantIn("an enlarged file", f, poolSafe)
	w.wantIn("a clone", w.must(&wire.Clone{Source: f, Parent: root, Name: "clone"}).(*wire.Entry).Attr.Inode, poolSafe)
	s := w.takeSnapshot()
	w.must(&wire.SetAttr{Inode: f, Valid: wire.SetSize})
	w.wantIn("an emptied file", f, poolSafe)
	w.wantIn("a file in a snapshot", w.must(&wire.Lookup{Parent: s.Root, Name: "f"}).(*wire.Entry).Attr.Inode, poolSafe)
}

func TestAFileWaitsForTheGroupsOfItsPool(t *testing.T) {
	w := newPoolWorld(t)
	dir := w.dirIn(w.volume.Root, "d", "new")
	e := w.must(&wire.Make{Parent: dir, Name: "f", Type: ashlar.TypeFile}).(*wire.Entry)
	grow := &wire.Grow{Inode: e.Attr.Inode, Layer: e.Object.Layer}
	w.wantRefusal(grow, ashlar.NotReady)
	w.wantRefusal(&wire.Make{Parent: dir, Type: ashlar.TypeFile, Unnamed: true, Open: true}, ashlar.NotReady)
	w.must(&wire.AssignPool{Inode: dir, Pool: "safe"})
	w.must(grow)
	w.wantIn("the file", e.Attr.Inode, poolSafe)
}

// unreadyPlacer is the placer of a new leader, which cannot choose groups yet.
type unreadyPlacer struct{}

func (unreadyPlacer) Choose(uint32, int, uint64) ([]ashlar.PGID, error) { return nil, ashlar.NotReady }

func TestAFileThatIsEmptiedUnderANewLeaderKeepsItsPool(t *testing.T) {
	w := newPoolWorld(t)
	root := w.volume.Root
	dir := w.dirIn(root, "d", "safe")
	f := w.fileIn(dir, "f")
	w.must(&wire.Rename{OldParent: dir, OldName: "f", NewParent: root, NewName: "f"})
	w.env.Placer = unreadyPlacer{}
	w.must(&wire.SetAttr{Inode: f, Valid: wire.SetSize})
	clone := w.must(&wire.Clone{Source: f, Parent: root, Name: "clone"}).(*wire.Entry).Attr.Inode
	w.env.Placer = poolPlacer{}
	for what, ino := range map[string]ashlar.Inode{"the file": f, "its clone": clone} {
		w.write(ino, "new data")
		w.wantIn(what, ino, poolSafe)
	}
}

func TestADirectoryWithAPoolOutlivesItsLastObject(t *testing.T) {
	w := newPoolWorld(t)
	root, bucket := w.dirIn(w.volume.Root, "b", ""), wire.BucketRef{Name: "b", ID: 7}
	w.must(&wire.CreateBucket{BucketRef: bucket, Volume: "v", Path: "/b"})
	w.must(&wire.PutObject{BucketRef: bucket, Key: "d/k"})
	dir := w.must(&wire.Lookup{Parent: root, Name: "d"}).(*wire.Entry).Attr.Inode
	w.must(&wire.AssignPool{Inode: dir, Pool: "safe"})
	w.must(&wire.DeleteObject{BucketRef: bucket, Key: "d/k", Version: wire.LatestVersion})
	w.must(&wire.PutObject{BucketRef: bucket, Key: "d/other"})
	dir = w.must(&wire.Lookup{Parent: root, Name: "d"}).(*wire.Entry).Attr.Inode
	w.wantIn("a new file", w.fileIn(dir, "f"), poolSafe)
}

func TestOnlyObjectsWithDataWaitForTheGroupsOfTheirPool(t *testing.T) {
	w := newPoolWorld(t)
	dir, bucket := w.dirIn(w.volume.Root, "b", ""), wire.BucketRef{Name: "b", ID: 7}
	w.must(&wire.CreateBucket{BucketRef: bucket, Volume: "v", Path: "/b"})
	w.must(&wire.PutObject{BucketRef: bucket, Key: "folder/"})
	w.must(&wire.AssignPool{Inode: dir, Pool: "new"})
	w.wantRefusal(&wire.StageFiles{BucketRef: bucket, Count: 1}, ashlar.NotReady)
	w.wantRefusal(&wire.BeginUpload{BucketRef: bucket, Key: "k"}, ashlar.NotReady)
	w.must(&wire.DeleteObject{BucketRef: bucket, Key: "folder/", Version: wire.LatestVersion})
	w.must(&wire.PutObject{BucketRef: bucket, Key: "empty"})
}

func TestACopyDoesNotShareDataWithAnotherPool(t *testing.T) {
	w := newPoolWorld(t)
	root := w.volume.Root
	source, dir := w.fileIn(root, "f"), w.dirIn(root, "b", "safe")
	w.wantRefusal(&wire.CloneInto{Source: source, Target: w.fileIn(dir, "copy")}, ashlar.CrossVolume)
	w.must(&wire.CloneInto{Source: source, Target: w.fileIn(root, "copy")})

	bucket := wire.BucketRef{Name: "b", ID: 7}
	w.must(&wire.CreateBucket{BucketRef: bucket, Volume: "v", Path: "/b"})
	staged := w.must(&wire.StageFiles{BucketRef: bucket, Count: 1, Size: 20 * ashlar.ChunkSizeFile}).(*wire.StagedFiles)
	w.wantLayoutIn("an object", staged.Files[0].Data.Layout, poolSafe)
	w.wantIn("an upload", w.must(&wire.BeginUpload{BucketRef: bucket, Key: "k"}).(*wire.Upload).ID, poolSafe)
	version := w.must(&wire.GetAttr{Inode: source}).(*wire.Entry).Attr.Version
	_, err := w.evaluate(w.env, &wire.StageFiles{BucketRef: bucket, Count: 1, Source: source, Content: version})
	if w.mem.Discard(); !errors.Is(err, ashlar.CrossVolume) { // the leader also discards the writes
		t.Errorf("the copy of an object from another pool returns %v", err)
	}
}

func TestFreeSpaceAndRecoveriesAreThoseOfTheRightPools(t *testing.T) {
	w := newPoolWorld(t)
	root := w.volume.Root
	old := w.fileIn(root, "f")
	dir := w.dirIn(root, "d", "safe")
	w.must(&wire.Rename{OldParent: root, OldName: "f", NewParent: dir, NewName: "f"})
	for ino, pool := range map[ashlar.Inode]uint32{root: poolDefault, dir: poolSafe, old: poolDefault, w.fileIn(dir, "g"): poolSafe} {
		if df := w.must(&wire.StatFS{Inode: ino}).(*wire.StatFSReply); df.Free != uint64(pool)<<30 {
			t.Errorf("inode %d has %d bytes free, want those of pool %d", short(ino), df.Free, pool)
		}
	}
	if a := w.must(&wire.GetAllowance{Inode: root}).(*wire.AllowanceReply); a.Bytes != 100-uint64(poolSafe) || a.Ms != 1000 {
		t.Errorf("the allowance is %+v, want the smaller one", a)
	}
	base := &wire.CheckBase{Inode: root, Snapshot: w.takeSnapshot().ID}
	w.check(key.NoteRecovery(w.tx, poolFast))
	w.check(snapshot.CheckBase(w.tx, base))
	w.check(key.NoteRecovery(w.tx, poolSafe))
	if err := snapshot.CheckBase(w.tx, base); !errors.Is(err, ashlar.Conflict) {
		t.Errorf("after a recovery in the directory's pool, the snapshot is still a base: %v", err)
	}
}

// N-11.
func TestAPoolIsDeletedOnlyAfterItsLastUse(t *testing.T) {
	w := newPoolWorld(t)
	root := w.volume.Root
	dir := w.dirIn(root, "d", "safe")
	w.wantHeld(poolSafe, "assigned to v:/d")
	w.fileIn(dir, "f")
	s := w.takeSnapshot()
	w.must(&wire.AssignPool{Inode: dir})
	w.wantHeld(poolSafe, "such as v:/d/f")
	w.must(&wire.Remove{Parent: dir, Name: "f"})
	w.wantHeld(poolSafe, "the trash of volume v")
	w.emptyTrash()
	w.wantHeld(poolSafe, "snapshots of volume v")

	w.must(&wire.AssignPool{Inode: dir, Pool: "safe"})
	w.must(&wire.Remove{Parent: root, Name: "d", Dir: true})
	w.emptyTrash()
	w.wantHeld(poolSafe, "a deleted directory") // a rollback would bring it back
	w.dropSnapshot(s)

	w.release()
	w.check(placement.DeletePool(w.tx, "safe"))
	if _, left := w.tx.Get(key.DirectoryPool(w.volume.ID, dir)); left {
		t.Error("the assignment of the deleted directory is left")
	}
}

func TestAPoolThatIsAssignedDuringASearchStays(t *testing.T) {
	w := newPoolWorld(t)
	dir := w.dirIn(w.volume.Root, "d", "safe")
	w.must(&wire.AssignPool{Inode: dir})
	s := w.search()
	w.must(&wire.AssignPool{Inode: dir, Pool: "safe"})
	w.fileIn(dir, "f")
	w.must(&wire.AssignPool{Inode: dir})
	if released, err := s.Release(w.tx, namespace.ExtraPool{Volume: w.volume.ID, Pool: poolSafe}); released || err != nil {
		t.Errorf("released: %v, %v", released, err)
	}
}

func TestADeletedVolumeWithSeveralPoolsKeepsThemAll(t *testing.T) {
	w := newPoolWorld(t)
	w.fileIn(w.volume.Root, "f")
	w.must(&wire.AssignPool{Inode: w.volume.Root, Pool: "safe"})
	w.must(&wire.DeleteVolume{Name: "v", Force: true})
	w.wantHeld(poolSafe, "the deleted volume v")
	w.wantHeld(poolDefault, "the deleted volume v")
	if len(w.trashItems()) > 0 {
		t.Fatal("a shortage in one pool may erase the volume")
	}
	w.must(&wire.EraseVolume{Volume: w.volume.ID})
	_, err := namespace.ReapTree(w.tx, w.env.Now, w.opens, 100)
	w.check(err)
	w.check(errors.Join(placement.DeletePool(w.tx, "safe"), placement.DeletePool(w.tx, "default")))
}

func TestTheDeletionOfAPoolErasesNothingFromTheTrash(t *testing.T) {
	w := newPoolWorld(t)
	w.fileIn(w.volume.Root, "f")
	w.must(&wire.DeleteVolume{Name: "v", Force: true})
	if err := placement.DeletePool(w.tx, "default"); !errors.Is(err, ashlar.Busy) {
		t.Errorf("the deletion of a pool with a deleted volume returns %v", err)
	}
	w.must(&wire.RestoreVolume{Volume: w.volume.ID, Name: "v"})

	images := w.must(&wire.SetVolume{Name: ashlar.ImageVolume("safe"), Pool: "safe"}).(*wire.VolumeReply)
	w.must(&wire.SetTrash{Volume: ashlar.ImageVolume("safe"), Retention: int64(time.Hour)})
	image := w.fileIn(images.Root, "image")
	w.must(&wire.SetXattr{Inode: image, Name: wire.TrashImageXattr, Value: []byte("{}")})
	w.must(&wire.Remove{Parent: images.Root, Name: "image"})
	w.wantRefusal(&wire.DeleteVolume{Name: ashlar.ImageVolume("safe")}, ashlar.NotEmpty)
}

// checkPools verifies N-11, and the sizes of the trashed files in each pool.
func (w poolWorld) checkPools() {
	w.t.Helper()
	pools, err := namespace.PoolsOf(w.tx, w.volume.ID)
	w.check(err)
	var files []*namespace.Inode
	lo, hi := key.Range(key.VolumePartition, key.KindInode)
	w.tx.Scan(lo, hi, func(k, v []byte) bool {
		i := new(namespace.Inode)
		w.check(key.Decode(v, i))
		i.Attr.Inode, files = ashlar.Inode(key.Tail64(k, 0)), append(files, i)
		return true
	})
	trashed := map[uint32]uint64{}
	for _, i := range files {
		if groups := i.Object.Layout.AllGroups(); len(groups) > 0 {
			pool := uint32(groups[0]) / 10
			w.wantLayoutIn("a file", i.Object.Layout, pool)
			if _, marked := w.tx.Get(key.PoolVolume(pool, w.volume.ID)); !marked || !slices.Contains(pools, pool) {
				w.t.Fatalf("inode %d is in pool %d, but the volume has the pools %v", short(i.Attr.Inode), pool, pools)
			}
			if namespace.IsTrashed(w.tx, i.Attr.Inode) {
				trashed[pool] += i.Attr.Size
			}
		}
	}
	all, err := trash.All(w.tx)
	w.check(err)
	for _, p := range all[0].Reclaimable() {
		if p.Trashed != trashed[p.ID] {
			w.t.Fatalf("the trash counts %d bytes in pool %d, and has %d", p.Trashed, p.ID, trashed[p.ID])
		}
	}
}

// N-11.
func TestTheVolumeKnowsThePoolsOfAllItsData(t *testing.T) {
	for seed := range uint64(30) {
		w, r := newPoolWorld(t), rand.New(rand.NewPCG(seed, 0))
		dirs := []ashlar.Inode{w.volume.Root, w.dirIn(w.volume.Root, "a", ""), w.dirIn(w.volume.Root, "b", "")}
		var snapshots []*wire.VolumeSnapshot
		for range 150 {
			dir, other, name := dirs[r.IntN(3)], dirs[r.IntN(3)], string(rune('f'+r.IntN(2)))
			var file ashlar.Inode
			if e, err := w.do(&wire.Lookup{Parent: dir, Name: name}); err == nil {
				file = e.(*wire.Entry).Attr.Inode
			}
			switch n := r.IntN(12); { // refusals are part of the test
			case n < 2:
				w.do(&wire.AssignPool{Inode: dir, Pool: []string{"", "", "default", "safe", "fast"}[r.IntN(5)]})
			case n == 2:
				w.useTrash(r)
			case n == 3 && len(snapshots) < 2:
				snapshots = append(snapshots, w.takeSnapshot())
			case n == 3 && r.IntN(2) == 0:
				snapshots = append(snapshots, w.must(&wire.RollbackSnapshot{Volume: w.volume.ID, ID: snapshots[0].ID}).(*wire.VolumeSnapshot))
				for step := snapshot.RollbackMore; step != snapshot.RollbackEnded; w.release() {
					var err error
					step, err = snapshot.ContinueRollback(w.tx, &w.env, w.volume.ID, 2)
					w.check(err)
				}
			case n == 3 || n == 4 && len(snapshots) > 0:
				w.dropSnapshot(snapshots[0])
				snapshots = snapshots[1:]
			case file == 0:
				w.fileIn(dir, name)
			case n < 7:
				w.must(&wire.Remove{Parent: dir, Name: name})
			case n == 7:
				w.must(&wire.Rename{OldParent: dir, OldName: name, NewParent: other, NewName: "f"})
			case n == 8:
				w.do(&wire.Clone{Source: file, Parent: other, Name: "g", Replace: true})
			case n == 9:
				w.must(&wire.SetAttr{Inode: file, Valid: wire.SetSize})
			default:
				w.write(file, "more data")
			}
			w.release()
			w.checkPools()
		}
	}
}
