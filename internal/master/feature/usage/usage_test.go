package usage

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

const (
	noTrash   = 0
	withTrash = int64(time.Hour)

	byDirectory = report.UsageByDirectory
	bySnapshot  = report.UsageBySnapshot
)

func inWorld(t *testing.T, trashRetention int64, f func(w *world, root ashlar.Inode)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, trashRetention)
		f(w, w.volume.Root)
	})
}

func TestHardLinksHolesAndClonesAreStoredOnce(t *testing.T) {
	inWorld(t, noTrash, func(w *world, root ashlar.Inode) {
		inner := w.mkdir(root, "inner")
		a, b := w.mkdir(root, "a"), w.mkdir(root, "b")
		w.do(&wire.Rename{OldParent: root, OldName: "inner", NewParent: a, NewName: "inner"}) // it is older than its parent
		file := w.create(inner, "file", 0, 100)
		w.do(&wire.Link{Inode: file, Parent: b, Name: "link"})
		sparse := w.create(root, "sparse", 990, 1000)
		w.do(&wire.SetAttr{Inode: sparse, Valid: wire.SetUID, UID: 7})
		w.write(w.clone(file, b, "clone"), 95, 115)
		w.write(file, 0, 30) // only the clone has the old bytes now

		w.want(byDirectory, "", "volume v 7 1215 160")
		w.want(byDirectory, "v:/", "directory a 3 100 100", "directory b 2 115 50", "files 1 1000 10")
		w.want(byDirectory, "v:/a/", "directory inner 2 100 100")
		w.want(report.UsageByOwner, "v:", "owner 0 6 215 150", "owner 7 1 1000 10")

		u, _, err := w.try(wire.GetUsage{By: "directory", Volume: "v", Limit: 1})
		w.check(err)
		w.compare(u, "directory a 3 100 100", "other 3 1115 60")

		// The names are newer than the figures.
		w.do(&wire.Rename{OldParent: root, OldName: "a", NewParent: root, NewName: "c"})
		w.do(&wire.Rename{OldParent: root, OldName: "b", NewParent: a, NewName: "b"})
		u, _, err = w.try(wire.GetUsage{By: "directory", Volume: "v"})
		w.check(err)
		w.compare(u, "directory c 3 100 100", "files 1 1000 10", "other 2 115 50")
	})
}

func TestASnapshotFreesOnlyTheBlocksThatNothingElseHas(t *testing.T) {
	inWorld(t, noTrash, func(w *world, root ashlar.Inode) {
		file := w.create(root, "file", 0, 100)
		w.create(root, "in both", 0, 1000)
		w.create(root, "in the first", 0, 7)
		w.snapshot("one")
		w.write(file, 90, 150) // 10 old bytes
		w.do(&wire.Remove{Parent: root, Name: "in the first"})
		two := w.snapshot("two")
		w.write(file, 70, 95) // 20 bytes of both snapshots, and 5 of the second
		w.do(&wire.Remove{Parent: root, Name: "in both"})

		w.want(byDirectory, "", "snapshots v 0 0 1042", "volume v 3 150 150")
		w.want(byDirectory, "v:/", "files 1 150 150")
		w.want(bySnapshot, "", "shared 0 0 1020", "snapshot v@one 0 1107 17 frees 17", "snapshot v@two 0 1150 5 frees 5")

		// The second snapshot's layer stays as a base layer, and still separates the first from the file.
		w.deleteSnapshot(two)
		w.want(bySnapshot, "v:", "snapshot v@one 0 1107 1037 frees 1037")
	})
}

func TestASnapshotFreesTheLayerBelowTwoOfItsClones(t *testing.T) {
	inWorld(t, noTrash, func(w *world, root ashlar.Inode) {
		a := w.create(root, "a", 0, 100)
		w.write(w.clone(a, root, "b"), 0, 10)
		w.snapshot("one")
		w.do(&wire.Remove{Parent: root, Name: "a"})
		w.want(bySnapshot, "", "snapshot v@one 0 200 10 frees 10")
		w.do(&wire.Remove{Parent: root, Name: "b"})
		w.want(bySnapshot, "", "snapshot v@one 0 200 110 frees 110")
	})
}

