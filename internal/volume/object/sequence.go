package object

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// target is the chunk that a write changes. It omits the layer, which a snapshot replaces.
type target struct {
	group ashlar.PGID
	chunk uint32
}

// writes is the window of one session's data writes (I-7).
type writes struct {
	session ashlar.SessionID
	expired <-chan struct{}
	window  *masterconn.Window

	mu sync.Mutex
	// abandoned has the highest number of a failed write that may still arrive at each chunk.
	abandoned map[target]uint64
}

// abandon records a failed write that may still arrive.
func (w *writes) abandon(t target, seq uint64) {
	lowest := w.window.Lowest()
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.abandoned, func(_ target, old uint64) bool { return old < lowest })
	w.abandoned[t] = max(w.abandoned[t], seq)
}

// begin returns the number of a new write. A chunkserver rejects only the numbers below the lowest
// unanswered one, so the write waits until that has passed the abandoned writes of its chunk.
func (w *writes) begin(ctx context.Context, t target) (uint64, error) {
	w.mu.Lock()
	abandoned := w.abandoned[t]
	w.mu.Unlock()
	return w.window.BeginAfter(ctx, abandoned)
}

// sequence is the number that a change of data keeps in every attempt (I-7).
type sequence struct {
	target
	store *Store
	under *writes // the session that seq belongs to, nil while it has none
	seq   uint64
	maybe bool // it may have arrived under that session

	epoch  ashlar.Epoch // the last attempt's epoch
	lostIn ashlar.Epoch // the last unanswered attempt's epoch, or 0
	lostAt clock.Time
}

// mayArrive reports whether a chunkserver can still accept an unanswered attempt.
func (q *sequence) mayArrive() bool {
	return q.lostIn != 0 && q.lostIn == q.epoch && q.store.clock.Now().Sub(q.lostAt) < LateWriteMax
}

// send runs the request r that has this sequence. A chunkserver can refuse a retry, and later accept a
// delayed earlier attempt. So a refusal is final only when no such attempt can be accepted any more.
func (q *sequence) send(ctx context.Context, ref *Ref, r request) error {
	for pause := (backoff.Backoff{Min: backoffMax, Max: time.Second}); ; {
		err := q.store.run(ctx, ref, q.group, r)
		if !q.mayArrive() || !slices.Contains(temporaryRefusals, ashlar.KindOf(err)) {
			return err
		}
		if !pause.Wait(ctx, q.store.clock) {
			return ended(ctx, err)
		}
	}
}

// temporaryRefusals are the final errors whose cause can end within one epoch.
var temporaryRefusals = []ashlar.Kind{ashlar.NoSpace, ashlar.IO, ashlar.Corrupt, ashlar.Unsupported}

// take gets a number in the current session, unless the change has one.
func (q *sequence) take(ctx context.Context) error {
	for {
		now, err := q.store.window(ctx)
		if err != nil {
			return err
		}
		if q.under == now {
			return nil
		}
		if q.under != nil && q.maybe {
			return ashlar.E("write", ashlar.OutcomeUnknown, fmt.Sprintf("session %d", q.under.session), errSessionExpired)
		}
		q.finish()
		seq, err := now.begin(ctx, q.target)
		if err != nil {
			return err
		}
		if seq != 0 {
			q.under, q.seq = now, seq
		}
	}
}

var errSessionExpired = errors.New("the session expired while the request was in progress")

// flags says in a message's flags whether it may have arrived before.
func (q *sequence) flags(f uint32) uint32 {
	if q.maybe {
		return f | wire.WriteRetry
	}
	return f &^ wire.WriteRetry
}

// failed notes that the write may have taken effect, unless it never arrived
// or was refused for who sent it.
func (q *sequence) failed(err error) {
	switch {
	case errors.Is(err, rpc.ErrNotSent):
	case errors.Is(err, ashlar.Unreachable), errors.Is(err, ashlar.Timeout), errors.Is(err, ashlar.Canceled):
		q.maybe, q.lostIn, q.lostAt = true, q.epoch, q.store.clock.Now()
	case errors.Is(err, ashlar.Auth), errors.Is(err, ashlar.NoSession):
	default:
		q.maybe = true
	}
}

// done notes the success. The replicas now recognize an earlier attempt as a duplicate.
func (q *sequence) done() error {
	q.lostIn = 0
	return nil
}

// finish ends the sequence: from now on servers may be told to refuse it.
func (q *sequence) finish() {
	if q.maybe {
		q.store.doubted.Store(int64(q.store.clock.Now()))
	}
	if q.under != nil {
		if q.lostIn != 0 {
			q.under.abandon(q.target, q.seq)
		}
		q.under.window.Finish(q.seq)
		q.under, q.seq, q.maybe = nil, 0, false
	}
}

// ErrAbandoned matches the error of a change whose context has ended or whose Ref has expired, and which
// a chunkserver may still apply within LateWriteMax.
var ErrAbandoned = errors.New("the write may still be applied")

// lateWrites notes whether any piece of a change may still be applied.
type lateWrites struct{ possible atomic.Bool }

func (l *lateWrites) note(ctx context.Context, q *sequence, err error) {
	if err != nil && (q.maybe && ctx.Err() != nil || errors.Is(err, errExpired) && q.mayArrive()) {
		l.possible.Store(true)
	}
}

// mark adds ErrAbandoned to the error of the whole change, if it applies.
func (l *lateWrites) mark(err error) error {
	if l.possible.Load() {
		return fmt.Errorf("%w (%w)", err, ErrAbandoned)
	}
	return err
}
