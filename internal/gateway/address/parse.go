package address

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/ashlarfs/ashlar"
)

func invalid(s, why string) error { return ashlar.E("address", ashlar.Invalid, s, errors.New(why)) }

// ParseAddr reads an address as people write it.
func ParseAddr(s string) (netip.Addr, error) {
	host, _, _ := strings.Cut(strings.Trim(strings.TrimSpace(s), "[]"), "/")
	a, err := netip.ParseAddr(host)
	if err != nil || a.Zone() != "" {
		return a, invalid(s, "expected an IP address such as 192.0.2.100 or 2001:db8::100")
	}
	return a.Unmap(), nil
}

// Parse reads a floating address with the length of its network's prefix.
func Parse(s string) (netip.Prefix, error) {
	s = strings.TrimSpace(s)
	a, err := ParseAddr(s)
	if err != nil {
		return netip.Prefix{}, err
	}
	n, err := netip.ParsePrefix(s)
	if err != nil || n.Addr() != a || n.Bits() == 0 {
		return n, invalid(s, fmt.Sprintf("expected an address with a prefix length, such as %s/%d", a, map[bool]int{true: 24, false: 64}[a.Is4()]))
	}
	switch {
	case a.IsUnspecified(), a.IsLoopback(), a.IsMulticast(), a.IsLinkLocalUnicast(), a == netip.AddrFrom4([4]byte{255, 255, 255, 255}):
		return n, invalid(s, "an unspecified, loopback, multicast, link-local or broadcast address cannot be a floating address")
	case a.Is4() && n.Bits() < 31 && (a == n.Masked().Addr() || a == last(n)):
		return n, invalid(s, "this is the network or broadcast address of "+n.Masked().String())
	}
	return n, nil
}

// last returns the broadcast address of a network.
func last(n netip.Prefix) netip.Addr {
	b := n.Masked().Addr().As4()
	for i := n.Bits(); i < n.Addr().BitLen(); i++ {
		b[i/8] |= 0x80 >> (i % 8)
	}
	return netip.AddrFrom4(b)
}
