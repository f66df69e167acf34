// Package smbconf reads the smb.conf(5) of a server, as people keep it, and says what of it is not
// taken over. It knows of no cluster.
package smbconf

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
)

// File is what is taken over of a server.
type File struct {
	Name, Workgroup string // "" if it does not say
	Entries         []Entry
	// Notes say what is not, by line.
	Notes []string
}

// Entry is a share of the server.
type Entry struct {
	Line  int
	Dir   string       // on the server
	Share client.Share // without Volume and Path, and not checked
}

// fileMax is the longest file that is read, in bytes.
const fileMax = 1 << 20

// known has the keys of the parameters that are looked at.
var known = func() map[string]bool {
	m := map[string]bool{}
	for _, name := range append(client.ShareOptions(),
		"netbios name", "workgroup", "map to guest", "path", "comment", "read only", "guest ok", "browseable", "valid users", "available", "-valid",
		"printable", "posix locking", "durable handles", "dont descend", "preexec close", "root preexec close", "msdfs proxy",
		"server signing") {
		m[keyOf(name)] = true
	}
	return m
}()

// reasons say why parameters are not taken over, by how their keys begin.
var reasons = []struct{ keys, why string }{
	{"clustering ctdb privatedir lockdir statedir cachedir piddir fileid: kernel easupport storedos", "gateways see to that"},
	{"idmap winbind realm security serverrole passdb", "users come by `ashlar smb user add` or `ashlar smb join`"},
	{"logfile logging maxlogsize syslog", "gateways keep Samba's log"},
	{"cups print loadprinters", "there are no printers"},
	{"interfaces bindinterfaces", "clients come by floating addresses: `ashlar address add`"},
	{"vfsobjects", "all shares have the modules for access control lists, streams, Macs and previous versions, and no others"},
	{"shadow:", "previous versions come by `ashlar snapshot schedule add`"},
}

// remark is something to say of a line.
type remark struct {
	line int
	text string
}

type parser struct {
	global      *section
	sections    []*section
	byName      map[string]*section
	notes, errs []remark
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
		return f, ashlar.E("read", ashlar.TooBig, "", fmt.Errorf("an smb.conf has at most %d bytes", fileMax))
	}
	text, err := decode(b)
	if err != nil || strings.ContainsRune(text, 0) {
		return f, ashlar.E("read", ashlar.Invalid, "", errors.New("the file is no text: save it as UTF-8"))
	}
	p := &parser{global: &section{own: map[string]parameter{}}, byName: map[string]*section{}}
	p.read(text)
	f.Name, f.Workgroup = p.serverName("netbiosname"), p.serverName("workgroup")
	for _, s := range p.sections {
		if why := p.leftOut(s); why != "" {
			p.note(s.line, "[%s] is left out: %s", s.name, why)
		} else {
			f.Entries = append(f.Entries, p.entry(s))
		}
	}
	f.Notes = byLine(p.notes)
	var errs []error
	for _, text := range byLine(p.errs) {
		errs = append(errs, ashlar.E("", ashlar.Invalid, "", errors.New(text)))
	}
	return f, errors.Join(errs...)
}

// passOver notes a parameter that is not looked at.
func (p *parser) passOver(in *section, v parameter) {
	key, why := keyOf(v.name), "a share can not have it"
	if in == p.global {
		why = "if it is needed, put it in smb-extra.conf on each gateway"
	}
	for _, r := range reasons {
		if slices.ContainsFunc(strings.Fields(r.keys), func(k string) bool { return strings.HasPrefix(key, k) }) {
			why = r.why
		}
	}
	p.note(v.line, "%s is left out: %s", v.name, why)
}

func (p *parser) serverName(key string) string {
	v := p.global.get(key)
	if strings.Contains(v.value, "%") {
		p.note(v.line, "%s is left out: it is the same for all gateways and clients", v.name)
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
	p.fail(v.line, "%s = %.40s: want yes or no; a comment needs a line of its own", v.name, v.value)
	return unset
}

// leftOut says why a section is no shared directory, "" if it is one.
func (p *parser) leftOut(s *section) string {
	switch name := strings.ToLower(s.name); {
	case name == "homes":
		return "share the directory that has the homes, or each by `ashlar share add USER PATH --users USER`"
	case name == "printers" || name == "print$" || p.flag(s, "printable", false):
		return "there are no printers"
	case name == "ipc$":
		return "Samba has it by itself"
	case !p.flag(s, "available", true) || !p.flag(s, "-valid", true):
		return "it is not available"
	case s.get("msdfsproxy").value != "":
		return "it stands for a share of another server"
	case s.get("path").value == "":
		return "it has no path"
	}
	return ""
}

func (p *parser) entry(s *section) Entry {
	dir := s.get("path")
	e := Entry{Line: s.line, Dir: path.Clean(unquoted(dir.value)), Share: client.Share{
		Name: s.name, Comment: unquoted(s.get("comment").value), Users: list(s.get("validusers").value),
		ReadOnly: p.flag(s, "readonly", true), Guest: p.flag(s, "guestok", false), Hidden: !p.flag(s, "browseable", true),
		Mode: client.ShareLocks, Options: map[string]string{},
	}}
	if e.Dir = strings.ReplaceAll(e.Dir, "%S", s.name); !path.IsAbs(e.Dir) || strings.Contains(e.Dir, "%") {
		p.fail(dir.line, "%s: want one directory for all clients, which begins with / and has no %%", dir.name)
	}
	if !p.flag(s, "posixlocking", true) && p.flag(s, "durablehandles", true) {
		e.Share.Mode = client.ShareDurable
	}
	for _, name := range client.ShareOptions() {
		if v := s.get(keyOf(name)); v.value != "" {
			e.Share.Options[name] = v.value
		}
	}
	p.access(s, &e.Share)
	return e
}

// access looks for ways in which a share would let in more than the server did.
func (p *parser) access(s *section, share *client.Share) {
	for _, key := range []string{"dontdescend", "preexecclose", "rootpreexecclose"} {
		if v := s.get(key); v.value != "" && (key == "dontdescend" || p.flag(s, key, false)) {
			p.fail(v.line, "%s keeps clients out, and a share can not have it: remove the line if they may come in", v.name)
		}
	}
	// In [global] these hold for connections, whatever a share says.
	for _, key := range []string{"hostsallow", "hostsdeny", "serversmbencrypt"} {
		all := p.global.get(key)
		binds := key != "serversmbencrypt" || bare(all.value) == "required" || bare(all.value) == "mandatory"
		if binds && all.value != "" && !strings.EqualFold(all.value, s.get(key).value) {
			p.fail(all.line, "%s holds for [%s] besides its own: say in each share what holds for it, and remove this line", all.name, s.name)
		}
	}
	if v := p.global.get("serversigning"); bare(v.value) == "mandatory" || bare(v.value) == "required" || bare(v.value) == "forced" {
		p.fail(v.line, "%s keeps clients out, and a share can not have it: move the line to smb-extra.conf on each gateway", v.name)
	}
	if how := bare(p.global.get("maptoguest").value); share.Guest && len(share.Users) == 0 && how != "baduser" && how != "badpassword" {
		p.note(s.line, "[%s] lets guests in, and here everybody who gives an unknown name is one", s.name)
	}
}
