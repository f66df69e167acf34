package cli

import (
	"testing"

	"github.com/ashlarfs/ashlar"
)

func TestIfLostWarnsOfDamageOnTheRemainingReplica(t *testing.T) {
	e := &ashlar.Explanation{
		Disks:  []ashlar.DiskStatus{{ID: 1, Node: "n1", Damaged: 3, Repaired: 2}, {ID: 2, Node: "n2"}, {ID: 3, Node: "n3"}},
		Groups: []ashlar.GroupWhy{{GroupStatus: ashlar.GroupStatus{Members: []ashlar.MemberStatus{{Disk: 1}, {Disk: 2}}}}},
	}
	for node, want := range map[string]int{"n1": 0, "n2": 1, "n3": 0} {
		e.Lost = &ashlar.LossWhy{Nodes: []string{node}}
		if got := damageIfLost(e); len(got) != want {
			t.Errorf("without %s: %q", node, got)
		}
	}
	e.Lost.Nodes = []string{"n2"}
	e.Groups[0].Members = append(e.Groups[0].Members, ashlar.MemberStatus{Disk: 3, State: "in-sync", Alive: true})
	if got := damageIfLost(e); got != nil {
		t.Errorf("with an intact third replica: %q", got)
	}
	e.Disks, e.Lost.Nodes = append(e.Disks, ashlar.DiskStatus{ID: 4, Node: "n4", State: "offline"}), []string{"n4"}
	if got := damageIfLost(e); len(got) != 1 {
		t.Errorf("without an absent disk whose replicas were replaced: %q", got)
	}
}
