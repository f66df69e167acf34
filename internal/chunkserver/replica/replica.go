// Package replica keeps the replicas of a placement group equal. A Replica is one disk's part of one group.
// No node uses it yet.
//
// Every replica is a follower: it obeys the requests of one link (follower.go, copy.go). The primary also
// runs a term (term.go), which sends those requests to all replicas, including its own. Package protocol
// makes the decisions, and docs/internals/protocol/versions.md specifies them.
//
// All waiting goes through a Scheduler, so that a simulation can run this code deterministically.
//
// # Lock order
//
//	term.locks         from before an operation is numbered until all replicas have applied it
//	  Replica.locks    around the transactions of this disk
//	    Replica.mu     never held during a wait or a call of the disk
package replica

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// The names of a group's values on the disk.
const (
	stateName     = "state"
	resultsName   = "results"
	receiptPrefix = "receipt-"
)

// Config describes a replica.
type Config struct {
	ID        ashlar.DiskID
	Disk      Disk
	Old       OldDisk // nil unless the disk was imported, and still has its old records
	Host      Host
	Scheduler Scheduler
	Limits    Limits
}

// Limits bound the steps of a replica. A zero field gets its default.
type Limits struct {
	// PieceRuns bounds the runs of a piece, and PieceBytes the data that one message has copied or verified.
	PieceRuns  int
	PieceBytes uint64
	// BatchPieces bounds the pieces of a message.
	BatchPieces int
	// ListSpans bounds the spans of a reply.
	ListSpans int
	// TxnBytes bounds the data of the short extents that a copy commits together.
	TxnBytes int
	// MarkOps is the number of operations after which the marks advance without a delay.
	MarkOps int
	// Results bounds the sessions and receipts that a takeover keeps.
	Results int
	// KeepChanges is how long the change list keeps an entry while all replicas are in sync.
	KeepChanges time.Duration
}

func (l Limits) withDefaults() Limits {
	return Limits{
		PieceRuns: cmp.Or(l.PieceRuns, 1024), PieceBytes: cmp.Or(l.PieceBytes, 8<<20), BatchPieces: cmp.Or(l.BatchPieces, 128),
		ListSpans: cmp.Or(l.ListSpans, 65536), TxnBytes: cmp.Or(l.TxnBytes, 128<<10), MarkOps: cmp.Or(l.MarkOps, 16),
		Results: cmp.Or(l.Results, 4096), KeepChanges: cmp.Or(l.KeepChanges, time.Hour),
	}
}

// Replica is one disk's replica of a group. Its methods may be called concurrently.
type Replica struct {
	Config

	mu      sync.Mutex
	group   ashlar.Group
	closed  bool
	link    *link // nil unless a primary of this epoch has opened one
	term    *term // nil unless this is the primary
	locks   protocol.Locks
	state   protocol.State
	results *protocol.Results
	slots   protocol.Slots
	// kept is the stable mark of some time ago. The change list still reaches back to it.
	kept   extent.Version
	keptAt time.Time
}

// Open loads a replica. It only answers Fetch until Configure tells it the group's epoch. If the
// disk is incomplete, the replica records that. The disk may be marked complete once all its replicas have.
func Open(c Config) (*Replica, error) {
	c.Limits = c.Limits.withDefaults()
	r := &Replica{Config: c, keptAt: c.Scheduler.Now()}
	err := r.load()
	if err == nil && c.Disk.Incomplete() != "" && !r.state.Incomplete {
		s := protocol.State{Loss: r.state.Loss, Incomplete: true}
		if r.state.Base != (protocol.Base{}) { // the disk may have lost a part of a comparison
			s.Base.Nonce = c.Scheduler.Random()
		}
		err = r.saveDurably(s)
	}
	if err != nil {
		return nil, fmt.Errorf("open the replica on disk %d: %w", c.ID, err)
	}
	return r, nil
}

func (r *Replica) load() error {
	values, err := r.Disk.Values()
	if err == nil {
		r.state, err = protocol.DecodeState(values[stateName])
	}
	if err == nil {
		r.results, err = protocol.DecodeResults(values[resultsName])
	}
	if err != nil {
		return err
	}
	for name, value := range values {
		if !strings.HasPrefix(name, receiptPrefix) {
			continue
		}
		receipt, v, err := protocol.DecodeReceipt(value)
		if err != nil {
			return err
		}
		// The stored results replace the receipts of earlier terms.
		if protocol.Term(v) == protocol.Term(r.state.Mark()) {
			r.results.Add(receipt, v)
		}
	}
	return nil
}

