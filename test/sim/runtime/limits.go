package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/test/sim/limits"
)

const (
	limitsImport   = `; import simlimits "github.com/ashlarfs/ashlar/test/sim/limits"`
	variablePrefix = "sim_"
)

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

// makeVariable adds to changed the files of a package in which a variable stands in for a
// limit. The constant stays, because other constants may depend on it. Every line keeps its
// number, so stack traces match the repository.
func makeVariable(dir string, l limits.Limit, changed map[string]string) error {
	names, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		return err
	}
	declared, used := false, false
	for _, name := range names {
		text, ok := changed[name]
		if !ok {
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
		insert := func(at token.Pos, s string) {
			i := set.File(at).Offset(at)
			text = text[:i] + s + text[i:]
		}
		for _, use := range slices.Backward(usesInFunctions(f, l.Name)) {
			insert(use, variablePrefix)
			used = true
		}
		if declaresConstant(f, l.Name) {
			if !strings.Contains(text, limitsImport) {
				insert(f.Name.End(), limitsImport)
			}
			text += fmt.Sprintf("\nvar %s %s = %s\n\nfunc init() { simlimits.Bind(%q, &%[1]s) }\n", variablePrefix+l.Name, l.Type, l.Name, l.String())
			declared = true
		}
		changed[name] = text
	}
	if !declared || !used {
		return fmt.Errorf("no function of internal/%s uses a constant %s: update test/sim/limits", l.Package, l.Name)
	}
	return nil
}

// usesInFunctions returns the positions of an identifier in the bodies of functions, in order.
func usesInFunctions(f *ast.File, name string) (out []token.Pos) {
	var visit func(ast.Node) bool
	visit = func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.SelectorExpr: // a field, or a name of another package
			ast.Inspect(n.X, visit)
			return false
		case *ast.Ident:
			if n.Name == name {
				out = append(out, n.Pos())
			}
		}
		return true
	}
	for _, d := range f.Decls {
		if fn, ok := d.(*ast.FuncDecl); ok && fn.Body != nil {
			ast.Inspect(fn.Body, visit)
		}
	}
	return out
}

// declaresConstant reports whether a file declares a package-level constant.
func declaresConstant(f *ast.File, name string) bool {
	return slices.ContainsFunc(f.Decls, func(d ast.Decl) bool {
		g, ok := d.(*ast.GenDecl)
		return ok && g.Tok == token.CONST &&
			slices.ContainsFunc(g.Specs, func(s ast.Spec) bool { return s.(*ast.ValueSpec).Names[0].Name == name })
	})
}
