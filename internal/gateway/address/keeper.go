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
	// lapsesMax limits the expired addresses in a gateway's report, which must fit into one document.
	lapsesMax = 16
)

// keeper has the kernel keep an address no longer than this gateway surely has it.
type keeper struct {
	*seat
	lock  Lock
	roll  roll
	heard bool // the last owner's clients have been told
	until time.Time

	looked  time.Time     // when the process last ran
	stalled time.Duration // its longest stall since the address was renewed in time
}

// look notes that the process runs.
func (k *keeper) look(now time.Time) {
	if gap := now.Sub(k.looked); !k.looked.IsZero() && gap >= stallMin {
		k.stalled = max(k.stalled, gap)
	}
	k.looked = now
}

// reportLapse logs and publishes why the address has expired.
func (k *keeper) reportLapse() {
	k.look(time.Now())
	k.mu.Lock()
	claim, held := k.has[k.a.Net.Addr()]
	lapse := state.AddressLapse{Turn: claim.Turn, Stalled: k.stalled.Milliseconds()}
	if held {
		if len(k.lapsed) == lapsesMax {
			delete(k.lapsed, slices.MinFunc(slices.Collect(maps.Keys(k.lapsed)), netip.Addr.Compare))
		}
		k.lapsed[k.a.Net.Addr()] = lapse
		k.change()
	}
	k.mu.Unlock()
	if k.stalled = 0; held {
		k.conf.Logger.Warn("a floating address expired, and its clients must reconnect", "address", k.a.Net, "cause", wire.AddressLapseCause(lapse.Stalled))
	}
}

// run keeps the address until ctx ends.
func (k *keeper) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	tick := time.NewTicker(renewEvery)
	defer tick.Stop()
	adds, tasks := make(chan struct{}, 1), sync.WaitGroup{}
	defer tasks.Wait()
	defer cancel()
	announced := make(chan struct{}, 1)
	tasks.Go(func() { k.announce(ctx, adds, announced) })
	tasks.Go(func() { k.tickle(ctx, &tasks, announced) })
	for taken := false; ; {
		added, err := k.extend()
		if err != nil {
			return err
		}
		if added && taken {
			k.reportLapse()
		}
		if added {
			nudge(adds)
			k.set(&k.a, true)
			k.conf.Logger.Info("floating address acquired", "address", k.a.Net, "interface", k.a.Interface)
		}
		if added && taken { // calls that came while it was not Local may never be answered
			k.guard.each(k.a.Net.Addr(), disconnect)
		}
		if added && !taken {
			taken = true
			tasks.Go(func() {
				if err := k.hook(ctx, "taken", &k.a); err != nil && ctx.Err() == nil {
					k.conf.Logger.Warn("an address.d hook failed for the event `taken`; the gateway keeps the floating address", "err", err)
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
func (k *keeper) announce(ctx context.Context, added <-chan struct{}, announced chan<- struct{}) {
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
		if k.lock.LeaseLeft() <= 0 { // a process that wakes would call clients away from the next owner
			t.Reset(announceApart)
			continue
		}
		if err := k.machine.Announce(&k.a); err != nil {
			k.conf.Logger.Warn("cannot announce a floating address on the network; clients may still send to the previous gateway", "address", k.a.Net, "err", err)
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
func (k *keeper) tickle(ctx context.Context, tasks *sync.WaitGroup, announced <-chan struct{}) {
	last := k.roll.read(ctx)
	for range announcements {
		select {
		case <-announced:
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return
		}
		if k.heard {
			last = k.absent(last)
		}
		k.roll.complain(ctx, k.machine.Tickle(&k.a, last))
		if !k.heard {
			k.heard = true
			tasks.Go(func() { k.roll.keep(ctx) })
		}
	}
}

// absent returns those of a list that are not connected here. A client of NFS 3 comes back from the port that it
// had, and Linux answers one tickle in half a second (tcp_invalid_ratelimit): that is for the next owner's.
func (k *keeper) absent(all []state.AddressClient) []state.AddressClient {
	now, _ := k.machine.Clients(&k.a) // otherwise all are tickled
	here := map[state.AddressClient]bool{}
	for _, c := range now {
		here[c] = true
	}
	return slices.DeleteFunc(slices.Clone(all), func(c state.AddressClient) bool { return here[c] })
}

// release removes the address and ends its connections. Their clients are to hear of that from the next
// owner, if there is to be one: they would connect again at once, and wait for a second after nobody
// has answered (RFC 6298 §2.1), or for three after they were refused (Linux, call_connect_status).
func (k *keeper) release() {
	addr := k.a.Net.Addr()
	ctx, cancel := context.WithTimeout(context.Background(), giveTimeout)
	defer cancel()
	moves := k.floats(addr)
	if !moves {
		k.roll.complain(ctx, k.machine.Reset(&k.a))
	}
	if err := k.machine.Drop(&k.a); err != nil {
		k.conf.Logger.Warn("cannot remove a floating address from its interface; waiting for the address to expire", "address", k.a.Net, "err", err)
		clock.Sleep(context.Background(), clock.Real, time.Until(k.until)+removedAfter)
	}
	now, err := k.machine.Clients(&k.a)
	k.guard.each(addr, abandon)
	k.roll.complain(ctx, errors.Join(err, k.machine.Reset(&k.a)))
	// A server may have closed some since the address went, and that did not get out.
	said := map[state.AddressClient]bool{}
	for _, c := range k.roll.said {
		said[c] = true
	}
	now = slices.DeleteFunc(now, func(c state.AddressClient) bool { return said[c] })
	if now = append(now, k.roll.said...); moves && k.heard && k.lock.LeaseLeft() > 0 {
		k.roll.write(ctx, now)
	}
}

// extend has the address live longer, if it may, and tells whether it was not there. The
// process may have been stopped between the look at the lease and the call, which adds an
// address that is gone by then: it is removed if what the kernel was told would not be right
// any more.
func (k *keeper) extend() (added bool, err error) {
	now := time.Now()
	k.look(now)
	seconds := lifetime(k.lock.LeaseLeft()-renewEvery, k.conf.Grace)
	until := now.Add(time.Duration(seconds) * time.Second)
	if seconds == 0 || until.Sub(k.until) < renewEvery {
		return false, nil
	}
	if err := k.machine.Keep(&k.a, seconds); err != nil {
		return false, err
	}
	if lifetime(k.lock.LeaseLeft(), k.conf.Grace) < seconds {
		k.until = time.Time{}
		return false, k.machine.Drop(&k.a)
	}
	if added = !now.Before(k.until); !added {
		k.stalled = 0
	}
	k.until = until
	return added, nil
}
