package smbconf

import (
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
)

// The tables in this file are an allow-list. A parameter is imported, harmless, or harmless with certain values.
// Any other parameter makes the import fail, because it may restrict access.

// names is a list of parameter names without case and blanks. A name that ends in * is a prefix.
type names []string

func nameList(commaSeparated string) names { return strings.Split(bare(commaSeparated), ",") }

func (n names) has(key string) bool {
	return slices.ContainsFunc(n, func(name string) bool {
		prefix, isPrefix := strings.CutSuffix(name, "*")
		return key == name || isPrefix && strings.HasPrefix(key, prefix)
	})
}

// imported are the parameters that decide what a share or the server becomes.
var imported = nameList(strings.Join(admin.ShareOptions(), ",") + `, netbios name, workgroup, map to guest, path, comment,
	read only, guest ok, browseable, valid users, available, -valid, printable, posix locking, durable handles, msdfs proxy,
	glusterfs:volume, glusterfs:volfile_server, ceph:filesystem, ceph:config_file, ceph_new:filesystem, ceph_new:config_file`)

// harmless are the parameters whose omission gives no client more access, with the reason for omitting them.
var harmless = []struct {
	names names
	why   string
}{
	{nameList(`clustering, cluster addresses, ctdb*, private dir*, lock dir*, state directory, cache directory, pid directory,
		ncalrpc dir, binddns dir, bind dns directory, ntp signd socket directory, fileid:*, kernel change notify, kernel oplocks,
		kernel share modes, ea support, store dos attributes, smb ports, server smb transports, server multi channel support,
		allow unsafe cluster upgrade, config backend, glusterfs:*, ceph:*, ceph_new:*, fruit:*, streams_xattr:*,
		acl_xattr:default acl style`),
		"gateways manage this setting"},
	{nameList(`idmap*, winbind*, realm, security, server role, passdb*, smb passwd file, password server, template homedir,
		template shell, passwd*, unix password sync, pam password change, obey pam restrictions, check password script,
		password hash*, old password allowed period, encrypt passwords, null passwords, ldap*, kerberos method,
		dedicated keytab file, sync machine password*, create krb5 conf, include system krb5 conf, machine password timeout,
		algorithmic rid base, username level, username map cache time, add user*, add group script, add machine script,
		delete user*, delete group script, rename user script, set primary group script`),
		"accounts are not imported: add them with `ashlar smb user add`, or run `ashlar smb join`"},
	{nameList(`log file, logging, log level, log nt token command, log writeable files on exit, max log size, syslog*, debug*,
		timestamp logs, panic action, enable core files, utmp*, wtmp directory, eventlog list, smbd profiling level,
		perfcount module, auth event notification`),
		"Samba logs to the gateway's log"},
	{nameList(`cups*, print*, load printers, disable spoolss, enable spoolss, show add printer wizard, lppause command, lpq*,
		lpresume command, lprm command, queuepause command, queueresume command, max print jobs, max reported print jobs,
		min print space, default devmode, force printername, use client driver, addport command, addprinter command,
		deleteprinter command, enumports command, iprint server, os2 driver map, spoolss:*`),
		"printing is not supported"},
	{nameList(`interfaces, netbios aliases, additional dns hostnames`), "clients connect to floating addresses: see `ashlar address add`"},
	{nameList(`disable netbios, netbios scope, wins*, max wins ttl, min wins ttl, max ttl, dns proxy, name resolve order,
		name cache timeout, local master, domain master, preferred master, prefered master, os level, browse list,
		enhanced browsing, lm announce, lm interval, remote announce, remote browse sync, nbt*, socket address, nmbd*, dgram port,
		mdns name, multicast dns register, time server, async dns timeout`),
		"gateways do not provide NetBIOS browsing or name services"},
	{nameList(`domain logons, logon*, init logon*, kdc*, krb5 port, kpasswd port, cldap port, mit kdc command, dns forwarder,
		dns port, dns update command, dns zone*, allow dns updates, nsupdate command, spn update command, samba kcc command,
		gpo update command, apply group policies, dsdb*, prefork*, server services, dcerpc endpoint servers, ntvfs handler, tls*,
		server schannel*, reject md5*, require strong key, allow nt4 crypto, neutralize nt4 emulation, lsa over netlogon,
		nt hash store`),
		"gateways are not domain controllers"},
	{nameList(`usershare*, registry shares, default service, auto services, add share command, change share command,
		delete share command, host msdfs, msdfs root, msdfs shuffle referrals`),
		"only directories added with `ashlar share add` are shared"},
	{nameList(`preexec, postexec, root preexec, root postexec, magic script, magic output, message command, dfree*,
		get quota command, set quota command, shutdown script, abort shutdown script`),
		"shares cannot run scripts"},
	{nameList(`shadow:*`), "for previous versions, run `ashlar snapshot schedule add`"},
	{nameList(`recycle:*, audit:*, extd_audit:*, full_audit:*, time_audit:*, catia:*, aio_pthread:*, io_uring:*, readahead:*,
		preopen:*, commit:*, syncops:*, crossrename:*, streams_depot:*, btrfs:*`),
		"its module is not loaded"},
	{nameList(`unix charset, dos charset, display charset, unicode`), "file names in a volume must be UTF-8"},
	{nameList(`wide links, allow insecure wide links, unix extensions, smb1 unix extensions, smb3 unix extensions, delete readonly,
		acl group control, acl check permissions, lanman auth, raw ntlmv2 auth, allow dcerpc auth level connect`),
		"gateways keep the stricter default"},
	{nameList(`server string, client*, server max protocol, socket options, deadtime, keepalive, aio*, async smb echo handler,
		use sendfile, use mmap, min receivefile size, read raw, write raw, large readwrite, max xmit, max mux, max open files,
		max smbd processes, max disk size, max stat cache size, stat cache, getwd cache, directory name cache size,
		write cache size, block size, allocation roundup size, strict allocate, strict sync, sync always, strict rename,
		strict locking, locking, blocking locks, lock spin time, share modes, defer sharing violations, fake oplocks,
		veto oplock files, oplock break wait time, smb2*, smb3 directory leases, smbd async dosmode, smbd max async dosmode,
		smbd max xattr size, smbd force process locks, smbd getinfo ask sharemode, smbd search ask sharemode, change notify,
		honor change notify privilege, check parent directory delete on close, reset on zero vc, csc policy, mangle*, mangling*,
		map archive, map hidden, map system, map readonly, dos filetime resolution, fake directory create times,
		force unknown acl user, acl flag inherited canonicalization, profile acls, fstype, volume, volume serial number,
		spotlight*, elasticsearch:*, dmapi support, afs token lifetime, nt status support, enable asu support, enable privileges,
		svcctl list, rpc big endian, rpc server*, rpc start on demand helpers, rpc_server:*, rpc_daemon:*`),
		"it does not affect access; if you need it, put it in smb-extra.conf on each gateway"},
}

