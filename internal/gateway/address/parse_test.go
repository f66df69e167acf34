package address

import (
	"errors"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
)

func TestAddressesAreReadAsPeopleWriteThem(t *testing.T) {
	for in, want := range map[string]string{
		"192.0.2.100/24":        "192.0.2.100/24",
		" 2001:DB8::64/64 ":     "2001:db8::64/64",
		"192.0.2.100/32":        "192.0.2.100/32",
		"192.0.2.100":           "! 192.0.2.100/24",
		"2001:db8::64":          "! 2001:db8::64/64",
		"192.0.2.0/24":          "! network or broadcast address of",
		"192.0.2.255/24":        "! network or broadcast address of",
		"127.0.0.1/8":           "! cannot be a floating address",
		"fe80::1/64":            "! cannot be a floating address",
		"0.0.0.0/0":             "! such as",
		"fe80::1%eth0/64":       "! expected an IP address",
		"192.0.2.100/33":        "! such as",
		"192.0.2.100/24 eth0":   "! such as",
		"":                      "! expected an IP address",
		"::ffff:192.0.2.100/96": "! such as",
	} {
		n, err := Parse(in)
		if why, bad := strings.CutPrefix(want, "! "); bad {
			if !errors.Is(err, ashlar.Invalid) || !strings.Contains(err.Error(), why) {
				t.Errorf("%q: %v, %v; want an error with %q", in, n, err, why)
			}
		} else if err != nil || n.String() != want {
			t.Errorf("%q: %v, %v; want %s", in, n, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, s := range []string{"192.0.2.100/24", "2001:db8::64/64", "[::1]/0", "1.2.3.4/32 ", "::ffff:1.2.3.4/96"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		n, err := Parse(s)
		if err != nil {
			return
		}
		if again, err := Parse(n.String()); err != nil || again != n {
			t.Errorf("%q reads as %v, and that as %v, %v", s, n, again, err)
		}
	})
}
