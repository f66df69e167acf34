package smbconf

import (
	"maps"
	"strings"

	"github.com/ashlarfs/ashlar/client"
)

// checkAccess fails for everything that would let a share admit more than the old server did.
func (p *parser) checkAccess(s *section, share *client.Share) {
	// Parameters of the server and of modules apply wherever [global] stands in the file.
	effective := maps.Clone(p.global.own)
	maps.Copy(effective, s.inherited)
	maps.Copy(effective, s.own)
	for key, v := range effective {
		if !imported.has(key) {
			p.checkOmitted(key, v, share)
		}
	}
	for key, v := range p.global.own {
		if _, overridden := s.own[key]; !overridden && v.line > s.line && v != s.get(key) {
			p.checkLateDefault(key, v, s)
		}
		if _, restricts := restrictions[key]; restricts && serverWide.has(key) {
			p.checkOmitted(key, v, share)
		}
	}
	// In [global] these hold for connections, whatever a share says.
	for _, key := range []string{"hostsallow", "hostsdeny", "serversmbencrypt"} {
		all := p.global.get(key)
		binds := key != "serversmbencrypt" || all.value == "required"
		if binds && all.value != "" && !strings.EqualFold(all.value, s.get(key).value) {
			p.fail(all.line, "%s holds for [%s] besides its own: say in each share what holds for it, and remove this line", all.name, s.name)
		}
	}
	if v := s.get("validusers"); v.value != "" && len(share.Users) == 0 {
		p.fail(v.line, "%s names no user: name the users, or remove the line to admit all", v.name)
	}
	if how := bare(p.global.get("maptoguest").value); share.Guest && len(share.Users) == 0 && how != "baduser" && how != "badpassword" {
		p.note(s.line, "[%s] lets guests in, and here everybody who gives an unknown name is one", s.name)
	}
}

// serverWide are the restrictions that a share cannot override.
var serverWide = nameList(`bind interfaces only, root directory, preload modules, server*, ntlm auth, kerberos*, restrict anonymous,
	nt pipe support, allow trusted domains, min domain uid, username map*, winbind*, guest account, hostname lookups`)

// checkOmitted checks a parameter that applies to a share and is not imported.
func (p *parser) checkOmitted(key string, v parameter, share *client.Share) {
	r, restricts := restrictions[key]
	switch {
	case key == "vfsobjects":
		for _, module := range modules(v) {
			if !harmlessModules.has(module) {
				p.fail(v.line, "the module %s may restrict access, and a share cannot load it: remove it from %s if that restriction may go", module, v.name)
			}
		}
		p.note(v.line, "%s is left out: all shares have the modules for access control lists, streams, Macs and previous versions, and no others", v.name)
	case !restricts:
		if whyHarmless(key) == "" {
			p.fail(v.line, "%s is not known to be harmless and may restrict access: correct its spelling, or remove the line", v.name)
		}
	case r.isOpen(v.value):
		p.note(v.line, "%s is left out: this value restricts nothing", v.name)
	case r.matters == nil || r.matters(share):
		p.fail(v.line, "%s keeps clients out, and a share cannot have it: %s", v.name, r.advice)
	default:
		p.note(v.line, "%s is left out: if you need it, %s", v.name, moveLine)
	}
}

// modules returns the modules that `vfs objects` loads, without the names of their instances.
func modules(v parameter) (all []string) {
	for _, module := range list(v.value) {
		name, _, _ := strings.Cut(module, ":")
		all = append(all, strings.ToLower(name))
	}
	return all
}

// orderIsHarmless are the imported parameters that restrict nothing, or that do not belong to a share.
var orderIsHarmless = nameList(`netbios name, workgroup, map to guest, comment, guest ok, posix locking, durable handles, oplocks,
	level2 oplocks, hosts allow, hosts deny, glusterfs:*, ceph*`)

// checkLateDefault refuses a default that is set after a share has begun. Whether it applies to that share
// depends on how often Samba has read the file.
func (p *parser) checkLateDefault(key string, v parameter, s *section) {
	if imported.has(key) && !orderIsHarmless.has(key) {
		p.fail(v.line, "%s in [global] follows [%s] and may restrict it: move [global] to the top of the file", v.name, s.name)
	}
}

// checkIPC refuses restrictions on IPC$, the share through which clients list shares and users.
func (p *parser) checkIPC(s *section) {
	for _, key := range []string{"hostsallow", "hostsdeny", "validusers", "invalidusers"} {
		if v := s.own[key]; v.value != "" {
			p.fail(v.line, "%s of [%s] keeps clients out: move the section to smb-extra.conf on each gateway", v.name, s.name)
		}
	}
}
