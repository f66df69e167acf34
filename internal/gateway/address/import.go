package address

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/sys/lazyregexp"
	"github.com/ashlarfs/ashlar/internal/sys/textenc"
)

// The directories of the administrator's programs, next to the node's configuration file.
const (
	// checksDir holds the health checks.
	checksDir = "checks.d"
	// hooksDir holds the hooks, which run in order of their names when an address is taken or released.
	hooksDir = "address.d"
)

// programMax is how long a hook may take.
const programMax = 5 * time.Second

// Imported is what a configuration of CTDB or keepalived says of floating addresses.
type Imported struct {
	Addresses []admin.Address
	Programs  []Program
	// Notes says which settings were carried over into a program or an address.
	Notes []string
	// Left is what else it says that has no place here, each as a line for people.
	Left []string
}

// Program is one that keepalived runs, as a file below the directory of the node's configuration.
type Program struct {
	Name, Text string
}

// ImportMax is the largest file that is read.
const ImportMax = 1 << 20

// decode returns the text of a file, whatever editor saved it.
func decode(file string) (string, error) {
	if len(file) > ImportMax {
		return "", ashlar.E("import", ashlar.TooBig, "", errors.New("the file is larger than 1 MiB, the limit for an imported configuration"))
	}
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(strings.TrimSuffix(textenc.Decode(file), "\x1a")), nil
}

// Import reads CTDB's public_addresses, or a keepalived.conf. Errors have their line.
func Import(file string) (*Imported, error) {
	text, err := decode(file)
	if err != nil {
		return nil, err
	}
	words, in := tokens(text), new(Imported)
	if slices.ContainsFunc(words, func(w token) bool { return w.text == "{" || w.text == "}" || includes(w) }) {
		err = in.keepalived(words)
	} else {
		err = in.ctdb(text)
	}
	if err != nil {
		return nil, err
	}
	if len(in.Addresses) > 0 {
		return in, nil
	}
	why := "the file contains no floating address"
	if slices.ContainsFunc(words, includes) {
		why += "; includes are not followed, so import each included file separately"
	}
	return nil, ashlar.E("import", ashlar.Invalid, "", errors.New(why))
}

func badLine(n int, err error) error {
	return ashlar.E("import", ashlar.Invalid, fmt.Sprintf("line %d", n), err)
}

// leave names something that has no place here.
func (in *Imported) leave(line int, format string, a ...any) {
	in.Left = append(in.Left, fmt.Sprintf("line %d: ", line)+fmt.Sprintf(format, a...))
}

// add adds an address on an interface, once, and returns it.
func (in *Imported) add(line int, addr, interfaces string, noFailback bool) (netip.Addr, error) {
	if !strings.Contains(addr, "/") { // both take that for the address alone
		bits := "/32"
		if strings.Contains(addr, ":") {
			bits = "/128"
		}
		addr += bits
	}
	n, err := Parse(addr)
	if err != nil {
		return netip.Addr{}, badLine(line, err)
	}
	name, others, more := strings.Cut(interfaces, ",")
	if !InterfaceRE.MatchString(name) {
		return netip.Addr{}, badLine(line, fmt.Errorf("address %s has the invalid interface name %q", addr, name))
	}
	if more {
		in.leave(line, "%s uses only its first interface, %s; ignoring %s", n, name, others)
	}
	a := admin.Address{Net: n, Interface: name, NoFailback: noFailback}
	switch i := slices.IndexFunc(in.Addresses, func(o admin.Address) bool { return o.Net.Addr() == n.Addr() }); {
	case i >= 0 && in.Addresses[i] != a:
		in.leave(line, "%s on %s is skipped: an earlier line defines it as %s on %s", n, name, in.Addresses[i].Net, in.Addresses[i].Interface)
	case i >= 0:
	case len(in.Addresses) == admin.AddressesMax:
		return netip.Addr{}, badLine(line, fmt.Errorf("too many floating addresses: the limit is %d", admin.AddressesMax))
	default:
		in.Addresses = append(in.Addresses, a)
	}
	return n.Addr(), nil
}

// InterfaceRE is what the kernel lets an interface be called, without what only confuses.
var InterfaceRE = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._:@-]{0,14}$`)

// PoolRE matches the name of an address pool, which may be empty.
var PoolRE = lazyregexp.New(`^[A-Za-z0-9._-]{0,63}$`)

// ctdb reads lines ADDRESS/LENGTH INTERFACE[,INTERFACE...].
func (in *Imported) ctdb(text string) error {
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		w := strings.Fields(line)
		switch len(w) {
		case 0:
		case 2:
			if _, err := in.add(i+1, w[0], w[1], false); err != nil {
				return err
			}
		default:
			return badLine(i+1, errors.New("expected ADDRESS/LENGTH INTERFACE, for example 192.0.2.100/24 eth0"))
		}
	}
	return nil
}
