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

// ACL selects iSCSI initiators. If both lists have entries, an initiator must match both.
type ACL struct {
	// Addresses lists AllAddresses, IP addresses, or networks such as 10.0.0.0/8.
	Addresses []string `json:"addresses,omitempty"`
	// Initiators lists iSCSI names. An initiator can claim any name.
	Initiators []string `json:"initiators,omitempty"`
}

// Empty reports whether the ACL has no entry.
func (a *ACL) Empty() bool { return len(a.Addresses)+len(a.Initiators) == 0 }

// Allows reports whether an initiator matches. An empty ACL allows none.
func (a *ACL) Allows(initiator string, from netip.Addr) bool {
	if a.Empty() {
		return false
	}
	return (len(a.Initiators) == 0 || slices.Contains(a.Initiators, strings.ToLower(initiator))) &&
		(len(a.Addresses) == 0 || slices.ContainsFunc(a.Addresses, func(r string) bool { return addressMatches(r, from) }))
}

// ParseAddressRule validates "ALL", an IP address or a network, and returns its canonical form.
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
		return "", ashlar.E("address", ashlar.Invalid, strconv.Quote(s), errors.New("expected ALL, an IP address, or a range such as 10.0.0.0/8"))
	}
	return p.String(), nil
}

// addressMatches reports whether a rule covers an address.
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

// check validates the entries and normalizes them.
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
		return ashlar.E("", ashlar.TooBig, "", errors.New("an ACL can have at most "+strconv.Itoa(ACLRulesMax)+" rules"))
	}
	return nil
}
