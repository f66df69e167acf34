package address

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// masters fakes the masters of a cluster whose gateways are killed and disconnected. It keeps configuration records and
// locks, and expires sessions as the real masters do.
type masters struct {
	documenttest.Memory
	mu      sync.Mutex
	last    ashlar.SessionID
	nodes   []*node
	holders map[string]*held   // of locks
	queue   map[string][]*held // who waits for them
	broken  []string           // what must never be
}

// held is a lock that is held, or waited for.
type held struct {
	*node
	name    string
	session ashlar.SessionID
	lost    chan struct{}
}

// node is a gateway, its machine and its session.
type node struct {
	*masters
	name    string
	session ashlar.SessionID
	renewed time.Time
	cut     bool                     // off the masters
	dead    bool                     // killed
	hung    chan struct{}            // closed when the process goes on; nil if it runs
	plugged bool                     // into the network of clients
	until   map[netip.Addr]time.Time // when the kernel removes an address, at the latest
	service *Service
}

var errCut = errors.New("no master answers")

// run waits while the process is stopped.
func (n *node) run() {
	n.mu.Lock()
	hung := n.hung
	n.mu.Unlock()
	if hung != nil {
		<-hung
	}
}

func (n *node) ok(ctx context.Context) error {
	n.run()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cut || n.dead || ctx.Err() != nil {
		return errCut
	}
	return nil
}

// tend renews sessions and ends those that are silent.
func (m *masters) tend(ctx context.Context) {
	for n := 0; ctx.Err() == nil; n++ {
		m.mu.Lock()
		now := time.Now()
		for _, o := range m.nodes {
			for addr, until := range o.until {
				if who := o.others(addr); who != "" && now.Before(until) {
					m.broken = append(m.broken, fmt.Sprintf("%s is at %s and %s", addr, o.name, who))
				}
			}
			if !o.cut && !o.dead && now.Sub(o.renewed) >= renewsEach {
				o.renewed = now
				if o.session == 0 {
					m.last++
					o.session = m.last
				}
			}
			if o.session != 0 && (o.dead || now.Sub(o.renewed) > leaseTime+graceTime) {
				o.session = 0
				for name, h := range m.holders {
					if h.node == o {
						delete(m.holders, name)
					}
				}
			}
		}
		for name, waiting := range m.queue {
			waiting = slices.DeleteFunc(waiting, func(h *held) bool { return h.session != h.node.session })
			if m.holders[name] == nil && len(waiting) > 0 {
				m.holders[name], waiting = waiting[0], waiting[1:]
			}
			m.queue[name] = waiting
		}
		m.mu.Unlock()
		clock.Sleep(ctx, clock.Real, 5*time.Millisecond)
	}
}

func (n *node) Documents(ctx context.Context, prefix string) ([]ashlar.Document, uint64, error) {
	if err := n.ok(ctx); err != nil {
		return nil, 0, err
	}
	return n.masters.Documents(ctx, prefix)
}

func (n *node) WatchDocuments(ctx context.Context, prefix string, revision uint64) (uint64, error) {
	if err := n.ok(ctx); err != nil {
		return 0, err
	}
	return n.masters.WatchDocuments(ctx, prefix, revision)
}

func (n *node) PutDocuments(ctx context.Context, docs ...ashlar.Document) error {
	if err := n.ok(ctx); err != nil {
		return err
	}
	return n.masters.PutDocuments(ctx, docs...)
}

func (n *node) Session() ashlar.SessionID {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.session
}

func (n *node) Lock(ctx context.Context, name string) (Lock, error) {
	n.mu.Lock()
	h := &held{n, name, n.session, make(chan struct{})}
	n.queue[name] = append(n.queue[name], h)
	n.mu.Unlock()
	for {
		n.mu.Lock()
		granted, over := n.holders[name] == h, n.session != h.session || n.cut || n.dead
		if ctx.Err() != nil || over {
			n.queue[name] = slices.DeleteFunc(n.queue[name], func(o *held) bool { return o == h })
			if granted {
				delete(n.holders, name)
			}
			n.mu.Unlock()
			return nil, errCut
		}
		n.mu.Unlock()
		if granted {
			go func() {
				for h.LeaseLeft() > 0 {
					clock.Sleep(context.Background(), clock.Real, 10*time.Millisecond)
				}
				close(h.lost)
			}()
			return h, nil
		}
		clock.Sleep(ctx, clock.Real, 5*time.Millisecond)
	}
}

func (h *held) Lost() <-chan struct{} { return h.lost }

func (h *held) LeaseLeft() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.node.session != h.session || h.holders[h.name] != h {
		return 0
	}
	return leaseTime - time.Since(h.renewed)
}

