package service

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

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

// nodePortals returns the portals that listen on all addresses, with the IP address of the node.
func (g *Gateway) nodePortals() (out []string) {
	ip := g.nodeIP.Load()
	if ip == nil || len(g.conf.Announce) > 0 {
		return nil
	}
	for _, addr := range g.currentPortals().open() {
		if _, port, _ := net.SplitHostPort(addr); isWildcard(addr) {
			out = append(out, net.JoinHostPort(ip.String(), port))
		}
	}
	return out
}

// resolveTimeout limits the lookup of the node's host name.
const resolveTimeout = 2 * time.Second

// resolveNode finds the IP address of the node, if a portal needs it.
func (g *Gateway) resolveNode(ctx context.Context) {
	host, _, err := net.SplitHostPort(g.conf.Addr)
	if err != nil || g.nodeIP.Load() != nil || !slices.ContainsFunc(g.currentPortals().open(), isWildcard) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	if ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host); err == nil {
		g.nodeIP.Store(new(ips[max(slices.IndexFunc(ips, isIPv4), 0)].Unmap())) // net.Listen prefers IPv4 too
	}
}

func isWildcard(portal string) bool {
	host, _, err := net.SplitHostPort(portal)
	return err == nil && (host == "" || net.ParseIP(host).IsUnspecified())
}

func isIPv4(ip netip.Addr) bool { return ip.Unmap().Is4() }

// announce tells the cluster where the gateway is.
func (g *Gateway) announce(ctx context.Context, view *clusterView) error {
	view.mu.Lock()
	leaving := view.leaving
	view.mu.Unlock()
	g.resolveNode(ctx)
	return admin.ChangeGateway(ctx, g.conf.Cluster, g.conf.Name, func(o *admin.Gateway) {
		o.Name, o.Addr, o.Portals, o.Port, o.Away = g.conf.Name, g.conf.Addr, g.listening(), view.port, leaving
		o.NodePortals = g.nodePortals()
	})
}
