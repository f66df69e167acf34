package tidy

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

// impure are the packages that bring time, chance, disks, the network or
// goroutines with them. A pure package must give the same output for the same input.
var impure = []string{"net", "os", "io/fs", "sync", "sync/atomic", "context", "math/rand", "math/rand/v2", "crypto/rand", "log", "log/slog", "runtime"}

// clocks are the functions of package time that read or wait for the clock.
var clocks = map[string]bool{
	"Now": true, "Since": true, "Until": true, "Sleep": true, "After": true, "AfterFunc": true,
	"NewTimer": true, "NewTicker": true, "Tick": true,
}

// pure reports whether a package holds decisions only: docs/internals/architecture.md, "Source tree".
func pure(pkg string) bool {
	return within(pkg, "internal/master/meta", "internal/chunkserver/replication", "internal/chunkserver/replica/protocol") && !support(pkg)
}

// pureMayImport reports whether a pure package may import a package of this module. The parts of
// meta share only its key layout, except that the packages below namespace build on it: decisions 1 and 2.
func pureMayImport(pkg, target string) bool {
	const meta = "internal/master/meta"
	if within(pkg, meta+"/namespace") && within(target, meta+"/namespace") {
		return true
	}
	if within(pkg, "internal/chunkserver/replica") && within(target, "internal/chunkserver/store/extent", "internal/chunkserver/store/coding") {
		return true
	}
	return slices.Contains([]string{".", "report", "internal/wire", "internal/sys/acl", meta + "/key"}, target) || pkg == meta && within(target, meta)
}

func TestDecisionPackagesArePure(t *testing.T) {
	for _, f := range files(t) {
		if f.test() || !pure(f.pkg()) {
			continue
		}
		for _, target := range f.ownImports(t) {
			if !pureMayImport(f.pkg(), target) {
				t.Errorf("%s imports %s: a pure package imports only types and messages", f.path, target)
			}
		}
		for _, imp := range f.imports(t) {
			for _, bad := range impure {
				if imp == bad {
					t.Errorf("%s imports %s: what it gives comes in as an argument", f.path, imp)
				}
			}
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				t.Errorf("%s:%d: a goroutine", f.path, f.line(n.Pos()))
			case *ast.SelectStmt:
				t.Errorf("%s:%d: a select, whose choice is random", f.path, f.line(n.Pos()))
			case *ast.SelectorExpr:
				if x, ok := n.X.(*ast.Ident); ok && x.Name == "time" && clocks[n.Sel.Name] {
					t.Errorf("%s:%d: time.%s; time comes in as an argument", f.path, f.line(n.Pos()), n.Sel.Name)
				}
			}
			return true
		})
	}
}

func TestNobodySleeps(t *testing.T) {
	for _, f := range files(t) {
		ast.Inspect(f.ast, func(n ast.Node) bool {
			if s, ok := n.(*ast.SelectorExpr); ok && s.Sel.Name == "Sleep" {
				if x, ok := s.X.(*ast.Ident); ok && x.Name == "time" && !sleepAllowed(f) {
					t.Errorf("%s:%d: time.Sleep; poll a condition with a deadline", f.path, f.line(n.Pos()))
				}
			}
			return true
		})
	}
}

// sleepAllowed is for tests under testing/synctest and for what test/sim and test/damage run
// in a bubble, where sleeping moves simulated time and waits for nobody.
func sleepAllowed(f *file) bool {
	return f.pkg() == "test/sim" || f.pkg() == "test/sim/harddisk" ||
		f.pkg() == "test/damage" || f.test() && strings.Contains(f.text, `"testing/synctest"`)
}