func TestTheSnapshotsOfADataVersionNeedNotBeAdjacent(t *testing.T) {
	inWorld(t, noTrash, func(w *world, root ashlar.Inode) {
		file := w.create(root, "file", 0, 100)
		one := w.snapshot("one")
		w.write(file, 0, 40)
		w.do(&wire.RollbackSnapshot{Volume: w.volume.ID, ID: one, Safety: "safety"})
		for step := snapshot.RollbackMore; step != snapshot.RollbackEnded; {
			w.l.MustChange(func(tx meta.Tx) (err error) {
				step, err = meta.ContinueRollback(tx, &w.l.Env, w.volume.ID, 100)
				return err
			})
		}
		w.snapshot("three")
		w.do(&wire.Remove{Parent: root, Name: "file"})
		w.want(bySnapshot, "", "shared 0 0 100", "snapshot v@safety 0 100 40 frees 40", "snapshot v@one 0 100 0 frees 0", "snapshot v@three 0 100 0 frees 0")
	})
}

func TestTheTrashFreesNothingThatASnapshotOrACloneHas(t *testing.T) {
	inWorld(t, withTrash, func(w *world, root ashlar.Inode) {
		w.create(root, "old", 0, 100)
		w.snapshot("one")
		w.write(w.clone(w.create(root, "new", 0, 20), root, "clone"), 0, 5)
		w.do(&wire.Remove{Parent: root, Name: "old"})
		w.do(&wire.Remove{Parent: root, Name: "new"})

		w.want(byDirectory, "", "trash v 2 120 105", "volume v 3 20 20")
		w.want(report.UsageByTrash, "", "trash v 2 120 105 frees 5")
		w.want(bySnapshot, "", "snapshot v@one 0 100 0 frees 0")

		w.do(&wire.DeleteVolume{Name: "v", Force: true})
		w.want(report.UsageByTrash, "", "deleted-volume v 5 140 125 frees 125")
		w.want(report.UsageByOwner, "")
		w.do(&wire.EraseVolume{Volume: w.volume.ID})
		w.want(byDirectory, "", "erasing 5 140 125")
	})
}

func TestOldVersionsCountForTheirBucket(t *testing.T) {
	inWorld(t, noTrash, func(w *world, root ashlar.Inode) {
		ref := wire.BucketRef{Name: "b", ID: 7}
		w.do(&wire.CreateBucket{BucketRef: ref, Volume: "v", Path: "/b", NewDirectory: true, Settings: wire.BucketSettings{Versioning: wire.VersioningEnabled}})
		stage := func(size uint64) ashlar.Inode {
			f := w.do(&wire.StageFiles{BucketRef: ref, Count: 1, Size: size}).(*wire.StageFilesReply).Files[0]
			w.store(f.Data.Layer, 0, size)
			return f.Inode
		}
		put := func(name string, size uint64) ashlar.Inode {
			ino := stage(size)
			w.do(&wire.PutObject{BucketRef: ref, Key: name, Inode: ino, Size: size})
			return ino
		}
		w.clone(put("gone/key", 100), root, "clone")
		w.do(&wire.Remove{Parent: root, Name: "clone"}) // the version keeps its data in a frozen layer
		put("gone/key", 30)
		w.do(&wire.DeleteObject{BucketRef: ref, Key: "gone/key"})
		put("key", 5)
		put("no//path", 2)
		w.do(&wire.BeginUpload{BucketRef: ref, Key: "upload"})
		stage(1)

		w.want(byDirectory, "v:/b", "versions 2 130 130", "files 2 7 7")
		w.want(byDirectory, "v:/", "directory b 5 137 137", "open 1 0 0", "uploads 1 0 0")
	})
}

