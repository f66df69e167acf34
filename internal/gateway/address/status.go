package address

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
)

// Status is where an address is, and why.
type Status struct {
	Address    netip.Prefix `json:"address"`
	Interface  string       `json:"interface"`
	Home       string       `json:"home,omitempty"`
	Pool       string       `json:"pool,omitempty"`
	NoFailback bool         `json:"no_failback,omitempty"`
	Routed     bool         `json:"routed,omitempty"`
	Gateway    string       `json:"gateway"` // "" if nobody has it
	Since      *time.Time   `json:"since,omitempty"`
	// Connections is how many TCP connections clients have by it, state.AddressConnectionsMax at most.
	Connections int    `json:"connections"`
	Why         string `json:"why"`
	// Ailing is which service of its gateway does not work.
	Ailing string `json:"ailing,omitempty"`
	// Stuck: no gateway can have it, and each has said why.
	Stuck bool `json:"-"`
}

// List says which gateway holds each address, and why.
func List(ctx context.Context, c *admin.Conn) ([]Status, error) {
	all, err := ReadTable(ctx, c)
	if err != nil {
		return nil, err
	}
	if len(all.List) == 0 {
		return []Status{}, nil
	}
	gateways, err := c.GatewayInfos(ctx)
	if err != nil {
		return nil, err
	}
	return ViewOf(all, gateways).Describe(ctx, c)
}

// ViewOf returns what an administrator knows.
func ViewOf(all *Table, gateways []admin.GatewayInfo) *View {
	v := &View{Table: all}
	for i := range gateways {
		if g := &gateways[i]; g.Answers && !g.Drained && !g.Away {
			v.Willing = append(v.Willing, g.Name)
		}
	}
	v.Stable = v.Willing
	return v
}

// Describe tells where all addresses are.
func (v *View) Describe(ctx context.Context, c ashlar.DocumentReader) ([]Status, error) {
	out, plan := []Status{}, v.Plan()
	clients, err := state.AddressClients(ctx, c)
	if err != nil {
		return nil, err
	}
	for _, a := range v.List {
		addr := a.Net.Addr()
		p := plan[addr]
		s := Status{
			Address: a.Net, Interface: a.Interface, Home: a.Home, Pool: a.Pool, NoFailback: a.NoFailback, Routed: a.Routed,
			Gateway: v.Owner(addr), Why: p.Why,
		}
		if s.Gateway != "" {
			at := time.Unix(v.Nodes[s.Gateway].Has[addr].Since, 0).UTC()
			s.Since, s.Connections, s.Ailing = &at, len(clients[addr]), v.Nodes[s.Gateway].Ailing
		}
		s.Stuck = p.Node == "" && len(v.Willing) > 0
		for _, name := range v.Willing {
			n := v.Nodes[name]
			s.Stuck = s.Stuck && whyNot(&n, addr) != ""
		}
		if p.Node != "" && p.Node != s.Gateway {
			s.Why = "moving to " + p.Node + ": " + p.Why
		}
		if p.Node != "" && a.Home != "" && !slices.Contains(v.able(addr, ""), a.Home) {
			away := "not on its preferred gateway " + a.Home + ": " + v.whyNotAt(a.Home, addr)
			if s.Why == whyStays {
				s.Why = away
			} else {
				s.Why += "; " + away
			}
		}
		if s.Ailing != "" {
			s.Why += "; " + s.Gateway + ": " + s.Ailing
		}
		out = append(out, s)
	}
	return out, nil
}
