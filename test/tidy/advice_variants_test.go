package tidy

import (
	"go/ast"
	"go/token"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// phraseWords is how many consecutive words a test must quote from a variant of advice.
const phraseWords = 3

var (
	// statusSourceRE matches the files that choose the advice of the status.
	statusSourceRE = regexp.MustCompile(`^internal/(master/status/\w+|monitor/health/\w+)\.go$`)
	// adviceFuncRE matches the functions that return advice.
	adviceFuncRE = regexp.MustCompile(`Advice|^nextFor$|^whyStuck$`)
	// awaitedRE matches the text with which a test waits for a problem.
	awaitedRE = regexp.MustCompile(`(?m)^problem \w+ (.*)|\.Problem\(wire\.\w+,(.*)`)
	// notWordsRE matches escapes, format verbs and punctuation.
	notWordsRE = regexp.MustCompile(`\\.|%(\[\d\])?\w|[^a-zA-Z]`)
)

// phrases returns all runs of phraseWords words in a text.
func phrases(text string) (out []string) {
	words := strings.Fields(notWordsRE.ReplaceAllString(text, " "))
	for i := range len(words) - phraseWords + 1 {
		out = append(out, strings.Join(words[i:i+phraseWords], " "))
	}
	return out
}

// adviceVariants returns the expressions among which a function chooses its advice: the values of the
// variable next, and the results of a function that returns advice.
func adviceVariants(fn *ast.FuncDecl) (variants []ast.Expr) {
	ast.Inspect(fn, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ReturnStmt:
			if adviceFuncRE.MatchString(fn.Name.Name) {
				variants = append(variants, n.Results...)
			}
		case *ast.AssignStmt:
			for i, left := range n.Lhs {
				if id, ok := left.(*ast.Ident); ok && id.Name == "next" && i < len(n.Rhs) {
					variants = append(variants, n.Rhs[i])
				}
			}
		}
		return true
	})
	if len(variants) == 1 { // the test of the kind covers it
		return nil
	}
	return variants
}

// literalText joins the string literals of an expression.
func literalText(e ast.Expr) (text string) {
	ast.Inspect(e, func(n ast.Node) bool {
		if lit, ok := n.(*ast.BasicLit); ok && lit.Kind == token.STRING {
			s, _ := strconv.Unquote(lit.Value) // the parser has accepted it
			text += s + " "
		}
		return true
	})
	return text
}

func TestEveryVariantOfAdviceIsAwaitedByATest(t *testing.T) {
	quoted := map[string]bool{}
	walk(t, func(name string) {
		if path.Ext(name) != ".txtar" && !strings.HasSuffix(name, "_test.go") || path.Dir(name) == "test/tidy" {
			return
		}
		for _, m := range awaitedRE.FindAllStringSubmatch(readFile(t, name), -1) {
			for _, p := range phrases(m[1] + m[2]) {
				quoted[p] = true
			}
		}
	})
	checked := 0
	for _, f := range files(t) {
		for _, d := range f.ast.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok || f.test() || !statusSourceRE.MatchString(f.path) {
				continue
			}
			for _, v := range adviceVariants(fn) {
				own := phrases(literalText(v))
				if checked++; len(own) > 0 && !slices.ContainsFunc(own, func(p string) bool { return quoted[p] }) {
					t.Errorf("%s:%d: no test waits for the advice %q: see docs/internals/testing.md#advice", f.path, f.line(v.Pos()), literalText(v))
				}
			}
		}
	}
	if checked == 0 {
		t.Error("no variants of advice were found")
	}
}
