package address

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// The lease of a test's cluster, and how much later its end is acted upon.
const (
	leaseTime  = 3 * time.Second
	graceTime  = 500 * time.Millisecond
	renewsEach = 500 * time.Millisecond
)

// fakeCluster grants every lock, and a lease that is renewed until it is cut off.
type fakeCluster struct {
	documenttest.Memory
	grants atomic.Int32

	mu  sync.Mutex
	cut time.Time // renewed no more since then
}

type fakeLock struct {
	*fakeCluster
	lost chan struct{}
}

func (l fakeLock) Lost() <-chan struct{}        { return l.lost }
func (l fakeLock) Unlock(context.Context) error { return nil }

func (c *fakeCluster) Session() ashlar.SessionID { return 1 }

func (c *fakeCluster) LeaseLeft() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	last := now
	if !c.cut.IsZero() {
		last = c.cut
	}
	return last.Truncate(renewsEach).Add(leaseTime).Sub(now)
}

func (c *fakeCluster) Lock(ctx context.Context, _ string) (Lock, error) {
	clock.Sleep(ctx, clock.Real, time.Millisecond) // the gateway writes its own record meanwhile
	c.grants.Add(1)
	l := fakeLock{c, make(chan struct{})}
	go func() {
		for c.LeaseLeft() > 0 && ctx.Err() == nil {
			clock.Sleep(ctx, clock.Real, renewEvery)
		}
		close(l.lost)
	}()
	return l, ctx.Err()
}

// fakeMachine is a kernel that removes addresses as late as one may.
type fakeMachine struct {
	mu    sync.Mutex
	until time.Time     // the address is there
	sleep time.Duration // the process is stopped for so long before the next call
	drops int
}

func (m *fakeMachine) Unable([]admin.Address) map[netip.Addr]string       { return nil }
func (m *fakeMachine) Vacant(*admin.Address, func() bool) (string, error) { return "", nil }
func (m *fakeMachine) Reset(*admin.Address) error                         { return nil }
func (m *fakeMachine) Announce(*admin.Address) error                      { return nil }
func (m *fakeMachine) Close() error                                       { return nil }
func (m *fakeMachine) Prepare() error                                     { return nil }

func (m *fakeMachine) Clients(*admin.Address) ([]state.AddressClient, error) { return nil, nil }
func (m *fakeMachine) Tickle(*admin.Address, []state.AddressClient) error    { return nil }

func (m *fakeMachine) Keep(_ *admin.Address, seconds int) error {
	m.mu.Lock()
	sleep := m.sleep
	m.sleep = 0
	m.mu.Unlock()
	clock.Sleep(context.Background(), clock.Real, sleep) // without the mutex, for which no other may wait meanwhile
	m.mu.Lock()
	defer m.mu.Unlock()
	m.until = time.Now().Add(time.Duration(seconds)*time.Second + removedAfter)
	return nil
}

func (m *fakeMachine) Drop(*admin.Address) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.until = time.Time{}
	m.drops++
	return nil
}

func (m *fakeMachine) there() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.until
}

// begin has a gateway have an address.
func begin(t *testing.T) (*Service, *fakeCluster, *fakeMachine) {
	t.Helper()
	s, c, m := start(t, func(*fakeCluster) bool { return true })
	for m.there().IsZero() {
		clock.Sleep(context.Background(), clock.Real, renewEvery)
	}
	return s, c, m
}

// start starts the only gateway of a cluster with one address. The gateway knows that it is the
// only one while informed says so.
func start(t *testing.T, informed func(*fakeCluster) bool) (*Service, *fakeCluster, *fakeMachine) {
	t.Helper()
	c, m := new(fakeCluster), new(fakeMachine)
	value := []byte(`{"address":"192.0.2.1/24","interface":"eth0","group":32768}`)
	if err := c.PutDocuments(t.Context(), ashlar.Document{Name: "address/192.0.2.1", Value: value}); err != nil {
		t.Fatal(err)
	}
	me := []string{"n1"}
	s := Start(Config{
		Name: "n1", Cluster: c, Grace: graceTime, Logger: slog.New(slog.DiscardHandler), Machine: m,
		Gateways: func() (willing, stable []string, ok bool) { return me, me, informed(c) },
	})
	return s, c, m
}

