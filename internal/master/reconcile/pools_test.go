package reconcile

import (
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// newWorldWithTwoPools puts the groups 4 to 6 into the pool "other".
func newWorldWithTwoPools(t *testing.T) *world {
	w := newWorld(t)
	key.StoreNumber(&w.meta, key.PoolName("other"), uint32(2))
	for n := range w.groups {
		g := &w.groups[n]
		if g.ID > 3 {
			g.Pool = &placement.Pool{ID: 2, Name: "other"}
		}
		key.Store(&w.meta, key.Group(g.ID), &placement.Group{Group: ashlar.Group{ID: g.ID, Pool: g.Pool.ID}})
	}
	return w
}

// N-11.
func TestAVolumeLearnsOfThePoolThatAFileHasGotSinceTheBackup(t *testing.T) {
	w := newWorldWithTwoPools(t)
	w.placer = 0 // the file gets no group yet
	f := w.file("f", 0)
	w.backUp()
	w.chunk(4, f.Object.Layer, 0, 7, f.Attr.Inode, backedUp+1)
	w.run()
	volume := w.do(&wire.FindVolume{Name: "v"}).(*wire.VolumeReply).ID
	if pools, err := namespace.PoolsOf(&w.meta, volume); err != nil || !slices.Equal(pools, []uint32{1, 2}) {
		t.Errorf("the volume has the pools %v: %v", pools, err)
	}
}

func TestALayoutInAnotherPoolTakesNoGroupsOfTheOldLayout(t *testing.T) {
	w := newWorldWithTwoPools(t)
	f := w.file("f", 10)
	next := w.backUp()
	w.chunk(5, next, 2, 7, f.Attr.Inode, backedUp+1)
	w.run()
	e := w.lookup("f")
	if groups := e.Object.Layout.AllGroups(); e.Object.Layer != next || slices.Min(groups) < 4 {
		t.Errorf("the file has layer %x in the groups %v", e.Object.Layer, groups)
	}
}

func TestANewerFileInADirectorysPoolIsRecoveredIntoItsVolume(t *testing.T) {
	w := newWorldWithTwoPools(t)
	dir := w.do(&wire.Make{Parent: w.root, Name: "d", Type: ashlar.TypeDir}).(*wire.Entry)
	w.do(&wire.AssignPool{Inode: dir.Attr.Inode, Pool: "other"})
	next := w.backUp()
	w.chunk(4, next+1, 0, 7, ashlar.Inode(next), backedUp+1)
	w.chunks[4][0].Origin.Hint = "v:/d/f"
	w.reconcile(map[string]uint64{report.ChangeRecovered: 1})
	w.want(w.lookup("found", "files", "d", "f"), next+1, 1, 7)
}
