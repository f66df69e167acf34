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
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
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
type poolWorld struct{ *namespacetest.SnapshotWorld }

func newPoolWorld(t *testing.T) poolWorld {
	w := poolWorld{namespacetest.NewTrashWorld(t)}
	w.Env.Placer, w.Env.Space, w.Env.Spreader = poolPlacer{}, poolPlacer{}, poolPlacer{}
	for id, name := range poolNames {
		key.StoreNumber(w.Tx, key.PoolName(name), id)
		key.Store(w.Tx, key.Pool(id), &placement.Pool{ID: id, Name: name, Replicas: 1, WriteMin: 1, Domain: ashlar.DomainNode})
		groups, _ := poolPlacer{}.Choose(id, 4, 0)
		for _, g := range groups {
			key.Store(w.Tx, key.Group(g), &placement.Group{Group: ashlar.Group{ID: g, Pool: id, Epoch: 1}})
		}
	}
	w.Mem.Commit()
	return w
}

func (w poolWorld) dirIn(parent ashlar.Inode, name, pool string) ashlar.Inode {
	ino := w.Must(&wire.Make{Parent: parent, Name: name, Type: ashlar.TypeDir, Mode: 0o755}).(*wire.Entry).Attr.Inode
	if pool != "" {
		w.Must(&wire.AssignPool{Inode: ino, Pool: pool})
	}
	return ino
}

// fileIn creates a file with four bytes.
func (w poolWorld) fileIn(parent ashlar.Inode, name string) ashlar.Inode {
	ino := w.Must(&wire.Make{Parent: parent, Name: name, Type: ashlar.TypeFile, Mode: 0o644}).(*wire.Entry).Attr.Inode
	w.Write(ino, "data")
	return ino
}

func (w poolWorld) wantLayoutIn(what string, l ashlar.Layout, pool uint32) {
	w.T.Helper()
	if groups := l.AllGroups(); len(groups) == 0 || slices.ContainsFunc(groups, func(g ashlar.PGID) bool { return uint32(g)/10 != pool }) {
		w.T.Errorf("%s has the groups %v, want some of pool %d", what, groups, pool)
	}
}

func (w poolWorld) wantIn(what string, ino ashlar.Inode, pool uint32) {
	w.T.Helper()
	w.wantLayoutIn(what, w.Must(&wire.GetAttr{Inode: ino}).(*wire.Entry).Object.Layout, pool)
	if got := w.Must(&wire.GetPool{Inode: ino}).(*wire.DirectoryPool); got.Pool != poolNames[pool] {
		w.T.Errorf("%s is reported in %+v, want pool %s", what, got, poolNames[pool])
	}
}

func (w poolWorld) wantRefusal(m wire.Message, kind ashlar.Kind) {
	w.T.Helper()
	if _, err := w.Do(m); !errors.Is(err, kind) {
		w.T.Errorf("%T %+v: got %v, want %v", m, m, err, kind)
	}
}

func (w poolWorld) search() *namespace.PoolSearch {
	s, err := namespace.SearchPools(w.Tx, 0, nil, func() error { return nil })
	w.Check(err)
	return s
}

// release does what the leader does in the background.
func (w poolWorld) release() {
	s := w.search()
	s.DropObsolete(w.Tx, 1000)
	for e := range s.Users {
		_, err := s.Release(w.Tx, e)
		w.Check(err)
	}
	w.Mem.Commit()
}

// wantHeld checks that a pool cannot be deleted, and why.
func (w poolWorld) wantHeld(pool uint32, reason string) {
	w.T.Helper()
	w.release()
	if err := placement.DeletePool(w.Tx, poolNames[pool]); !errors.Is(err, ashlar.Busy) {
		w.T.Fatalf("although %s, the deletion of the pool returns %v", reason, err)
	}
	user := w.search().Users[namespace.ExtraPool{Volume: w.Volume.ID, Pool: pool}]
	if got := namespace.ExplainPoolUser(w.Tx, w.Volume.ID, user); !strings.Contains(got, reason) {
		w.T.Errorf("the reason is %q, want %q", got, reason)
	}
}

func (w poolWorld) emptyTrash() {
	for w.Purge(trash.PurgeLimits{}).Entries > 0 {
	}
}

