package tidy

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"slices"
	"strings"
	"testing"
)

// A program outside the module can neither import an internal package nor read its documentation.
func TestPublicPackagesNameNothingInternal(t *testing.T) {
	for _, f := range files(t) {
		if f.test() || !within(f.pkg(), "client", "admin", "report") {
			continue
		}
		for _, name := range internalNames(f.ast) {
			t.Errorf("%s:%d: the public API names %s.%s: define a public type",
				f.path, f.line(name.Pos()), name.X, name.Sel)
		}
	}
}

// internalNames returns the names from internal packages that the documentation of a file shows.
func internalNames(f *ast.File) (found []*ast.SelectorExpr) {
	var internal []string
	for _, imp := range f.Imports {
		if p := strings.Trim(imp.Path.Value, `"`); within(p, module+"/internal") {
			if imp.Name != nil {
				p = imp.Name.Name
			}
			internal = append(internal, path.Base(p))
		}
	}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BlockStmt:
			return false
		case *ast.FuncDecl:
			return n.Name.IsExported() && (n.Recv == nil || exportedType(n.Recv.List[0].Type))
		case *ast.TypeSpec:
			return n.Name.IsExported()
		case *ast.ValueSpec:
			return slices.ContainsFunc(n.Names, (*ast.Ident).IsExported)
		case *ast.StructType:
			n.Fields.List = slices.DeleteFunc(n.Fields.List, func(f *ast.Field) bool {
				return f.Names != nil && !slices.ContainsFunc(f.Names, (*ast.Ident).IsExported)
			})
		case *ast.SelectorExpr:
			if pkg, ok := n.X.(*ast.Ident); ok && slices.Contains(internal, pkg.Name) {
				found = append(found, n)
			}
		}
		return true
	})
	return found
}

func exportedType(receiver ast.Expr) bool {
	switch e := receiver.(type) {
	case *ast.StarExpr:
		return exportedType(e.X)
	case *ast.IndexExpr:
		return exportedType(e.X)
	case *ast.Ident:
		return e.IsExported()
	}
	return true
}

func TestTheRuleForPublicPackagesFindsViolations(t *testing.T) {
	f, err := parser.ParseFile(token.NewFileSet(), "sdk.go", `package sdk
import w "`+module+`/internal/wire"
type Alias = w.InAlias
const Max = w.InConstant
func Call(m w.InParameter) []*w.InResult { return w.Fine }
func (t *T) Method(func(w.InCallback)) {}
func (t *private) Method(w.Fine) {}
type private w.Fine
type T struct {
	w.InEmbedded
	Field w.InField
	private w.Fine
}`, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, name := range internalNames(f) {
		got = append(got, name.Sel.Name)
	}
	if want := "InAlias InConstant InParameter InResult InCallback InEmbedded InField"; strings.Join(got, " ") != want {
		t.Errorf("found %v, want %s", got, want)
	}
}
