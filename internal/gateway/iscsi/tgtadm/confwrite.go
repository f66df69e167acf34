package tgtadm

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
)

// WriteConfig writes targets as a targets.conf that ReadConfig reads: all that
// there is to them but the secrets of accounts.
func WriteConfig(w io.Writer, all *admin.Targets) error {
	b := new(strings.Builder)
	line := func(depth int, key string, value any) {
		fmt.Fprintf(b, "%s%s %s\n", strings.Repeat("\t", depth), key, quote(fmt.Sprint(value)))
	}
	line(0, "default-driver", "iscsi")
	in, out := all.DiscoveryAccounts()
	for _, a := range in {
		fmt.Fprintf(b, "incomingdiscoveryuser %s %s\n", a, SecretLeftOut)
	}
	if out != "" {
		fmt.Fprintf(b, "outgoingdiscoveryuser %s %s\n", out, SecretLeftOut)
	}
	for _, t := range all.List {
		fmt.Fprintf(b, "\n<target %s>\n", t.Name)
		line(1, "controller_tid", t.ID)
		writeTarget(b, t, line)
		fmt.Fprintf(b, "</target>\n")
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// quote puts a value in quotes if it would be read as another without them.
func quote(s string) string {
	if s == "" || strings.ContainsAny(s, "#'\\<>=") || strings.TrimSpace(s) != s {
		return `"` + escaped.Replace(s) + `"`
	}
	return s
}

type lineFunc func(depth int, key string, value any)

func writeTarget(b *strings.Builder, t *admin.Target, line lineFunc) {
	if t.Offline {
		line(1, "state", "offline")
	}
	for _, k := range slices.Sorted(maps.Keys(t.Settings)) {
		line(1, k, t.Settings[k])
	}
	if t.SessionsMax != 0 {
		line(1, "sessions-max", t.SessionsMax)
	}
	if t.Spread {
		line(1, "spread", "yes")
	}
	if r := t.Redirect; r != nil {
		i := strings.LastIndexByte(r.Addr, ':')
		line(1, "RedirectAddress", strings.Trim(r.Addr[:i], "[]"))
		line(1, "RedirectPort", r.Addr[i+1:])
		if r.Permanent {
			line(1, "RedirectReason", "Permanent")
		}
	}
	for i := range t.LUNs {
		writeUnit(b, &t.LUNs[i], line)
	}
	for _, a := range t.Accounts {
		fmt.Fprintf(b, "\tincominguser %s %s\n", a, SecretLeftOut)
	}
	if t.Outgoing != "" {
		fmt.Fprintf(b, "\toutgoinguser %s %s\n", t.Outgoing, SecretLeftOut)
	}
	if t.ACL.Empty() {
		line(1, "initiator-address", nobody)
	}
	writeACL(&t.ACL, 1, line)
}

func writeACL(a *admin.ACL, depth int, line lineFunc) {
	for _, r := range a.Addresses {
		line(depth, "initiator-address", r)
	}
	for _, r := range a.Initiators {
		line(depth, "initiator-name", r)
	}
}

func writeUnit(b *strings.Builder, l *admin.LUN, line lineFunc) {
	source := l.Source
	if source == "" {
		source = fmt.Sprint(noMedium, l.Number)
	}
	fmt.Fprintf(b, "\t<backing-store %s>\n", quote(source))
	line(2, "lun", l.Number)
	for _, v := range valuesOf(l) {
		line(2, v.key, v.value)
	}
	if l.BlockSize != 0 {
		line(2, "block-size", l.BlockSize)
	}
	if f := l.Parameters[paramFlags]; f != "" {
		line(2, paramFlags, f)
	}
	if writesThrough(l) {
		line(2, "write-cache", "off")
	}
	for _, n := range unitLimits {
		if v := *n.of(&l.Limits); v != 0 {
			line(2, n.name, v)
		}
		if v := *n.of(&l.PerInitiator); v != 0 {
			line(2, eachInitiator+n.name, v)
		}
	}
	writeACL(&l.ACL, 2, line)
	b.WriteString("\t</backing-store>\n")
}

// writesThrough tells whether a unit has no write cache, unless its flags say so already.
func writesThrough(l *admin.LUN) bool {
	return l.WriteThrough && !strings.Contains(l.Parameters[paramFlags], "sync")
}

type keyValue struct{ key, value string }

// valuesOf returns what --params would say of a unit.
func valuesOf(l *admin.LUN) (out []keyValue) {
	on := func(b bool, value string) string {
		if b {
			return value
		}
		return ""
	}
	for _, v := range []keyValue{
		{"vendor_id", l.Vendor}, {"product_id", l.Product}, {"product_rev", l.Revision}, {"scsi_sn", l.Serial}, {"scsi_id", l.SCSIID}, {"naa", l.NAA},
		{"readonly", on(l.ReadOnly, "1")}, {"online", on(l.Offline, "0")}, {"removable", on(l.Removable && l.Source != "", "1")},
	} {
		if v.value != "" {
			out = append(out, v)
		}
	}
	for _, k := range slices.Sorted(maps.Keys(l.Parameters)) {
		if k != paramFlags {
			out = append(out, keyValue{k, l.Parameters[k]})
		}
	}
	for _, p := range l.ModePages {
		out = append(out, keyValue{"mode_page", p})
	}
	return out
}
