package smbconf

import (
	"maps"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
)

// checkAccess fails for everything that would let a share admit more than the old server did.
func (p *parser) checkAccess(s *section, share *admin.Share) {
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
	p.checkHostLists(s)
	if v := p.global.get("serversmbencrypt"); v.value == "required" && s.get("serversmbencrypt").value != v.value {
		p.failServerWide(v, s)
	}
	if v := s.get("validusers"); v.value != "" && len(share.Users) == 0 {
		p.fail(v.line, "%s lists no user: add the users, or remove the line to allow all users", v.name)
	}
	if how := bare(p.global.get("maptoguest").value); share.Guest && len(share.Users) == 0 && how != "baduser" && how != "badpassword" {
		p.note(s.line, "[%s] allows guests, and gateways treat every unknown user name as a guest", s.name)
	}
}

// checkHostLists refuses a share whose host lists differ from the lists in [global]. Samba checks the global pair
// when a client connects, and the share's pair afterwards. An imported share has only one pair. Adding a list can
// widen a pair: `hosts allow` overrides `hosts deny`, and with both lists a host that is in neither is admitted.
func (p *parser) checkHostLists(s *section) {
	allow, deny := p.global.get("hostsallow"), p.global.get("hostsdeny")
	ownAllow, ownDeny := s.get("hostsallow").value, s.get("hostsdeny").value
	if strings.EqualFold(ownAllow, allow.value) && (strings.EqualFold(ownDeny, deny.value) || strings.EqualFold(ownDeny, "ALL")) {
		return
	}
	for _, v := range []parameter{allow, deny} {
		if v.value != "" {
			p.failServerWide(v, s)
		}
	}
}

// failServerWide refuses a line of [global] that Samba applied in addition to a share's own setting.
func (p *parser) failServerWide(v parameter, s *section) {
	p.fail(v.line, "%s applies to [%s] in addition to the share's own settings: write the combined restriction in each share, and remove this line", v.name, s.name)
}

// checkDomain refuses parameters that restrict access only on a server in a domain. There the users are not added
// one by one: after `ashlar smb join`, every user of the domain can log in.
func (p *parser) checkDomain() {
	role := p.omitted["serverrole"]
	controller := nameList("active directory domain controller, domain controller, dc").has(bare(role.value))
	member := nameList("member, member server").has(bare(role.value)) || nameList("ads, domain").has(bare(p.omitted["security"].value))
	if v := p.omitted["obeypamrestrictions"]; (member || controller) && v.line != 0 && !(restriction{open: off}).isOpen(v.value) {
		p.fail(v.line, "%s may deny access to users of the domain: copy the rules of /etc/pam.d/samba to each gateway, and %s", v.name, moveLine)
	}
	if controller {
		p.fail(role.line, "a domain controller requires signing by default: put `server signing = required` in smb-extra.conf on each gateway, and remove this line")
	}
}

// serverWide are the restrictions that a share cannot override.
var serverWide = nameList(`bind interfaces only, root directory, preload modules, server*, ntlm auth, kerberos*, restrict anonymous,
	nt pipe support, allow trusted domains, min domain uid, username map*, winbind*, guest account, hostname lookups`)

// checkOmitted checks a parameter that applies to a share and is not imported.
func (p *parser) checkOmitted(key string, v parameter, share *admin.Share) {
	r, restricts := restrictions[key]
	switch {
	case key == "vfsobjects":
		for _, module := range modules(v) {
			if !harmlessModules.has(module) {
				p.fail(v.line, "the module %s may restrict access, and a share cannot load it: remove it from %s if you do not need that restriction", module, v.name)
			}
		}
		p.note(v.line, "%s is left out: all shares use a fixed set of modules (ACLs, streams, macOS support and previous versions)", v.name)
	case !restricts:
		if whyHarmless(key) == "" {
			p.fail(v.line, "unknown parameter %s may restrict access: correct its spelling, or remove the line", v.name)
		}
	case r.isOpen(v.value):
		p.note(v.line, "%s is left out: this value restricts nothing", v.name)
	case r.matters == nil || r.matters(share):
		p.fail(v.line, "%s restricts access and cannot be imported: %s", v.name, r.advice)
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
	level2 oplocks, hosts allow, hosts deny, glusterfs:*, ceph*, fruit:*`)

// checkLateDefault refuses a default that is set after a share has begun. Whether it applies to that share
// depends on how often Samba has read the file.
func (p *parser) checkLateDefault(key string, v parameter, s *section) {
	if imported.has(key) && !orderIsHarmless.has(key) {
		p.fail(v.line, "%s in [global] appears after [%s] and may restrict access to that share: move [global] to the top of the file", v.name, s.name)
	}
}

// checkIPC refuses restrictions on IPC$, the share through which clients list shares and users.
func (p *parser) checkIPC(s *section) {
	for _, key := range []string{"hostsallow", "hostsdeny", "validusers", "invalidusers"} {
		if v := s.own[key]; v.value != "" {
			p.fail(v.line, "%s of [%s] restricts access and cannot be imported: move the section to smb-extra.conf on each gateway", v.name, s.name)
		}
	}
}
