package address

import (
	"cmp"
	"hash/fnv"
	"net/netip"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
)

// View is what a gateway, or an administrator, knows of who may have which address.
type View struct {
	*Table
	// Willing has the gateways that respond and may serve. Stable has those that have done so for a while. An address
	// moves to an unstable gateway only if it must.
	Willing, Stable []string
}

// Place is where an address should be.
type Place struct {
	Node string // "" if no gateway can have it
	// Heir takes the address over if Node fails.
	Heir string
	Why  string
}

// Owner returns the gateway that has an address, as far as that is known, "" for none.
func (v *View) Owner(addr netip.Addr) string {
	for _, name := range v.Willing {
		if c, has := v.Nodes[name].Has[addr]; has && c.Epoch == v.Epoch(addr) {
			return name
		}
	}
	return ""
}

// Plan tells where all addresses should be. Who knows the same gets the same answer.
func (v *View) Plan() map[netip.Addr]Place {
	out := v.share("")
	without := map[string]map[netip.Addr]Place{}
	for addr, p := range out {
		if p.Node == "" || p.Node != v.Owner(addr) {
			continue // who should have it waits for it
		}
		if without[p.Node] == nil {
			without[p.Node] = v.share(p.Node)
		}
		p.Heir = without[p.Node][addr].Node
		out[addr] = p
	}
	return out
}

// share shares the addresses out among all gateways but one.
func (v *View) share(gone string) map[netip.Addr]Place {
	out := map[netip.Addr]Place{}
	n := counts{}
	var homeless []admin.Address
	for _, a := range v.List {
		addr := a.Net.Addr()
		able, owner := v.able(addr, gone), v.Owner(addr)
		p := Place{}
		switch {
		case a.NoFailback && !a.Moving && owner != a.Home && slices.Contains(able, owner):
			p = Place{Node: owner, Why: "failback is disabled"}
		case a.Home != "" && slices.Contains(able, a.Home) && (owner == a.Home || !slices.Contains(able, owner) || slices.Contains(v.Stable, a.Home)):
			p = Place{Node: a.Home, Why: "preferred gateway"}
		case slices.Contains(able, owner):
			p = Place{Node: owner, Why: whyStays}
		case len(able) == 0:
			p.Why = v.whyNobody(addr)
		default:
			homeless = append(homeless, a)
			continue
		}
		n.add(&a, p.Node)
		out[addr] = p
	}
	for _, a := range homeless {
		addr := a.Net.Addr()
		to := n.fewest(v.able(addr, gone), &a)
		n.add(&a, to)
		out[addr] = Place{Node: to, Why: "this gateway has the fewest addresses"}
	}
	v.level(out, n, gone)
	return out
}

// level moves one address to a gateway that has too few: one that its owner can spare, if there is one.
func (v *View) level(out map[netip.Addr]Place, n counts, gone string) {
	spare := slices.DeleteFunc(slices.Clone(v.List), func(a admin.Address) bool {
		return !slices.Contains(v.Nodes[out[a.Net.Addr()].Node].Spare, a.Net.Addr())
	})
	for _, a := range append(spare, v.List...) {
		addr := a.Net.Addr()
		p := out[addr]
		if p.Node == "" || !shared(&a) || p.Node != v.Owner(addr) {
			continue
		}
		able := slices.DeleteFunc(v.able(addr, gone), func(name string) bool { return !slices.Contains(v.Stable, name) })
		if len(able) == 0 {
			continue
		}
		if to := n.fewest(able, &a); n.of(&a, p.Node) >= n.of(&a, to)+2 {
			out[addr] = Place{Node: to, Why: "balancing addresses across gateways"}
			return
		}
	}
}

// shared tells whether an address may be moved so that all gateways have as many.
func shared(a *admin.Address) bool { return a.Home == "" && !a.NoFailback }

// whyNot tells why a gateway can not have an address, "" if it has not said that.
func whyNot(n *state.AddressNode, addr netip.Addr) string { return cmp.Or(n.Failed, n.Unable[addr]) }

// able lists the gateways that can hold an address. It prefers gateways with working services, and among those the
// preferred gateway and the gateways that serve SMB.
func (v *View) able(addr netip.Addr, gone string) (out []string) {
	for _, name := range v.Willing {
		if n, known := v.Nodes[name]; known && whyNot(&n, addr) == "" && name != gone {
			out = append(out, name)
		}
	}
	if slices.ContainsFunc(out, func(name string) bool { return v.Nodes[name].Ailing == "" }) {
		out = slices.DeleteFunc(out, func(name string) bool { return v.Nodes[name].Ailing != "" })
	}
	if slices.ContainsFunc(out, func(name string) bool { return v.Nodes[name].SMB }) {
		out = slices.DeleteFunc(out, func(name string) bool { return !v.Nodes[name].SMB && name != v.Find(addr).Home })
	}
	return out
}

// pool is addresses that are shared out together: those of one name and network.
type pool struct {
	name string
	net  netip.Prefix
}

func poolOf(a *admin.Address) pool {
	if a.Net.IsSingleIP() { // it says nothing of a network
		return pool{a.Pool, netip.PrefixFrom(a.Net.Addr(), 0).Masked()}
	}
	return pool{a.Pool, a.Net.Masked()}
}

// counts are how many addresses of a pool gateways have, and of all pools under the zero one.
type counts map[pool]map[string]int

func (n counts) add(a *admin.Address, node string) {
	for _, p := range []pool{poolOf(a), {}} {
		if n[p] == nil {
			n[p] = map[string]int{}
		}
		n[p][node]++
	}
}

// of returns how many addresses of an address's pool a gateway has.
func (n counts) of(a *admin.Address, node string) int { return n[poolOf(a)][node] }

// fewest returns the gateway that has the fewest addresses of an address's pool, then of
// all; of several a hash decides.
func (n counts) fewest(able []string, a *admin.Address) string {
	hash := func(name string) uint32 {
		h := fnv.New32a()
		_, _ = h.Write([]byte(name + " " + a.Net.Addr().String())) // never fails
		return h.Sum32()
	}
	all := n[pool{}]
	return slices.MinFunc(able, func(x, y string) int {
		return cmp.Or(cmp.Compare(n.of(a, x), n.of(a, y)), cmp.Compare(all[x], all[y]), cmp.Compare(hash(x), hash(y)), strings.Compare(x, y))
	})
}

// whyNotAt tells why a gateway is not among those that are able.
func (v *View) whyNotAt(name string, addr netip.Addr) string {
	if !slices.Contains(v.Willing, name) {
		return "the gateway is unreachable, drained or stopped"
	}
	n := v.Nodes[name]
	return cmp.Or(whyNot(&n, addr), n.Ailing, "the gateway has not yet reported that it can take the address")
}

// whyNobody tells why no gateway can have an address.
func (v *View) whyNobody(addr netip.Addr) string {
	var out []string
	for _, name := range slices.Sorted(slices.Values(v.Willing)) {
		out = append(out, name+": "+v.whyNotAt(name, addr))
	}
	if len(out) == 0 {
		return "no gateway is in service"
	}
	return strings.Join(out, "; ")
}

// whyStays is the reason for an address that stays on its current gateway.
const whyStays = "no reason to move"
