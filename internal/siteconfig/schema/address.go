package schema

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
)

// Addresses describes a floating address.
var Addresses = field.NewTable(func(a *admin.Address) field.Fields {
	return field.Fields{
		{Var: &a.Net, Is: field.Required | field.Fixed, Help: "IP address with the prefix length of its network"},
		{
			Var: &a.Interface, Flag: "interface", Is: field.Required | field.Fixed | field.CreateOnly,
			Check: satisfies(address.InterfaceRE.MatchString, "give the name of the gateways' network interface, as `ip link` shows it"),
			Help:  "network interface on which the gateways configure the address (required)",
		},
		{Var: &a.Home, Flag: "home", Is: field.CreateOnly | field.Clearable, Help: "preferred gateway for the address"},
		{
			Var: &a.Pool, Flag: "pool", Is: field.Clearable, Check: satisfies(address.PoolRE.MatchString, "use at most 63 letters, digits, dots, hyphens and underscores"),
			Help: "address pool: a name for a set of addresses that are balanced across the gateways together",
		},
		{
			Var: &a.NoFailback, Flag: "failback", Default: false, Choices: []string{"auto", "never"}, Syntax: field.Custom(formatFailback, parseFailback),
			Help: "whether the address may move to a gateway that has recovered: auto or never",
		},
		{Var: &a.Routed, Flag: "routed", Is: field.Fixed | field.CreateOnly, Help: "a cloud provider or router directs traffic to the address, instead of ARP"},
		{Var: &a.Group, Is: field.State, Help: "iSCSI portal group tag"},
		{Var: &a.Moving, Is: field.State, Help: "the address is being moved to its preferred gateway"},
	}
})

func formatFailback(never bool) string {
	if never {
		return "never"
	}
	return "auto"
}

func parseFailback(choice string) (never bool, _ error) { return choice == "never", nil }

// Zones describes a DNS name that is delegated to the gateways.
var Zones = field.NewTable(func(z *admin.Zone) field.Fields {
	return field.Fields{
		{Var: &z.Name, Is: field.Required, Help: "DNS name"},
		{
			Var: &z.Servers, Flag: "at", Type: field.List, Is: field.Required | field.Clearable, Omitted: "the first active address of the pool",
			Syntax: field.Custom(formatAddrs, func(text string) ([]netip.Addr, error) { return ParseAddrs(strings.Split(text, "\n")) }),
			Check:  satisfies(func(all []netip.Addr) bool { return len(all) <= admin.ZoneServersMax }, fmt.Sprint("the limit is ", admin.ZoneServersMax, " addresses")),
			Help:   "floating address on which to answer queries; may be repeated",
		},
		{Var: &z.Pool, Flag: "pool", Is: field.Clearable, Omitted: "all addresses", Help: "answer only with floating addresses of this address pool"},
		{
			Var: &z.Policy, Flag: "policy", Default: admin.ZoneConnections, Choices: words(admin.ZoneConnections, admin.ZoneRoundRobin),
			Help: "how to choose the address for a client: connections or round-robin",
		},
		{
			Var: &z.TTL, Flag: "ttl", Check: between[uint32](0, admin.ZoneTTLMax, fmt.Sprint("must be at most ", admin.ZoneTTLMax, " seconds")),
			Help: "time for which resolvers may cache an answer, in seconds or with a unit such as 1m",
		},
	}
})

func formatAddrs(all []netip.Addr) string {
	var lines []string
	for _, a := range all {
		lines = append(lines, a.String())
	}
	return strings.Join(lines, "\n")
}

// ParseAddrs reads IP addresses, and returns each once.
func ParseAddrs(texts []string) (all []netip.Addr, _ error) {
	for _, text := range texts {
		addr, err := address.ParseAddr(text)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(all, addr) {
			all = append(all, addr)
		}
	}
	return all, nil
}
