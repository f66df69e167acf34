package ctdb

import (
	"context"
	"net"
	"net/netip"
	"slices"

	"github.com/ashlarfs/ashlar/admin"
)

// numberGateways returns the physical node number (PNN) of each gateway, by name. The gateways must be sorted
// by port.
//
// A gateway whose address is in CTDB's list of nodes has its index there, as in ctdb(1). Any other gateway has
// its port number minus one, or the next higher number that is free.
func numberGateways(ctx context.Context, gateways []admin.GatewayInfo, nodes []netip.Addr) map[string]int {
	numbers, taken, next := map[string]int{}, map[int]bool{}, len(nodes)
	for i := range gateways {
		g := &gateways[i]
		number := nodeIndex(ctx, nodes, host(g))
		if number < 0 || taken[number] { // gateways on one machine have the same address
			number = max(next, int(g.Port)-1)
			next = number + 1
		}
		numbers[g.Name], taken[number] = number, true
	}
	return numbers
}

// nodeIndex returns the index of a host in CTDB's list of nodes, or -1.
func nodeIndex(ctx context.Context, nodes []netip.Addr, host string) int {
	if len(nodes) == 0 {
		return -1
	}
	addrs, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host) // an unknown host is not in the list
	return slices.IndexFunc(nodes, func(node netip.Addr) bool {
		return slices.ContainsFunc(addrs, func(a netip.Addr) bool { return a.Unmap() == node })
	})
}