func TestImagesShareTheirBlocksWithSnapshotsAndClones(t *testing.T) {
	inWorld(t, noTrash, func(w *world, _ ashlar.Inode) {
		root := w.do(&wire.SetVolume{Name: ashlar.ImageVolume("default")}).(*wire.VolumeReply).Root
		describe := func(name, text string, args ...any) {
			w.l.MustChange(func(tx meta.Tx) error {
				key.Store(tx, key.Document(ashlar.ImageDocument("default", name)), &key.DocumentRecord{Version: 1, Value: fmt.Appendf(nil, text, args...)})
				return nil
			})
		}
		vm := w.create(root, "vm", 900, 1000)
		snap := w.clone(vm, root, "vm@a")
		w.write(vm, 880, 920)
		const description = `{"inode": %d, "size": 1000, "snapshots": [{"name": "a", "inode": %d, "size": 1000}]}`
		describe("vm", description, vm, snap)
		w.want(report.UsageByImage, "", "image default/vm 1 1000 120", "snapshots default/vm 0 0 20")
		w.want(bySnapshot, "", "snapshot default/vm@a 0 1000 20 frees 20")
		w.want(byDirectory, "", "images default 1 1000 120", "image-snapshots default 0 0 20", "volume v 1 0 0")

		twin := w.clone(snap, root, "twin")
		w.write(twin, 0, 3)
		describe("twin", `{"inode": %d, "size": 1000}`, twin)
		w.want(report.UsageByImage, "", "image default/vm 1 1000 120", "image default/twin 1 1000 23")
		w.want(bySnapshot, "", "snapshot default/vm@a 0 1000 0 frees 0")
	})
}

func TestANewLeaderShowsSizesWhileTheDisksAreSlow(t *testing.T) {
	inWorld(t, noTrash, func(w *world, root ashlar.Inode) {
		file := w.create(w.mkdir(root, "a"), "file", 60, 100)
		gate := make(chan struct{})
		w.beforeMeasure = func() error { <-gate; return nil }
		ask := func(m wire.GetUsage, state report.UsageState, measuring bool, entries ...string) (*report.Usage, uint64) {
			t.Helper()
			m.By, m.Volume = "directory", "v"
			began := time.Now()
			u, await, err := w.try(m)
			w.check(err)
			if w.compare(u, entries...); u.State != state || u.Measuring != measuring || time.Since(began) >= time.Second {
				t.Errorf("after %v: %+v", time.Since(began), u)
			}
			return u, await
		}
		ask(wire.GetUsage{}, report.UsageSizes, true, "directory a 2 100 0")
		_, await := ask(wire.GetUsage{Await: 5}, report.UsageSizes, true, "directory a 2 100 0") // from the previous leader
		gate <- struct{}{}
		if _, await = ask(wire.GetUsage{Await: await}, report.UsageComplete, false, "directory a 2 100 40"); await != 0 {
			t.Errorf("the client still waits for measurement %d", await)
		}

		// Recent figures are not measured again. Old ones are shown with their age meanwhile.
		w.write(file, 0, 10)
		ask(wire.GetUsage{}, report.UsageComplete, false, "directory a 2 100 40")
		<-time.After(time.Hour)
		if u, _ := ask(wire.GetUsage{}, report.UsageComplete, true, "directory a 2 100 40"); u.Age < 3600 {
			t.Errorf("the age is %v s", u.Age)
		}
		gate <- struct{}{}
		synctest.Wait()
		ask(wire.GetUsage{}, report.UsageComplete, false, "directory a 2 100 50")
	})
}

func TestAnUnfinishedCountShowsTheCountersOfTheVolumes(t *testing.T) {
	inWorld(t, withTrash, func(w *world, root ashlar.Inode) {
		w.create(root, "kept", 0, 100)
		w.create(root, "deleted", 0, 7)
		w.do(&wire.Remove{Parent: root, Name: "deleted"})
		c, tx := newCensus(w.l.Term(), pool{}), lockingTx{l: w.l.Leader}
		_, err := c.loadVolumes(tx)
		w.check(err)
		u, err := (&query{by: byDirectory, limit: 9}).report(tx, c)
		w.check(err)
		w.compare(u, "volume v 2 100 0", "trash v 1 7 0")
	})
}

func TestAGroupThatCannotBeMeasuredIsReported(t *testing.T) {
	inWorld(t, noTrash, func(w *world, root ashlar.Inode) {
		w.create(root, "file", 0, 100)
		w.beforeMeasure = func() error { return ashlar.NotReady }
		if u := w.want(byDirectory, "", "volume v 2 100 0"); u.MissingGroups != 1 {
			t.Errorf("%d groups are missing", u.MissingGroups)
		}
		w.beforeMeasure = func() error { w.beforeMeasure = nil; return ashlar.NotReady }
		if u := w.want(byDirectory, "", "volume v 2 100 100"); u.MissingGroups != 0 {
			t.Error("a request was not repeated")
		}
	})
}

