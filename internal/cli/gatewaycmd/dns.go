package gatewaycmd

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/gateway/dns"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

const zonesHint = "run `ashlar dns list` to see the DNS names"

// NewDNS returns `ashlar dns`.
func NewDNS(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("dns", "balance clients across the gateways with one DNS name",
		`Manages DNS names that spread clients across the gateways. You delegate a name
from your own DNS to a floating address. The gateway that holds this address
then acts as the name server. It answers an A or AAAA query for the name with at
most one floating address, and prefers healthy gateways.`,
		`  ashlar dns add nas.example.com
  ashlar dns test nas.example.com`,
		newDNSAddCmd(inv), newDNSSetCmd(inv), newDNSListCmd(inv), newDNSTestCmd(inv), newDNSRemoveCmd(inv))
}

func newDNSAddCmd(inv *command.Invocation) *cobra.Command {
	return withZone(inv, false, &cobra.Command{
		Use: "add NAME", Short: "add a DNS name",
		Long: `Makes the gateways answer DNS queries for NAME, on port 53 of a floating
address. The command prints the records that you must add to your own DNS to
delegate the name.

To change the settings of an existing name, use "ashlar dns set".

With the policy "connections", a client gets the healthy gateway with the fewest
connections, weighted by CPU load. With "round-robin", clients get the healthy
gateways' addresses in turn.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar dns add nas.example.com
  ashlar dns add lab.example.com --pool lab --at 192.0.2.53 --policy round-robin`,
	})
}

func newDNSSetCmd(inv *command.Invocation) *cobra.Command {
	return withZone(inv, true, &cobra.Command{
		Use: "set NAME", Short: "change the settings of a DNS name",
		Long: `Changes the given settings of a DNS name, and keeps all others. "ashlar dns add
--help" explains the settings.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar dns set nas.example.com --ttl 1m
  ashlar dns set lab.example.com --at 192.0.2.54`,
	})
}

// withZone completes a command that stores a new zone, or with change an existing zone.
func withZone(inv *command.Invocation, change bool, c *cobra.Command) *cobra.Command {
	given := field.Changes{}
	c.Args, c.ValidArgsFunction = command.Args(1, 1), CompleteZones(inv)
	c.RunE = func(c *cobra.Command, a []string) error {
		name, err := dns.ParseName(a[0])
		if err != nil {
			return exit.Error{Code: exit.Usage, Err: err}
		}
		return inv.Admin(func(s *admin.Conn) error { return putZone(c.Context(), inv, s, name, given, change) })
	}
	if change {
		inv.AddSetFlags(c, given, schema.Zones.Fields)
	} else {
		inv.AddCreateFlags(c, given, schema.Zones.Fields)
	}
	inv.CompleteFlag(c, "at", CompleteAddresses(inv))
	inv.CompleteFlag(c, "pool", CompleteAddressPools(inv))
	return c
}

func putZone(ctx context.Context, inv *command.Invocation, s *admin.Conn, name string, given field.Changes, change bool) error {
	z := schema.Zones.New(given)
	z.Name = name
	if was, err := FindZone(ctx, s, name); err == nil {
		z = schema.Zones.Apply(new(*was), given)
		if changes := command.ChangedSettings(schema.Zones.Texts(was), schema.Zones.Texts(z)); !change && len(changes) > 0 {
			return command.ExistsError("the DNS name "+name, changes, "dns set "+name)
		}
	} else if change || !errors.Is(err, ashlar.NotExist) {
		return err
	}
	if err := placeZone(ctx, s, z); err != nil {
		return err
	}
	if err := admin.PutZone(ctx, s, *z); err != nil {
		return err
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, z)
	}
	inv.Sayf("The gateways now answer queries for %s. Add these records to your DNS to delegate it:\n", z.Name)
	inv.Sayf("%s. IN NS %s%[1]s.", z.Name, dns.ServerLabel)
	for _, addr := range z.Servers {
		inv.Sayf("%s%s. IN %s %s", dns.ServerLabel, z.Name, map[bool]string{true: "A", false: "AAAA"}[addr.Is4()], addr)
	}
	return nil
}