func (w poolWorld) takeSnapshot() *wire.VolumeSnapshot {
	return w.Must(&wire.CreateSnapshot{Volume: w.Volume.ID}).(*wire.VolumeSnapshot)
}

func (w poolWorld) dropSnapshot(s *wire.VolumeSnapshot) {
	w.Must(&wire.DeleteSnapshot{Volume: w.Volume.ID, ID: s.ID})
	for w.Background(100) {
	}
}

func TestANewFileGetsThePoolOfTheNearestDirectory(t *testing.T) {
	w := newPoolWorld(t)
	root := w.Volume.Root
	a := w.dirIn(root, "a", "")
	b := w.dirIn(a, "b", "") // it exists before the assignment
	w.Must(&wire.AssignPool{Inode: a, Pool: "safe"})
	c := w.dirIn(b, "c", "fast")
	w.wantIn("a file in the root", w.fileIn(root, "f"), poolDefault)
	w.wantIn("a file two levels down", w.fileIn(b, "f"), poolSafe)
	w.wantIn("a file below a nested assignment", w.fileIn(c, "f"), poolFast)
	w.wantLayoutIn("an unnamed file", w.Must(&wire.Make{Parent: b, Type: ashlar.TypeFile, Unnamed: true, Open: true}).(*wire.Entry).Object.Layout, poolSafe)

	first := w.Must(&wire.ReserveInodes{Inode: root, N: 2}).(*wire.ReserveInodesReply).First
	buffered := wire.Journaled{Inode: first, At: w.Env.Now, Body: &wire.Make{Parent: b, Name: "buffered", Type: ashlar.TypeFile, Exclusive: true}}
	w.wantLayoutIn("a buffered file", w.Must(&wire.Journal{List: []wire.Journaled{buffered}}).(*wire.JournalReply).Results[0].Object.Layout, poolSafe)

	if got := w.Must(&wire.GetPool{Inode: b}).(*wire.DirectoryPool); *got != (wire.DirectoryPool{Path: "/a", Pool: "safe"}) {
		t.Errorf("the directory has the pool %+v", got)
	}
	want := []wire.DirectoryPool{{Path: "/a", Pool: "safe"}, {Path: "/a/b/c", Pool: "fast"}}
	if got := w.Must(&wire.ListDirectoryPools{Volume: w.Volume.ID}).(*wire.DirectoryPools); !slices.Equal(got.List, want) || got.Next != 0 {
		t.Errorf("the assignments are %+v", got)
	}

	w.Must(&wire.Rename{OldParent: a, OldName: "b", NewParent: root, NewName: "b"})
	w.wantIn("a file in a moved directory", w.fileIn(b, "g"), poolDefault)
	w.Must(&wire.AssignPool{Inode: root, Pool: "safe"})
	w.Must(&wire.AssignPool{Inode: c})
	w.wantIn("a file after the volume's pool has changed", w.fileIn(c, "g"), poolSafe)
	if v := w.Must(&wire.FindVolume{Name: "v"}).(*wire.VolumeReply); v.Pool != "safe" {
		t.Errorf("the volume has the pool %s", v.Pool)
	}
}

func TestAnInvalidAssignmentIsRefused(t *testing.T) {
	w := newPoolWorld(t)
	dir := w.dirIn(w.Volume.Root, "d", "")
	images := w.Must(&wire.SetVolume{Name: ashlar.ImageVolume("default")}).(*wire.VolumeReply)
	w.wantRefusal(&wire.AssignPool{Inode: w.fileIn(dir, "f"), Pool: "safe"}, ashlar.NotDir)
	w.wantRefusal(&wire.AssignPool{Inode: dir, Pool: "missing"}, ashlar.NotExist)
	w.wantRefusal(&wire.AssignPool{Inode: dir}, ashlar.NotExist)
	w.wantRefusal(&wire.AssignPool{Inode: w.Volume.Root}, ashlar.Invalid)
	w.wantRefusal(&wire.AssignPool{Inode: images.Root, Pool: "safe"}, ashlar.Invalid)
	w.wantRefusal(&wire.AssignPool{Inode: w.takeSnapshot().Root, Pool: "safe"}, ashlar.ReadOnly)
	if pools, err := namespace.PoolsOf(w.Tx, w.Volume.ID); err != nil || len(pools) != 1 {
		t.Errorf("the volume has the pools %v: %v", pools, err)
	}
}

