// Package exportfs reads the exports(5) of a server whose kernel serves NFS, as people keep
// it, and says what of it means nothing here. It knows of no cluster.
package exportfs

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
)

// Entry is an exported directory of the server.
type Entry struct {
	Line int
	Path string
	// Mount is the path by which clients of NFS 4 mount it.
	Mount string
	Rules []client.ExportRule
}

// fileMax is the longest file that is read, in bytes.
const fileMax = 1 << 20

// idle are options that change nothing here, and why.
var idle = map[string]string{
	"sync": "", "rw": "", "ro": "", "secure": "", "no_all_squash": "", "root_squash": "", // defaults, or looked at
	"async":         "what clients are told is durable is durable",
	"wdelay":        "writes do not wait for others",
	"no_wdelay":     "writes do not wait for others",
	"subtree_check": "file handles say by which export they were given", "no_subtree_check": "file handles say by which export they were given",
	"hide": "exports within others are seen", "nohide": "exports within others are seen", "crossmnt": "exports within others are seen",
	"acl": "NFS 4.1 clients have no POSIX lists", "no_acl": "NFS 4.1 clients have no POSIX lists",
	"auth_nlm": "there are no locks of NFS 3", "no_auth_nlm": "there are no locks of NFS 3", "secure_locks": "there are no locks of NFS 3", "insecure_locks": "there are no locks of NFS 3",
	"pnfs": "there are no layouts", "no_pnfs": "there are no layouts",
	"mountpoint": "a volume is there or not", "mp": "a volume is there or not",
	"fsid": "volumes have numbers of their own", "uuid": "volumes have numbers of their own",
}

