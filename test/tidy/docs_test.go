package tidy

import (
	"go/ast"
	"go/token"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestEveryPackageHasOneDoc(t *testing.T) {
	docs := map[string][]string{}
	for _, f := range files(t) {
		if f.test() {
			continue
		}
		if _, ok := docs[f.pkg()]; !ok {
			docs[f.pkg()] = nil
		}
		if f.ast.Doc != nil {
			docs[f.pkg()] = append(docs[f.pkg()], f.path)
			name := f.ast.Name.Name
			want := "Package " + name + " "
			if name == "main" {
				want = "Command " + filepath.Base(f.pkg()) + " "
			}
			if !strings.HasPrefix(f.ast.Doc.Text(), want) {
				t.Errorf("%s: the package comment does not begin with %q", f.path, want)
			}
		}
	}
	for pkg, in := range docs {
		if len(in) != 1 {
			t.Errorf("package %s has %d package comments, want one: %v", pkg, len(in), in)
		}
	}
}

// interfaceMethods returns the names of the methods that an interface documents.
func interfaceMethods(t *testing.T) map[string]bool {
	names := map[string]bool{}
	for name := range strings.FieldsSeq(libraryMethods) {
		names[name] = true
	}
	for _, f := range files(t) {
		ast.Inspect(f.ast, func(n ast.Node) bool {
			if i, ok := n.(*ast.InterfaceType); ok {
				for _, m := range i.Methods.List {
					for _, name := range m.Names {
						names[name.Name] = true
					}
				}
			}
			return true
		})
	}
	return names
}

// libraryMethods belong to the interfaces of other modules.
const libraryMethods = `Error String MarshalJSON UnmarshalJSON MarshalText UnmarshalText ServeHTTP`

func TestEveryExportedNameIsDocumented(t *testing.T) {
	ofInterface := interfaceMethods(t)
	for _, f := range files(t) {
		if f.test() {
			continue
		}
		for _, d := range f.ast.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				if d.Name.IsExported() && d.Doc == nil && exportedReceiver(d) && (d.Recv == nil || !ofInterface[d.Name.Name]) {
					t.Errorf("%s:%d: %s has no comment", f.path, f.line(d.Pos()), d.Name.Name)
				}
			case *ast.GenDecl:
				checkSpecs(t, f, d)
			}
		}
	}
}

// exportedReceiver tells whether a function is reachable by its name: it has
// no receiver, or one of an exported type.
func exportedReceiver(d *ast.FuncDecl) bool {
	if d.Recv == nil {
		return true
	}
	typ := d.Recv.List[0].Type
	for {
		switch x := typ.(type) {
		case *ast.StarExpr:
			typ = x.X
		case *ast.IndexExpr:
			typ = x.X
		case *ast.IndexListExpr:
			typ = x.X
		case *ast.Ident:
			return x.IsExported()
		default:
			return false
		}
	}
}

// checkSpecs wants a comment on each exported name, beside it, above it, or
// above its group.
func checkSpecs(t *testing.T, f *file, d *ast.GenDecl) {
	for _, s := range d.Specs {
		switch s := s.(type) {
		case *ast.TypeSpec:
			if s.Name.IsExported() && d.Doc == nil && s.Doc == nil && s.Comment == nil {
				t.Errorf("%s:%d: type %s has no comment", f.path, f.line(s.Pos()), s.Name.Name)
			}
		case *ast.ValueSpec:
			for _, n := range s.Names {
				if n.IsExported() && d.Doc == nil && s.Doc == nil && s.Comment == nil && d.Tok != token.IMPORT {
					t.Errorf("%s:%d: %s has no comment", f.path, f.line(n.Pos()), n.Name)
				}
			}
		}
	}
}

var (
	// testRE finds tests that a document names; "TestLocks…" stands for several.
	testRE   = regexp.MustCompile(`\bTest[A-Z][A-Za-z0-9]*…?`)
	scriptRE = regexp.MustCompile(`[a-z_]+\.txtar`)
)

// A document that says which test shows something is believed only if there is one.
func TestDocumentsNameTestsThatExist(t *testing.T) {
	there := map[string]bool{}
	for _, f := range files(t) {
		for _, d := range f.ast.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				there[d.Name.Name] = true
			case *ast.GenDecl: // TestLock is a message
				for _, s := range d.Specs {
					if s, ok := s.(*ast.TypeSpec); ok {
						there[s.Name.Name] = true
					}
				}
			}
		}
	}
	walk(t, func(name string) {
		if strings.HasSuffix(name, ".txtar") {
			there[filepath.Base(name)] = true
		}
	})
	documents(t, func(name, text string) {
		for _, named := range append(testRE.FindAllString(text, -1), scriptRE.FindAllString(text, -1)...) {
			if !there[named] && !strings.HasSuffix(named, "…") {
				t.Errorf("%s names %s, which is not there", name, named)
			}
		}
	})
}

// documents calls f with the name and text of every document.
func documents(t *testing.T, f func(name, text string)) {
	t.Helper()
	walk(t, func(name string) {
		if !strings.HasSuffix(name, ".md") {
			return
		}
		f(name, readFile(t, name))
	})
}
