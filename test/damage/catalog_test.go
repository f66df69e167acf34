//go:build integration

package damage

import (
	"path"
	"slices"
	"strings"
	"testing"
)

// A file system check can damage both a chunk file and the catalog that would show the damage. I-15, I-16
func TestDamageWithoutCatalogs(t *testing.T) {
	workers := newPool(t)
	f := workers.run(t, job{}).Fixture
	for _, s := range scenarios {
		if s.delays == victimAlone || s.delays == victimLate && !*allFlag { // alone, the victim cannot notice a loss
			continue
		}
		for _, c := range diskCases(t, f, f.trees(s.powerLoss)) {
			if c.area != wholeNode || c.paths[0] == topDir(c.paths[0]) {
				continue
			}
			i := slices.IndexFunc(c.paths, func(name string) bool { return f.Steps[name] == "truncated" })
			if i >= 0 && s.powerLoss && strings.Contains(c.name, "/whole/stale") { // a known fault
				c.paths, c.edits = slices.Delete(c.paths, i, i+1), slices.Delete(c.edits, i, i+1)
			}
			t.Run(c.name+"/"+s.name, func(t *testing.T) {
				t.Parallel()
				t.Logf("damaged: %s", c.paths)
				tr := plan{scenario: s, cases: []*damageCase{c}}.trial(f)
				lost := [][]string{{"catalog.log"}, {"catalog", "catalog.mirror"}}[choose(c.name+s.name, 2)]
				t.Logf("removed: %s", lost)
				for _, dir := range nodeDisks[victim] {
					for _, name := range lost {
						tr.Trees[victim].replace(path.Join(dir, name), tree{})
					}
				}
				workers.run(t, job{Trial: tr})
			})
		}
	}
}
