package gatewaycmd

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// NewAddress returns `ashlar address`.
func NewAddress(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("address", "manage floating addresses (virtual IPs) that fail over between gateways",
		`Manages floating addresses (virtual IPs). One gateway at a time holds each
address, and serves all its protocols there. If that gateway fails, another one
takes over.`,
		`  ashlar address add 192.0.2.100/24 --interface eth0
  ashlar address list`,
		newAddressListCmd(inv), newAddressAddCmd(inv), newAddressSetCmd(inv), newAddressMoveCmd(inv), newAddressRemoveCmd(inv), newAddressImportCmd(inv))
}

func newAddressListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the floating addresses and their gateways",
		Long: `Lists the floating addresses and the gateway that holds each one. The column WHY
explains the choice of gateway. If no gateway can hold an address, it shows the
reasons.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar address list
  ashlar address list -json`,
		Args: command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, a *admin.Conn, _ []string) error {
			all, err := address.List(ctx, a)
			if err != nil {
				return err
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, all)
			}
			t := table.New("address", "interface", "gateway", "since", "connections", "pool", "failback", "why")
			for _, s := range all {
				since := ""
				if s.Since != nil {
					since = s.Since.Local().Format(time.DateTime)
				}
				t.Add(s.Address, s.Interface, table.Ref(table.Gateway, s.Gateway), since, s.Connections, s.Pool, !s.NoFailback, s.Why)
			}
			inv.PrintTable(t)
			return nil
		}),
	}
}

func newAddressAddCmd(inv *command.Invocation) *cobra.Command {
	given := field.Changes{}
	c := &cobra.Command{
		Use: "add ADDRESS/LENGTH", Short: "add a floating address",
		Long: `Adds an IPv4 or IPv6 floating address, and waits up to 15 seconds until a
gateway holds it. LENGTH is the prefix length of the network.

A gateway can hold the address if it is in service and passes its health checks.
Its --interface must be connected and have a fixed address in the same network.
Do not configure the floating address on any machine yourself.

An address always moves if its gateway can no longer hold it. It also leaves a
gateway with a failing service if another is healthy. Gateways that serve SMB
take precedence, except over a preferred gateway. By default, an address also
moves to balance the load, when another gateway holds at least two fewer
addresses of the same address pool and network.

With --home, the address instead returns to a preferred gateway that is healthy
and in service. With "--failback never", the address neither returns nor moves
for balance.

Use --routed if a cloud provider or a router decides where the address's packets
go. A hook program in address.d on each gateway must then update the route. A
routed address does not have to be in the interface's network, and gateways do
not check whether another machine is using it.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar address add 192.0.2.100/24 --interface eth0
  ashlar address add 2001:db8::100/64 --interface eth0 --home n2`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, args []string) (err error) {
			a := schema.Addresses.New(given)
			if a.Net, err = address.Parse(args[0]); err != nil {
				return exit.Error{Code: exit.Usage, Err: err}
			}
			if a.Interface == "" {
				return cmderr.Usagef("--interface is required: give the name of the gateways' network interface, as `ip link` shows it")
			}
			return inv.Admin(func(s *admin.Conn) error { return runAddressAdd(c.Context(), inv, s, *a) })
		},
	}
	inv.AddCreateFlags(c, given, schema.Addresses.Fields)
	inv.CompleteFlag(c, "pool", CompleteAddressPools(inv))
	inv.CompleteFlag(c, "home", inv.Complete(gatewayNames))
	return c
}

func runAddressAdd(ctx context.Context, inv *command.Invocation, s *admin.Conn, a admin.Address) error {
	err := s.AddAddress(ctx, a)
	if errors.Is(err, ashlar.Exist) {
		all, _, _ := admin.ReadAddresses(ctx, s) // on failure, the general hint follows
		old := admin.FindAddress(all, a.Net.Addr())
		if old != nil {
			if a.Group, a.Moving = old.Group, old.Moving; a == *old {
				inv.Sayf("%s exists with these settings", a.Net.Addr())
				return nil
			}
		}
		if old != nil && (old.Interface != a.Interface || old.Net != a.Net) {
			return cmderr.Hintf(err, "it is configured as %s on interface %s; to change that, run `ashlar address remove %s` and add the address again",
				old.Net, old.Interface, a.Net.Addr())
		}
		return cmderr.Hintf(err, "`ashlar address set` changes its settings, and `ashlar address move` moves it")
	}
	if err != nil {
		return gatewayHint(err)
	}
	inv.WarnOfNoGateway(ctx, s, "the address")
	return awaitAddress(ctx, inv, s, a.Net.Addr(), a.Home)
}

// gatewayHint says how to find the gateways there are.
func gatewayHint(err error) error {
	if e := (*ashlar.Error)(nil); errors.As(err, &e) && e.Op == "gateway" {
		return cmderr.Hintf(err, "run `ashlar gateway list` to see the gateways")
	}
	return err
}

