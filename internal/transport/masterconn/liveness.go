package masterconn

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// livenessEvery is how often it is looked which masters have no liveness
// connection, and livenessDial how long opening one may take.
const (
	livenessEvery = 200 * time.Millisecond
	livenessDial  = time.Second
)

// Watchdog outlives a process, and then sends its wire.DeathNotice to the masters.
type Watchdog interface {
	// Digest returns the digest of the notice.
	Digest() [32]byte
	// SetMasters replaces the addresses that receive the notice. It must not block.
	SetMasters(addrs []string)
}

// LivenessConfig says for what process liveness connections are kept.
type LivenessConfig struct {
	RPC    *rpc.Client
	Leader *Leader // knows the masters
	Addr   string  // where the process listens until it ends
	// Member returns which member of the consensus group the process is, and
	// how often that was started; nil for none, and zeros while it is none.
	Member func() (ashlar.MemberID, uint64)
	// Watchdog is nil if the death of the process is never proven. The masters still learn of the
	// node, which an empty master needs to find the cluster's disks and backups.
	Watchdog Watchdog
	Clock    clock.Clock
	Logger   *slog.Logger
}

// Liveness announces this process to every master, and again whenever a connection has ended.
type Liveness struct {
	cfg   LivenessConfig
	ctx   context.Context
	end   context.CancelFunc
	tasks sync.WaitGroup
	first chan struct{} // closed when every master was tried once

	mu       sync.Mutex
	to       map[string]*livenessConn // by address
	resolved map[string]string        // the IP address and port at which each master was last reached
}

// livenessConn is the connection to one master.
type livenessConn struct {
	dialing bool
	local   bool                 // the master is in this process
	said    wire.AnnounceProcess // on conn
	conn    *rpc.Standing        // nil if there is none
}

// KeepLiveness begins to keep them.
func KeepLiveness(cfg LivenessConfig) *Liveness {
	if cfg.Clock == nil {
		cfg.Clock = clock.Real
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	w := &Liveness{cfg: cfg, first: make(chan struct{}), to: map[string]*livenessConn{}, resolved: map[string]string{}}
	w.ctx, w.end = context.WithCancel(context.Background())
	var tried sync.WaitGroup
	w.open(&tried)
	w.tasks.Go(func() {
		tried.Wait()
		close(w.first)
	})
	w.tasks.Go(w.keep)
	return w
}

// Tried is closed when it was tried once to reach every master that was known
// at the beginning. A process waits for it before it takes its first lease.
func (w *Liveness) Tried() <-chan struct{} { return w.first }

// Close closes the connections.
func (w *Liveness) Close() {
	w.end()
	w.tasks.Wait()
}

func (w *Liveness) keep() {
	tick := w.cfg.Clock.NewTicker(livenessEvery)
	defer tick.Stop()
	for {
		select {
		case <-w.ctx.Done():
			return
		case <-tick.C():
		}
		w.open(nil)
	}
}

// open dials every master that has no connection, or none that says what there
// is to say now, or only an outdated one.
func (w *Liveness) open(tried *sync.WaitGroup) {
	m := w.message()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, addr := range w.cfg.Leader.current() {
		t := w.to[addr]
		if t == nil {
			t = &livenessConn{}
			w.to[addr] = t
		}
		if t.dialing || t.local || t.conn != nil && t.said == m && !t.conn.Outdated() {
			continue
		}
		t.dialing = true
		if tried != nil {
			tried.Add(1)
		}
		w.tasks.Go(func() {
			w.dial(addr, t, m)
			if tried != nil {
				tried.Done()
			}
		})
	}
}

func (w *Liveness) message() wire.AnnounceProcess {
	m := wire.AnnounceProcess{Addr: w.cfg.Addr}
	if w.cfg.Watchdog != nil {
		m.Digest = w.cfg.Watchdog.Digest()
	}
	if w.cfg.Member != nil {
		m.Member, m.Starts = w.cfg.Member()
	}
	return m
}

func (w *Liveness) dial(addr string, t *livenessConn, m wire.AnnounceProcess) {
	ctx, cancel := context.WithTimeout(w.ctx, livenessDial)
	defer cancel()
	c, err := w.cfg.RPC.Stand(ctx, addr, &m)
	w.mu.Lock()
	defer w.mu.Unlock()
	t.dialing = false
	if err != nil {
		t.local = errors.Is(err, rpc.ErrLocal)
		w.cfg.Logger.Debug("cannot open the liveness connection to a master", "to", addr, "err", err)
		return
	}
	if t.conn != nil {
		w.tasks.Go(t.conn.Close)
	}
	t.conn, t.said = c, m
	w.tasks.Go(func() { w.hold(t, c) })
	if w.cfg.Watchdog != nil && w.resolved[addr] != c.RemoteAddr() {
		w.resolved[addr] = c.RemoteAddr()
		w.cfg.Watchdog.SetMasters(slices.Compact(slices.Sorted(maps.Values(w.resolved))))
	}
}

// hold keeps a connection until it fails, is replaced, or Close is called.
func (w *Liveness) hold(t *livenessConn, c *rpc.Standing) {
	select {
	case <-c.Ended():
	case <-w.ctx.Done():
		c.Close()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if t.conn == c {
		t.conn = nil
	}
}
