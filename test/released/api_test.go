//go:build integration

package released

import (
	"context"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/tools/go/packages"

	"github.com/ashlarfs/ashlar/test/harness"
)

// publicPackages are the directories of the packages that programs outside this module import.
var publicPackages = []string{".", "client", "admin"}

// TestProgramsStillCompile compares the public packages with those of each stored commit.
func TestProgramsStillCompile(t *testing.T) {
	t.Parallel()
	var paths []string
	for _, p := range publicPackages {
		paths = append(paths, path.Join(module, p))
	}
	declarations := &declarationParser{positions: token.NewFileSet()}
	all := load(t, declarations, ".", paths)
	eachStored(t, func(t *testing.T, commit string) {
		dir := t.TempDir()
		if err := Source(t.Context(), commit, dir); err != nil {
			withoutHistory(t, err)
		}
		var released []string
		var present []*types.Package
		for i, p := range publicPackages {
			if _, err := os.Stat(filepath.Join(dir, p)); err == nil {
				released, present = append(released, paths[i]), append(present, all[i])
			}
		}
		for _, b := range apiBreaks(load(t, declarations, dir, released), present) {
			t.Error(b)
		}
	})
}

// declarationParser parses each file once, because the commits share most of their dependencies.
type declarationParser struct {
	positions *token.FileSet
	files     sync.Map // from the name to its *ast.File
}

// parse omits function bodies. The API does not depend on them, and checking them is slow.
func (p *declarationParser) parse(fset *token.FileSet, name string, src []byte) (*ast.File, error) {
	if file, ok := p.files.Load(name); ok {
		return file.(*ast.File), nil
	}
	file, err := parser.ParseFile(fset, name, src, parser.SkipObjectResolution)
	if err != nil {
		return file, err
	}
	for _, d := range file.Decls {
		if f, ok := d.(*ast.FuncDecl); ok {
			f.Body = nil
		}
	}
	p.files.Store(name, file)
	return file, nil
}

// load returns the types of the given packages in the module that contains dir.
func load(t *testing.T, declarations *declarationParser, dir string, paths []string) []*types.Package {
	t.Helper()
	conf := &packages.Config{
		Context: t.Context(), Dir: dir, Fset: declarations.positions, ParseFile: declarations.parse,
		Mode: packages.NeedName | packages.NeedTypes | packages.NeedImports | packages.NeedDeps,
	}
	found, err := packages.Load(conf, paths...)
	if err != nil {
		t.Fatal(err)
	}
	loaded := make([]*types.Package, len(paths))
	for _, p := range found {
		// Missing bodies and unused imports are soft errors.
		if len(p.Errors) > len(p.TypeErrors) || slices.ContainsFunc(p.TypeErrors, func(e types.Error) bool { return !e.Soft }) {
			t.Fatalf("%s: %v", p.PkgPath, p.Errors)
		}
		loaded[slices.Index(paths, p.PkgPath)] = p.Types
	}
	return loaded
}

// TestCommandsStillWork compares what help offers with what it offered: commands, flags with
// the kinds of their values, exit statuses.
func TestCommandsStillWork(t *testing.T) {
	now, err := Commands(context.Background(), harness.Binary())
	if err != nil {
		t.Fatal(err)
	}
	eachStored(t, func(t *testing.T, commit string) {
		for line := range strings.Lines(read(t, "testdata/"+commit+"/commands.txt")) {
			if line = strings.TrimSuffix(line, "\n"); !slices.Contains(now, line) {
				t.Errorf("gone: %s", line)
			}
		}
	})
}

// withoutHistory skips a test in a shallow clone, or fails it if the environment demands it.
func withoutHistory(t *testing.T, err error) {
	t.Helper()
	if os.Getenv("ASHLAR_HISTORY") == "required" {
		t.Fatal(err)
	}
	t.Skip(err)
}
