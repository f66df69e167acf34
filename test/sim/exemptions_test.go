package sim

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestEveryExemptionQuotesTheFailureModelOrIsAKnownFault(t *testing.T) {
	page, err := os.ReadFile("../../docs/failure-model.md")
	if err != nil {
		t.Fatal(err)
	}
	model, seen := strings.Join(strings.Fields(string(page)), " "), map[string]bool{}
	for _, e := range exemptions {
		if seen[e.name] || e.what == "" || (e.rule == "") == (e.fault == "") {
			t.Errorf("%s needs a unique name, a description, and either a rule or a fault", e.name)
		}
		if seen[e.name] = true; !strings.Contains(model, e.rule) {
			t.Errorf("%s: the failure model does not say %q", e.name, e.rule)
		}
	}
}

func TestEveryExemptionIsInTheTableAndIsUsed(t *testing.T) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	var rows []string
	mentions := map[string]int{}
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(f) {
			switch n := node.(type) {
			case *ast.Ident:
				mentions[n.Name]++
			case *ast.ValueSpec:
				if name == "exemptions.go" && len(n.Values) == 1 && strings.HasPrefix(n.Names[0].Name, "ex") {
					rows = append(rows, n.Names[0].Name)
				}
			}
		}
	}
	if len(rows) != len(exemptions) {
		t.Errorf("exemptions.go declares %d of %d rows", len(rows), len(exemptions))
	}
	for _, row := range rows {
		if mentions[row] < 2 {
			t.Errorf("%s is not used: remove its row", row)
		}
	}
	if i := slices.Index(s3Exemptions[:], nil); i >= 0 {
		t.Errorf("exemption %d of the S3 workload has no row", i)
	}
}
