package host

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Tenant is a client for one turn at this host. Its methods are for calls, between Enter or Join and Exit.
type Tenant struct {
	Guest Guest

	h       *Host
	term    *term
	name    name
	label   string
	keep    bool
	acting  masterconn.Acting
	numbers atomic.Uint64
	logging gate // is had while notes are sent that were put off

	going   context.Context // ends when it is to go
	dismiss context.CancelFunc
	drained chan struct{} // closed when it is to go and has no calls
	gone    chan struct{}

	// Guarded by Host.mu.
	calls     int
	entered   int           // how many of the calls are the client's
	idle      int           // ticks since it was heard
	lapsed    bool          // the masters may have recorded a lapse
	revived   bool          // no call has ended since the lapse
	recording chan struct{} // closed when they have answered about the lapse; nil while they are not asked
	verifiers verifiers
	traces    map[uint32]Trace
	files     map[ashlar.Inode]*handles
	unlogged  map[uint64]*unlogged
	dropped   []wire.Note
	chores    *time.Timer // nil while there are none
}

func newTenant(h *Host, m *term, who *Who, r *wire.Tenant) *Tenant {
	t := &Tenant{
		h: h, term: m, name: name{who.At, who.Name}, label: r.Label, keep: who.Keep, acting: masterconn.Acting{Host: m.session, Tenancy: wire.Tenancy{Turn: r.Turn}},
		logging: make(gate, 1), drained: make(chan struct{}), gone: make(chan struct{}),
		traces: map[uint32]Trace{}, files: map[ashlar.Inode]*handles{}, unlogged: map[uint64]*unlogged{},
	}
	t.going, t.dismiss = context.WithCancel(context.Background())
	t.resetVerifiers()
	return t
}

// ID returns the tenant's number, which is the same at every host.
func (t *Tenant) ID() ashlar.SessionID { return t.acting.ID }

// Context returns one under which what is done with files is the tenant's, in this turn or never.
func (t *Tenant) Context(ctx context.Context) context.Context { return masterconn.For(ctx, &t.acting) }

// Join is Enter for what the host does by itself; it fails if the tenant is going. Part must follow.
func (t *Tenant) Join() bool {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	if t.going.Err() != nil {
		return false
	}
	t.calls++
	return true
}

// Part ends what Join began.
func (t *Tenant) Part() {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	t.part()
}

func (t *Tenant) part() {
	if t.calls--; t.calls == 0 && t.going.Err() != nil {
		close(t.drained)
	}
}

// Exit ends a call, which renews the lease, and tells whether it may be answered: its session was not lost meanwhile.
func (t *Tenant) Exit() bool {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	t.idle, t.revived = 0, false
	t.entered--
	t.part()
	return !background.IsClosed(t.term.lost)
}

// Abandon has the tenant be left, as what is known here may not be what the masters have. Its next call takes it anew.
func (t *Tenant) Abandon() {
	t.h.mu.Lock()
	defer t.h.mu.Unlock()
	t.depart(handOver)
}

// A number is the turn in which it was given, and a count.
const countBits, turnBits = 38, 22

// Number returns one below 1<<60 that the tenant was not given before, by any host.
func (t *Tenant) Number() uint64 { return t.turn()<<countBits | t.numbers.Add(1) }

func (t *Tenant) turn() uint64 { return uint64(t.acting.Number) % (1 << turnBits) }

// Inherited tells whether a number may be of an earlier turn.
func (t *Tenant) Inherited(number uint64) bool {
	turn := number >> countBits
	return turn != t.turn() && turn < min(uint64(t.acting.Number), 1<<turnBits)
}

// ask has the masters do something for the tenant.
func (t *Tenant) ask(ctx context.Context, body, reply wire.Message) error {
	return t.h.ask(t.Context(ctx), t.term, body, reply)
}

// Unsure tells whether after an error it is not known what a tenant has. The call is not to be answered, and the
// tenant abandoned.
func Unsure(err error) bool {
	switch ashlar.KindOf(err) {
	case ashlar.NoSession, ashlar.OutcomeUnknown, ashlar.Fenced:
		return true
	}
	return errors.Is(err, ErrMoved)
}

// Clear gives up all that the tenant has: its client was started anew. No other call may be using any of it.
func (t *Tenant) Clear(ctx context.Context) error { return t.clear(ctx, false) }

func (t *Tenant) clear(ctx context.Context, forget bool) error {
	if !t.logging.enter(ctx) {
		return ErrMoved
	}
	t.forgetUnlogged()
	t.logging.leave() // what follows may wait for leases, and who returns one for this
	for r := new(wire.TenantAnswer); !r.Yes; {
		if err := t.ask(ctx, &wire.ClearTenant{Forget: forget}, r); err != nil {
			return err
		}
	}
	return nil
}

// reason is why a tenant goes.
type reason int

const (
	handOver reason = iota // it may go on elsewhere
	expire                 // it was silent for a lease, and its state is not kept
)

// depart has the tenant go once its calls have ended. Host.mu must be held.
func (t *Tenant) depart(why reason) {
	h, m := t.h, t.term
	if t.going.Err() != nil {
		return
	}
	if t.dismiss(); t.calls == 0 {
		close(t.drained)
	}
	if why == handOver {
		if m.floors[t.name] = h.epoch.Add(1); len(m.floors) > 4*TenantsMax {
			h.floor = m.floors[t.name]
			clear(m.floors)
		}
	}
	h.tasks.Go(func() {
		<-t.drained
		t.leave(why)
		t.forgetUnlogged()
		h.mu.Lock()
		delete(m.byID, t.ID())
		delete(m.byName, t.name)
		h.mu.Unlock()
		close(t.gone)
		t.closeUnused(time.Now()) // what they have buffered is under leases, and so comes before what others write
	})
}

// leave has the masters know that the tenant has gone, unless the session ends first.
func (t *Tenant) leave(why reason) {
	ctx := t.term.ctx
	if !t.h.leaving.enter(ctx) {
		return
	}
	defer t.h.leaving.leave()
	var last []wire.Note
	if t.Guest != nil {
		for _, a := range t.Guest.Parting() {
			last = append(last, a.note())
		}
	}
	for ctx.Err() == nil {
		var err error
		if why == expire && !t.keep {
			err = t.clear(ctx, true)
		} else {
			err = t.log(ctx, func(*unlogged) bool { return true }, func(notes []wire.Note) error { return t.send(ctx, append(notes, last...), true) })
		}
		if err == nil || ctx.Err() != nil || errors.Is(err, ashlar.Fenced) || errors.Is(err, ashlar.NoSession) {
			return
		}
		t.h.log.Warn("nfs: cannot hand a client's state over to other gateways yet; retrying", "client", uint64(t.ID()), "err", err)
		if errors.Is(err, ashlar.Busy) { // they are opened again where they are used, if they can be
			t.forgetUnlogged()
		}
		clock.Sleep(ctx, clock.Real, failPause)
	}
}
