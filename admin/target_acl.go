package admin

import (
	"errors"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// AllAddresses is the address rule that every address matches.
const AllAddresses = "ALL"

// ACL says which initiators may do something. Where both lists have rules an
// initiator must match both: a name is what it says of itself, an address is
// where it comes from.
type ACL struct {
	Addresses  []string `json:"addresses,omitempty"`  // ALL, an address, or a range such as 10.0.0.0/8
	Initiators []string `json:"initiators,omitempty"` // iSCSI names
}

// Empty tells whether there is no rule at all.
func (a *ACL) Empty() bool { return len(a.Addresses)+len(a.Initiators) == 0 }

// Allows tells whether an initiator matches. Without any rule nobody does.
func (a *ACL) Allows(initiator string, from netip.Addr) bool {
	if a.Empty() {
		return false
	}
	return (len(a.Initiators) == 0 || slices.Contains(a.Initiators, strings.ToLower(initiator))) &&
		(len(a.Addresses) == 0 || slices.ContainsFunc(a.Addresses, func(r string) bool { return addressMatches(r, from) }))
}

// ParseAddressRule checks an address rule and returns it in its one form.
func ParseAddressRule(s string) (string, error) {
	if strings.EqualFold(s, AllAddresses) {
		return AllAddresses, nil
	}
	t := strings.NewReplacer("[", "", "]", "").Replace(s)
	if a, err := netip.ParseAddr(t); err == nil && a.Zone() == "" {
		return a.Unmap().String(), nil
	}
	p, err := netip.ParsePrefix(t)
	if err != nil {
		return "", ashlar.E("address", ashlar.Invalid, strconv.Quote(s), errors.New("want ALL, an address or a range such as 10.0.0.0/8"))
	}
	return p.String(), nil
}

// addressMatches tells whether an address is within a rule.
func addressMatches(rule string, from netip.Addr) bool {
	if rule == AllAddresses {
		return true
	}
	from = from.Unmap().WithZone("")
	if a, err := netip.ParseAddr(rule); err == nil {
		return a == from
	}
	p, err := netip.ParsePrefix(rule)
	return err == nil && p.Contains(from)
}

// check brings every rule into its one form.
func (a *ACL) check() error {
	for i, s := range a.Addresses {
		r, err := ParseAddressRule(s)
		if err != nil {
			return err
		}
		a.Addresses[i] = r
	}
	for i, s := range a.Initiators {
		n, err := ParseInitiatorName(s)
		if err != nil {
			return err
		}
		a.Initiators[i] = n
	}
	if len(a.Addresses)+len(a.Initiators) > ACLRulesMax {
		return ashlar.E("", ashlar.TooBig, "", errors.New("at most "+strconv.Itoa(ACLRulesMax)+" rules say who may use it"))
	}
	return nil
}
