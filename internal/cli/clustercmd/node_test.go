package clustercmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/report"
)

func TestNodesAreJoinedByNameAndInOrder(t *testing.T) {
	st := &report.Status{
		Masters: []report.MasterStatus{{Name: "n10", Leader: true, Alive: true}, {Name: "n2", Alive: false}},
		Nodes: []report.NodeStatus{
			{Name: "n2", State: "up", Alive: true, Drain: true}, {Name: "store", State: "silent", Alive: true},
			{Name: "gone", State: "down"}, {Name: "out", State: "up", Alive: true, Drain: true},
		},
		Disks: []report.DiskStatus{{ID: 1, Node: "n2"}, {ID: 2, Node: "n2", Groups: 1}, {ID: 3, Node: "out"}},
	}
	all := admin.NodesOf(st, []admin.GatewayInfo{
		{Gateway: admin.Gateway{Name: "n10", Away: true}}, {Gateway: admin.Gateway{Name: "door1"}, Answers: true},
		{Gateway: admin.Gateway{Name: "door2"}}, {Gateway: admin.Gateway{Name: "retired", Away: true}},
	})
	var got []string
	for _, n := range all {
		got = append(got, fmt.Sprintf("%s: %s, %s, %d disks", n.Name, nodeRoles(&n), nodeState(&n).Text, len(n.Disks)))
	}
	want := []string{
		"door1: gateway, up, 0 disks",
		"door2: gateway, silent, 0 disks",
		"gone: chunkserver, DOWN, 0 disks",
		"n2: master, chunkserver, master DOWN, draining, 2 disks",
		"n10: leader, gateway, up, 0 disks",
		"out: chunkserver, up, drained, 1 disks",
		"store: chunkserver, silent, 0 disks",
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	if _, err := admin.FindNode(all, "n3"); !errors.Is(err, ashlar.NotExist) {
		t.Errorf("FindNode of nothing: %v", err)
	}
}

func TestADrainNamesTheObstaclesOfShardSets(t *testing.T) {
	e := &report.Explanation{Tiers: []report.TierWhy{{Pool: "p", Moves: []report.MoveWhy{{Why: "room", Text: "add a disk"}, {Why: "drain", Text: "copying"}}}}}
	if got := drainObstacles(e); !slices.Equal(got, []string{"pool p: add a disk"}) {
		t.Errorf("the obstacles are %q", got)
	}
}
