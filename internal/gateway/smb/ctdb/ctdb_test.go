package ctdb

import (
	"maps"
	"net/netip"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/state"
)

// A gateway that is down, or that held the last address, still claims addresses that were removed.
func TestOnlyAddressesThatThereAreKeepANodeFromBeingDisabled(t *testing.T) {
	a := netip.MustParsePrefix("192.0.2.1/24")
	all := &address.Table{Nodes: map[string]state.AddressNode{"n1": {Has: map[netip.Addr]state.AddressClaim{a.Addr(): {}}}}}
	if hasAddress(all, "n1") {
		t.Error("it has an address that was removed")
	}
	all.List = []admin.Address{{Net: a}}
	if !hasAddress(all, "n1") || hasAddress(all, "n2") {
		t.Error("who has an address is not known")
	}
}

func TestGatewaysAreNumberedAsInTheListOfCTDB(t *testing.T) {
	gateway := func(name, addr string, port uint16) admin.GatewayInfo {
		return admin.GatewayInfo{Gateway: admin.Gateway{Name: name, Addr: addr + ":9500", Port: port}}
	}
	all := []admin.GatewayInfo{gateway("a", "192.0.2.1", 1), gateway("b", "192.0.2.2", 2), gateway("c", "192.0.2.3", 3), gateway("d", "192.0.2.3", 7)}
	for _, c := range []struct {
		name  string
		nodes []string
		want  map[string]int
	}{
		{"without SMB", nil, map[string]int{"a": 0, "b": 1, "c": 2, "d": 6}},
		{"in the order of the ports", []string{"192.0.2.1", "192.0.2.2"}, map[string]int{"a": 0, "b": 1, "c": 2, "d": 6}},
		{"in another order", []string{"192.0.2.3", "192.0.2.9", "192.0.2.1"}, map[string]int{"a": 2, "b": 3, "c": 0, "d": 6}},
	} {
		var nodes []netip.Addr
		for _, addr := range c.nodes {
			nodes = append(nodes, netip.MustParseAddr(addr))
		}
		if got := numberGateways(t.Context(), all, nodes); !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
