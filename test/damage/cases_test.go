//go:build integration

package damage

import (
	"bytes"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// chunkRoles are the steps of the fixture whose chunk files are damaged.
var chunkRoles = []string{"small", "multi-chunk", "sparse", "overwritten", "truncated", "merged", "snapshot", "image", "clone"}

// damageCase is one damage to the victim's files.
type damageCase struct {
	name  string // KIND/STRUCTURE/DAMAGE
	area  area
	paths []string
	edits []func(tree)
}

// area is a set of files. Damage in one area says nothing about the files of another.
type area int

const (
	wholeNode area = iota // chunk files, and directories with files of several areas
	diskFiles
	diskMirrors
	nodeFiles
	masterFiles
)

func areaOf(name string) area {
	top := topDir(name)
	switch {
	case name == top, strings.HasPrefix(name+"/", top+"/chunks/"):
		return wholeNode
	case strings.HasPrefix(name, dataDir+"/master"):
		return masterFiles
	case top == dataDir:
		return nodeFiles
	case strings.HasSuffix(name, ".mirror"):
		return diskMirrors
	}
	return diskFiles
}

// caseList derives the cases for a stopped cluster.
type caseList struct {
	fixture *fixture
	trees   []tree
	cases   []*damageCase
}

// listCases returns every case. Unless separately is set, the same damage to the chunk files of
// different roles is one case.
func listCases(f *fixture, trees []tree, separately bool) ([]*damageCase, error) {
	l := &caseList{fixture: f, trees: trees}
	paths, err := classify(trees[victim])
	if err != nil {
		return nil, err
	}
	chunks := map[string]string{}
	for _, role := range chunkRoles {
		i := slices.IndexFunc(paths[chunkKind], func(name string) bool { return f.Steps[name] == role })
		if i < 0 {
			return nil, fmt.Errorf("the victim has no chunk file of the step %q", role)
		}
		chunks[role] = paths[chunkKind][i]
	}
	for _, k := range kinds {
		all := paths[k.name]
		switch {
		case len(all) == 0:
		case k.name == chunkKind:
			for _, role := range chunkRoles {
				name := k.name
				if separately {
					name += "-" + role
				}
				l.addFile(name, k, chunks[role], all)
			}
		case strings.HasPrefix(k.pattern, disk):
			// Take the disk and the directories with the clone, whose data depends on most records.
			// Take mirrors from the other disk, so that no trial damages both copies of a file.
			i := slices.IndexFunc(all, func(name string) bool {
				if areaOf(name) == wholeNode {
					return strings.HasPrefix(chunks["clone"], name+"/")
				}
				return (topDir(name) == topDir(chunks["clone"])) != (areaOf(name) == diskMirrors)
			})
			l.addFile(k.name, k, all[max(i, 0)], all) // only one disk has the backups
		default:
			l.addFile(k.name, k, all[len(all)-1], all)
			if len(all) > 1 {
				l.addFile("oldest-"+k.name, k, all[0], all)
			}
		}
	}
	return l.cases, nil
}

// topDir returns the top directory of a path.
func topDir(name string) string { return "/" + strings.Split(name, "/")[1] }

// add adds an edit to a case, unless it changes nothing or repeats an earlier case of the file.
func (l *caseList) add(name, target string, seen *[]tree, damaged tree) {
	if slices.ContainsFunc(*seen, damaged.equal) {
		return
	}
	*seen = append(*seen, damaged)
	i := slices.IndexFunc(l.cases, func(c *damageCase) bool { return c.name == name })
	if i < 0 {
		i, l.cases = len(l.cases), append(l.cases, &damageCase{name: name})
	}
	c := l.cases[i]
	c.paths = append(c.paths, target)
	c.area = areaOf(target)
	c.edits = append(c.edits, func(t tree) { t.replace(target, damaged) })
}

// addFile adds the cases of one file or directory. Siblings are the paths of the same kind.
func (l *caseList) addFile(prefix string, k kind, target string, siblings []string) {
	current := l.trees[victim].subtree(target)
	seen := []tree{current}
	add := func(name string, damaged tree) { l.add(prefix+"/"+name, target, &seen, damaged) }

	add("whole/delete", tree{})
	var stale []tree // newest first
	for _, v := range slices.Backward(l.fixture.Versions) {
		if old := v.subtree(target); len(old) > 0 && !old.equal(current) {
			stale = append(stale, old)
		}
	}
	if len(stale) > 0 {
		add("whole/stale", stale[0])
		add("whole/stale-older", stale[len(stale)/3])
		add("whole/stale-oldest", stale[len(stale)-1])
	}
	f := current[target]
	if f.Dir {
		add("whole/empty", tree{target: f})
	}
	if k.structures == nil {
		return
	}
	edit := func(name string, change func(*file)) {
		g := f.clone()
		change(g)
		add(name, tree{target: g})
	}
	edit("whole/empty", func(g *file) { g.truncate(0) })
	edit("whole/zero", func(g *file) { clear(g.Pages) })
	other, lower := l.otherFile(target, siblings), l.lowerChunk(k, target, siblings)
	for _, s := range k.structures(f) {
		// A disk damages whole sectors.
		off := s.off / sectorSize * sectorSize
		n := (s.off+s.len+sectorSize-1)/sectorSize*sectorSize - off
		b := f.read(s.off, s.len)
		edit(s.name+"/zero", func(g *file) { g.write(make([]byte, s.len), s.off) })
		edit(s.name+"/zero-sector", func(g *file) { g.write(make([]byte, n), off) })
		edit(s.name+"/flip", func(g *file) { i := firstNonZero(b); g.write([]byte{b[i] ^ 0x04}, s.off+int64(i)) })
		edit(s.name+"/truncate", func(g *file) { g.truncate(s.off) })
		edit(s.name+"/misdirected", func(g *file) { g.write(other.read(off, n), off) })
		if lower != nil {
			edit(s.name+"/misdirected-from-lower-layer", func(g *file) { g.write(lower.read(off, n), off) })
		}
		if i := slices.IndexFunc(stale, func(t tree) bool { return !bytes.Equal(t[target].read(s.off, s.len), b) }); i >= 0 {
			edit(s.name+"/stale", func(g *file) { g.write(stale[i][target].read(off, n), off) })
		}
	}
}

// otherFile returns the source of a misdirected write. A file of the same kind is the hardest to
// tell apart, so it takes the largest other one, or else a file of another kind.
func (l *caseList) otherFile(target string, siblings []string) *file {
	isTarget := func(name string) bool { return name == target }
	others := slices.DeleteFunc(slices.Clone(siblings), isTarget)
	if len(others) == 0 {
		others = slices.DeleteFunc([]string{dataDir + "/trust", dataDir + "/master/MASTER"}, isTarget)
	}
	t := l.trees[victim]
	return t[slices.MaxFunc(others, func(a, b string) int { return len(t[a].Pages) - len(t[b].Pages) })]
}

// lowerChunk returns the chunk file with the same group and index in the next lower layer, or nil.
// A file that a merge has renamed has the same kind of header.
func (l *caseList) lowerChunk(k kind, target string, siblings []string) (lower *file) {
	group := path.Dir(path.Dir(target)) + "/"
	for _, name := range siblings {
		if k.name == chunkKind && strings.HasPrefix(name, group) && path.Ext(name) == path.Ext(target) && path.Base(name) < path.Base(target) {
			lower = l.trees[victim][name]
		}
	}
	return lower
}

// applyCases returns the files of all nodes with the damage of some cases.
func applyCases(trees []tree, cases []*damageCase) []tree {
	trees = slices.Clone(trees)
	trees[victim] = maps.Clone(trees[victim])
	for _, c := range cases {
		for _, edit := range c.edits {
			edit(trees[victim])
		}
	}
	return trees
}
