// Package exportfs reads the exports(5) of a server whose kernel serves NFS, as people keep
// it, and says what of it means nothing here. It knows of no cluster.
package exportfs

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/sys/textenc"
)

// Entry is an exported directory of the server.
type Entry struct {
	Line int
	Path string
	// Mount is the path by which clients of NFS 4 mount it.
	Mount string
	Rules []admin.ExportRule
}

// FileMax is the longest file that is read, in bytes.
const FileMax = 1 << 20

// Parse reads a file. notes names the options that mean nothing here; the error names all that can not be
// taken over. Without resolve that is names of machines, too.
func Parse(text []byte, resolve Resolver) (entries []Entry, notes []string, err error) {
	if len(text) > FileMax {
		return nil, nil, ashlar.E("exports", ashlar.TooBig, "", fmt.Errorf("the exports file is larger than the limit of %d bytes", FileMax))
	}
	if text = textenc.Decode(text); bytes.IndexByte(text, 0) >= 0 {
		return nil, nil, ashlar.E("exports", ashlar.Invalid, "", errors.New("the exports file is binary: save it as UTF-8 text"))
	}
	p := &parser{resolve: resolve, noted: map[string]bool{}, byPath: map[string]int{}}
	s := string(text)
	s = strings.ReplaceAll(strings.ReplaceAll(s, "\r\n", "\n"), "\r", "\n")
	var all []string
	n, first := 0, 1
	for line := range strings.SplitSeq(s+"\n", "\n") { // the last is empty, and so goes on in none
		n++
		more, goesOn, err := words(line)
		if all = append(all, more...); err != nil {
			p.fail(n, "%v", err)
			all = nil
		}
		if !goesOn {
			p.entry(first, all)
			all, first = nil, n+1
		}
	}
	p.relative()
	return p.entries, p.notes, errors.Join(p.errs...)
}

type parser struct {
	resolve Resolver
	entries []Entry
	byPath  map[string]int
	notes   []string
	noted   map[string]bool
	errs    []error
	top     string // the directory that clients of NFS 4 see as the root, "" for none
	topLine int
}

func (p *parser) fail(line int, format string, a ...any) {
	p.errs = append(p.errs, ashlar.E("exports", ashlar.Invalid, fmt.Sprint("line ", line), fmt.Errorf(format, ashlar.PrintableArgs(a)...)))
}

// note says something once.
func (p *parser) note(line int, format string, a ...any) {
	if text := fmt.Sprintf(format, ashlar.PrintableArgs(a)...); !p.noted[text] {
		p.noted[text] = true
		p.notes = append(p.notes, fmt.Sprintf("line %d: %s", line, text))
	}
}

// words splits a line at blanks. A word may be quoted, as a whole or in part, and hold octal escapes; a
// comment begins with # where a word could. A backslash that ends a line, and no comment, has the entry go on in the next.
func words(line string) (out []string, goesOn bool, err error) {
	line, goesOn = strings.CutSuffix(strings.TrimRight(line, " \t"), `\`)
	var word strings.Builder
	in, quoted := false, false
	for i := 0; i < len(line); i++ {
		switch c := line[i]; {
		case c == '"':
			in, quoted = true, !quoted
		case !quoted && (c == ' ' || c == '\t' || c == '\v' || c == '\f'):
			if in {
				out = append(out, word.String())
				word.Reset()
				in = false
			}
		case !quoted && !in && c == '#':
			return out, false, nil
		case c == '\\' && i+3 < len(line):
			if n, err := strconv.ParseUint(line[i+1:i+4], 8, 8); err == nil {
				c, i = byte(n), i+3
			}
			in = true
			word.WriteByte(c)
		default:
			in = true
			word.WriteByte(c)
		}
	}
	if quoted {
		return nil, false, errors.New("a closing quotation mark is missing")
	}
	if in {
		out = append(out, word.String())
	}
	return out, goesOn, nil
}

// entry reads a directory, and clients with their options.
func (p *parser) entry(line int, all []string) {
	if len(all) == 0 {
		return
	}
	dir, clients := path.Clean(all[0]), all[1:]
	if !path.IsAbs(dir) || strings.ContainsAny(dir, "\x00\n") {
		p.fail(line, "%q is not an absolute path", all[0])
		return
	}
	if !slices.ContainsFunc(clients, func(c string) bool { return !strings.HasPrefix(c, "-") }) {
		p.note(line, "%s lists no client, so it is exported to all clients", dir)
		clients = append(slices.Clone(clients), "*")
	}
	defaults := usual
	for _, c := range clients {
		if list, ok := strings.CutPrefix(c, "-"); ok {
			p.options(line, dir, list, &defaults)
			continue
		}
		host, list, opened := strings.Cut(c, "(")
		list, closed := strings.CutSuffix(list, ")")
		if opened && !closed {
			p.fail(line, "%s: missing ); the option list must not contain spaces", c)
			return
		}
		if host == "" {
			p.note(line, "%s has a space before it, so these options apply to all clients", c)
		}
		whom, err := p.addresses(line, host)
		if err != nil {
			p.fail(line, "%v", err)
			continue
		}
		t := defaults
		p.options(line, dir, list, &t)
		for _, to := range whom {
			p.add(line, dir, t.rule(to))
		}
	}
}

// add adds a rule to those that a directory has from this line and earlier ones.
func (p *parser) add(line int, dir string, r admin.ExportRule) {
	at, there := p.byPath[dir]
	if !there {
		at, p.byPath[dir] = len(p.entries), len(p.entries)
		p.entries = append(p.entries, Entry{Line: line, Path: dir, Mount: dir})
	}
	e := &p.entries[at]
	for _, o := range e.Rules {
		switch {
		case o == r:
			return
		case o.To == r.To:
			p.fail(line, "client %s is listed twice with different options", r.To)
			return
		case within(r.To, o.To): // here the narrower would hold
			p.note(line, "the rule for %s is omitted from %s: the earlier network %s contains it, and in an exports file the first matching network applies", r.To, dir, o.To)
			return
		}
	}
	if len(e.Rules) == admin.ExportRulesMax {
		p.fail(line, "%s has more than %d clients: list networks instead of single addresses", dir, admin.ExportRulesMax)
		return
	}
	e.Rules = append(e.Rules, r)
}

// within tells whether both are networks, and the first is a part of the second.
func within(inner, outer string) bool {
	i, _ := netip.ParsePrefix(inner)
	o, _ := netip.ParsePrefix(outer)
	return o.Contains(i.Addr()) && i.Bits() >= o.Bits()
}

// relative has clients find exports by the paths that they know, if these begin at an export with fsid=0.
func (p *parser) relative() {
	if p.top == "" {
		return
	}
	for i := range p.entries {
		e := &p.entries[i]
		if rest, below := strings.CutPrefix(e.Path, strings.TrimSuffix(p.top, "/")); below && (rest == "" || rest[0] == '/') {
			e.Mount = "/" + strings.TrimPrefix(rest, "/")
		}
	}
	if p.top != "/" {
		p.note(p.topLine, "because of fsid=0, clients mount %s as / and its subdirectories relative to it. This now also applies to NFS 3 clients, which used the full path. "+
			"To use full paths for all clients, remove fsid=0", p.top)
	}
}
