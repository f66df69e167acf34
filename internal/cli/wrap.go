package cli

import (
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"
)

// helpWidth is the line length of help pages.
const helpWidth = 80

// wrap breaks a paragraph of a help page into indented lines.
func wrap(paragraph, indent string) string {
	var b strings.Builder
	for line := range strings.Lines(text.WrapSoft(paragraph, helpWidth-len(indent))) {
		b.WriteString(indent + strings.TrimSpace(line) + "\n")
	}
	return b.String()
}
