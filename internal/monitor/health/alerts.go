package health

import (
	"context"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func checkAlerts(ctx context.Context, c *admin.Conn, _ *Report) ([]wire.Problem, error) {
	return alert.Problems(ctx, c)
}

// ForAlerts returns what alerts are decided by.
func (r *Report) ForAlerts() *alert.Look {
	all := r.Relays()
	l := &alert.Look{Term: r.Term, Partial: r.Partial, Owners: map[string]string{}, Relays: all[:min(len(all), alert.RelaysMax)]}
	for _, p := range r.Problems {
		p.Runbook = RunbookURL(p.Kind)
		l.Problems = append(l.Problems, p)
	}
	if r.Addresses != nil {
		for _, a := range r.Addresses.List {
			l.Owners[a.Net.Addr().String()] = r.Addresses.Owner(a.Net.Addr())
		}
	}
	return l
}

// Relays lists all nodes: first the masters, then the gateways, which most likely reach other networks, then the
// others.
func (r *Report) Relays() (all []alert.Relay) {
	add := func(name, addr string) {
		if !slices.ContainsFunc(all, func(c alert.Relay) bool { return c.Name == name }) {
			all = append(all, alert.Relay{Name: name, Addr: addr})
		}
	}
	for _, m := range r.Masters {
		add(m.Name, m.Addr)
	}
	slices.SortFunc(all, func(a, b alert.Relay) int { return strings.Compare(a.Name, b.Name) })
	for _, g := range r.Gateways {
		add(g.Name, g.Addr)
	}
	for _, n := range r.Nodes {
		add(n.Name, n.Addr)
	}
	return all
}
