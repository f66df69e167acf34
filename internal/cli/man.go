package cli

import (
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/versioncmd"
)

func newManCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "man DIR",
		Short: "generate the man pages",
		Long: `Writes a man page for every public command into the directory DIR. The pages
have the same text as the built-in help.

` + exit.Help(exit.OK, exit.Failed, exit.Usage),
		Example: `  ashlar man ./man
  ashlar man /usr/local/share/man/man1`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error { return runMan(inv, c.Root(), a[0]) },
	}
}

func runMan(inv *command.Invocation, root *cobra.Command, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	root.DisableAutoGenTag = true
	prepareForMan(root)
	// They are of today, or of SOURCE_DATE_EPOCH.
	h := &doc.GenManHeader{Section: "1", Source: "Ashlar " + versioncmd.Current().Version, Manual: "Ashlar"}
	if err := doc.GenManTree(root, h, dir); err != nil {
		return err
	}
	inv.Sayf("manual pages written to %s; try: man -l %s/ashlar.1", dir, dir)
	return nil
}

// prepareForMan converts the descriptions of all commands to Markdown, from which the man pages are made.
// Indented paragraphs become code blocks.
func prepareForMan(c *cobra.Command) {
	paragraphs := strings.Split(c.Long, "\n\n")
	for i, p := range paragraphs {
		if strings.HasPrefix(p, "  ") {
			paragraphs[i] = command.Indented(p)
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