// awaitAddress returns when a gateway has an address, that one if it is named.
func awaitAddress(ctx context.Context, inv *command.Invocation, s *admin.Conn, addr netip.Addr, home string) error {
	a, err := address.Await(ctx, s, addr, home)
	if err != nil {
		return err
	}
	return inv.PrintResult(a, "%s is on gateway %s", addr, a.Gateway)
}

func newAddressMoveCmd(inv *command.Invocation) *cobra.Command {
	auto := false
	c := &cobra.Command{
		Use: "move ADDRESS [GATEWAY]", Short: "move a floating address to a gateway",
		Long: `Moves a floating address to GATEWAY, and waits up to 15 seconds until that
gateway holds it. Connections to the address are reset, so that clients
reconnect immediately. GATEWAY becomes the preferred gateway, as with "ashlar
address add --home".

With --auto, the address stays where it is until the gateways move it.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar address move 192.0.2.100 n2\n  ashlar address move 192.0.2.100 --auto",
		Args:    command.Args(1, 2), ValidArgsFunction: CompleteAddresses(inv),
		RunE: func(c *cobra.Command, a []string) error {
			if auto == (len(a) == 2) {
				return cmderr.Usagef("give either the name of a gateway or --auto, but not both")
			}
			addr, err := address.ParseAddr(a[0])
			if err != nil {
				return exit.Error{Code: exit.Usage, Err: err}
			}
			home := ""
			if len(a) == 2 {
				home = a[1]
			}
			return inv.Admin(func(s *admin.Conn) error {
				if err := s.MoveAddress(c.Context(), addr, home); err != nil {
					return AddressHint(gatewayHint(err))
				}
				return awaitAddress(c.Context(), inv, s, addr, home)
			})
		},
	}
	c.Flags().BoolVar(&auto, "auto", false, "remove the preferred gateway and place the address automatically")
	return c
}

// AddressHint adds advice to the error for an address that does not exist.
func AddressHint(err error) error {
	if errors.Is(err, ashlar.NotExist) && command.Advice(err) == "" {
		return cmderr.Hintf(err, "run `ashlar address list` to see the floating addresses")
	}
	return err
}

func newAddressRemoveCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "remove ADDRESS...", Short: "remove floating addresses",
		Long: `Removes floating addresses from the cluster. Connections to these addresses are
reset. The command returns when the gateways have released them. You cannot
remove the name server address of "ashlar dns".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar address remove 192.0.2.100\n  ashlar address remove 192.0.2.100 2001:db8::100",
		Args:    command.Args(1, -1), ValidArgsFunction: CompleteAddresses(inv),
		RunE: func(c *cobra.Command, a []string) error {
			all, err := schema.ParseAddrs(a)
			if err != nil {
				return err
			}
			return inv.Session(c.Context(), func(s *client.Client) error {
				for _, addr := range all {
					if err := removeAddress(c.Context(), s, addr); err != nil {
						return err
					}
					inv.Sayf("removed %s", addr)
				}
				return nil
			})
		},
	}
}

func removeAddress(ctx context.Context, s *client.Client, addr netip.Addr) error {
	if err := notAsked(ctx, s.Admin(), addr); err != nil {
		return err
	}
	if err := s.Admin().RemoveAddress(ctx, addr); err != nil {
		return AddressHint(err)
	}
	ctx, cancel := context.WithTimeout(ctx, command.CallTimeout)
	defer cancel()
	a := admin.Address{Net: netip.PrefixFrom(addr, addr.BitLen())}
	l, err := s.Lock(ctx, a.Lock(), client.EX) // nobody has it then
	if err != nil {
		return fmt.Errorf("%s was removed from the configuration, but its gateway has not released it yet (check `ashlar gateway list`): %w", addr, err)
	}
	return l.Unlock(ctx)
}

// CompleteAddresses offers floating addresses, then gateways.
func CompleteAddresses(inv *command.Invocation) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, word string) ([]string, cobra.ShellCompDirective) {
		if len(a) > 0 && c.Name() == "move" {
			return inv.Complete(gatewayNames)(c, a, word)
		}
		return completeFromAddresses(inv, func(a *admin.Address) string { return a.Net.Addr().String() })(c, a, word)
	}
}

// CompleteAddressPools offers the names of the address pools.
func CompleteAddressPools(inv *command.Invocation) cobra.CompletionFunc {
	return completeFromAddresses(inv, func(a *admin.Address) string { return a.Pool })
}

func completeFromAddresses(inv *command.Invocation, word func(*admin.Address) string) cobra.CompletionFunc {
	return inv.Complete(func(ctx context.Context, a *admin.Conn) (words []string, _ error) {
		all, _, err := admin.ReadAddresses(ctx, a)
		for i := range all {
			if w := word(&all[i]); w != "" && !slices.Contains(words, w) {
				words = append(words, w)
			}
		}
		return words, err
	})
}

func gatewayNames(ctx context.Context, a *admin.Conn) (names []string, _ error) {
	all, err := admin.Gateways(ctx, a)
	for _, g := range all {
		names = append(names, g.Name)
	}
	return names, err
}
