package master

import (
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/wire"
)

type consensusEntry = consensus.Entry

// Limits of the evaluator.
const (
	// queueMax is the most requests that wait for the evaluator.
	queueMax = 8192
	// batchMax is the most requests evaluated into one batch.
	batchMax = 512
	// inflightMax is the most batches proposed and not applied. A few are
	// enough to keep the log busy; more would only make batches smaller.
	inflightMax = 4
)

// errDropped is answered when it is not known whether a change took effect:
// the client asks again under the same sequence (I-3).
var errDropped error = ashlar.E("propose", ashlar.NotReady, "", errors.New("the metadata change was not committed, because another entry took its position in the Raft log"))

// request is something for the evaluator. eval writes to tx and says what to
// answer; for a client's operation it is meta.Evaluate.
type request struct {
	eval func(tx *layered, env *meta.Env) (reply wire.Message, note string, err error)
	// batched, if set, is called by the evaluator once eval succeeded and its
	// writes are part of a batch, before anything else is evaluated.
	batched func(reply wire.Message)
	done    chan answer // of capacity 1
	// then, if set, is called with the answer instead of it being sent on
	// done. It must not block.
	then func(answer)
	// watch is set by eval if it is to be answered when that lock is in the way.
	watch *watched
	// abandoned, if set, is closed when the caller of leaderCore.do stops waiting. The request is then not evaluated (I-7).
	abandoned <-chan struct{}
	// session is the client for which eval writes, or 0.
	session ashlar.SessionID
	// namesObject is leasing.NamesObject of the operation that eval runs.
	namesObject bool
}

type answer struct {
	reply wire.Message
	err   error
	// bare says that no log entry stands behind the answer: it holds only
	// under the leader's lease (I-2).
	bare bool
}

func newRequest(eval func(*layered, *meta.Env) (wire.Message, string, error)) *request {
	return &request{eval: eval, done: make(chan answer, 1)}
}

func (r *request) answer(reply wire.Message, err error) { r.finish(answer{reply: reply, err: err}) }

func (r *request) finish(a answer) {
	if r.then != nil {
		r.then(a)
		return
	}
	r.done <- a
}

// do has a request evaluated and returns its answer when that may be given.
func (l *leaderCore) do(ctx context.Context, r *request) (wire.Message, error) {
	if !l.evaluateNow(r) {
		select {
		case l.queue <- r:
		default:
			return nil, ashlar.E("evaluate", ashlar.Overloaded, "", nil)
		}
	}
	select {
	case a := <-r.done:
		if a.bare {
			if err := l.Confirm(ctx); err != nil {
				return nil, err
			}
		}
		return a.reply, a.err
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-l.ctx.Done():
		return nil, l.m.notLeader()
	}
}

func (l *leaderCore) Change(ctx context.Context, eval leader.Transaction) error {
	return l.changeFor(ctx, 0, eval)
}

// changeFor is Change for a step of a session's operation.
func (l *leaderCore) changeFor(ctx context.Context, session ashlar.SessionID, eval leader.Transaction) error {
	r := newRequest(func(tx *layered, env *meta.Env) (wire.Message, string, error) {
		env.Opens = l.leasing.OpenFiles() // an earlier operation of the batch has left its session's view there
		note, err := eval(tx, env)
		if err != nil {
			tx.Rollback()
			env.Locks.Discard()
		}
		return nil, note, err
	})
	r.session = session
	_, err := l.do(ctx, r)
	return err
}

// barrier waits until all changes that were evaluated so far are applied. It adds nothing to the log.
func (l *leaderCore) barrier(ctx context.Context) error {
	_, err := l.do(ctx, newRequest(func(tx *layered, _ *meta.Env) (wire.Message, string, error) {
		tx.depends = tx.index
		return nil, "", nil
	}))
	return err
}

func (l *leaderCore) Confirm(ctx context.Context) error {
	n := l.m.node.Load()
	if !n.LeaseValid() {
		if err := n.ReadIndex(ctx); err != nil {
			return err
		}
	}
	if l.m.core.Load() != l { // it may be a later term's
		return l.m.notLeader()
	}
	return nil
}