func TestAFileKeepsItsPool(t *testing.T) {
	w := newPoolWorld(t)
	root := w.Volume.Root
	dir := w.dirIn(root, "d", "safe")
	f := w.fileIn(dir, "f")
	w.Must(&wire.Rename{OldParent: dir, OldName: "f", NewParent: root, NewName: "f"})
	w.Must(&wire.AssignPool{Inode: dir})
	for _, chunk := range []uint32{1, 20} {
		w.Must(&wire.Grow{Inode: f, Layer: w.Must(&wire.GetAttr{Inode: f}).(*wire.Entry).Object.Layer, Chunk: chunk})
		w.wantIn("a file that has grown", f, poolSafe)
	}
	w.Must(&wire.SetAttr{Inode: f, Valid: wire.SetSize, Size: 100 * ashlar.ChunkSizeFile})
	w.wantIn("an enlarged file", f, poolSafe)
	w.wantIn("a clone", w.Must(&wire.Clone{Source: f, Parent: root, Name: "clone"}).(*wire.Entry).Attr.Inode, poolSafe)
	s := w.takeSnapshot()
	w.Must(&wire.SetAttr{Inode: f, Valid: wire.SetSize})
	w.wantIn("an emptied file", f, poolSafe)
	w.wantIn("a file in a snapshot", w.Must(&wire.Lookup{Parent: s.Root, Name: "f"}).(*wire.Entry).Attr.Inode, poolSafe)
}

func TestAFileWaitsForTheGroupsOfItsPool(t *testing.T) {
	w := newPoolWorld(t)
	dir := w.dirIn(w.Volume.Root, "d", "new")
	e := w.Must(&wire.Make{Parent: dir, Name: "f", Type: ashlar.TypeFile}).(*wire.Entry)
	grow := &wire.Grow{Inode: e.Attr.Inode, Layer: e.Object.Layer}
	w.wantRefusal(grow, ashlar.NotReady)
	w.wantRefusal(&wire.Make{Parent: dir, Type: ashlar.TypeFile, Unnamed: true, Open: true}, ashlar.NotReady)
	w.Must(&wire.AssignPool{Inode: dir, Pool: "safe"})
	w.Must(grow)
	w.wantIn("the file", e.Attr.Inode, poolSafe)
}

// unreadyPlacer is the placer of a new leader, which cannot choose groups yet.
type unreadyPlacer struct{}

func (unreadyPlacer) Choose(uint32, int, uint64) ([]ashlar.PGID, error) { return nil, ashlar.NotReady }

func TestAFileThatIsEmptiedUnderANewLeaderKeepsItsPool(t *testing.T) {
	w := newPoolWorld(t)
	root := w.Volume.Root
	dir := w.dirIn(root, "d", "safe")
	f := w.fileIn(dir, "f")
	w.Must(&wire.Rename{OldParent: dir, OldName: "f", NewParent: root, NewName: "f"})
	w.Env.Placer = unreadyPlacer{}
	w.Must(&wire.SetAttr{Inode: f, Valid: wire.SetSize})
	clone := w.Must(&wire.Clone{Source: f, Parent: root, Name: "clone"}).(*wire.Entry).Attr.Inode
	w.Env.Placer = poolPlacer{}
	for what, ino := range map[string]ashlar.Inode{"the file": f, "its clone": clone} {
		w.Write(ino, "new data")
		w.wantIn(what, ino, poolSafe)
	}
}

func TestADirectoryWithAPoolOutlivesItsLastObject(t *testing.T) {
	w := newPoolWorld(t)
	root, bucket := w.dirIn(w.Volume.Root, "b", ""), wire.BucketRef{Name: "b", ID: 7}
	w.Must(&wire.CreateBucket{BucketRef: bucket, Volume: "v", Path: "/b"})
	w.Must(&wire.PutObject{BucketRef: bucket, Key: "d/k"})
	dir := w.Must(&wire.Lookup{Parent: root, Name: "d"}).(*wire.Entry).Attr.Inode
	w.Must(&wire.AssignPool{Inode: dir, Pool: "safe"})
	w.Must(&wire.DeleteObject{BucketRef: bucket, Key: "d/k", Version: wire.LatestVersion})
	w.Must(&wire.PutObject{BucketRef: bucket, Key: "d/other"})
	dir = w.Must(&wire.Lookup{Parent: root, Name: "d"}).(*wire.Entry).Attr.Inode
	w.wantIn("a new file", w.fileIn(dir, "f"), poolSafe)
}

