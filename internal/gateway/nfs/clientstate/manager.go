// Package clientstate lets a gateway own NFS client records. A record stores a client's locks and open files in the
// masters' log, as notes, so that they outlive the gateway (docs/internals/protocol/nfs-clients.md). The package is
// independent of the NFS version.
//
// A gateway is not notified when an address moves. It takes a record when its client calls. The masters ask the
// previous owner to release the record, or wait until that owner is fenced:
//
//	Enter --> take, read notes --> calls --> wanted by another --> calls end, last notes, release
//	                                 |-----> idle for a lease --> marked as expired, or removed if it has no state
//	                                 +-----> session expired --> no replies, all local state is dropped
//
// A call that was in progress when its record moved may have been sent again and answered elsewhere. The gateway
// therefore accepts no call at an address that is not local, or on a connection from before the move (I-7).
//
// # Lock order
//
//	Record.logging, handles.lock
//	    Manager.mu
//	        those of package file
package clientstate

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
	// Lease is how long a client may be idle.
	Lease = 60 * time.Second
	// Ticks is how often per lease the manager looks for idle clients.
	Ticks = 12
	// RecordsMax is the maximum number of records that a gateway owns.
	RecordsMax = 4096
	// machineMax limits the records of one machine, which chooses their names itself.
	machineMax = RecordsMax / 4
	// movesMax limits the records that are being released or marked as expired at once.
	movesMax = 128
	// pause is the polling interval for changes that have no notification. failPause is the delay before the masters
	// are asked again after an error.
	pause     = 5 * time.Millisecond
	failPause = time.Second
)

// ErrMoved means that a call must get no reply. The client must send it again on a new connection.
var ErrMoved = errors.New("the NFS request was dropped, because the client may have failed over to another gateway")

// Manager holds the client records that a gateway owns.
type Manager struct {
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
	floor   uint64 // connections of earlier epochs are not served
	closed  bool
	volumes []*file.FS
	// minEpochs has the lowest epoch of the connections that are served, by local address.
	minEpochs map[netip.Addr]uint64
}

// term is the state of one session with the masters. Manager.mu guards its maps.
type term struct {
	session ashlar.SessionID
	expired <-chan struct{}
	ctx     context.Context
	cancel  context.CancelFunc

	byID   map[ashlar.SessionID]*Record
	byName map[name]*Record
	coming map[name]*arrival
	floors map[name]uint64 // like Manager.floor, for the records that have moved

	unlogged map[ashlar.Inode]map[*Record]int // the records with opens that the masters do not know
	denying  map[ashlar.Inode]int             // the opens with a deny mode that are being sent to the masters
	files    int                              // the number of files with handles
}

// name identifies a client at an address.
type name struct {
	at   netip.Addr
	name string
}

// New returns a manager without records, which treats every address as local.
func New(m masterconn.Sessions, log *slog.Logger) *Manager {
	return &Manager{
		Local: func(netip.Addr) bool { return true }, masters: m, log: log, minEpochs: map[netip.Addr]uint64{},
		taking: fair.NewPool[netip.Addr](takingLimits), waits: fair.NewPool[string](waitLimits), leaving: make(gate, movesMax),
	}
}

// Epoch returns the value that a new connection must remember for Who.Epoch.
func (mgr *Manager) Epoch() uint64 { return mgr.epoch.Load() }

// term returns the current term, once its lease is valid (I-6).
func (mgr *Manager) term(ctx context.Context) (*term, error) {
	for mgr.masters.LeaseLeft() <= 0 {
		if !clock.Sleep(ctx, clock.Real, 4*pause) {
			return nil, ErrMoved
		}
	}
	session, expired, err := mgr.masters.WaitSession(ctx)
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	if err != nil || mgr.closed || background.IsClosed(expired) {
		return nil, ErrMoved
	}
	if mgr.now != nil && mgr.now.session != session {
		mgr.end(mgr.now)
	}
	if mgr.now == nil {
		m := &term{
			session: session, expired: expired, byID: map[ashlar.SessionID]*Record{}, byName: map[name]*Record{}, coming: map[name]*arrival{},
			floors: map[name]uint64{}, unlogged: map[ashlar.Inode]map[*Record]int{}, denying: map[ashlar.Inode]int{},
		}
		m.ctx, m.cancel = context.WithCancel(context.Background())
		mgr.now = m
		mgr.tasks.Go(func() { mgr.keep(m) })
		mgr.tasks.Go(func() { mgr.watch(m) })
	}
	return mgr.now, nil
}