// Parse reads a file. notes names the options that mean nothing here; the error names all that can not be
// taken over.
func Parse(text []byte) (entries []Entry, notes []string, err error) {
	if len(text) > fileMax {
		return nil, nil, ashlar.E("read", ashlar.TooBig, "", fmt.Errorf("an exports file of %d bytes", len(text)))
	}
	p := &parser{noted: map[string]bool{}}
	s := strings.TrimPrefix(string(text), "\ufeff")
	s = strings.ReplaceAll(strings.ReplaceAll(s, "\r\n", "\n"), "\r", "\n")
	lines := strings.Split(s, "\n")
	for i := 0; i < len(lines); i++ {
		first, line := i+1, lines[i]
		for strings.HasSuffix(line, `\`) && i+1 < len(lines) {
			i++
			line = strings.TrimSuffix(line, `\`) + lines[i]
		}
		p.line(first, line)
	}
	p.relative()
	return p.entries, p.notes, errors.Join(p.errs...)
}

type parser struct {
	entries []Entry
	notes   []string
	noted   map[string]bool
	errs    []error
	top     string // the directory that clients of NFS 4 see as the root, "" for none
}

func (p *parser) fail(line int, format string, a ...any) {
	p.errs = append(p.errs, ashlar.E("exports", ashlar.Invalid, fmt.Sprint("line ", line), fmt.Errorf(format, ashlar.PrintableArgs(a)...)))
}

func (p *parser) note(line int, what, why string) {
	if !p.noted[what] {
		p.noted[what] = true
		p.notes = append(p.notes, fmt.Sprintf("line %d: %s means nothing here: %s", line, ashlar.Printable(what), why))
	}
}

// words splits a line at blanks. A word may be quoted, as a whole or in part, and hold octal escapes; a
// comment begins with # where a word could.
func words(line string) (out []string, err error) {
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
			return out, nil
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
		return nil, errors.New("a quotation mark is missing")
	}
	if in {
		out = append(out, word.String())
	}
	return out, nil
}

// line reads one entry: a directory, and clients with their options.
func (p *parser) line(n int, line string) {
	all, err := words(line)
	if err != nil {
		p.fail(n, "%v", err)
	}
	if len(all) == 0 {
		return
	}
	e := Entry{Line: n, Path: path.Clean(all[0])}
	if !path.IsAbs(e.Path) || strings.ContainsAny(e.Path, "\x00\n") {
		p.fail(n, "%q is no path from the root", all[0])
		return
	}
	e.Mount = e.Path
	if i := slices.IndexFunc(p.entries, func(o Entry) bool { return o.Path == e.Path }); i >= 0 {
		p.fail(n, "%s is exported by line %d already; put the clients there", e.Path, p.entries[i].Line)
		return
	}
	defaults := ""
	clients := all[1:]
	if len(clients) == 0 || len(clients) == 1 && strings.HasPrefix(clients[0], "-") {
		clients = append(slices.Clone(clients), "*") // everybody
	}
	for _, c := range clients {
		if options, ok := strings.CutPrefix(c, "-"); ok {
			defaults = options
			continue
		}
		host, options, _ := strings.Cut(c, "(")
		if host == "" {
			p.notes = append(p.notes, fmt.Sprintf("line %d: %s, with a blank before it, is for everybody", n, ashlar.Printable(c)))
		}
		to, err := address(host)
		if err != nil {
			p.fail(n, "%v", err)
			continue
		}
		r := client.ExportRule{To: to, ReadOnly: true, Squash: client.SquashRoot, UID: client.Nobody, GID: client.Nobody}
		p.options(n, e.Path, defaults, &r)
		p.options(n, e.Path, strings.TrimSuffix(options, ")"), &r)
		if slices.ContainsFunc(e.Rules, func(o client.ExportRule) bool { return o.To == r.To }) {
			p.fail(n, "%s has options twice", r.To)
			continue
		}
		e.Rules = append(e.Rules, r)
	}
	if len(e.Rules) > 0 {
		p.entries = append(p.entries, e)
	}
}

// address converts who may mount. Names are not asked for: they would have to mean the same on every gateway
// for ever.
func address(host string) (string, error) {
	if host == "" || host == "*" {
		return client.AllAddresses, nil
	}
	if a, mask, ok := strings.Cut(host, "/"); ok && strings.Contains(mask, ".") { // 10.0.0.0/255.0.0.0
		m, err := netip.ParseAddr(mask)
		if err != nil || !m.Is4() {
			return "", fmt.Errorf("%q is no network", host)
		}
		b := m.As4()
		ones := binary.BigEndian.Uint32(b[:])
		length := bits.LeadingZeros32(^ones)
		if ones<<length != 0 {
			return "", fmt.Errorf("%q is no network", host)
		}
		host = fmt.Sprint(a, "/", length)
	}
	to, err := client.ParseAddressRule(host)
	if err != nil {
		return "", fmt.Errorf("%q is a name: give the address of that machine, or its network", host)
	}
	if n, err := netip.ParsePrefix(to); err == nil {
		to = n.Masked().String()
	}
	return to, nil
}

// options applies a list. What follows a sec= in it is for those flavors alone, and a rule here is the same for all.
func (p *parser) options(line int, dir, list string, r *client.ExportRule) {
	var flavors []string
	var earlier []client.ExportRule
	for o := range strings.SplitSeq(list, ",") {
		o = strings.TrimSpace(o)
		if value, is := strings.CutPrefix(o, "sec="); is {
			if flavors != nil {
				earlier = append(earlier, *r)
			}
			flavors = append(flavors, strings.Split(value, ":")...)
			if slices.Contains(flavors, client.SecSys) { // which lets in who says nothing of himself, too
				flavors = slices.DeleteFunc(flavors, func(f string) bool { return f == "none" })
			}
			o = "sec=" + strings.Join(flavors, ":")
		}
		p.option(line, dir, o, r)
	}
	if slices.ContainsFunc(earlier, func(e client.ExportRule) bool { return e.ReadOnly != r.ReadOnly || e.Squash != r.Squash }) {
		p.fail(line, "%s: flavors have options of their own: give all the same, or leave some out", list)
	}
}

// option applies one option.
func (p *parser) option(line int, dir, o string, r *client.ExportRule) {
	name, value, _ := strings.Cut(o, "=")
	id := func(to *uint32) {
		n, err := strconv.ParseInt(value, 10, 64) // -2 is nobody, too
		if err != nil || n < -1<<31 || n >= 1<<32 {
			p.fail(line, "%s: want a number", o)
		}
		*to = uint32(n)
	}
	switch name {
	case "":
	case "rw":
		r.ReadOnly = false
	case "ro":
		r.ReadOnly = true
	case "root_squash":
		r.Squash = client.SquashRoot
	case "no_root_squash":
		r.Squash = client.SquashNone
	case "all_squash":
		r.Squash = client.SquashAll
	case "anonuid":
		id(&r.UID)
	case "anongid":
		id(&r.GID)
	case "insecure":
		r.AnyPort = true
	case "secure":
		r.AnyPort = false
	case "sec", "xprtsec":
		sec, xprtsec := value, r.Xprtsec
		if name == "xprtsec" {
			sec, xprtsec = r.Sec, value
		}
		if value == "" {
			p.fail(line, "%s: a list is missing", o)
		} else if err := r.SetSecurity(sec, xprtsec); err != nil {
			p.fail(line, "%v", err)
		}
	case "fsid":
		if value == "0" || value == "root" {
			p.top = dir
			return
		}
		p.note(line, "fsid", idle["fsid"])
	default:
		why, known := idle[name]
		if !known {
			p.fail(line, "option %q is not there", o)
		} else if why != "" {
			p.note(line, name, why)
		}
	}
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
}
