package health

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestEveryKindHasARunbookThatIsThere(t *testing.T) {
	source, err := os.ReadFile("../../wire/master_problem.go")
	kinds := regexp.MustCompile(`Problem\w+ += "(\w+)"`).FindAllStringSubmatch(string(source), -1)
	if err != nil || len(kinds) != len(Kinds()) {
		t.Fatalf("%d kinds, %d runbooks: %v", len(kinds), len(Kinds()), err)
	}
	for _, k := range kinds {
		page, anchor, _ := strings.Cut(runbooks[k[1]], "#")
		text, err := os.ReadFile("../../../docs/" + page)
		heading := regexp.MustCompile(`(?im)^#+ ` + strings.ReplaceAll(anchor, "-", `\W+`) + `|<a id="` + anchor + `">`)
		if err != nil || !heading.Match(text) {
			t.Errorf("%s: there is no %q: %v", k[1], runbooks[k[1]], err)
		}
	}
}

func TestEveryKindHasATroubleshootingEntry(t *testing.T) {
	text, err := os.ReadFile("../../../docs/troubleshoot/problems.md")
	if err != nil {
		t.Fatal(err)
	}
	var entries []string
	for _, m := range regexp.MustCompile(`(?m)^### (.*)$`).FindAllSubmatch(text, -1) {
		entries = append(entries, string(m[1]))
	}
	slices.Sort(entries)
	if !slices.Equal(entries, Kinds()) {
		t.Errorf("docs/troubleshoot/problems.md needs one entry for each kind of problem:\nentries: %v\nkinds:   %v", entries, Kinds())
	}
}
