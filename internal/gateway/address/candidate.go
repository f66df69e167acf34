//go:build linux

package address

import (
	"context"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// againAfter is the pause after something failed that is tried again.
	againAfter = time.Second
	// vacantWithin is how long the previous owner may still answer for an address. A machine that answers later does
	// not belong to the cluster.
	vacantWithin = 4 * time.Second
	// giveTimeout bounds the wait for a lock to be given up; that goes on otherwise.
	giveTimeout = time.Second
)

// Machine is what an address is part of: kernel, or a stand-in for tests.
type Machine interface {
	// Prepare does what would take time when an address is to be had.
	Prepare() error
	// Unable tells which addresses the machine can not have, and why. It is called by one at
	// a time.
	Unable(all []admin.Address) map[netip.Addr]string
	// Vacant tells who else answers for an address, "" if nobody does. It asks once, and
	// goes on for a while unless enough says so.
	Vacant(a *admin.Address, enough func() bool) (other string, err error)
	// Keep has an address be there for some seconds from now.
	Keep(a *admin.Address, seconds int) error
	// Drop removes an address, if it is there.
	Drop(a *admin.Address) error
	// Reset ends the connections that came by an address: while that is there, who is at their
	// other ends notices at once.
	Reset(a *admin.Address) error
	// Clients tells who has come by an address, and Tickle has those reset who came by it
	// to another machine.
	Clients(a *admin.Address) ([]state.AddressClient, error)
	Tickle(a *admin.Address, all []state.AddressClient) error
	// Announce tells everybody that an address is here.
	Announce(a *admin.Address) error
	Close() error
}

// candidate is this gateway's claim to one address. It waits for the lock, and holds the address as long as it holds
// the lock.
type candidate struct {
	*Service
	a      admin.Address
	cancel context.CancelFunc
	locked atomic.Bool // it has the lock, and the address or is about to
	faulty atomic.Bool // the gateway can not have the address, or fails a check
	// unwanted is since when the address should be elsewhere. Service.serve has it to itself.
	unwanted time.Time
}

// run goes on until ctx ends.
func (c *candidate) run(ctx context.Context) {
	if err := c.machine.Prepare(); err != nil {
		c.conf.Logger.Warn("cannot start the floating address watchdog; if this process is killed, failover takes a few seconds longer", "err", err)
	}
	for ctx.Err() == nil {
		changed := c.next()
		l, err := c.conf.Cluster.Lock(ctx, c.a.Lock())
		if err != nil {
			clock.Sleep(ctx, clock.Real, againAfter)
			continue
		}
		if c.mine(&c.a) {
			c.locked.Store(true)
			c.have(ctx, l)
			c.locked.Store(false)
		}
		uctx, cancel := context.WithTimeout(context.Background(), giveTimeout)
		_ = l.Unlock(uctx) // it goes on otherwise
		cancel()
		select {
		case <-changed:
		case <-time.After(lookEvery): // a change in the list of gateways is not signalled
		case <-ctx.Done():
		}
	}
}

// have takes the address and keeps it until ctx ends or the lock is lost.
func (c *candidate) have(ctx context.Context, l Lock) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-l.Lost():
			cancel()
		case <-ctx.Done():
		}
	}()
	if !c.a.Routed && !c.vacate(ctx) {
		return
	}
	log := c.conf.Logger.With("address", c.a.Net, "interface", c.a.Interface)
	if err := c.hook(ctx, "take", &c.a); err != nil {
		if ctx.Err() == nil { // or it is to be elsewhere, and the program was ended
			c.refuse(&c.a, err.Error())
		}
		_ = c.hook(context.Background(), "release", &c.a, c.cause(l)) // some were told; the first that fails said why
		return
	}
	gone := c.servers.open(c.a.Net.Addr())
	r := renewer{candidate: c, lock: l, roll: roll{candidate: c}}
	if err := r.run(ctx); err != nil {
		c.refuse(&c.a, err.Error())
	}
	if l.LeaseLeft() <= 0 || !time.Now().Before(r.until) {
		r.reportExpiry()
	}
	r.release()
	gone()
	cause := c.cause(l)
	if err := c.hook(context.Background(), "release", &c.a, cause); err != nil {
		log.Warn("an address.d hook failed for the event `release`, which runs when the gateway gives up a floating address", "err", err)
	}
	c.set(&c.a, false)
	log.Info("floating address released", "reason", cause)
}

// cause is what programs are told of why the address is released.
func (c *candidate) cause(l Lock) string {
	c.mu.Lock()
	leaving := c.leaving
	c.mu.Unlock()
	switch {
	case leaving:
		return "stop"
	case c.faulty.Load() || l.LeaseLeft() <= 0:
		return "fault"
	}
	return "move"
}

// vacate waits until nobody answers for the address any more.
func (c *candidate) vacate(ctx context.Context) bool {
	for began := time.Now(); ctx.Err() == nil; clock.Sleep(ctx, clock.Real, probeEvery) {
		who, err := c.machine.Vacant(&c.a, func() bool { return c.wasReleased(c.a.Net.Addr()) })
		switch {
		case err != nil:
			c.refuse(&c.a, err.Error())
			return false
		case who == "":
			return true
		case time.Since(began) > vacantWithin:
			c.refuse(&c.a, "another machine (MAC address "+who+") already uses the address")
			return false
		}
	}
	return false
}
