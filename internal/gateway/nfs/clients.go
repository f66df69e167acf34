package nfs

import (
	"context"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/host"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A client id is the tenant's number, then so many bits for its life.
const lifeBits = 20

// lives is a client at one of the addresses that are served. It implements host.Guest.
type lives struct {
	tenant *host.Tenant
	now    atomic.Pointer[caller] // nil before a CREATE_SESSION has confirmed one

	mu        sync.Mutex // held while it is decided who it is; guards next, and the identity of each
	next      *caller    // that none has confirmed. The masters do not know it.
	takeovers takeovers
}

// identity is who a client says it is, in one of its lives.
type identity struct {
	id       uint64
	verifier [verifierBytes]byte // tells its lives apart
	principal
	protected bool   // by SP4_MACH_CRED
	seq       uint32 // of the last CREATE_SESSION
	created   []byte // its answer
}

// caller is a client in one of its lives.
type caller struct {
	identity
	tenant *host.Tenant

	busy  sync.RWMutex // is shared during each operation, and taken to end the life
	ended context.Context
	end   context.CancelFunc

	mu sync.Mutex
	// It is known to be before, or after, RECLAIM_COMPLETE. Of one from an earlier host neither is.
	reclaiming, reclaimed bool

	sessions [sessionsMax]*session
	former   [sessionsMax]*session // of earlier hosts, as far as calls of them were sent again
	states   map[uint64]state
	opens    map[opened]*open
	lockers  map[opened]int  // through how many opens an owner of locks has a state of a file
	closed   map[uint64]bool // opens of earlier hosts
	waiters  map[wire.Lock]*lockWaiter
	recalls

	calling chan struct{} // held during a callback
}

func newCaller(t *host.Tenant, who identity) *caller {
	x := &caller{identity: who, tenant: t, states: map[uint64]state{}, opens: map[opened]*open{}, lockers: map[opened]int{}, closed: map[uint64]bool{}}
	x.waiters, x.calling = map[wire.Lock]*lockWaiter{}, make(chan struct{}, 1)
	x.recalls.init()
	x.ended, x.end = context.WithCancel(context.Background())
	return x
}

// tenantPrefix begins the names of tenants that speak NFS 4 by the call's transport.
func (c *compound) tenantPrefix() string { return "4" + c.transport() + "/" }

// whose returns the tenant that a client id stands for.
func (c *compound) whose(clientID uint64) host.Who {
	return host.Who{ID: ashlar.SessionID(max(clientID>>lifeBits, 1)), Name: c.tenantPrefix(), Load: loadLives}
}

// with calls f for a client that an operation names, which need not be that of the call's session.
func (c *compound) with(who host.Who, f func(*lives) status) status {
	t, st := c.visit(who)
	if st != ok {
		return st
	}
	l := t.Guest.(*lives)
	l.mu.Lock()
	st = f(l)
	l.mu.Unlock()
	if !c.answerable() {
		t.Abandon()
	}
	c.unsure = !t.Exit() || c.unsure
	return st
}

// confirmed returns the present life if it has an id, or nil.
func (l *lives) confirmed(id uint64) *caller {
	if x := l.now.Load(); x != nil && x.id == id {
		return x
	}
	return nil
}

// bury ends the present life, and gives up what it had, or what is left of one. mu must be held.
func (l *lives) bury(ctx context.Context) error {
	if x := l.now.Swap(nil); x != nil {
		x.end()
		x.busy.Lock() // what it is writing comes before others get its locks
		defer x.busy.Unlock()
	}
	return l.tenant.Clear(ctx)
}

func (l *lives) Parting() (answers []host.Answer) {
	x := l.now.Load()
	if x == nil {
		return nil
	}
	for _, s := range append(x.former[:], x.sessions[:]...) {
		if s != nil {
			answers = s.answers(answers)
		}
	}
	return answers
}

// hasState tells whether the client has files open.
func (x *caller) hasState() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.states) > 0
}

// refuses reports whether a client may no longer use a file that it has reached through an export.
func (x *exports) refuses(ctx context.Context, from netip.AddrPort, root place, ino ashlar.Inode) (bool, error) {
	if root.volume == 0 {
		e := x.published[uint64(root.ino)]
		return e == nil || e.lets(from) == nil, nil
	}
	if e := x.roots[root]; e != nil && e.lets(from) != nil {
		return false, nil
	}
	e, err := x.successor(ctx, from, root, ino)
	return e == nil, err
}

// closeUnexported closes what a client has open in exports that it may not use any more: it can not, as their handles
// are refused.
func (l *lives) closeUnexported(ctx context.Context, now *exports) error {
	x := l.now.Load()
	if x == nil {
		return nil
	}
	x.busy.RLock()
	defer x.busy.RUnlock()
	var opens []*open
	x.mu.Lock()
	for _, s := range x.states {
		if o, isOpen := s.(*open); isOpen && x.ended.Err() == nil {
			opens = append(opens, o)
		}
	}
	x.mu.Unlock()
	for _, o := range opens {
		if refused, err := now.refuses(ctx, o.from, o.below, o.key.ino); err != nil {
			return err
		} else if !refused {
			continue
		}
		o.mu.Lock()
		err := x.close(ctx, o)
		o.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}
