package dns

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
)

// Candidate is an address that a zone may answer with.
type Candidate struct {
	Address netip.Addr `json:"address"`
	Gateway string     `json:"gateway"` // "" if nobody has it
	// Connections is how many the gateway has, by all its floating addresses.
	Connections int `json:"connections"`
	// Load is how busy its processors are, in percent.
	Load int `json:"load"`
	// Unfit is why it is answered with only if all others are unfit too, "" if it is not.
	Unfit string `json:"unfit,omitempty"`
}

// Candidates returns those of a zone.
func Candidates(z *admin.Zone, all []address.Status, loads map[string]int) (out []Candidate) {
	connections := map[string]int{}
	for i := range all {
		connections[all[i].Gateway] += all[i].Connections
	}
	for i := range all {
		a := &all[i]
		c := Candidate{a.Address.Addr(), a.Gateway, connections[a.Gateway], loads[a.Gateway], a.Ailing}
		if a.Gateway == "" {
			c.Unfit = "no gateway holds the address"
		}
		if z.Pool == "" || z.Pool == a.Pool {
			out = append(out, c)
		}
	}
	return out
}

// balancer chooses among the candidates of one family. A client that asks for both comes once.
type balancer struct {
	six bool
	// sent is how many clients are on their way to each gateway: or all would be sent to one until its
	// connections are counted again.
	sent     map[string]int
	sequence uint64
	last     map[netip.Addr]uint64 // sequence number of the last answer with each address
}

func newBalancers() [2]*balancer {
	one := func(six bool) *balancer {
		return &balancer{six: six, sent: map[string]int{}, last: map[netip.Addr]uint64{}}
	}
	return [2]*balancer{one(false), one(true)}
}

// pick returns the address for one more client; ok is false if there is none of the family.
func (b *balancer) pick(policy admin.ZonePolicy, all []Candidate) (addr netip.Addr, ok bool) {
	all = slices.DeleteFunc(slices.Clone(all), func(c Candidate) bool { return c.Address.Is6() != b.six })
	if len(all) == 0 {
		return addr, false
	}
	if slices.ContainsFunc(all, func(c Candidate) bool { return c.Unfit == "" }) {
		all = slices.DeleteFunc(all, func(c Candidate) bool { return c.Unfit != "" })
	} else {
		policy = admin.ZoneRoundRobin // a client that has an address tries again; one without gives up
	}
	cost := func(c *Candidate) int {
		if policy == admin.ZoneRoundRobin {
			return 0
		}
		return (c.Connections + b.sent[c.Gateway]) * (100 + c.Load) // each counts twice where no processor is idle
	}
	best := slices.MinFunc(all, func(x, y Candidate) int {
		return cmp.Or(cmp.Compare(cost(&x), cost(&y)), cmp.Compare(b.last[x.Address], b.last[y.Address]))
	})
	b.sequence++
	b.sent[best.Gateway]++
	b.last[best.Address] = b.sequence
	return best.Address, true
}

// age is called when connections were counted again: of who was sent some are among them, and some
// will never come.
func (b *balancer) age() {
	for gateway := range b.sent {
		b.sent[gateway] /= 2
	}
}

// Forecast returns how many of some clients of each family would be told which address.
func Forecast(policy admin.ZonePolicy, all []Candidate, clients int) map[netip.Addr]int {
	out := map[netip.Addr]int{}
	for _, b := range newBalancers() {
		for range clients {
			if addr, ok := b.pick(policy, all); ok {
				out[addr]++
			}
		}
	}
	return out
}
