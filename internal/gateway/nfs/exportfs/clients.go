package exportfs

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"net/netip"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
)

// Resolver returns the addresses that a machine has now. Rules keep no names: those would have to mean the same on
// every gateway for ever.
type Resolver func(name string) ([]netip.Addr, error)

// addresses converts who may mount.
func (p *parser) addresses(line int, host string) ([]string, error) {
	switch {
	case host == "" || host == "*":
		return []string{admin.AllAddresses}, nil
	case strings.HasPrefix(host, "gss/"):
		return nil, fmt.Errorf("the old Kerberos syntax %q is not supported: write *(sec=%s)", host, strings.TrimPrefix(host, "gss/"))
	case strings.Trim(host, "0123456789.*?") == "" || strings.ContainsAny(host, "/:"):
		to, err := network(host)
		return []string{to}, err
	case strings.ContainsAny(host, "@*?["):
		return nil, fmt.Errorf("%q is a wildcard or netgroup, which is not supported: list the addresses or the network instead", host)
	case p.resolve == nil:
		return nil, fmt.Errorf("%q is a host name: replace it with an IP address, or use --resolve", host)
	}
	found, err := p.resolve(host)
	if err != nil {
		return nil, err
	}
	var all []string
	for _, a := range found {
		all = append(all, a.Unmap().WithZone("").String())
	}
	p.note(line, "%s resolved to %s", host, strings.Join(all, ", "))
	return all, nil
}

// network converts an address, or a range of them.
func network(host string) (string, error) {
	wrong := fmt.Errorf("%q is not an IP address or a network such as 10.0.0.0/24", host)
	if a, mask, ok := strings.Cut(host, "/"); ok && strings.Contains(mask, ".") { // 10.0.0.0/255.0.0.0
		m, err := netip.ParseAddr(mask)
		if err != nil || !m.Is4() {
			return "", wrong
		}
		b := m.As4()
		ones := binary.BigEndian.Uint32(b[:])
		length := bits.LeadingZeros32(^ones)
		if ones<<length != 0 {
			return "", wrong
		}
		host = fmt.Sprint(a, "/", length)
	}
	to, err := admin.ParseAddressRule(host)
	if err != nil {
		return "", wrong
	}
	if n, err := netip.ParsePrefix(to); err == nil {
		to = n.Masked().String()
	}
	return to, nil
}
