package meta_test

import (
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/trash"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func (w *snapshotWorld) trashItems() []trash.Item {
	all, err := trash.All(w.tx)
	w.check(err)
	items, err := all[0].Items(w.tx, 0, 100)
	w.check(err)
	return items
}

func TestAPurgeFreesOnlyTheDataThatNothingElseHolds(t *testing.T) {
	remove := func(w *snapshotWorld, name string) { w.must(&wire.Remove{Parent: w.volume.Root, Name: name}) }
	clone := func(w *snapshotWorld, f ashlar.Inode) {
		w.must(&wire.Clone{Source: f, Parent: w.volume.Root, Name: "other"})
	}
	for name, test := range map[string]struct {
		prepare         func(*snapshotWorld, ashlar.Inode)
		whole, replaced int // layers
	}{
		"a plain file": {func(*snapshotWorld, ashlar.Inode) {}, 1, 0},
		"an open file": {func(w *snapshotWorld, f ashlar.Inode) { w.opens[f] = map[ashlar.SessionID]bool{1: true} }, 0, 0},
		"a hard link": {func(w *snapshotWorld, f ashlar.Inode) {
			w.must(&wire.Link{Inode: f, Parent: w.volume.Root, Name: "other"})
		}, 0, 0},
		"a snapshot":      {func(w *snapshotWorld, _ ashlar.Inode) { w.must(&wire.CreateSnapshot{Volume: w.volume.ID}) }, 0, 0},
		"a live clone":    {clone, 1, 1},
		"a trashed clone": {func(w *snapshotWorld, f ashlar.Inode) { clone(w, f); remove(w, "other") }, 2, 0},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTrashWorld(t)
			f := w.make(w.volume.Root, "f", ashlar.TypeFile)
			w.write(f, "data")
			test.prepare(w, f)
			remove(w, "f")
			freed, err := trash.FreedByEntries(w.tx, w.trashItems())
			w.check(err)
			layers := freed[len(freed)-1]
			whole := slices.DeleteFunc(slices.Clone(layers), func(l trash.FreedLayer) bool { return l.Survivor != 0 })
			if len(whole) != test.whole || len(layers)-len(whole) != test.replaced {
				t.Errorf("the purge frees %+v", layers)
			}
		})
	}
}

func TestADeletedVolumeGivesWayWithoutItsOlderEntries(t *testing.T) {
	w := newTrashWorld(t)
	w.make(w.volume.Root, "empty", ashlar.TypeFile)
	w.must(&wire.Remove{Parent: w.volume.Root, Name: "empty"})
	w.write(w.make(w.volume.Root, "f", ashlar.TypeFile), "data")
	w.must(&wire.DeleteVolume{Name: "v", Force: true})
	items := w.trashItems()
	layers, next, err := trash.FreedByVolume(w.tx, w.volume.ID, items[1].Inode)
	if err != nil || len(layers) != 1 || next != 0 || !items[1].IsVolume {
		t.Fatalf("the items are %+v, and the volume has %+v until %d: %v", items, layers, next, err)
	}
	if done := w.purge(trash.PurgeLimits{Only: items[1:]}); !done.Volume {
		t.Errorf("the purge has done %+v", done)
	}
	w.purge(trash.PurgeLimits{})
	_, err = namespace.ReapTree(w.tx, w.env.Now, w.opens, 100)
	w.check(err)
	w.mem.Commit()
}
