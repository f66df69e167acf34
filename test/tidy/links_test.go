package tidy

import (
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/ashlarfs/ashlar/internal/monitor/health"
)

var (
	// linkRE finds the target of a Markdown link that stays within the repository.
	linkRE = regexp.MustCompile(`\]\(([^):\s]+)\)`)
	// pageRE finds the path of a manual page in source code, also at the end of a URL.
	pageRE = regexp.MustCompile(`\bdocs/[\w/.-]+\.md(#[\w-]+)?`)

	headingRE  = regexp.MustCompile(`^ {0,3}#{1,6} +(.*?)(?: +#+)? *$`)
	anchorRE   = regexp.MustCompile(`<a (?:id|name)="([^"]+)"`)
	linkTextRE = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`)
)

// prose returns the lines of a Markdown page that are outside its code blocks.
func prose(text string) (lines []string) {
	inCode := false
	for line := range strings.SplitSeq(text, "\n") {
		if strings.HasPrefix(strings.TrimSpace(line), "```") {
			inCode = !inCode
		} else if !inCode {
			lines = append(lines, line)
		}
	}
	return lines
}

// anchors returns the anchors that GitHub creates for a Markdown page.
func anchors(text string) map[string]bool {
	found := map[string]bool{}
	repeats := map[string]int{}
	for _, line := range prose(text) {
		for _, m := range anchorRE.FindAllStringSubmatch(line, -1) {
			found[m[1]] = true
		}
		if m := headingRE.FindStringSubmatch(line); m != nil {
			name := slug(m[1])
			if n := repeats[name]; n > 0 {
				found[fmt.Sprintf("%s-%d", name, n)] = true
			}
			found[name] = true
			repeats[name]++
		}
	}
	return found
}

// slug converts a heading to its anchor: lower case, hyphens for spaces, and no punctuation.
func slug(heading string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r):
			return unicode.ToLower(r)
		}
		return -1
	}, linkTextRE.ReplaceAllString(heading, "$1"))
}

func TestAnchorsFollowGitHubsRules(t *testing.T) {
	page := "# NFS 4.1, and `root_squash`\n## Size\n## Size\n```sh\n# comment\n```\n<a id=\"old\"></a>\n### A [link](x.md) - here ##\n"
	want := []string{"a-link---here", "nfs-41-and-root_squash", "old", "size", "size-1"}
	if got := slices.Sorted(maps.Keys(anchors(page))); !slices.Equal(got, want) {
		t.Errorf("the anchors are %q, want %q", got, want)
	}
}

// checkTarget fails the test unless a file and its anchor exist. The target is a path from the
// root of the repository, optionally followed by "#anchor".
func checkTarget(t *testing.T, source, target string) {
	t.Helper()
	name, anchor, _ := strings.Cut(target, "#")
	file := filepath.Join(root(t), name)
	if _, err := os.Stat(file); err != nil {
		t.Errorf("%s refers to %s, which does not exist", source, name)
		return
	}
	if anchor != "" && path.Ext(name) == ".md" && !anchors(readFile(t, name))[anchor] {
		t.Errorf("%s refers to %s, but that page has no such heading or anchor", source, target)
	}
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(root(t), name))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestLinksInDocumentsLeadSomewhere(t *testing.T) {
	documents(t, func(name, text string) {
		for _, m := range linkRE.FindAllStringSubmatch(strings.Join(prose(text), "\n"), -1) {
			if strings.HasPrefix(m[1], "#") {
				checkTarget(t, name, name+m[1])
			} else {
				checkTarget(t, name, path.Join(path.Dir(name), m[1]))
			}
		}
	})
}

// Messages, help pages, alert rules and comments send the reader to pages of the manual.
func TestPagesNamedInSourceExist(t *testing.T) {
	sources := []string{".go", ".yml", ".yaml", ".json", ".html", ".js", ".sh", ".service"}
	walk(t, func(name string) {
		if strings.HasSuffix(name, "_test.go") || (name != "Makefile" && !slices.Contains(sources, path.Ext(name))) {
			return
		}
		for _, target := range pageRE.FindAllString(readFile(t, name), -1) {
			checkTarget(t, name, target)
		}
	})
}

func TestEveryHealthProblemHasARunbook(t *testing.T) {
	for _, kind := range health.Kinds() {
		checkTarget(t, "the health problem "+kind, "docs/"+strings.TrimPrefix(health.RunbookURL(kind), health.DocsURL))
	}
}

// readmeLinesMax keeps the README an introduction. Procedures belong in the manual.
const readmeLinesMax = 120

func TestReadmeIsShort(t *testing.T) {
	if n := strings.Count(readFile(t, "README.md"), "\n"); n > readmeLinesMax {
		t.Errorf("README.md has %d lines, the limit is %d: move details to docs/", n, readmeLinesMax)
	}
}
