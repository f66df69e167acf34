package cli

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ashlarfs/ashlar"
)

// withheld stands in the event log for what may be a secret.
const withheld = "***"

var (
	// secretFlag matches the names of flags whose values are withheld.
	secretFlag = regexp.MustCompile(`(^|-)(join|token|secret|password|header|url)$`)
	// anyURL matches a URL, with its scheme: the rest is often all that a webhook asks for.
	anyURL    = regexp.MustCompile(`(?s)(\w+://).*`)
	shellWord = regexp.MustCompile(`^[\pL\pN_@%+=:,./*-]+$`)
)

// loggedCommand returns a command line as the event log has it. It is made of what was parsed, so
// that no way of writing a flag gets a secret in. What follows -- is another program's.
func loggedCommand(c *cobra.Command, args []string) string {
	words := strings.Fields(c.CommandPath())
	if c.DisableFlagParsing {
		return commandText(words)
	}
	dash := c.ArgsLenAtDash()
	if dash >= 0 {
		args = args[:dash]
	}
	words = append(words, args...)
	c.Flags().Visit(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			if values = list.GetSlice(); len(values) == 0 {
				values = []string{""}
			}
		}
		for _, v := range values {
			switch {
			case f.Name == "cluster" || f.Name == "json":
			case secretFlag.MatchString(f.Name):
				words = append(words, "--"+f.Name, withheld)
			case f.NoOptDefVal == "":
				words = append(words, "--"+f.Name, v)
			case f.NoOptDefVal == v:
				words = append(words, "--"+f.Name)
			default:
				words = append(words, "--"+f.Name+"="+v)
			}
		}
	})
	if dash >= 0 {
		words = append(words, "--", withheld)
	}
	return commandText(words)
}

// commandText joins words as a shell takes them apart.
func commandText(words []string) string {
	out := make([]string, len(words))
	for i, w := range words {
		out[i] = shellQuoted(anyURL.ReplaceAllString(w, "${1}"+withheld))
	}
	return strings.Join(out, " ")
}

// shellQuoted writes one word. What is no text in it is escaped, as bash, zsh and POSIX.1-2024 read it.
func shellQuoted(w string) string {
	if shellWord.MatchString(w) {
		return w
	}
	if ashlar.Printable(w) == w {
		return "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
	}
	b := []byte("$'")
	for _, c := range []byte(w) {
		if c < ' ' || c > '~' || c == '\'' || c == '\\' {
			b = fmt.Appendf(b, `\%03o`, c)
		} else {
			b = append(b, c)
		}
	}
	return string(b) + "'"
}
