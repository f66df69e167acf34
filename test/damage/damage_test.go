//go:build integration

package damage

import (
	"flag"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"testing"
)

var allFlag = flag.Bool("all", false, "run every case alone and in every scenario")

// scenario is how the cluster stopped and how it starts again.
type scenario struct {
	name      string
	powerLoss bool
	delays    delays
}

// In the first two scenarios the victim is the primary of its groups, so that clients and other
// replicas depend on its files. In the others it returns when its groups already serve.
var scenarios = []scenario{
	{"shutdown", false, victimPrimary},
	{"power-loss", true, victimPrimary},
	{"shutdown-late", false, victimLate},
	{"power-loss-late", true, victimLate},
}

// plan is one trial: damage in a scenario.
type plan struct {
	name     string
	scenario scenario
	cases    []*damageCase
}

func TestDamage(t *testing.T) {
	workers := newPool(t)
	f := workers.run(t, job{}).Fixture
	var plans []plan
	for _, s := range scenarios {
		cases, err := listCases(f, f.trees(s.powerLoss), *allFlag)
		if err != nil {
			t.Fatal(err)
		}
		plans = append(plans, plan{name: "no-damage", scenario: s})
		for _, c := range cases {
			if s.powerLoss && strings.HasPrefix(c.name, "disk/whole/stale") {
				continue // two failures: the disk looks like the others, which also lost their last writes
			}
			plans = append(plans, plan{c.name, s, []*damageCase{c}})
		}
	}
	if !*allFlag {
		plans = condense(plans)
	}
	for _, p := range plans {
		t.Run(p.name+"/"+p.scenario.name, func(t *testing.T) {
			t.Parallel()
			for _, c := range p.cases {
				t.Logf("damaged: %s %s", c.name, c.paths)
			}
			workers.run(t, job{Trial: p.trial(f)})
		})
	}
}

func (p plan) trial(f *fixture) *trial {
	s := p.scenario
	t := &trial{
		Trees: applyCases(f.trees(s.powerLoss), p.cases), Content: f.Content, NotBefore: f.End, BootID: firstBoot, Delays: s.delays,
		WantPrimary: len(p.cases) == 0 && s.delays == victimPrimary,
		MayDrain:    len(p.cases) == 1 && p.cases[0].area == wholeNode,
	}
	if s.powerLoss {
		t.BootID = "second-boot"
	}
	for _, dir := range nodeDisks[victim] {
		if len(t.Trees[victim].subtree(dir)) <= 1 {
			t.LostDisk = dir
		}
	}
	return t
}

// condense reduces the plans to what fits the time of "make test-full", and keeps every case. Damage
// to chunk files runs in both scenarios with the victim as primary. Any other case runs in one of
// these two, and shares its trial with one case of each other area.
func condense(plans []plan) (out []plan) {
	choices := map[string][]plan{} // by the name of the case
	for _, p := range plans {
		switch {
		case len(p.cases) == 0:
			out = append(out, p)
		case p.scenario.delays != victimPrimary:
		case p.cases[0].area == wholeNode:
			out = append(out, p)
		default:
			choices[p.name] = append(choices[p.name], p)
		}
	}
	type lane struct {
		scenario string
		area     area
	}
	next, combined := map[lane]int{}, map[string][]plan{}
	for _, name := range slices.Sorted(maps.Keys(choices)) {
		p := choices[name][crc32.ChecksumIEEE([]byte(name))%uint32(len(choices[name]))]
		l := lane{p.scenario.name, p.cases[0].area}
		i, list := next[l], combined[l.scenario]
		if i == len(list) {
			list = append(list, plan{name: fmt.Sprint("combined/", i), scenario: p.scenario})
		}
		list[i].cases = append(list[i].cases, p.cases[0])
		next[l], combined[l.scenario] = i+1, list
	}
	for _, s := range scenarios {
		out = append(out, combined[s.name]...)
	}
	return out
}

func TestUnknownKindOfFileIsRefused(t *testing.T) {
	for name, f := range (tree{"/disk1/novel": {}, "/data/novel": {Dir: true}, "/disk1/lock": {Size: 1}}) {
		if _, err := classify(tree{name: f}); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %v, want an error that names it", name, err)
		}
	}
}
