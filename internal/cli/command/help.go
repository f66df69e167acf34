package command

import (
	"regexp"
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"
)

// helpWidth is the line length of help pages.
const helpWidth = 80

// Wrap breaks a paragraph of a help page into indented lines.
func Wrap(paragraph, indent string) string {
	var b strings.Builder
	for line := range strings.Lines(text.WrapSoft(paragraph, helpWidth-len(indent))) {
		b.WriteString(indent + strings.TrimSpace(line) + "\n")
	}
	return b.String()
}

// HelpEntry is a term with its description in Markdown. Lists of entries appear both in the help and in
// docs/reference.
type HelpEntry struct{ Term, Doc string }

var codeSpanRE = regexp.MustCompile("`[^`]*`")

// PlainText converts a paragraph of Markdown for a terminal. It indents and wraps each line.
func PlainText(markdown, indent string) string {
	plain := codeSpanRE.ReplaceAllStringFunc(markdown, func(span string) string {
		if strings.Contains(span, " ") {
			return strings.ReplaceAll(span, "`", `"`)
		}
		return strings.Trim(span, "`")
	})
	return Wrap(plain, indent)
}

// HelpList formats a titled list for a help page.
func HelpList(title string, entries []HelpEntry) string {
	var b strings.Builder
	b.WriteString(title + "\n\n")
	for _, e := range entries {
		b.WriteString("  " + e.Term + "\n" + PlainText(e.Doc, "      "))
	}
	return b.String() + "\n"
}

var lineRE = regexp.MustCompile("(?m)^.")

// Indented returns text with two spaces before each line.
func Indented(text string) string { return lineRE.ReplaceAllString(text, "  $0") }
