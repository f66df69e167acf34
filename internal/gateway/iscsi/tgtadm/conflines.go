package tgtadm

import (
	"strings"

	"github.com/ashlarfs/ashlar/internal/sys/textenc"
)

// logicalLine is a line of targets.conf that has a meaning, with those that continue it.
type logicalLine struct {
	number int    // of the first of them
	text   string // without comments, and blanks around it
	// cut says that a # right behind a word began a comment, as people who write secrets
	// may not expect.
	cut bool
}

// decode returns the text of a file, whatever editor saved it: with a byte order mark, in
// UTF-16, with the line ends of other systems, with the mark that ended files of DOS.
func decode(b []byte) string {
	s := strings.TrimSuffix(textenc.Decode(string(b)), "\x1a")
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(s)
}

// logicalLineMax is the longest line with those that continue it, in bytes.
const logicalLineMax = 64 << 10

// lineReader cuts a text into lines as Config::General does, which reads tgt's: a # that is not
// escaped begins a comment, anywhere but within a value that stands in quotes; so does /* at
// the beginning of a line, up to a line with */; and what ends in \ goes on in the next line.
type lineReader struct {
	lines  []logicalLine
	joined logicalLine // what goes on in the next line
	open   int         // the line that began the comment of C we are in, or 0
	long   int         // a line that is longer than any may be, or 0
}

func (r *lineReader) read(s string) {
	n := 0
	for l := range strings.Lines(s) {
		n++
		if l = r.withoutBlockComment(strings.TrimSuffix(l, "\n"), n); r.open == 0 {
			r.add(l, n)
		}
		if r.long != 0 {
			return
		}
	}
	r.end()
}

// add takes a line in that is in no comment of C.
func (r *lineReader) add(l string, n int) {
	j := &r.joined
	if j.text == "" {
		j.number = n
	} else {
		l = strings.TrimLeft(l, " \t")
	}
	l = j.text + l
	if len(l) > logicalLineMax {
		r.long = j.number
		return
	}
	end := commentAt(l, len(j.text))
	j.cut = j.cut || end < len(l) && end > 0 && !blank(l[end-1])
	j.text = l[:end]
	if t := strings.TrimRight(j.text, " \t"); strings.HasSuffix(t, `\`) && !strings.HasSuffix(t, `\\`) {
		j.text = strings.TrimSuffix(t, `\`)
		return
	}
	r.end()
}

// end ends a logical line.
func (r *lineReader) end() {
	if r.joined.text = strings.TrimSpace(r.joined.text); r.joined.text != "" {
		r.lines = append(r.lines, r.joined)
	}
	r.joined = logicalLine{}
}

// withoutBlockComment takes comments of C out of line n.
func (r *lineReader) withoutBlockComment(l string, n int) string {
	begin, end := strings.Index(l, "/*"), strings.LastIndex(l, "*/")
	switch {
	case r.open != 0 && end < 0:
	case r.open != 0:
		r.open = 0
		return l[end+len("*/"):]
	case begin >= 0 && end >= begin+len("/*"):
		return l[:begin] + " " + l[end+len("*/"):]
	case begin >= 0 && strings.TrimSpace(l[:begin]) == "":
		r.open = n
	}
	return l
}

// commentAt returns where the comment of a line begins, from some place on, or its end.
func commentAt(l string, from int) int {
	for i := max(from, quotedEnd(l)); i < len(l); i++ {
		if l[i] == '#' && (i == 0 || l[i-1] != '\\') {
			return i
		}
	}
	return len(l)
}

// quotedEnd returns where the value of a line ends, if it stands in quotes as a whole, or 0.
func quotedEnd(l string) int {
	t := strings.TrimLeft(l, " \t")
	t = strings.TrimLeft(strings.TrimPrefix(t, "<"), " \t")
	i := strings.IndexAny(t, " \t=")
	if i < 0 {
		return 0
	}
	v := strings.TrimLeft(strings.TrimPrefix(strings.TrimLeft(t[i:], " \t"), "="), " \t")
	if v == "" || v[0] != '"' && v[0] != '\'' {
		return 0
	}
	for i := 1; i < len(v); i++ {
		switch v[i] {
		case '\\':
			i++
		case v[0]:
			if rest := strings.TrimLeft(v[i+1:], " \t"); rest == "" || rest[0] == '#' || rest[0] == '>' {
				return len(l) - len(v) + i + 1
			}
			return 0
		}
	}
	return 0
}

func blank(c byte) bool { return c == ' ' || c == '\t' }

// cutKey cuts "key value" or "key = value". A value loses the quotes that it stands in, and the
// backslashes that escape.
func cutKey(s string) (key, value string) {
	s = strings.TrimSpace(s)
	i := strings.IndexAny(s, " \t=")
	if i < 0 {
		return s, ""
	}
	key, value = s[:i], strings.TrimSpace(s[i:])
	value = strings.TrimSpace(strings.TrimPrefix(value, "="))
	if n := len(value); n > 1 && value[0] == value[n-1] && (value[0] == '"' || value[0] == '\'' && strings.Count(value, "'") == 2) {
		value = value[1 : n-1]
	}
	return key, unescaped.Replace(value)
}

var (
	unescaped = strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\#`, `#`, `\$`, `$`)
	escaped   = strings.NewReplacer(`\`, `\\`, `"`, `\"`)
)
