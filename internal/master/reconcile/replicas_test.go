package reconcile

import (
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestOnlyReplicasThatHaveFinishedTheSameOperationsStayInSync(t *testing.T) {
	t.Parallel()
	records := func(gen ashlar.Generation, heads ...ashlar.LayerID) (p wire.LayerPage) {
		p.Generations = []wire.ObjectGen{{Layer: 1, Gen: gen}}
		for _, h := range heads {
			p.Stacks = append(p.Stacks, wire.Stacked{Layer: h, Parent: 1})
		}
		return p
	}
	for name, c := range map[string]struct {
		replicas []wire.LayerPage
		want     []int
	}{
		"equal":             {[]wire.LayerPage{records(2, 2, 3), records(2, 2, 3)}, []int{0, 1}},
		"expired tombstone": {[]wire.LayerPage{{}, records(wire.GenerationMerged)}, []int{0, 1}},
		"truncation":        {[]wire.LayerPage{records(2), records(3), records(3)}, []int{1, 2}},
		"freeze":            {[]wire.LayerPage{{}, records(2, 2, 3)}, []int{1}},
		"freeze, reversed":  {[]wire.LayerPage{records(2, 2, 3), {}}, []int{0}},
		"deleted clone":     {[]wire.LayerPage{records(2, 2), records(2, 2, 3)}, []int{0}},
		"merge":             {[]wire.LayerPage{records(2, 2), records(wire.GenerationMerged)}, []int{1}},
		"merge, reversed":   {[]wire.LayerPage{records(wire.GenerationMerged), records(2, 2)}, []int{0}},
	} {
		var replicas []*ReplicaLayers
		for _, page := range c.replicas {
			r := NewReplicaLayers()
			r.Add(&page)
			replicas = append(replicas, r)
		}
		if got := InSync(replicas); !slices.Equal(got, c.want) {
			t.Errorf("%s: replicas %v stay in sync, want %v", name, got, c.want)
		}
	}
}

func TestOnlyARemovalExplainsAChunkThatAReplicaLacks(t *testing.T) {
	const id = 10
	gen := func(g ashlar.Generation) []wire.ObjectGen { return []wire.ObjectGen{{Layer: id, Gen: g}} }
	over, under := []wire.Stacked{{Layer: id + 1, Parent: id}}, []wire.Stacked{{Layer: id, Parent: id - 1}}
	for name, c := range map[string]struct {
		own, other wire.LayerPage
		removed    bool
	}{
		"no change":             {},
		"same freeze":           {wire.LayerPage{Generations: gen(2), Stacks: over}, wire.LayerPage{Generations: gen(2), Stacks: over}, false},
		"freeze":                {own: wire.LayerPage{Generations: gen(2), Stacks: over}},
		"truncation":            {own: wire.LayerPage{Generations: gen(2)}, removed: true},
		"truncation and freeze": {own: wire.LayerPage{Generations: gen(3), Stacks: over}, removed: true},
		"merge":                 {own: wire.LayerPage{Generations: gen(wire.GenerationMerged)}, removed: true},
		"deleted upper layer":   {other: wire.LayerPage{Stacks: under}, removed: true},
		"deleted lower layer":   {other: wire.LayerPage{Generations: gen(2), Stacks: over}, removed: true},
	} {
		own, other := NewReplicaLayers(), NewReplicaLayers()
		own.Add(&c.own)
		other.Add(&c.other)
		if got := own.MayHaveRemoved(id, other); got != c.removed {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
