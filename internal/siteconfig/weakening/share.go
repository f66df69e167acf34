package weakening

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
)

// Share compares two versions of an SMB share.
func Share(was, now *admin.Share) (e Effects) {
	if was.Source() != now.Source() {
		e.Addf("the users of share %s get %s instead of %s", was.Name, now.Source(), was.Source())
	}
	if len(was.Users) > 0 && len(now.Users) == 0 {
		e.Addf("share %s admits all users, instead of only %s", was.Name, strings.Join(was.Users, ", "))
	} else if added := missingFrom(lowered(was.Users), lowered(now.Users)); len(was.Users) > 0 && len(added) > 0 {
		e.Addf("share %s also admits %s", was.Name, strings.Join(added, ", "))
	}
	if now.Team && (!was.Team || was.Source() != now.Source() || was.TeamGID != now.TeamGID) {
		e.Addf("the users of share %s get access to all files in %s, regardless of their owners", was.Name, now.Source())
	}
	if was.ReadOnly && !now.ReadOnly {
		e.Addf("share %s becomes writable", was.Name)
	}
	if !was.Guest && now.Guest {
		e.Addf("share %s admits guests without a password", was.Name)
	}
	if admitsMoreHosts(was.Options, now.Options) {
		e.Addf("share %s admits clients from more addresses", was.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(shareOptions)) {
		before, after := was.Options[name], now.Options[name]
		if weaker := shareOptions[name]; weaker != nil && before != after && weaker(before, after) {
			e.Addf("share %s changes `%s` from %s to %s", was.Name, name, cmp.Or(before, "its default"), cmp.Or(after, "its default"))
		}
	}
	return e
}

// shareOptions has all of [admin.ShareOptions]. A function reports whether a new value may allow more than
// the old one. An empty value is Samba's default. The function is nil if the option restricts no access.
var shareOptions = map[string]func(was, now string) bool{
	"admin users": gainsName, "write list": gainsName,
	"invalid users": losesName, "read list": losesName,
	"veto files": func(was, now string) bool {
		return len(missingFrom(strings.Split("/"+now, "/"), strings.Split(was, "/"))) > 0
	},
	"force user":         func(_, now string) bool { return now != "nobody" },
	"force group":        func(_, _ string) bool { return true },
	"server smb encrypt": func(was, now string) bool { return encryptionRank(now) < encryptionRank(was) },

	"access based share enum": turnsOff, "guest only": turnsOff, "hide unreadable": turnsOff,
	"acl allow execute always": turnsOn, "delete veto files": turnsOn, "dos filemode": turnsOn, "inherit permissions": turnsOn,
	"follow symlinks": func(was, now string) bool { return turnsOn(cmp.Or(was, "yes"), cmp.Or(now, "yes")) },

	"create mask": gainsBits("744"), "directory mask": gainsBits("755"), "force create mode": gainsBits("0"), "force directory mode": gainsBits("0"),

	"hosts allow": nil, "hosts deny": nil, // see admitsMoreHosts
	"case sensitive": nil, "default case": nil, "preserve case": nil, "short preserve case": nil, "hide dot files": nil, "hide files": nil,
	"inherit acls": nil, "inherit owner": nil, "map acl inherit": nil, "level2 oplocks": nil, "oplocks": nil, "max connections": nil,
	admin.TimeMachineOption: nil, admin.TimeMachineSizeOption: nil,
}

func lowered(list []string) (out []string) {
	for _, s := range list {
		if !strings.Contains(s, "%") { // the case of a Samba variable matters
			s = strings.ToLower(s)
		}
		out = append(out, s)
	}
	return out
}

// sambaList splits a list of smb.conf(5), in which an item can be quoted.
func sambaList(value string) []string {
	quoted := false
	return lowered(strings.FieldsFunc(value, func(r rune) bool {
		if r == '"' {
			quoted = !quoted
		}
		return !quoted && strings.ContainsRune(" \t,;", r)
	}))
}

func gainsName(was, now string) bool { return len(missingFrom(sambaList(was), sambaList(now))) > 0 }
func losesName(was, now string) bool { return gainsName(now, was) }

func isOn(value string) bool {
	return slices.Contains([]string{"yes", "true", "on", "1"}, strings.ToLower(value))
}

func turnsOn(was, now string) bool  { return !isOn(was) && isOn(now) }
func turnsOff(was, now string) bool { return turnsOn(now, was) }

func gainsBits(byDefault string) func(was, now string) bool {
	return func(was, now string) bool {
		before, _ := strconv.ParseUint(cmp.Or(was, byDefault), 8, 32) // Share.Check has validated both
		after, _ := strconv.ParseUint(cmp.Or(now, byDefault), 8, 32)
		return after&^before != 0
	}
}

func encryptionRank(value string) int {
	switch strings.ToLower(value) {
	case "required", "mandatory":
		return 3
	case "desired":
		return 2
	case "no", "false", "off", "0", "disabled":
		return 0
	}
	return 1
}

// hostRules is "hosts allow" and "hosts deny". Samba admits a client that the first list matches, and
// refuses a client that only the second list matches.
type hostRules struct{ allow, deny addressList }

func newHostRules(options map[string]string) hostRules {
	return hostRules{newAddressList(sambaList(options["hosts allow"])), newAddressList(sambaList(options["hosts deny"]))}
}

// admitsUnlisted reports whether a client that neither list matches has access.
func (h hostRules) admitsUnlisted() bool {
	return !h.deny.covers(admin.AllAddresses) && (len(h.deny.rules) > 0 || len(h.allow.rules) == 0)
}

func admitsMoreHosts(wasOptions, nowOptions map[string]string) bool {
	was, now := newHostRules(wasOptions), newHostRules(nowOptions)
	wasRules, nowRules := slices.Concat(was.allow.rules, was.deny.rules), slices.Concat(now.allow.rules, now.deny.rules)
	switch {
	case len(wasRules) == 0 || slices.Equal(was.allow.rules, now.allow.rules) && slices.Equal(was.deny.rules, now.deny.rules):
		return false
	case slices.Contains(slices.Concat(wasRules, nowRules), "except"):
		return true
	case now.admitsUnlisted() && (!was.admitsUnlisted() || slices.ContainsFunc(was.deny.rules, func(r string) bool { return !now.deny.covers(r) })):
		return true
	}
	return slices.ContainsFunc(now.allow.rules, func(r string) bool {
		return !was.allow.covers(r) && (!was.admitsUnlisted() || was.deny.overlaps(r))
	})
}

// SMBPrivileges compares the privileges of an SMB user or group.
func SMBPrivileges(was, now *admin.SMBGrant) (e Effects) {
	for _, privilege := range missingFrom(was.Privileges, now.Privileges) {
		e.grantf(true, "%s gets the SMB privilege %s", was.Name, privilege)
	}
	return e
}