func (h *held) Unlock(context.Context) error {
	go func() { // as soon as a master answers
		for h.ok(context.Background()) != nil && h.LeaseLeft() > -leaseTime {
			clock.Sleep(context.Background(), clock.Real, 10*time.Millisecond)
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.holders[h.name] == h {
			delete(h.holders, h.name)
		}
	}()
	return nil
}

// What follows is the machine of a node.

func (n *node) Unable(all []admin.Address) map[netip.Addr]string {
	n.mu.Lock()
	defer n.mu.Unlock()
	out := map[netip.Addr]string{}
	for _, a := range all {
		if !n.plugged {
			out[a.Net.Addr()] = "eth0 has no link"
		}
	}
	return out
}

// others tells which other machines answer for an address. mu must be held.
func (n *node) others(addr netip.Addr) string {
	for _, o := range n.nodes {
		if o != n && o.plugged && n.plugged && time.Now().Before(o.until[addr]) {
			return o.name
		}
	}
	return ""
}

func (n *node) Vacant(a *admin.Address, enough func() bool) (string, error) {
	n.run()
	for range probes {
		n.mu.Lock()
		who := n.others(a.Net.Addr())
		n.mu.Unlock()
		if who != "" || enough() {
			return who, nil
		}
		clock.Sleep(context.Background(), clock.Real, probeEvery)
	}
	return "", nil
}

func (n *node) Keep(a *admin.Address, seconds int) error {
	n.run()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.dead {
		return errCut
	}
	addr := a.Net.Addr()
	n.until[addr] = time.Now().Add(time.Duration(seconds)*time.Second + removedAfter)
	return nil
}

func (n *node) Drop(a *admin.Address) error {
	n.run()
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.until, a.Net.Addr())
	return nil
}

func (n *node) Reset(*admin.Address) error    { return nil }
func (n *node) Announce(*admin.Address) error { return nil }
func (n *node) Close() error                  { return nil }
func (n *node) Prepare() error                { return nil }

func (n *node) Clients(*admin.Address) ([]state.AddressClient, error) { return nil, nil }
func (n *node) Tickle(*admin.Address, []state.AddressClient) error    { return nil }

// start starts the service of a node.
func (n *node) start() {
	n.service = Start(Config{
		Name: n.name, Cluster: n, Grace: graceTime, Logger: slog.New(slog.DiscardHandler), Machine: n,
		Gateways: func() (willing, stable []string, ok bool) {
			n.mu.Lock()
			defer n.mu.Unlock()
			for _, o := range n.nodes {
				if o == n || !o.dead && !o.cut && !n.cut {
					willing = append(willing, o.name)
				}
			}
			return willing, willing, true
		},
	})
}

// Whatever becomes of gateways, no address is at two machines, and each is at one soon
// after a gateway can have it.
func TestAddressesHaveOneOwnerThroughFaults(t *testing.T) {
	for seed := range uint64(8) {
		synctest.Test(t, func(t *testing.T) { suffer(t, seed) })
	}
}

func suffer(t *testing.T, seed uint64) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	rng := rand.New(rand.NewPCG(seed, 0))
	m := &masters{holders: map[string]*held{}, queue: map[string][]*held{}}
	go m.tend(ctx)
	for i := range 3 {
		n := &node{masters: m, name: fmt.Sprintf("n%d", i+1), plugged: true, until: map[netip.Addr]time.Time{}}
		m.mu.Lock()
		m.nodes = append(m.nodes, n)
		m.mu.Unlock()
		n.start()
	}
	for i := range 4 {
		value := fmt.Appendf(nil, `{"address":"192.0.2.%d/24","interface":"eth0","group":%d}`, i+1, 32768+i)
		if err := m.PutDocuments(ctx, ashlar.Document{Name: fmt.Sprintf("address/192.0.2.%d", i+1), Value: value}); err != nil {
			t.Fatal(err)
		}
	}
	for step := range 8 {
		n := m.nodes[rng.IntN(len(m.nodes))]
		fault := rng.IntN(4)
		m.mu.Lock()
		switch fault {
		case 0:
			n.dead = true
			clear(n.until) // as the watchdog does
		case 1:
			n.cut = true
		case 2:
			n.plugged = false
		case 3:
			n.cut, n.hung = true, make(chan struct{})
		}
		m.mu.Unlock()
		what := fmt.Sprintf("seed %d, step %d: fault %d of %s", seed, step, fault, n.name)
		clock.Sleep(context.Background(), clock.Real, time.Duration(rng.IntN(9000))*time.Millisecond)
		stable := rng.IntN(2) == 0
		if stable {
			clock.Sleep(context.Background(), clock.Real, 12*time.Second)
			m.check(t, what)
		}
		if fault == 3 {
			m.mu.Lock()
			close(n.hung)
			n.hung = nil
			m.mu.Unlock()
		}
		if fault == 0 {
			if err := n.service.Stop(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		m.mu.Lock()
		n.dead, n.cut, n.plugged = false, false, true
		m.mu.Unlock()
		if fault == 0 {
			n.start()
		}
		if stable {
			clock.Sleep(context.Background(), clock.Real, 12*time.Second)
			m.check(t, what+" is over")
		}
	}
	for _, n := range m.nodes {
		if err := n.service.Stop(t.Context()); err != nil {
			t.Error(err)
		}
	}
	clock.Sleep(context.Background(), clock.Real, leaseTime)
}

// check wants every address to be at one machine.
func (m *masters) check(t *testing.T, what string) {
	t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range 4 {
		addr, at := netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)}), map[string]bool{}
		for _, n := range m.nodes {
			if n.plugged && time.Now().Before(n.until[addr]) {
				at[n.name] = true
			}
		}
		if len(at) != 1 {
			t.Errorf("%s: %s is at %v", what, addr, slices.Collect(maps.Keys(at)))
		}
	}
	if len(m.broken) > 0 {
		t.Fatalf("%s: %v", what, m.broken)
	}
}