// end ends a term and releases its records. mu must be held.
func (mgr *Manager) end(m *term) {
	if mgr.now != m {
		return
	}
	m.cancel()
	for _, rec := range m.byID {
		rec.depart(handOver)
	}
	mgr.now, mgr.floor = nil, mgr.epoch.Add(1)
}

// keep ticks until the term ends.
func (mgr *Manager) keep(m *term) {
	tick := time.NewTicker(Lease / Ticks)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if mgr.masters.LeaseLeft() > 0 { // otherwise no client can renew its lease
				mgr.Tick()
			}
		case <-m.expired:
			mgr.mu.Lock()
			mgr.end(m)
			mgr.mu.Unlock()
			return
		case <-m.ctx.Done():
			return
		}
	}
}

// Tick advances the leases by one tick, so time in which this process did not run does not count. It releases the
// records whose address is elsewhere, because their clients cannot reach this gateway.
func (mgr *Manager) Tick() {
	local := map[netip.Addr]bool{}
	for _, rec := range mgr.Records() {
		if _, known := local[rec.name.at]; !known {
			local[rec.name.at] = mgr.HasAddress(rec.name.at)
		}
		hasState := rec.hasState()
		mgr.mu.Lock()
		rec.ageVerifiers()
		if rec.idle++; !local[rec.name.at] {
			rec.depart(handOver)
		} else if rec.idle > Ticks {
			rec.endLease(hasState)
		}
		mgr.mu.Unlock()
	}
}

// Records returns the records that the gateway owns.
func (mgr *Manager) Records() []*Record {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	if mgr.now == nil {
		return nil
	}
	return slices.Collect(maps.Values(mgr.now.byID))
}

// watch hands over the records that other gateways want.
func (mgr *Manager) watch(m *term) {
	var known []wire.ClientEpoch
	for m.ctx.Err() == nil {
		var r wire.Wanted
		if err := mgr.ask(m.ctx, m, &wire.WatchNFSClients{Known: wire.Wanted{Clients: known}}, &r); err != nil {
			clock.Sleep(m.ctx, clock.Real, failPause)
			continue
		}
		known = nil
		mgr.mu.Lock()
		for _, epoch := range r.Clients {
			if rec := m.byID[epoch.ID]; rec != nil && rec.acting.ClientEpoch == epoch {
				rec.depart(handOver)
				known = append(known, epoch)
			}
		}
		mgr.mu.Unlock()
		if len(known) < len(r.Clients) { // a record is being taken, or was just released
			clock.Sleep(m.ctx, clock.Real, pause)
		}
	}
}

func (mgr *Manager) ask(ctx context.Context, m *term, body, reply wire.Message) error {
	return mgr.masters.DoIn(ctx, m.session, ashlar.Cred{Checked: true}, body, reply)
}

// Close releases all records to other gateways. Records that are not released when ctx ends become free with the end of
// the session.
func (mgr *Manager) Close(ctx context.Context) {
	mgr.mu.Lock()
	mgr.closed = true
	mgr.mu.Unlock()
	all := mgr.Records()
	for _, rec := range all {
		rec.Abandon()
	}
	for _, rec := range all {
		await(ctx, rec.gone)
	}
	mgr.mu.Lock()
	if mgr.now != nil {
		mgr.end(mgr.now)
	}
	mgr.mu.Unlock()
	mgr.tasks.Wait()
}
