package address

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
)

// world is a view that a test changes.
func world(addresses int, gateways ...string) *View {
	v := &View{Table: &Table{Nodes: map[string]state.AddressNode{}}, Willing: gateways, Stable: gateways}
	for i := range addresses {
		v.List = append(v.List, admin.Address{Net: netip.MustParsePrefix(fmt.Sprintf("192.0.2.%d/24", i+1)), Interface: "eth0"})
	}
	for _, g := range gateways {
		v.Nodes[g] = state.AddressNode{Has: map[netip.Addr]state.AddressClaim{}, Unable: map[netip.Addr]string{}}
	}
	return v
}

// follow moves every address where it should be, one step, and tells whether any moved.
func (v *View) follow() (moved bool) {
	plan := v.Plan()
	for _, a := range v.List {
		addr := a.Net.Addr()
		if to := plan[addr].Node; to != v.Owner(addr) {
			epoch := v.Epoch(addr) + 1
			delete(v.Nodes[v.Owner(addr)].Has, addr)
			if to != "" {
				v.Nodes[to].Has[addr] = state.AddressClaim{Epoch: epoch}
			}
			moved = true
		}
	}
	return moved
}

// converge follows the plan until nothing moves.
func (v *View) converge(t interface{ Fatal(...any) }) {
	for range 10 * len(v.List) {
		if !v.follow() {
			return
		}
	}
	t.Fatal("addresses go on moving")
}

func TestAddressesAreSharedOut(t *testing.T) {
	v := world(6, "n1", "n2", "n3")
	v.converge(t)
	for _, g := range v.Willing {
		if n := len(v.Nodes[g].Has); n != 2 {
			t.Errorf("%s has %d addresses of 6", g, n)
		}
	}
}

// Those of each network are shared out, so that no gateway has all clients of one.
func TestEachNetworkIsSharedOut(t *testing.T) {
	v := world(4, "n1", "n2")
	for i, net := range []string{"192.0.2.1/24", "198.51.100.1/24", "192.0.2.2/24", "198.51.100.2/24"} {
		v.List[i].Net = netip.MustParsePrefix(net)
	}
	v.converge(t)
	for i := range 2 {
		if a, b := v.Owner(v.List[i].Net.Addr()), v.Owner(v.List[i+2].Net.Addr()); a == b {
			t.Errorf("both addresses of %s are at %s", v.List[i].Net.Masked(), a)
		}
	}
}

// The waiting heir replaces a failed gateway, and a gateway that returns gets some addresses again.
func TestTheHeirTakesTheAddressesOfAFailedGateway(t *testing.T) {
	v := world(6, "n1", "n2", "n3")
	v.converge(t)
	was, plan := v.Nodes["n1"].Has, v.Plan()
	v.Willing = []string{"n2", "n3"}
	v.Stable = v.Willing
	for addr := range was {
		if heir, next := plan[addr].Heir, v.Plan()[addr].Node; heir == "" || heir != next {
			t.Errorf("%s goes to %q, its heir was %q", addr, next, heir)
		}
	}
	v.converge(t)
	v.Willing = []string{"n1", "n2", "n3"}
	v.converge(t)
	if v.Owner(v.List[0].Net.Addr()) == "n1" {
		t.Error("an address goes to a gateway that has just come back")
	}
	v.Stable = v.Willing
	v.converge(t)
	if n := len(v.Nodes["n1"].Has); n < 1 {
		t.Errorf("who came back has %d addresses", n)
	}
}

func TestAnAddressIsAtItsPreferredGatewayIfPossible(t *testing.T) {
	v := world(1, "n1", "n2")
	addr := v.List[0].Net.Addr()
	v.List[0].Home = "n2"
	v.converge(t)
	if o := v.Owner(addr); o != "n2" {
		t.Errorf("it is at %s", o)
	}
	v.Nodes["n2"].Unable[addr] = "eth0 has no link"
	v.converge(t)
	if o := v.Owner(addr); o != "n1" {
		t.Errorf("it is at %s, which is not its home, but can", o)
	}
	v.Nodes["n1"].Unable[addr] = "it stops"
	v.converge(t)
	if p := v.Plan()[addr]; p.Node != "" || p.Why != "n1: it stops; n2: eth0 has no link" {
		t.Errorf("nobody can have it: %+v", p)
	}
	v.Nodes["n1"] = state.AddressNode{Failed: "http: exit status 7"}
	if p := v.Plan()[addr]; p.Node != "" || p.Why != "n1: http: exit status 7; n2: eth0 has no link" {
		t.Errorf("a check has failed at the last gateway: %+v", p)
	}
}

