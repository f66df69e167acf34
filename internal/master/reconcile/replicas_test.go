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
