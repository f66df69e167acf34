//go:build linux

package smb

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
)

// enrol returns the node's address when that is in CTDB's list.
func (in *instance) enrol(ctx context.Context) (netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, startMax)
	defer cancel()
	own, err := nodeAddress(in.node.Advertise)
	if err != nil {
		return netip.Addr{}, err
	}
	return own, await(ctx, in.over, func(ctx context.Context) error {
		if slices.Contains(in.wanted.Load().Nodes, own) {
			return nil
		}
		gateways, err := admin.Gateways(ctx, in.cluster)
		if err != nil {
			return err
		}
		addrs, err := enrolment(gateways, in.node.Name, own)
		if err != nil {
			return err
		}
		return cmp.Or(state.AddSMBNode(ctx, in.cluster, addrs...), errOutdated)
	})
}

// enrolment returns the addresses that a gateway adds to CTDB's list: those of the gateways with lower port
// numbers, and then its own. A gateway thus keeps the node number that `ashlar ctdb` showed before it served
// SMB, in whichever order the gateways start.
func enrolment(gateways []admin.Gateway, name string, own netip.Addr) (addrs []netip.Addr, err error) {
	gateways = slices.DeleteFunc(gateways, func(g admin.Gateway) bool { return g.Port == 0 })
	slices.SortFunc(gateways, func(a, b admin.Gateway) int { return cmp.Compare(a.Port, b.Port) })
	for _, g := range gateways {
		if g.Name == name {
			return append(addrs, own), nil
		}
		if addr, err := nodeAddress(g.Addr); err == nil && addr.Is4() == own.Is4() { // otherwise it adds itself
			addrs = append(addrs, addr)
		}
	}
	return nil, errors.New("the gateway has not registered with the masters yet")
}

func nodeAddress(hostPort string) (netip.Addr, error) {
	addr, err := net.ResolveTCPAddr("tcp", hostPort)
	if err != nil {
		return netip.Addr{}, err
	}
	return addr.AddrPort().Addr().Unmap(), nil
}
