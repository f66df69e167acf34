package service

import (
	"context"
	"net/netip"
	"slices"

	"github.com/ashlarfs/ashlar/admin"
)

// listening are the portals that initiators are told of: those to announce, then
// others it listens at that are addresses of their own.
func (g *Gateway) listening() []string {
	out := slices.Clone(g.conf.Announce)
	for _, addr := range g.currentPortals().open() {
		a, err := netip.ParseAddrPort(addr)
		if err != nil || a.Addr().IsUnspecified() || slices.Contains(out, addr) {
			continue
		}
		if len(g.conf.Announce) > 0 && slices.Contains(g.conf.Portals, addr) {
			continue // what is announced stands for it
		}
		out = append(out, addr)
	}
	return out
}

// announce tells the cluster where the gateway is.
func (g *Gateway) announce(ctx context.Context, f *fleet) error {
	f.mu.Lock()
	leaving := f.leaving
	f.mu.Unlock()
	return admin.ChangeGateway(ctx, g.conf.Cluster, g.conf.Name, func(o *admin.Gateway) {
		o.Name, o.Addr, o.Portals, o.Port, o.Away = g.conf.Name, g.conf.Addr, g.listening(), f.port, leaving
	})
}
