package console

import (
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar"
)

// visible escapes what a page has that is no text, from whichever name or message: html/template
// lets through the marks that turn the direction of writing, and what a terminal would obey.
func visible(page []byte) []byte {
	var out []byte
	done := 0
	for i := 0; i < len(page); {
		if c := page[i]; ' ' <= c && c <= '~' || c == '\n' || c == '\r' || c == '\t' {
			i++
			continue
		}
		r, n := utf8.DecodeRune(page[i:])
		if !strconv.IsPrint(r) || n == 1 {
			out, done = append(append(out, page[done:i]...), ashlar.Escaped(string(page[i:i+n]))...), i+n
		}
		i += n
	}
	if done == 0 {
		return page
	}
	return append(out, page[done:]...)
}

// quoted returns a value as a field can hold it. A browser drops line ends from one and replaces
// what is no UTF-8, which would make it the name of something else.
func quoted(value string) string {
	if strings.HasPrefix(value, `"`) && value != `""` {
		return strconv.Quote(value)
	}
	return ashlar.Printable(value)
}

// unquoted undoes quoted. It leaves "" for Commands to tell from a field that is left empty.
func unquoted(field string) string {
	if value, err := strconv.Unquote(field); err == nil && field[0] == '"' && value != "" {
		return value
	}
	return field
}

// phrase is a part of a sentence: words, followed by the label of a field, or by a command and the address of its form.
type phrase struct{ Words, Field, Command, URL string }

var (
	// inProse finds commands in what commands print, inAdvice in what is to be done about a problem.
	// The first group is words that stay.
	inProse  = regexp.MustCompile("()`(ashlar [^`\n]+)`")
	inAdvice = regexp.MustCompile(`(^|[:;] | && )(ashlar [^;,()&]*[^;,()& ])`)
)

func phrases(s string, commands *regexp.Regexp) (out []phrase) {
	done := 0
	for _, m := range commands.FindAllStringSubmatchIndex(s, -1) {
		out, done = append(out, phrase{Words: s[done:m[3]]}, phrase{Command: s[m[4]:m[5]]}), m[1]
	}
	return append(out, phrase{Words: s[done:]})
}

// advice has the commands of a problem's next step lead to their forms.
func (v *pageView) advice(next string) []phrase {
	out := phrases(ashlar.Escaped(next), inAdvice)
	for i, p := range out {
		command := strings.TrimSuffix(p.Command, " --wait") // the pages show the progress instead
		words := strings.Fields(strings.TrimPrefix(command, "ashlar "))
		for n := range words {
			c, args := v.conf.Commands.List()[strings.Join(words[:n+1], " ")], words[n+1:]
			if c != nil && v.denial(c) == "" && len(args) <= len(c.Args) && !strings.Contains(command, " -") {
				out[i].URL = v.formOf(Call{Name: c.Name, Args: args})
			}
		}
	}
	return out
}