func TestOnlyObjectsWithDataWaitForTheGroupsOfTheirPool(t *testing.T) {
	w := newPoolWorld(t)
	dir, bucket := w.dirIn(w.Volume.Root, "b", ""), wire.BucketRef{Name: "b", ID: 7}
	w.Must(&wire.CreateBucket{BucketRef: bucket, Volume: "v", Path: "/b"})
	w.Must(&wire.PutObject{BucketRef: bucket, Key: "folder/"})
	w.Must(&wire.AssignPool{Inode: dir, Pool: "new"})
	w.wantRefusal(&wire.StageFiles{BucketRef: bucket, Count: 1}, ashlar.NotReady)
	w.wantRefusal(&wire.BeginUpload{BucketRef: bucket, Key: "k"}, ashlar.NotReady)
	w.Must(&wire.DeleteObject{BucketRef: bucket, Key: "folder/", Version: wire.LatestVersion})
	w.Must(&wire.PutObject{BucketRef: bucket, Key: "empty"})
}

func TestACopyDoesNotShareDataWithAnotherPool(t *testing.T) {
	w := newPoolWorld(t)
	root := w.Volume.Root
	source, dir := w.fileIn(root, "f"), w.dirIn(root, "b", "safe")
	w.wantRefusal(&wire.CloneInto{Source: source, Target: w.fileIn(dir, "copy")}, ashlar.CrossVolume)
	w.Must(&wire.CloneInto{Source: source, Target: w.fileIn(root, "copy")})

	bucket := wire.BucketRef{Name: "b", ID: 7}
	w.Must(&wire.CreateBucket{BucketRef: bucket, Volume: "v", Path: "/b"})
	staged := w.Must(&wire.StageFiles{BucketRef: bucket, Count: 1, Size: 20 * ashlar.ChunkSizeFile}).(*wire.StageFilesReply)
	w.wantLayoutIn("an object", staged.Files[0].Data.Layout, poolSafe)
	w.wantIn("an upload", w.Must(&wire.BeginUpload{BucketRef: bucket, Key: "k"}).(*wire.Upload).ID, poolSafe)
	version := w.Must(&wire.GetAttr{Inode: source}).(*wire.Entry).Attr.Version
	_, err := w.Evaluate(w.Env, &wire.StageFiles{BucketRef: bucket, Count: 1, Source: source, Content: version})
	if w.Mem.Discard(); !errors.Is(err, ashlar.CrossVolume) { // the leader also discards the writes
		t.Errorf("the copy of an object from another pool returns %v", err)
	}
}

func TestFreeSpaceAndRecoveriesAreThoseOfTheRightPools(t *testing.T) {
	w := newPoolWorld(t)
	root := w.Volume.Root
	old := w.fileIn(root, "f")
	dir := w.dirIn(root, "d", "safe")
	w.Must(&wire.Rename{OldParent: root, OldName: "f", NewParent: dir, NewName: "f"})
	for ino, pool := range map[ashlar.Inode]uint32{root: poolDefault, dir: poolSafe, old: poolDefault, w.fileIn(dir, "g"): poolSafe} {
		if df := w.Must(&wire.StatFS{Inode: ino}).(*wire.StatFSReply); df.Free != uint64(pool)<<30 {
			t.Errorf("inode %d has %d bytes free, want those of pool %d", namespacetest.Short(ino), df.Free, pool)
		}
	}
	if a := w.Must(&wire.GetSpaceReservation{Inode: root}).(*wire.SpaceReservation); a.Bytes != 100-uint64(poolSafe) || a.Ms != 1000 {
		t.Errorf("the allowance is %+v, want the smaller one", a)
	}
	base := &wire.CheckBase{Inode: root, Snapshot: w.takeSnapshot().ID}
	w.Check(key.RecordRecovery(w.Tx, poolFast))
	w.Check(snapshot.CheckBase(w.Tx, base))
	w.Check(key.RecordRecovery(w.Tx, poolSafe))
	if err := snapshot.CheckBase(w.Tx, base); !errors.Is(err, ashlar.Conflict) {
		t.Errorf("after a recovery in the directory's pool, the snapshot is still a base: %v", err)
	}
}