// evaluator evaluates: in its own goroutine, or, when nothing is under way, in
// that of whoever has something to be evaluated (leaderCore.evaluateNow).
type evaluator struct {
	l  *leaderCore
	mu sync.Mutex // guards everything below; leaderCore.mu is taken inside

	now   bool // it is not its own goroutine that evaluates: nothing may wait
	tx    layered
	term  uint64
	next  uint64
	known bool   // term and next are
	last  uint64 // index of the last proposal
	held  []*request
	notes strings.Builder
	p     *proposal
}

// evaluate is the evaluator goroutine.
func (l *leaderCore) evaluate() {
	e := &l.evaluator
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-l.voids:
			e.mu.Lock()
			if l.voided.Load() {
				e.discard()
			}
			e.mu.Unlock()
		case r := <-l.queue:
			e.mu.Lock()
			if e.ready() {
				e.pass(r)
			} else {
				r.answer(nil, l.m.notLeader())
			}
			e.mu.Unlock()
		}
	}
}

// evaluateNow evaluates r here and now if nothing else is being evaluated,
// waits to be, or is on its way through the log. It does not block.
func (l *leaderCore) evaluateNow(r *request) bool {
	e := &l.evaluator
	if !e.mu.TryLock() {
		return false
	}
	defer e.mu.Unlock()
	l.mu.Lock()
	idle := len(l.inflight) == 0 && !l.closed
	l.mu.Unlock()
	if !idle || !e.known || l.voided.Load() || len(l.queue) > 0 {
		return false
	}
	e.now = true
	e.pass(r)
	e.now = false
	return true
}

// ready waits until there is room for another batch, and finds its place in
// the log.
func (e *evaluator) ready() bool {
	for e.l.ctx.Err() == nil {
		if e.l.voided.Load() {
			e.discard()
		}
		if !e.known {
			if !e.find() {
				return false
			}
			continue
		}
		e.l.mu.Lock()
		mayPropose := len(e.l.inflight) < inflightMax
		e.l.mu.Unlock()
		if mayPropose {
			return true
		}
		select {
		case <-e.l.wake:
		case <-e.l.ctx.Done():
		}
	}
	return false
}

// find asks for the next place in the log; after a drop it is taken only once
// everything before it is applied, because the overlay is gone.
func (e *evaluator) find() bool {
	term, index, ok := e.l.m.node.Load().NextIndex()
	if !ok || term != e.l.term {
		return false
	}
	if e.last != 0 && index <= e.last {
		e.l.voided.Store(true) // dropped without our having been told yet
		e.last = 0
		return true
	}
	e.term, e.next, e.known = term, index, true
	return true
}

// discard forgets all that is proposed and not applied. What stands in the
// log nevertheless is waited for, so that the next evaluation sees it.
func (e *evaluator) discard() {
	e.l.voided.Store(false)
	e.l.mu.Lock()
	waiting := e.l.inflight
	e.l.inflight = nil
	e.l.mu.Unlock()
	for _, p := range waiting {
		p.fail(errDropped)
	}
	e.known, e.last = false, 0
	for e.l.ctx.Err() == nil {
		term, index, ok := e.l.m.node.Load().NextIndex()
		if !ok || term != e.l.term {
			break
		}
		if e.l.m.store.Applied()+1 >= index {
			break
		}
		select {
		case <-e.l.wake:
		case <-e.l.ctx.Done():
		}
	}
	e.l.over.clear()
}

// pass evaluates r and what else is waiting into one batch and proposes it.
func (e *evaluator) pass(r *request) {
	e.tx.index, e.tx.ops, e.tx.bytes = e.next, make([]kv.Op, 0, len(e.tx.ops)), 0 // batches have similar sizes
	e.notes.Reset()
	e.p = &proposal{}
	env := e.l.env()
	env.Locks = e.l.locks.q
	e.one(r, env)
	for n := 1; n < batchMax && e.tx.bytes < entryTarget; n++ {
		select {
		case r = <-e.l.queue:
			env.Now, env.Ahead = e.l.times() // clients of NFS tell two changes of an inode apart by their times
			e.one(r, env)
			continue
		default:
		}
		break
	}
	if len(e.tx.ops) > 0 {
		e.propose(env.Now)
	}
	e.p = nil
}

