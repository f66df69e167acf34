package reclaim

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestTheSmallerLayerMovesUnlessAMergeHasBegun(t *testing.T) {
	const up, down, prune, undecided = namespace.MergeUp, namespace.MergeDown, namespace.MergePrune, namespace.MergeUndecided
	small, large, begun := wire.LayerSize{Cost: 128 << 10}, wire.LayerSize{Cost: 1 << 30}, wire.LayerSize{Tombstone: true}
	for name, x := range map[string]struct {
		stored       namespace.MergeMethod
		writable     bool
		layer, child wire.LayerSize
		want         namespace.MergeMethod
	}{
		"few changes":                      {undecided, false, large, small, down},
		"nearly empty layer":               {undecided, false, small, large, up},
		"only snapshot":                    {undecided, true, large, small, prune},
		"small file":                       {undecided, true, small, wire.LayerSize{}, up},
		"queued by an older release":       {up, false, large, small, up},
		"restored during a downward merge": {up, false, small, begun, down},
		"restored during an upward merge":  {undecided, false, begun, begun, up},
	} {
		if got := chooseMethod(&namespace.Merging{Method: x.stored, Writable: x.writable}, x.layer, x.child); got != x.want {
			t.Errorf("%s: method %d, want %d", name, got, x.want)
		}
	}
}
