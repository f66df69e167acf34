package chunkstore

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestTheLayerIndexAgreesWithTheRecords(t *testing.T) {
	const layers = 6 * layerBlockMax
	rng, d := rand.New(rand.NewPCG(1, 2)), &Disk{groups: newGroups(clock.Real)}
	for range 4 * layers {
		l := ashlar.LayerID(1 + rng.IntN(layers))
		d.groups.apply([]groupEntry{
			{kind: groupGen, group: 1, layer: l, gen: ashlar.Generation(2 + rng.IntN(3))},
			{kind: groupStack, group: 1, layer: l, stack: wire.Stacked{Layer: l, Parent: l - 1, Hidden: rng.Uint32()}},
			{kind: groupNoGen, group: 1, layer: l},
		}[rng.IntN(3)])
	}
	// The same records, entered in another order and without a history.
	same := &Disk{groups: newGroups(clock.Real)}
	for _, e := range d.Stacks(1) {
		same.groups.apply(groupEntry{kind: groupStack, group: 1, layer: e.Layer, stack: e})
	}
	for _, o := range d.Generations(1) {
		same.groups.apply(groupEntry{kind: groupGen, group: 1, layer: o.Layer, gen: o.Gen})
	}
	if page := d.LayerPage(1, 7); !slices.Equal(page.Generations, d.Generations(1)[7:]) || !slices.Equal(page.Stacks, d.Stacks(1)[7:]) {
		t.Error("the page does not have the records after the first 7")
	}
	for range 100 {
		r := wire.LayerRange{First: ashlar.LayerID(rng.IntN(layers))}
		r.Last = r.First + ashlar.LayerID(rng.IntN(layers))
		var want uint64
		for l := r.First; l <= r.Last; l++ {
			if _, stacked := d.Stacked(1, l); stacked || d.Generation(1, l) > 1 {
				want++
			}
		}
		got := d.LayerDigest(1, r)
		if got.Layers != want || got != same.LayerDigest(1, r) || uint64(len(d.LayerRecords(1, r, layers))) != want {
			t.Fatalf("range %v: digest %v and %v, want %d layers", r, got, same.LayerDigest(1, r), want)
		}
		next := r.First
		for _, part := range d.SplitLayers(1, r, 16) {
			if n := d.LayerDigest(1, part).Layers; part.First != next || n > (want+15)/16 {
				t.Fatalf("range %v with %d layers has the part %v with %d", r, want, part, n)
			}
			next = part.Last + 1
		}
		if next != r.Last+1 {
			t.Fatalf("the parts of %v end before %d", r, next)
		}
	}
}
