//go:build linux

package smb

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
)

// What a head writes anew in each life. A machine has one head, as it has one port 445.
const (
	runDir     = "/run/ashlar/smb"
	confFile   = runDir + "/smb.conf"
	usersFile  = runDir + "/smbpasswd"
	clientFile = runDir + "/client.toml"
	selfLink   = runDir + "/ashlar" // CTDB splits the command of its lock at blanks
	ctdbDir    = runDir + "/ctdb"
	volumesDir = runDir + "/volumes"
	barredDir  = runDir + "/barred" // see guesses
	viewsDir   = runDir + "/views"  // the volumes once more, read-only

	deniedLinksDir = runDir + "/denied-links" // see denyLinks
)

// Sockets are where Samba has them by itself, so that ctdb(1) and libnss_winbind find them.
const (
	ctdbSocket    = "/run/ctdb/ctdbd.socket"
	winbindSocket = "/run/samba/winbindd/pipe"
)

// extraName is the administrator's file of parameters, beside the node's configuration.
const extraName = "smb-extra.conf"

const written = "# Written by ashlar serve, again and again.\n"

// tunables have CTDB give a node up about when the masters do, and take it back soon (ctdb-tunables(7)).
const tunables = `KeepaliveInterval=1
KeepaliveLimit=3
MonitorInterval=2
RerecoveryTimeout=1
RecoveryBanPeriod=5
`

func ctdbConf(addr netip.Addr, state string) string {
	return fmt.Sprintf(written+`[logging]
	log level = ERROR
[cluster]
	node address = %[1]s
	cluster lock = !%[2]s --cluster %[3]s lock ctdb smb/leader
	leader timeout = 2
[database]
	volatile database directory = %[4]s/volatile
	state database directory = %[4]s/state
	persistent database directory = %[5]s/persistent
[failover]
	disabled = true
[legacy]
	realtime scheduling = false
`, addr, selfLink, clientFile, ctdbDir, state)
}

// common is what all servers and shares have.
//
// Channels would tie a client to addresses that part. A password that a client changed would be so at one
// head. fileid has a file be the same at all heads, whose device numbers differ. The kernel knows only of changes
// by this head's smbd, and would tell of those a second time, and as other ones.
const common = `	clustering = yes
	ctdbd socket = ` + ctdbSocket + `
	lock directory = ` + runDir + `/lock
	pid directory = ` + runDir + `/lock
	cache directory = ` + runDir + `/cache
	ncalrpc dir = ` + runDir + `/ncalrpc
	private dir = ` + runDir + `/private
	state directory = ` + runDir + `/state
	passdb backend = smbpasswd:` + usersFile + `
	check password script = /bin/false
	server string = Ashlar
	smb ports = 445
	disable netbios = yes
	server multi channel support = no
	socket options = TCP_NODELAY SO_KEEPALIVE TCP_KEEPIDLE=15 TCP_KEEPINTVL=5 TCP_KEEPCNT=3
	load printers = no
	printcap name = /dev/null
	disable spoolss = yes
	usershare max shares = 0
	kernel change notify = no
	kernel oplocks = no
	kernel share modes = no
	map acl inherit = yes
	map archive = no
	fileid:algorithm = fsname
	fruit:metadata = stream
	fruit:nfs_aces = no
	fruit:veto_appledouble = no
	shadow:sort = desc
`

const modules = "fruit streams_xattr acl_xattr shadow_copy2 fileid"

// identity says who the server is. Numbers of a domain's users follow from their RIDs: no database has them.
func identity(s admin.SMBServer) string {
	text := fmt.Sprintf("[global]\n\tnetbios name = %s\n\tworkgroup = %s\n", s.Name, s.Workgroup)
	if s.Realm == "" {
		return text
	}
	return text + fmt.Sprintf(`	security = ads
	realm = %[1]s
	idmap config * : backend = tdb
	idmap config * : range = 900000-999999
	idmap config %[2]s : backend = rid
	idmap config %[2]s : range = 1000000-999999999
`, s.Realm, s.Workgroup)
}

var logLevel = regexp.MustCompile(`(?im)^\s*(?:log|debug) *level\s*=(.*)`)

// smbConf is smb.conf(5). extra has the last word in [global], but for what guesses needs.
func smbConf(server admin.SMBServer, shares []admin.Share, extra string) string {
	var b strings.Builder
	set := func(name string, value any) { fmt.Fprintf(&b, "\t%s = %v\n", name, value) }
	b.WriteString(written + identity(server) + common)
	if slices.ContainsFunc(shares, func(s admin.Share) bool { return s.Guest }) {
		set("map to guest", "bad user")
	}
	extra, level := strings.TrimPrefix(extra, "\ufeff"), "0"
	for _, m := range logLevel.FindAllStringSubmatch(extra, -1) {
		level = strings.TrimSpace(m[1])
	}
	b.WriteString(extra + "\n\n[global]\n")
	set("log level", level+" auth_json_audit:2")
	set("include", barredDir+"/%I")
	for _, s := range shares {
		fmt.Fprintf(&b, "\n[%s]\n", s.Name)
		set("path", sharePath(&s))
		set("vfs objects", modules)
		set("shadow:mountpoint", filepath.Join(volumesDir, s.Volume))
		set("shadow:snapdir", filepath.Join(viewsDir, s.Volume, client.SnapshotsDir))
		set("comment", s.Comment)
		set("read only", s.ReadOnly)
		set("guest ok", s.Guest)
		set("browseable", !s.Hidden)
		set("posix locking", s.Mode == admin.ShareLocks)
		set("durable handles", s.Mode == admin.ShareDurable)
		if len(s.Users) > 0 {
			set("valid users", `"`+strings.Join(s.Users, `" "`)+`"`)
		}
		for _, name := range slices.Sorted(maps.Keys(s.Options)) {
			set(name, s.Options[name])
		}
		if s.Path == "/" {
			set("veto files", "/.snapshots/"+strings.TrimPrefix(s.Options["veto files"], "/"))
		}
	}
	return b.String()
}

func sharePath(s *admin.Share) string { return filepath.Join(volumesDir, s.Volume, s.Path) }

// checkGlobals refuses, in what testparm(1) prints, what a head can not work with.
func checkGlobals(read string) error {
	switch {
	case strings.Contains(read, "\tbind interfaces only = Yes\n"):
		return errors.New("with `bind interfaces only` smbd would not answer at floating addresses: use `hosts allow` or a firewall")
	case !strings.Contains(read, "\tclustering = Yes\n"):
		return errors.New("without `clustering` heads would not know of each other's open files")
	}
	return nil
}

// serverSID begins the identifiers of users in access control lists, so it is part of what is stored. It
// outlasts a change of the server's name, and the loss of all heads.
func serverSID(id ashlar.ClusterID) string {
	word := binary.BigEndian.Uint32
	return fmt.Sprintf("S-1-5-21-%d-%d-%d", word(id[0:]), word(id[4:]), word(id[12:]))
}