func TestOnlyTheReportersOfRecentPoolsAreKept(t *testing.T) {
	inWorld(t, noTrash, func(w *world, _ ashlar.Inode) {
		f := &poolReporters{l: w.l, measure: w.measure}
		used, unused := f.of(pool{id: 1}), f.of(pool{id: 2})
		for id := range uint32(poolsMax) {
			if f.of(pool{id: 3 + id}); f.of(pool{id: 1}) != used {
				t.Fatal("the reporter in use was dropped")
			}
		}
		if len(f.recent) != poolsMax || f.of(pool{id: 2}) == unused {
			t.Errorf("%d reporters are kept, or the unused one is among them", len(f.recent))
		}
	})
}

func TestInvalidQueriesAreRefused(t *testing.T) {
	inWorld(t, noTrash, func(w *world, root ashlar.Inode) {
		w.create(w.mkdir(root, "a"), "file", 0, 1)
		w.snapshot("one")
		for m, want := range map[wire.GetUsage]ashlar.Kind{
			{By: "colour"}:                                          ashlar.Invalid,
			{By: "directory", Path: "/a"}:                           ashlar.Invalid,
			{By: "image", Volume: "v"}:                              ashlar.Invalid,
			{By: "owner", Volume: "v", Path: "/a"}:                  ashlar.Invalid,
			{By: "directory", Volume: "v", Path: "/.snapshots/one"}: ashlar.Invalid,
			{By: "directory", Volume: "w"}:                          ashlar.NotExist,
			{By: "directory", Volume: "v", Path: "/b"}:              ashlar.NotExist,
			{By: "directory", Volume: "v", Path: "/a/file"}:         ashlar.NotDir,
		} {
			if _, _, err := w.try(m); !errors.Is(err, want) {
				t.Errorf("%+v: got %v, want %v", m, err, want)
			}
		}
	})
}

func TestAFullTreeKeepsTheLargeDirectoriesAndTheTotal(t *testing.T) {
	inWorld(t, noTrash, func(w *world, root ashlar.Inode) {
		const limit = 32
		rng, dirs := rand.New(rand.NewPCG(1, 2)), []ashlar.Inode{root}
		for n := range 10 * limit {
			dirs = append(dirs, w.mkdir(dirs[rng.IntN(len(dirs))], fmt.Sprint(n)))
		}
		large, tr, tx := w.mkdir(root, "large"), newTree(limit), lockingTx{l: w.l.Leader}
		for n := range 1000 {
			w.check(tr.add(tx, root, place{dir: dirs[rng.IntN(len(dirs))]}, figures{Size: 1}))
			if n >= 500 {
				w.check(tr.add(tx, root, place{dir: large}, figures{Size: 1000}))
			}
			if len(tr.nodes) > 2*limit {
				t.Fatalf("the tree has %d nodes", len(tr.nodes))
			}
		}
		total := func(dir ashlar.Inode) uint64 { return tr.totals()[tr.positions[place{dir: dir}]].Size }
		if total(root) != 501_000 || total(large) != 500_000 || !tr.condensed {
			t.Errorf("the root has %d bytes, and the large directory %d", total(root), total(large))
		}
	})
}

func TestDirectoriesBelowTheLongestPathNeedNoNodes(t *testing.T) {
	inWorld(t, noTrash, func(w *world, root ashlar.Inode) {
		dir := root
		for range depthMax + pageRecords {
			dir = w.mkdir(dir, "d")
		}
		w.create(dir, "file", 0, 9)
		w.want(byDirectory, "v:/", fmt.Sprintf("directory d %d 9 9", depthMax+pageRecords+1))
		if n := len(w.f.shown.dirs.nodes); n != depthMax+1 {
			t.Errorf("the tree has %d nodes", n)
		}
	})
}

func TestASnapshotNamedAfterItsTimeHasOneAtSign(t *testing.T) {
	inWorld(t, noTrash, func(w *world, root ashlar.Inode) {
		w.create(root, "a", 0, 100)
		w.snapshot("@GMT-2001.01.01-00.00.00")
		w.want(bySnapshot, "", "snapshot v@GMT-2001.01.01-00.00.00 0 100 0 frees 0")
	})
}