// Whatever gateways can and can not do, all addresses come to rest, each where it can be.
func TestAddressesComeToRest(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		names := []string{"n1", "n2", "n3", "n4"}
		v := world(rapid.IntRange(1, 8).Draw(t, "addresses"), names...)
		for range 4 {
			v.Willing = rapid.SliceOfDistinct(rapid.SampledFrom(names), func(s string) string { return s }).Draw(t, "willing")
			v.Stable = v.Willing
			for i := range v.List {
				addr := v.List[i].Net.Addr()
				v.List[i].Home = rapid.SampledFrom(append([]string{""}, names...)).Draw(t, "home")
				for _, n := range names {
					delete(v.Nodes[n].Unable, addr)
					if rapid.IntRange(0, 3).Draw(t, "unable") == 0 {
						v.Nodes[n].Unable[addr] = "no"
					}
				}
			}
			v.converge(t)
			for _, a := range v.List {
				addr := a.Net.Addr()
				able, owner := v.able(addr, ""), v.Owner(addr)
				if (owner == "") != (len(able) == 0) || owner != "" && !slices.Contains(able, owner) {
					t.Fatalf("%s is at %q, able are %s", addr, owner, strings.Join(able, " "))
				}
			}
		}
	})
}

func TestEachPoolIsSharedOut(t *testing.T) {
	v := world(4, "n1", "n2")
	for i := range v.List {
		v.List[i].Pool = v.Willing[i/2]
		v.Nodes[v.Willing[i/2]].Has[v.List[i].Net.Addr()] = state.AddressClaim{Epoch: 1}
	}
	v.converge(t)
	for i := 0; i < len(v.List); i += 2 {
		if at := v.Owner(v.List[i].Net.Addr()); at == v.Owner(v.List[i+1].Net.Addr()) {
			t.Errorf("%s has a whole pool", at)
		}
	}
}

// crowded has three addresses at n1 when n2 comes back.
func crowded() *View {
	v := world(3, "n1", "n2")
	for _, a := range v.List {
		v.Nodes["n1"].Has[a.Net.Addr()] = state.AddressClaim{Epoch: 1}
	}
	return v
}

func TestWhatHasTheFewestConnectionsIsGivenBack(t *testing.T) {
	v := crowded()
	n, idle := v.Nodes["n1"], v.List[1].Net.Addr()
	s := Service{all: v.Table, has: n.Has, connections: map[netip.Addr]int{idle.Prev(): 5, idle: 1, idle.Next(): 2}}
	n.Spare = s.spare()
	v.Nodes["n1"] = n
	if v.converge(t); v.Owner(idle) != "n2" || len(n.Has) != 2 {
		t.Errorf("%+v", v.Nodes)
	}
}

func TestWithoutFailbackAnAddressGoesOnlyIfItIsMoved(t *testing.T) {
	v := crowded()
	for i := range v.List {
		v.List[i].NoFailback = true
	}
	if v.List[0].Home = "n2"; v.follow() {
		t.Errorf("one has moved: %+v", v.Nodes)
	}
	v.List[0].Moving = true
	if v.converge(t); v.Owner(v.List[0].Net.Addr()) != "n2" {
		t.Errorf("it has not moved: %+v", v.Nodes)
	}
}

func TestAServiceThatFailsEverywhereTakesNoAddressAway(t *testing.T) {
	v := crowded()
	for i, want := range []int{0, 1} {
		n := v.Nodes[v.Willing[i]]
		n.Ailing = "NFS: no answer"
		v.Nodes[v.Willing[i]] = n
		if v.converge(t); len(v.Nodes["n1"].Has) != want || len(v.Nodes["n2"].Has) != 3-want {
			t.Errorf("with %d that ail: %+v", i+1, v.Nodes)
		}
	}
}

func TestAddressesGoToAnSMBGatewayOrThePreferredOne(t *testing.T) {
	v := crowded()
	v.List[0].Home = "n1"
	for _, c := range []struct {
		ailing string
		want   int
	}{{"", 2}, {"it does not serve SMB", 0}} {
		n := v.Nodes["n2"]
		n.SMB, n.Ailing = true, c.ailing
		v.Nodes["n2"] = n
		if v.converge(t); len(v.Nodes["n2"].Has) != c.want || len(v.Nodes["n1"].Has) != 3-c.want {
			t.Errorf("%+v: %+v", c, v.Nodes)
		}
	}
}

// A preferred gateway that has died counts as willing a little longer. Its heir must keep the address.
func TestAnAddressStaysUntilItIsAwaited(t *testing.T) {
	v := crowded()
	v.List[0].Home = "n2"
	s := candidate{Service: &Service{conf: Config{Name: "n1"}}, a: v.List[0]}
	if s.locked.Store(true); !s.lingers(v, "n2") {
		t.Error("it goes to who has said nothing")
	}
	if v.Nodes["n2"] = (state.AddressNode{Awaits: v.awaits("n2", v.Plan())}); s.lingers(v, "n2") {
		t.Error("it stays though it is awaited")
	}
}

// noDocuments is a cluster in which no address has clients.
type noDocuments struct{ ashlar.DocumentReader }

func (noDocuments) Documents(context.Context, string) ([]ashlar.Document, uint64, error) {
	return nil, 0, nil
}

func TestAnAddressSaysWhyItIsNotOnItsPreferredGateway(t *testing.T) {
	v := world(1, "n2")
	v.List[0].Home = "n1"
	v.converge(t)
	all, err := v.Describe(t.Context(), noDocuments{})
	if err != nil || len(all) != 1 || !strings.HasPrefix(all[0].Why, "not on its preferred gateway n1: ") {
		t.Errorf("got %+v, %v", all, err)
	}
}
