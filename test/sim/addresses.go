package sim

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	sdk "github.com/ashlarfs/ashlar/client"
	addressing "github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/state"
)

// floating are the addresses that gateways share out. Nobody asks the network before he takes the
// second, so that nothing but its lock and lifetime keep owners apart.
var floating = []admin.Address{
	{Net: netip.MustParsePrefix("192.0.2.1/24"), Interface: "eth0"},
	{Net: netip.MustParsePrefix("192.0.2.2/24"), Interface: "eth0", Routed: true},
}

const (
	// addressGrace is by how much the masters wait for a session longer than its lease.
	addressGrace = 500 * time.Millisecond
	// kernelLate is how long after the end of its lifetime a kernel removes an address.
	kernelLate = time.Second
)

// lan is the network of clients. It checks the rule that no address is at two machines.
type lan struct {
	mu     sync.Mutex
	owners map[netip.Addr]tenure
	err    error
}

// tenure is who has added an address last, and when his kernel removes it.
type tenure struct {
	p     *process
	until time.Time
}

// owner returns who answers for an address, nil if nobody does. Those of a process that is no more have
// gone by its guard, or with the power. mu must be held.
func (s *lan) owner(a *admin.Address) *process {
	if t := s.owners[a.Net.Addr()]; time.Now().Before(t.until) && t.p.m.proc == t.p {
		return t.p
	}
	return nil
}

// jack is a process's place in the lan. It implements address.Machine, without connections.
type jack struct {
	*lan
	p *process
}

func (jack) Prepare() error                                        { return nil }
func (jack) Unable([]admin.Address) map[netip.Addr]string          { return nil }
func (jack) Reset(*admin.Address) error                            { return nil }
func (jack) Clients(*admin.Address) ([]state.AddressClient, error) { return nil, nil }
func (jack) Tickle(*admin.Address, []state.AddressClient) error    { return nil }
func (jack) Close() error                                          { return nil }

func (o jack) Vacant(a *admin.Address, _ func() bool) (string, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if p := o.owner(a); p != nil && p != o.p {
		return p.m.name, nil
	}
	return "", nil
}

// alone notes it if the process does something with an address that another has. mu must be held.
func (o jack) alone(a *admin.Address, does string) {
	if p := o.owner(a); p != nil && p != o.p && o.err == nil {
		o.err = fmt.Errorf("at %v %s %s %s, which %s has", o.p.m.c.trace.Now(), o.p.m.name, does, a.Net.Addr(), p.m.name)
	}
}

func (o jack) Keep(a *admin.Address, seconds int) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.alone(a, "adds")
	m := o.p.m
	if o.owner(a) != o.p {
		m.c.trace.add("%s is at %s", a.Net.Addr(), m.name)
	}
	if o.owners == nil {
		o.owners = map[netip.Addr]tenure{}
	}
	o.owners[a.Net.Addr()] = tenure{o.p, time.Now().Add(m.clock.real(time.Duration(seconds)*time.Second + kernelLate))}
	return nil
}

func (o jack) Announce(a *admin.Address) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.alone(a, "announces")
	return nil
}

func (o jack) Drop(a *admin.Address) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.owner(a) == o.p {
		delete(o.owners, a.Net.Addr())
	}
	return nil
}

// float has floating addresses come to the gateway of a machine, whose session is k.
func (g *gatewayRole) float(m *Machine, k *sdk.Client) *addressing.Service {
	return addressing.Start(addressing.Config{
		Name: m.name, Cluster: addressing.Of(k), Gateways: g.now.Load().Willing, Grace: addressGrace,
		Logger: m.c.logger(m.name), Machine: jack{&m.c.lan, m.proc},
	})
}

func addAddresses(ctx context.Context, k *sdk.Client) (err error) {
	for _, a := range floating {
		err = errors.Join(err, k.Admin().AddAddress(ctx, a))
	}
	return err
}

// endAddresses wants every address to have an owner again, and never to have had two.
func (r *run) endAddresses() error {
	if r.c.conf.Gateways == 0 {
		return nil
	}
	s := &r.c.lan
	return eventually(repairTimeout, func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, a := range floating {
			if s.owner(&a) == nil {
				return errors.Join(s.err, fmt.Errorf("nobody has %s at the end", a.Net.Addr()))
			}
		}
		return s.err
	})
}