// harmlessModules are the values of `vfs objects` that neither deny access nor keep permissions of their own
// outside the files.
var harmlessModules = nameList(`acl_xattr, fruit, streams_xattr, streams_depot, catia, cap, fileid, shadow_copy, shadow_copy2,
	snapper, ceph_snapshots, btrfs, glusterfs, glusterfs_fuse, ceph, ceph_new, recycle, audit, extd_audit, full_audit, time_audit,
	aio_fork, aio_linux, aio_pthread, io_uring, readahead, preopen, prealloc, cacheprime, commit, syncops, dirsort, crossrename,
	default_quota, offline, linux_xfs_sgid, widelinks, expand_msdfs`)

// A restriction is a parameter that shares cannot have, and that restricts access unless it has certain values.
type restriction struct {
	open    string                  // the values that restrict nothing, without blanks, separated by |
	advice  string                  // what to do otherwise
	matters func(*admin.Share) bool // nil means for every share
}

const (
	off = "no|false|off|0"
	on  = "yes|true|on|1"

	removeLine = "remove the line if you do not need that restriction"
	moveLine   = "move the line to smb-extra.conf on each gateway"
)

func deniesUsers(s *admin.Share) bool {
	return s.Options["invalid users"]+s.Options["read list"] != ""
}
func namesHosts(s *admin.Share) bool   { return s.Options["hosts allow"]+s.Options["hosts deny"] != "" }
func admitsGuests(s *admin.Share) bool { return s.Guest }

