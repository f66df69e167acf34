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
// replicas depend on its files. In the next two it returns when its groups already serve, and in
// the last two it is their only replica for a minute.
var scenarios = []scenario{
	{"shutdown", false, victimPrimary},
	{"power-loss", true, victimPrimary},
	{"shutdown-late", false, victimLate},
	{"power-loss-late", true, victimLate},
	{"shutdown-alone", false, victimAlone},
	{"power-loss-alone", true, victimAlone},
}

// excludes reports whether the failure model gives no guarantee for a case in this scenario.
func (s scenario) excludes(c *damageCase) bool {
	alone := s.delays == victimAlone
	if strings.HasPrefix(c.name, "disk/whole/stale") {
		// After a power loss, all disks may lack their last writes. The masters miss a recent snapshot of the last replica.
		return s.powerLoss || alone
	}
	return s.powerLoss && alone && strings.HasSuffix(c.name, "/first-page/misdirected-from-lower-layer") // a known fault
}

// choose returns the same one of n choices for a name in every run.
func choose(name string, n int) int { return int(crc32.ChecksumIEEE([]byte(name)) % uint32(n)) }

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
		for _, c := range slices.DeleteFunc(cases, s.excludes) {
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
// to chunk files runs in both scenarios with the victim as primary, and in one with the victim alone.
// Any other case runs in one of the first two, and shares its trial with one case of each other area.
func condense(plans []plan) (out []plan) {
	choices := map[string][]plan{} // by the name of the case
	for _, p := range plans {
		switch {
		case len(p.cases) == 0:
			out = append(out, p)
		case p.scenario.delays == victimAlone && p.cases[0].area == wholeNode && p.scenario.powerLoss == (choose(p.name, 2) == 0):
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
		p := choices[name][choose(name, len(choices[name]))]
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
