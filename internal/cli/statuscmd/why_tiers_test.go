package statuscmd

import (
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/report"
)

func TestIfLostDescribesShardSets(t *testing.T) {
	e := &report.Explanation{Tiers: []report.TierWhy{{Pool: "p", Lost: &report.ShardLossWhy{Gone: 2}}}}
	if got := shardsIfLost(e); !slices.Equal(got, []string{"2 shard sets of pool p would have too few intact shards: data would be lost"}) {
		t.Errorf("the effects of the loss are %q", got)
	}
}

func TestIfLostNamesTheDamagedDisks(t *testing.T) {
	e := &report.Explanation{Disks: []report.DiskStatus{{ID: 1, Node: "n1"}}, Lost: &report.LossWhy{DamagedDisks: []uint32{1}}}
	if got := damageIfLost(e); len(got) != 1 || !strings.HasPrefix(got[0], "data could be lost: disk 1 on n1 has damaged blocks") {
		t.Errorf("the effects of the loss are %q", got)
	}
}
