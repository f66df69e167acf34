package namespace

import (
	"fmt"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestTheAncestriesOfManyLayersComeInPagesAndOnlyOnce(t *testing.T) {
	const files = wire.AncestriesMax + 10
	tx, groups := new(metatest.Mem), []ashlar.PGID{1, 2}
	base := ashlar.InPartition[ashlar.LayerID](key.VolumePartition, 1)
	want := map[ashlar.LayerID]string{}
	for i := range ashlar.LayerID(files) { // every other file keeps a snapshot below the merged layer
		m := &Merging{Layer: base + 4*i + 1, Child: base + 4*i + 2, Groups: groups}
		var parent ashlar.LayerID
		if i%2 == 0 {
			parent = m.Layer - 1
			key.Store(tx, key.Layer(parent), &Layer{Children: []ashlar.LayerID{m.Layer, m.Child + 1}, Groups: groups})
		}
		key.Store(tx, key.Layer(m.Layer), &Layer{Parent: parent, Children: []ashlar.LayerID{m.Child}, Groups: groups})
		key.Store(tx, key.Layer(m.Child), &Layer{Parent: m.Layer})
		key.StoreMark(tx, key.Merge(m.Layer))
		if err := MergeDone(tx, m, func(g ashlar.PGID) bool { return g == 1 }); err != nil {
			t.Fatal(err)
		}
		tx.Commit()
		want[m.Child] = fmt.Sprint(parent, []ashlar.LayerID{m.Layer})
	}
	for cursor := []byte{}; cursor != nil; {
		page, next, err := Ancestries(tx, map[ashlar.PGID]bool{1: true}, cursor)
		if err != nil || len(page[1]) > wire.AncestriesMax || len(page[2]) > 0 {
			t.Fatalf("%d and %d layers, %v", len(page[1]), len(page[2]), err)
		}
		for _, a := range page[1] {
			if got := fmt.Sprint(a.Parent, a.Merged); got != want[a.Layer] {
				t.Fatalf("layer %d: got %s, want %s", a.Layer, got, want[a.Layer])
			}
			delete(want, a.Layer)
		}
		cursor = next
	}
	if len(want) > 0 {
		t.Errorf("%d layers were left out", len(want))
	}
}
