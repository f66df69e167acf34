//go:build linux

package address

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/admin"
)

const (
	// awaitMax is how long a gateway keeps an address until the next owner reports that it is ready.
	// The failure of that gateway is detected within this time.
	awaitMax = 2 * time.Second
	// releasedFor is how long it counts that the last owner has said that an address is removed.
	releasedFor = time.Second
	// sparesMax is of how many pools a gateway says which address it can spare.
	sparesMax = 16
)

// awaits returns the addresses that a gateway should take over from another, with their ownership epochs.
func (v *View) awaits(name string, plan map[netip.Addr]Place) map[netip.Addr]uint64 {
	out := map[netip.Addr]uint64{}
	for addr, p := range plan {
		if _, has := v.Nodes[name].Has[addr]; !has && p.Node == name && v.Epoch(addr) > 0 {
			out[addr] = v.Epoch(addr)
		}
	}
	return out
}

// lingers reports whether the candidate keeps an address that should move to another gateway. It serves the clients
// until that gateway waits for the lock.
func (c *candidate) lingers(v *View, to string) bool {
	addr, me := c.a.Net.Addr(), v.Nodes[c.conf.Name]
	if !c.locked.Load() || to == "" || to == c.conf.Name || whyNot(&me, addr) != "" {
		return false
	}
	if c.unwanted.IsZero() {
		c.unwanted = time.Now()
	}
	claim, has := me.Has[addr]
	return (!has || v.Nodes[to].Awaits[addr] != claim.Epoch) && time.Since(c.unwanted) < awaitMax
}

// noteReleases notes which addresses their owners have removed since s.all. mu must be held.
func (s *Service) noteReleases(now *Table) {
	if s.all == nil {
		return
	}
	for addr, at := range s.released {
		if time.Since(at) > releasedFor || now.Epoch(addr) > s.all.Epoch(addr) {
			delete(s.released, addr)
		}
	}
	for name, n := range s.all.Nodes {
		for addr, claim := range n.Has {
			if now.Nodes[name].Session == n.Session && claim.Epoch == s.all.Epoch(addr) && now.Epoch(addr) < claim.Epoch {
				s.released[addr] = time.Now()
			}
		}
	}
}

// wasReleased tells whether the last owner of an address has just said that it has removed it.
func (s *Service) wasReleased(addr netip.Addr) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.released[addr]) < releasedFor
}

// spare returns, of each pool, the address here that has the fewest connections. mu must be held.
func (s *Service) spare() []netip.Addr {
	least := map[pool]netip.Addr{}
	for _, a := range s.all.List {
		addr, p := a.Net.Addr(), poolOf(&a)
		if _, has := s.has[addr]; !has || !shared(&a) {
			continue
		}
		if other, known := least[p]; !known && len(least) < sparesMax || known && s.connections[addr] < s.connections[other] {
			least[p] = addr
		}
	}
	return slices.SortedFunc(maps.Values(least), netip.Addr.Compare)
}

// arrive writes of addresses that were moved here that they have come.
func (s *Service) arrive(ctx context.Context, all *Table) error {
	v := View{Table: all, Willing: []string{s.conf.Name}}
	for _, a := range all.List {
		if !a.Moving || a.Home != s.conf.Name || v.Owner(a.Net.Addr()) != a.Home {
			continue
		}
		err := admin.ChangeAddress(ctx, s.conf.Cluster, a.Net.Addr(), func(now *admin.Address) { now.Moving = now.Moving && now.Home != a.Home })
		if err != nil {
			return err
		}
	}
	return nil
}