// N-11.
func TestAPoolIsDeletedOnlyAfterItsLastUse(t *testing.T) {
	w := newPoolWorld(t)
	root := w.Volume.Root
	dir := w.dirIn(root, "d", "safe")
	w.wantHeld(poolSafe, "assigned to v:/d")
	w.fileIn(dir, "f")
	s := w.takeSnapshot()
	w.Must(&wire.AssignPool{Inode: dir})
	w.wantHeld(poolSafe, "such as v:/d/f")
	w.Must(&wire.Remove{Parent: dir, Name: "f"})
	w.wantHeld(poolSafe, "the trash of volume v")
	w.emptyTrash()
	w.wantHeld(poolSafe, "snapshots of volume v")

	w.Must(&wire.AssignPool{Inode: dir, Pool: "safe"})
	w.Must(&wire.Remove{Parent: root, Name: "d", Dir: true})
	w.emptyTrash()
	w.wantHeld(poolSafe, "a deleted directory") // a rollback would bring it back
	w.dropSnapshot(s)

	w.release()
	w.Check(placement.DeletePool(w.Tx, "safe"))
	if _, left := w.Tx.Get(key.DirectoryPool(w.Volume.ID, dir)); left {
		t.Error("the assignment of the deleted directory is left")
	}
}

func TestAPoolThatIsAssignedDuringASearchStays(t *testing.T) {
	w := newPoolWorld(t)
	dir := w.dirIn(w.Volume.Root, "d", "safe")
	w.Must(&wire.AssignPool{Inode: dir})
	s := w.search()
	w.Must(&wire.AssignPool{Inode: dir, Pool: "safe"})
	w.fileIn(dir, "f")
	w.Must(&wire.AssignPool{Inode: dir})
	if released, err := s.Release(w.Tx, namespace.ExtraPool{Volume: w.Volume.ID, Pool: poolSafe}); released || err != nil {
		t.Errorf("released: %v, %v", released, err)
	}
}

func TestADeletedVolumeWithSeveralPoolsKeepsThemAll(t *testing.T) {
	w := newPoolWorld(t)
	w.fileIn(w.Volume.Root, "f")
	w.Must(&wire.AssignPool{Inode: w.Volume.Root, Pool: "safe"})
	w.Must(&wire.DeleteVolume{Name: "v", Force: true})
	w.wantHeld(poolSafe, "the deleted volume v")
	w.wantHeld(poolDefault, "the deleted volume v")
	if len(w.TrashItems()) > 0 {
		t.Fatal("a shortage in one pool may erase the volume")
	}
	w.Must(&wire.EraseVolume{Volume: w.Volume.ID})
	_, err := namespace.ReapTree(w.Tx, w.Env.Now, w.Opens, 100)
	w.Check(err)
	w.Check(errors.Join(placement.DeletePool(w.Tx, "safe"), placement.DeletePool(w.Tx, "default")))
}

func TestTheDeletionOfAPoolErasesNothingFromTheTrash(t *testing.T) {
	w := newPoolWorld(t)
	w.fileIn(w.Volume.Root, "f")
	w.Must(&wire.DeleteVolume{Name: "v", Force: true})
	if err := placement.DeletePool(w.Tx, "default"); !errors.Is(err, ashlar.Busy) {
		t.Errorf("the deletion of a pool with a deleted volume returns %v", err)
	}
	w.Must(&wire.RestoreVolume{Volume: w.Volume.ID, Name: "v"})

	images := w.Must(&wire.SetVolume{Name: ashlar.ImageVolume("safe"), Pool: "safe"}).(*wire.VolumeReply)
	w.Must(&wire.SetTrash{Volume: ashlar.ImageVolume("safe"), Retention: int64(time.Hour)})
	image := w.fileIn(images.Root, "image")
	w.Must(&wire.SetXattr{Inode: image, Name: wire.TrashImageXattr, Value: []byte("{}")})
	w.Must(&wire.Remove{Parent: images.Root, Name: "image"})
	w.wantRefusal(&wire.DeleteVolume{Name: ashlar.ImageVolume("safe")}, ashlar.NotEmpty)
}

