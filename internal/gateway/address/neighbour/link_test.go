package neighbour

import (
	"net"
	"net/netip"
	"testing"
)

var machine = net.HardwareAddr{2, 0, 0, 0, 0, 7}

func TestWhoTellsOfAnAddressHasIt(t *testing.T) {
	for _, s := range []string{"192.0.2.1", "2001:db8::1"} {
		addr := netip.MustParseAddr(s)
		told, asked := arp(arpReply, machine, addr, addr), arp(arpRequest, machine, netip.IPv4Unspecified(), addr)
		if addr.Is6() {
			told = neighbour(icmpAdver, machine, addr, allNodes, addr)
			asked = neighbour(icmpSolicit, machine, netip.IPv6Unspecified(), solicited(addr), addr)
		}
		if who, yes := has(told, addr); !yes || who.String() != machine.String() {
			t.Errorf("%s: %v, %v", s, who, yes)
		}
		if _, yes := has(asked, addr); yes {
			t.Errorf("%s: who asks has it", s)
		}
		if _, yes := has(told, addr.Next()); yes {
			t.Errorf("%s: who has it has another", s)
		}
	}
}

func FuzzHas(f *testing.F) {
	four, six := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1")
	f.Add(arp(arpReply, machine, four, four))
	f.Add(neighbour(icmpAdver, machine, six, allNodes, six))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, addr := range []netip.Addr{four, six} {
			if who, yes := has(b, addr); yes && len(who) != len(machine) {
				t.Errorf("%v has %s", who, addr)
			}
		}
	})
}
