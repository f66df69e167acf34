// Package smbconf reads the smb.conf(5) of a server, and reports the lines that cannot be imported.
// It refuses a file whose shares would allow more access than the server did. It does not use a cluster.
package smbconf

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

// File is what is taken over of a server.
type File struct {
	Name, Workgroup string // "" if it does not say
	Entries         []Entry
	// Notes say what is not, by line.
	Notes []string
	// Commented lists the lines whose value seems to end in a comment.
	Commented []int
}

// Entry is a share of the server.
type Entry struct {
	Line int
	Dir  string // on the server, or in Volume
	// UserDir is the rest of the path, from its first variable on, if each user has a separate directory.
	UserDir string
	// Volume is the GlusterFS or CephFS volume that has Dir, and Cluster says how Samba reached it. Both are
	// empty for a directory of the server itself.
	Volume, Cluster string
	Share           admin.Share // without Volume and Path, and not checked
}

// fileMax is the longest file that is read, in bytes.
const fileMax = 1 << 20

// remark is something to say of a line.
type remark struct {
	line int
	text string
}

type parser struct {
	global       *section
	sections     []*section
	byName       map[string]*section
	omitted      map[string]parameter // the harmless parameters of [global]
	notes, errs  []remark
	malformed    []int             // lines that are neither a section nor a parameter
	trailing     map[int]parameter // by line, the parameters that may end in a comment
	dropComments bool              // read the file as its author may have meant it
}

func (p *parser) note(line int, format string, a ...any) {
	p.notes = append(p.notes, remark{line, fmt.Sprintf(format, ashlar.PrintableArgs(a)...)})
}

func (p *parser) fail(line int, format string, a ...any) {
	p.errs = append(p.errs, remark{line, fmt.Sprintf(format, ashlar.PrintableArgs(a)...)})
}

// byLine has each remark once, though many shares may inherit its line.
func byLine(all []remark) (out []string) {
	slices.SortFunc(all, func(a, b remark) int { return cmp.Or(cmp.Compare(a.line, b.line), cmp.Compare(a.text, b.text)) })
	for _, r := range slices.Compact(all) {
		out = append(out, fmt.Sprintf("line %d: %s", r.line, r.text))
	}
	return out
}

// Read reads a file. The error names all that can be neither taken over nor left out.
func Read(r io.Reader) (f File, err error) {
	b, err := io.ReadAll(io.LimitReader(r, fileMax+1))
	if err != nil {
		return f, err
	}
	if len(b) > fileMax {
		return f, ashlar.E("read", ashlar.TooBig, "", fmt.Errorf("the file is larger than the limit of %d bytes for an smb.conf", fileMax))
	}
	text := decode(b)
	if strings.ContainsRune(text, 0) {
		return f, ashlar.E("read", ashlar.Invalid, "", errors.New("the file is not text: save it as UTF-8"))
	}
	f, p := parse(text, false)
	f.Commented = p.explainComments(text)
	f.Notes = byLine(p.notes)
	var errs []error
	for _, text := range byLine(p.errs) {
		errs = append(errs, ashlar.E("", ashlar.Invalid, "", errors.New(text)))
	}
	return f, errors.Join(errs...)
}

// parse reads the text of a file. The parser has the notes and the errors.
func parse(text string, dropComments bool) (f File, p *parser) {
	p = &parser{global: &section{own: map[string]parameter{}}, byName: map[string]*section{}, omitted: map[string]parameter{}}
	p.trailing, p.dropComments = map[int]parameter{}, dropComments
	p.read(text)
	p.checkDomain()
	f.Name, f.Workgroup = p.serverName("netbiosname"), p.serverName("workgroup")
	for _, s := range p.sections {
		if why := p.leftOut(s); why != "" {
			p.note(s.line, "[%s] is left out: %s", s.name, why)
		} else if strings.EqualFold(s.name, admin.HomesShare) {
			f.Entries = append(f.Entries, p.homes(s)...)
		} else {
			f.Entries = append(f.Entries, p.entry(s))
		}
	}
	if len(p.sections) > 0 { // otherwise this is no smb.conf at all
		for _, line := range p.malformed {
			p.fail(line, "expected [SECTION] or NAME = VALUE; a comment begins with # or ;")
		}
	}
	return f, p
}