// one evaluates one request.
func (e *evaluator) one(r *request, env *meta.Env) {
	select {
	case <-r.abandoned:
		return
	default:
	}
	e.tx.begin()
	undone := false
	reply, note, err := r.eval(&e.tx, env)
	unread := e.tx.err != nil // the store failed under it
	if unread {
		err = e.l.unreadable("evaluate", e.tx.err)
	}
	if k := ashlar.KindOf(err); unread || err != nil && (k == ashlar.Corrupt || k == ashlar.IO) {
		e.tx.Rollback()
		undone = true
	}
	if e.tx.bytes > entryMax {
		e.tx.Rollback()
		undone = true
		err = ashlar.E("evaluate", ashlar.TooBig, "", errors.New("the metadata change is too large for one Raft log entry"))
	}
	if note != "" && e.tx.wrote() && e.notes.Len()+len(note) < noteMax {
		if e.notes.Len() > 0 {
			e.notes.WriteByte('\n')
		}
		e.notes.WriteString(note)
	}
	for _, op := range e.tx.ops[e.tx.mark:] {
		if op.Key != nil && !op.Delete {
			e.l.preconditions.Changes.Record(r.session, op.Key)
		}
		if op.Key != nil && !r.namesObject {
			e.l.preconditions.Changes.RecordPath(op.Key)
		}
	}
	if err == nil && r.batched != nil {
		r.batched(reply)
	}
	if e.tx.depends == e.tx.index && len(e.tx.ops) == 0 {
		// It read what it then took back, so no batch may come of this: what
		// else it depends on is at most the last one proposed.
		e.tx.depends = e.last
	}
	others, parked := e.l.locks.commit(r, undone || leasing.AsRecall(err) != nil)
	for _, w := range others {
		e.answer(w)
	}
	if !parked {
		e.answer(waiter{r: r, a: answer{reply: reply, err: err}})
	}
}

// answer has a waiter answered once what its answer depends on is applied.
func (e *evaluator) answer(w waiter) {
	switch {
	case e.tx.wrote() || e.tx.depends == e.tx.index:
		e.p.waiters = append(e.p.waiters, w)
	case e.tx.depends > 0 && e.attach(e.tx.depends, w):
	default:
		w.a.bare = true
		w.r.finish(w.a)
	}
}

// attach makes a waiter wait for an earlier batch; false if that is applied.
func (e *evaluator) attach(index uint64, w waiter) bool {
	e.l.mu.Lock()
	defer e.l.mu.Unlock()
	for _, p := range e.l.inflight {
		if p.index == index {
			p.waiters = append(p.waiters, w)
			return true
		}
	}
	return false
}

// propose gives the batch its place in the log. If other entries came between
// (changes of members, which change nothing that was read), it takes the next
// place; if earlier batches were dropped, everything goes.
func (e *evaluator) propose(now int64) {
	p := e.p
	p.ops, p.began = e.tx.batch(), meter.Now()
	b := batch{Term: e.term, Time: now, Note: e.notes.String(), Ops: p.ops}
	for {
		b.Index, p.index = e.next, e.next
		data := appendBatch(make([]byte, 0, entryHead+len(b.Note)+e.tx.bytes+64), &b)
		err := e.register(p, data)
		if err == nil {
			e.last = e.next
			e.next++
			return
		}
		switch {
		case errors.Is(err, consensus.ErrMoved):
			from := e.next
			e.known = false
			if e.find() && e.known {
				e.l.over.restamp(from, e.next, p.ops)
				e.tx.index = e.next
				continue
			}
		case errors.Is(err, consensus.ErrOverloaded) && !e.now:
			select {
			case <-e.l.wake:
				continue
			case <-e.l.ctx.Done():
			}
		}
		e.l.void()
		p.fail(err)
		return
	}
}

// register proposes a batch and notes that it is in flight, as one step for
// the apply goroutine.
func (e *evaluator) register(p *proposal, data []byte) error {
	e.l.mu.Lock()
	defer e.l.mu.Unlock()
	if e.l.closed {
		return e.l.m.notLeader()
	}
	err := e.l.m.node.Load().Propose(e.term, e.next, data)
	if err == nil {
		e.l.inflight = append(e.l.inflight, p)
	}
	return err
}
