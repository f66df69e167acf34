package dns

import (
	"errors"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/lazyregexp"
)

const (
	// ServerLabel goes before the name of a zone to make that of its servers.
	ServerLabel = "ns."
	// mailLabel is likewise who to write to (RFC 2142 §7).
	mailLabel = "hostmaster."
	// nameMax leaves space for either label in the longest name (RFC 1035 §2.3.4).
	nameMax = 253 - len(mailLabel)
)

// labelRE is a part of the name of a host (RFC 1123 §2.1).
var labelRE = lazyregexp.New(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// ParseName reads the name of a zone as people write it.
func ParseName(s string) (string, error) {
	name := strings.ToLower(strings.TrimSuffix(strings.TrimSpace(s), "."))
	labels := strings.Split(name, ".")
	ok := len(name) <= nameMax && strings.Trim(labels[len(labels)-1], "0123456789") != "" // or it is an address
	for _, l := range labels {
		ok = ok && labelRE.MatchString(l)
	}
	if !ok {
		return "", ashlar.E("zone", ashlar.Invalid, s, errors.New("expected a DNS name such as nas.example.com: ASCII letters, digits and hyphens, with at most 63 characters per label and 242 in total"))
	}
	return name, nil
}
