// Package host has a gateway act for tenants: clients whose locks and open files are in the masters' log, so that
// they outlive it (docs/internals/protocol/tenants.md). It knows no version of NFS.
//
// A host is not notified when an address leaves. It takes a tenant when that calls, and the masters have the
// last host leave it, or wait until that is fenced:
//
//	Enter --> take, read notes --> calls --> wanted by another --> calls end, last notes, leave
//	                                 |-----> silent for a lease --> it lapses, or goes if it has no state
//	                                 +-----> session lost --> nothing is answered, all is forgotten
//
// A call that was under way when its tenant went may have been sent again and answered elsewhere. So none is taken
// at an address that is not this machine's, or through a connection from before that (I-7).
//
// # Lock order
//
//	Tenant.logging, handles.turn
//	    Host.mu
//	        those of package file
package host

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/fair"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// Lease is how long a tenant may be silent.
	Lease = 60 * time.Second
	// Ticks is how often in that time it is looked who has been.
	Ticks = 12
	// TenantsMax is how many a host has at a time.
	TenantsMax = 4096
	// machineMax is how many of them one machine may make: it names them itself.
	machineMax = TenantsMax / 4
	// movesMax is how many tenants are left, or lapse, at a time.
	movesMax = 128
	// pause is how long it is waited before something is looked at again that tells nobody when it changes, and
	// failPause before the masters are asked again after an error.
	pause     = 5 * time.Millisecond
	failPause = time.Second
)

// ErrMoved says that a call must not be answered: its client is to send it again, through a new connection.
var ErrMoved = errors.New("the NFS request was dropped, because the client may have failed over to another gateway")

// Host is the tenants of a gateway.
type Host struct {
	// Local tells whether an address is this machine's now. It may be set before the first call.
	Local func(netip.Addr) bool

	masters   masterconn.Sessions
	log       *slog.Logger
	epoch     atomic.Uint64
	verifiers atomic.Uint32
	taking    *fair.Pool[netip.Addr]
	waits     *fair.Pool[string] // by label
	leaving   gate
	tasks     sync.WaitGroup

	mu      sync.Mutex
	now     *term  // nil before the first call in a session
	floor   uint64 // connections of earlier epochs serve no tenant
	closed  bool
	volumes []*file.FS
	// minEpochs has the lowest epoch of the connections that are served, by local address.
	minEpochs map[netip.Addr]uint64
}

// term is what there is in one session with the masters. Host.mu guards its maps.
type term struct {
	session ashlar.SessionID
	lost    <-chan struct{}
	ctx     context.Context
	cancel  context.CancelFunc

	byID   map[ashlar.SessionID]*Tenant
	byName map[name]*Tenant
	coming map[name]*arrival
	floors map[name]uint64 // as Host.floor, of tenants that went

	unlogged map[ashlar.Inode]map[*Tenant]int // who has opens that the masters do not know
	denying  map[ashlar.Inode]int             // opens that deny and are on their way to them
	files    int                              // of which tenants have handles
}

// name is who a tenant is.
type name struct {
	at   netip.Addr
	name string
}

// New returns a host without tenants, to which every address is local.
func New(m masterconn.Sessions, log *slog.Logger) *Host {
	return &Host{
		Local: func(netip.Addr) bool { return true }, masters: m, log: log, minEpochs: map[netip.Addr]uint64{},
		taking: fair.NewPool[netip.Addr](takingLimits), waits: fair.NewPool[string](waitLimits), leaving: make(gate, movesMax),
	}
}

// Epoch is to be noted of a connection when it is made.
func (h *Host) Epoch() uint64 { return h.epoch.Load() }

