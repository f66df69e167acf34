package tier

import (
	"cmp"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// A pass ends after tasksMax chunks or turnTime, so that the disk's other groups get their turn.
	tasksMax = 1024
	turnTime = 5 * time.Second
	// parallel is how many chunks a pass works on at once. Most of that time is spent waiting for syncs.
	parallel = 4
	// failuresMax is how many chunks may fail in one pass.
	failuresMax = 8
	// failurePatience is how long passes must fail before that is reported. A restart of another node takes less.
	failurePatience = 10 * time.Second
)

// pass is one turn of one group.
type pass struct {
	w      *Worker
	g      Group
	state  *groupState
	policy policy
	// degraded says that some replica is not in sync.
	degraded bool

	listing time.Duration // how long the survey took

	mu        sync.Mutex
	succeeded int
	failures  int
	err       error // the first failure
}

// task is a chunk that needs work.
type task struct {
	chunkstore.ChunkUsage
	action action
}

// taskQueue has the first tasks from a cursor on, and then those before it.
type taskQueue struct{ from, before []task }

func (q *taskQueue) add(t task, cursor wire.ChunkKey) {
	list := &q.from
	if t.Chunk.Compare(cursor) < 0 {
		list = &q.before
	}
	if len(*list) < tasksMax {
		*list = append(*list, t)
	}
}

func (q *taskQueue) list() []task { return append(q.from, q.before...) }

// survey is the result of listing the primary's chunks.
type survey struct {
	report wire.GroupTier
	// The measurements are apart from the other tasks, so that they delay no encoding.
	tasks, measurements taskQueue
	sizes               stripeSizes // the known ones that the policy needs
	pending             int         // all chunks that need work
	// nonces is the sum of the referenced stripes' nonces. It changes if a reference ends.
	nonces uint64
}

// run reports whether any task has succeeded.
func (p *pass) run() (worked bool) {
	s, cfg := p.state, p.g.Config()
	found, err := p.survey()
	if err != nil {
		p.noteFailure(err)
		return false
	}
	s.sizes = found.sizes
	found.report.Done, found.report.Pause = s.report.Done, s.report.Pause
	s.report, p.degraded = found.report, cfg.Count(ashlar.InSync) < len(cfg.Members)
	if p.degraded {
		s.report.Pause = wire.TierGroupDegraded
		p.noteFailure(p.auditIfDue())
		return false
	}
	tasks := found.tasks.list()
	if len(tasks) > 0 {
		p.w.publish()
	} else if !p.w.Throttle.Active() {
		tasks = found.measurements.list()
	}
	s.audit.noteChanges(found.nonces, setChanges(p.w.cfg.Shards.Map(), cfg.Pool))
	p.work(tasks)
	p.fail(p.auditIfDue())
	if found.pending == 0 && s.audit.isSettled(p.policy.Mode, p.policy.Revision) {
		s.report.Done = p.policy.Revision
	}
	lasts := p.noteFailure(p.err)
	if s.report.Pause = pauseOf(p.err); p.succeeded > 0 || s.report.Pause == wire.TierFailing && !lasts {
		s.report.Pause = wire.TierRunning
	}
	return p.succeeded > 0
}

func (p *pass) survey() (found survey, err error) {
	began, r := p.w.cfg.Clock.Now(), &found.report
	r.Group, found.sizes = p.g.Config().ID, stripeSizes{}
	for u, err := range p.ownChunks() {
		if err != nil {
			return found, err
		}
		hot, a := u.Bytes-coldBytes(u), p.policy.decide(u)
		if r.HotBytes, r.ColdBytes = r.HotBytes+hot, r.ColdBytes+coldBytes(u); p.policy.gains(u) {
			r.EncodableBytes += hot
		}
		if !u.Stripe.IsZero() {
			r.Stripes, r.StoredBytes, found.nonces = r.Stripes+1, r.StoredBytes+u.Stripe.StoredBytes(), found.nonces+u.Stripe.Nonce
		}
		if size, known := p.policy.sizes[u.Stripe.Nonce]; known && p.policy.needsSize(u) {
			found.sizes[u.Stripe.Nonce] = size
		}
		if a == keep {
			continue
		}
		if found.pending++; a == encode {
			r.BacklogBytes += hot
		}
		queue := &found.tasks
		if a == measure {
			queue = &found.measurements
		}
		queue.add(task{*u, a}, p.state.cursor)
	}
	p.listing = p.w.cfg.Clock.Now().Sub(began)
	return found, nil
}

// work performs tasks until the turn is over.
func (p *pass) work(tasks []task) {
	var running errgroup.Group
	running.SetLimit(parallel)
	defer running.Wait() //nolint:errcheck // fail has the errors
	ctx, began := p.g.Context(), p.w.cfg.Clock.Now()
	for _, t := range tasks {
		p.mu.Lock()
		failed := p.failures >= failuresMax
		p.mu.Unlock()
		if failed || ctx.Err() != nil || p.w.cfg.Clock.Now().Sub(began) > turnTime {
			return
		}
		if !p.w.Throttle.isShort() {
			p.g.YieldToClients(ctx)
		}
		p.state.cursor = wire.ChunkKey{Layer: t.Chunk.Layer, Index: t.Chunk.Index + 1}
		running.Go(func() error {
			p.finish(&t, p.perform(&t))
			return nil
		})
	}
}

// finish counts the result of a task.
func (p *pass) finish(t *task, err error) {
	if !errors.Is(err, errChanged) {
		p.fail(err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		return
	}
	if p.succeeded++; t.action == encode {
		p.w.Throttle.credit(t.Bytes - coldBytes(&t.ChunkUsage))
	}
}

func (p *pass) fail(err error) {
	if err == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failures, p.err = p.failures+1, cmp.Or(p.err, err)
}

func pauseOf(err error) wire.TierPause {
	switch {
	case err == nil, errors.Is(err, errIncomplete): // the status shows the rebuild
		return wire.TierRunning
	case errors.Is(err, errFewReplicas):
		return wire.TierGroupDegraded
	case errors.Is(err, errNoOpenSet):
		return wire.TierNoOpenSet
	case errors.Is(err, ashlar.NoSpace):
		return wire.TierNoSpace
	}
	return wire.TierFailing
}

// noteFailure reports whether the passes keep failing for a reason that the status does not explain. It logs that once.
func (p *pass) noteFailure(err error) (lasts bool) {
	s, now := p.state, p.w.cfg.Clock.Now()
	if pauseOf(err) != wire.TierFailing || p.g.Context().Err() != nil {
		s.failingSince, s.logged = 0, false
		return false
	}
	s.failingSince = cmp.Or(s.failingSince, now)
	if lasts = now.Sub(s.failingSince) >= failurePatience; lasts && !s.logged {
		s.logged = true
		p.w.cfg.Log.Warn("cannot move data between the replicas and the cold tier; retrying", "group", p.g.Config().ID, "err", err)
	}
	return lasts
}
