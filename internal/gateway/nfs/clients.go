package nfs

import (
	"context"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A client ID is the ID of the client record, followed by incarnationBits that identify the incarnation.
const incarnationBits = 20

// client4 is an NFS 4 client at one served address, with its incarnations. It is a clientstate.ProtocolState.
type client4 struct {
	record *clientstate.Record
	now    atomic.Pointer[caller] // nil before a CREATE_SESSION has confirmed one

	mu        sync.Mutex // held while it is decided who it is; guards next, and the identity of each
	next      *caller    // that none has confirmed. The masters do not know it.
	takeovers takeovers
}

// identity is the identity that one incarnation of a client claims.
type identity struct {
	id       uint64
	verifier [verifierBytes]byte // distinguishes its incarnations
	principal
	protected bool   // by SP4_MACH_CRED
	seq       uint32 // of the last CREATE_SESSION
	created   []byte // its answer
}

// caller is one incarnation of a client.
type caller struct {
	identity
	record *clientstate.Record

	busy  sync.RWMutex // held shared during each operation, and exclusively to end the incarnation
	ended context.Context
	end   context.CancelFunc

	mu sync.Mutex
	// Whether the client is known to be before or after RECLAIM_COMPLETE. Neither is known after a takeover from
	// another gateway.
	reclaiming, reclaimed bool

	sessions [sessionsMax]*session
	former   [sessionsMax]*session // sessions of earlier owners whose calls were sent again
	states   map[uint64]state
	opens    map[opened]*open
	lockers  map[opened]int  // through how many opens an owner of locks has a state of a file
	closed   map[uint64]bool // opens of earlier owners
	waiters  map[wire.Lock]*lockWaiter
	recalls

	calling chan struct{} // held during a callback
}

func newCaller(rec *clientstate.Record, who identity) *caller {
	x := &caller{identity: who, record: rec, states: map[uint64]state{}, opens: map[opened]*open{}, lockers: map[opened]int{}, closed: map[uint64]bool{}}
	x.waiters, x.calling = map[wire.Lock]*lockWaiter{}, make(chan struct{}, 1)
	x.recalls.init()
	x.ended, x.end = context.WithCancel(context.Background())
	return x
}

// recordPrefix begins the names of the records of NFS 4 clients that use the call's transport.
func (c *compound) recordPrefix() string { return "4" + c.transport() + "/" }

// whose identifies the client record of a client ID.
func (c *compound) whose(clientID uint64) clientstate.Who {
	return clientstate.Who{ID: ashlar.SessionID(max(clientID>>incarnationBits, 1)), Name: c.recordPrefix(), Load: loadClient4}
}

// with calls f for a client that an operation names, which need not be that of the call's session.
func (c *compound) with(who clientstate.Who, f func(*client4) status) status {
	rec, st := c.visit(who)
	if st != ok {
		return st
	}
	l := rec.State.(*client4)
	l.mu.Lock()
	st = f(l)
	l.mu.Unlock()
	if !c.answerable() {
		rec.Abandon()
	}
	c.unsure = !rec.Exit() || c.unsure
	return st
}

// confirmed returns the current incarnation if it has the ID, or nil.
func (cl *client4) confirmed(id uint64) *caller {
	if x := cl.now.Load(); x != nil && x.id == id {
		return x
	}
	return nil
}

// bury ends the current incarnation and releases its state, or the remains of an earlier one. mu must be held.
func (cl *client4) bury(ctx context.Context) error {
	if x := cl.now.Swap(nil); x != nil {
		x.end()
		x.busy.Lock() // what it is writing comes before others get its locks
		defer x.busy.Unlock()
	}
	return cl.record.Clear(ctx)
}

func (cl *client4) Parting() (answers []clientstate.Answer) {
	x := cl.now.Load()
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
func (cl *client4) closeUnexported(ctx context.Context, now *exports) error {
	x := cl.now.Load()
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
