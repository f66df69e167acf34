package tidy

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// layering is the import rule. It is written once, in the section "Source tree" of
// docs/internals/architecture.md, and the tests read it from there.
type layering struct {
	order      []string    // directories; each may import those before it
	exceptions [][2]string // importing package, imported package
	notInCLI   []string    // packages that internal/cli must not import
}

var (
	directoryRE = regexp.MustCompile("(?m)^\\| `([a-z./]+)` \\| [^`]")
	notInCLIRE  = regexp.MustCompile("`internal/cli` imports none of [^.]+")
	packageRE   = regexp.MustCompile("`([a-z/]+)`")
	exceptionRE = regexp.MustCompile("(?m)^\\| `([a-z/]+)` \\| `([a-z/]+)` \\|")
)

func readLayering(t *testing.T) layering {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(root(t), "docs/internals/architecture.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Source tree\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var l layering
	for _, m := range directoryRE.FindAllStringSubmatch(section, -1) {
		l.order = append(l.order, m[1])
	}
	for _, m := range exceptionRE.FindAllStringSubmatch(section, -1) {
		l.exceptions = append(l.exceptions, [2]string{m[1], m[2]})
	}
	for _, m := range packageRE.FindAllStringSubmatch(strings.TrimPrefix(notInCLIRE.FindString(section), "`internal/cli`"), -1) {
		l.notInCLI = append(l.notInCLI, m[1])
	}
	return l
}

// within reports whether a package is in one of the directories or below it.
func within(pkg string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return pkg == dir || strings.HasPrefix(pkg, dir+"/") })
}

// position returns the index of a package's directory in the order, or -1.
func (l layering) position(pkg string) int {
	return slices.IndexFunc(l.order, func(dir string) bool { return within(pkg, dir) })
}

// violation explains why pkg must not import target. It is empty if the import is allowed.
func (l layering) violation(pkg, target string) string {
	from, to := l.position(pkg), l.position(target)
	switch {
	case within(target, "internal/master/feature") && pkg != "internal/master" && !within(pkg, "test"):
		return "only the leader's core may import a feature"
	case from == to || slices.Contains(l.exceptions, [2]string{pkg, target}):
		return ""
	case to > from:
		return "a directory may import only the directories listed before it"
	case within(target, "internal/master", "internal/chunkserver") && !within(pkg, "internal/node", "internal/tools", "test"):
		return "only internal/node and internal/tools may import a server"
	case within(pkg, "internal/cli") && within(target, l.notInCLI...):
		return "a command reaches the cluster through the packages admin and client"
	}
	return ""
}

// support reports whether a package exists for tests, such as kvtest. The import rule does not
// apply to it.
func support(pkg string) bool {
	return strings.HasSuffix(pkg, "test") || strings.HasSuffix(pkg, "/errfs")
}

// ownImports lists the packages of this module that a file imports, by directory.
func (f *file) ownImports(t *testing.T) []string {
	var dirs []string
	for _, imp := range f.imports(t) {
		if imp == module {
			dirs = append(dirs, ".")
		} else if dir, ok := strings.CutPrefix(imp, module+"/"); ok {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

func TestImportsFollowTheSourceTree(t *testing.T) {
	l := readLayering(t)
	used := map[[2]string]bool{}
	for _, f := range files(t) {
		if f.test() || support(f.pkg()) {
			continue
		}
		if l.position(f.pkg()) < 0 {
			t.Errorf("%s is outside the source tree of docs/internals/architecture.md", f.path)
			continue
		}
		for _, target := range f.ownImports(t) {
			used[[2]string{f.pkg(), target}] = true
			// The faults package injects errors into real processes when a test turns it on.
			if support(target) && !within(f.pkg(), "test", "internal/node/faults") {
				t.Errorf("%s imports %s, which is for tests", f.path, target)
			}
			if why := l.violation(f.pkg(), target); why != "" {
				t.Errorf("%s imports %s: %s (docs/internals/architecture.md)", f.path, target, why)
			}
		}
	}
	for _, e := range l.exceptions {
		if !used[e] {
			t.Errorf("docs/internals/architecture.md lets %s import %s, but it does not", e[0], e[1])
		}
	}
}

func TestTheSourceTreeListsOnlyExistingDirectories(t *testing.T) {
	for _, dir := range readLayering(t).order {
		if _, err := os.Stat(filepath.Join(root(t), dir)); err != nil {
			t.Errorf("docs/internals/architecture.md: %v", err)
		}
	}
}

func TestTheImportRuleRefusesViolations(t *testing.T) {
	l := readLayering(t)
	for _, c := range [][2]string{
		{".", "internal/wire"},
		{"internal/sys/clock", "internal/wire"},
		{"internal/master", "internal/chunkserver"},
		{"internal/master/feature/trash", "internal/master/feature/space"},
		{"internal/chunkserver", "internal/master/meta"},
		{"internal/volume/file", "internal/master/meta/namespace"},
		{"internal/gateway/nfs", "internal/monitor/health"},
		{"internal/cli", "internal/wire"},
		{"internal/cli", "internal/transport/rpc"},
		{"internal/cli", "internal/transport/masterconn"},
	} {
		if l.violation(c[0], c[1]) == "" {
			t.Errorf("%s may import %s", c[0], c[1])
		}
	}
}
