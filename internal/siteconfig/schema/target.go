package schema

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
)

// Targets describes an iSCSI target.
var Targets = field.NewTable(func(t *admin.Target) field.Fields {
	return field.Fields{
		{Var: &t.Name, Is: field.Required, Help: "iSCSI name, such as iqn.2026-01.com.example:disk1"},
		{
			Var: &t.ACL, Flag: "allow", Type: field.List, Is: field.CreateOnly, Syntax: aclSyntax,
			Help: `initiators that may log in: IP addresses, networks, initiator names or ALL (see "ashlar target acl")`,
		},
		{Var: &t.ID, Flag: "id", Is: field.Kept | field.CreateOnly, Omitted: "the lowest free number", Help: "target number, which tgtadm calls tid"},
		{Var: &t.Offline, Flag: "offline", Help: "reject logins and SCSI commands; --offline=false brings the target back online"},
		{
			Var: &t.Redirect, Flag: "redirect", Is: field.Clearable, Zero: "none", Syntax: field.Custom(formatRedirect, parseRedirect),
			Help: "redirect new logins to a portal outside this cluster, ADDR[:PORT]; none removes the redirection",
		},
		{
			Var: &t.SessionsMax, Flag: "sessions", Zero: "0",
			Help: fmt.Sprintf("maximum number of iSCSI sessions on all gateways together; each path is one session (0 leaves only the built-in limit of %d per gateway)", admin.TargetSessionsMax),
		},
		{Var: &t.Spread, Flag: "spread", Help: "redirect logins to balance iSCSI sessions across the gateways; do not use with multipath initiators"},
		{Var: &t.Accounts, Help: "CHAP accounts that initiators may use"},
		{Var: &t.Outgoing, Help: "account with which the target authenticates itself in mutual CHAP"},
		{Var: &t.Settings, Help: "negotiation keys, and other parameters of tgt"},
		{Var: &t.LUNs, Help: "logical units"},
	}
})

// LUNs describes a logical unit of a target.
var LUNs = field.NewTable(func(l *admin.LUN) field.Fields {
	return field.Fields{
		{Var: &l.Number, Help: "logical unit number"},
		{Var: &l.Source, Help: "backing image as POOL/IMAGE, or backing file as VOLUME:/path"},
		{Var: &l.ReadOnly, Flag: "read-only", Help: "make the LUN read-only"},
		{Var: &l.WriteThrough, Flag: "write-through", Help: "make each write durable before it is acknowledged"},
		{Var: &l.Offline, Flag: "offline", Help: "report the LUN as not ready"},
		{
			Var: &l.Removable, Flag: "removable",
			Help: "present a removable medium, which initiators can eject; change it with --param path=SOURCE; switching this flag changes the default WWID and the reservations",
		},
		{
			Var: &l.ACL, Flag: "allow", Type: field.List, Syntax: aclSyntax,
			Help: `allow only these initiators to use the LUN; the target must also allow them (see "ashlar target acl"); ALL removes the restriction`,
		},
		{
			Var: &l.BlockSize, Flag: "block-size", Omitted: "the image's", Zero: "0", Choices: []string{"512", "4096"},
			Help: "logical block size in bytes: 512 or 4096, and at least the image's",
		},
		{Var: &l.Limits.IOPS, Flag: "iops", Zero: "0", Help: "maximum commands per second for all initiators together; 0 means no limit"},
		{Var: &l.Limits.Bandwidth, Flag: "bandwidth", Type: field.Size, Zero: "0", Help: "maximum bytes per second for all initiators together, such as 100MiB; 0 means no limit"},
		{
			Var: &l.Limits.BurstMS, Flag: "burst", Unit: time.Millisecond, Omitted: "1s", Zero: "0",
			Help: "allow bursts above --iops and --bandwidth, by saving up unused I/O for at most this time",
		},
		{Var: &l.PerInitiator.IOPS, Flag: "initiator-iops", Zero: "0", Help: "maximum commands per second for each initiator"},
		{Var: &l.PerInitiator.Bandwidth, Flag: "initiator-bandwidth", Type: field.Size, Zero: "0", Help: "maximum bytes per second for each initiator"},
		{Var: &l.PerInitiator.BurstMS, Flag: "initiator-burst", Unit: time.Millisecond, Zero: "0", Help: "like --burst, for the limits of each initiator"},
		{Var: &l.Vendor, Flag: "vendor", Is: field.Clearable, Help: "SCSI vendor name, up to 8 characters"},
		{Var: &l.Product, Flag: "product", Is: field.Clearable, Help: "SCSI product name, up to 16 characters"},
		{Var: &l.Serial, Flag: "serial", Is: field.Clearable, Omitted: "generated", Help: "SCSI serial number, up to 36 characters"},
		{Var: &l.Revision, Help: "SCSI product revision"},
		{Var: &l.SCSIID, Help: "T10 identifier"},
		{Var: &l.NAA, Help: "NAA designator, as 16 or 32 hexadecimal digits"},
		{Var: &l.Parameters, Help: "other parameters of tgt"},
		{Var: &l.ModePages, Help: "mode pages that override the standard ones"},
	}
})

