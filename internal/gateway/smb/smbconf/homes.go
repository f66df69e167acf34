package smbconf

import (
	"cmp"
	"path"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
)

// usualHome stands for the home directory in the old server's passwd(5), which the import cannot read.
const usualHome = "/home/"

// homes returns the entry of the section [homes], or nothing if the section cannot be imported. Most distributions
// ship the section whether or not it is used, so it never makes the import fail.
func (p *parser) homes(s *section) []Entry {
	before := len(p.errs)
	e := p.entry(s)
	if len(p.errs) == before {
		return []Entry{e}
	}
	for _, r := range p.errs[before:] {
		p.note(r.line, "[%s] is left out: %s", s.name, r.text)
	}
	p.errs = p.errs[:before]
	return nil
}

// setDir reads the path of a share.
func (p *parser) setDir(s *section, e *Entry) {
	v := s.get("path")
	dir, line, user := unquoted(v.value), cmp.Or(v.line, s.line), "%S"
	if !e.Share.IsHomes() {
		dir, user = strings.ReplaceAll(dir, "%S", s.name), "%U"
	} else if dir == "" {
		dir = "%H"
	}
	if rest, found := strings.CutPrefix(dir, "%H"); found {
		dir = usualHome + user + rest
		p.note(line, "[%s] uses the home directories of the Unix accounts, which are assumed to be %sUSER: set `path` if they are elsewhere", s.name, usualHome)
	}
	probe := admin.Share{Name: s.name, Volume: "old", Path: path.Clean(dir)}
	e.Dir, e.UserDir = probe.SplitPath()
	switch {
	case !path.IsAbs(dir) || strings.Contains(dir, "%") && (!probe.PerUser() || probe.Check() != nil):
		p.fail(line, "path must be an absolute path; it may contain %%U or %%u, and with them %%D and %%G, but only as whole components")
	case e.Share.IsHomes() && !probe.PerUser():
		p.fail(line, "path must contain %%S, %%U or %%u, so that each user has a separate directory")
	case probe.PerUser():
		p.note(line, "[%s] has a directory for each user: gateways create a missing directory when its user connects", s.name)
		if e.Share.Guest {
			e.Share.Guest = false
			p.note(s.get("guestok").line, "[%s] does not allow guests, because it has a directory for each user", s.name)
		}
	}
}
