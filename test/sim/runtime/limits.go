package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strings"

	"github.com/ashlarfs/ashlar/test/sim/limits"
)

const limitsImport = `; import simlimits "github.com/ashlarfs/ashlar/test/sim/limits"`

// variableLimits returns, by file name, the product's source files in which the constants
// of limits.All are variables. root is the top of the repository.
func variableLimits(root string) (map[string]string, error) {
	changed := map[string]string{}
	for _, l := range limits.All {
		if err := makeVariable(filepath.Join(root, "internal", l.Package), l, changed); err != nil {
			return nil, err
		}
	}
	return changed, nil
}

// makeVariable finds the file of a package that declares a limit and adds its new text to changed.
func makeVariable(dir string, l limits.Limit, changed map[string]string) error {
	names, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		return err
	}
	for _, name := range names {
		text, again := changed[name]
		if !again {
			b, err := os.ReadFile(name)
			if err != nil {
				return err
			}
			text = string(b)
		}
		if strings.HasSuffix(name, "_test.go") || !strings.Contains(text, l.Name) {
			continue
		}
		set := token.NewFileSet()
		f, err := parser.ParseFile(set, name, text, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		spec := findConstant(f, l.Name)
		if spec == nil {
			continue
		}
		// Every line keeps its number, so stack traces match the repository.
		at := set.File(f.Pos()).Offset
		value := text[at(spec.Values[0].Pos()):at(spec.Values[0].End())]
		text = text[:at(spec.Names[0].Pos())] + "_ = 0" + text[at(spec.End()):]
		if !again {
			text = text[:at(f.Name.End())] + limitsImport + text[at(f.Name.End()):]
		}
		changed[name] = text + fmt.Sprintf("\nvar %s %s = %s\n\nfunc init() { simlimits.Bind(%q, &%[1]s) }\n", l.Name, l.Type, value, l.String())
		return nil
	}
	return fmt.Errorf("internal/%s has no constant %s: update test/sim/limits", l.Package, l.Name)
}

// findConstant returns the declaration of a package-level constant, or nil.
func findConstant(f *ast.File, name string) *ast.ValueSpec {
	for _, d := range f.Decls {
		g, ok := d.(*ast.GenDecl)
		if !ok || g.Tok != token.CONST {
			continue
		}
		for _, s := range g.Specs {
			if v := s.(*ast.ValueSpec); len(v.Values) == 1 && v.Names[0].Name == name {
				return v
			}
		}
	}
	return nil
}
