package weakening

import (
	"math/bits"
	"net/netip"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
)

// networks returns the addresses of a rule: ALL, an address, or a network with a prefix length or a netmask.
// It returns none for any other text, such as a host name.
func networks(rule string) []netip.Prefix {
	if strings.EqualFold(rule, admin.AllAddresses) {
		return []netip.Prefix{netip.PrefixFrom(netip.IPv4Unspecified(), 0), netip.PrefixFrom(netip.IPv6Unspecified(), 0)}
	}
	if p, err := netip.ParsePrefix(rule); err == nil {
		return []netip.Prefix{p.Masked()}
	}
	host, maskText, masked := strings.Cut(rule, "/")
	addr, err := netip.ParseAddr(host)
	if err != nil {
		return nil
	}
	length := addr.BitLen()
	if masked {
		mask, err := netip.ParseAddr(maskText)
		if err != nil || mask.BitLen() != length {
			return nil
		}
		length = 0
		for _, b := range mask.AsSlice() {
			length += bits.OnesCount8(b)
		}
		if netip.PrefixFrom(mask, length).Masked().Addr() != mask { // the mask has gaps
			return nil
		}
	}
	return []netip.Prefix{netip.PrefixFrom(addr, length).Masked()}
}

// within reports whether one network of a list contains all of p.
func within(list []netip.Prefix, p netip.Prefix) bool {
	return slices.ContainsFunc(list, func(wide netip.Prefix) bool { return wide.Bits() <= p.Bits() && wide.Contains(p.Addr()) })
}

// addressList is a list of rules with their addresses.
type addressList struct {
	rules    []string
	networks []netip.Prefix
	opaque   bool // the addresses of some rule are unknown
}

func newAddressList(rules []string) addressList {
	l := addressList{rules: rules}
	for _, rule := range rules {
		n := networks(rule)
		l.networks, l.opaque = append(l.networks, n...), l.opaque || n == nil
	}
	return l
}

// covers reports whether the list is certain to match all addresses of a rule.
func (l addressList) covers(rule string) bool {
	n := networks(rule)
	if n == nil {
		return slices.Contains(l.rules, rule) || l.covers(admin.AllAddresses)
	}
	return !slices.ContainsFunc(n, func(p netip.Prefix) bool { return !within(l.networks, p) })
}

// overlaps reports whether the list may match an address of a rule.
func (l addressList) overlaps(rule string) bool {
	n := networks(rule)
	if n == nil || l.opaque {
		return len(l.rules) > 0
	}
	return slices.ContainsFunc(n, func(p netip.Prefix) bool { return slices.ContainsFunc(l.networks, p.Overlaps) })
}
