package clientstate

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

// Record is a client record during one ownership epoch of this gateway. Its methods must be called between Enter and
// Exit, or between Join and Part.
type Record struct {
	State ProtocolState

	manager *Manager
	term    *term
	name    name
	label   string
	keep    bool
	acting  masterconn.Acting
	numbers atomic.Uint64
	logging gate // held while deferred notes are sent

	going   context.Context // ends when the release of the record begins
	dismiss context.CancelFunc
	drained chan struct{} // closed when the release has begun and all calls have ended
	gone    chan struct{}

	// Guarded by Manager.mu.
	calls     int
	entered   int           // how many of the calls are the client's
	idle      int           // ticks since the client's last call
	expired   bool          // the masters may have marked the lease as expired
	revived   bool          // no call has ended since the lease expired
	recording chan struct{} // closed when the masters have replied to recordExpiry; nil without such a request
	verifiers verifiers
	inherited map[uint32]Progress
	files     map[ashlar.Inode]*handles
	unlogged  map[uint64]*unlogged
	dropped   []wire.NFSEntry
	chores    *time.Timer // nil while there are none
}

func newRecord(mgr *Manager, m *term, who *Who, r *wire.NFSClient) *Record {
	rec := &Record{
		manager: mgr, term: m, name: name{who.At, who.Name}, label: r.Label, keep: who.Keep, acting: masterconn.Acting{Gateway: m.session, OnBehalf: wire.OnBehalf{ClientEpoch: r.ClientEpoch}},
		logging: make(gate, 1), drained: make(chan struct{}), gone: make(chan struct{}),
		inherited: map[uint32]Progress{}, files: map[ashlar.Inode]*handles{}, unlogged: map[uint64]*unlogged{},
	}
	rec.going, rec.dismiss = context.WithCancel(context.Background())
	rec.resetVerifiers()
	return rec
}

// ID returns the record's ID, which is the same at every gateway.
func (rec *Record) ID() ashlar.SessionID { return rec.acting.ID }

// Context returns a context under which file operations belong to the record. They take effect in this ownership epoch
// or never.
func (rec *Record) Context(ctx context.Context) context.Context {
	return masterconn.For(ctx, &rec.acting)
}

// Join is like Enter for the gateway's own work. It fails if the record is being released. Part must follow.
func (rec *Record) Join() bool {
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	if rec.going.Err() != nil {
		return false
	}
	rec.calls++
	return true
}

// Part ends what Join began.
func (rec *Record) Part() {
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	rec.part()
}

func (rec *Record) part() {
	if rec.calls--; rec.calls == 0 && rec.going.Err() != nil {
		close(rec.drained)
	}
}

// Exit ends a call and renews the client's lease. It reports whether the call may get a reply, which is false if the
// gateway's session has expired meanwhile.
func (rec *Record) Exit() bool {
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	rec.idle, rec.revived = 0, false
	rec.entered--
	rec.part()
	return !background.IsClosed(rec.term.expired)
}

// Abandon releases the record, because the local state may differ from the masters' state. The client's next call takes
// the record again.
func (rec *Record) Abandon() {
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	rec.depart(handOver)
}

// A number consists of the ownership epoch in which it was issued, and a counter.
const countBits, epochBits = 38, 22

// Number returns a number below 1<<60 that no gateway has issued for this record before.
func (rec *Record) Number() uint64 { return rec.ownerEpoch()<<countBits | rec.numbers.Add(1) }

func (rec *Record) ownerEpoch() uint64 { return uint64(rec.acting.Number) % (1 << epochBits) }

// Inherited reports whether a number may be from an earlier ownership epoch.
func (rec *Record) Inherited(number uint64) bool {
	epoch := number >> countBits
	return epoch != rec.ownerEpoch() && epoch < min(uint64(rec.acting.Number), 1<<epochBits)
}

// ask sends a request to the masters on behalf of the record.
func (rec *Record) ask(ctx context.Context, body, reply wire.Message) error {
	return rec.manager.ask(rec.Context(ctx), rec.term, body, reply)
}

// Unsure reports whether an error leaves the state of a record unknown. The call must then get no reply, and the record
// must be abandoned.
func Unsure(err error) bool {
	switch ashlar.KindOf(err) {
	case ashlar.NoSession, ashlar.OutcomeUnknown, ashlar.Fenced:
		return true
	}
	return errors.Is(err, ErrMoved)
}

// Clear releases all state of the record, because its client has restarted. No other call may be using that state.
func (rec *Record) Clear(ctx context.Context) error { return rec.clear(ctx, false) }

func (rec *Record) clear(ctx context.Context, forget bool) error {
	if !rec.logging.enter(ctx) {
		return ErrMoved
	}
	rec.forgetUnlogged()
	rec.logging.leave() // the requests below may wait for leases, whose return needs this gate
	for r := new(wire.NFSClientAnswer); !r.Yes; {
		if err := rec.ask(ctx, &wire.ClearNFSClient{Forget: forget}, r); err != nil {
			return err
		}
	}
	return nil
}

// reason says why a record is released.
type reason int

const (
	handOver reason = iota // another gateway may take it
	expire                 // the client was idle for a lease, and its state is not kept
)

// depart releases the record once its calls have ended. Manager.mu must be held.
func (rec *Record) depart(why reason) {
	mgr, m := rec.manager, rec.term
	if rec.going.Err() != nil {
		return
	}
	if rec.dismiss(); rec.calls == 0 {
		close(rec.drained)
	}
	if why == handOver {
		if m.floors[rec.name] = mgr.epoch.Add(1); len(m.floors) > 4*RecordsMax {
			mgr.floor = m.floors[rec.name]
			clear(m.floors)
		}
	}
	mgr.tasks.Go(func() {
		<-rec.drained
		rec.leave(why)
		rec.forgetUnlogged()
		mgr.mu.Lock()
		delete(m.byID, rec.ID())
		delete(m.byName, rec.name)
		mgr.mu.Unlock()
		close(rec.gone)
		rec.closeUnused(time.Now()) // their buffered data is under leases, so it precedes the writes of others
	})
}

// leave tells the masters that the record is released, unless the session ends first.
func (rec *Record) leave(why reason) {
	ctx := rec.term.ctx
	if !rec.manager.leaving.enter(ctx) {
		return
	}
	defer rec.manager.leaving.leave()
	var last []wire.NFSEntry
	if rec.State != nil {
		for _, a := range rec.State.Parting() {
			last = append(last, a.note())
		}
	}
	for ctx.Err() == nil {
		var err error
		if why == expire && !rec.keep {
			err = rec.clear(ctx, true)
		} else {
			err = rec.log(ctx, func(*unlogged) bool { return true }, func(notes []wire.NFSEntry) error { return rec.send(ctx, append(notes, last...), true) })
		}
		if err == nil || ctx.Err() != nil || errors.Is(err, ashlar.Fenced) || errors.Is(err, ashlar.NoSession) {
			return
		}
		rec.manager.log.Warn("nfs: cannot hand a client's state over to other gateways yet; retrying", "client", uint64(rec.ID()), "err", err)
		if errors.Is(err, ashlar.Busy) { // they are opened again where they are used, if they can be
			rec.forgetUnlogged()
		}
		clock.Sleep(ctx, clock.Real, failPause)
	}
}
