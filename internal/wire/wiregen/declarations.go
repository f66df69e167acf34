package main

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// firstExtensible is the lowest kind whose encoding begins with its length.
const firstExtensible = 2000

// A declaration is a type with a directive.
type declaration struct {
	*types.Named
	kind       int  // 0 unless the type is a message
	change     bool // the message changes the metadata
	extensible bool
}

// source is the handwritten part of the package.
type source struct {
	fset         *token.FileSet
	pkg          *types.Package
	declarations []declaration // by kind
	errs         []error
}

func (s *source) fail(at token.Pos, format string, args ...any) {
	s.errs = append(s.errs, fmt.Errorf("%s: %s", s.fset.Position(at), fmt.Sprintf(format, args...)))
}

func (s *source) inTest(t *types.Named) bool {
	return strings.HasSuffix(s.fset.Position(t.Obj().Pos()).Filename, "_test.go")
}

// load reads the package in dir without its generated files.
func load(dir string) (*source, error) {
	names, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		return nil, err
	}
	s := &source{fset: token.NewFileSet()}
	var files []*ast.File
	for _, name := range names {
		if base := filepath.Base(name); base == generatedFile || base == generatedTestFile {
			continue // They may be outdated, or have a merge conflict.
		}
		f, err := parser.ParseFile(s.fset, name, nil, parser.ParseComments)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	// The package has type errors without its generated methods. They do not affect the types of fields.
	conf := types.Config{Importer: importer.ForCompiler(s.fset, "gc", s.openExportData), IgnoreFuncBodies: true, Error: func(error) {}}
	s.pkg, _ = conf.Check("wire", s.fset, files, nil)
	for _, f := range files {
		for _, d := range f.Decls {
			if d, ok := d.(*ast.GenDecl); ok && d.Tok == token.TYPE {
				for _, spec := range d.Specs {
					spec := spec.(*ast.TypeSpec)
					s.readDirective(spec, cmp.Or(spec.Doc, d.Doc))
				}
			}
		}
	}
	slices.SortStableFunc(s.declarations, func(a, b declaration) int { return a.kind - b.kind })
	s.checkKinds()
	return s, errors.Join(s.errs...)
}

// openExportData opens the compiled form of an imported package.
func (s *source) openExportData(path string) (io.ReadCloser, error) {
	list := exec.Command("go", "list", "-export", "-f", "{{.Export}}", path)
	list.Stderr = os.Stderr
	file, err := list.Output()
	if err != nil {
		s.errs = append(s.errs, fmt.Errorf("cannot compile %s: %w", path, err))
		return nil, err
	}
	return os.Open(strings.TrimSpace(string(file)))
}

func (s *source) readDirective(spec *ast.TypeSpec, doc *ast.CommentGroup) {
	if doc == nil {
		return
	}
	for _, c := range doc.List {
		directive, ok := strings.CutPrefix(c.Text, "//wire:")
		if !ok {
			continue
		}
		d := declaration{Named: s.pkg.Scope().Lookup(spec.Name.Name).Type().(*types.Named)}
		if kind, ok := strings.CutPrefix(directive, "message "); ok {
			kind, d.change = strings.CutSuffix(kind, " change")
			n, err := strconv.ParseUint(kind, 10, 16)
			if err != nil || n == 0 {
				s.fail(c.Pos(), "the kind %q is not a number from 1 to 65535", kind)
			}
			d.kind, d.extensible = int(n), n >= firstExtensible
		} else if d.extensible = directive == "extensible"; !d.extensible && directive != "struct" {
			s.fail(c.Pos(), "unknown directive %s", c.Text)
		}
		s.declarations = append(s.declarations, d)
	}
}

// checkKinds refuses a number that another message or a constant of type Kind has.
func (s *source) checkKinds() {
	owner := map[string]string{}
	for _, name := range s.pkg.Scope().Names() {
		if c, ok := s.pkg.Scope().Lookup(name).(*types.Const); ok && c.Type().String() == "wire.Kind" {
			owner[c.Val().String()] = name
		}
	}
	for _, d := range s.declarations {
		kind := strconv.Itoa(d.kind)
		if other := owner[kind]; other != "" && d.kind != 0 {
			s.fail(d.Obj().Pos(), "%s has the kind %s, which belongs to %s", d.Obj().Name(), kind, other)
		}
		owner[kind] = d.Obj().Name()
	}
}
