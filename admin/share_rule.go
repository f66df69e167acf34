package admin

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// ShareRule restricts access to a share with the same settings as an NFS export or a key. See
// [Share.Confine].
type ShareRule struct {
	// To lists AllAddresses, IP addresses or networks. Empty allows all.
	To []string
	// Squash is SquashNone by default, because SMB users authenticate with passwords. SquashRoot
	// denies root access to the share, because Samba cannot map a single user in a single share.
	Squash Squash
	// Encrypt refuses clients that do not encrypt.
	Encrypt bool
}

// Confine adds the Samba options that implement r to s.Options. Gateways of all releases apply
// these options.
func (s *Share) Confine(r ShareRule) error {
	if err := s.Check(); err != nil {
		return err
	}
	fail := func(err error) error { return ashlar.E("share", ashlar.Invalid, s.Name, err) }
	if err := s.checkPercentSigns(); err != nil {
		return fail(err)
	}
	add := map[string]string{}
	hosts, err := sambaHosts(r.To)
	if err != nil {
		return err
	}
	if len(hosts) > 0 && !slices.Contains(hosts, AllAddresses) {
		add["hosts allow"], add["hosts deny"] = strings.Join(hosts, " "), "ALL" // otherwise Samba allows loopback
	}
	switch r.Squash {
	case "", SquashNone:
	case SquashRoot, SquashAll:
		if s.Options["admin users"] != "" || strings.EqualFold(s.Options["force user"], "root") {
			return fail(errors.New("a share that squashes users cannot also set `admin users` or `force user = root`"))
		}
		if r.Squash == SquashAll {
			add["force user"] = "nobody"
		} else {
			s.Options["invalid users"] = strings.TrimSpace("root " + s.Options["invalid users"])
		}
	default:
		return fail(fmt.Errorf("invalid squash mode %q: expected root, all or none", r.Squash))
	}
	if r.Encrypt && s.Guest {
		return fail(errors.New("encryption cannot be combined with guest access, because a guest has no password from which to derive a key"))
	}
	if r.Encrypt {
		add["server smb encrypt"] = "required"
	}
	for _, name := range slices.Sorted(maps.Keys(add)) {
		if s.Options[name] != "" {
			return fail(fmt.Errorf("`%s = %s` is set automatically from the share's other settings; remove this option", name, add[name]))
		}
	}
	maps.Copy(s.Options, add)
	return nil
}

// SambaVariables are the characters that make a variable of smb.conf(5) when they follow a percent sign.
// Samba has no way to quote the percent sign.
const SambaVariables = "$DGHIJLMNPRSTUVadghijmptuvw"

// variableInWord matches a variable that more letters or digits follow, as in "100%done".
var variableInWord = regexp.MustCompile(`%[` + SambaVariables + `][\pL\pN]`)

// checkPercentSigns refuses a user name or an option that was probably meant as text, but in which
// Samba would replace a variable. The rule would then apply to other users or files.
func (s *Share) checkPercentSigns() error {
	for _, text := range slices.Concat(s.Users, slices.Sorted(maps.Values(s.Options))) {
		if found := variableInWord.FindString(text); found != "" {
			return fmt.Errorf("%s in %q would be replaced as a Samba variable: write ? for the percent sign in a file pattern, and name a user or group by its SID", found[:2], text)
		}
	}
	return nil
}

// sambaHosts formats addresses and networks for "hosts allow". Samba reads three digits after a
// slash as a netmask (masked_match in lib/util/access.c), so long prefixes become masks.
func sambaHosts(rules []string) (hosts []string, _ error) {
	for _, rule := range rules {
		to, err := ParseAddressRule(rule)
		if err != nil {
			return nil, err
		}
		if p, err := netip.ParsePrefix(to); err == nil && p.Bits() >= 100 {
			to = fmt.Sprint(p.Addr(), "/", net.IP(net.CIDRMask(p.Bits(), 128)))
		}
		hosts = append(hosts, to)
	}
	return hosts, nil
}