// restrictions takes precedence over harmless. It is indexed by the result of keyOf.
var restrictions = map[string]restriction{
	"dontdescend":          {advice: "use `veto files` instead"},
	"preexecclose":         {open: off, advice: removeLine},
	"rootpreexecclose":     {open: off, advice: removeLine},
	"hidespecialfiles":     {open: off, advice: moveLine},
	"hideunwriteablefiles": {open: off, advice: moveLine},
	"hidenewfilestimeout":  {open: "0", advice: moveLine},
	"ntaclsupport":         {open: on, advice: moveLine},
	"aclmapfullcontrol":    {open: on, advice: moveLine},
	"dosfiletimes":         {open: on, advice: moveLine},
	"administrativeshare":  {open: off, advice: removeLine},
	"afsshare":             {open: off, advice: removeLine},
	"afsusernamemap":       {advice: removeLine},

	"acl_xattr:ignoresystemacls": {open: off, advice: "the files are protected by Windows ACLs alone, which the gateways would not " +
		"enforce; restrict the share with `valid users` or set the permissions again, then remove the line"},
	"acl_xattr:security_acl_name": {open: "security.ntacl", advice: "the gateways would not find the files' Windows ACLs; " +
		"set the permissions again, then remove the line"},

	"bindinterfacesonly": {open: off, advice: "gateways listen on all interfaces; use `hosts allow` or a firewall, then remove the line"},
	"rootdirectory":      {open: "|/", advice: "put that directory before the path of each share, then remove the line"},
	"preloadmodules":     {advice: removeLine},
	"serversigning":      {open: off + "|" + on + "|default|disabled|if_required|enabled|auto|desired", advice: moveLine},
	// Gateways accept SMB 2.02 and later. SMB 2.1 authenticates and signs in the same way.
	"serverminprotocol":              {open: "default|core|coreplus|core+|lanman1|lanman2|nt1|smb2_02|smb2_10|smb2", advice: moveLine},
	"serversmb3encryptionalgorithms": {open: "aes-128-gcm,aes-128-ccm,aes-256-gcm,aes-256-ccm", advice: moveLine},
	"serversmb3signingalgorithms":    {open: "aes-128-gmac,aes-128-cmac,hmac-sha256|aes-128-cmac,hmac-sha256", advice: moveLine},
	"ntlmauth":                       {open: "no|false|0|yes|true|1|ntlmv2-only|ntlmv1-permitted|mschapv2-and-ntlmv2-only", advice: moveLine},
	"kerberosencryptiontypes":        {open: "all", advice: moveLine},
	"restrictanonymous":              {open: "0", advice: moveLine},
	"ntpipesupport":                  {open: on, advice: moveLine},
	"allowtrusteddomains":            {open: on, advice: moveLine},
	"mindomainuid":                   {open: "0|1000", advice: moveLine},
	"usernamemap":                    {advice: moveLine},
	"usernamemapscript":              {advice: moveLine},
	"winbind:ignoredomains":          {advice: moveLine},

	// These change the meaning of the user and host names in other parameters.
	"guestaccount":            {"nobody", moveLine, admitsGuests},
	"hostnamelookups":         {off, moveLine, namesHosts},
	"winbindseparator":        {`\`, moveLine, deniesUsers},
	"winbindusedefaultdomain": {off, moveLine, deniesUsers},
	"winbindnormalizenames":   {off, moveLine, deniesUsers},
}

func (r restriction) isOpen(value string) bool {
	return slices.Contains(strings.Split(r.open, "|"), bare(value))
}

// whyHarmless returns the reason for omitting a parameter, or "" if it is not harmless with every value.
func whyHarmless(key string) string {
	if _, restricts := restrictions[key]; restricts || imported.has(key) {
		return ""
	}
	for _, group := range harmless {
		if group.names.has(key) {
			return group.why
		}
	}
	return ""
}
