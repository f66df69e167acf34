package health

import (
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

func orderOf(kinds []string) (out []string) {
	var problems []wire.Problem
	for _, kind := range kinds {
		problems = append(problems, wire.Problem{Kind: kind})
	}
	for _, p := range CausesFirst(problems) {
		out = append(out, p.Kind)
	}
	return out
}

func TestOnlyACauseMovesInFrontOfAWorseProblem(t *testing.T) {
	for worstFirst, want := range map[string]string{
		"groups_one_copy masters_no_spare clock_skew master_down node_down": "node_down groups_one_copy master_down masters_no_spare clock_skew",
		"groups_unavailable disk_failed disk_failed disk_smart":             "disk_smart disk_failed disk_failed groups_unavailable",
		"groups_unavailable disk_smart of_a_later_release":                  "groups_unavailable disk_smart of_a_later_release",
		"shards_degraded tier_paused disk_failed":                           "disk_failed shards_degraded tier_paused",
		"no_leader master_stopped":                                          "master_stopped no_leader",
	} {
		if got := strings.Join(orderOf(strings.Fields(worstFirst)), " "); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// This also shows that the table of causes has no cycle.
func TestEveryCauseIsListedBeforeItsConsequences(t *testing.T) {
	order := orderOf(Kinds())
	for kind, list := range causes {
		for _, cause := range list {
			if i := slices.Index(order, cause); i < 0 || i >= slices.Index(order, kind) {
				t.Errorf("%s is not listed before %s", cause, kind)
			}
		}
	}
}

func TestAnOutageAndItsConsequencesAreOneIncident(t *testing.T) {
	var got []string
	for _, i := range Incidents([]wire.Problem{
		{Kind: wire.ProblemShardsUnavailable}, {Kind: wire.ProblemShardsDegraded}, {Kind: wire.ProblemMastersNoSpare}, {Kind: wire.ProblemTierPaused},
		{Kind: wire.ProblemMasterDown, Node: "n1"}, {Kind: wire.ProblemMasterDown, Node: "n2"}, {Kind: wire.ProblemNodeDown, Node: "n2"},
	}) {
		kinds := i.Kind
		for _, p := range i.Consequences {
			kinds += " " + p.Kind
		}
		got = append(got, kinds)
	}
	if want := []string{"node_down shards_degraded master_down masters_no_spare tier_paused", "shards_unavailable", "master_down"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