func (p *parser) serverName(key string) string {
	v := p.global.get(key)
	if strings.Contains(v.value, "%") {
		p.note(v.line, "%s is left out: it contains a %% variable, but must be the same for all gateways and clients", v.name)
		return ""
	}
	return unquoted(v.value)
}

// flag is the value of a parameter that says yes or no.
func (p *parser) flag(s *section, key string, unset bool) bool {
	v := s.get(key)
	if v.line == 0 {
		return unset
	}
	inverse := key == "readonly" && bare(v.name) != key
	switch bare(v.value) {
	case "yes", "true", "on", "1":
		return !inverse
	case "no", "false", "off", "0":
		return inverse
	}
	p.fail(v.line, "%s = %.40s: expected yes or no", v.name, v.value)
	return unset
}

// leftOut says why a section is no shared directory, "" if it is one.
func (p *parser) leftOut(s *section) string {
	switch name := strings.ToLower(s.name); {
	case name == "printers" || name == "print$" || p.flag(s, "printable", false):
		return "printing is not supported"
	case name == "ipc$":
		p.checkIPC(s)
		return "Samba provides it automatically"
	case !p.flag(s, "available", true) || !p.flag(s, "-valid", true):
		return "the share is disabled"
	case s.get("msdfsproxy").value != "":
		return "it is a DFS proxy for a share on another server"
	case s.get("path").value == "" && name != admin.HomesShare:
		return "it has no path"
	}
	return ""
}

func (p *parser) entry(s *section) Entry {
	e := Entry{Line: s.line, Share: admin.Share{
		Name: s.name, Comment: unquoted(s.get("comment").value), Users: list(s.get("validusers").value),
		ReadOnly: p.flag(s, "readonly", true), Guest: p.flag(s, "guestok", false), Hidden: !p.flag(s, "browseable", true),
		Mode: admin.ShareLocks, Options: map[string]string{},
	}}
	p.setDir(s, &e)
	if v := s.get("comment"); strings.Contains(v.value, "%") {
		p.note(v.line, "%s is imported as text: variables in it are not replaced", v.name)
	}
	for _, name := range admin.ShareOptions() {
		if v := s.get(keyOf(name)); v.value != "" {
			e.Share.Options[name] = v.value
		}
	}
	if !slices.Contains(modules(s.get("vfsobjects")), "fruit") || !p.flag(s, keyOf(admin.TimeMachineOption), false) {
		delete(e.Share.Options, admin.TimeMachineOption)
		delete(e.Share.Options, admin.TimeMachineSizeOption)
	}
	if e.Share.TimeMachine() || !p.flag(s, "posixlocking", true) && p.flag(s, "durablehandles", true) {
		e.Share.Mode = admin.ShareDurable
	}
	for _, params := range []map[string]parameter{s.inherited, s.own} {
		for key := range params {
			if v := s.get(key); imported.has(key) && !utf8.ValidString(v.value) {
				p.fail(v.line, "%s is not in UTF-8: convert the file, for example with `iconv -f ISO-8859-1 -t UTF-8`", v.name)
			}
		}
	}
	e.Volume, e.Cluster = p.volume(s)
	p.checkAccess(s, &e.Share)
	return e
}

// volume finds the GlusterFS or CephFS volume that Samba reached without mounting it.
func (p *parser) volume(s *section) (name, cluster string) {
	value := func(key string) string { return unquoted(cmp.Or(s.get(key).value, p.global.get(key).value)) }
	for _, module := range modules(s.get("vfsobjects")) {
		switch module {
		case "glusterfs":
			return cmp.Or(strings.ReplaceAll(value("glusterfs:volume"), "%S", s.name), s.name), value("glusterfs:volfile_server")
		case "ceph", "ceph_new":
			return cmp.Or(value(module+":filesystem"), "cephfs"), value(module + ":config_file")
		}
	}
	return "", ""
}