// term returns the present one, once its lease holds (I-6).
func (h *Host) term(ctx context.Context) (*term, error) {
	for h.masters.LeaseLeft() <= 0 {
		if !clock.Sleep(ctx, clock.Real, 4*pause) {
			return nil, ErrMoved
		}
	}
	session, lost, err := h.masters.WaitSession(ctx)
	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil || h.closed || background.IsClosed(lost) {
		return nil, ErrMoved
	}
	if h.now != nil && h.now.session != session {
		h.end(h.now)
	}
	if h.now == nil {
		m := &term{
			session: session, lost: lost, byID: map[ashlar.SessionID]*Tenant{}, byName: map[name]*Tenant{}, coming: map[name]*arrival{},
			floors: map[name]uint64{}, unlogged: map[ashlar.Inode]map[*Tenant]int{}, denying: map[ashlar.Inode]int{},
		}
		m.ctx, m.cancel = context.WithCancel(context.Background())
		h.now = m
		h.tasks.Go(func() { h.keep(m) })
		h.tasks.Go(func() { h.watch(m) })
	}
	return h.now, nil
}

// end gives up a term with its tenants. mu must be held.
func (h *Host) end(m *term) {
	if h.now != m {
		return
	}
	m.cancel()
	for _, t := range m.byID {
		t.depart(handOver)
	}
	h.now, h.floor = nil, h.epoch.Add(1)
}

// keep is the life of a term.
func (h *Host) keep(m *term) {
	tick := time.NewTicker(Lease / Ticks)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if h.masters.LeaseLeft() > 0 { // otherwise nobody is heard
				h.Tick()
			}
		case <-m.lost:
			h.mu.Lock()
			h.end(m)
			h.mu.Unlock()
			return
		case <-m.ctx.Done():
			return
		}
	}
}

// Tick lets a part of the lease pass: a time in which this process did not run does not count. Tenants whose address
// is elsewhere are left, as their silence says nothing.
func (h *Host) Tick() {
	local := map[netip.Addr]bool{}
	for _, t := range h.Tenants() {
		if _, known := local[t.name.at]; !known {
			local[t.name.at] = h.HasAddress(t.name.at)
		}
		hasState := t.hasState()
		h.mu.Lock()
		t.ageVerifiers()
		if t.idle++; !local[t.name.at] {
			t.depart(handOver)
		} else if t.idle > Ticks {
			t.endLease(hasState)
		}
		h.mu.Unlock()
	}
}

// Tenants returns those that there are.
func (h *Host) Tenants() []*Tenant {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.now == nil {
		return nil
	}
	return slices.Collect(maps.Values(h.now.byID))
}

// watch hands over the tenants that others want.
func (h *Host) watch(m *term) {
	var known []wire.Turn
	for m.ctx.Err() == nil {
		var r wire.Wanted
		if err := h.ask(m.ctx, m, &wire.WatchTenants{Known: wire.Wanted{Turns: known}}, &r); err != nil {
			clock.Sleep(m.ctx, clock.Real, failPause)
			continue
		}
		known = nil
		h.mu.Lock()
		for _, turn := range r.Turns {
			if t := m.byID[turn.ID]; t != nil && t.acting.Turn == turn {
				t.depart(handOver)
				known = append(known, turn)
			}
		}
		h.mu.Unlock()
		if len(known) < len(r.Turns) { // one is being taken, or was just left
			clock.Sleep(m.ctx, clock.Real, pause)
		}
	}
}

func (h *Host) ask(ctx context.Context, m *term, body, reply wire.Message) error {
	return h.masters.DoIn(ctx, m.session, ashlar.Cred{Checked: true}, body, reply)
}

// Close leaves all tenants to other hosts. Those of which that is not done when ctx ends pass on with the session's end.
func (h *Host) Close(ctx context.Context) {
	h.mu.Lock()
	h.closed = true
	h.mu.Unlock()
	all := h.Tenants()
	for _, t := range all {
		t.Abandon()
	}
	for _, t := range all {
		await(ctx, t.gone)
	}
	h.mu.Lock()
	if h.now != nil {
		h.end(h.now)
	}
	h.mu.Unlock()
	h.tasks.Wait()
}
