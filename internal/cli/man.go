package cli

import (
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

func newManCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use:   "man DIR",
		Short: "generate the man pages",
		Long: `Writes a man page for every public command into the directory DIR. The pages
have the same text as the built-in help.

` + exits(exitOK, exitFailed, exitUsage),
		Example: `  ashlar man ./man
  ashlar man /usr/local/share/man/man1`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error { return runMan(g, c.Root(), a[0]) },
	}
}

func runMan(g *global, root *cobra.Command, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	root.DisableAutoGenTag = true
	prepareForMan(root)
	// They are of today, or of SOURCE_DATE_EPOCH.
	h := &doc.GenManHeader{Section: "1", Source: "Ashlar " + thisVersion().Version, Manual: "Ashlar"}
	if err := doc.GenManTree(root, h, dir); err != nil {
		return err
	}
	g.sayf("manual pages written to %s; try: man -l %s/ashlar.1", dir, dir)
	return nil
}

// prepareForMan converts the descriptions of all commands to Markdown, from which the man pages are made.
// Indented paragraphs become code blocks.
func prepareForMan(c *cobra.Command) {
	paragraphs := strings.Split(c.Long, "\n\n")
	for i, p := range paragraphs {
		if strings.HasPrefix(p, "  ") {
			paragraphs[i] = indented(p)
		} else if !strings.HasPrefix(p, "\t") { // a tab already starts a code block
			paragraphs[i] = escapeMarkdown(p)
		}
	}
	c.Long = strings.Join(paragraphs, "\n\n")
	for _, sub := range c.Commands() {
		prepareForMan(sub)
	}
}

var markupRE = regexp.MustCompile(`[\\_*<]`)

// escapeMarkdown escapes the characters that Markdown would remove, except in code spans.
func escapeMarkdown(text string) string {
	parts := strings.Split(text, "`")
	for i := 0; i < len(parts); i += 2 {
		parts[i] = markupRE.ReplaceAllString(parts[i], `\$0`)
	}
	return strings.Join(parts, "`")
}

var lineRE = regexp.MustCompile("(?m)^.")

// indented returns text with two spaces before each line.
func indented(text string) string { return lineRE.ReplaceAllString(text, "  $0") }