// placeZone sees to it that a zone has addresses to answer at and with.
func placeZone(ctx context.Context, s *admin.Conn, z *admin.Zone) error {
	all, err := address.ReadTable(ctx, s)
	if err != nil {
		return err
	}
	pooled := func(a admin.Address) bool { return z.Pool == "" || a.Pool == z.Pool }
	first := slices.IndexFunc(all.List, pooled)
	if first < 0 {
		return cmderr.Hintf(command.Failf(ashlar.NotExist, "cannot add the DNS name %s: there is no floating address to return to clients", z.Name),
			"add a floating address with `ashlar address add`, or check the address pools with `ashlar address list`")
	}
	if len(z.Servers) == 0 {
		had := func(a admin.Address) bool { return pooled(a) && all.Epoch(a.Net.Addr()) > 0 }
		first = max(first, slices.IndexFunc(all.List, had))
		z.Servers = []netip.Addr{all.List[first].Net.Addr()}
	}
	for _, addr := range z.Servers {
		if all.Find(addr) == nil {
			return AddressHint(command.Failf(ashlar.NotExist, "cannot add the DNS name %s: %s is not a floating address", z.Name, addr))
		}
	}
	return nil
}

// FindZone returns the DNS zone with a name.
func FindZone(ctx context.Context, docs ashlar.DocumentReader, name string) (*admin.Zone, error) {
	all, _, err := admin.ReadZones(ctx, docs)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(all, func(z admin.Zone) bool { return z.Name == name }); i >= 0 {
		return &all[i], nil
	}
	return nil, cmderr.Hintf(command.Failf(ashlar.NotExist, "the gateways do not serve the DNS name %s", name), zonesHint)
}

// notAsked fails if a zone is answered at an address.
func notAsked(ctx context.Context, docs ashlar.DocumentReader, addr netip.Addr) error {
	all, _, err := admin.ReadZones(ctx, docs)
	for _, z := range all {
		if slices.Contains(z.Servers, addr) {
			return cmderr.Hintf(command.Failf(ashlar.Busy, "cannot remove %s: %s uses this address for its name server", addr, z.Name),
				"choose another address with `ashlar dns set %s --at ADDRESS`, or remove the name with `ashlar dns remove %[1]s`", z.Name)
		}
	}
	return err
}

func newDNSListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the DNS names that the gateways serve",
		Long: `Lists the DNS names that the gateways serve. The column AT shows the floating
addresses that answer queries. Your own DNS must delegate the name to them.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar dns list\n  ashlar dns list -json",
		Args:    command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, a *admin.Conn, _ []string) error {
			all, _, err := admin.ReadZones(ctx, a)
			if err != nil {
				return err
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, all)
			}
			t := table.New("name", "at", "pool", "policy", "ttl")
			for _, z := range all {
				t.Add(z.Name, joinAddrs(z.Servers), cmp.Or(z.Pool, "(all)"), z.Policy, time.Duration(z.TTL)*time.Second)
			}
			inv.PrintTable(t)
			return nil
		}),
	}
}

func joinAddrs(all []netip.Addr) string {
	var out []string
	for _, a := range all {
		out = append(out, a.String())
	}
	return strings.Join(out, ", ")
}

func newDNSRemoveCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Short: "remove a DNS name",
		Long: `Stops answering DNS queries for NAME. The floating addresses remain, so clients
that have already resolved the name keep working.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar dns remove nas.example.com\n  ashlar dns list",
		Args:    command.Args(1, 1), ValidArgsFunction: CompleteZones(inv),
		RunE: func(c *cobra.Command, a []string) error {
			name, err := dns.ParseName(a[0])
			if err != nil {
				return exit.Error{Code: exit.Usage, Err: err}
			}
			return inv.Admin(func(s *admin.Conn) error {
				z, err := FindZone(c.Context(), s, name)
				if err != nil {
					return err
				}
				if err := admin.RemoveZone(c.Context(), s, name); err != nil {
					return err
				}
				return inv.PrintResult(z, "removed %s", name)
			})
		},
	}
}

// CompleteZones offers the DNS names that the gateways serve.
func CompleteZones(inv *command.Invocation) cobra.CompletionFunc {
	return inv.Complete(func(ctx context.Context, a *admin.Conn) (names []string, _ error) {
		all, _, err := admin.ReadZones(ctx, a)
		for _, z := range all {
			names = append(names, z.Name)
		}
		return names, err
	})
}
