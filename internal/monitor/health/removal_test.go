package health

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestRemovalIsAdvisedOnlyForANodeThatNoPoolWaitsFor(t *testing.T) {
	const advice = "; if the node is permanently lost: "
	for _, c := range []struct {
		name              string
		down, repairAfter float64
		chunkserver       bool
		want              string
	}{
		{"down for seconds", 8, 600, true, ""},
		{"down for seconds, short repair-after", 8, 1, true, ""},
		{"in maintenance", 3600, 7200, true, ""},
		{"gone", 601, 600, true, advice + "ashlar node drain n2 --wait && ashlar node remove n2"},
		{"only a master, down for seconds", 8, 600, false, ""},
		{"only a master, gone", 601, 600, false, advice + "ashlar node remove n2"},
	} {
		st := &wire.Status{
			Masters: []wire.MasterStatus{{Name: "n2", Silent: c.down}}, Pools: []wire.PoolStatus{{Repair: wire.Repair{After: c.repairAfter}}},
			Problems: []wire.Problem{{Kind: wire.ProblemMasterDown, Node: "n2"}},
		}
		if c.chunkserver {
			st.Masters[0].Silent = 1 // a new leader counts from its election
			st.Nodes, st.Disks = []wire.NodeStatus{{Name: "n2", State: "down", Silent: c.down}}, []wire.DiskStatus{{Node: "n2", Groups: 1}}
			st.Problems = append(st.Problems, wire.Problem{Kind: wire.ProblemNodeDown, Node: "n2"})
		}
		adviseRemoval(st)
		got := ""
		for _, p := range st.Problems {
			got += p.Next
		}
		if got != c.want {
			t.Errorf("%s: the advice is %q, want %q", c.name, got, c.want)
		}
	}
}
