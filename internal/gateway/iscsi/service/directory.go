package service

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
)

// directory tells package iscsi which targets there are.
type directory struct{ g *Gateway }

var errStandby = errors.New("the gateway is not ready to serve yet")

func noTarget(name string) error { return ashlar.E("login", ashlar.NotExist, name, nil) }

// config returns the configuration that is served.
func (d directory) config() (*serving, *admin.Targets, error) {
	s := d.g.now.Load()
	if s == nil {
		return nil, nil, ashlar.E("gateway", ashlar.NotReady, d.g.conf.Name, errStandby)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s, s.all, nil
}

// Discover implements iscsi.Directory. The portals of all gateways are shown.
func (d directory) Discover(_ context.Context, who *iscsi.Initiator) ([]iscsi.Listed, error) {
	s, all, err := d.config()
	if err != nil {
		return nil, err
	}
	portals := d.g.portalsFor(s.view, who.To)
	var out []iscsi.Listed
	for _, t := range all.List {
		if t.ACL.Allows(who.Name, who.From.Addr()) {
			out = append(out, iscsi.Listed{Name: t.Name, Portals: portals})
		}
	}
	return out, nil
}

// portalsFor lists the portals for an initiator that came by one: that first, then
// the others of this gateway, then those of other gateways.
func (g *Gateway) portalsFor(view *clusterView, to netip.AddrPort) (out []iscsi.Portal) {
	came := netip.AddrPortFrom(to.Addr().Unmap(), to.Port()).String()
	addrs := []string{came}
	// It may have come by an address that only some reach. A floating one is what it is to come back by.
	if len(g.conf.Announce) > 0 && view.tag(to.Addr(), 0) == 0 {
		addrs = nil
	}
	for _, a := range g.listening() {
		if a != came || len(addrs) == 0 {
			addrs = append(addrs, a)
		}
	}
	portal := func(a string, port uint16) iscsi.Portal {
		at, _ := netip.ParseAddrPort(a) // a name has no tag of its own
		return iscsi.Portal{Addr: a, Group: view.tag(at.Addr(), port)}
	}
	for _, a := range addrs {
		out = append(out, portal(a, view.port))
	}
	for _, o := range view.others() {
		for _, a := range g.reachablePortals(&o, to.Addr()) {
			// All that have had a floating one listen there.
			if p := portal(a, o.Port); !slices.Contains(addrs, a) && !slices.Contains(out, p) {
				out = append(out, p)
			}
		}
	}
	return out
}

// reachablePortals returns the portals of another gateway for an initiator that has connected to an address.
// An initiator that has reached this node's own address can reach those of the other nodes. Any
// other initiator may be on a client network without a route to them.
func (g *Gateway) reachablePortals(other *admin.Gateway, to netip.Addr) []string {
	if ip := g.nodeIP.Load(); ip != nil && *ip == to.Unmap() {
		return slices.Concat(other.Portals, other.NodePortals)
	}
	return other.Portals
}

// accounts finds the secrets of accounts.
func accounts(all *admin.Targets, in []string, out string) ([]iscsi.Account, *iscsi.Account, error) {
	var list []iscsi.Account
	for _, name := range in {
		secret, err := all.Secret(name)
		if err != nil {
			return nil, nil, err
		}
		list = append(list, iscsi.Account{Name: name, Secret: secret})
	}
	if out == "" {
		return list, nil, nil
	}
	secret, err := all.Secret(out)
	return list, &iscsi.Account{Name: out, Secret: secret}, err
}

func (d directory) DiscoveryAccounts(ctx context.Context) ([]iscsi.Account, *iscsi.Account, error) {
	_, all, err := d.config()
	if err != nil {
		if all, err = d.g.conf.Store.Read(ctx); err != nil {
			return nil, nil, err
		}
	}
	in, out := all.DiscoveryAccounts()
	return accounts(all, in, out)
}

func (d directory) Access(ctx context.Context, name string, who *iscsi.Initiator) (*iscsi.Access, error) {
	s, all, err := d.config()
	if err != nil {
		return nil, err
	}
	t, err := all.Find(name)
	if err != nil {
		return s.accessPublished(ctx, name, who)
	}
	if !t.ACL.Allows(who.Name, who.From.Addr()) {
		return nil, noTarget(name) // whoever may not use it is not told that it is there
	}
	group := s.view.tag(who.To.Addr(), s.view.port)
	if r := t.Redirect; r != nil && !sameHost(r.Addr, who.From) {
		return &iscsi.Access{Group: group, Redirect: &iscsi.Redirect{Addr: r.Addr, Permanent: r.Permanent}}, nil
	}
	if t.Offline {
		return nil, ashlar.E("login", ashlar.NotReady, t.Name, errors.New("the target is offline"))
	}
	x := s.served(t.Name)
	if x == nil {
		return nil, noTarget(name)
	}
	if t.Spread {
		if addr := s.elsewhere(ctx, d.g, t.Name, who); addr != "" {
			return &iscsi.Access{Group: group, Redirect: &iscsi.Redirect{Addr: addr}}, nil
		}
	}
	if s.view.closed() {
		return nil, ashlar.E("login", ashlar.NotReady, t.Name, errDrained)
	}
	a := &iscsi.Access{
		Group: group, Offers: t.Settings, SessionsMax: int(t.SessionsMax),
		Admit:   func(lun [8]byte, n int) time.Duration { return x.admit(s.view.port, who.Name, lun, n) },
		Backlog: func(lun [8]byte) time.Duration { return x.backlog(who.Name, lun) },
		Open: func(ctx context.Context, id scsi.NexusID) (*scsi.Nexus, error) {
			done, err := s.reserveSession(ctx, t, id)
			if err != nil {
				return nil, err
			}
			defer done()
			return s.enter(ctx, t.Name, who, id)
		},
	}
	if a.SessionsMax == 0 {
		a.SessionsMax = admin.TargetSessionsMax
	}
	a.In, a.Out, err = accounts(all, t.Accounts, t.Outgoing)
	return a, err
}

// sameHost tells whether an initiator is on the host it would be sent to, as it
// is when a forwarder there sent it here.
func sameHost(addr string, from netip.AddrPort) bool {
	a, err := netip.ParseAddrPort(addr)
	return err == nil && a.Addr().Unmap() == from.Addr().Unmap()
}
