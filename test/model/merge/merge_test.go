package merge

import (
	"fmt"
	"testing"
)

// check explores the model from every initial content of the two layers.
func check(r rules, replicas int, faults uint8) (states int, violation string) {
	for _, upper := range []content{newer, zeros, absent} {
		for _, lower := range []content{older, absent} {
			for _, hidden := range []bool{true, false} {
				m := model{r, replicas, faults, replica{lower: block{content: lower}, upper: block{content: upper}, hidden: hidden}}
				n, violation := m.explore()
				if states += n; violation != "" {
					return states, fmt.Sprintf("lower %d, upper %d, hidden %v: %s", lower, upper, hidden, violation)
				}
			}
		}
	}
	return states, ""
}

func TestADownwardMergeSurvivesFaultsAtEveryStep(t *testing.T) {
	for replicas, faults := range map[int]uint8{2: 2, 3: 1} {
		states, violation := check(rules{}, replicas, faults)
		if violation != "" {
			t.Errorf("%d replicas: %s", replicas, violation)
		}
		t.Logf("%d replicas, %d faults and a bad block: %d states", replicas, faults, states)
	}
}

func TestEveryRuleOfTheMergeIsNeeded(t *testing.T) {
	variants := map[string]rules{
		"the trim is repeated":                       {repeatTrim: true},
		"zero blocks are not copied":                 {skipZeros: true},
		"damaged blocks are not copied":              {skipDamaged: true},
		"a repeated copy keeps its label":            {keepLabel: true},
		"a new epoch resumes at the same step":       {resumeInNewEpoch: true},
		"a returning replica keeps its hidden index": {keepHidden: true},
		"a resynchronization removes chunks first":   {removeFirst: true},
		"the merge runs during a resynchronization":  {mergeDuringResync: true},
	}
	for s := range done {
		variants[fmt.Sprint("step ", s, " is left out")] = rules{skip: map[step]bool{s: true}}
		variants[fmt.Sprint("step ", s, " waits only for the primary")] = rules{noBarrierAfter: map[step]bool{s: true}}
	}
	for name, r := range variants {
		if _, violation := check(r, 2, 2); violation == "" {
			t.Errorf("no promise is broken if %s", name)
		}
	}
}
