package ashlar

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Printable returns a name in a form that is safe to print. If the name contains unprintable
// characters or invalid UTF-8, it is quoted like a Go string. Use Printable for names of files and
// initiators, which can contain line breaks and terminal escape sequences.
func Printable(s string) string {
	if !plain(s) {
		return strconv.Quote(s)
	}
	return s
}

// Escaped replaces unprintable characters and invalid UTF-8 in s with Go escape sequences. Unlike
// [Printable], it adds no quotes, so it is suitable for whole sentences.
func Escaped(s string) string {
	if plain(s) {
		return s
	}
	q := strconv.Quote(s)
	return strings.ReplaceAll(q[1:len(q)-1], `\"`, `"`)
}

// PrintableArgs returns a copy of the arguments for a format string, with [Printable] applied to
// every string and [Name].
func PrintableArgs(args []any) []any {
	out := slices.Clone(args)
	for i, a := range out {
		switch a := a.(type) {
		case string:
			out[i] = Printable(a)
		case Name:
			out[i] = Printable(string(a))
		}
	}
	return out
}

// plain tells whether all of s is text that shows as itself.
func plain(s string) bool {
	for i, r := range s {
		if r == utf8.RuneError && !strings.HasPrefix(s[i:], string(utf8.RuneError)) || !strconv.IsPrint(r) {
			return false
		}
	}
	return true
}

// Name is a file name or path that is encoded in JSON without loss. Bytes that are not valid UTF-8
// become \udc80 to \udcff, as with Python's surrogateescape, so different names always have
// different encodings.
type Name string

func (n Name) MarshalJSON() ([]byte, error) {
	b := []byte{'"'}
	for s := string(n); s != ""; {
		text := 0
		for text < len(s) {
			r, size := utf8.DecodeRuneInString(s[text:])
			if r == utf8.RuneError && size == 1 {
				break
			}
			text += size
		}
		q, err := json.Marshal(s[:text])
		if err != nil {
			return nil, err
		}
		b = append(b, q[1:len(q)-1]...)
		if s = s[text:]; s != "" {
			b = fmt.Appendf(b, `\udc%02x`, s[0])
			s = s[1:]
		}
	}
	return append(b, '"'), nil
}
