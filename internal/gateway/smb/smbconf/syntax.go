package smbconf

import (
	"iter"
	"maps"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/sys/textenc"
)

// parameter is a line NAME = VALUE.
type parameter struct {
	line        int
	name, value string
}

// section is [NAME], with its parameters by their keys.
type section struct {
	line      int
	name      string
	own       map[string]parameter
	inherited map[string]parameter // from [global] as it was when this began, or by copy
}

func (s *section) get(key string) parameter {
	if p, ok := s.own[key]; ok {
		return p
	}
	return s.inherited[key]
}

// synonyms are those of `testparm --show-all-parameters`, as far as they matter here.
var synonyms = map[string]string{
	"allowhosts": "hostsallow", "denyhosts": "hostsdeny", "browsable": "browseable", "casesignames": "casesensitive",
	"createmode": "createmask", "directorymode": "directorymask", "directory": "path", "group": "forcegroup",
	"public": "guestok", "onlyguest": "guestonly", "printok": "printable", "smbencrypt": "serversmbencrypt", "vfsobject": "vfsobjects",
	"exec": "preexec", "root": "rootdirectory", "rootdir": "rootdirectory", "default": "defaultservice", "preload": "autoservices",
	"minprotocol": "serverminprotocol", "maxprotocol": "servermaxprotocol", "protocol": "servermaxprotocol",
	"writeable": "readonly", "writable": "readonly", "writeok": "readonly", // the other way round: see flag
}

func isBlank(r rune) bool { return strings.ContainsRune(" \t\n\v\f", r) }

// squeeze leaves one blank between words, and none around them.
func squeeze(s string) string { return strings.Join(strings.FieldsFunc(s, isBlank), " ") }

// bare is a parameter's name without case and blanks, which do not count.
func bare(name string) string { return strings.ToLower(strings.Join(strings.Fields(name), "")) }

// keyOf is the same for all names of a parameter.
func keyOf(name string) string {
	if key, ok := synonyms[bare(name)]; ok {
		return key
	}
	return bare(name)
}

// decode returns the text of a file, whatever editor saved it.
func decode(b []byte) string {
	return strings.NewReplacer("\r\n", "\n", "\r", "\n", "\x1a", "", "\ufeff", "").Replace(textenc.Decode(string(b)))
}

// lines yields the lines that mean something, by their numbers. As in Samba's lib/util/tini.c, only whole
// lines are comments, and any other that ends in \ goes on in the next.
func lines(text string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		all := strings.Split(text, "\n")
		for i := 0; i < len(all); {
			first := i + 1
			if l := squeeze(all[i]); l == "" || l[0] == '#' || l[0] == ';' {
				i++
				continue
			}
			var joined strings.Builder
			for more := true; more && i < len(all); i++ {
				var part string
				part, more = strings.CutSuffix(strings.TrimRightFunc(all[i], isBlank), `\`)
				joined.WriteString(part)
			}
			if !yield(first, squeeze(joined.String())) {
				return
			}
		}
	}
}

// lineMax is the longest line with those that continue it, in bytes.
const lineMax = 16 << 10

// parametersMax bounds the parameters of a section that are kept, which later sections may copy.
const parametersMax = 300

// read cuts a text into sections.
func (p *parser) read(text string) {
	in := p.global
	for n, line := range lines(text) {
		if len(line) > lineMax {
			p.fail(n, "the line is longer than the limit of %d bytes", lineMax)
			return
		}
		if rest, ok := strings.CutPrefix(strings.TrimSpace(line), "["); ok {
			name, _, closed := strings.Cut(rest, "]")
			if !closed {
				p.fail(n, "the section name has no closing ]")
			}
			if in = p.begin(n, squeeze(name)); len(p.sections) > admin.SharesMax {
				p.fail(n, "too many shares: the limit is %d", admin.SharesMax)
				return
			}
		} else if name, value, ok := strings.Cut(line, "="); ok && name != "" {
			p.set(in, p.noteComment(parameter{n, squeeze(name), squeeze(value)}))
		} else {
			p.malformed = append(p.malformed, n)
		}
	}
}

// begin returns the section of a name, which may have begun before.
func (p *parser) begin(line int, name string) *section {
	if b := bare(name); b == "global" || b == "globals" {
		return p.global
	}
	s := p.byName[strings.ToLower(name)]
	if s == nil {
		s = &section{line, name, map[string]parameter{}, maps.Clone(p.global.own)}
		p.sections, p.byName[strings.ToLower(name)] = append(p.sections, s), s
	}
	return s
}

func (p *parser) set(in *section, v parameter) {
	if keyOf(v.name) == "comment" && !utf8.ValidString(v.value) {
		// A comment is only shown, so a wrong guess of its encoding does no harm.
		v.value, _ = charmap.Windows1252.NewDecoder().String(v.value) // it replaces unknown bytes
	}
	switch key := keyOf(v.name); {
	case v.value == "" && (key == "include" || key == "configfile" || key == "copy"): // as `testparm -v` prints them
	case key == "include" || key == "configfile" || key == "configbackend" && bare(v.value) != "file":
		p.fail(v.line, "cannot import the configuration that %s = %s refers to: replace this line with that configuration (`net conf list` prints the registry)", v.name, v.value)
	case key == "copy":
		from := p.byName[strings.ToLower(v.value)]
		if from == nil {
			p.fail(v.line, "cannot copy [%s]: no such section appears before this line", v.value)
			return
		}
		in.inherited = maps.Clone(from.inherited)
		maps.Copy(in.inherited, from.own)
	case whyHarmless(key) != "":
		p.note(v.line, "%s is left out: %s", v.name, whyHarmless(key))
		if in == p.global {
			p.omitted[key] = v
		}
	case len(in.own)+len(in.inherited) > parametersMax:
		p.fail(in.line, "too many parameters in this section: the limit is %d", parametersMax)
	default:
		if key == "serversmbencrypt" && nameList("required, mandatory, force, forced, enforced").has(bare(v.value)) {
			v.value = "required"
		}
		in.own[key] = v
	}
}

// unquoted is a text without the quotes around it, as lpcfg_substituted_string has it.
func unquoted(s string) string {
	if len(s) > 1 && s[0] == '"' && strings.IndexByte(s[1:], '"') == len(s)-2 {
		return s[1 : len(s)-1]
	}
	return s
}

// list cuts a value at blanks, commas and semicolons that are not between quotes.
func list(s string) []string {
	var b strings.Builder
	for i, part := range strings.Split(s, `"`) {
		if i%2 == 0 {
			part = separators.Replace(part)
		}
		b.WriteString(part)
	}
	return strings.FieldsFunc(b.String(), func(r rune) bool { return r == '\n' })
}

var separators = strings.NewReplacer(" ", "\n", ",", "\n", ";", "\n")
