package report

import "testing"

func TestTheHeadlineIsABareOKOnlyWithRedundancy(t *testing.T) {
	three, learning := make([]MasterStatus, 3), []MasterStatus{{}, {Learner: true}}
	mirrored, single, empty := PoolStatus{Replicas: 2, Groups: 1}, PoolStatus{Name: "p", Replicas: 1, Groups: 1}, PoolStatus{Replicas: 1}
	for want, s := range map[string]Status{
		"ok":                                     {Health: "ok", Masters: three, Pools: []PoolStatus{mirrored, empty}},
		"at risk":                                {Health: "at risk", Masters: learning},
		"ok, but no redundancy: only one master": {Health: "ok", Masters: learning},
		"ok, but no redundancy: only one replica in pool p":                   {Health: "ok", Masters: three, Pools: []PoolStatus{mirrored, single}},
		"ok, but no redundancy: only one master, only one replica in 2 pools": {Health: "ok", Masters: learning, Pools: []PoolStatus{single, single}},
	} {
		if got := s.Headline(); got != want {
			t.Errorf("the headline is %q, want %q", got, want)
		}
	}
}
