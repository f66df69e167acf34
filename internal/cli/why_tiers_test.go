package cli

import (
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
)

func TestWhyAndDrainsDescribeShardSets(t *testing.T) {
	e := &ashlar.Explanation{Tiers: []ashlar.TierWhy{{
		Pool: "p", Lost: &ashlar.ShardLossWhy{Gone: 2},
		Moves: []ashlar.MoveWhy{{Why: "room", Text: "add a disk"}, {Why: "drain", Text: "copying"}},
	}}}
	if got := shardsIfLost(e); !slices.Equal(got, []string{"2 shard sets of pool p would have too few shards: their data would be lost"}) {
		t.Errorf("the effects of the loss are %q", got)
	}
	if got := drainObstacles(e); !slices.Equal(got, []string{"pool p: add a disk"}) {
		t.Errorf("the obstacles are %q", got)
	}
}
