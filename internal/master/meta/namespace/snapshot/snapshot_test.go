package snapshot_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestSnapshotsNeverChangeUnderRandomOperations(t *testing.T) {
	for seed := range uint64(24) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w, r := namespacetest.NewSnapshotWorld(t), rand.New(rand.NewPCG(seed, 1))
			w.Must(&wire.SetTrash{Volume: "v", Retention: int64(seed % 2)})
			inodes := []ashlar.Inode{w.Volume.Root}
			var snapshots []namespacetest.TakenSnapshot
			for round := range 30 {
				for range r.IntN(60) {
					if w.Change(r, &inodes, snapshots); r.IntN(10) == 0 {
						w.Background(3)
						w.UseTrash(r)
					}
				}
				switch n := r.IntN(max(len(snapshots), 1)); {
				case len(snapshots) < 2 || len(snapshots) < 5 && r.IntN(2) == 0:
					m := []wire.CreateSnapshot{{}, {Name: fmt.Sprint("s", round)}, {Temporary: true}}[r.IntN(3)]
					m.Volume = w.Volume.ID
					snapshots = append(snapshots, w.Take(&m))
				case r.IntN(3) == 0 && snapshots[n].Session == 0:
					snapshots = append(snapshots, w.RollBack(snapshots[n], 1+r.IntN(20)))
				default:
					w.Must(&wire.DeleteSnapshot{Volume: w.Volume.ID, ID: snapshots[n].ID})
					snapshots = slices.Delete(snapshots, n, n+1)
				}
				for n, s := range snapshots {
					w.Same(fmt.Sprint("round ", round, ", snapshot ", n), s.Tree, w.Tree(s.Root))
					w.Same("the listed changes", s.Tree, w.ApplyChanges(snapshots[r.IntN(n+1)], s))
				}
				if problems := namespacetest.CheckInvariants(&w.Mem); len(problems) > 0 {
					t.Fatal(round, problems)
				}
			}
			for _, s := range snapshots {
				w.Must(&wire.DeleteSnapshot{Volume: w.Volume.ID, ID: s.ID})
			}
			for w.Background(100) {
			}
			w.CheckNothingIsLeft()
		})
	}
}

func TestASnapshotKeepsAFileThatIsDeletedDuringAFreeze(t *testing.T) {
	w := namespacetest.NewSnapshotWorld(t)
	root := w.Volume.Root
	f := w.Make(root, "f", ashlar.TypeFile)
	w.Write(f, "data")
	s := w.Take(&wire.CreateSnapshot{Volume: w.Volume.ID})
	freeze := meta.AsNeedLayerChange(namespace.Unshare(w.Tx, f))
	w.Check(namespace.BeginLayerChange(w.Tx, freeze))
	w.ChangeLayer(freeze)
	w.Must(&wire.Remove{Parent: root, Name: "f"})
	w.Check(meta.Namespace.FinishLayerChange(w.Tx, w.Env.Now, freeze.Layer))
	w.Mem.Commit()
	w.Same("the snapshot", s.Tree, w.Tree(s.Root))
	if problems := namespacetest.CheckInvariants(&w.Mem); len(problems) > 0 {
		t.Error(problems)
	}
	w.RollBack(s, 100)
}

func TestARollbackGivesOnlyADeletedDirectoryANewGeneration(t *testing.T) {
	w := namespacetest.NewSnapshotWorld(t)
	dir := w.Make(w.Volume.Root, "d", ashlar.TypeDir)
	generation := func() uint32 { return w.Must(&wire.GetAttr{Inode: dir}).(*wire.Entry).Attr.Gen }
	s := w.Take(&wire.CreateSnapshot{Volume: w.Volume.ID})
	rollBack := func() uint32 {
		w.Env.Now += 1e9
		w.RollBack(s, 100)
		return generation()
	}
	used := map[uint32]bool{}
	for range 2 {
		used[generation()] = true
		w.Must(&wire.Remove{Parent: w.Volume.Root, Name: "d", Dir: true})
		if gen := rollBack(); used[gen] {
			t.Fatalf("the directory has returned with its old generation %d", gen)
		}
	}
	if before, after := generation(), rollBack(); after != before {
		t.Errorf("the generation of an existing directory has changed from %d to %d", before, after)
	}
}

