package health

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestEveryKindHasARunbookThatIsThere(t *testing.T) {
	source, err := os.ReadFile("../../wire/risk.go")
	kinds := regexp.MustCompile(`Risk\w+ += "(\w+)"`).FindAllStringSubmatch(string(source), -1)
	if err != nil || len(kinds) != len(Kinds()) {
		t.Fatalf("%d kinds, %d runbooks: %v", len(kinds), len(Kinds()), err)
	}
	for _, k := range kinds {
		page, anchor, _ := strings.Cut(runbooks[k[1]], "#")
		text, err := os.ReadFile("../../../docs/" + page)
		if err != nil || !regexp.MustCompile(`(?im)^#+ `+strings.ReplaceAll(anchor, "-", `\W+`)).Match(text) {
			t.Errorf("%s: there is no %q: %v", k[1], runbooks[k[1]], err)
		}
	}
}