// checkPools verifies N-11, and the sizes of the trashed files in each pool.
func (w poolWorld) checkPools() {
	w.T.Helper()
	pools, err := namespace.PoolsOf(w.Tx, w.Volume.ID)
	w.Check(err)
	var files []*namespace.Inode
	lo, hi := key.Range(key.VolumePartition, key.KindInode)
	w.Tx.Scan(lo, hi, func(k, v []byte) bool {
		i := new(namespace.Inode)
		w.Check(key.Decode(v, i))
		i.Attr.Inode, files = ashlar.Inode(key.Tail64(k, 0)), append(files, i)
		return true
	})
	trashed := map[uint32]uint64{}
	for _, i := range files {
		if groups := i.Object.Layout.AllGroups(); len(groups) > 0 {
			pool := uint32(groups[0]) / 10
			w.wantLayoutIn("a file", i.Object.Layout, pool)
			if _, marked := w.Tx.Get(key.PoolVolume(pool, w.Volume.ID)); !marked || !slices.Contains(pools, pool) {
				w.T.Fatalf("inode %d is in pool %d, but the volume has the pools %v", namespacetest.Short(i.Attr.Inode), pool, pools)
			}
			if namespace.IsTrashed(w.Tx, i.Attr.Inode) {
				trashed[pool] += i.Attr.Size
			}
		}
	}
	all, err := trash.All(w.Tx)
	w.Check(err)
	for _, p := range all[0].Reclaimable() {
		if p.Trashed != trashed[p.ID] {
			w.T.Fatalf("the trash counts %d bytes in pool %d, and has %d", p.Trashed, p.ID, trashed[p.ID])
		}
	}
}

// N-11.
func TestTheVolumeKnowsThePoolsOfAllItsData(t *testing.T) {
	for seed := range uint64(30) {
		w, r := newPoolWorld(t), rand.New(rand.NewPCG(seed, 0))
		dirs := []ashlar.Inode{w.Volume.Root, w.dirIn(w.Volume.Root, "a", ""), w.dirIn(w.Volume.Root, "b", "")}
		var snapshots []*wire.VolumeSnapshot
		for range 150 {
			dir, other, name := dirs[r.IntN(3)], dirs[r.IntN(3)], string(rune('f'+r.IntN(2)))
			var file ashlar.Inode
			if e, err := w.Do(&wire.Lookup{Parent: dir, Name: name}); err == nil {
				file = e.(*wire.Entry).Attr.Inode
			}
			switch n := r.IntN(12); { // refusals are part of the test
			case n < 2:
				w.Do(&wire.AssignPool{Inode: dir, Pool: []string{"", "", "default", "safe", "fast"}[r.IntN(5)]})
			case n == 2:
				w.UseTrash(r)
			case n == 3 && len(snapshots) < 2:
				snapshots = append(snapshots, w.takeSnapshot())
			case n == 3 && r.IntN(2) == 0:
				snapshots = append(snapshots, w.Must(&wire.RollbackSnapshot{Volume: w.Volume.ID, ID: snapshots[0].ID}).(*wire.VolumeSnapshot))
				for step := snapshot.RollbackMore; step != snapshot.RollbackEnded; w.release() {
					var err error
					step, err = snapshot.ContinueRollback(w.Tx, &w.Env, w.Volume.ID, 2)
					w.Check(err)
				}
			case n == 3 || n == 4 && len(snapshots) > 0:
				w.dropSnapshot(snapshots[0])
				snapshots = snapshots[1:]
			case file == 0:
				w.fileIn(dir, name)
			case n < 7:
				w.Must(&wire.Remove{Parent: dir, Name: name})
			case n == 7:
				w.Must(&wire.Rename{OldParent: dir, OldName: name, NewParent: other, NewName: "f"})
			case n == 8:
				w.Do(&wire.Clone{Source: file, Parent: other, Name: "g", Replace: true})
			case n == 9:
				w.Must(&wire.SetAttr{Inode: file, Valid: wire.SetSize})
			default:
				w.Write(file, "more data")
			}
			w.release()
			w.checkPools()
		}
	}
}
