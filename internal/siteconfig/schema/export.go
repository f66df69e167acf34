package schema

import (
	"cmp"
	"errors"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
)

// Exports describes an NFS export.
var Exports = field.NewTable(func(e *admin.Export) field.Fields {
	return field.Fields{
		{Var: &e.Volume, Is: field.Required, Help: "volume that contains the directory"},
		{Var: &e.Path, Help: "path of the directory in the volume"},
		{Var: &e.Mount, Flag: "mount", Omitted: "unchanged, initially /VOLUME/PATH", Help: "path that clients use to mount the export"},
		{Var: &e.Rules, Is: field.Required, Help: "rules that give clients access"},
		{Var: &e.Directory, Is: field.State, Help: "identity of the directory, by which an inner export follows a rename"},
	}
})

// ExportRules describes the settings that an NFS export has for some of its clients.
var ExportRules = field.NewTable(func(r *admin.ExportRule) field.Fields {
	return field.Fields{
		{Var: &r.To, Help: "allowed clients: an IP address, a network or ALL"},
		{Var: &r.ReadOnly, Flag: "read-only", Help: "export the directory read-only"},
		{Var: &r.Squash, Flag: "squash", Default: admin.SquashRoot, Choices: squashes, Help: "users to map to --uid and --gid: root, all or none"},
		{Var: &r.UID, Flag: "uid", Default: ashlar.Nobody, Help: "user ID for squashed users, like anonuid"},
		{Var: &r.GID, Flag: "gid", Default: ashlar.Nobody, Help: "group ID for squashed users, like anongid"},
		{Var: &r.AnyPort, Flag: "any-port", Help: "accept unprivileged source ports, like insecure in exports(5); any user on a client can then claim any user ID"},
		{Var: &r.ManageGIDs, Flag: "manage-gids", Help: "look up each user's groups on the gateway, like manage-gids in nfs.conf(5)"},
		{Var: &r.Ino32, Flag: "ino32", Help: "show only inode numbers that fit into 32 bits; two files can then show the same number"},
		{
			// The order of the flavors matters, so a form lets the user type them.
			Var: &r.Sec, Flag: "sec", Type: field.List, Is: field.Open, Default: "", Choices: flavors, Syntax: field.Custom(formatSec, parseSec),
			Help: "allowed authentication flavors, from sys:krb5:krb5i:krb5p",
		},
		{
			Var: &r.Xprtsec, Flag: "xprtsec", Type: field.List, Omitted: "all three", Zero: strings.Join(transports, ":"), Choices: transports,
			Syntax: field.Custom(formatXprtsec, parseXprtsec), Help: "allowed kinds of connection, from none:tls:mtls",
		},
	}
})

// Keytab has the Kerberos keys of the NFS service.
type Keytab struct {
	Data []byte `json:"data"`
}

// Keytabs describes the keytab of the NFS service.
var Keytabs = field.NewTable(func(k *Keytab) field.Fields {
	return field.Fields{
		{Var: &k.Data, Is: field.Secret, Help: "contents of the keytab file"},
	}
})

// Principals describes the mapping of a Kerberos principal to a user.
var Principals = field.NewTable(func(p *admin.Principal) field.Fields {
	return field.Fields{
		{Var: &p.Name, Is: field.Required, Help: "principal, such as alice@EXAMPLE.COM"},
		{Var: &p.UID, Is: field.Required, Help: "user ID"},
		{Var: &p.GID, Is: field.Required, Help: "ID of the primary group"},
		{Var: &p.Groups, Help: "IDs of the supplementary groups"},
	}
})

var (
	squashes   = words(admin.SquashRoot, admin.SquashAll, admin.SquashNone)
	flavors    = []string{admin.SecSys, admin.SecKrb5, admin.SecKrb5i, admin.SecKrb5p}
	transports = []string{admin.XprtsecNone, admin.XprtsecTLS, admin.XprtsecMTLS}
)

func formatSec(sec string) string { return cmp.Or(sec, admin.SecSys) }

func parseSec(text string) (string, error) {
	var r admin.ExportRule
	if r.SetSecurity(strings.ReplaceAll(text, "\n", ":"), "") != nil {
		return "", errors.New("expected one or more of " + strings.Join(flavors, ":"))
	}
	return r.Sec, nil
}

func formatXprtsec(xprtsec string) string {
	if xprtsec == "" {
		return strings.Join(transports, "\n")
	}
	return strings.ReplaceAll(xprtsec, ":", "\n")
}

func parseXprtsec(text string) (string, error) {
	var r admin.ExportRule
	if r.SetSecurity("", strings.ReplaceAll(text, "\n", ":")) != nil {
		return "", errors.New("expected one or more of " + strings.Join(transports, ":"))
	}
	return r.Xprtsec, nil
}
