package stream

import (
	"strings"
	"testing"
)

// excludesPath matches a path from the root on. A final slash makes it a directory.
func excludesPath(x *Exclusions, p string) (excluded bool) {
	state := x.root
	for rest := p; rest != "" && !excluded; {
		name, below, isDir := strings.Cut(rest, "/")
		state, excluded = x.match(state, name, isDir)
		rest = below
	}
	return excluded
}

func TestPatternsExcludeTheirPathsAndNoOthers(t *testing.T) {
	for pattern, paths := range map[string][2]string{
		"/scratch":       {"scratch scratch/a/b", "scratch2 a/scratch Scratch"},
		"*.tmp":          {"a.tmp a/b/.tmp a.tmp/b", "a.tmp2 tmp"},
		"cache/":         {"cache/ a/cache/b", "cache a/cache"},
		"/home/*/.cache": {"home/a/.cache/b", "home/.cache home/a/b/.cache"},
		"/a/**/o":        {"a/o a/b/c/o", "o b/a/o a/b"},
		"/a/**":          {"a/b a/b/c", "a/ b/a/c"},
		"a/b":            {"a/b x/a/a/b", "a/x/b b"},
		`\[x]`:           {"[x]", "x"},
	} {
		x, err := ParseExclusions([]string{pattern, "/other"})
		if err != nil {
			t.Fatal(err)
		}
		for i, list := range paths {
			for p := range strings.FieldsSeq(list) {
				if got := excludesPath(x, p); got != (i == 0) {
					t.Errorf("%s excludes %s: %v", pattern, p, got)
				}
			}
		}
	}
}

func TestAMistakenPatternIsRefused(t *testing.T) {
	for _, pattern := range []string{"", "/", "*", "/**", "./a", "/a/../b", "!a", "[a", `a\`} {
		if _, err := ParseExclusions([]string{pattern}); err == nil {
			t.Errorf("%q was accepted", pattern)
		}
	}
}

func TestOnlyOtherPatternsChangeTheIDOfASnapshot(t *testing.T) {
	id := func(patterns ...string) string {
		x, _ := ParseExclusions(patterns)
		return x.SnapshotID("7")
	}
	if id() != "7" || id("a") == id() || id("a") == id("b") || id("a", "b") != id("b", "a", "b") {
		t.Error(id(), id("a"), id("b"), id("a", "b"), id("b", "a", "b"))
	}
}

func FuzzAnExcludedDirectoryExcludesItsEntries(f *testing.F) {
	f.Add("/a/**/[b-d]*/", "a/x/c")
	f.Add("**/**/a", "a")
	f.Fuzz(func(t *testing.T, pattern, p string) {
		if x, err := ParseExclusions([]string{pattern}); err == nil && excludesPath(x, p) && !excludesPath(x, p+"/entry") {
			t.Errorf("%q excludes only %q", pattern, p)
		}
	})
}
