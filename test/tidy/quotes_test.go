package tidy

import (
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// fencedBlocks returns the contents of a page's code blocks in one language.
func fencedBlocks(t *testing.T, page, language string) (blocks []string) {
	t.Helper()
	for _, m := range regexp.MustCompile("(?ms)^```"+language+"\n(.*?)^```$").FindAllStringSubmatch(readFile(t, page), -1) {
		blocks = append(blocks, m[1])
	}
	if len(blocks) == 0 {
		t.Fatalf("%s has no %s blocks", page, language)
	}
	return blocks
}

// stringLiterals returns the values of a file's string literals, one per line.
func stringLiterals(f *ast.File) string {
	var all strings.Builder
	ast.Inspect(f, func(n ast.Node) bool {
		if lit, ok := n.(*ast.BasicLit); ok && lit.Kind == token.STRING {
			s, _ := strconv.Unquote(lit.Value)
			all.WriteString(s + "\n")
		}
		return true
	})
	return all.String()
}

// variablePart matches a placeholder such as <name> in a quoted message.
var variablePart = regexp.MustCompile(`<[a-z ]+>|\.\.\.`)

// containsMessage reports whether literals contain every fixed part of a quoted message.
func containsMessage(literals, message string) bool {
	for _, part := range variablePart.Split(message, -1) {
		if !strings.Contains(literals, strings.TrimSpace(part)) {
			return false
		}
	}
	return true
}

func TestQuotedMessagesOccurInTheSource(t *testing.T) {
	const page = "docs/troubleshoot/messages.md"
	var sources []string
	for _, f := range files(t) {
		if !f.test() && !within(f.pkg(), "test") {
			sources = append(sources, stringLiterals(f.ast))
		}
	}
	for _, block := range fencedBlocks(t, page, "text") {
		for message := range strings.Lines(block) {
			if !slices.ContainsFunc(sources, func(s string) bool { return containsMessage(s, message) }) {
				t.Errorf("%s quotes a message that no source file contains: %s", page, message)
			}
		}
	}
}

func TestAQuotedMessageMustMatchAroundItsPlaceholders(t *testing.T) {
	for message, want := range map[string]bool{
		"key <name> was revoked": true,
		"key <name> was ...":     true,
		"key <name> has expired": false,
		"key web was revoked":    false,
	} {
		if got := containsMessage("key %s was revoked\n", message); got != want {
			t.Errorf("%q: found is %v, want %v", message, got, want)
		}
	}
}

func TestTheSDKGuideQuotesCompiledExamples(t *testing.T) {
	const page = "docs/reference/go-sdk.md"
	unindent := strings.NewReplacer("\t", "").Replace
	examples := unindent(readFile(t, "client/example_test.go") + readFile(t, "admin/example_test.go"))
	for _, block := range fencedBlocks(t, page, "go") {
		if !strings.Contains(examples, unindent(block)) {
			t.Errorf("%s has code that is in no example:\n%s", page, block)
		}
	}
}