// A gateway that restarts its services gets the lock while it does not know the other gateways. It gives the lock back,
// and must try again although no record changes.
func TestAnAddressIsTakenOnceTheGatewaysAreKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		known := time.Now().Add(5 * time.Second)
		s, _, m := start(t, func(c *fakeCluster) bool { return c.grants.Load() == 0 || time.Now().After(known) })
		clock.Sleep(context.Background(), clock.Real, time.Until(known)+time.Second)
		if m.there().IsZero() {
			t.Error("the address was not taken")
		}
		if err := s.Stop(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// An address that is not released is gone when the masters expire its gateway's session.
func TestAnAddressIsGoneBeforeAnotherMayHaveIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c, m := begin(t)
		for range 200 { // as seen from every moment between two renewals
			clock.Sleep(context.Background(), clock.Real, 7*time.Millisecond)
			if over := time.Now().Truncate(renewsEach).Add(leaseTime + graceTime); m.there().After(over) {
				t.Fatalf("it may be there %v too long", m.there().Sub(over))
			}
			if time.Until(m.there()) < removedAfter {
				t.Fatal("it is not there")
			}
		}
		c.mu.Lock()
		c.cut = time.Now()
		c.mu.Unlock()
		clock.Sleep(context.Background(), clock.Real, leaseTime)
		if !m.there().IsZero() {
			t.Error("it was not removed with the lease")
		}
		if err := s.Stop(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// A process that is stopped between the look at its lease and the call to the kernel adds an
// address that has gone to another: it takes that back at once.
func TestAnAddressThatIsAddedLateIsRemovedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, m := new(fakeCluster), &fakeMachine{sleep: time.Minute}
		c.cut = time.Now()
		s := &Service{conf: Config{Grace: graceTime}, machine: m}
		r := renewer{candidate: &candidate{Service: s}, lock: fakeLock{fakeCluster: c}}
		if added, err := r.extend(); added || err != nil || m.drops != 1 || !m.there().IsZero() {
			t.Errorf("added %v, %v; it is there until %v", added, err, m.there())
		}
	})
}

func TestAGatewaySaysWhyItsAddressExpired(t *testing.T) {
	for name, x := range map[string]struct {
		stall, cutOff time.Duration
	}{"the process stalls": {stall: 5 * time.Second}, "the masters are late": {cutOff: 2 * leaseTime}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, c, m := begin(t)
				expiries := func() map[netip.Addr]state.AddressExpiry {
					nodes, err := state.AddressNodes(t.Context(), c)
					if err != nil {
						t.Fatal(err)
					}
					return nodes["n1"].Expired
				}
				if clock.Sleep(t.Context(), clock.Real, time.Minute); len(expiries()) > 0 {
					t.Fatalf("a gateway that is never late reports %v", expiries())
				}
				m.mu.Lock()
				m.sleep = x.stall
				m.mu.Unlock()
				c.mu.Lock()
				c.cut = time.Now()
				c.mu.Unlock()
				clock.Sleep(t.Context(), clock.Real, x.cutOff)
				c.mu.Lock()
				c.cut = time.Time{}
				c.mu.Unlock()
				clock.Sleep(t.Context(), clock.Real, time.Minute)
				got := expiries()[netip.MustParseAddr("192.0.2.1")]
				if got.Epoch != 1 || (time.Duration(got.Stalled)*time.Millisecond).Round(time.Second) != x.stall {
					t.Errorf("the gateway reports %+v", got)
				}
				if err := s.Stop(t.Context()); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
