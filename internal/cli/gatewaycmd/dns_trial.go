package gatewaycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/gateway/dns"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// trialClients is of how many clients it is shown where they would go.
const trialClients = 100

// zoneTrial is what `ashlar dns test` finds.
type zoneTrial struct {
	Name      string       `json:"name"`
	Addresses []zoneShare  `json:"addresses"`
	Answers   []zoneAnswer `json:"answers"`
}

// zoneShare is how many clients an address would get.
type zoneShare struct {
	dns.Candidate
	Clients int `json:"clients"`
}

// zoneAnswer is what a server says.
type zoneAnswer struct {
	Server    netip.AddrPort `json:"server"`
	Addresses []netip.Addr   `json:"addresses,omitempty"`
	Error     string         `json:"error,omitempty"`
	next      string         // what helps if there is one
}

func newDNSTestCmd(inv *command.Invocation) *cobra.Command {
	resolver := ""
	c := &cobra.Command{
		Use: "test NAME", Short: "test a DNS name and show how clients would be distributed",
		Long: `Estimates which floating addresses the next 100 IPv4 and 100 IPv6 clients would
get, and why. The columns CONNECTIONS and LOAD describe the gateway that holds
each address.

The command then queries each name server address of NAME. With --resolver, it
also queries your own DNS server, which tests the delegation. The command fails
if any server does not return one of the name's floating addresses.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  ashlar dns test nas.example.com\n  ashlar dns test nas.example.com --resolver 192.0.2.1",
		Args:    command.Args(1, 1), ValidArgsFunction: CompleteZones(inv),
		RunE: func(c *cobra.Command, a []string) error {
			name, err := dns.ParseName(a[0])
			if err != nil {
				return exit.Error{Code: exit.Usage, Err: err}
			}
			at, err := netip.ParseAddrPort(resolver)
			if err != nil && resolver != "" {
				addr, err := address.ParseAddr(resolver)
				if err != nil {
					return exit.Error{Code: exit.Usage, Err: err}
				}
				at = netip.AddrPortFrom(addr, dns.Port)
			}
			return inv.Admin(func(a *admin.Conn) error {
				t, err := tryZone(c.Context(), a, name, at)
				if err != nil {
					return err
				}
				return cmp.Or(t.print(inv), t.verdict())
			})
		},
	}
	c.Flags().StringVar(&resolver, "resolver", "", "also query this DNS server, which your clients use, as ADDRESS or ADDRESS:PORT")
	return c
}

func tryZone(ctx context.Context, a *admin.Conn, name string, resolver netip.AddrPort) (*zoneTrial, error) {
	z, err := FindZone(ctx, a, name)
	if err != nil {
		return nil, err
	}
	all, err := address.List(ctx, a)
	if err != nil {
		return nil, err
	}
	loads, err := state.GatewayLoads(ctx, a)
	if err != nil {
		return nil, err
	}
	t, candidates := &zoneTrial{Name: name, Addresses: []zoneShare{}}, dns.Candidates(z, all, loads)
	clients := dns.Forecast(z.Policy, candidates, trialClients)
	for _, c := range candidates {
		t.Addresses = append(t.Addresses, zoneShare{c, clients[c.Address]})
	}
	for _, addr := range z.Servers {
		at := netip.AddrPortFrom(addr, dns.Port)
		if slices.ContainsFunc(all, func(s address.Status) bool { return s.Address.Addr() == addr && s.Gateway != "" }) {
			t.ask(ctx, at, "check that this machine can reach port 53 of that address, and check the gateway's log for another program that uses the port")
		} else {
			t.Answers = append(t.Answers, zoneAnswer{Server: at, Error: "no gateway holds this address", next: "`ashlar address list` shows the reason"})
		}
	}
	if resolver.IsValid() {
		t.ask(ctx, resolver, "`ashlar dns add "+name+"` prints the records that your DNS needs")
	}
	return t, nil
}

func (t *zoneTrial) ask(ctx context.Context, server netip.AddrPort, next string) {
	got, err := dns.Ask(ctx, server, t.Name)
	for _, addr := range got {
		if !slices.ContainsFunc(t.Addresses, func(s zoneShare) bool { return s.Address == addr }) {
			err = fmt.Errorf("the name server returned %s, which is not a floating address of this DNS name", addr)
		}
	}
	a := zoneAnswer{Server: server, Addresses: got, next: next}
	if err != nil {
		a.Error = err.Error()
	}
	t.Answers = append(t.Answers, a)
}

func (t *zoneTrial) print(inv *command.Invocation) error {
	if inv.JSON {
		return command.PrintJSON(inv.Out, t)
	}
	list := table.New("address", "gateway", "connections", "load", "clients", "why")
	for _, s := range t.Addresses {
		why := "gets its share of clients"
		if s.Clients == 0 {
			why = "other addresses are preferred"
		}
		list.Add(s.Address, s.Gateway, s.Connections, fmt.Sprintf("%d%%", s.Load), s.Clients, cmp.Or(s.Unfit, why))
	}
	inv.PrintTable(list)
	inv.Sayf("")
	for _, a := range t.Answers {
		inv.Sayf("%s: %s", a.Server, cmp.Or(a.Error, "returned "+joinAddrs(a.Addresses)))
	}
	return nil
}

func (t *zoneTrial) verdict() error {
	for _, a := range t.Answers {
		if a.Error != "" {
			return cmderr.Hintf(errors.New(a.Server.String()+" did not return a valid address for "+t.Name), "%s", a.next)
		}
	}
	return nil
}