func TestNoFileOperationChangesASnapshot(t *testing.T) {
	w := namespacetest.NewSnapshotWorld(t)
	root := w.Volume.Root
	live := w.Make(root, "f", ashlar.TypeFile)
	w.Write(live, "data")
	s := w.Take(&wire.CreateSnapshot{Volume: w.Volume.ID, Name: "named"})
	dir := w.Must(&wire.Lookup{Parent: s.Root, Name: ".."}).(*wire.Entry).Attr.Inode
	f := w.Must(&wire.Lookup{Parent: s.Root, Name: "f"}).(*wire.Entry)
	link := w.Must(&wire.Lookup{Parent: dir, Name: "named"}).(*wire.Entry).Attr.Inode
	if got := w.Must(&wire.Readlink{Inode: link}).(*wire.ReadlinkReply).Target; got != s.Directory {
		t.Errorf("the name leads to %q, not to %q", got, s.Directory)
	}
	if got, want := namespace.FullPath(w.Tx, f.Attr.Inode), "v:/.snapshots/"+s.Directory+"/f"; got != want {
		t.Errorf("the path is %q, not %q", got, want)
	}
	ino := f.Attr.Inode
	for _, m := range []wire.Message{
		&wire.Make{Parent: s.Root, Name: "new", Type: ashlar.TypeFile},
		&wire.Remove{Parent: s.Root, Name: "f"},
		&wire.Remove{Parent: dir, Name: s.Directory, Dir: true},
		&wire.Remove{Parent: dir, Name: "named"},
		&wire.Rename{OldParent: dir, OldName: s.Directory, NewParent: root, NewName: "x"},
		&wire.Rename{OldParent: root, OldName: "f", NewParent: dir, NewName: "named"},
		&wire.Rename{OldParent: root, OldName: "f", NewParent: s.Root, NewName: "g"},
		&wire.Link{Inode: ino, Parent: root, Name: "x"},
		&wire.Open{Inode: ino, Write: true},
		&wire.SetAttr{Inode: ino, Valid: wire.SetMode},
		&wire.SetXattr{Inode: ino, Name: "user.a"},
		&wire.Commit{Inode: ino, Layer: f.Object.Layer, Gen: f.Object.Gen, Size: 9},
		&wire.CloneInto{Source: live, Target: ino},
		&wire.SetQuota{Inode: s.Root, Set: wire.QuotaBytes, Bytes: 1},
	} {
		if _, err := w.Do(m); !errors.Is(err, ashlar.ReadOnly) {
			t.Errorf("%T %+v: %v", m, m, err)
		}
	}
	if _, err := w.Do(&wire.Rename{OldParent: root, OldName: wire.SnapshotsDir, NewParent: root, NewName: "x"}); !errors.Is(err, ashlar.Busy) {
		t.Errorf("renaming /.snapshots: %v", err)
	}
	w.Must(&wire.Remove{Parent: root, Name: "f"})
	w.Same("the snapshot", s.Tree, w.Tree(s.Root))

	w.Must(&wire.DeleteVolume{Name: "v", Force: true})
	for more := true; more; {
		var err error
		more, err = namespace.ReapTree(w.Tx, w.Env.Now, w.Opens, 100)
		w.Check(err)
		more = w.Background(100) || more
	}
	w.CheckNothingIsLeft()
}

func TestTheCostOfASnapshotDoesNotDependOnTheNumberOfFiles(t *testing.T) {
	var sizes []int
	for _, files := range []int{300, 3000} {
		w := namespacetest.NewSnapshotWorld(t)
		for n := range files {
			w.Make(w.Volume.Root, fmt.Sprint(n), ashlar.TypeFile)
		}
		first := w.Take(&wire.CreateSnapshot{Volume: w.Volume.ID})
		before := w.Mem.Len()
		w.Must(&wire.Accessed{List: []wire.AccessTime{{Inode: w.Volume.Root, Was: w.Must(&wire.GetAttr{Inode: w.Volume.Root}).(*wire.Entry).Attr.Atime, At: 1}}})
		if w.Mem.Len() != before {
			t.Error("an access time was saved")
		}
		w.Must(&wire.CreateSnapshot{Volume: w.Volume.ID})
		sizes = append(sizes, w.Mem.Len()-before)

		// More changes than one page or one batch has.
		for n := range files {
			w.Must(&wire.Remove{Parent: w.Volume.Root, Name: fmt.Sprint(n)})
		}
		last := w.Take(&wire.CreateSnapshot{Volume: w.Volume.ID})
		w.Same("the first snapshot", first.Tree, w.Tree(first.Root))
		w.Same("the listed changes", last.Tree, w.ApplyChanges(first, last))
		w.RollBack(first, 256)
	}
	if sizes[0] != sizes[1] || sizes[0] > 8 {
		t.Errorf("the snapshots have added %v keys", sizes)
	}
}
