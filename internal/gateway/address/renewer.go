//go:build linux

package address

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// An address is announced several times, announceApart from each other, since machines
	// pass over what follows another too soon, and again every announceEvery: a switch may
	// have forgotten it.
	announcements = 3
	announceApart = 1100 * time.Millisecond
	announceEvery = time.Minute
	// stallMin is the shortest delay between two renewals that counts as a stall of the process.
	stallMin = 500 * time.Millisecond
	// expiriesMax limits the expired addresses in a gateway's report, which must fit into one configuration record.
	expiriesMax = 16
)

// renewer renews the lifetime of an address in the kernel, but never beyond the time for which this gateway is certain
// to own it.
type renewer struct {
	*candidate
	lock  Lock
	roll  roll
	heard bool // the last owner's clients have been told
	until time.Time

	looked  time.Time     // when the process last ran
	stalled time.Duration // its longest stall since the address was renewed in time
}

// look notes that the process runs.
func (r *renewer) look(now time.Time) {
	if gap := now.Sub(r.looked); !r.looked.IsZero() && gap >= stallMin {
		r.stalled = max(r.stalled, gap)
	}
	r.looked = now
}

// reportExpiry logs and publishes why the address has expired.
func (r *renewer) reportExpiry() {
	r.look(time.Now())
	r.mu.Lock()
	claim, held := r.has[r.a.Net.Addr()]
	expiry := state.AddressExpiry{Epoch: claim.Epoch, Stalled: r.stalled.Milliseconds()}
	if held {
		if len(r.expired) == expiriesMax {
			delete(r.expired, slices.MinFunc(slices.Collect(maps.Keys(r.expired)), netip.Addr.Compare))
		}
		r.expired[r.a.Net.Addr()] = expiry
		r.change()
	}
	r.mu.Unlock()
	if r.stalled = 0; held {
		r.conf.Logger.Warn("a floating address expired, and its clients must reconnect", "address", r.a.Net, "cause", wire.AddressExpiryCause(expiry.Stalled))
	}
}

// run keeps the address until ctx ends.
func (r *renewer) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	tick := time.NewTicker(renewEvery)
	defer tick.Stop()
	adds, tasks := make(chan struct{}, 1), sync.WaitGroup{}
	defer tasks.Wait()
	defer cancel()
	announced := make(chan struct{}, 1)
	tasks.Go(func() { r.announce(ctx, adds, announced) })
	tasks.Go(func() { r.tickle(ctx, &tasks, announced) })
	for taken := false; ; {
		added, err := r.extend()
		if err != nil {
			return err
		}
		if added && taken {
			r.reportExpiry()
		}
		if added {
			nudge(adds)
			r.set(&r.a, true)
			r.conf.Logger.Info("floating address acquired", "address", r.a.Net, "interface", r.a.Interface)
		}
		if added && taken { // calls that came while it was not Local may never be answered
			r.watchdog.each(r.a.Net.Addr(), disconnect)
		}
		if added && !taken {
			taken = true
			tasks.Go(func() {
				if err := r.hook(ctx, "taken", &r.a); err != nil && ctx.Err() == nil {
					r.conf.Logger.Warn("an address.d hook failed for the event `taken`; the gateway keeps the floating address", "err", err)
				}
			})
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// announce tells everybody that the address is here, anew each time it was added.
func (r *renewer) announce(ctx context.Context, added <-chan struct{}, announced chan<- struct{}) {
	t := time.NewTimer(announceEvery)
	defer t.Stop()
	for n := 0; ; n++ {
		select {
		case <-added:
			n = 0
		case <-t.C:
		case <-ctx.Done():
			return
		}
		if r.lock.LeaseLeft() <= 0 { // a process that wakes would call clients away from the next owner
			t.Reset(announceApart)
			continue
		}
		if err := r.machine.Announce(&r.a); err != nil {
			r.conf.Logger.Warn("cannot announce a floating address on the network; clients may still send to the previous gateway", "address", r.a.Net, "err", err)
		}
		nudge(announced)
		next := announceApart
		if n >= announcements-1 {
			next = announceEvery
		}
		t.Reset(next)
	}
}

// tickle has those reset who came by the address to its last owner: after each of the first
// announcements, since until one arrives they answer to that. From the first on the list is this one's.
func (r *renewer) tickle(ctx context.Context, tasks *sync.WaitGroup, announced <-chan struct{}) {
	last := r.roll.read(ctx)
	for range announcements {
		select {
		case <-announced:
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return
		}
		if r.heard {
			last = r.absent(last)
		}
		r.roll.complain(ctx, r.machine.Tickle(&r.a, last))
		if !r.heard {
			r.heard = true
			tasks.Go(func() { r.roll.keep(ctx) })
		}
	}
}

// absent returns those of a list that are not connected here. A client of NFS 3 comes back from the port that it
// had, and Linux answers one tickle in half a second (tcp_invalid_ratelimit): that is for the next owner's.
func (r *renewer) absent(all []state.AddressClient) []state.AddressClient {
	now, _ := r.machine.Clients(&r.a) // otherwise all are tickled
	here := map[state.AddressClient]bool{}
	for _, c := range now {
		here[c] = true
	}
	return slices.DeleteFunc(slices.Clone(all), func(c state.AddressClient) bool { return here[c] })
}

// release removes the address and ends its connections. Their clients are to hear of that from the next
// owner, if there is to be one: they would connect again at once, and wait for a second after nobody
// has answered (RFC 6298 §2.1), or for three after they were refused (Linux, call_connect_status).
func (r *renewer) release() {
	addr := r.a.Net.Addr()
	ctx, cancel := context.WithTimeout(context.Background(), giveTimeout)
	defer cancel()
	moves := r.floats(addr)
	if !moves {
		r.roll.complain(ctx, r.machine.Reset(&r.a))
	}
	if err := r.machine.Drop(&r.a); err != nil {
		r.conf.Logger.Warn("cannot remove a floating address from its interface; waiting for the address to expire", "address", r.a.Net, "err", err)
		clock.Sleep(context.Background(), clock.Real, time.Until(r.until)+removedAfter)
	}
	now, err := r.machine.Clients(&r.a)
	r.watchdog.each(addr, abandon)
	r.roll.complain(ctx, errors.Join(err, r.machine.Reset(&r.a)))
	// A server may have closed some since the address went, and that did not get out.
	said := map[state.AddressClient]bool{}
	for _, c := range r.roll.said {
		said[c] = true
	}
	now = slices.DeleteFunc(now, func(c state.AddressClient) bool { return said[c] })
	if now = append(now, r.roll.said...); moves && r.heard && r.lock.LeaseLeft() > 0 {
		r.roll.write(ctx, now)
	}
}

// extend renews the lifetime of the address if the lease allows it, and reports whether it had to add the address. If
// the process was stopped between the check of the lease and the system call, the call adds an address that has
// expired. extend then removes the address again.
func (r *renewer) extend() (added bool, err error) {
	now := time.Now()
	r.look(now)
	seconds := lifetime(r.lock.LeaseLeft()-renewEvery, r.conf.Grace)
	until := now.Add(time.Duration(seconds) * time.Second)
	if seconds == 0 || until.Sub(r.until) < renewEvery {
		return false, nil
	}
	if err := r.machine.Keep(&r.a, seconds); err != nil {
		return false, err
	}
	if lifetime(r.lock.LeaseLeft(), r.conf.Grace) < seconds {
		r.until = time.Time{}
		return false, r.machine.Drop(&r.a)
	}
	if added = !now.Before(r.until); !added {
		r.stalled = 0
	}
	r.until = until
	return added, nil
}