// CHAPAccount is an iSCSI account with its secret in plain text.
type CHAPAccount struct {
	Name   string `json:"name"`
	Secret string `json:"secret"`
}

// CHAPAccounts describes an iSCSI account.
var CHAPAccounts = field.NewTable(func(a *CHAPAccount) field.Fields {
	return field.Fields{
		{Var: &a.Name, Is: field.Required, Help: "name of the account"},
		{Var: &a.Secret, Is: field.Secret, Help: "CHAP secret"},
	}
})

// Discovery has the accounts of iSCSI discovery sessions.
type Discovery struct {
	Accounts []string `json:"accounts"`
	Outgoing string   `json:"outgoing"`
}

// Discoveries describes the authentication of iSCSI discovery sessions.
var Discoveries = field.NewTable(func(d *Discovery) field.Fields {
	return field.Fields{
		{Var: &d.Accounts, Help: "CHAP accounts that initiators may use"},
		{Var: &d.Outgoing, Help: "account with which the gateways authenticate themselves in mutual CHAP"},
	}
})

// Portals describes an address at which the gateways serve iSCSI.
var Portals = field.NewTable(func(p *admin.Portal) field.Fields {
	return field.Fields{
		{Var: &p.Addr, Is: field.Required, Help: "host and port"},
		{Var: &p.Made, Is: field.State, Help: "number that orders the portals by age"},
	}
})

func formatRedirect(r *admin.TargetRedirect) string {
	if r == nil {
		return ""
	}
	return r.Addr
}

func parseRedirect(text string) (*admin.TargetRedirect, error) {
	addr, err := admin.ParsePortal(text)
	return &admin.TargetRedirect{Addr: addr}, err
}

var aclSyntax = field.Custom(
	func(a admin.ACL) string { return strings.Join(slices.Concat(a.Initiators, a.Addresses), "\n") },
	func(text string) (a admin.ACL, err error) {
		err = Allow(&a, strings.Split(text, "\n"))
		return a, err
	})

// ACLRule returns the list of an ACL to which a rule belongs, and the canonical form of the rule.
func ACLRule(a *admin.ACL, text string) (list *[]string, rule string, err error) {
	for _, prefix := range []string{"iqn.", "eui.", "naa."} {
		if strings.HasPrefix(strings.ToLower(text), prefix) {
			rule, err = admin.ParseInitiatorName(text)
			return &a.Initiators, rule, err
		}
	}
	rule, err = admin.ParseAddressRule(text)
	return &a.Addresses, rule, err
}

// Allow adds the rules that an ACL lacks.
func Allow(a *admin.ACL, rules []string) error {
	for _, text := range rules {
		list, rule, err := ACLRule(a, text)
		if err != nil {
			return err
		}
		if !slices.Contains(*list, rule) {
			*list = append(*list, rule)
		}
	}
	return nil
}
