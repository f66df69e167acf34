package main

import (
	"crypto/sha256"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A function is the source of a function or method.
type function struct {
	file string // without its directory
	name string
	text string // with its comments
	decl *ast.FuncDecl

	positions *token.File
	fileText  string
}

// source is the functions of a file or package.
type source []function

func parseFile(name, text string) (source, error) {
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, name, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var s source
	for _, d := range file.Decls {
		if d, ok := d.(*ast.FuncDecl); ok {
			f := function{file: filepath.Base(name), name: d.Name.Name, decl: d, positions: set.File(d.Pos()), fileText: text}
			f.text = d.Doc.Text() + f.between(d.Pos(), d.End())
			s = append(s, f)
		}
	}
	return s, nil
}

// loadPackage parses all Go files in the directory of a package, whatever their build tags.
func loadPackage(pkg string) (source, error) {
	out, err := exec.Command("go", "list", "-find", "-tags=integration", "-f", "{{.Dir}}", pkg).Output()
	if err != nil {
		return nil, fmt.Errorf("cannot find the source of %s: %w", pkg, err)
	}
	dir := strings.TrimSpace(string(out))
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var all source
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".go" {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return nil, err
		}
		s, err := parseFile(e.Name(), string(text))
		if err != nil {
			return nil, err
		}
		all = append(all, s...)
	}
	return all, nil
}

func (f function) between(from, to token.Pos) string {
	return f.fileText[f.positions.Offset(from):f.positions.Offset(to)]
}

// closures returns the name and text of each function literal that f assigns to a variable.
func (f function) closures() (s source) {
	for n := range ast.Preorder(f.decl) {
		if a, ok := n.(*ast.AssignStmt); ok {
			for i, value := range a.Rhs {
				if _, ok := value.(*ast.FuncLit); ok {
					s = append(s, function{file: f.file, name: f.between(a.Lhs[i].Pos(), a.Lhs[i].End()), text: f.between(value.Pos(), value.End())})
				}
			}
		}
	}
	return s
}

// digest changes when a function changes.
func (s source) digest() string {
	h := sha256.New()
	for _, f := range s {
		h.Write([]byte(f.text))
	}
	return fmt.Sprintf("%x", h.Sum(nil))
}

var (
	invariantRE = regexp.MustCompile(`\bI-\d+\b`)
	// comparisonRE matches a comparison of bytes, of a hash, or of a value that was read. A false
	// match only prevents a repeat, so the pattern is generous.
	comparisonRE = regexp.MustCompile(`bytes\.(Equal|Compare|Count|HasPrefix|HasSuffix)\(|\.Sum\w*\(|` +
		`(\bstring\(|[rR]ead(File|All|At|Back)?\(|\b(content|data|block|buf)s?\b|\b(got|b|p)\[).*!= ([^n]|n[^i])|!= string\(|Equal\(.*\b(content|data|block|buf)s?\b`)
	// In a function that handles data, any unexpected value can be wrong data.
	handlesDataRE = regexp.MustCompile(`[rR]ead(\b|[A-Z])|[wW]rite|[mM]map|\[\]byte|\b(got|content|data|block)s?\b`)
	unexpectedRE  = regexp.MustCompile(`!= ([^n]|n[^i])|Equal\w*\(|Diff\(|!(strings|bytes|slices)\.|\bgot\b`)
	// errorTextRE matches the first fixed words of a new error.
	errorTextRE = regexp.MustCompile(`(?:fmt\.Errorf|errors\.New)\("(?:[^"]*?%\w)??([^"%\\]{8,})`)
	callRE      = regexp.MustCompile(`(\w+)\(`)
)

// invariantOf returns the first invariant that a test cites, or "".
func (s source) invariantOf(test string) string {
	if i := slices.IndexFunc(s, func(f function) bool { return f.name == test }); i >= 0 {
		return invariantRE.FindString(s[i].text)
	}
	return ""
}

// dataCheckOf returns the position of a check that compares data and has contributed to the output
// of a failed test, or else "". The check may have logged a message or returned an error.
func (s source) dataCheckOf(output string) string {
	for _, m := range messageRE.FindAllStringSubmatch(output, -1) {
		if line, err := strconv.Atoi(m[2]); err == nil && s.comparesDataAt(m[1], line) {
			return m[1] + ":" + m[2]
		}
	}
	for _, f := range s {
		for i, line := range strings.Split(f.between(f.decl.Pos(), f.decl.End()), "\n") {
			number := f.positions.Line(f.decl.Pos()) + i
			if m := errorTextRE.FindStringSubmatch(line); m != nil && strings.Contains(output, m[1]) && s.comparesDataAt(f.file, number) {
				return fmt.Sprint(f.file, ":", number)
			}
		}
	}
	return ""
}

// comparesDataAt reports whether a message from a line of a file can result from a comparison of data.
// It examines the statement on that line and the conditions around it.
func (s source) comparesDataAt(file string, line int) bool {
	var code []string
	var local source
	unexpected := false
	for _, f := range s {
		if f.file != file {
			continue
		}
		ast.Inspect(f.decl, func(n ast.Node) bool {
			if n == nil || line < f.positions.Line(n.Pos()) || line > f.positions.Line(n.End()) {
				return false
			}
			condition := ""
			switch n := n.(type) {
			case *ast.FuncDecl:
				local = f.closures()
			case *ast.IfStmt:
				condition = f.between(n.Pos(), n.Body.Pos())
			case *ast.CaseClause:
				condition = f.between(n.Pos(), n.Colon)
			case *ast.CallExpr:
				if f.positions.Line(n.Lparen) == line {
					code = append(code, f.between(n.Pos(), n.End()))
				}
			}
			code = append(code, condition)
			unexpected = unexpected || unexpectedRE.MatchString(condition) && handlesDataRE.MatchString(f.text)
			return true
		})
	}
	return unexpected || slices.Concat(s, local).comparesData(strings.Join(code, "\n"), map[string]bool{})
}

// comparesData reports whether code compares data, either itself or in a test helper that it calls.
func (s source) comparesData(code string, visited map[string]bool) bool {
	if comparisonRE.MatchString(code) {
		return true
	}
	for _, call := range callRE.FindAllStringSubmatch(code, -1) {
		if visited[call[1]] {
			continue
		}
		visited[call[1]] = true
		for _, f := range s {
			if f.name == call[1] && strings.HasSuffix(f.file, "_test.go") && s.comparesData(f.text, visited) {
				return true
			}
		}
	}
	return false
}
