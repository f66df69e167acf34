package trash_test

import (
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/trash"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestAPurgeFreesOnlyTheDataThatNothingElseHolds(t *testing.T) {
	remove := func(w *namespacetest.SnapshotWorld, name string) {
		w.Must(&wire.Remove{Parent: w.Volume.Root, Name: name})
	}
	clone := func(w *namespacetest.SnapshotWorld, f ashlar.Inode) {
		w.Must(&wire.Clone{Source: f, Parent: w.Volume.Root, Name: "other"})
	}
	for name, test := range map[string]struct {
		prepare         func(*namespacetest.SnapshotWorld, ashlar.Inode)
		whole, replaced int // layers
	}{
		"a plain file": {func(*namespacetest.SnapshotWorld, ashlar.Inode) {}, 1, 0},
		"an open file": {func(w *namespacetest.SnapshotWorld, f ashlar.Inode) { w.Opens[f] = map[ashlar.SessionID]bool{1: true} }, 0, 0},
		"a hard link": {func(w *namespacetest.SnapshotWorld, f ashlar.Inode) {
			w.Must(&wire.Link{Inode: f, Parent: w.Volume.Root, Name: "other"})
		}, 0, 0},
		"a snapshot": {func(w *namespacetest.SnapshotWorld, _ ashlar.Inode) {
			w.Must(&wire.CreateSnapshot{Volume: w.Volume.ID})
		}, 0, 0},
		"a live clone":    {clone, 1, 1},
		"a trashed clone": {func(w *namespacetest.SnapshotWorld, f ashlar.Inode) { clone(w, f); remove(w, "other") }, 2, 0},
	} {
		t.Run(name, func(t *testing.T) {
			w := namespacetest.NewTrashWorld(t)
			f := w.Make(w.Volume.Root, "f", ashlar.TypeFile)
			w.Write(f, "data")
			test.prepare(w, f)
			remove(w, "f")
			freed, err := trash.FreedByEntries(w.Tx, w.TrashItems())
			w.Check(err)
			layers := freed[len(freed)-1]
			whole := slices.DeleteFunc(slices.Clone(layers), func(l trash.FreedLayer) bool { return l.Survivor != 0 })
			if len(whole) != test.whole || len(layers)-len(whole) != test.replaced {
				t.Errorf("the purge frees %+v", layers)
			}
		})
	}
}

func TestADeletedVolumeGivesWayWithoutItsOlderEntries(t *testing.T) {
	w := namespacetest.NewTrashWorld(t)
	w.Make(w.Volume.Root, "empty", ashlar.TypeFile)
	w.Must(&wire.Remove{Parent: w.Volume.Root, Name: "empty"})
	w.Write(w.Make(w.Volume.Root, "f", ashlar.TypeFile), "data")
	w.Must(&wire.DeleteVolume{Name: "v", Force: true})
	items := w.TrashItems()
	layers, next, err := trash.FreedByVolume(w.Tx, w.Volume.ID, items[1].Inode)
	if err != nil || len(layers) != 1 || next != 0 || !items[1].IsVolume {
		t.Fatalf("the items are %+v, and the volume has %+v until %d: %v", items, layers, next, err)
	}
	if done := w.Purge(trash.PurgeLimits{Only: items[1:]}); !done.Volume {
		t.Errorf("the purge has done %+v", done)
	}
	w.Purge(trash.PurgeLimits{})
	_, err = namespace.ReapTree(w.Tx, w.Env.Now, w.Opens, 100)
	w.Check(err)
	w.Mem.Commit()
}
