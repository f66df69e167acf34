package siteconfig

import "testing"

func TestFewerReplicasNeedForce(t *testing.T) {
	with := func(replicas uint8) *pool { return &pool{Name: "p", Domain: "node", Replicas: replicas, WriteMin: 1} }
	for _, replicas := range []uint8{1, 2, 3} {
		for _, force := range []bool{false, true} {
			r := &review{planner: &planner{options: Options{Force: force}, imagePools: map[string]bool{}, live: &cluster{status: threeByTwo()}}}
			if err := checkPool(t.Context(), r, with(replicas), with(2)); (err != nil) != (replicas < 2 && !force) {
				t.Errorf("from 2 to %d replicas, force %t: %v", replicas, force, err)
			}
		}
	}
}
