package command

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ashlarfs/ashlar"
)

// Redacted replaces a possible secret in the event log.
const Redacted = "***"

var (
	// secretFlag matches the names of flags whose values are withheld.
	secretFlag = regexp.MustCompile(`(^|-)(join|token|secret|password|header|url)$`)
	// anyURL matches a URL, with its scheme: the rest is often all that a webhook asks for.
	anyURL    = regexp.MustCompile(`(?s)(\w+://).*`)
	shellWord = regexp.MustCompile(`^[\pL\pN_@%+=:,./*-]+$`)
)

// LoggedCommand returns a command line for the event log. It is built from the parsed flags, so that no spelling of a
// flag can leak a secret. The arguments after -- belong to another program, and are redacted.
func LoggedCommand(c *cobra.Command, args []string) string {
	words := strings.Fields(c.CommandPath())
	if c.DisableFlagParsing {
		return CommandText(words)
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
				words = append(words, "--"+f.Name, Redacted)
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
		words = append(words, "--", Redacted)
	}
	return CommandText(words)
}

// CommandText joins words as a shell takes them apart.
func CommandText(words []string) string {
	out := make([]string, len(words))
	for i, w := range words {
		out[i] = ShellQuoted(anyURL.ReplaceAllString(w, "${1}"+Redacted))
	}
	return strings.Join(out, " ")
}

// ShellQuoted quotes one word. It escapes unprintable bytes in the syntax of bash, zsh and POSIX.1-2024.
func ShellQuoted(w string) string {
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
