//go:build linux

package address

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// listEvery is how often the kernel is asked for the connections of an address. A connection through Service.Listen
	// causes an immediate listing. Listings are listApart apart for each configuration record that the list fills.
	listEvery = time.Second
	listApart = 50 * time.Millisecond
)

// roll is the list of connections that the owner of an address keeps for the next, who has them reset:
// a client that waits for an answer sends nothing by which it would find out.
type roll struct {
	*candidate
	said []state.AddressClient // what the masters have
}

// read returns the connections that the last owner had.
func (r *roll) read(ctx context.Context) []state.AddressClient {
	for ctx.Err() == nil {
		last, err := state.ClientsOfAddress(ctx, r.conf.Cluster, r.a.Net.Addr())
		if err == nil {
			r.said = last
			break
		}
		r.complain(ctx, err)
		clock.Sleep(ctx, clock.Real, againAfter)
	}
	return r.said
}

// keep writes the list whenever it has changed, until ctx ends.
func (r *roll) keep(ctx context.Context) {
	came, addr := make(chan struct{}, 1), r.a.Net.Addr()
	r.arrivals.Store(addr, came)
	defer r.arrivals.Delete(addr)
	tick := time.NewTicker(listEvery)
	defer tick.Stop()
	for ctx.Err() == nil {
		if now, err := r.machine.Clients(&r.a); err != nil {
			r.complain(ctx, err)
		} else {
			r.mu.Lock()
			r.connections[addr] = len(now)
			r.mu.Unlock()
			r.write(ctx, now)
		}
		clock.Sleep(ctx, clock.Real, listApart*time.Duration(1+len(r.said)/state.AddressClientsMax))
		select {
		case <-came:
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// came is called when a client has connected to an address.
func (s *Service) came(addr netip.Addr) {
	if c, ok := s.arrivals.Load(addr); ok {
		nudge(c.(chan struct{}))
	}
}

// write writes the list, if it is new.
func (r *roll) write(ctx context.Context, now []state.AddressClient) {
	if slices.Equal(now, r.said) {
		return
	}
	err := state.SetAddressClients(ctx, r.conf.Cluster, r.a.Net.Addr(), now)
	if r.complain(ctx, err); err == nil {
		r.said = now
	}
}

func (r *roll) complain(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		r.conf.Logger.Warn("cannot track or reset the client connections of a floating address; clients may be slow to notice a failover", "address", r.a.Net, "err", err)
	}
}

// nudge signals a channel of capacity one without blocking.
func nudge(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
