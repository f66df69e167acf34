package tidy

import (
	"go/ast"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	kindRE = regexp.MustCompile(`(Problem\w+) += "(\w+)"`)
	// These match a step that waits for a problem, or for a healthy cluster.
	scriptStepRE = regexp.MustCompile(`(?m)^problem (\w+)|^healthy\b(.*)`)
	goStepRE     = regexp.MustCompile(`\.Problem\(wire\.(Problem\w+)|\.Healthy\((.*)\)`)
)

// resolved returns the kinds of problem that a test waits for and later requires to be gone.
func resolved(stepRE *regexp.Regexp, test string) (kinds []string) {
	var open []string
	for _, step := range stepRE.FindAllStringSubmatch(test, -1) {
		if step[1] != "" {
			open = append(open, step[1])
			continue
		}
		tolerated := regexp.MustCompile(`\w+`).FindAllString(step[2], -1)
		for _, kind := range open {
			if !slices.Contains(tolerated, kind) {
				kinds = append(kinds, kind)
			}
		}
	}
	return kinds
}

func TestTheAdviceForEveryKindOfProblemIsFollowedByATest(t *testing.T) {
	var followed []string
	walk(t, func(name string) {
		if path.Ext(name) == ".txtar" {
			followed = append(followed, resolved(scriptStepRE, readFile(t, name))...)
		}
	})
	for _, f := range files(t) {
		if !f.test() || f.pkg() == "test/tidy" {
			continue
		}
		for _, d := range f.ast.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok {
				followed = append(followed, resolved(goStepRE, f.text[f.fset.Position(fn.Pos()).Offset:f.fset.Position(fn.End()).Offset])...)
			}
		}
	}
	kinds := kindRE.FindAllStringSubmatch(readFile(t, "internal/wire/master_problem.go"), -1)
	if len(kinds) == 0 {
		t.Fatal("internal/wire/master_problem.go has no kinds of problem")
	}
	for _, kind := range kinds {
		if !slices.Contains(followed, kind[1]) && !slices.Contains(followed, kind[2]) {
			t.Errorf("no test follows the advice for %s to a healthy cluster: see docs/internals/testing.md#advice", kind[2])
		}
	}
}

func TestAProblemCountsAsResolvedOnlyIfItMustBeGoneLater(t *testing.T) {
	script := strings.Join([]string{"problem a", "problem b 'text'", "healthy b", "problem c"}, "\n")
	if got := resolved(scriptStepRE, script); !slices.Equal(got, []string{"a"}) {
		t.Errorf("the script resolves %q", got)
	}
	const code = "a.Problem(wire.ProblemA, x)\na.Problem(wire.ProblemB, x)\na.Healthy(wire.ProblemB)\na.Problem(wire.ProblemC, x)"
	if got := resolved(goStepRE, code); !slices.Equal(got, []string{"ProblemA"}) {
		t.Errorf("the function resolves %q", got)
	}
}
