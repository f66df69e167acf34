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
	// vacantWithin is how long a machine that was to have lost an address may still answer
	// for it; another that answers is none of the cluster's.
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

// seat is this gateway's turn at an address: it waits for the lock, and has the address as
// long as it has the lock.
type seat struct {
	*Service
	a      admin.Address
	cancel context.CancelFunc
	locked atomic.Bool // it has the lock, and the address or is about to
	faulty atomic.Bool // the gateway can not have the address, or fails a check
	// unwanted is since when the address should be elsewhere. Service.serve has it to itself.
	unwanted time.Time
}

// run goes on until ctx ends.
func (s *seat) run(ctx context.Context) {
	if err := s.machine.Prepare(); err != nil {
		s.conf.Logger.Warn("cannot start the floating address watchdog; if this process is killed, failover takes a few seconds longer", "err", err)
	}
	for ctx.Err() == nil {
		changed := s.next()
		l, err := s.conf.Cluster.Lock(ctx, s.a.Lock())
		if err != nil {
			clock.Sleep(ctx, clock.Real, againAfter)
			continue
		}
		if s.mine(&s.a) {
			s.locked.Store(true)
			s.have(ctx, l)
			s.locked.Store(false)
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
func (s *seat) have(ctx context.Context, l Lock) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-l.Lost():
			cancel()
		case <-ctx.Done():
		}
	}()
	if !s.a.Routed && !s.vacate(ctx) {
		return
	}
	log := s.conf.Logger.With("address", s.a.Net, "interface", s.a.Interface)
	if err := s.hook(ctx, "take", &s.a); err != nil {
		if ctx.Err() == nil { // or it is to be elsewhere, and the program was ended
			s.refuse(&s.a, err.Error())
		}
		_ = s.hook(context.Background(), "release", &s.a, s.cause(l)) // some were told; the first that fails said why
		return
	}
	gone := s.servers.open(s.a.Net.Addr())
	k := keeper{seat: s, lock: l, roll: roll{seat: s}}
	if err := k.run(ctx); err != nil {
		s.refuse(&s.a, err.Error())
	}
	if l.LeaseLeft() <= 0 || !time.Now().Before(k.until) {
		k.reportLapse()
	}
	k.release()
	gone()
	cause := s.cause(l)
	if err := s.hook(context.Background(), "release", &s.a, cause); err != nil {
		log.Warn("an address.d hook failed for the event `release`, which runs when the gateway gives up a floating address", "err", err)
	}
	s.set(&s.a, false)
	log.Info("floating address released", "reason", cause)
}

// cause is what programs are told of why the address is released.
func (s *seat) cause(l Lock) string {
	s.mu.Lock()
	leaving := s.leaving
	s.mu.Unlock()
	switch {
	case leaving:
		return "stop"
	case s.faulty.Load() || l.LeaseLeft() <= 0:
		return "fault"
	}
	return "move"
}

// vacate waits until nobody answers for the address any more.
func (s *seat) vacate(ctx context.Context) bool {
	for began := time.Now(); ctx.Err() == nil; clock.Sleep(ctx, clock.Real, probeEvery) {
		who, err := s.machine.Vacant(&s.a, func() bool { return s.wasReleased(s.a.Net.Addr()) })
		switch {
		case err != nil:
			s.refuse(&s.a, err.Error())
			return false
		case who == "":
			return true
		case time.Since(began) > vacantWithin:
			s.refuse(&s.a, "another machine (MAC address "+who+") already uses the address")
			return false
		}
	}
	return false
}