func receiptName(slot int) string { return receiptPrefix + strconv.Itoa(slot) }

// Configure tells the replica the group's configuration. A new epoch ends all requests of earlier ones (I-4).
func (r *Replica) Configure(g ashlar.Group) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed || g.Epoch <= r.group.Epoch {
		return
	}
	r.group = g
	r.stop()
	if p := g.Primary(); p >= 0 && g.Members[p].Disk == r.ID {
		r.term = newTerm(r, g)
		r.Scheduler.Go(r.term.run)
	}
}

// stop ends the link and the term. r.mu must be held.
func (r *Replica) stop() {
	if r.link != nil {
		r.link.cancel()
	}
	if r.term != nil {
		r.term.cancel()
	}
	r.link, r.term = nil, nil
}

// State returns what the replica has stored about its group.
func (r *Replica) State() protocol.State {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state
}

// Close ends all requests. When it returns, they commit nothing more.
func (r *Replica) Close() {
	r.mu.Lock()
	r.closed = true
	r.stop()
	r.mu.Unlock()
	_ = r.exclusive(context.Background(), nil, func() error { return nil })
}

// Accept lets a replica serve that may lack acknowledged changes. Only an administrator may decide that.
// The next takeover records the loss.
func (r *Replica) Accept() error {
	return r.exclusive(context.Background(), nil, func() error {
		s := r.State()
		s.Life, s.Incomplete = protocol.LostLife, false
		return r.saveDurably(s)
	})
}

// Confirm fails unless a replica that has missed no change may take its group over again. It syncs, because
// the replica may have missed a sync.
func (r *Replica) Confirm() error {
	return r.exclusive(context.Background(), nil, func() error {
		s := r.State()
		unsettled, err := r.unsettled(s)
		if err == nil && (unsettled || s.Incomplete) {
			return fmt.Errorf("%w: the replica may have lost changes, or has left with one in flight", ashlar.NotReady)
		}
		return cmp.Or(err, r.Disk.Sync())
	})
}

// unsettled reports whether the replica is unclean or has changes that other replicas may lack. A former member
// of the in-sync set may then differ from it, although the masters list that member as up to date.
func (r *Replica) unsettled(s protocol.State) (bool, error) {
	spans, complete, err := r.Disk.Changes(s.Agreed())
	return len(spans) > 0 || !complete || s.Unclean(r.Disk.Life()), err
}

// lock waits for a lock in a queue that r.mu guards. It fails if ctx ends first.
func (r *Replica) lock(ctx context.Context, queue *protocol.Locks, l *protocol.Lock) (unlock func(), err error) {
	var granted chan struct{}
	r.mu.Lock()
	if !queue.Add(l) {
		granted = make(chan struct{})
		l.Granted = func() { close(granted) }
	}
	r.mu.Unlock()
	unlock = func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		queue.Remove(l)
	}
	if granted != nil {
		r.Scheduler.Wait(ctx, granted)
	}
	if ctx.Err() != nil {
		unlock()
		return nil, ashlar.WrongEpoch
	}
	return unlock, nil
}

// exclusive runs f while nothing else changes some spans on this disk, or the whole group if there are none.
// It does not start f after ctx has ended.
func (r *Replica) exclusive(ctx context.Context, spans []extent.Span, f func() error) error {
	unlock, err := r.lock(ctx, &r.locks, &protocol.Lock{Spans: spans})
	if err != nil {
		return err
	}
	defer unlock()
	return f()
}

// save commits an edit together with a new state, and with new results unless those are nil. The caller must have locked protocol.StateSpan.
func (r *Replica) save(e Edit, s protocol.State, results *protocol.Results) error {
	if e.Values = append(e.Values, Value{stateName, s.Encode()}); results != nil {
		e.Values = append(e.Values, Value{resultsName, results.Encode()})
	}
	if err := r.Disk.Commit(e); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.state, r.results = s, cmp.Or(results, r.results)
	return nil
}

func (r *Replica) saveDurably(s protocol.State) error {
	if err := r.save(Edit{}, s, nil); err != nil {
		return err
	}
	return r.Disk.Sync()
}

func (r *Replica) cloneResults() *protocol.Results {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.results.Clone()
}

// changeResults stores changed results, and a loss if that is later than the last one. No operation may be running.
func (r *Replica) changeResults(ctx context.Context, loss ashlar.Epoch, change func(*protocol.Results)) error {
	return r.exclusive(ctx, nil, func() error {
		s, results := r.State(), r.cloneResults()
		s.Loss = max(s.Loss, loss)
		change(results)
		return r.save(Edit{}, s, results)
	})
}
